//! The formats of `/proc/PID/stat` and `status`; see proc_pid_stat(5).

use crate::kernel_file;
use std::borrow::Cow;

/// Clock ticks per second in `/proc`, fixed by the kernel's ABI.
pub const TICKS_PER_SECOND: f64 = 100.0;

/// Whether a process ignores the signal with this number.
pub fn ignores_signal(pid: i32, signal: i32) -> bool {
    let status = kernel_file::read_text(format!("/proc/{pid}/status")).unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (signal - 1)) != 0)
}

/// The status of a process or thread.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProcessStat {
    /// The process ID, which is reused after the process exits.
    pub pid: i32,
    /// The state letter, such as `R` or `S`.
    pub state: char,
    /// Whether the process has exited and is not reaped yet.
    pub is_zombie: bool,
    /// The parent's process ID.
    pub parent: i32,
    /// The session ID.
    pub session: i32,
    /// CPU time in user mode.
    pub user_ticks: u64,
    /// CPU time in kernel mode.
    pub system_ticks: u64,
    /// The number of threads.
    pub threads: u64,
    /// The start time since boot. Together with the ID, it is unique within a boot.
    pub start_ticks: u64,
    /// Virtual memory size.
    pub virtual_bytes: u64,
    /// Resident set size.
    pub rss_pages: u64,
    /// The address of the command line, if the kernel reveals it.
    pub arguments_start: Option<u64>,
}

impl ProcessStat {
    /// Parses the file into the command name and the status.
    pub fn parse(bytes: &[u8]) -> Option<(Cow<'_, str>, Self)> {
        // The name may contain anything, including parentheses.
        let open = bytes.iter().position(|it| *it == b'(')?;
        let close = bytes.iter().rposition(|it| *it == b')')?;
        let rest = str::from_utf8(&bytes[close + 1..]).ok()?;
        let fields: Vec<&str> = rest.split_ascii_whitespace().collect();
        // Numbered as in the man page, where the state is field 3.
        let field = |number: usize| fields.get(number - 3);
        let state = field(3)?.parse().ok()?;
        let stat = Self {
            pid: str::from_utf8(&bytes[..open]).ok()?.trim().parse().ok()?,
            state,
            is_zombie: matches!(state, 'X' | 'Z'),
            parent: field(4)?.parse().ok()?,
            session: field(6)?.parse().ok()?,
            user_ticks: field(14)?.parse().ok()?,
            system_ticks: field(15)?.parse().ok()?,
            threads: field(20)?.parse().ok()?,
            start_ticks: field(22)?.parse().ok()?,
            virtual_bytes: field(23)?.parse().ok()?,
            rss_pages: field(24)?.parse().ok()?,
            arguments_start: field(48)
                .and_then(|it| it.parse().ok())
                .filter(|it| *it != 0),
        };
        Some((String::from_utf8_lossy(bytes.get(open + 1..close)?), stat))
    }

    /// Reads the status of a process ID, or of `"self"`; `None` if there is no such process.
    pub fn read(process: impl std::fmt::Display) -> Option<Self> {
        Some(Self::parse(&kernel_file::read(format!("/proc/{process}/stat")).ok()?)?.1)
    }

    /// Returns the total CPU time in seconds.
    pub fn cpu_seconds(&self) -> f64 {
        (self.user_ticks + self.system_ticks) as f64 / TICKS_PER_SECOND
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parentheses_in_the_name_do_not_shift_the_fields() {
        let numbers: Vec<String> = (4..=52).map(|it| it.to_string()).collect();
        let line = format!("7 (a) Z 1 (b) S {}\n", numbers.join(" "));
        let (name, stat) = ProcessStat::parse(line.as_bytes()).unwrap();
        let expected = ProcessStat {
            pid: 7,
            state: 'S',
            is_zombie: false,
            parent: 4,
            session: 6,
            user_ticks: 14,
            system_ticks: 15,
            threads: 20,
            start_ticks: 22,
            virtual_bytes: 23,
            rss_pages: 24,
            arguments_start: Some(48),
        };
        assert_eq!((&*name, stat), ("a) Z 1 (b", expected));
        assert_eq!(stat.cpu_seconds(), 0.29);
        for bad in ["", "7 (a) S 1 2", ")("] {
            assert_eq!(ProcessStat::parse(bad.as_bytes()), None, "{bad}");
        }
    }

    #[test]
    fn reads_this_process() {
        let stat = ProcessStat::read("self").unwrap();
        assert_eq!(u32::try_from(stat.pid), Ok(std::process::id()));
        assert!(stat.arguments_start.is_some() && stat.rss_pages > 0);
    }
}
