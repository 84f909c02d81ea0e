//! Creates namespaces.

use super::detach::clone;
use nix::errno::Errno;
use nix::libc;
use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::{ForkResult, Gid, Pid, Uid, getpid, getppid, pause};
use rustix::process::{PidfdFlags, pidfd_open};
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;

/// Creates a user namespace without processes. The maps have the format of `/proc/PID/uid_map`.
pub(crate) fn create_user_namespace(uid_map: &str, gid_map: &str) -> io::Result<File> {
    let open = |directory: &str| File::open(format!("{directory}/ns/user"));
    with_user_namespace(0, uid_map, gid_map, open)
}

/// Creates a user namespace whose root is the host's user and group `id`, and a network namespace that it owns.
pub(crate) fn create_network_namespace(id: u32) -> io::Result<(File, File)> {
    let map = format!("0 {id} 1");
    let created = with_user_namespace(libc::CLONE_NEWNET, &map, &map, |directory| {
        let open = |name| File::open(format!("{directory}/ns/{name}"));
        Ok((open("user")?, open("net")?))
    });
    created.map_err(|error| {
        io::Error::other(format!(
            "cannot create a user and a network namespace: {error}. The sysctls user.max_user_namespaces and \
             user.max_net_namespaces must allow them"
        ))
    })
}

/// Calls `open` with the `/proc` directory of a process in a new user namespace, and in the new namespaces `others`.
fn with_user_namespace<T>(
    others: libc::c_int,
    uid_map: &str,
    gid_map: &str,
    open: impl FnOnce(&str) -> io::Result<T>,
) -> io::Result<T> {
    let parent = getpid();
    // Creating one requires a process, and only a process outside it can write these maps.
    let child = match clone(None, (libc::CLONE_NEWUSER | others).unsigned_abs().into())? {
        ForkResult::Parent { child } => child,
        ForkResult::Child => wait_for_kill(parent),
    };
    let namespace = proc_directory(child).and_then(|directory| {
        fs::write(format!("{directory}/uid_map"), uid_map)?;
        fs::write(format!("{directory}/gid_map"), gid_map)?;
        open(&directory)
    });
    kill(child, Signal::SIGKILL)?;
    // Fails if SIGCHLD is ignored, in which case the kernel has reaped the child.
    waitpid(child, None).map(drop).unwrap_or_default();
    namespace
}

/// Makes only system calls, because the parent may have other threads. Must not outlive it, as it shares its locks.
fn wait_for_kill(parent: Pid) -> ! {
    set_pdeathsig(Signal::SIGKILL).unwrap_or_default();
    while getppid() == parent {
        pause();
    }
    // SAFETY: exits without running the parent's cleanup.
    unsafe { libc::_exit(1) }
}

/// The directory of a child in `/proc`, which may belong to the parent PID namespace.
fn proc_directory(child: Pid) -> io::Result<String> {
    let pid = rustix::process::Pid::from_raw(child.as_raw()).ok_or(Errno::ESRCH)?;
    let pidfd = pidfd_open(pid, PidfdFlags::empty())?;
    let info = fs::read_to_string(format!("/proc/self/fdinfo/{}", pidfd.as_raw_fd()))?;
    let pid = info.lines().find_map(|line| line.strip_prefix("Pid:"));
    Ok(format!("/proc/{}", pid.ok_or(Errno::ESRCH)?.trim()))
}

/// Moves this process into a new cgroup namespace, rooted at its current cgroups.
pub(crate) fn unshare_cgroup_namespace() -> io::Result<()> {
    // SAFETY: this flag affects neither memory nor descriptors.
    Errno::result(unsafe { libc::unshare(libc::CLONE_NEWCGROUP) })?;
    Ok(())
}

/// Places the future children of this process in a new PID namespace, which ends when the first of them exits.
pub(crate) fn unshare_pid_namespace() -> io::Result<()> {
    // SAFETY: this flag affects neither memory nor descriptors.
    Errno::result(unsafe { libc::unshare(libc::CLONE_NEWPID) })?;
    Ok(())
}

/// Replaces the namespace of [`unshare_pid_namespace`], which takes no process once its first one has exited.
pub(crate) fn renew_pid_namespace() -> io::Result<()> {
    let own = File::open("/proc/self/ns/pid")?;
    // SAFETY: the call takes only integers, and affects only future children.
    Errno::result(unsafe { libc::setns(own.as_raw_fd(), libc::CLONE_NEWPID) })?;
    unshare_pid_namespace()
}

/// Uses up the next PID, with a child that copies nothing and exits at once.
pub(crate) fn skip_pid() -> io::Result<()> {
    extern "C" fn exit(_: *mut libc::c_void) -> libc::c_int {
        0
    }
    let mut stack = [0_u128; 512];
    let top = stack.as_mut_ptr_range().end.cast();
    let flags = libc::CLONE_VM | libc::CLONE_VFORK | libc::CLONE_FILES | libc::CLONE_FS;
    // SAFETY: the child touches only its own aligned stack, and this process is suspended until it has exited.
    let child = Errno::result(unsafe { libc::clone(exit, top, flags, std::ptr::null_mut()) })?;
    waitpid(Pid::from_raw(child), Some(WaitPidFlag::__WALL))?;
    Ok(())
}

/// Runs `work` on a new thread, so that it may change its mount or network namespace.
pub(crate) fn on_own_thread<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, work)?;
        thread
            .join()
            .unwrap_or_else(|it| std::panic::resume_unwind(it))
    })
}

/// Without root, moves this single-threaded process into a user namespace, which allows `chroot` and `mount`.
pub fn acquire_capabilities() -> io::Result<()> {
    let (uid, gid) = (Uid::effective(), Gid::effective());
    if uid.is_root() {
        return Ok(());
    }
    // SAFETY: this flag affects neither memory nor descriptors.
    let unshared = Errno::result(unsafe { libc::unshare(libc::CLONE_NEWUSER) });
    let entered = unshared.map_err(io::Error::from).and_then(|_| {
        fs::write("/proc/self/setgroups", "deny")?;
        fs::write("/proc/self/uid_map", format!("{uid} {uid} 1"))?;
        fs::write("/proc/self/gid_map", format!("{gid} {gid} 1"))
    });
    entered.map_err(|error| {
        io::Error::other(format!(
            "cannot create a user namespace ({error}); allow unprivileged user namespaces, or run the agent as root"
        ))
    })
}
