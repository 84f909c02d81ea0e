//! The servers of a ZooKeeper ensemble.

use aurora_base::address::HostPort;
use std::fmt;
use std::net::{IpAddr, SocketAddr};

const PORT: u16 = 2181;

/// The format that an invalid setting should have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.as_str())]
pub enum Expected {
    Servers,
    Path,
    Credentials,
}

impl Expected {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Servers => "HOST:PORT,HOST:PORT",
            Self::Path => "a path such as /aurora/scheduler",
            Self::Credentials => "USER:PASSWORD, with one colon",
        }
    }
}

/// The servers' names and ports, and the chroot path of all nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ensemble {
    servers: Vec<(String, u16)>,
    chroot: String,
}

impl Ensemble {
    /// Parses `host:port,host:port/path`. The ports and the path are optional.
    ///
    /// # Errors
    ///
    /// Returns the expected format.
    pub fn parse(text: &str) -> Result<Self, Expected> {
        let (servers, chroot) = match text.split_once('/') {
            Some((servers, path)) => (servers, format!("/{path}")),
            None => (text, String::new()),
        };
        let servers: Option<Vec<_>> = servers.split(',').map(|it| server(it.trim())).collect();
        let servers = servers.ok_or(Expected::Servers)?;
        Ok(Self {
            servers,
            chroot: chroot.trim_end_matches('/').to_owned(),
        })
    }

    /// Appends `path` to the chroot.
    ///
    /// # Errors
    ///
    /// If the path is invalid.
    pub fn below(mut self, path: &str) -> Result<Self, Expected> {
        check_path(path)?;
        self.chroot.push_str(path.trim_end_matches('/'));
        Ok(self)
    }

    pub fn servers(&self) -> &[(String, u16)] {
        &self.servers
    }

    /// Returns the absolute path of a node, including the chroot.
    pub(super) fn path(&self, path: &str) -> String {
        let path = format!("{}{}", self.chroot, path.trim_end_matches('/'));
        if path.is_empty() {
            "/".to_owned()
        } else {
            path
        }
    }

    /// Returns the addresses, if no name needs to be resolved.
    pub fn addresses(&self) -> Option<Vec<SocketAddr>> {
        let address = |(host, port): &(String, u16)| {
            Some(SocketAddr::new(host.parse::<IpAddr>().ok()?, *port))
        };
        self.servers.iter().map(address).collect()
    }
}

impl fmt::Display for Ensemble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let servers: Vec<String> = self
            .servers
            .iter()
            .map(|(h, p)| HostPort::new(h, *p).to_string())
            .collect();
        write!(f, "{}{}", servers.join(","), self.chroot)
    }
}

/// Validates the path of a node.
///
/// # Errors
///
/// Returns the expected format.
pub fn check_path(path: &str) -> Result<(), Expected> {
    let parts = path
        .strip_prefix('/')
        .map(|rest| rest.trim_end_matches('/'));
    let is_good = |part: &str| !part.is_empty() && part != "." && part != "..";
    let is_path = parts.is_some_and(|parts| parts.is_empty() || parts.split('/').all(is_good));
    if is_path && !path.chars().any(char::is_control) {
        Ok(())
    } else {
        Err(Expected::Path)
    }
}

fn server(text: &str) -> Option<(String, u16)> {
    let server = HostPort::parse(text).filter(HostPort::has_valid_host)?;
    Some((server.host.to_owned(), server.port.unwrap_or(PORT)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connect_strings_are_parsed_like_zookeeper() {
        let read = |text: &str| Ensemble::parse(text).unwrap();
        let all = read("a:1, b,[::1]:3,::1/x/y");
        assert_eq!(all.to_string(), "a:1,b:2181,[::1]:3,[::1]:2181/x/y");
        assert_eq!(read(&all.to_string()), all);
        assert_eq!(all.path("/z/"), "/x/y/z");
        assert_eq!(read("a").path("/"), "/");
        assert_eq!(all.addresses(), None);
        assert_eq!(read("[::1]:3,127.0.0.1").addresses().unwrap().len(), 2);
        assert_eq!(read("a").below("/w").unwrap().path("/z"), "/w/z");
        for wrong in ["", "a,,b", "a:b", "a b", "$(x)"] {
            assert!(Ensemble::parse(wrong).is_err(), "{wrong}");
        }
        for wrong in ["x", "/a//b", "/a/../b", ""] {
            assert!(check_path(wrong).is_err(), "{wrong}");
        }
    }
}
