//! Serves task calls on this host: log reads, and commands that run alongside a task's processes.
//!
//! Calls arrive over a separate connection that the agent opens to its current scheduler. The agent therefore needs no
//! listening port, a deposed leader receives nothing, and status reports never queue behind a response. Responses are
//! small and few are in flight at a time; large data is requested in parts.
//!
//! - `link` is that connection.
//! - `logs` reads process output.
//! - `commands` limits and expires exec and cp commands; `running` is one of them, with its `process` and `streams`.

mod commands;
mod link;
mod logs;
mod process;
mod running;
mod streams;

use crate::host::TaskHost;
use crate::observe::Relay;
use aurora_protocol::task_calls::{TaskCall, TaskResponse};
use commands::Commands;
pub(super) use link::run;
pub(crate) use process::CommandProcess;
use smol::lock::{Semaphore, SemaphoreGuardArc};
use std::sync::Arc;
pub(crate) use streams::Streams;

/// Maximum number of responses being read, encoded or sent at a time. Bounds the memory that calls use.
const RESPONSES_MAX: usize = 8;

/// Handles task calls. Cheap to clone; clones share the limits.
#[derive(Clone, Debug)]
struct CallHandler {
    host: TaskHost,
    commands: Commands,
    relay: Relay,
    response_permits: Arc<Semaphore>,
}

/// A response in flight. It holds its permit until dropped.
struct CallResponse {
    bytes: Vec<u8>,
    _permit: SemaphoreGuardArc,
}

impl CallHandler {
    fn new(host: TaskHost) -> Self {
        let work_dir = host.tasks_dir().parent().unwrap_or(host.tasks_dir());
        Self {
            relay: Relay::new(work_dir.to_owned()),
            host,
            commands: Commands::default(),
            response_permits: Arc::new(Semaphore::new(RESPONSES_MAX)),
        }
    }

    async fn handle(&self, call: &[u8]) -> CallResponse {
        let (response, permit) = match TaskCall::decode(call) {
            Ok(TaskCall::Logs(query)) => {
                let (logs, permit) = logs::read(self, query).await;
                (TaskResponse::Logs(logs), permit)
            }
            Ok(TaskCall::Command(call)) => {
                let response = self.commands.step(&self.host, call, false).await;
                (response, self.response_permits.acquire_arc().await)
            }
            Ok(TaskCall::RootCommand(call)) => {
                let response = self.commands.step(&self.host, call, true).await;
                (response, self.response_permits.acquire_arc().await)
            }
            Ok(TaskCall::Observe(call)) => {
                let (response, _permit) = self.relay.serve(call).await;
                (response, self.response_permits.acquire_arc().await)
            }
            Ok(TaskCall::Inspect(call)) => {
                let response = self.host.inspect(call).await;
                (response, self.response_permits.acquire_arc().await)
            }
            Ok(TaskCall::Build(call)) => {
                let _permit = self.response_permits.acquire_arc().await;
                let bytes = self.host.serve_build(call).await;
                return CallResponse { bytes, _permit };
            }
            Ok(TaskCall::Data(call)) => {
                let _permit = self.response_permits.acquire_arc().await;
                let bytes = self.host.serve_data(call).await;
                return CallResponse { bytes, _permit };
            }
            Err(unknown) => {
                let reason = format!("the task's agent received {unknown}");
                (
                    TaskResponse::Rejected(reason),
                    self.response_permits.acquire_arc().await,
                )
            }
        };
        CallResponse {
            bytes: response.encode(),
            _permit: permit,
        }
    }
}
