//! The protocol between agent and executor, over a socket in the task directory.
//!
//! The agent sends framed commands of frozen types. The executor replies with single bytes that only mean "read the
//! checkpoint": one on connect, one per change and one per [`Command::Ping`]. EOF is the earliest sign that the
//! executor has exited.

use aurora_base::frame;
use serde::{Deserialize, Serialize};

/// Maximum size of a command.
pub(super) const COMMAND_BYTES_MAX: usize = 4 << 10;

/// The byte that the executor sends when the checkpoint has grown.
pub(crate) const NUDGE: u8 = b'n';

#[derive(Serialize, Deserialize)]
enum Envelope {
    V1(V1),
    V2(V2),
    V3(V3),
}

/// Frozen.
#[derive(Serialize, Deserialize)]
enum V1 {
    Kill,
    Ping,
}

/// The commands that version 1 lacks. Frozen.
#[derive(Serialize, Deserialize)]
enum V2 {
    Fail(String),
}

/// The answers to a task that is [down](crate::checkpoint::TaskRecord::is_down). Frozen.
#[derive(Serialize, Deserialize)]
enum V3 {
    End,
    Restart,
}

/// A command from the agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Report the terminal state of a task that is down.
    End,
    /// Fail the task with this reason. An executor that does not support this command closes the connection.
    Fail(String),
    /// Kill the task.
    Kill,
    /// Reply with one byte.
    Ping,
    /// Restart a task that is down, after its backoff.
    Restart,
}

impl Command {
    /// Encodes the command as a frame.
    pub fn encode(self) -> Vec<u8> {
        let envelope = match self {
            Self::End => Envelope::V3(V3::End),
            Self::Fail(reason) => Envelope::V2(V2::Fail(reason)),
            Self::Kill => Envelope::V1(V1::Kill),
            Self::Ping => Envelope::V1(V1::Ping),
            Self::Restart => Envelope::V3(V3::Restart),
        };
        let payload = postcard::to_vec(&envelope).expect("serializing to memory cannot fail");
        let mut bytes = Vec::new();
        frame::encode(&payload, &mut bytes);
        bytes
    }

    /// Returns the command at `offset` and the offset after it, or `None` if it is incomplete.
    pub(super) fn decode(
        bytes: &[u8],
        offset: usize,
    ) -> Result<Option<(Self, usize)>, ProtocolError> {
        let frame = frame::decode(bytes, offset, COMMAND_BYTES_MAX).map_err(|_| ProtocolError)?;
        let Some((payload, end)) = frame else {
            return Ok(None);
        };
        let command = match postcard::take_from_bytes(payload) {
            Ok((Envelope::V1(V1::Kill), [])) => Self::Kill,
            Ok((Envelope::V1(V1::Ping), [])) => Self::Ping,
            Ok((Envelope::V2(V2::Fail(reason)), [])) => Self::Fail(reason),
            Ok((Envelope::V3(V3::End), [])) => Self::End,
            Ok((Envelope::V3(V3::Restart), [])) => Self::Restart,
            Ok(_) | Err(_) => return Err(ProtocolError),
        };
        Ok(Some((command, end)))
    }
}

/// The peer violated the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ProtocolError;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_round_trip_in_sequence() {
        let mut bytes = Command::Ping.encode();
        bytes.extend(Command::Kill.encode());
        bytes.extend(Command::Fail("why".to_owned()).encode());
        let mut end = 0;
        for expected in [
            Command::Ping,
            Command::Kill,
            Command::Fail("why".to_owned()),
        ] {
            let (command, next) = Command::decode(&bytes, end).unwrap().unwrap();
            assert_eq!(command, expected);
            end = next;
        }
        assert_eq!(Command::decode(&bytes, end), Ok(None));
        assert_eq!(Command::decode(&[0xff; 20], 0), Err(ProtocolError));
    }

    #[test]
    fn command_encoding_is_stable() {
        // Skip the frame header, which belongs to `base::frame`.
        assert_eq!(Command::Kill.encode()[8..], [0, 0]);
        assert_eq!(Command::Ping.encode()[8..], [0, 1]);
        assert_eq!(Command::Fail("w".to_owned()).encode()[8..], [1, 0, 1, b'w']);
        assert_eq!(Command::End.encode()[8..], [2, 0]);
        assert_eq!(Command::Restart.encode()[8..], [2, 1]);
    }
}
