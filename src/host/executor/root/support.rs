//! Finds out whether this host can build the file system of a task, by building a small one.

use super::overlay::map_ids;
use super::{HostView, ImageSpec, SandboxLayers, host, named};
use crate::confined::remove_tree;
use crate::isolation::{IdRange, Restrictions};
use crate::os::{Detached, Isolation, Tree, change_mount, detach, on_own_thread, unshare_mounts};
use aurora_model::Capability;
use aurora_protocol::order::Identity;
use nix::mount::MsFlags;
use std::fs::{self, File};
use std::io;
use std::path::{Path, absolute};
use std::process::ExitCode;

/// The executor's subcommands that try a part of a task's file system in a directory. They need a process of
/// their own, because one with threads cannot enter a user namespace.
pub const PROBE_VIEW: &str = "probe-view";
pub const PROBE_LAYERS: &str = "probe-layers";
pub const PROBE_ISOLATION: &str = "probe-isolation";

/// No process runs with these IDs, so they need not be free.
const IDS: IdRange = IdRange { first: 0x7800_0000 };
/// Without this option, unmounting an overlay syncs the whole file system.
const NO_SYNC: &str = ",volatile";

/// Tries [`Capability::Images`], [`Capability::ImageLayers`] and [`Capability::ImageUsers`], each of which needs the
/// previous one. Returns the first that does not work, with the reason. Needs root, and blocks.
pub fn probe(work_dir: &Path, store: &Path) -> Option<(Capability, io::Error)> {
    let scratch = absolute(work_dir.join("image-probe")).ok()?;
    let store = absolute(store).ok()?;
    let mut capability = Capability::Images;
    // A killed agent may have left it behind.
    remove_tree(&scratch).unwrap_or_default();
    let result = on_own_thread(|| try_all(&scratch, &store, &mut capability));
    remove_tree(&scratch).unwrap_or_default();
    // A full disk is temporary, and is reported separately.
    let is_full = |it: &io::Error| {
        matches!(
            it.kind(),
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
        )
    };
    Some((capability, result.err().filter(|it| !is_full(it))?))
}

fn try_all(scratch: &Path, store: &Path, capability: &mut Capability) -> io::Result<()> {
    unshare_mounts().map_err(|error| {
        io::Error::other(format!(
            "cannot create a mount namespace: {error}. The agent needs CAP_SYS_ADMIN"
        ))
    })?;
    change_mount("/", MsFlags::MS_REC | MsFlags::MS_PRIVATE)?;
    // The store does not exist before the first pull, so test its nearest existing ancestor.
    let existing = store.ancestors().find_map(|it| File::open(it).ok());
    let store_tree = Tree::take_top(existing.ok_or(io::ErrorKind::NotFound)?);
    let store_tree = store_tree.and_then(|it| it.restrict(false)).map_err(|error| {
        io::Error::other(format!(
            "cannot clone a mount: {error}. Images and volumes need Linux 5.12, and an image without processes needs \
             Linux 5.19: upgrade the kernel, or use a Docker engine"
        ))
    })?;

    *capability = Capability::ImageLayers;
    let image = ImageSpec {
        store: scratch.join("store"),
        layers: vec!["empty".to_owned()],
        ..ImageSpec::default()
    };
    fs::create_dir_all(image.store.join("empty")).map_err(named(scratch))?;
    let mapped = IDS.create_namespace().and_then(|namespace| {
        map_ids(&store_tree, &namespace, store)?;
        image.mount(&scratch.join("mapped"), Some((IDS, &namespace)), NO_SYNC)
    });
    // An ID-mapped mount proves both `ImageLayers` and `ImageUsers`. If it fails, test `ImageLayers` alone.
    if mapped.is_err() {
        image.mount(&scratch.join("plain"), None, NO_SYNC)?;
    }
    *capability = Capability::ImageUsers;
    mapped
}

/// Tries [`Capability::HostView`]. Writes nothing, so that a full disk does not matter.
pub(crate) fn probe_view(directory: &Path) -> io::Result<()> {
    std::env::set_current_dir("/")?;
    host::unshare()?;
    let alias = Path::new(crate::paths::HOST_SANDBOX_ALIAS);
    host::replace_root(Path::new("/dev"), alias, directory)
}

/// Tries [`Capability::Isolation`]. Writes nothing.
pub(crate) fn probe_isolation(directory: &Path) -> io::Result<ExitCode> {
    let ready = match detach(None, Isolation::All)? {
        Detached::Parent(code) => return Ok(code),
        Detached::Executor(ready) => ready,
    };
    change_mount("/", MsFlags::MS_REC | MsFlags::MS_PRIVATE)?;
    let user = Identity::default();
    let view = HostView::new(&[], &user);
    view.replace_root(directory, view.take_all(&user)?)?;
    Restrictions::new(&super::RootSpec::default(), None, &user).apply(&user)?;
    ready.notify().map(|()| ExitCode::SUCCESS)
}

/// Tries to mount layers. Some file systems allow that, but cannot record that a directory was replaced.
pub(crate) fn probe_layers(directory: &Path) -> io::Result<()> {
    let sandbox = directory.join(crate::paths::SANDBOX);
    fs::create_dir_all(directory.join("lower/replaced"))?;
    fs::create_dir(&sandbox)?;
    std::env::set_current_dir(directory)?;
    host::unshare()?;
    let layers = SandboxLayers {
        store: directory.to_owned(),
        layers: vec!["lower".to_owned()],
    };
    layers.mount(directory, None)?;
    fs::remove_dir(sandbox.join("replaced"))?;
    fs::create_dir(sandbox.join("replaced"))
}
