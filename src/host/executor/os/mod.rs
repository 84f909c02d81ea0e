//! The executor's system call wrappers. Only modules named `os` have unsafe code.
//!
//! Convert nix's `Errno` to an `io::Error` before formatting it. Its own texts are tables of pointers, which every
//! executor would relocate into a page of private memory.
#![expect(
    unsafe_code,
    reason = "the safe wrappers for fork and wait lack required features"
)]

pub(super) mod ambient;
mod buffer;
mod connections;
mod detach;
mod exec;
mod landlock;
mod mount_point;
mod mounts;
mod namespaces;
mod network;
mod pipe;
mod plain_command;
mod poll;
pub mod proc;
mod release;
mod seccomp;
mod signals;
mod spawn;
mod wait;

pub(super) use buffer::MappedBuffer;
pub(super) use connections::has_connections;
pub use connections::{ListeningSocket, listening_sockets};
pub(super) use detach::{Detached, Isolation, Ready, detach};
pub(super) use exec::{Namespaces, fork_once, receive_files, spawn_command, take_streams};
pub(super) use landlock::scope_abstract_sockets;
pub use mount_point::is_mount_point;
pub(super) use mounts::{Tree, change_mount, mount_tmpfs, unshare_mounts};
pub use namespaces::acquire_capabilities;
pub(super) use namespaces::{create_network_namespace, create_user_namespace};
pub(super) use namespaces::{
    on_own_thread, renew_pid_namespace, skip_pid, unshare_cgroup_namespace, unshare_pid_namespace,
};
pub(super) use network::{set_loopback_up, spawn_helper};
pub use pipe::reopenable_pipe;
pub use plain_command::first_program;
pub(super) use poll::{interest, wait_ready};
pub(super) use release::release_unused_memory;
pub(super) use seccomp::{SeccompListener, bind_raw, install_filter};
pub(super) use signals::{reset_sigchld, signal_group};
pub use spawn::set_ids;
pub(super) use spawn::{Output, Program, Spawn, Spawned};
pub(super) use wait::{Children, peek, reap};
