//! Finds code that a process still runs although its file has been replaced.

use std::fs::File;
use std::io::Read;
use std::path::Path;

/// Further processes are usually workers of the same program.
pub(super) const PROCESSES_MAX: usize = 32;
const MAPS_BYTES_MAX: u64 = 1 << 20;
/// Where packages install code. Elsewhere, deleted mappings are normal: shared memory, the output of JIT compilers, and
/// libraries that a runtime has unpacked for itself.
const INSTALLED: [&str; 6] = ["/bin", "/lib", "/lib64", "/opt", "/sbin", "/usr"];

pub(super) fn find_replaced_library(pids: &[i32], work_dir: &Path) -> Option<String> {
    pids.iter().take(PROCESSES_MAX).find_map(|pid| {
        let file = File::open(format!("/proc/{pid}/maps")).ok()?;
        let mut maps = Vec::new();
        file.take(MAPS_BYTES_MAX).read_to_end(&mut maps).ok()?;
        let maps = String::from_utf8_lossy(&maps);
        maps.lines()
            .find_map(|line| replaced_code(line, work_dir))
            .map(str::to_owned)
    })
}

/// Returns the path in a line of `/proc/PID/maps` if it calls for a restart.
fn replaced_code<'a>(line: &'a str, work_dir: &Path) -> Option<&'a str> {
    let mut fields = line.strip_suffix(" (deleted)")?.splitn(6, ' ');
    // Only executable mappings count. Upgrades also replace locales and other data, which need no restart.
    if !fields.nth(1)?.contains('x') {
        return None;
    }
    let name = fields.last()?.trim_start();
    let path = Path::new(name);
    if path.starts_with(work_dir) || !INSTALLED.iter().any(|it| path.starts_with(it)) {
        return None;
    }
    // Executors are meant to keep running through an upgrade of aurora.
    let is_own = path.file_name()?.as_encoded_bytes().starts_with(b"aurora");
    (!is_own).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_replaced_code_of_packages_counts() {
        for (mode, name, is_reported) in [
            ("r-xp", "/usr/lib/libssl.so.3 (deleted)", true),
            ("r-xp", "/opt/my app/server (deleted)", true),
            ("r-xp", "/usr/lib/libssl.so.3", false),
            ("r--p", "/usr/lib/locale/locale-archive (deleted)", false),
            ("r-xs", "/memfd:doublemapper (deleted)", false),
            ("rwxs", "/dev/zero (deleted)", false),
            ("rwxs", "/SYSV00000000 (deleted)", false),
            ("r-xp", "/tmp/libnetty123.so (deleted)", false),
            ("r-xp", "/opt/agent/tasks/1/sandbox/jna.so (deleted)", false),
            ("r-xp", "/usr/bin/aurora-executor (deleted)", false),
        ] {
            let line = format!("7f00-7f10 {mode} 00000000 fe:01 4711       {name}");
            let expected = name.strip_suffix(" (deleted)").filter(|_| is_reported);
            assert_eq!(
                replaced_code(&line, Path::new("/opt/agent")),
                expected,
                "{name}"
            );
        }
    }
}
