//! The protocol between the agent and a forwarder: tagged messages on a Unix `SOCK_SEQPACKET` socket.
//!
//! A forwarder greets each agent with its [`Message::Listeners`] and a [`Message::Commit`], so a restarted agent
//! regains the sockets. The agent configures it with routes, targets, networks, listeners and a commit.
//!
//! Either side may be the newer one. Both skip unknown fields and messages, so numbers are never changed or reused.

use aurora_base::tagged::{DecodeError, Decoder, Encoder, Tagged};
use aurora_base::{tagged_enum, tagged_struct};
use aurora_model::{JobKey, PortTraffic, SecretValue, StopMode, TaskId, TaskTraffic};
use rustix::net::{
    AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, SocketAddrUnix, SocketFlags, SocketType,
};
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;

/// Maximum number of descriptors per message. The kernel allows 253.
pub const LISTENERS_PER_MESSAGE: usize = 250;
/// Maximum number of backends per message, which leaves room for the longest task IDs.
pub const BACKENDS_PER_MESSAGE: usize = 8;
/// Maximum number of hosts per message.
pub const HOSTS_PER_MESSAGE: usize = 64;
const MESSAGE_BYTES_MAX: usize = 16 << 10;
const ANCILLARY_BYTES: usize = rustix::cmsg_space!(ScmRights(LISTENERS_PER_MESSAGE));

/// One packet on the control socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// Replaces the previous listeners and routes with those sent since the last commit.
    Commit,
    /// Part of the greeting. COMPAT: without it, an agent of 0.9.0 configures the forwarder as a relay.
    DetectsRemoteClients,
    /// Exits immediately, closing all connections.
    Exit,
    /// Carries the socket that keeps the host's task ports closed. The forwarder only holds it open.
    Guard,
    /// Some of the cluster's hosts.
    Hosts(Vec<Host>),
    /// The keys that all hosts share, the preferred one first. In a greeting it is empty, and announces support for
    /// [`Message::Hosts`].
    Keys(Vec<SecretValue>),
    /// The port whose listeners accept links. Also part of the greeting.
    LinkPort(u16),
    /// Carries the namespace of a task's private network, and for the active forwarder its listener.
    Network(TaskId),
    /// The role of the task in the next [`Message::Network`].
    Role(String),
    /// Requests or returns sockets in a private network. Used only between the forwarder and its helper.
    Sockets {
        /// The address family.
        is_ipv6: bool,
    },
    /// A ready task of this host behind an exposed port, which other hosts may open a link to.
    Target((u16, Backend)),
    /// Carries listening sockets as ancillary data.
    Listeners,
    /// Carries the sockets that hold the ports of stopped jobs. The forwarder only keeps them open, and includes
    /// them in its greeting.
    Placeholders,
    /// The host has no address from which to connect to this backend for a remote client.
    NoSource(Address),
    /// A private network of this role was kept from a restricted port. A [`Message::Warning`] has the line for the log.
    Rejected((u16, String)),
    /// The request counts of a port since the previous `Requests` message.
    Requests(Box<PortTraffic>),
    /// A route. Further messages for the same port append backends.
    Route(Route),
    /// The latest requests of a task behind a [watched](Route::is_watched) port.
    Traffic(Box<TaskTraffic>),
    /// A task of this host that is being stopped.
    Stop(Stop),
    /// Whether a task has transfers in progress. Sent repeatedly for each task that may [finish its
    /// transfers](StopMode::FinishTransfers).
    Transfers((TaskId, bool)),
    /// A line for the agent's log.
    Warning(String),
}

/// How one exposed port of a task is stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stop {
    pub task: TaskId,
    pub port: u16,
    pub drain_secs: u32,
    pub mode: StopMode,
}

/// A host of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    /// The ID and the secret of the key that only this host and that one have.
    pub key: Option<(u64, SecretValue)>,
    /// Its known addresses. The ports are unused.
    pub addresses: Vec<Address>,
}

/// The backends of one exposed port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The exposed port.
    pub port: u16,
    /// Whether clients are expected to send HTTP/1.
    pub is_http: bool,
    /// The backends that may receive new connections.
    pub backends: Vec<Backend>,
    /// Whether the agent gets the counts of its requests.
    pub is_watched: bool,
    /// Set if not every role may connect. The forwarder checks private networks, and the firewall all other clients.
    pub clients: Option<Clients>,
}

/// Who may connect to a restricted port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Clients {
    /// The job that exposes the port, for messages.
    pub job: String,
    /// The job's role, and the port's further users.
    pub users: Vec<String>,
}

impl Clients {
    pub fn new(job: &JobKey, users: &[String]) -> Self {
        Self {
            job: job.to_string(),
            users: [&[job.role().to_owned()], users].concat(),
        }
    }

    /// Returns the line for the agent's log when a user was kept from `port`.
    pub fn rejection(&self, port: u16, user: &str) -> String {
        format!(
            "rejected a connection of {user} to port {port} of {}, which admits only {} and root; to admit it, add \
             '{user}' to the users of that Expose, or set http=True if the port speaks HTTP",
            self.job,
            self.users.join(", ")
        )
    }
}

