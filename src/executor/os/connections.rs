//! TCP connections of this network namespace, from `/proc/net`.

use std::fs::File;
use std::io::{BufRead, BufReader};

/// ESTABLISHED, SYN_RECV and CLOSE_WAIT. In CLOSE_WAIT, a client that has finished sending may await its response.
const OPEN_STATES: [&str; 3] = ["01", "03", "08"];

/// Whether a connection to one of these local ports is open. Assumes so if `/proc` cannot be read.
pub(crate) fn has_connections(ports: &[u16]) -> bool {
    let search = |path| {
        let mut lines = BufReader::new(File::open(path).ok()?).lines();
        Some(lines.any(|line| line.is_ok_and(|line| is_open(&line, ports))))
    };
    // The second file is missing without IPv6.
    search("/proc/net/tcp").unwrap_or(true) || search("/proc/net/tcp6").unwrap_or(false)
}

fn is_open(line: &str, ports: &[u16]) -> bool {
    let mut fields = line.split_whitespace();
    let local = fields.nth(1).and_then(|address| address.rsplit_once(':'));
    let port = local.and_then(|(_, port)| u16::from_str_radix(port, 16).ok());
    port.is_some_and(|port| ports.contains(&port))
        && fields
            .nth(1)
            .is_some_and(|state| OPEN_STATES.contains(&state))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn connection_counts_until_the_server_closes_it() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let ports = [address.port()];
        assert!(!has_connections(&ports));
        let client = TcpStream::connect(address).unwrap();
        let (server, _) = listener.accept().unwrap();
        assert!(has_connections(&ports));
        drop(client);
        assert!(has_connections(&ports));
        drop(server);
        assert!(!has_connections(&ports));
    }
}
