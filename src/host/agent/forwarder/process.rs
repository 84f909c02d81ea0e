//! The agent's connection to one forwarder process.

use super::guard::Guard;
use super::listeners::Listeners;
use super::local::{Networks, Targets};
use crate::files::with_short_path;
use crate::host::ExposedTasks;
use crate::os;
use crate::session::Routing;
use crate::timeouts;
use aurora_base::terminal::escape_line;
use aurora_forwarder::control::{
    self, BACKENDS_PER_MESSAGE, HOSTS_PER_MESSAGE, Host, LISTENERS_PER_MESSAGE, Message, Route,
    Stop,
};
use aurora_forwarder::{dummy, is_listening};
use aurora_model::{SecretValue, TaskId};
use aurora_net::rt;
use futures_lite::future;
use smol::Async;
use std::fs::{self, File};
use std::io;
use std::io::ErrorKind::{ConnectionRefused, ConnectionReset, UnexpectedEof};
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

const SOCKET_SUFFIX: &str = ".sock";
const STDERR_FILE: &str = "stderr";

/// What a forwarder needs besides its sockets.
#[derive(Clone, PartialEq)]
pub(super) struct Configuration {
    pub(super) routes: Vec<Route>,
    pub(super) targets: Targets,
    pub(super) keys: Vec<SecretValue>,
    pub(super) hosts: Vec<Host>,
    pub(super) guard: Option<Arc<Guard>>,
    pub(super) stops: Vec<Stop>,
}

/// A running forwarder. Dropping this leaves it running.
pub(super) struct Process {
    socket: Async<OwnedFd>,
    /// False for an executable up to 0.6.0, which may still be running. It cannot close the links of a removed host.
    pub(super) identifies_hosts: bool,
    /// The port on which it accepted links when the agent connected.
    pub(super) link_port: Option<u16>,
    sent: Option<SentState>,
}

/// The state that was last sent to a forwarder.
#[derive(PartialEq)]
struct SentState {
    configuration: Configuration,
    listeners: Vec<SocketAddr>,
    placeholders: Vec<SocketAddr>,
    networks: Vec<TaskId>,
}

impl Process {
    /// Starts a forwarder, which daemonizes.
    pub(super) async fn start(executable: &Path, directory: &Path, name: &str) -> io::Result<Self> {
        super::create_directory(directory)?;
        let listener = with_short_path(directory, name, control::bind)?;
        let socket = with_short_path(directory, name, control::connect)?;
        let mut command = Command::new(std::path::absolute(executable)?);
        command
            .arg(aurora_forwarder::MODE)
            .current_dir(directory)
            .env_clear()
            .stdin(listener)
            .stdout(Stdio::null())
            .stderr(File::create(directory.join(STDERR_FILE))?);
        os::confine(&mut command, Vec::new(), Vec::new());
        let status = rt::unblock(move || command.status()).await?;
        if !status.success() {
            return Err(io::Error::other(format!("{status}: {}", stderr(directory))));
        }
        Ok(Self::read_greeting(socket).await?.0)
    }

    /// Connects to a forwarder and returns its listeners and placeholders. If the forwarder has exited, removes its
    /// socket file.
    pub(super) async fn adopt(
        directory: &Path,
        name: &str,
    ) -> io::Result<Option<(Self, Vec<TcpListener>)>> {
        let adopted = async {
            Self::read_greeting(with_short_path(directory, name, control::connect)?).await
        };
        match adopted.await {
            Err(error)
                if matches!(
                    error.kind(),
                    ConnectionRefused | ConnectionReset | UnexpectedEof
                ) =>
            {
                fs::remove_file(directory.join(name)).map(|()| None)
            }
            adopted => adopted.map(Some),
        }
    }

    async fn read_greeting(socket: OwnedFd) -> io::Result<(Self, Vec<TcpListener>)> {
        let (socket, mut listeners) = (Async::new(socket)?, Vec::new());
        let (mut identifies_hosts, mut link_port) = (false, None);
        loop {
            match with_timeout(socket.read_with(|it| control::receive(it, &mut listeners))).await? {
                Message::Commit => break,
                Message::Keys(_) => identifies_hosts = true,
                Message::LinkPort(port) => link_port = Some(port),
                _ => {}
            }
        }
        let process = Self {
            socket,
            identifies_hosts,
            link_port,
            sent: None,
        };
        Ok((process, listeners))
    }

    pub(super) fn has_listeners(&self) -> bool {
        self.sent
            .as_ref()
            .is_some_and(|it| !it.listeners.is_empty())
    }

