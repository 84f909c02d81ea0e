//! Threads that should not wait for a busy machine.

use rustix::process::{Pid, getpriority_process, setpriority_process};
use std::cell::Cell;
use std::fs;
use std::sync::OnceLock;

/// Ahead of everything that runs as usual, and behind what administrators have put first.
const NICE: i32 = -10;
/// The thread that tells all others of their timers and sockets.
const REACTOR: &str = "async-io";

/// The priority of all other threads.
static USUAL: OnceLock<i32> = OnceLock::new();

thread_local! {
    static IS_USUAL: Cell<bool> = const { Cell::new(false) };
}

/// Puts this thread before others, and with it the one that wakes it.
///
/// Without the right to do so nothing changes: everything works, but may wait longer on a busy machine. The
/// packages' unit gives that right.
pub(crate) fn raise() {
    if let Ok(usual) = getpriority_process(None) {
        USUAL.get_or_init(|| usual);
    }
    // Linux knows a priority for each thread, whatever the call is named.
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

/// Takes back what this thread has inherited from one that was raised. Costs something only once.
pub(crate) fn lower() {
    if IS_USUAL.replace(true) {
        return;
    }
    if let Some(usual) = USUAL.get()
        && getpriority_process(None).is_ok_and(|own| own < *usual)
    {
        setpriority_process(None, *usual).unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_that_a_raised_one_starts_can_go_back_to_the_usual() {
        std::thread::spawn(|| {
            let before = getpriority_process(None).unwrap();
            raise();
            let raised = getpriority_process(None).unwrap();
            assert!(raised == NICE || raised == before, "{raised}");
            let child = std::thread::spawn(|| {
                lower();
                getpriority_process(None).unwrap()
            });
            assert_eq!(child.join().unwrap(), *USUAL.get().unwrap());
        })
        .join()
        .unwrap();
    }
}
