//! The control protocol: requests from `aurora-log` to a running replica, and the responses.

use super::bounded;
use super::values::{self, BallotV1, MemberV1};
use super::{ADDRESS_BYTES_MAX, MEMBERS_MAX, WireError};
use aurora_paxos::{Ballot, Member, Position, ReplicaId, Status};
use serde::{Deserialize, Serialize};

/// COMPAT: version 1 is frozen, and encodes [`Response::Unchanged`] as `Done` with this prefix.
const NO_CHANGE: &str = "nothing to change: ";

/// Maximum length of a response message.
const TEXT_BYTES_MAX: usize = 8192;

/// A membership change, with replicas identified by address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Change {
    /// Add a member.
    Add {
        /// The address of the new member.
        address: String,
    },
    /// Remove a member.
    Remove {
        /// The member's address or hexadecimal ID.
        member: String,
    },
    /// Replace a member.
    Replace {
        /// The old member's address or hexadecimal ID.
        member: String,
        /// The new member's address.
        address: String,
    },
    /// Set the quorum size.
    Quorum { size: u32 },
    /// Raise the feature level without waiting for `-feature_level_delay`.
    FeatureLevel { level: u32 },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    /// Change the ensemble.
    Change(Change),
    /// Connect to a replica at this address. The response is `Done`, or `Later` with the error.
    Reach { id: ReplicaId, address: String },
    /// Report the state of the ensemble as seen from this replica.
    Status,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Response {
    /// The ensemble is in the requested state.
    Done {
        /// A description of the result, for the operator.
        text: String,
    },
    /// The ensemble was already in the requested state.
    Unchanged { text: String },
    /// The request has failed.
    Failed {
        /// The reason, for the operator.
        text: String,
    },
    /// The request cannot be handled now and should be retried.
    Later {
        /// The reason, for the operator.
        text: String,
    },
    /// The request must be sent to the leader.
    Redirect {
        /// The leader's address.
        address: String,
    },
    /// The state of the ensemble.
    Status(Box<StatusReport>),
}

/// The state of an ensemble as seen from one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatusReport {
    /// The cluster ID.
    pub cluster: u128,
    /// Whether the ensemble has been formed.
    pub is_formed: bool,
    /// The quorum size.
    pub quorum: u32,
    /// The feature level that all members support.
    pub feature_level: u32,
    /// The replica that produced this report.
    pub reporter: Member,
    /// All known replicas.
    pub members: Vec<MemberStatus>,
}

/// The role of a replica in its ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// The current leader.
    Leader,
    /// A member that votes, subject to its status.
    Follower,
    /// A non-member that replicates the log.
    Learner,
}

/// The state of one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// The replica's identity.
    pub member: Member,
    /// The peer address.
    pub address: String,
    /// The replica's role.
    pub role: Role,
    /// The last reported voting status; `None` if the replica has never connected.
    pub status: Option<Status>,
    pub promised: Ballot,
    /// The first retained position.
    pub first: Position,
    /// The learned watermark.
    pub learned: Position,
    /// The highest accepted or learned position.
    pub end: Position,
    /// Time since the last contact; zero for the reporting replica.
    pub silent_ms: u64,
    /// Whether this is the reporting replica or is connected to it.
    pub is_connected: bool,
}

#[derive(Serialize, Deserialize)]
enum RequestEnvelope {
    V1(RequestV1),
}

#[derive(Serialize, Deserialize)]
enum RequestV1 {
    Status,
    Change(Change),
    Reach(u64, String),
}

#[derive(Serialize, Deserialize)]
enum ResponseEnvelope {
    V1(ResponseV1),
}

#[derive(Serialize, Deserialize)]
enum ResponseV1 {
    Done(String),
    Failed(String),
    Redirect(String),
    Status(ReportV1),
    Later(String),
}

#[derive(Serialize, Deserialize)]
struct ReportV1 {
    cluster: u128,
    is_formed: bool,
    quorum: u32,
    feature_level: u32,
    asked: MemberV1,
    #[serde(deserialize_with = "bounded::list::<_, _, MEMBERS_MAX>")]
    members: Vec<MemberStatusV1>,
}

#[derive(Serialize, Deserialize)]
struct MemberStatusV1 {
    member: MemberV1,
    address: String,
    role: Role,
    status: Option<u8>,
    promised: BallotV1,
    first: u64,
    learned: u64,
    end: u64,
    silent_ms: u64,
    is_connected: bool,
}

impl Request {
    pub(crate) fn encode(&self) -> Vec<u8> {
        super::encode(&RequestEnvelope::V1(match self {
            Self::Change(change) => RequestV1::Change(change.clone()),
            Self::Reach { id, address } => RequestV1::Reach(id.0, address.clone()),
            Self::Status => RequestV1::Status,
        }))
    }

