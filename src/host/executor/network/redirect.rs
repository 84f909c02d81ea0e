//! Diverts the cluster's exposed ports in a private network to the forwarder, and blocks outbound traffic.

use crate::os::on_own_thread;
use crate::paths;
use aurora_base::missing::MissingOk;
use aurora_forwarder::{host_addresses, nft};
use aurora_model::BlockedTraffic;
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
/// Alibaba Cloud, and AWS and Google Cloud over IPv6, serve credentials outside the link-local ranges.
const LINK_LOCAL: [&str; 2] = [
    "ip daddr { 169.254.0.0/16, 100.100.100.200 }",
    "ip6 daddr { fe80::/10, fd00:ec2::254, fd20:ce::254 }",
];
/// The host receives its own multicast datagrams.
const MULTICAST: [&str; 2] = ["ip daddr 224.0.0.0/4", "ip6 daddr ff00::/8"];

/// The cluster's exposed ports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ExposedPorts {
    #[serde(rename = "exposed_ports")]
    pub all: BTreeSet<u16>,
    /// At the host's addresses, the others may belong to any program.
    pub public: BTreeSet<u16>,
}

/// The network namespace of a running task.
#[derive(Debug)]
pub struct PrivateNetwork {
    pub namespace: File,
    /// Receives the task's connections to exposed ports, without blocking. The local address of a connection is the
    /// one that the task connected to.
    pub listener: TcpListener,
    /// The task's role.
    pub role: String,
    own_ports: BTreeSet<u16>,
    pub blocked: BlockedTraffic,
    /// The [variable rules](Self::variable_rules), if they are known.
    installed: Option<String>,
    /// The file with those that the executor has installed. It is removed before they change.
    initial_rules: PathBuf,
}

/// Lets the agent copy the executor's descriptors.
#[derive(Serialize, Deserialize)]
pub(super) struct NetworkRecord {
    pub(super) namespace: RawFd,
    listener: RawFd,
    /// Identifies the listener, because PIDs are reused.
    inode: u64,
    own_ports: BTreeSet<u16>,
    #[serde(default)]
    pub(super) has_ipv6: bool,
}

impl NetworkRecord {
    pub(super) fn read(task_directory: &Path) -> io::Result<Self> {
        let bytes = fs::read(task_directory.join(paths::NETWORK))?;
        Ok(serde_json::from_slice(&bytes)?)
    }
}

impl PrivateNetwork {
    /// Creates the listener and the rules. Moves this thread from the host's network into `namespace`.
    pub(super) fn create(
        namespace: File,
        order: &Order,
        exposed: &ExposedPorts,
        more_rules: &str,
    ) -> io::Result<Self> {
        let addresses = host_addresses();
        super::configure(&namespace)?;
        let listener = listen(Ipv6Addr::UNSPECIFIED.into());
        let listener = listener.or_else(|_| listen(Ipv4Addr::UNSPECIFIED.into()))?;
        let rules = rules(listener.local_addr()?.is_ipv6());
        let mut new = Self {
            namespace,
            listener,
            role: order.role.clone(),
            own_ports: order.ports.iter().map(|(_, port)| *port).collect(),
            blocked: order.runtime.blocked,
            installed: None,
            initial_rules: paths::NETWORK_RULES.into(),
        };
        let variable = new.variable_rules(exposed, &addresses);
        nft::run(&(rules + more_rules + &variable))?;
        new.installed = Some(variable);
        Ok(new)
    }

    /// Records the network in the task directory.
    pub(super) fn save(&self, directory: &Path, has_ipv6: bool) -> io::Result<()> {
        let record = NetworkRecord {
            namespace: self.namespace.as_raw_fd(),
            listener: self.listener.as_raw_fd(),
            inode: rustix::fs::fstat(&self.listener)?.st_ino,
            own_ports: self.own_ports.clone(),
            has_ipv6,
        };
        let rules = self.installed.as_deref().unwrap_or_default();
        fs::write(directory.join(paths::NETWORK_RULES), rules)?;
        fs::write(directory.join(paths::NETWORK), serde_json::to_vec(&record)?)
    }

    /// Sets up the network that an engine has created, for which the executor in its container lacks the privileges.
    /// Every agent repeats that, and its listener replaces the previous one.
    fn of_engine(
        directory: &Path,
        order: &Order,
        pid: i32,
        exposed: &ExposedPorts,
    ) -> io::Result<Self> {
        let namespace = File::open(format!("/proc/{pid}/ns/net"))?;
        if namespace.metadata()?.ino() == fs::metadata("/proc/thread-self/ns/net")?.ino() {
            return Err(io::Error::other("its container has the host's network"));
        }
        let mut network = on_own_thread(|| Self::create(namespace, order, exposed, CLOSE_BRIDGE))?;
        network.initial_rules = directory.join(paths::NETWORK_RULES);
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
        exposed: &ExposedPorts,
    ) -> io::Result<Self> {
        let order = Order::decode(&fs::read(task_directory.join(paths::ORDER))?);
        let order = order.map_err(io::Error::other)?;
        if task_directory.join(paths::ENGINE).exists() {
            return Self::of_engine(task_directory, &order, executor_host_pid, exposed);
        }
        let record = NetworkRecord::read(task_directory)?;
        let executor = Pid::from_raw(executor_host_pid).ok_or(io::ErrorKind::InvalidInput)?;
        let executor = pidfd_open(executor, PidfdFlags::empty())?;
        let copy = |fd| pidfd_getfd(&executor, fd, PidfdGetfdFlags::empty());
        let listener = copy(record.listener)?;
        if rustix::fs::fstat(&listener)?.st_ino != record.inode {
            return Err(io::Error::other("the task's executor has exited"));
        }
        let initial_rules = task_directory.join(paths::NETWORK_RULES);
        Ok(Self {
            namespace: copy(record.namespace)?.into(),
            listener: listener.into(),
            role: order.role,
            own_ports: record.own_ports,
            blocked: order.runtime.blocked,
            installed: fs::read_to_string(&initial_rules).ok(),
            initial_rules,
        })
    }

