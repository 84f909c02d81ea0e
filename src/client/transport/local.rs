//! The socket of the local scheduler. The kernel identifies the caller there, so no credentials are needed.

use super::listeners::{self, Listener};
use crate::timeouts;
use aurora_base::address::UrlParts;
use aurora_net::web::Web;
use nix::unistd::{User, geteuid};
use serde_json::Value;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::os::unix::fs::FileTypeExt;
use std::path::Path;

/// Socket path of the packaged scheduler.
pub(crate) const SOCKET: &str = "/run/aurora/scheduler.sock";
const STARTUP_SCRIPT: &str = "/usr/bin/aurora-scheduler-startup";

/// Returns whether the scheduler's package is installed on this host.
pub(crate) fn is_installed() -> bool {
    Path::new(STARTUP_SCRIPT).exists()
}

/// Returns whether a scheduler is installed on this host, or a manually started one may be using the default port.
pub(crate) fn has_scheduler() -> bool {
    is_installed() || is_open(&(Ipv4Addr::LOCALHOST, 8081).into())
}

/// Returns whether `url` and `socket` lead to the scheduler that the package has installed on this host.
pub(crate) fn is_packaged(url: &str, socket: &Path) -> bool {
    socket == Path::new(SOCKET) && is_installed() && is_local(url)
}

/// Like [`has_scheduler`], but a listener of another user does not count.
pub(crate) fn has_trusted_scheduler(url: &str) -> bool {
    is_installed() || check_port(url, Path::new(SOCKET)).is_ok()
}

fn is_open(address: &SocketAddr) -> bool {
    TcpStream::connect_timeout(address, timeouts::LOCAL_CONNECT).is_ok()
}

/// Returns whether a scheduler is meant to listen on `socket`. A restart may remove the file and its directory.
pub(crate) fn is_configured(socket: &Path) -> bool {
    match socket.metadata() {
        Ok(file) => file.file_type().is_socket(),
        Err(_) => {
            socket != Path::new(SOCKET)
                || is_installed()
                || socket.parent().is_some_and(Path::exists)
        }
    }
}

/// Returns whether `url` points to a port on this host. A URL without a port most likely points to a proxy.
pub(crate) fn is_local(url: &str) -> bool {
    !local_addresses(url).is_empty()
}

/// Returns a local URL of the scheduler on `socket`, if that scheduler's leader is at `leader`. Both URLs end with a
/// slash.
pub(crate) fn url_if_leader_is(leader: &str, socket: &Path) -> Option<String> {
    let config = super::http::config().timeout_global(Some(timeouts::FAILOVER));
    let response = Web::over(socket)
        .agent(config)
        .get("http://localhost/leader")
        .call();
    let page: Value =
        serde_json::from_slice(&response.ok()?.body_mut().read_to_vec().ok()?).ok()?;
    if page["url"].as_str() != leader.strip_suffix('/') {
        return None;
    }
    let own = page["self_url"].as_str()?;
    if is_local(own) {
        return Some(format!("{own}/"));
    }
    // Behind NAT, the advertised address does not belong to this host.
    let parts = UrlParts::split(own);
    Some(format!(
        "{}://localhost:{}/",
        parts.scheme?,
        parts.host_port()?.port?
    ))
}

fn local_addresses(url: &str) -> Vec<SocketAddr> {
    let address = UrlParts::split(url)
        .host_port()
        .filter(|it| it.port.is_some());
    let resolved = address.into_iter().flat_map(|it| it.resolve());
    resolved
        .filter(|it| is_own(it.ip().to_canonical()))
        .collect()
}

fn is_own(ip: IpAddr) -> bool {
    // With `ip_nonlocal_bind` any address can be bound, but only a local one can be the source of a route.
    UdpSocket::bind((ip, 0)).is_ok_and(|it| it.connect((ip, 1)).is_ok())
}

/// Checks that the port of a local `url` may stand in for `socket`, because any user can take a free port.
///
/// # Errors
///
/// Fails if nothing listens on the port, if a job does, or if the listener belongs to anyone but the current user, root
/// or the packaged scheduler's user.
pub(crate) fn check_port(url: &str, socket: &Path) -> Result<(), String> {
    // The certificate identifies the server.
    if url.starts_with("https://") {
        return Ok(());
    }
    let addresses = local_addresses(url);
    let port = addresses.first().map_or(0, SocketAddr::port);
    let is_trusted = |uid: &u32| {
        [0, geteuid().as_raw()].contains(uid)
            || matches!(User::from_name("aurora"), Ok(Some(it)) if it.uid.as_raw() == *uid)
    };
    let listeners = listeners::on_port(port);
    let owner = match listeners.iter().find(|it| !is_trusted(&it.uid)) {
        Some(listener) => format!("uid {}", listener.uid),
        #[cfg(target_os = "linux")]
        None if is_exposed(port) => "a job".to_owned(),
        None if listeners.iter().any(Listener::may_belong_to_task) => "a job".to_owned(),
        None if !listeners.is_empty() => return Ok(()),
        None if addresses.iter().any(is_open) => "an unknown user".to_owned(),
        None => return Err("connection refused".to_owned()),
    };
    Err(format!(
        "port {port} belongs to {owner}, not to a scheduler on {} (if you trust that program, set \
         AURORA_SCHEDULER_SOCKET=/dev/null)",
        socket.display()
    ))
}

/// The agent listens on exposed ports as root, and marks each with an abstract socket.
#[cfg(target_os = "linux")]
fn is_exposed(port: u16) -> bool {
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::{self as unix, UnixDatagram};

    let marker = unix::SocketAddr::from_abstract_name(aurora_protocol::routes::port_marker(port));
    marker
        .and_then(|it| UnixDatagram::unbound()?.connect_addr(&it))
        .is_ok()
}

pub(crate) fn not_listening(socket: &Path) -> String {
    format!("no scheduler is listening on {}", socket.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_local_urls_with_port_are_local() {
        for (url, here) in [
            ("http://localhost:8081/api", true),
            ("https://127.0.0.1:8081/", true),
            ("http://localhost/api", false),
            ("http://192.0.2.1:8081/", false),
            ("http://0.0.0.0:8081/", true),
            ("no address", false),
        ] {
            assert_eq!(is_local(url), here, "{url}");
        }
    }
}
