//! Parses the peer list from the command line and finds this replica in it.

use aurora_base::address::{HostPort, resolves_to_local_host};
use std::collections::BTreeSet;

#[derive(Debug, thiserror::Error)]
#[error("{list}: {reason}")]
pub struct InvalidPeers {
    list: String,
    reason: String,
}

#[derive(Debug, thiserror::Error)]
pub enum InvalidQuorum {
    #[error(
        "a quorum of {0} needs other replicas, but none are configured: use 1, or list all of them in \
         -native_log_peers"
    )]
    NoPeers(u32),
    #[error("{size} of {members} replicas is not a majority, which would allow a split brain: use {}", .members / 2 + 1)]
    Minority { size: u32, members: usize },
    #[error("a quorum of {size} is not possible with {members} replicas: use {}", .members / 2 + 1)]
    TooLarge { size: u32, members: usize },
}

/// Maximum length of a `host:port`.
const ADDRESS_BYTES_MAX: usize = super::wire::ADDRESS_BYTES_MAX;

/// The replicas of an ensemble, as listed in the flags.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peers {
    /// All addresses, including this replica's. Empty for a standalone scheduler.
    pub addresses: Vec<String>,
    /// This replica's address. Empty for a standalone scheduler.
    pub own: String,
}

impl Peers {
    /// Parses a peer list. `hostname` and `port` identify this replica.
    ///
    /// # Errors
    ///
    /// The list is malformed, has a duplicate, or does not include this replica.
    pub fn parse(text: &str, hostname: &str, port: u16) -> Result<Self, InvalidPeers> {
        let invalid = |reason: String| InvalidPeers {
            list: text.to_owned(),
            reason,
        };
        let addresses = Self::parse_addresses(text)?;
        if addresses.is_empty() {
            return Ok(Self::default());
        }
        let named = format!("{hostname}:{port}");
        let own = match addresses.iter().find(|address| **address == named) {
            Some(own) => own.clone(),
            None => find_own_address(&addresses, port).map_err(|reason| {
                invalid(format!(
                    "{reason}; the list must be the same on every scheduler and include each of them once, this one as \
                     '{named}' (-hostname and -peer_port) or by an address of this host"
                ))
            })?,
        };
        Ok(Self { addresses, own })
    }

    /// Parses a comma-separated list of `host:port`.
    ///
    /// # Errors
    ///
    /// The list is malformed or has a duplicate.
    pub fn parse_addresses(text: &str) -> Result<Vec<String>, InvalidPeers> {
        let invalid = |reason: String| InvalidPeers {
            list: text.to_owned(),
            reason,
        };
        let addresses: Vec<String> = text
            .split(',')
            .map(str::trim)
            .filter(|address| !address.is_empty())
            .map(str::to_owned)
            .collect();
        let mut seen = BTreeSet::new();
        for address in &addresses {
            if split(address).is_none() || address.len() > ADDRESS_BYTES_MAX {
                return Err(invalid(format!(
                    "'{address}' is not a valid host:port; list the -peer_port of every scheduler, as in \
                     a.example:8083,b.example:8083,c.example:8083"
                )));
            }
            if !seen.insert(address) {
                return Err(invalid(format!("'{address}' is listed twice")));
            }
        }
        Ok(addresses)
    }

    /// Checks `-native_log_quorum_size` against the number of replicas.
    ///
    /// # Errors
    ///
    /// If the size is less than a majority or exceeds the number of replicas.
    pub fn check_quorum(&self, size: u32) -> Result<(), InvalidQuorum> {
        let members = self.addresses.len().max(1);
        let majority = members / 2 + 1;
        if (majority..=members).contains(&(size as usize)) {
            return Ok(());
        }
        Err(if self.addresses.is_empty() {
            InvalidQuorum::NoPeers(size)
        } else if (size as usize) < majority {
            InvalidQuorum::Minority { size, members }
        } else {
            InvalidQuorum::TooLarge { size, members }
        })
    }
}

/// Splits an address into host and port.
fn split(address: &str) -> Option<(&str, u16)> {
    let address = HostPort::parse_with_port(address).filter(HostPort::has_valid_host)?;
    Some((address.host, address.port.filter(|port| *port != 0)?))
}

/// Returns the only address that has this port and resolves to the local host.
fn find_own_address(addresses: &[String], port: u16) -> Result<String, String> {
    let mut found = Vec::new();
    for address in addresses {
        if split(address).is_some_and(|(host, given)| given == port && resolves_to_local_host(host))
        {
            found.push(address);
        }
    }
    match found.as_slice() {
        [own] => Ok((*own).clone()),
        [] => Err(format!("no entry matches this host with port {port}")),
        [..] => Err(format!(
            "more than one entry matches this host with port {port}"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_address_is_found_by_name_or_local_interface() {
        let list = "a.example:8083, 127.0.0.1:9001,127.0.0.1:9002";
        let own = |hostname: &str, port| Peers::parse(list, hostname, port).map(|p| p.own);
        assert_eq!(own("a.example", 8083).unwrap(), "a.example:8083");
        assert_eq!(own("x", 9001).unwrap(), "127.0.0.1:9001");
        let error = own("x", 9003).unwrap_err().to_string();
        assert!(error.contains("no entry matches this host"), "{error}");
        assert!(error.contains("'x:9003'"), "{error}");
        let twice = Peers::parse("127.0.0.1:7,127.0.0.2:7", "x", 7)
            .unwrap_err()
            .to_string();
        assert!(twice.contains("more than one"), "{twice}");
    }

    #[test]
    fn malformed_list_is_rejected_and_empty_list_is_standalone() {
        assert_eq!(Peers::parse(" ", "x", 1).unwrap(), Peers::default());
        for bad in ["a", "a:", ":1", "a:0", "a:99999", "a:1,a:1", "a b:1"] {
            let error = Peers::parse(bad, "a", 1).unwrap_err().to_string();
            assert!(error.starts_with(bad), "{error}");
        }
    }

    #[test]
    fn quorum_must_be_between_majority_and_all_peers() {
        let of = |count: usize| Peers {
            addresses: (0..count).map(|n| format!("h{n}:1")).collect(),
            own: String::new(),
        };
        for (peers, size, fits) in [
            (0, 1, true),
            (0, 2, false),
            (3, 1, false),
            (3, 2, true),
            (3, 3, true),
            (3, 4, false),
            (5, 2, false),
            (5, 3, true),
        ] {
            let checked = of(peers).check_quorum(size);
            assert_eq!(checked.is_ok(), fits, "{size} of {peers}: {checked:?}");
        }
        let error = of(3).check_quorum(1).unwrap_err().to_string();
        assert!(error.contains("use 2"), "{error}");
    }
}
