//! Runs `task exec` commands in the Docker container of a task.
//!
//! Only the engine can start a process with exactly the privileges of the container, so it starts a second instance of
//! the executor binary there. That process receives the command's streams over a socket in the task directory, and
//! sends the exit status back over it. The agent therefore owns the pipes and terminals, as for any other task.

use super::docker::{Docker, name_of};
use crate::files::PrivateSocket;
use crate::timeouts;
use aurora_base::rng::Rng;
use aurora_executor::enter::ENTER_CONTAINER;
use aurora_executor::paths;
use aurora_net::rt;
use futures_lite::{AsyncReadExt, FutureExt};
use nix::sys::socket::{ControlMessage, MsgFlags, getsockopt, sendmsg, sockopt::PeerCredentials};
use nix::unistd::{Pid, Uid};
use smol::Async;
use std::fs;
use std::io::{self, IoSlice};
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

/// The exit status of a command that was killed together with its supervisor.
const KILLED: i32 = 128 + 9;

/// Starts commands in the container of one task.
#[derive(Debug)]
pub(crate) struct ContainerExec {
    pub(crate) docker: Docker,
    pub(crate) task: String,
    /// The task directory.
    pub(crate) directory: PathBuf,
}

/// A command running in a container.
#[derive(Debug)]
pub(crate) struct ContainerCommand {
    /// ID of its session and initial process group.
    pub(crate) pid: Pid,
    stream: Async<UnixStream>,
}

impl ContainerCommand {
    /// Waits for the command to exit and returns its exit status.
    pub(crate) async fn wait(mut self) -> i32 {
        let mut received = Vec::new();
        match self.stream.read_to_end(&mut received).await {
            Ok(_) => received.last().map_or(KILLED, |status| (*status).into()),
            Err(_) => KILLED,
        }
    }
}

pub(crate) fn send_streams(stream: &Async<UnixStream>, numbers: [RawFd; 3]) -> io::Result<()> {
    let files = [ControlMessage::ScmRights(&numbers)];
    let (byte, flags) = ([IoSlice::new(b"s")], MsgFlags::MSG_NOSIGNAL);
    sendmsg::<()>(stream.as_raw_fd(), &byte, &files, flags, None)?;
    Ok(())
}

impl ContainerExec {
    /// Runs `words`, or a shell if it is empty, with `streams` as stdin, stdout and stderr.
    ///
    /// # Errors
    ///
    /// The command cannot be started.
    pub(crate) async fn start(
        &self,
        words: &[String],
        terminal: Option<&str>,
        streams: [OwnedFd; 3],
    ) -> io::Result<ContainerCommand> {
        let name = format!("enter-{:016x}", Rng::from_os().next_u64());
        let socket = PrivateSocket::bind(&self.directory, &name)?;
        // The command shares the container's memory limit. Without the file, an OOM kill may be blamed on the task.
        fs::write(self.directory.join(paths::SHARED_MEMORY_LIMIT), "").unwrap_or_default();
        let directory = self.directory.display().to_string();
        let mut all = vec![ENTER_CONTAINER.to_owned(), directory, name];
        all.extend_from_slice(words);
        let environment: Vec<String> = terminal
            .map(|it| format!("TERM={it}"))
            .into_iter()
            .collect();
        let container = name_of(&self.task);
        let started = self.docker.execute(&container, &all, &environment);
        let exec_id = started.await.map_err(io::Error::other)?;
        let accepting = async {
            loop {
                let (stream, _) = socket.listener.accept().await?;
                let peer = getsockopt(&stream, PeerCredentials)?;
                // Pass the streams only to a process of the agent's user.
                if peer.uid() == Uid::effective().as_raw() {
                    return Ok((stream, Pid::from_raw(peer.pid())));
                }
            }
        };
        let exited = async {
            loop {
                rt::sleep(timeouts::DOCKER_EXEC_POLL_INTERVAL).await;
                let ended = self.docker.exec_status(&exec_id).await;
                if let Some(status) = ended.map_err(io::Error::other)? {
                    return Err(io::Error::other(format!(
                        "the executor in the task's container exited with status {status}; containers started by an \
                         earlier version cannot run commands"
                    )));
                }
            }
        };
        let accepted = rt::timeout(timeouts::DOCKER_EXEC_START, accepting.or(exited)).await;
        let (stream, pid) = accepted.map_err(io::Error::other)??;
        send_streams(&stream, streams.each_ref().map(AsRawFd::as_raw_fd))?;
        Ok(ContainerCommand { pid, stream })
    }
}