    /// Replaces the forwarder's configuration. Without `listeners`, it only serves the connections that it has.
    pub(super) async fn configure(
        &mut self,
        configuration: Configuration,
        listeners: Option<&Listeners>,
        networks: &Networks,
    ) -> io::Result<()> {
        let sockets = listeners.into_iter().flat_map(Listeners::iter);
        let (listening, held): (Vec<_>, Vec<_>) = sockets.partition(|it| is_listening(&it.1));
        let next = SentState {
            configuration,
            listeners: listening.iter().map(|it| it.0).collect(),
            placeholders: held.iter().map(|it| it.0).collect(),
            networks: networks.open.keys().cloned().collect(),
        };
        if Some(&next) == self.sent.as_ref() {
            return Ok(());
        }
        let Configuration {
            routes,
            targets,
            keys,
            hosts,
            guard,
            stops,
        } = &next.configuration;
        self.send(&Message::Keys(keys.clone()), &[]).await?;
        for part in hosts.chunks(HOSTS_PER_MESSAGE) {
            self.send(&Message::Hosts(part.to_vec()), &[]).await?;
        }
        if let Some(guard) = listeners.and(guard.as_ref()) {
            self.send(&Message::Guard, &[guard.socket.as_fd()]).await?;
        }
        for ((_, port), backend) in targets {
            self.send(&Message::Target((*port, backend.clone())), &[])
                .await?;
        }
        for stop in stops {
            self.send(&Message::Stop(stop.clone()), &[]).await?;
        }
        for (task, network) in &networks.open {
            self.send(&Message::Role(network.role.clone()), &[]).await?;
            let files = [network.namespace.as_fd(), network.listener.as_fd()];
            self.send(
                &Message::Network(task.clone()),
                &files[..1 + usize::from(listeners.is_some())],
            )
            .await?;
        }
        if let Some(port) = listeners.and_then(|it| it.link_port) {
            self.send(&Message::LinkPort(port), &[]).await?;
        }
        for route in routes {
            self.send_route(route).await?;
        }
        for (message, sockets) in [
            (Message::Listeners, listening),
            (Message::Placeholders, held),
        ] {
            let files = Vec::from_iter(sockets.iter().map(|it| it.1.as_fd()));
            for part in files.chunks(LISTENERS_PER_MESSAGE) {
                self.send(&message, part).await?;
            }
        }
        self.send(&Message::Commit, &[]).await?;
        self.sent = Some(next);
        Ok(())
    }

    async fn send_route(&self, route: &Route) -> io::Result<()> {
        for start in (0..route.backends.len().max(1)).step_by(BACKENDS_PER_MESSAGE) {
            let end = route.backends.len().min(start + BACKENDS_PER_MESSAGE);
            let part = Route {
                backends: route.backends[start..end].to_vec(),
                clients: route.clients.clone(),
                ..*route
            };
            self.send(&Message::Route(part), &[]).await?;
        }
        Ok(())
    }

    async fn send(&self, message: &Message, listeners: &[BorrowedFd<'_>]) -> io::Result<()> {
        with_timeout(
            self.socket
                .write_with(|it| control::send(it, message, listeners)),
        )
        .await
    }

    /// Logs the forwarder's warnings, and passes its counts on. Ready once it has exited.
    pub(super) fn poll_exit(
        &self,
        routing: &Routing,
        tasks: &ExposedTasks,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            match control::receive(&self.socket, &mut Vec::<OwnedFd>::new()) {
                Ok(Message::Warning(text)) => log::warn!("forwarder: {}", escape_line(&text)),
                Ok(Message::Rejected((port, role))) => {
                    routing.add_rejected_client(port, Some(role))
                }
                Ok(Message::NoSource(backend)) => provide_source(backend.0.ip()),
                // Ignore the counts of an old forwarder that is draining: they would overwrite the active one's.
                Ok(Message::Traffic(count)) if self.has_listeners() => routing.set_traffic(*count),
                Ok(Message::Requests(count)) => routing.add_requests(*count),
                Ok(Message::Transfers((task, has_any))) => tasks.note_transfers(&task, has_any),
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    ready!(self.socket.poll_readable(context))?;
                }
                Err(_) => return Poll::Ready(Ok(())),
            }
        }
    }

    /// Terminates the forwarder and waits for it to exit.
    pub(super) async fn stop(self) {
        let routing = Routing::default();
        let tasks = ExposedTasks::default();
        if self.send(&Message::Exit, &[]).await.is_ok()
            && let Err(error) =
                with_timeout(future::poll_fn(|it| self.poll_exit(&routing, &tasks, it))).await
        {
            log::warn!("the forwarder did not exit: {error}");
        }
    }
}

/// Handles the forwarder's report that it has no source address for `backend`. Its clients wait in the meantime.
fn provide_source(backend: IpAddr) {
    let ip = dummy::like(backend);
    match dummy::add(ip) {
        Ok(()) => log::info!("added {ip} to lo as the source address for remote clients"),
        Err(error) => log::error!(
            "cannot forward remote clients to {backend}: this host has no such address except loopback, and adding \
             one failed: {error}; run 'sudo ip address add {ip} dev lo scope host'"
        ),
    }
}

async fn with_timeout<T>(operation: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    rt::timeout(timeouts::FORWARDER_RESPONSE, operation)
        .await
        .map_err(io::Error::other)?
}

/// The name of the control socket for this executable. It changes when the file is replaced.
pub(super) fn socket_name(executable: &Path) -> io::Result<String> {
    let file = fs::metadata(executable)?;
    Ok(format!(
        "{:x}-{:x}{SOCKET_SUFFIX}",
        file.ino(),
        file.mtime()
    ))
}

/// The names of all control sockets.
pub(super) fn sockets(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    names.filter(|name| name.ends_with(SOCKET_SUFFIX)).collect()
}

/// The start of the last forwarder's standard error, as one line.
pub(super) fn stderr(directory: &Path) -> String {
    let text = fs::read_to_string(directory.join(STDERR_FILE)).unwrap_or_default();
    let printable = |it: char| if it.is_control() { ' ' } else { it };
    text.trim().chars().take(500).map(printable).collect()
}
