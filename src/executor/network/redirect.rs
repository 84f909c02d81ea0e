//! Diverts the cluster's exposed ports in a private network to the forwarder.

use crate::os::on_own_thread;
use crate::paths;
use aurora_base::missing::MissingOk;
use aurora_forwarder::nft;
use aurora_protocol::order::Order;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, SockaddrStorage};
use nix::sys::socket::{bind, setsockopt, socket, sockopt};
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The listener's own port. Its service, TCPMUX, is obsolete.
const LISTENER_PORT: u16 = 1;
const BACKLOG: i32 = 4_096;
/// The host and other containers could otherwise reach every port over the engine's bridge.
const CLOSE_BRIDGE: &str = "table inet aurora {
    chain inbound { type filter hook input priority filter; iif != lo ct state new drop; }
}\n";

/// The network namespace of a running task.
#[derive(Debug)]
pub struct PrivateNetwork {
    pub namespace: File,
    /// Receives the task's connections to exposed ports, without blocking. The local address of a connection is the
    /// one that the task connected to.
    pub listener: TcpListener,
    own_ports: BTreeSet<u16>,
    /// The diverted ports, if they are known.
    diverted: Option<BTreeSet<u16>>,
    /// The file with the ports that the executor has diverted. It is removed before they change.
    initial_ports: PathBuf,
}

/// Lets the agent copy the executor's descriptors.
#[derive(Serialize, Deserialize)]
struct NetworkRecord {
    namespace: RawFd,
    listener: RawFd,
    /// Identifies the listener, because PIDs are reused.
    inode: u64,
    own_ports: BTreeSet<u16>,
}

impl PrivateNetwork {
    /// Creates the listener and the rules. This thread must be in `namespace`.
    pub(super) fn create(
        namespace: File,
        own_ports: BTreeSet<u16>,
        exposed: &BTreeSet<u16>,
        more_rules: &str,
    ) -> io::Result<Self> {
        let listener = listen(Ipv6Addr::UNSPECIFIED.into());
        let listener = listener.or_else(|_| listen(Ipv4Addr::UNSPECIFIED.into()))?;
        let diverted = exposed - &own_ports;
        let rules = rules(listener.local_addr()?.is_ipv6());
        nft::run(&(rules + more_rules + &replace_ports(&diverted)))?;
        Ok(Self {
            namespace,
            listener,
            own_ports,
            diverted: Some(diverted),
            initial_ports: paths::NETWORK_PORTS.into(),
        })
    }

    /// Records the network in the task directory.
    pub(super) fn save(&self, directory: &Path) -> io::Result<()> {
        let record = NetworkRecord {
            namespace: self.namespace.as_raw_fd(),
            listener: self.listener.as_raw_fd(),
            inode: rustix::fs::fstat(&self.listener)?.st_ino,
            own_ports: self.own_ports.clone(),
        };
        let ports = serde_json::to_vec(&self.diverted)?;
        fs::write(directory.join(paths::NETWORK_PORTS), ports)?;
        fs::write(directory.join(paths::NETWORK), serde_json::to_vec(&record)?)
    }

    /// Sets up the network that an engine has created, for which the executor in its container lacks the privileges.
    /// Every agent repeats that, and its listener replaces the previous one.
    fn of_engine(directory: &Path, pid: i32, exposed: &BTreeSet<u16>) -> io::Result<Self> {
        let order = Order::decode(&fs::read(directory.join(paths::ORDER))?);
        let ports = order.map_err(io::Error::other)?.ports;
        let own_ports = ports.iter().map(|(_, port)| *port).collect();
        let namespace = File::open(format!("/proc/{pid}/ns/net"))?;
        if namespace.metadata()?.ino() == fs::metadata("/proc/thread-self/ns/net")?.ino() {
            return Err(io::Error::other("its container has the host's network"));
        }
        let mut network = on_own_thread(|| {
            super::configure(&namespace)?;
            Self::create(namespace, own_ports, exposed, CLOSE_BRIDGE)
        })?;
        network.initial_ports = directory.join(paths::NETWORK_PORTS);
        fs::write(directory.join(paths::NETWORK), "")?;
        Ok(network)
    }

    /// Opens the network of a task whose executor has written its header. A new one gets the `exposed` ports.
    ///
    /// # Errors
    ///
    /// The task has no private network, or its executor has exited.
    pub fn open(
        task_directory: &Path,
        executor_host_pid: i32,
        exposed: &BTreeSet<u16>,
    ) -> io::Result<Self> {
        if task_directory.join(paths::ENGINE).exists() {
            return Self::of_engine(task_directory, executor_host_pid, exposed);
        }
        let record = fs::read(task_directory.join(paths::NETWORK))?;
        let record: NetworkRecord = serde_json::from_slice(&record)?;
        let executor = Pid::from_raw(executor_host_pid).ok_or(io::ErrorKind::InvalidInput)?;
        let executor = pidfd_open(executor, PidfdFlags::empty())?;
        let copy = |fd| pidfd_getfd(&executor, fd, PidfdGetfdFlags::empty());
        let listener = copy(record.listener)?;
        if rustix::fs::fstat(&listener)?.st_ino != record.inode {
            return Err(io::Error::other("the task's executor has exited"));
        }
        let initial_ports = task_directory.join(paths::NETWORK_PORTS);
        let diverted = fs::read(&initial_ports).unwrap_or_default();
        Ok(Self {
            namespace: copy(record.namespace)?.into(),
            listener: listener.into(),
            own_ports: record.own_ports,
            diverted: serde_json::from_slice(&diverted).ok(),
            initial_ports,
        })
    }

