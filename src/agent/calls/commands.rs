//! The commands that run beside the processes of this machine's tasks.

use super::running::{RunningCommand, SILENCE_MAX};
use crate::host::TaskHost;
use aurora_base::sync::Mutex;
use aurora_model::TaskId;
use aurora_net::rt;
use aurora_protocol::task_calls::{CommandCall, TaskResponse, WAIT_MS_MAX, Work};
use smol::lock::OnceCell;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// How many commands may run at once.
const COMMANDS_MAX: usize = 64;
/// The interval between two looks for that, and for the end of its task.
const LOOK_AGAIN: Duration = Duration::from_secs(1);
/// How long a command may take to end by itself.
const END_LIMIT: Duration = Duration::from_secs(5);

/// Copies to a task: unpacks beside the target, so that a copy that fails half way leaves nothing behind.
const UNPACK: &str = r#"
target=$1
case $target in */) [ -d "$target" ] || { echo "$target is not a directory" >&2; exit 1; };; esac
if [ -d "$target" ]; then place=$target; else place=$(dirname -- "$target"); fi
new=$place/.copy.$$
mkdir -m 700 -- "$new" || exit 1
trap 'rm -rf -- "$new"' EXIT
tar -xof - -C "$new" || exit 1
name=$(ls -A -- "$new")
[ -n "$name" ] || exit 1
[ -d "$target" ] && target=${target%/}/$name
[ -d "$target" ] && { echo "$target exists already" >&2; exit 1; }
mv -f -- "$new/$name" "$target"
"#;

/// Copies from a task: an archive with the file or directory at its top.
const PACK: &str = r#"
[ -e "$1" ] || [ -L "$1" ] || { echo "there is no $1" >&2; exit 1; }
if [ -d "$1" ]; then path=$(cd -- "$1" && pwd -P) || exit 1; else path=$1; fi
exec tar -cf - -C "$(dirname -- "$path")" -- "$(basename -- "$path")"
"#;

/// A command, or the reason why it was not started, as soon as that is known.
type Slot = Arc<OnceCell<Result<Arc<RunningCommand>, String>>>;

/// The scheduler authorizes a call by its task, so a command's ID is valid only together with that task.
fn key(call: &CommandCall) -> (String, String) {
    (call.task.clone(), call.command.clone())
}

/// All commands. Cheap to clone; all clones are one.
#[derive(Clone, Default)]
pub(super) struct Commands(Arc<Mutex<BTreeMap<(String, String), Slot>>>);

impl std::fmt::Debug for Commands {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.lock().keys()).finish()
    }
}

impl Commands {
    /// Goes on with a command, or starts it.
    pub(super) async fn step(&self, host: &TaskHost, call: CommandCall) -> TaskResponse {
        let slot = match self.slot(host, &call) {
            Ok(slot) => slot,
            Err(why) => return TaskResponse::Refused(why),
        };
        match slot.wait().await {
            Ok(running) => {
                let wait = Duration::from_millis(call.wait_ms.min(WAIT_MS_MAX).into());
                TaskResponse::Command(running.step(&call, wait).await)
            }
            Err(why) => TaskResponse::Refused(why.clone()),
        }
    }

    fn slot(&self, host: &TaskHost, call: &CommandCall) -> Result<Slot, String> {
        let mut all = self.0.lock();
        // The call that starts it may come twice.
        if let Some(slot) = all.get(&key(call)) {
            return Ok(Arc::clone(slot));
        }
        if !call.work.is_start() {
            let why =
                "the command is gone: its agent was restarted, or has heard nothing for too long";
            return Err(why.to_owned());
        }
        if all.len() >= COMMANDS_MAX {
            return Err(format!(
                "{COMMANDS_MAX} commands run on its machine already"
            ));
        }
        let slot = Slot::default();
        all.insert(key(call), Arc::clone(&slot));
        // Apart from the call, which may be given up and come again while it starts.
        let living = live(self.clone(), Arc::clone(&slot), host.clone(), call.clone());
        rt::spawn("command", living).detach();
        Ok(slot)
    }
}

async fn live(commands: Commands, slot: Slot, host: TaskHost, call: CommandCall) {
    let task = TaskId::new(&call.task);
    let started = start(&host, &task, &call).await;
    let started = started.map_err(|error| error.to_string());
    let told = slot.set(started.clone()).await;
    if let (Ok(running), Ok(_)) = (started, told) {
        log::info!("task {task}: a command was started beside its processes");
        watch(&running, &host, &task).await;
    }
    commands.0.lock().remove(&key(&call));
}

async fn start(
    host: &TaskHost,
    task: &TaskId,
    call: &CommandCall,
) -> io::Result<Arc<RunningCommand>> {
    let (host, task) = (host.clone(), task.clone());
    let way = rt::unblock(move || host.way_into(&task)).await?;
    RunningCommand::start(way, &words(&call.work), call.terminal.as_ref()).await
}

fn words(work: &Work) -> Vec<String> {
    let script = |text: &str, path: &String| {
        ["/bin/sh", "-c", text, "copy", path]
            .map(str::to_owned)
            .to_vec()
    };
    match work {
        Work::GoOn | Work::KeepAlive | Work::Close => Vec::new(),
        Work::Pack(path) => script(PACK, path),
        Work::Run(command) => command.clone(),
        Work::Unpack(path) => script(UNPACK, path),
    }
}

/// Ends a command with its task or when its client is gone. Returns when nobody asks for its end any more.
async fn watch(running: &RunningCommand, host: &TaskHost, task: &TaskId) {
    while running.silence() < SILENCE_MAX && (running.has_ended() || host.is_alive(task)) {
        rt::sleep(LOOK_AGAIN).await;
    }
    running.end(false);
    let mut waited = Duration::ZERO;
    while !running.has_ended() && waited < END_LIMIT {
        rt::sleep(LOOK_AGAIN).await;
        waited += LOOK_AGAIN;
    }
    running.end(true);
    while running.silence() < SILENCE_MAX {
        rt::sleep(LOOK_AGAIN).await;
    }
}
