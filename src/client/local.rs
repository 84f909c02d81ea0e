//! The socket of the scheduler on this machine. There the kernel says who calls, so that nobody needs a login.

use aurora_base::address::resolves_to_this_machine;
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::time::Duration;
use ureq::http::Uri;

/// Where the packages' scheduler listens.
pub(crate) const SOCKET: &str = "/run/aurora/scheduler.sock";

/// Whether a scheduler is installed on this host, or one that was started by hand may be using the default port.
pub(crate) fn has_scheduler() -> bool {
    let address = (Ipv4Addr::LOCALHOST, 8081).into();
    Path::new("/usr/bin/aurora-scheduler-startup").exists()
        || TcpStream::connect_timeout(&address, Duration::from_secs(1)).is_ok()
}

/// Returns whether `url` leads to a port of this machine. Without a port it leads to a proxy or so.
pub(crate) fn is_here(url: &str) -> bool {
    let uri: Uri = url.parse().unwrap_or_default();
    uri.port().is_some() && uri.host().is_some_and(resolves_to_this_machine)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ports_of_this_machine_are_here() {
        for (url, here) in [
            ("http://localhost:8081/api", true),
            ("https://127.0.0.1:8081/", true),
            ("http://localhost/api", false),
            ("http://192.0.2.1:8081/", false),
            ("http://0.0.0.0:8081/", false),
            ("no address", false),
        ] {
            assert_eq!(is_here(url), here, "{url}");
        }
    }
}
