//! Tests of confined paths and temporary credentials.

use super::resolve::Missing;
use super::*;
use aurora_base::rng::Rng;
use aurora_testkit::require_root;
use fixture::{MonitoredDir, unprivileged_user};
use rustix::fs::{Mode, OFlags, fstat, mkdirat, openat};
use rustix::process::{self, Signal};
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;
use std::sync::Barrier;
use tar::EntryType;
use tempfile::TempDir;

#[test]
fn fallback_walk_agrees_with_openat2() {
    let arena = MonitoredDir::new();
    let outcome = |opened: io::Result<OwnedFd>| {
        opened
            .map(|fd| fstat(fd).unwrap().st_ino)
            .map_err(|error| error.kind())
    };
    let (mut opened, mut escapes) = (0, 0);
    for seed in 0..300 {
        let mut rng = Rng::from_seed(seed);
        arena.check(seed, |top| {
            let roots = [Root::chroot(top).unwrap(), Root::beneath(top).unwrap()];
            for (name, kind, target) in arena.members(&mut rng) {
                let entry = roots[0].entry_with_parents(Path::new(&name));
                drop(entry.and_then(|entry| match kind {
                    EntryType::Symlink => entry.create_symlink(Path::new(&target)),
                    _ => entry.create_file(0o644).map(drop),
                }));
            }
            for root in roots.iter().cycle().take(40) {
                let path = arena.path(&mut rng) + ["", "", "/", "/../a"][rng.index(4)];
                let path = Path::new(&path);
                let walked = outcome(root.walk(path, OFlags::RDONLY, Missing::Fail));
                assert_eq!(
                    walked,
                    outcome(root.open(path, OFlags::RDONLY)),
                    "seed {seed}: {path:?}"
                );
                opened += u32::from(walked.is_ok());
                escapes += u32::from(walked == Err(ErrorKind::CrossesDevices));
            }
        });
    }
    assert!(opened > 500 && escapes > 500, "{opened} {escapes}");
}

#[test]
fn both_resolvers_stop_at_another_file_system() {
    let (root, path) = (
        Root::system().unwrap().one_file_system(),
        Path::new("/proc/self"),
    );
    for opened in [
        root.open(path, OFlags::PATH),
        root.walk(path, OFlags::PATH, Missing::Fail),
    ] {
        assert_eq!(opened.unwrap_err().kind(), ErrorKind::CrossesDevices);
    }
}

#[test]
fn deep_tree_is_removed_on_a_small_stack() {
    let top = TempDir::new().unwrap();
    let mut level = OwnedFd::from(File::open(&top).unwrap());
    for _ in 0..3_000 {
        mkdirat(&level, "d", Mode::RWXU).unwrap();
        level = openat(&level, "d", OFlags::PATH | OFlags::CLOEXEC, Mode::empty()).unwrap();
    }
    drop(level);
    let tree = top.path().join("d");
    let thread = std::thread::Builder::new().stack_size(64 << 10);
    let removal = thread.spawn(move || remove_tree(&tree)).unwrap();
    removal.join().unwrap().unwrap();
    assert_eq!(fs::read_dir(&top).unwrap().count(), 0);
}

#[test]
fn credentials_change_for_one_thread_and_are_restored() {
    if !require_root() {
        return;
    }
    let state = || {
        let ids = (process::geteuid().as_raw(), process::getegid().as_raw());
        let capabilities = rustix::thread::capabilities(None).unwrap().effective;
        (ids, process::getgroups().unwrap(), capabilities)
    };
    let (before, barrier, user) = (state(), Barrier::new(2), unprivileged_user());
    let observe = || {
        barrier.wait();
        let state = state();
        barrier.wait();
        state
    };
    process::set_parent_process_death_signal(Some(Signal::WINCH)).unwrap();
    std::thread::scope(|scope| {
        let other = scope.spawn(observe);
        let (ids, groups, capabilities) = as_user(&user, || Ok(observe())).unwrap();
        assert_eq!(ids, (user.uid, user.gid));
        assert_eq!(groups, [process::Gid::from_raw(user.groups[0])]);
        assert!(capabilities.is_empty());
        assert_eq!(other.join().unwrap(), before);
    });
    assert_eq!(state(), before);
    assert_eq!(
        process::parent_process_death_signal(),
        Ok(Some(Signal::WINCH))
    );
}

#[test]
fn foreign_file_in_a_sandbox_is_read_with_the_owners_permissions() {
    if !require_root() {
        return;
    }
    let (sandbox, user) = (TempDir::new().unwrap(), unprivileged_user());
    chown(&sandbox, Some(user.uid), Some(user.gid)).unwrap();
    let file = File::create(sandbox.path().join("file")).unwrap();
    for (mode, is_readable) in [(0o644, true), (0o640, false)] {
        file.set_permissions(Permissions::from_mode(mode)).unwrap();
        assert_eq!(
            open_as_owner(sandbox.path(), Path::new("file")).is_ok(),
            is_readable
        );
    }
}
