//! The limits and lifetime of the `task exec` and `task cp` commands on this host.

use super::running::RunningCommand;
use crate::host::TaskHost;
use aurora_base::clock::{self, Instant};
use aurora_base::sync::Mutex;
use aurora_model::TaskId;
use aurora_net::rt;
use aurora_protocol::task_calls::{CommandCall, TaskResponse, WAIT_MS_MAX, Work};
use smol::lock::OnceCell;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of concurrent commands per task.
const TASK_COMMANDS_MAX: usize = 64;
/// Maximum number of concurrent commands per host. Each holds up to three of the link's calls.
const HOST_COMMANDS_MAX: usize = 128;
/// A client that has sent no step for this long is considered gone. Long enough to cover a failover.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout after the client has closed its connection during a step. A live client reconnects immediately.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// A command or its startup error, once known. Kept after the command is done, so that a retried step receives the same
/// response, but then no longer counts toward the limits.
type Slot = Arc<OnceCell<Result<Arc<RunningCommand>, String>>>;

fn is_occupied(slot: &Slot) -> bool {
    slot.get()
        .is_none_or(|started| started.as_ref().is_ok_and(|it| !it.is_done()))
}

/// The scheduler authorizes a call by its task, so a command's ID is valid only together with that task.
fn key(call: &CommandCall) -> (String, String) {
    (call.task.clone(), call.command.clone())
}

/// All commands. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Commands(Arc<Mutex<Table>>);

#[derive(Default)]
struct Table {
    slots: BTreeMap<(String, String), Slot>,
    /// When the link to a scheduler last closed.
    disconnected: Option<Instant>,
}

impl std::fmt::Debug for Commands {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.lock().slots.keys()).finish()
    }
}

impl Commands {
    /// Starts or continues a command.
    pub(super) async fn step(&self, host: &TaskHost, call: CommandCall) -> TaskResponse {
        let slot = match self.slot(host, &call) {
            Ok(slot) => slot,
            Err(reason) => return TaskResponse::Rejected(reason),
        };
        match slot.wait().await {
            Ok(running) => {
                let wait = Duration::from_millis(call.wait_ms.min(WAIT_MS_MAX).into());
                TaskResponse::Command(running.step(&call, wait).await)
            }
            Err(reason) => TaskResponse::Rejected(reason.clone()),
        }
    }

    /// Records that the link to the scheduler has closed.
    pub(super) fn note_disconnect(&self) {
        self.0.lock().disconnected = Some(clock::now());
    }

    fn slot(&self, host: &TaskHost, call: &CommandCall) -> Result<Slot, String> {
        let slots = &mut self.0.lock().slots;
        // The call that starts a command may be retried.
        if let Some(slot) = slots.get(&key(call)) {
            return Ok(Arc::clone(slot));
        }
        if !call.work.is_start() {
            let reason =
                "the command was lost: its agent restarted or lost contact with this client";
            return Err(reason.to_owned());
        }
        let occupied = || slots.iter().filter(|(_, slot)| is_occupied(slot));
        let of_task = occupied().filter(|((task, _), _)| *task == call.task);
        for (count, limit, scope) in [
            (of_task.count(), TASK_COMMANDS_MAX, "in this task"),
            (occupied().count(), HOST_COMMANDS_MAX, "on its host"),
        ] {
            if count >= limit {
                return Err(format!(
                    "{limit} commands are already running {scope}; retry when one has exited"
                ));
            }
        }
        let slot = Slot::default();
        slots.insert(key(call), Arc::clone(&slot));
        // Run detached from the call, which may be canceled and retried while the command starts.
        let life = self
            .clone()
            .run(Arc::clone(&slot), host.clone(), call.clone());
        rt::spawn("command", life).detach();
        Ok(slot)
    }

    async fn run(self, slot: Slot, host: TaskHost, call: CommandCall) {
        let (key, task) = (key(&call), TaskId::new(&call.task));
        // A download needs only the sandbox.
        let needs_task = !matches!(call.work, Work::Pack(_));
        let counted = matches!(call.work, Work::Run(_)).then(|| host.count_command(&task));
        let started = start(&host, &task, call).await;
        let started = started.map_err(|error| error.to_string());
        if let Ok(Ok(running)) = slot.set(started).await {
            log::info!("task {task}: started a command");
            let mut is_gone = false;
            while !running.is_done() {
                let (last_step, cancelled) = running.client_activity();
                let disconnected = self.0.lock().disconnected;
                is_gone |= is_client_gone(clock::now(), last_step, cancelled, disconnected);
                if is_gone {
                    running.close();
                } else if needs_task && !host.is_alive(&task) {
                    running.terminate();
                }
                rt::sleep(CHECK_INTERVAL).await;
            }
            drop(counted);
            if !is_gone {
                rt::sleep(CLIENT_TIMEOUT).await;
            }
        }
        self.0.lock().slots.remove(&key);
    }
}

fn is_client_gone(
    now: Instant,
    last_step: Instant,
    cancelled: Option<Instant>,
    disconnected: Option<Instant>,
) -> bool {
    // A scheduler that stops or steps down also cancels steps. The client then needs time to find the next leader.
    let by_client = |at: &Instant| disconnected.is_none_or(|it| at.since(it) > RECONNECT_TIMEOUT);
    let cancelled = cancelled.filter(by_client);
    now.since(last_step) > CLIENT_TIMEOUT
        || cancelled.is_some_and(|at| now.since(at) > RECONNECT_TIMEOUT)
}

async fn start(
    host: &TaskHost,
    task: &TaskId,
    call: CommandCall,
) -> io::Result<Arc<RunningCommand>> {
    let (host, task) = (host.clone(), task.clone());
    let terminal = call.terminal.filter(|_| matches!(call.work, Work::Run(_)));
    let launch = rt::unblock(move || host.prepare_command(&task, call.work)).await?;
    RunningCommand::start(launch, terminal.as_ref()).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn canceled_step_shortens_timeout_except_during_failover() {
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        for (now, cancelled, disconnected, expected) in [
            (159, None, None, false),
            (161, None, None, true),
            (104, Some(101), None, false),
            (107, Some(101), None, true),
            (107, Some(101), Some(10), true),
            (150, Some(101), Some(100), false),
            (150, Some(101), Some(102), false),
            (161, Some(101), Some(102), true),
        ] {
            let is_gone = is_client_gone(at(now), at(100), cancelled.map(at), disconnected.map(at));
            assert_eq!(is_gone, expected, "{now} {cancelled:?} {disconnected:?}");
        }
    }
}