    /// Adapts the rules to the cluster's ports and the host's addresses. Blocks if that changes them.
    ///
    /// # Errors
    ///
    /// `nft` has failed. The next call runs it again.
    pub fn update(&mut self, exposed: &ExposedPorts, addresses: &[IpAddr]) -> io::Result<()> {
        let rules = self.variable_rules(exposed, addresses);
        if self.installed.as_ref() == Some(&rules) {
            return Ok(());
        }
        // ORDER: remove the record first, or a restarted agent could assume that the initial rules are still installed.
        fs::remove_file(&self.initial_rules).missing_ok()?;
        self.installed = None;
        let run = || super::enter(&self.namespace).and_then(|()| Ok(nft::run(&rules)?));
        on_own_thread(run)?;
        self.installed = Some(rules);
        Ok(())
    }

    /// Diverts the `exposed` ports to the listener, except the task's own, and blocks what the job does not allow.
    fn variable_rules(&self, exposed: &ExposedPorts, addresses: &[IpAddr]) -> String {
        let mut rules = replace_ports(&(&exposed.all - &self.own_ports));
        if !self.blocked.is_empty() {
            rules += &blocking_rules(self.blocked, exposed, addresses);
        }
        rules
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
    // Accepted connections inherit both options.
    // Without SO_REUSEADDR, they would keep the task from binding their port.
    setsockopt(&socket, sockopt::ReuseAddr, &true)?;
    setsockopt(&socket, sockopt::TcpNoDelay, &true)?;
    // In a Docker container's network, the forwarder may still hold the listener from before an agent restart.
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
    // With `flush table` instead of `delete table`, the named set crashes nft 0.9.8 (Debian 11).
    format!(
        "table inet aurora
        delete table inet aurora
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

/// The host's firewall cannot tell the helper from a local program, so all of the host's `addresses` are blocked here.
fn blocking_rules(blocked: BlockedTraffic, exposed: &ExposedPorts, addresses: &[IpAddr]) -> String {
    let refuse = |destination: &str| format!("{destination} goto refuse\n");
    let mut rules = String::new();
    if blocked.link_local {
        rules.extend(LINK_LOCAL.map(refuse));
    }
    if blocked.host {
        if !exposed.public.is_empty() {
            rules += &format!("tcp dport {{ {} }} accept\n", nft::list(&exposed.public));
        }
        rules.extend(MULTICAST.map(refuse));
        for (family, is_ipv4) in [("ip", true), ("ip6", false)] {
            let own = BTreeSet::from_iter(addresses.iter().filter(|it| it.is_ipv4() == is_ipv4));
            if !own.is_empty() {
                rules += &refuse(&format!("{family} daddr {{ {} }}", nft::list(own)));
            }
        }
    }
    format!(
        "table inet blocked
        delete table inet blocked
        table inet blocked {{
            chain refuse {{ meta l4proto tcp reject with tcp reset; drop; }}
            chain outbound {{
                type filter hook output priority filter
                oif lo accept
                icmpv6 type {{ nd-router-solicit, nd-neighbor-solicit, nd-neighbor-advert }} accept
                meta l4proto {{ tcp, udp }} th dport 53 accept
                {rules}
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
        let order = Order {
            ports: vec![("http".to_owned(), 80)],
            ..Order::default()
        };
        let ports = |port| ExposedPorts {
            all: [80, port].into(),
            ..ExposedPorts::default()
        };
        let exposed = ports(5432);
        let created = PrivateNetwork::create(namespace, &order, &exposed, "").unwrap();
        let directory = temp_dir("network");
        created.save(directory.path(), false).unwrap();
        fs::write(directory.path().join(paths::ORDER), order.encode()).unwrap();
        let open =
            || PrivateNetwork::open(directory.path(), std::process::id().cast_signed(), &exposed);
        let mut network = open().unwrap();
        assert_eq!(network.installed, created.installed);
        let connect = |port: u16| TcpStream::connect(("127.0.0.1", port));
        assert!(connect(80).is_err() && connect(6379).is_err());

        created.listener.set_nonblocking(false).unwrap();
        let _client = connect(5432).unwrap();
        let (accepted, _) = network.listener.accept().unwrap();
        assert_eq!(accepted.local_addr().unwrap().port(), 5432);
        let own_listener = TcpListener::bind("0.0.0.0:5432").unwrap();
        let _client = connect(5432).unwrap();
        drop((own_listener.accept().unwrap(), own_listener));

        network.update(&ports(6379), &[]).unwrap();
        assert!(connect(80).is_err() && connect(6379).is_ok());
        assert_eq!(open().unwrap().installed, None);
    }
}
