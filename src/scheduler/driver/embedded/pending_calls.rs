//! The task calls that are waiting for a response from one agent.

use async_channel::{Receiver, Sender};
use aurora_base::sync::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use thiserror::Error;

/// Maximum number of pending calls per agent. The HTTP layer divides them among the roles.
const WAITING_MAX: usize = 512;

/// The reason why a call got no response.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CallError {
    /// The agent is not connected.
    #[error("the agent on its host is not connected, or is too old to support this")]
    NotConnected,
    /// Too many calls are already pending.
    #[error("too many pending calls to its host; retry later")]
    Busy,
    /// The agent timed out.
    #[error("the agent on its host is not responding")]
    TimedOut,
    #[error("the call is too large")]
    TooLarge,
}

/// The pending calls on one agent connection. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub(super) struct PendingCalls(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    next: u64,
    waiting: BTreeMap<u64, Sender<Vec<u8>>>,
    is_over: bool,
}

/// A call that is waiting for its response. Dropping it abandons the call.
#[derive(Debug)]
pub(super) struct PendingCall {
    id: u64,
    pending: PendingCalls,
    response: Receiver<Vec<u8>>,
}

/// Fails all pending calls on drop, when the connection has closed.
pub(super) struct CloseGuard(PendingCalls);

impl Drop for CloseGuard {
    fn drop(&mut self) {
        let mut state = self.0.0.lock();
        state.is_over = true;
        state.waiting.clear();
    }
}

impl PendingCalls {
    pub(super) fn closing(&self) -> CloseGuard {
        CloseGuard(self.clone())
    }

    /// Starts a call, and returns its ID and a handle for the response.
    pub(super) fn begin(&self) -> Result<(u64, PendingCall), CallError> {
        let mut state = self.0.lock();
        if state.is_over {
            return Err(CallError::NotConnected);
        }
        if state.waiting.len() >= WAITING_MAX {
            return Err(CallError::Busy);
        }
        let id = state.next;
        state.next += 1;
        let (sender, response) = async_channel::bounded(1);
        state.waiting.insert(id, sender);
        let waiting = PendingCall {
            id,
            pending: self.clone(),
            response,
        };
        Ok((id, waiting))
    }

    /// Delivers a response to its caller, if the caller is still waiting.
    pub(super) fn handle_response(&self, id: u64, response: Vec<u8>) {
        if let Some(waiting) = self.0.lock().waiting.remove(&id) {
            // The caller may have just timed out.
            waiting.try_send(response).unwrap_or_default();
        }
    }
}

impl PendingCall {
    /// Waits for the response. An error means that the connection has closed.
    pub(super) async fn response(&self) -> Result<Vec<u8>, CallError> {
        self.response
            .recv()
            .await
            .map_err(|_| CallError::NotConnected)
    }
}

impl Drop for PendingCall {
    fn drop(&mut self) {
        self.pending.0.lock().waiting.remove(&self.id);
    }
}
