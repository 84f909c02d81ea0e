//! The private network of a task in an image.
//!
//! `slirp4netns` carries outbound connections and DNS as an ordinary, unprivileged client in the host's network, so
//! the host needs no interface, route or firewall rule. It passes nothing inward: the forwarder connects to the task
//! with sockets that it creates in the namespace.
//!
//! A Docker container uses its engine's bridge instead, on which it accepts no connections.
//!
//! The cluster's exposed ports are `localhost:PORT` inside too. An nftables rule diverts them to one transparent
//! listener, from which the forwarder accepts. No socket is bound to those ports, so the task can still use them.

mod keepalive;
mod names;
mod redirect;

pub use keepalive::{Keepalive, NetworkMembers};
pub(crate) use names::configuration_files;
pub use names::{RESOLVER_FILE, host_name, update_resolver};
pub use redirect::{ExposedPorts, PrivateNetwork};

use crate::os::{
    change_mount, create_network_namespace, mount_tmpfs, on_own_thread, set_ids, set_loopback_up,
};
use crate::os::{spawn_helper, unshare_mounts};
use crate::paths;
use crate::timeouts;
use aurora_forwarder::dummy;
use aurora_forwarder::nft::{NftError, SYSTEM_PATH};
use aurora_protocol::order::{Identity, Order};
use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::mount::MsFlags;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::prctl::set_no_new_privs;
use nix::sys::stat::{Mode, SFlag, makedev, mknod};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::fs::{self, File, Permissions};
use std::io::{self, PipeReader, PipeWriter, Read};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

const HELPER: &str = "slirp4netns";
/// The helper's user and group on the host. Like the forwarder's, it must not belong to an account.
pub const HELPER_ID: u32 = 65_532;
/// Reserved by RFC 6890 for protocols within a host, so it hides no real network.
const SUBNET: &str = "192.0.0.0/25";
/// The address in [`SUBNET`] at which the helper relays to the host's first IPv4 name server.
const NAME_SERVER: &str = "192.0.0.3";
/// Addresses that are reserved for documentation, so only a default route leads to them.
const REMOTE_V4: IpAddr = IpAddr::V4(Ipv4Addr::new(203, 0, 113, 1));
const REMOTE_V6: IpAddr = IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0, 0, 0, 0, 1));
const TUN: &str = "/dev/net/tun";

/// The failure message of a task whose helper has exited.
pub(crate) const HELPER_EXITED: &str =
    "The task has lost its network: its slirp4netns process has exited or was killed.";

/// Keeps a task's network working. The helper exits when this is dropped.
#[derive(Debug)]
pub(crate) struct TaskNetwork {
    _network: PrivateNetwork,
    /// The helper has the only reader.
    exit: PipeWriter,
    pub(crate) has_ipv6: bool,
}

impl TaskNetwork {
    /// Creates the network and moves this process into it. The helper becomes its child, in the v2 `cgroup` if given.
    /// The task directory must be the working directory.
    pub(crate) fn create(
        order: &Order,
        exposed: &ExposedPorts,
        cgroup: Option<&Path>,
    ) -> io::Result<Self> {
        let (owner, namespace) = create_network_namespace(HELPER_ID)?;
        let has_ipv6 = is_host_ipv6_only();
        let helper = StartingHelper::spawn(&owner, &namespace, cgroup, has_ipv6)?;
        let network = PrivateNetwork::create(namespace, order, exposed, "")?;
        network.save(Path::new("."), has_ipv6)?;
        let exit = helper.wait()?;
        if has_ipv6 && !wait_until(is_ipv6_ready) {
            return Err(io::Error::other(format!(
                "{HELPER} provided no IPv6 address in time, and the host has no IPv4 route"
            )));
        }
        Ok(Self {
            _network: network,
            exit,
            has_ipv6,
        })
    }

    /// Becomes ready when the helper exits.
    pub(crate) fn poll_fd(&self) -> PollFd<'_> {
        PollFd::new(self.exit.as_fd(), PollFlags::empty())
    }

    pub(crate) fn has_helper_exited(&self) -> bool {
        poll(&mut [self.poll_fd()], PollTimeout::ZERO) == Ok(1)
    }
}

