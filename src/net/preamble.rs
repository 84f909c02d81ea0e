//! The first bytes of a connection, which name its protocol.

use super::keys::KeyKind;

/// Length of every preamble.
pub(crate) const PREAMBLE_BYTES: usize = 16;

/// Protocols of the port for agents and replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Protocol {
    /// An agent to a scheduler, with the agents' key.
    Agent,
    /// An agent that downloads the content of `Files`, with the agents' key.
    AgentFiles,
    /// An agent to a scheduler that passes calls into tasks on, with the agents' key.
    Calls,
    /// A command line tool to a scheduler's replica, with the replicas' key.
    Control,
    /// A scheduler that forwards HTTP requests to the leader, with the replicas' key.
    Forward,
    /// A new host to a scheduler, with a [token](crate::token). The token's ID follows the preamble.
    Join,
    /// A replica of the log to another, with the replicas' key.
    Replica,
    /// A scheduler that replicates the content of `Files` to another, with the replicas' key.
    ReplicaFiles,
}

impl Protocol {
    /// All protocols.
    pub const ALL: [Self; 8] = [
        Self::Agent,
        Self::AgentFiles,
        Self::Calls,
        Self::Control,
        Self::Forward,
        Self::Join,
        Self::Replica,
        Self::ReplicaFiles,
    ];

    /// The bytes that a dialer sends first. They are part of the Noise prologue as well.
    pub(crate) const fn preamble(self) -> &'static [u8; PREAMBLE_BYTES] {
        match self {
            Self::Agent => b"AURORA1 agent  \n",
            Self::AgentFiles => b"AURORA1 files  \n",
            Self::Calls => b"AURORA1 calls  \n",
            Self::Control => b"AURORA1 control\n",
            Self::Forward => b"AURORA1 forward\n",
            Self::Join => b"AURORA1 join   \n",
            Self::Replica => b"AURORA1 replica\n",
            Self::ReplicaFiles => b"AURORA1 rfiles \n",
        }
    }

    /// Returns the protocol that these bytes name.
    pub(crate) fn from_preamble(bytes: &[u8; PREAMBLE_BYTES]) -> Option<Self> {
        Self::ALL.into_iter().find(|p| p.preamble() == bytes)
    }

    /// Returns the kind of key that it needs.
    pub(crate) const fn key_kind(self) -> KeyKind {
        match self {
            Self::Agent | Self::AgentFiles | Self::Calls => KeyKind::Agent,
            Self::Control | Self::Forward | Self::Replica | Self::ReplicaFiles => KeyKind::Replica,
            Self::Join => KeyKind::Token,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn preambles_lead_back_and_nothing_else_does() {
        for protocol in Protocol::ALL {
            assert_eq!(Protocol::from_preamble(protocol.preamble()), Some(protocol));
        }
        assert_eq!(Protocol::from_preamble(b"GET / HTTP/1.1\r\n"), None);
        assert_eq!(Protocol::from_preamble(&[0; PREAMBLE_BYTES]), None);
    }
}
