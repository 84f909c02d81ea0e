//! Raised scheduling priority for latency-sensitive threads.

use rustix::process::{Pid, getpriority_process, setpriority_process};
use std::cell::Cell;
use std::fs;
use std::sync::OnceLock;

/// Higher priority than normal processes, but lower than those that administrators have prioritized.
const NICE: i32 = -10;
/// Name of the reactor thread, which delivers timer and socket events to all others.
const REACTOR: &str = "async-io";

/// The priority of all other threads.
static DEFAULT_PRIORITY: OnceLock<i32> = OnceLock::new();

thread_local! {
    static IS_USUAL: Cell<bool> = const { Cell::new(false) };
}

/// Raises the priority of this thread, and of the reactor thread that wakes it.
///
/// Without the required privilege this does nothing, and latency may be higher on a busy host. The packaged systemd
/// unit grants the privilege.
#[cfg_attr(
    not(target_os = "linux"),
    expect(dead_code, reason = "only daemons have workers")
)]
pub(crate) fn raise() {
    if let Ok(usual) = getpriority_process(None) {
        DEFAULT_PRIORITY.get_or_init(|| usual);
    }
    // On Linux the priority is per thread, despite the name of the call.
    if setpriority_process(None, NICE).is_err() {
        return;
    }
    for thread in fs::read_dir("/proc/self/task")
        .into_iter()
        .flatten()
        .flatten()
    {
        let name = fs::read_to_string(thread.path().join("comm")).unwrap_or_default();
        let id = thread.file_name().to_str().and_then(|id| id.parse().ok());
        if name.trim_end() == REACTOR
            && let Some(id) = id.and_then(Pid::from_raw)
        {
            setpriority_process(Some(id), NICE).unwrap_or_default();
        }
    }
}

/// Resets a priority that this thread inherited from a raised one. Only the first call makes system calls.
pub(crate) fn lower() {
    if IS_USUAL.replace(true) {
        return;
    }
    if let Some(usual) = DEFAULT_PRIORITY.get()
        && getpriority_process(None).is_ok_and(|own| own < *usual)
    {
        setpriority_process(None, *usual).unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn child_of_raised_thread_can_reset_priority() {
        std::thread::spawn(|| {
            let before = getpriority_process(None).unwrap();
            raise();
            let raised = getpriority_process(None).unwrap();
            assert!(raised == NICE || raised == before, "{raised}");
            let child = std::thread::spawn(|| {
                lower();
                getpriority_process(None).unwrap()
            });
            assert_eq!(child.join().unwrap(), *DEFAULT_PRIORITY.get().unwrap());
        })
        .join()
        .unwrap();
    }
}
