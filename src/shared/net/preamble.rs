//! The first bytes of a connection, which identify its protocol.

use super::keys::KeyKind;

/// Length of every preamble.
pub(crate) const PREAMBLE_BYTES: usize = 16;

/// The start of a preamble whose dialer also proves a [host key](crate::host_key), in place of `AURORA1`.
pub(crate) const HOST_PREFIX: &[u8] = b"AURORA2";

/// Protocols of the port for agents and replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Protocol {
    /// An agent's connection to a scheduler. Uses the agent key.
    Agent,
    /// An agent's download of the content of `Files`. Uses the agent key.
    AgentFiles,
    /// An agent's connection over which a scheduler relays task calls. Uses the agent key.
    Calls,
    /// A command-line tool's connection to a scheduler's replica. Uses the replica key.
    Control,
    /// A scheduler's connection for forwarding HTTP requests to the leader. Uses the replica key.
    Forward,
    /// A joining host's connection to a scheduler. Uses a [token](crate::token), whose ID follows the preamble.
    Join,
    /// A request for the keys that a rotation has replaced. Uses a [ticket](crate::keyring), whose ID follows the
    /// preamble.
    Renew,
    /// A connection between replicas of the log. Uses the replica key.
    Replica,
    /// Replication of the content of `Files` between schedulers. Uses the replica key.
    ReplicaFiles,
    /// A restored cluster's connection to a scheduler of the former one. Uses a current or earlier replica key.
    Succession,
}

impl Protocol {
    pub const ALL: [Self; 10] = [
        Self::Agent,
        Self::AgentFiles,
        Self::Calls,
        Self::Control,
        Self::Forward,
        Self::Join,
        Self::Renew,
        Self::Replica,
        Self::ReplicaFiles,
        Self::Succession,
    ];

    /// Returns the bytes that a dialer sends first. They are also the Noise prologue.
    pub(crate) const fn preamble(self) -> &'static [u8; PREAMBLE_BYTES] {
        match self {
            Self::Agent => b"AURORA1 agent  \n",
            Self::AgentFiles => b"AURORA1 files  \n",
            Self::Calls => b"AURORA1 calls  \n",
            Self::Control => b"AURORA1 control\n",
            Self::Forward => b"AURORA1 forward\n",
            Self::Join => b"AURORA1 join   \n",
            Self::Renew => b"AURORA1 renew  \n",
            Self::Replica => b"AURORA1 replica\n",
            Self::ReplicaFiles => b"AURORA1 rfiles \n",
            Self::Succession => b"AURORA1 restore\n",
        }
    }

    /// Returns the protocol with this preamble, and whether the dialer also proves a host key.
    pub fn from_preamble(bytes: &[u8; PREAMBLE_BYTES]) -> Option<(Self, bool)> {
        let name = bytes.strip_prefix(HOST_PREFIX);
        let is_match = |it: &Self| it.preamble().ends_with(name.unwrap_or(bytes));
        Some((Self::ALL.into_iter().find(is_match)?, name.is_some()))
    }

    /// Returns the kind of key that the protocol uses.
    pub const fn key_kind(self) -> KeyKind {
        match self {
            Self::Agent | Self::AgentFiles | Self::Calls => KeyKind::Agent,
            Self::Control
            | Self::Forward
            | Self::Replica
            | Self::ReplicaFiles
            | Self::Succession => KeyKind::Replica,
            Self::Join | Self::Renew => KeyKind::Token,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_valid_preambles_are_recognized() {
        for protocol in Protocol::ALL {
            assert_eq!(
                Protocol::from_preamble(protocol.preamble()),
                Some((protocol, false))
            );
        }
        assert_eq!(Protocol::from_preamble(b"GET / HTTP/1.1\r\n"), None);
        assert_eq!(Protocol::from_preamble(&[0; PREAMBLE_BYTES]), None);
    }
}
