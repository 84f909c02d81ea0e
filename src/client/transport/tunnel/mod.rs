//! `ssh://` addresses: access to the scheduler's local socket through the system's ssh.
//!
//! A command starts ssh once, with [`DIAL_STDIO`] as the remote command, and multiplexes all its HTTP connections over
//! that session's stdio. As a result, sshd does not have to allow forwarding, and no socket file exists on the client
//! host.

mod destination;
mod mux;
mod process;

pub(crate) use destination::{Destination, SCHEME};
pub(crate) use process::disable_prompts;

use crate::context::Settings;
use crate::exit::{CommandError, Exit, Outcome};
use aurora_base::sync::Mutex;
use aurora_net::web::Dialer;
use aurora_protocol::task_calls::STEP_BYTES_MAX;
use mux::Mux;
use nix::sys::socket::{setsockopt, sockopt};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use thiserror::Error;

/// The base URL of requests through a tunnel. It has no port, which the scheduler would compare with its own.
pub(crate) const URL: &str = "http://localhost/";
/// The hidden command that runs on the scheduler's host.
const DIAL_STDIO: &str = "dial-stdio";
/// Marks the start of the output of [`DIAL_STDIO`], after anything that the remote shell's startup files print.
const GREETING: &[u8] = b"aurora dial-stdio 1\n";

/// The tunnels of the current command, by `scheduler_uri`.
static ALL: LazyLock<Mutex<BTreeMap<String, Arc<Tunnel>>>> = LazyLock::new(Mutex::default);

/// Ends the command's tunnels. Its remaining threads must not reconnect, which would log in and prompt again.
pub(crate) fn close_all() {
    for tunnel in std::mem::take(&mut *ALL.lock()).into_values() {
        tunnel.is_closed.store(true, Ordering::SeqCst);
    }
    process::stop_all();
}

/// Creates a socket pair for bulk data. The default buffer of macOS is 8 KB, which would bound each frame or request.
pub(crate) fn socket_pair() -> io::Result<(UnixStream, UnixStream)> {
    let pair = UnixStream::pair()?;
    for end in [&pair.0, &pair.1] {
        // Failure only reduces throughput.
        setsockopt(end, sockopt::SndBuf, &STEP_BYTES_MAX).unwrap_or_default();
        setsockopt(end, sockopt::RcvBuf, &STEP_BYTES_MAX).unwrap_or_default();
    }
    Ok(pair)
}

/// No stream was opened, so nothing was sent.
#[derive(Debug, Error)]
#[error("{reason}")]
pub(crate) struct TunnelError {
    reason: String,
    /// Whether ssh has never connected. A retry would only repeat its prompts and errors.
    pub(crate) is_permanent: bool,
}

/// The ssh sessions for one `scheduler_uri`. A later host is used only if the current one fails.
#[derive(Debug)]
pub(crate) struct Tunnel {
    hosts: Vec<(Destination, Mutex<Option<Arc<Mux>>>)>,
    current: AtomicUsize,
    was_connected: AtomicBool,
    is_closed: AtomicBool,
}

impl Tunnel {
    /// Returns the process-wide tunnel for `uri`, if it is a list of `ssh://` addresses.
    pub(crate) fn of(uri: &str) -> Option<Arc<Self>> {
        let host = |it| Some((Destination::parse(it).ok()?, Mutex::default()));
        let tunnel = Arc::new(Self {
            hosts: uri.split(',').map(host).collect::<Option<_>>()?,
            current: AtomicUsize::new(0),
            was_connected: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
        });
        Some(Arc::clone(
            ALL.lock().entry(uri.to_owned()).or_insert(tunnel),
        ))
    }

    fn open(&self, index: usize) -> Result<UnixStream, String> {
        let (destination, session) = &self.hosts[index];
        let mux = {
            let mut session = session.lock();
            match session.as_ref().filter(|it| it.is_open()) {
                Some(mux) => Arc::clone(mux),
                None if self.is_closed.load(Ordering::SeqCst) => {
                    return Err("the command has ended".to_owned());
                }
                None => Arc::clone(session.insert(process::start(destination)?)),
            }
        };
        self.was_connected.store(true, Ordering::Relaxed);
        mux.open()
            .map_err(|error| format!("{destination}: {error}"))
    }
}

impl Dialer for Tunnel {
    fn dial(&self) -> Result<UnixStream, ureq::Error> {
        let (first, count) = (self.current.load(Ordering::Relaxed), self.hosts.len());
        let mut reasons = Vec::new();
        for index in (first..count).chain(0..first) {
            match self.open(index) {
                Ok(stream) => {
                    self.current.store(index, Ordering::Relaxed);
                    return Ok(stream);
                }
                Err(reason) => reasons.push(reason),
            }
        }
        Err(ureq::Error::Other(Box::new(TunnelError {
            reason: reasons.join("; "),
            is_permanent: !self.was_connected.load(Ordering::Relaxed),
        })))
    }
}

/// Runs `args` if they name one of the tunnel's hidden commands.
pub(crate) fn run_hidden(args: &[String], settings: &Settings) -> Option<Outcome> {
    match args.split_first()? {
        (command, []) if command == DIAL_STDIO => Some(match dial_stdio(settings) {
            Ok(()) => Ok(Exit::Ok),
            Err(error) => Err(CommandError::new(
                Exit::Failure,
                format!("{DIAL_STDIO}: {error}"),
            )),
        }),
        (command, rest) if command == process::EXEC_SSH => Some(Err(process::exec_ssh(rest))),
        _ => None,
    }
}

/// Connects the streams that arrive on stdin to this host's scheduler, until EOF.
fn dial_stdio(settings: &Settings) -> io::Result<()> {
    // `Stdout` would split every frame at its last newline.
    let mut output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    output.write_all(GREETING)?;
    Mux::new(output).run(io::stdin().lock(), Some(&settings.scheduler_socket))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closed_tunnel_starts_no_ssh() {
        let tunnel = Tunnel::of("ssh://closed.invalid").unwrap();
        close_all();
        assert_eq!(tunnel.open(0).unwrap_err(), "the command has ended");
    }
}