/// A task that accepts connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backend {
    /// The resolved address of the task's port.
    pub address: Address,
    /// Whether it is used only when no other backend accepts.
    pub is_fallback: bool,
    /// Whether its connections begin with a PROXY protocol header.
    pub uses_proxy_protocol: bool,
    /// The task that listens there.
    pub task: Option<TaskId>,
    /// If set, connections go over a link to this port of the task's host.
    pub link_port: Option<u16>,
    /// Whether the address is in the task's private network on this host.
    pub is_private: bool,
    /// The ID of the [key](Host::key) for its host.
    pub pair: Option<u64>,
}

impl Backend {
    /// Returns a backend that is connected to directly.
    pub fn at(address: SocketAddr) -> Self {
        Self {
            address: Address(address),
            is_fallback: false,
            uses_proxy_protocol: false,
            task: None,
            link_port: None,
            is_private: false,
            pair: None,
        }
    }

    /// What distinguishes it from other backends. Tasks in private networks share their address.
    pub(crate) fn key(&self) -> (Address, Option<TaskId>) {
        (self.address, self.task.clone())
    }
}

/// A socket address with a tagged encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address(pub SocketAddr);

impl Tagged for Address {
    fn encode(&self, out: &mut Encoder) {
        out.scalar(&self.0);
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        input.scalar().map(Self)
    }
}

tagged_enum!(Message {
    0 Commit, 1 Listeners, 2 Route(route), 3 Warning(text), 4 Exit, 5 DetectsRemoteClients, 6 NoSource(backend),
    7 Keys(keys), 8 LinkPort(port), 9 Network(task), 10 Sockets { 0 is_ipv6 }, 11 Target(target), 12 Traffic(count),
    13 Guard, 14 Hosts(hosts), 15 Placeholders, 16 Requests(count), 17 Stop(stop), 18 Transfers(state),
    19 Role(role), 20 Rejected(client),
});
tagged_struct! {
    Route { 0 port, 1 is_http, 2 backends, 3 is_watched, 4 clients }
    Clients { 0 job, 1 users }
    Backend { 0 address, 1 is_fallback, 2 uses_proxy_protocol, 3 task, 4 link_port, 5 is_private, 6 pair }
    Host { 0 key, 1 addresses }
    Stop { 0 task, 1 port, 2 drain_secs, 3 mode }
}

fn socket() -> io::Result<OwnedFd> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = rustix::net::socket_with(AddressFamily::UNIX, SocketType::SEQPACKET, flags, None);
    Ok(socket?)
}

/// Creates the non-blocking socket on which a forwarder accepts agents.
///
/// # Errors
///
/// The path exists or cannot be created.
pub fn bind(path: &Path) -> io::Result<OwnedFd> {
    let socket = socket()?;
    rustix::net::bind(&socket, &SocketAddrUnix::new(path)?)?;
    rustix::net::listen(&socket, 8)?;
    Ok(socket)
}

/// Returns a non-blocking connection to a forwarder.
///
/// # Errors
///
/// [`io::ErrorKind::ConnectionRefused`] if the forwarder has exited.
pub fn connect(path: &Path) -> io::Result<OwnedFd> {
    let socket = socket()?;
    rustix::net::connect(&socket, &SocketAddrUnix::new(path)?)?;
    Ok(socket)
}

/// Sends a message with at most [`LISTENERS_PER_MESSAGE`] descriptors.
///
/// # Errors
///
/// The socket is full or closed. Nothing was sent.
pub fn send(socket: impl AsFd, message: &Message, listeners: &[BorrowedFd<'_>]) -> io::Result<()> {
    let bytes = Encoder::message(Vec::new()).finish(message);
    let mut space = [MaybeUninit::uninit(); ANCILLARY_BYTES];
    let mut ancillary = SendAncillaryBuffer::new(&mut space);
    if !listeners.is_empty() && !ancillary.push(SendAncillaryMessage::ScmRights(listeners)) {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    let data = [IoSlice::new(&bytes)];
    rustix::net::sendmsg(socket, &data, &mut ancillary, SendFlags::NOSIGNAL)?;
    Ok(())
}

/// Receives the next known message, and appends its descriptors to `files`.
///
/// # Errors
///
/// [`io::ErrorKind::WouldBlock`] if there is none yet; any other error is fatal for the connection.
pub fn receive(socket: impl AsFd, files: &mut Vec<impl From<OwnedFd>>) -> io::Result<Message> {
    let mut bytes = [0; MESSAGE_BYTES_MAX];
    let mut space = [MaybeUninit::uninit(); ANCILLARY_BYTES];
    loop {
        let mut ancillary = RecvAncillaryBuffer::new(&mut space);
        let mut data = [IoSliceMut::new(&mut bytes)];
        let flags = RecvFlags::CMSG_CLOEXEC;
        let received = rustix::net::recvmsg(&socket, &mut data, &mut ancillary, flags)?;
        if received.bytes == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let truncated = rustix::net::ReturnFlags::TRUNC | rustix::net::ReturnFlags::CTRUNC;
        if received.flags.intersects(truncated) {
            return Err(io::Error::other("truncated control message"));
        }
        let message = match Decoder::message(&bytes[..received.bytes]).finish() {
            Err(DecodeError::Unknown(_)) => continue,
            decoded => decoded.map_err(io::Error::other)?,
        };
        for item in ancillary.drain() {
            if let RecvAncillaryMessage::ScmRights(descriptors) = item {
                files.extend(descriptors.map(From::from));
            }
        }
        return Ok(message);
    }
}
