//! Explains how much logs contribute to an exceeded disk limit.

use crate::observe::sandbox::{self, Entry, Opened};
use aurora_base::format;
use aurora_executor::{log_dirs, paths};
use aurora_protocol::order::Order;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Logs are mentioned if they take at least this fraction of the used space.
const NOTABLE_PART: u64 = 4;

fn list(sandbox: &Path, path: &str) -> Vec<Entry> {
    match sandbox::open_below(sandbox, path) {
        Ok(Opened::Directory(entries)) => entries,
        Ok(Opened::File(_)) | Err(_) => Vec::new(),
    }
}

/// Returns the size, including backups and index, and the path of each log of a process.
fn log_sizes(sandbox: &Path, process: &str) -> Vec<(u64, String)> {
    let directory = format!("{}/{process}", paths::LOGS);
    let runs = list(sandbox, &directory).into_iter();
    let mut sizes = Vec::new();
    for run in runs.filter_map(|entry| entry.name.parse::<u32>().ok()) {
        let files = list(sandbox, &format!("{directory}/{run}"));
        for stream in ["stdout", "stderr"] {
            let own = files.iter().filter(|file| file.name.contains(stream));
            let bytes = own.map(|file| file.meta.blocks() * 512).sum();
            sizes.push((bytes, format!("{directory}/{run}/{stream}")));
        }
    }
    sizes
}

/// Returns a message with the largest log and the remedy, if logs are a significant part of `used` bytes. Blocks.
pub(super) fn advice(sandbox: &Path, order: &Order, used: u64) -> Option<String> {
    let processes = log_dirs::processes(order);
    let measure = |is_rotated: bool| {
        let chosen = processes.iter().filter(|it| it.is_rotated == is_rotated);
        let sizes: Vec<_> = chosen.flat_map(|it| log_sizes(sandbox, &it.name)).collect();
        let total: u64 = sizes.iter().map(|(bytes, _)| bytes).sum();
        let (_, largest) = sizes.into_iter().max()?;
        (total >= used / NOTABLE_PART).then(|| (format::bytes(total), largest))
    };
    if let Some((total, largest)) = measure(false) {
        return Some(format!(
            "Unrotated logs take {total}; the largest is {largest}. Set logger=Logger(mode='rotate') on the \
             process, or run 'sudo aurora setting set rotate_task_logs true' to rotate the logs of all new tasks."
        ));
    }
    let (total, largest) = measure(true)?;
    Some(format!(
        "Rotated logs take {total}; the largest is {largest}. They may take half of the disk: reserve more, or \
         set a smaller RotatePolicy."
    ))
}
