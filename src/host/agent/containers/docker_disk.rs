//! Measures what a Docker container writes outside its sandbox.
//!
//! The task's `layer` directory gets a symlink to each directory that counts, so that measuring needs no engine and
//! continues after an agent restart. Only a storage driver without such a directory is measured by the engine.

use super::engine::Engine;
use crate::cgroup::unescape;
use aurora_base::percent;
use aurora_executor::engine::parameters;
use aurora_executor::paths;
use aurora_net::http1::Method;
use aurora_protocol::order::Order;
use serde_json::Value;
use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

/// The writable layer. Tasks without an engine have a directory of this name.
const UPPER: &str = "upper";
/// Prefix of the links to volumes that the image declares.
const VOLUME: &str = "volume-";
/// The link to the socket of an engine that has to measure the writable layer.
const ENGINE: &str = "engine";

/// Creates the links for an inspected container.
pub(super) fn link(
    directory: &Path,
    order: &Order,
    container: &Value,
    engine: &Engine,
) -> io::Result<()> {
    let layer = directory.join(paths::LAYER);
    fs::create_dir(&layer)?;
    match upper_directory(container) {
        Some(upper) => symlink(upper, layer.join(UPPER))?,
        None => symlink(std::path::absolute(&engine.socket)?, layer.join(ENGINE))?,
    }
    // A named volume is shared and outlives the task, so it does not count as the task's disk usage. The names come
    // from the order, because Podman's `Binds` list anonymous volumes too.
    let is_named = |mount: &Value| {
        let mut sources = parameters(order, "volume");
        sources.any(|it| it.split(':').next() == mount["Name"].as_str())
    };
    let mounts = container["Mounts"].as_array().into_iter().flatten();
    let volumes = mounts.filter(|it| it["Type"] == "volume" && !is_named(it));
    for (index, source) in volumes.filter_map(|it| it["Source"].as_str()).enumerate() {
        symlink(source, layer.join(format!("{VOLUME}{index}")))?;
    }
    Ok(())
}

/// The containerd image store, the default since Docker 29, reports no `GraphDriver`.
fn upper_directory(container: &Value) -> Option<PathBuf> {
    let reported = container["GraphDriver"]["Data"]["UpperDir"].as_str();
    let mounted = || {
        let pid = container["State"]["Pid"].as_u64()?;
        upper_of_root(&fs::read_to_string(format!("/proc/{pid}/mountinfo")).ok()?)
    };
    let upper = reported.map(PathBuf::from).or_else(mounted)?;
    (upper.is_absolute() && fs::read_dir(&upper).is_ok()).then_some(upper)
}

fn upper_of_root(mountinfo: &str) -> Option<PathBuf> {
    let mut lines = mountinfo.lines();
    let root = lines.find(|line| line.split(' ').nth(4) == Some("/"))?;
    let (_, options) = root.split_once(" - overlay ")?;
    let mut options = options.split([' ', ',']);
    Some(unescape(options.find_map(|it| it.strip_prefix("upperdir="))?).into())
}

/// Returns the number of bytes that a task has written to its image, with or without an engine, or to its own `/tmp`.
/// `usage` measures a directory. Blocks.
pub(crate) fn image_changes(
    directory: &Path,
    mut usage: impl FnMut(&Path) -> io::Result<u64>,
) -> io::Result<u64> {
    let mut bytes = 0;
    let entries = fs::read_dir(directory.join(paths::LAYER));
    for entry in entries.into_iter().flatten().flatten() {
        let name = entry.file_name();
        let Ok(target) = entry.path().canonicalize() else {
            continue;
        };
        if name == UPPER || name == paths::TMP || name.to_string_lossy().starts_with(VOLUME) {
            bytes += usage(&target)?;
        } else if name == ENGINE {
            bytes += size_by_engine(directory, target).unwrap_or(0);
        }
    }
    Ok(bytes)
}

/// Returns `None` while the engine is unavailable, which must not prevent measuring the sandbox.
fn size_by_engine(directory: &Path, socket: PathBuf) -> Option<u64> {
    let name = fs::read_to_string(directory.join(paths::CONTAINER)).ok()?;
    let target = format!("/containers/{}/json?size=true", percent::encode(&name));
    let found =
        futures_lite::future::block_on(Engine::new(socket).call(Method::Get, &target, None));
    found.ok()?["SizeRw"].as_u64()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn anonymous_volume_counts_although_podman_lists_it_as_a_bind() {
        let directory = aurora_testkit::temp_dir("volumes");
        let container = serde_json::json!({
            "HostConfig": {"Binds": ["a1:/vol:rw"]},
            "Mounts": [{"Type": "volume", "Name": "a1", "Source": "/volumes/a1"}],
        });
        let engine = Engine::new("socket".into());
        link(directory.path(), &Order::default(), &container, &engine).unwrap();
        let target = fs::read_link(directory.path().join(paths::LAYER).join("volume-0"));
        assert_eq!(target.unwrap(), Path::new("/volumes/a1"));
    }

    #[test]
    fn upper_directory_is_read_from_the_root_mount() {
        let other = "9 8 0:9 / /x rw - overlay overlay rw,upperdir=/other\n";
        let root = "8 1 0:7 / / rw master:1 - overlay overlay rw,lowerdir=/a:/b,upperdir=/my\\040disk/5/fs,workdir=/w";
        let found = upper_of_root(&format!("{other}{root}"));
        assert_eq!(found, Some("/my disk/5/fs".into()));
        assert_eq!(upper_of_root("8 1 0:7 /s / rw - btrfs /dev/sda rw"), None);
    }
}
