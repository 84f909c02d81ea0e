//! Builds the root directory of an isolated task from its [`HostView`].
//!
//! It creates as few file systems as it can, because each takes memory in every memory cgroup of the host.

use super::overlay::create_directory;
use super::system::{self, Devices};
use super::view::{HostView, Visibility};
use super::volume::FileKind;
use super::{UNPRIVILEGED, attach, named, real_path, take};
use crate::confined::{Root, as_user};
use crate::layout::SandboxLayout;
use crate::os::{Tree, mount_tmpfs};
use crate::paths;
use aurora_protocol::order::Identity;
use nix::mount::{MntFlags, umount2};
use nix::unistd::{chdir, fchdir, pivot_root};
use rustix::fs::OFlags;
use std::fs;
use std::io;
use std::path::Path;

/// The defaults of Debian and Fedora.
const PHP_SESSIONS: [&str; 2] = ["/var/lib/php/sessions", "/var/lib/php/session"];

/// What to mount at each path. Without a tree, the path is covered with an empty directory.
pub(super) type Mounts<'a> = Vec<(&'a Path, Option<Tree>)>;

impl HostView {
    /// Moves this process into the task's isolated file system view, with the sandbox also at its fixed path. The task
    /// directory remains the working directory. Creates the mount points `own`, which the agent has chosen.
    pub(super) fn enter(
        &self,
        user: &Identity,
        layout: SandboxLayout,
        own: &[&Path],
    ) -> io::Result<()> {
        let task = std::env::current_dir()?;
        let (layer, sandbox) = (task.join(paths::LAYER), task.join(paths::SANDBOX));
        create_directory(&layer, 0o700)?;
        // The task's /tmp is on disk instead of a tmpfs, because builds unpack large archives there.
        let temporary = create_directory(&layer.join(paths::TMP), 0o1777)?;
        let mut mounts = Mounts::new();
        // Provide PHP's session directory too. Without it, PHP only warns, and logins to the application fail.
        let sessions = PHP_SESSIONS
            .into_iter()
            .filter(|it| Path::new(it).is_dir() && !self.shows(Path::new(it)));
        for path in ["/tmp", "/var/tmp"].into_iter().chain(sessions) {
            mounts.push((
                Path::new(path),
                Some(Tree::take(&temporary)?.restrict(false)?),
            ));
        }
        mounts.extend(self.take_all(user)?);
        if let Some(alias) = layout.fixed_sandbox() {
            mounts.push((alias, Some(take(&sandbox)?.restrict(false)?)));
        }
        let (task_tree, sandbox_tree) = (take(&task)?, take(&sandbox)?.restrict(false)?);
        self.replace_root(&layer, mounts)?;
        let root = Root::system()?;
        for path in own {
            root.create_directories(path).map_err(named(path))?;
        }
        if layout.is_clean() {
            // Without `clean_workdir`, a job with a build works in /aurora-sandbox. Its data may contain that path.
            let workdir = layout.workdir(layout.path_seen_by_task(&sandbox));
            std::os::unix::fs::symlink(workdir, paths::HOST_SANDBOX_ALIAS)?;
        }
        // Only root could access the sensitive kernel files in /proc and /sys, so other users need no masks.
        if user.uid == 0 {
            system::mask("/")?;
        }
        root.create_directories(&sandbox).map_err(named(&sandbox))?;
        // Cover the task directory with one that has only the sandbox. The executor keeps the real one as its working
        // directory, and reaches its files by relative paths.
        let target = root.open(&task, OFlags::PATH)?;
        let cover = Tree::take(&target)?.restrict(true)?;
        let own = attach(task_tree, target)?;
        fchdir(&own)?;
        cover.put(own)?;
        sandbox_tree
            .put(root.open(&sandbox, OFlags::PATH)?)
            .map(drop)
    }

    /// Clones the host's trees.
    pub(super) fn take_all(&self, user: &Identity) -> io::Result<Mounts<'_>> {
        let mut mounts = Mounts::new();
        for (path, visibility) in &self.entries {
            let tree = match visibility {
                Visibility::ReadOnly => take(path)?.restrict(true)?,
                Visibility::Granted => take_granted(path, user).map_err(named(path))?,
                Visibility::Hidden | Visibility::Private => continue,
            };
            mounts.push((path, Some(tree)));
        }
        mounts.extend(self.covered().map(|it| (it, None)));
        Ok(mounts)
    }

    /// Assembles the new root directory on `staging`, and detaches the host's.
    pub(super) fn replace_root(&self, staging: &Path, mut mounts: Mounts<'_>) -> io::Result<()> {
        let devices = Devices::take()?;
        let sys = system::take_sys_without_root()?;
        mount_tmpfs(staging, UNPRIVILEGED)?;
        chdir(staging)?;
        pivot_root(".", ".").map_err(named(Path::new("pivot_root")))?;
        // ORDER: without root, a new /proc is allowed only while the host's is in the namespace.
        system::mount_in_tmpfs(devices, sys)?;
        umount2(".", MntFlags::MNT_DETACH)?;
        chdir("/")?;
        mounts.sort_by_key(|(path, _)| *path);
        for (number, (path, tree)) in mounts.into_iter().enumerate() {
            let tree = tree.map_or_else(|| empty_directory(number), Ok)?;
            let target = FileKind::of(&tree)?.create(&Root::system()?, path);
            target
                .and_then(|it| attach(tree, it))
                .map_err(named(path))?;
        }
        // A path may already exist because an earlier iteration has linked one of its parents.
        for (path, target) in self
            .links
            .iter()
            .filter(|it| !self.shows(it.0) && !it.0.exists())
        {
            Root::system()?.entry_with_parents(path)?;
            std::os::unix::fs::symlink(target, path).map_err(named(path))?;
        }
        Ok(())
    }
}

fn take_granted(path: &Path, user: &Identity) -> io::Result<Tree> {
    // The trailing dot triggers an automount.
    let opened = as_user(user, || {
        drop(fs::metadata(path.join(".")));
        Root::system()?.open(path, OFlags::PATH)
    })?;
    if real_path(&opened)? != path {
        return Err(io::Error::other("it was replaced with a symlink"));
    }
    let tree = Tree::take(opened)?;
    if path.starts_with("/dev") {
        Ok(tree)
    } else {
        tree.restrict(false)
    }
}

/// Without root, the task's user owns the directory, and must not mistake it for storage.
fn empty_directory(number: usize) -> io::Result<Tree> {
    let path = format!("/dev/.empty{number}");
    Tree::take(create_directory(Path::new(&path), 0o555)?)
}