/// Blocks until the agent has set up the network of this Docker container. The error is why the task is lost.
pub(crate) fn wait_for_agent() -> Result<(), String> {
    if wait_until(|| Path::new(paths::NETWORK).exists()) {
        return Ok(());
    }
    Err("The agent did not set up the task's network in time; see its log.".to_owned())
}

/// Returns false on timeout.
fn wait_until(is_done: impl Fn() -> bool) -> bool {
    for _ in 0..timeouts::NETWORK_START_MS / timeouts::NETWORK_POLL_INTERVAL_MS {
        if is_done() {
            return true;
        }
        std::thread::sleep(Duration::from_millis(
            timeouts::NETWORK_POLL_INTERVAL_MS.into(),
        ));
    }
    false
}

/// Returns the packages that a private network needs and this host lacks.
pub fn missing_packages() -> Vec<&'static str> {
    let is_installed = |program| {
        SYSTEM_PATH
            .split(':')
            .any(|it| Path::new(it).join(program).is_file())
    };
    let all = [(HELPER, HELPER), ("nft", "nftables")].into_iter();
    all.filter_map(|(program, package)| (!is_installed(program)).then_some(package))
        .collect()
}

/// Why this host cannot create a private network.
#[derive(Debug, thiserror::Error)]
pub enum ProbeError {
    #[error("install {0}")]
    Packages(String),
    #[error("{0}; the kernel must provide nft_tproxy and nft_socket")]
    Modules(io::Error),
    #[error("{0}; the kernel must provide {path}", path = TUN)]
    Tun(io::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Checks that this host can create a private network, without starting the helper. Needs root, and blocks.
///
/// # Errors
///
/// The cause and the remedy.
pub fn probe() -> Result<(), ProbeError> {
    let missing = missing_packages().join(" and ");
    if !missing.is_empty() {
        return Err(ProbeError::Packages(missing));
    }
    on_own_thread(|| Ok(probe_kernel()))?
}

/// Moves this thread into new namespaces.
fn probe_kernel() -> Result<(), ProbeError> {
    let (_, namespace) = create_network_namespace(HELPER_ID)?;
    let created =
        PrivateNetwork::create(namespace, &Order::default(), &ExposedPorts::default(), "");
    if let Err(error) = created {
        return Err(match error.get_ref().and_then(|it| it.downcast_ref()) {
            Some(NftError::Unsupported(_)) => ProbeError::Modules(error),
            _ => ProbeError::Io(error),
        });
    }
    let tun = unshare_mounts()
        .and_then(|()| provide_tun())
        .and_then(|()| File::open(TUN));
    tun.map(drop).map_err(ProbeError::Tun)
}

/// Like Docker, a network has IPv4 only, unless that would leave it without any route.
fn is_host_ipv6_only() -> bool {
    source_address(REMOTE_V4).is_err() && source_address(REMOTE_V6).is_ok()
}

/// The kernel configures IPv6 from the helper's router advertisement: first the route, then an address in `fd00::/64`.
/// A connection that starts in between gets the dummy address as its source, and hangs.
fn is_ipv6_ready() -> bool {
    matches!(source_address(REMOTE_V6), Ok(IpAddr::V6(source)) if source.is_unique_local())
}

/// Returns the address from which this thread would connect to `remote`. Connecting a UDP socket sends nothing.
fn source_address(remote: IpAddr) -> io::Result<IpAddr> {
    let socket = match remote {
        IpAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?,
        IpAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?,
    };
    socket.connect((remote, 9))?;
    Ok(socket.local_addr()?.ip())
}

/// Moves this thread into a network namespace.
fn enter(namespace: &File) -> io::Result<()> {
    let kind = Some(LinkNameSpaceType::Network);
    Ok(move_into_link_name_space(namespace.as_fd(), kind)?)
}

/// Enters a new namespace, and sets up everything that does not involve the helper.
fn configure(namespace: &File) -> io::Result<()> {
    enter(namespace)?;
    set_loopback_up()?;
    dummy::add(dummy::V4)?;
    // IPv6 may be disabled.
    dummy::add(dummy::V6).unwrap_or_default();
    // Duplicate address detection would delay IPv6 by a second.
    fs::write("/proc/sys/net/ipv6/conf/default/accept_dad", "0").unwrap_or_default();
    fs::write("/proc/sys/net/ipv4/ip_unprivileged_port_start", "0")?;
    // Fails in a user namespace, which lacks some of these groups. Only `ping` needs it.
    fs::write("/proc/sys/net/ipv4/ping_group_range", "0 2147483647").unwrap_or_default();
    Ok(())
}

struct StartingHelper {
    exit: PipeWriter,
    ready: PipeReader,
    errors: PipeReader,
}

impl StartingHelper {
    fn spawn(
        owner: &File,
        namespace: &File,
        cgroup: Option<&Path>,
        has_ipv6: bool,
    ) -> io::Result<Self> {
        let (exit_reader, exit) = io::pipe()?;
        let (ready, ready_writer) = io::pipe()?;
        let (errors, errors_writer) = io::pipe()?;
        let mut command = Command::new(HELPER);
        command
            .args(["--configure", "--mtu=65520", "--disable-host-loopback"])
            .args(["--enable-seccomp", "--exit-fd=0", "--netns-type=path"])
            .args(has_ipv6.then_some("--enable-ipv6"))
            .arg(format!("--cidr={SUBNET}"))
            .arg(format!("--ready-fd={}", ready_writer.as_raw_fd()))
            .arg(format!("/proc/self/fd/{}", namespace.as_raw_fd()))
            .arg("eth0")
            .env_clear()
            .env("PATH", SYSTEM_PATH)
            .current_dir("/");
        // Open /dev/null now, because `provide_tun` replaces the helper's `/dev` before it starts.
        let null = Stdio::from(File::options().write(true).open("/dev/null")?);
        command.stdin(exit_reader).stdout(null);
        spawn_helper(command, cgroup, errors_writer, || {
            for inherited in [ready_writer.as_fd(), namespace.as_fd()] {
                fcntl(inherited, FcntlArg::F_SETFD(FdFlag::empty()))?;
            }
            provide_tun()?;
            move_into_link_name_space(owner.as_fd(), Some(LinkNameSpaceType::User))?;
            set_ids(&Identity {
                is_switched: true,
                ..Identity::default()
            })?;
            Ok(set_no_new_privs()?)
        })?;
        Ok(Self {
            exit,
            ready,
            errors,
        })
    }

    /// Waits until the helper has configured its interface.
    fn wait(mut self) -> io::Result<PipeWriter> {
        let mut fds = [PollFd::new(self.ready.as_fd(), PollFlags::POLLIN)];
        if poll(&mut fds, timeouts::NETWORK_START_MS)? == 0 {
            return Err(io::Error::other(format!("{HELPER} did not start in time")));
        }
        if self.ready.read_exact(&mut [0]).is_ok() {
            return Ok(self.exit);
        }
        let output = io::read_to_string(self.errors).unwrap_or_default();
        let errors = output.lines().filter(|it| !it.starts_with("WARNING"));
        let errors = Vec::from_iter(errors).join("; ");
        Err(io::Error::other(format!("{HELPER} failed: {errors}")))
    }
}

/// Replaces `/dev` with one that has only a tun device for all users. The host's may be missing, or for root alone.
/// Must be called in a new mount namespace.
fn provide_tun() -> io::Result<()> {
    // With private instead of slave mounts, this namespace would keep file systems in use that the host unmounts.
    change_mount("/", MsFlags::MS_REC | MsFlags::MS_SLAVE)?;
    mount_tmpfs(Path::new("/dev"), MsFlags::MS_NOSUID)?;
    fs::create_dir("/dev/net")?;
    fs::set_permissions("/dev/net", Permissions::from_mode(0o755))?;
    mknod(TUN, SFlag::S_IFCHR, Mode::empty(), makedev(10, 200))?;
    fs::set_permissions(TUN, Permissions::from_mode(0o666))
}