    /// Decodes a request.
    ///
    /// # Errors
    ///
    /// See [`WireError`].
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let RequestEnvelope::V1(request) = super::decode(bytes)?;
        let request = match request {
            RequestV1::Change(change) => Self::Change(change),
            RequestV1::Reach(id, address) => Self::Reach {
                id: ReplicaId(id),
                address,
            },
            RequestV1::Status => Self::Status,
        };
        let is_long = |text: &str| text.len() > ADDRESS_BYTES_MAX;
        let is_bad = match &request {
            Self::Change(Change::Add { address }) | Self::Reach { address, .. } => is_long(address),
            Self::Change(Change::Remove { member }) => is_long(member),
            Self::Change(Change::Replace { member, address }) => {
                is_long(member) || is_long(address)
            }
            Self::Change(Change::Quorum { .. } | Change::FeatureLevel { .. }) | Self::Status => {
                false
            }
        };
        super::reject_if(is_bad, bytes.len(), "address is too long")?;
        Ok(request)
    }
}

impl Response {
    pub(crate) fn encode(&self) -> Vec<u8> {
        super::encode(&ResponseEnvelope::V1(match self {
            Self::Done { text } => ResponseV1::Done(text.clone()),
            Self::Unchanged { text } => ResponseV1::Done(format!("{NO_CHANGE}{text}")),
            Self::Failed { text } => ResponseV1::Failed(text.clone()),
            Self::Later { text } => ResponseV1::Later(text.clone()),
            Self::Redirect { address } => ResponseV1::Redirect(address.clone()),
            Self::Status(report) => ResponseV1::Status(report.as_ref().into()),
        }))
    }

    /// Decodes a response.
    ///
    /// # Errors
    ///
    /// See [`WireError`].
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let ResponseEnvelope::V1(reply) = super::decode(bytes)?;
        let malformed = |why: &str| WireError::Malformed {
            bytes: bytes.len(),
            why: why.to_owned(),
        };
        let text = |text: String| {
            super::reject_if(
                text.len() > TEXT_BYTES_MAX,
                bytes.len(),
                "message is too long",
            )?;
            Ok(text)
        };
        Ok(match reply {
            ResponseV1::Done(message) => match message.strip_prefix(NO_CHANGE) {
                Some(rest) => Self::Unchanged {
                    text: text(rest.to_owned())?,
                },
                None => Self::Done {
                    text: text(message)?,
                },
            },
            ResponseV1::Failed(message) => Self::Failed {
                text: text(message)?,
            },
            ResponseV1::Later(message) => Self::Later {
                text: text(message)?,
            },
            ResponseV1::Redirect(address) => Self::Redirect {
                address: text(address)?,
            },
            ResponseV1::Status(report) => {
                Self::Status(Box::new(report.try_into().map_err(malformed)?))
            }
        })
    }
}

impl From<&StatusReport> for ReportV1 {
    fn from(report: &StatusReport) -> Self {
        let members = report.members.iter().map(|m| MemberStatusV1 {
            member: m.member.into(),
            address: m.address.clone(),
            role: m.role,
            status: m.status.map(values::status_number),
            promised: m.promised.into(),
            first: m.first.0,
            learned: m.learned.0,
            end: m.end.0,
            silent_ms: m.silent_ms,
            is_connected: m.is_connected,
        });
        Self {
            cluster: report.cluster,
            is_formed: report.is_formed,
            quorum: report.quorum,
            feature_level: report.feature_level,
            asked: report.reporter.into(),
            members: members.take(MEMBERS_MAX).collect(),
        }
    }
}

impl TryFrom<ReportV1> for StatusReport {
    type Error = &'static str;

    fn try_from(sent: ReportV1) -> Result<Self, &'static str> {
        let members = sent.members.into_iter().map(|m| {
            Ok(MemberStatus {
                member: m.member.into(),
                address: values::address(&m.address)?.to_string(),
                role: m.role,
                status: m.status.map(values::status).transpose()?,
                promised: m.promised.into(),
                first: Position(m.first),
                learned: Position(m.learned),
                end: Position(m.end),
                silent_ms: m.silent_ms,
                is_connected: m.is_connected,
            })
        });
        Ok(Self {
            cluster: sent.cluster,
            is_formed: sent.is_formed,
            quorum: sent.quorum,
            feature_level: sent.feature_level,
            reporter: sent.asked.into(),
            members: members.collect::<Result<_, &'static str>>()?,
        })
    }
}