    /// Diverts these ports to the listener, except the task's own. Blocks if they have changed.
    ///
    /// # Errors
    ///
    /// `nft` has failed. The next call runs it again.
    pub fn redirect(&mut self, exposed: &BTreeSet<u16>) -> io::Result<()> {
        let ports = exposed - &self.own_ports;
        if self.diverted.as_ref() == Some(&ports) {
            return Ok(());
        }
        // ORDER: first, so that the next agent does not rely on it.
        fs::remove_file(&self.initial_ports).missing_ok()?;
        self.diverted = None;
        let run = || super::enter(&self.namespace).and_then(|()| nft::run(&replace_ports(&ports)));
        on_own_thread(run)?;
        self.diverted = Some(ports);
        Ok(())
    }
}

fn listen(ip: IpAddr) -> io::Result<TcpListener> {
    let family = match ip {
        IpAddr::V4(_) => AddressFamily::Inet,
        IpAddr::V6(_) => AddressFamily::Inet6,
    };
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let socket = socket(family, SockType::Stream, flags, None)?;
    if ip.is_ipv6() {
        setsockopt(&socket, sockopt::Ipv6V6Only, &false)?;
    }
    setsockopt(&socket, sockopt::IpTransparent, &true)?;
    // Connections inherit both. Without the first, they would keep the task from binding their port.
    setsockopt(&socket, sockopt::ReuseAddr, &true)?;
    setsockopt(&socket, sockopt::TcpNoDelay, &true)?;
    // In an engine's network, the forwarder may still have the listener of the previous agent.
    setsockopt(&socket, sockopt::ReusePort, &true)?;
    let address = SockaddrStorage::from(SocketAddr::new(ip, LISTENER_PORT));
    bind(socket.as_raw_fd(), &address)?;
    rustix::net::listen(&socket, BACKLOG)?;
    Ok(socket.into())
}

/// `socket transparent 0` matches if the task has a socket for the packet. The second chain keeps a socket that is
/// bound to the outer interface from reaching the host's loopback addresses through the helper.
fn rules(has_ipv6: bool) -> String {
    let ipv6 = format!("ip6 daddr ::1 meta l4proto tcp tproxy ip6 to :{LISTENER_PORT}");
    let ipv6 = if has_ipv6 { &ipv6 } else { "" };
    format!(
        "table inet aurora
        flush table inet aurora
        table inet aurora {{
            set exposed {{ type inet_service; }}
            chain divert {{
                type filter hook prerouting priority mangle
                iif != lo accept
                meta l4proto != tcp accept
                tcp dport != @exposed accept
                socket transparent 0 accept
                ip daddr 127.0.0.1 meta l4proto tcp tproxy ip to :{LISTENER_PORT}
                {ipv6}
            }}
            chain outbound {{
                type filter hook output priority filter
                oif lo accept
                ip daddr 127.0.0.0/8 drop
                ip daddr 0.0.0.0/8 drop
                ip6 daddr {{ ::/96, ::ffff:0:0/96 }} drop
            }}
        }}\n"
    )
}

fn replace_ports(ports: &BTreeSet<u16>) -> String {
    let add = |port| format!("add element inet aurora exposed {{ {port} }}\n");
    let additions: String = ports.iter().map(add).collect();
    format!("flush set inet aurora exposed\n{additions}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_testkit::{require_program, require_root, temp_dir};
    use std::net::TcpStream;

    #[test]
    fn exposed_ports_are_diverted_unless_the_task_listens() {
        if !require_root() || require_program("nft").is_none() {
            return;
        }
        let (_, namespace) = crate::os::create_network_namespace(1).unwrap();
        super::super::configure(&namespace).unwrap();
        let (own, exposed) = (BTreeSet::from([80]), BTreeSet::from([80, 5432]));
        let created = PrivateNetwork::create(namespace, own, &exposed, "").unwrap();
        let directory = temp_dir("network");
        created.save(directory.path()).unwrap();
        let open =
            || PrivateNetwork::open(directory.path(), std::process::id().cast_signed(), &exposed);
        let mut network = open().unwrap();
        assert_eq!(network.diverted, Some(BTreeSet::from([5432])));
        let connect = |port: u16| TcpStream::connect(("127.0.0.1", port));
        assert!(connect(80).is_err() && connect(6379).is_err());

        created.listener.set_nonblocking(false).unwrap();
        let _client = connect(5432).unwrap();
        let (accepted, _) = network.listener.accept().unwrap();
        assert_eq!(accepted.local_addr().unwrap().port(), 5432);
        let own_listener = TcpListener::bind("0.0.0.0:5432").unwrap();
        let _client = connect(5432).unwrap();
        drop((own_listener.accept().unwrap(), own_listener));

        network.redirect(&BTreeSet::from([80, 6379])).unwrap();
        assert!(connect(80).is_err() && connect(6379).is_ok());
        assert_eq!(open().unwrap().diverted, None);
    }
}
