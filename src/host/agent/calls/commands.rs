//! The limits and lifetime of the `task exec` and `task cp` commands on this host.

use super::running::RunningCommand;
use crate::host::TaskHost;
use crate::timeouts;
use aurora_base::clock::{self, Instant};
use aurora_base::share::{Capacity, ROOT};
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
/// The concurrent commands of a host. Each holds up to three of the link's calls.
const HOST_COMMANDS: Capacity = Capacity::new(128);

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
    /// Each command, with the role whose share it uses.
    slots: BTreeMap<(String, String), (String, Slot)>,
    /// When the link to a scheduler last closed.
    disconnected: Option<Instant>,
}

impl Table {
    fn admit(&self, task: &str, role: &str) -> Result<(), String> {
        let occupied = self.slots.iter().filter(|(_, it)| is_occupied(&it.1));
        let occupied = occupied.map(|((task, _), (role, _))| (task.as_str(), role.as_str()));
        if occupied.clone().filter(|it| *it == (task, role)).count() >= TASK_COMMANDS_MAX {
            return Err(format!(
                "{TASK_COMMANDS_MAX} commands are already running in this task; retry when one has exited"
            ));
        }
        let admitted = HOST_COMMANDS.admit(role, occupied.map(|it| it.1));
        admitted.map_err(|it| it.explain(role, "commands on its host"))
    }
}

impl std::fmt::Debug for Commands {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.lock().slots.keys()).finish()
    }
}

impl Commands {
    /// Starts or continues a command.
    pub(super) async fn step(
        &self,
        host: &TaskHost,
        call: CommandCall,
        is_root: bool,
    ) -> TaskResponse {
        let mut role = is_root.then(|| ROOT.to_owned());
        if !is_root && call.work.is_start() {
            let (host, task) = (host.clone(), TaskId::new(&call.task));
            role = rt::unblock(move || host.role_of(&task)).await;
        }
        let slot = match self.slot(host, &call, role.unwrap_or_default()) {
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

    fn slot(&self, host: &TaskHost, call: &CommandCall, role: String) -> Result<Slot, String> {
        let mut table = self.0.lock();
        // The call that starts a command may be retried.
        if let Some((_, slot)) = table.slots.get(&key(call)) {
            return Ok(Arc::clone(slot));
        }
        if !call.work.is_start() {
            let reason =
                "the command was lost: its agent restarted or lost contact with this client";
            return Err(reason.to_owned());
        }
        table.admit(&call.task, &role)?;
        let slot = Slot::default();
        table.slots.insert(key(call), (role, Arc::clone(&slot)));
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
                rt::sleep(timeouts::COMMAND_POLL_INTERVAL).await;
            }
            drop(counted);
            if !is_gone {
                rt::sleep(timeouts::CLIENT_IDLE).await;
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
    let by_client =
        |at: &Instant| disconnected.is_none_or(|it| at.since(it) > timeouts::CLIENT_RECONNECT);
    let cancelled = cancelled.filter(by_client);
    now.since(last_step) > timeouts::CLIENT_IDLE
        || cancelled.is_some_and(|at| now.since(at) > timeouts::CLIENT_RECONNECT)
}

async fn start(
    host: &TaskHost,
    task: &TaskId,
    call: CommandCall,
) -> io::Result<Arc<RunningCommand>> {
    let (own_host, own_task) = (host.clone(), task.clone());
    let terminal = call.terminal.filter(|_| matches!(call.work, Work::Run(_)));
    let launch = rt::unblock(move || own_host.prepare_command(&own_task, call.work)).await?;
    let command = RunningCommand::start(launch, terminal.as_ref()).await?;
    if let Some(process) = command.process.stat {
        host.exposed_tasks()
            .add_process(task, (process.pid, process.start_ticks));
    }
    Ok(command)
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

    #[test]
    fn commands_of_one_role_leave_room_for_others_and_root() {
        let mut table = Table::default();
        let mut fill = |task: &str, role: &str| {
            let before = table.slots.len();
            while table.admit(task, role).is_ok() {
                let key = (task.to_owned(), table.slots.len().to_string());
                table.slots.insert(key, (role.to_owned(), Slot::default()));
            }
            table.slots.len() - before
        };
        assert_eq!(["t1", "t2", "t3"].map(|it| fill(it, "a")), [64, 64, 0]);
        assert_eq!([fill("t4", "b"), fill("t1", ROOT)], [16, 16]);
    }
}
