//! Decoding of calls within a bounded amount of memory.
//!
//! A call holds its decoded and converted arguments while it waits for the log, and lists of tiny elements take many
//! times their size on the wire. Large calls therefore run one at a time.

use super::Api;
use aurora_access::{Caller, Requirement};
use aurora_net::rt;
use aurora_thrift::protocol::plain_json::PlainJsonInput;
use aurora_thrift::service::Scope;
use aurora_thrift::{Input, Kind, Read, Request};
use smol::lock::{Mutex, MutexGuard};
use std::time::Duration;

/// A call is large if its body or the elements of its lists exceed these sizes.
const SMALL_CALL_BYTES: usize = 64 << 10;
const SMALL_LISTS_BYTES: usize = 8 << 10;
/// Maximum memory for the elements of all lists in a call: 2 million instances, or 349,000 strings.
const LISTS_BYTES_MAX: usize = 8 << 20;
/// How long a large call waits for its turn.
const TURN_TIMEOUT: Duration = Duration::from_secs(10);

/// The right to run a large call. There are two, so that anonymous callers cannot delay authenticated ones.
#[derive(Debug, Default)]
pub(super) struct Turns {
    anonymous: Mutex<()>,
    authenticated: Mutex<()>,
}

/// Reads the arguments of a method, like [`Request::read`].
pub(super) type ReadArguments<'a> = &'a dyn Fn(&str, &mut dyn Input) -> Read<Option<Request>>;

impl Api {
    /// Decodes a body of `size` bytes with `decode`. Returns the result, and the turn to keep until the response is
    /// encoded; or `None` if a large call did not get its turn.
    pub(super) async fn decode<T>(
        &self,
        caller: &Caller,
        size: usize,
        decode: impl Fn(ReadArguments<'_>) -> Read<T>,
    ) -> Option<(Read<T>, Option<MutexGuard<'_, ()>>)> {
        if size <= SMALL_CALL_BYTES
            && let Ok(call) = decode(&|method, input| read_within(SMALL_LISTS_BYTES, method, input))
        {
            return Some((Ok(call), None));
        }
        let turns = if caller.is_authenticated() {
            &self.turns.authenticated
        } else {
            &self.turns.anonymous
        };
        let may_read = self.access.allow(caller, Requirement::Read).await.is_ok();
        let may_change = self.access.require_authentication(caller).is_ok();
        let turn = rt::timeout(TURN_TIMEOUT, turns.lock()).await.ok()?;
        let call = decode(&|method, input| {
            let doc = Request::DOCS.iter().find(|it| it.name == method);
            if may_change || doc.is_none_or(|it| may_read && it.scope == Scope::Open) {
                return read_within(LISTS_BYTES_MAX, method, input);
            }
            // The call is rejected regardless of its arguments, so they are not decoded.
            input.skip(Some(Kind::Struct))?;
            Request::read(method, &mut PlainJsonInput::new(b"{}"))
        });
        Some((call, Some(turn)))
    }
}

fn read_within(bytes: usize, method: &str, input: &mut dyn Input) -> Read<Option<Request>> {
    input.limit_memory(bytes);
    Request::read(method, input)
}
