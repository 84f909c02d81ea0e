//! Parsing of `ssh://[USER@]HOST[:PORT]`.

use aurora_base::address::HostPort;
use aurora_base::percent;
use std::fmt;

pub(crate) const SCHEME: &str = "ssh://";

/// An ssh destination. Omitted parts come from ssh's configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Destination {
    user: Option<String>,
    /// A name, an alias, or an address without brackets.
    pub(crate) host: String,
    port: Option<u16>,
}

impl Destination {
    /// Parses one address. The error completes the sentence "scheduler_uri '...'".
    pub(crate) fn parse(uri: &str) -> Result<Self, &'static str> {
        let authority = uri.strip_prefix(SCHEME);
        let authority = authority.ok_or("cannot be mixed with ssh:// addresses")?;
        let (user, address) = match authority.trim_end_matches('/').rsplit_once('@') {
            Some((user, address)) => (Some(user), address),
            None => (None, authority.trim_end_matches('/')),
        };
        if address.contains('/') {
            return Err("must not have a path");
        }
        if user.is_some_and(|it| it.contains(':')) {
            return Err("must not have a password; use an SSH key");
        }
        let address = HostPort::parse(address).filter(|it| it.port != Some(0));
        let address = address.ok_or("must have a port from 1 to 65535")?;
        // ssh would interpret a leading dash as an option, and may pass both names to a shell (ProxyCommand).
        let is_name = |name: &str, others: &str| {
            let is_allowed = |c: char| c.is_ascii_alphanumeric() || others.contains(c);
            !name.is_empty() && !name.starts_with('-') && name.chars().all(is_allowed)
        };
        if !is_name(address.host, "-._+:%") {
            return Err("has an invalid host");
        }
        // As in ssh, the user may be percent-encoded.
        let user = user.map(|it| percent::decode(it).unwrap_or_default());
        if user.as_ref().is_some_and(|it| !is_name(it, "-._+@")) {
            return Err("has an invalid user");
        }
        Ok(Self {
            user,
            host: address.host.to_owned(),
            port: address.port,
        })
    }

    /// Returns the ssh arguments that precede the remote command.
    pub(super) fn arguments(&self) -> Vec<String> {
        let user = self.user.clone().map(|it| ["-l".to_owned(), it]);
        let port = self.port.map(|it| ["-p".to_owned(), it.to_string()]);
        let host = ["--".to_owned(), self.host.clone()];
        user.into_iter()
            .chain(port)
            .chain([host])
            .flatten()
            .collect()
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(user) = &self.user {
            write!(f, "{user}@")?;
        }
        match self.port {
            Some(port) => HostPort::new(&self.host, port).fmt(f),
            None => f.write_str(&self.host),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_become_ssh_arguments() {
        for (uri, expected) in [
            ("ssh://prod_1/", "-- prod_1"),
            ("ssh://app@a.example:2222", "-l app -p 2222 -- a.example"),
            (
                "ssh://a@corp@[2001:db8::1]:22/",
                "-l a@corp -p 22 -- 2001:db8::1",
            ),
            ("ssh://[::1]", "-- ::1"),
            ("ssh://a%40corp@b", "-l a@corp -- b"),
        ] {
            let arguments = Destination::parse(uri).unwrap().arguments();
            assert_eq!(arguments.join(" "), expected);
        }
    }

    #[test]
    fn invalid_addresses_are_rejected() {
        for (uri, reason) in [
            ("ssh://-v", "host"),
            ("ssh://app@[-v]:22", "host"),
            ("ssh://", "host"),
            ("ssh://a b", "host"),
            ("ssh://a;b", "host"),
            ("ssh://-v@a", "user"),
            ("ssh://%2Dv@a", "user"),
            ("ssh://@a", "user"),
            ("ssh://app:word@a", "password"),
            ("ssh://a:0", "port"),
            ("ssh://a:65536", "port"),
            ("ssh://a/run/socket", "path"),
            ("http://a", "cannot be mixed"),
        ] {
            let error = Destination::parse(uri).unwrap_err();
            assert!(error.contains(reason), "{uri}: {error}");
        }
    }
}
