//! The frames exchanged by two replicas: a `Hello` or a rejection, followed by messages and keepalives.

use super::bounded;
use super::message::MessageV1;
use super::values::{self, BallotV1, MemberSlotV1, MemberV1};
use super::{MEMBERS_MAX, WireError};
use crate::removals::Removals;
use aurora_logstore::append;
use aurora_paxos::{Ballot, Member, Message, Position, ReplicaId, Status};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Maximum length of a rejection message.
const REASON_BYTES_MAX: usize = 2048;

/// Maximum length of a version string.
const VERSION_CHARS_MAX: usize = 64;

/// Maximum number of [`SchedulerSettings::flags`].
const FLAGS_MAX: usize = 1024;

/// A replica's self-description, sent when a connection starts and whenever it changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Hello {
    /// The ID of the sender's cluster, or of the one that it would form.
    pub cluster: u128,
    /// Whether that ensemble has been formed.
    pub is_formed: bool,
    /// The sender's identity. An uninitialized replica uses a temporary ID for the life of its process.
    pub member: Member,
    /// The sender's peer address.
    pub address: Arc<str>,
    /// A random ID of the sender's process.
    pub boot: u64,
    /// The time since the start of the process.
    pub uptime_ms: u64,
    /// The addresses in the sender's peer list, including its own.
    pub peers: BTreeSet<Arc<str>>,
    /// The quorum size from the sender's flags, or [`Hello::JOINING_QUORUM`].
    pub quorum: u32,
    /// The highest feature level that the sender supports.
    pub feature_level: u32,
    /// The members of the sender's ensemble, if it is formed, and prospective members, which have ID zero.
    pub slots: Vec<MemberSlot>,
    /// The sender's current state.
    pub pulse: Keepalive,
}

impl Hello {
    /// The quorum size that signals a request to join. The format of `Hello` is frozen, and no flag has this value.
    pub(crate) const JOINING_QUORUM: u32 = 0;

    /// Whether the sender requests promotion from learner to voter.
    pub(crate) fn wants_to_join(&self) -> bool {
        self.quorum == Self::JOINING_QUORUM
    }

    /// Returns the members of the sender's ensemble.
    pub(crate) fn voters(&self) -> impl Iterator<Item = &MemberSlot> {
        self.slots.iter().filter(|it| it.member.id.0 != 0)
    }

    /// Returns the address of a member in the sender's configuration.
    pub(crate) fn address_of(&self, id: ReplicaId) -> Option<&Arc<str>> {
        let slot = self.voters().find(|it| it.member.id == id)?;
        Some(&slot.address)
    }
}

/// An extension of [`Hello`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Profile {
    /// The cluster that `removals` belong to.
    pub cluster: u128,
    /// The sender's release.
    pub version: Arc<str>,
    /// Whether the sender is `aurora-log replica`.
    pub is_witness: bool,
    /// The removals known to the sender.
    pub removals: Removals,
}

/// The configuration that a scheduler reports to its peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchedulerSettings {
    /// The URL for clients.
    pub url: String,
    /// The flags that should be equal on all schedulers, with canonical values and without secrets.
    pub flags: BTreeMap<String, String>,
    /// The flags that take precedence over cluster settings, in the same form.
    pub own_flags: BTreeMap<String, String>,
}

/// The response to a [`Hello`] from another cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Claim {
    /// The sender's `Hello`.
    pub hello: Hello,
    /// Whether the sender's cluster has jobs, if known.
    pub has_jobs: Option<bool>,
    /// Whether the sender has `-native_log_join` set but forms its own cluster.
    pub is_joiner: bool,
}

/// A current or prospective member of an ensemble.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemberSlot {
    pub member: Member,
    /// The member's peer address.
    pub address: Arc<str>,
}

/// The state of a replica, which also keeps the connection alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Keepalive {
    /// The write sequence number, which counts durable commits.
    pub sequence: u64,
    /// The durable promise.
    pub promised: Ballot,
    /// The voting status.
    pub status: Status,
    /// Whether the replica is the leader.
    pub is_leading: bool,
    /// The first retained position.
    pub first: Position,
    /// The watermark.
    pub learned: Position,
    /// The highest accepted or learned position.
    pub end: Position,
}

/// The reason why a connection is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Rejection {
    /// A connection already exists.
    Duplicate,
    /// The dialer belongs to another ensemble, or is below the feature level floor.
    Foreign(String),
    /// The dialer's disk is older than its previously reported state, or is a copy.
    RolledBack(String),
    /// Another process is connected as the same replica.
    Twice(String),
    /// The dialer has connected to itself.
    Yourself,
}

/// A frame on a peer connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Frame {
    /// The last frame on a connection between two clusters.
    Claim(Claim),
    /// The sender's self-description.
    Hello(Hello),
    /// A Paxos message.
    Message(Message),
    /// Follows a `Hello`.
    Profile(Profile),
    /// The sender's public host key.
    HostKey(String),
    /// The settings of the sender's scheduler.
    Settings(Arc<SchedulerSettings>),
    /// The state of the sender.
    Pulse(Keepalive),
    /// The last frame on a rejected connection.
    Rejected(Rejection),
}

#[derive(Serialize, Deserialize)]
enum Envelope<'a> {
    V1(#[serde(borrow)] FrameV1<'a>),
}

#[derive(Serialize, Deserialize)]
enum FrameV1<'a> {
    Hello(#[serde(borrow)] HelloV1<'a>),
    Rejected(#[serde(borrow)] RejectionV1<'a>),
    Pulse(KeepaliveV1),
    Message(#[serde(borrow)] MessageV1<'a>),
    Profile {
        cluster: u128,
        version: &'a str,
        is_witness: bool,
        #[serde(deserialize_with = "bounded::list::<_, _, MEMBERS_MAX>")]
        removals: Vec<(u64, u64)>,
    },
    Claim {
        #[serde(borrow)]
        hello: HelloV1<'a>,
        has_jobs: Option<bool>,
        is_joiner: bool,
    },
    HostKey(&'a str),
    Settings {
        url: &'a str,
        #[serde(deserialize_with = "bounded::list::<_, _, FLAGS_MAX>")]
        flags: Vec<(String, String)>,
    },
    SettingsWithOwnFlags {
        url: &'a str,
        #[serde(deserialize_with = "bounded::list::<_, _, FLAGS_MAX>")]
        flags: Vec<(String, String)>,
        #[serde(deserialize_with = "bounded::list::<_, _, FLAGS_MAX>")]
        own: Vec<(String, String)>,
    },
}

#[derive(Serialize, Deserialize)]
struct HelloV1<'a> {
    cluster: u128,
    is_formed: bool,
    member: MemberV1,
    address: &'a str,
    boot: u64,
    uptime_ms: u64,
    #[serde(borrow, deserialize_with = "bounded::list::<_, _, MEMBERS_MAX>")]
    peers: Vec<&'a str>,
    quorum: u32,
    feature_level: u32,
    #[serde(borrow, deserialize_with = "bounded::list::<_, _, MEMBERS_MAX>")]
    slots: Vec<MemberSlotV1<'a>>,
    pulse: KeepaliveV1,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
struct KeepaliveV1 {
    sequence: u64,
    promised: BallotV1,
    status: u8,
    is_leading: bool,
    first: u64,
    learned: u64,
    end: u64,
}

#[derive(Serialize, Deserialize)]
enum RejectionV1<'a> {
    Duplicate,
    Foreign(&'a str),
    RolledBack(&'a str),
    Twice(&'a str),
    Yourself,
}

impl From<Keepalive> for KeepaliveV1 {
    fn from(pulse: Keepalive) -> Self {
        Self {
            sequence: pulse.sequence,
            promised: pulse.promised.into(),
            status: values::status_number(pulse.status),
            is_leading: pulse.is_leading,
            first: pulse.first.0,
            learned: pulse.learned.0,
            end: pulse.end.0,
        }
    }
}

impl TryFrom<KeepaliveV1> for Keepalive {
    type Error = &'static str;

    fn try_from(sent: KeepaliveV1) -> Result<Self, &'static str> {
        Ok(Self {
            sequence: sent.sequence,
            promised: sent.promised.into(),
            status: values::status(sent.status)?,
            is_leading: sent.is_leading,
            first: Position(sent.first),
            learned: Position(sent.learned),
            end: Position(sent.end),
        })
    }
}

impl<'a> From<&'a Hello> for HelloV1<'a> {
    fn from(hello: &'a Hello) -> Self {
        let slots = hello.slots.iter().map(|slot| MemberSlotV1 {
            member: slot.member.into(),
            address: &slot.address,
        });
        Self {
            cluster: hello.cluster,
            is_formed: hello.is_formed,
            member: hello.member.into(),
            address: &hello.address,
            boot: hello.boot,
            uptime_ms: hello.uptime_ms,
            peers: hello.peers.iter().map(|peer| &**peer).collect(),
            quorum: hello.quorum,
            feature_level: hello.feature_level,
            slots: slots.collect(),
            pulse: hello.pulse.into(),
        }
    }
}

impl TryFrom<HelloV1<'_>> for Hello {
    type Error = &'static str;

    fn try_from(sent: HelloV1<'_>) -> Result<Self, &'static str> {
        let member = Member::from(sent.member);
        if member.id.0 == 0 {
            return Err("invalid replica ID 0");
        }
        let address = values::address;
        let slots = sent.slots.iter().map(|slot| {
            Ok(MemberSlot {
                member: slot.member.into(),
                address: address(slot.address)?,
            })
        });
        Ok(Self {
            cluster: sent.cluster,
            is_formed: sent.is_formed,
            member,
            address: address(sent.address)?,
            boot: sent.boot,
            uptime_ms: sent.uptime_ms,
            peers: sent
                .peers
                .into_iter()
                .map(address)
                .collect::<Result<_, _>>()?,
            quorum: sent.quorum,
            feature_level: sent.feature_level,
            slots: slots.collect::<Result<_, &'static str>>()?,
            pulse: sent.pulse.try_into()?,
        })
    }
}

impl<'a> From<&'a Rejection> for RejectionV1<'a> {
    fn from(rejection: &'a Rejection) -> Self {
        match rejection {
            Rejection::Duplicate => Self::Duplicate,
            Rejection::Foreign(why) => Self::Foreign(why),
            Rejection::RolledBack(why) => Self::RolledBack(why),
            Rejection::Twice(why) => Self::Twice(why),
            Rejection::Yourself => Self::Yourself,
        }
    }
}

/// Sanitizes a peer's string for logging: bounds its length and removes control characters.
fn printable(text: &str) -> String {
    let text = text.chars().take(REASON_BYTES_MAX);
    text.map(|c| if c.is_control() { ' ' } else { c }).collect()
}

impl From<RejectionV1<'_>> for Rejection {
    fn from(sent: RejectionV1<'_>) -> Self {
        match sent {
            RejectionV1::Duplicate => Self::Duplicate,
            RejectionV1::Foreign(why) => Self::Foreign(printable(why)),
            RejectionV1::RolledBack(why) => Self::RolledBack(printable(why)),
            RejectionV1::Twice(why) => Self::Twice(printable(why)),
            RejectionV1::Yourself => Self::Yourself,
        }
    }
}

impl Frame {
    fn settings(url: &str, flags: Vec<(String, String)>, own: Vec<(String, String)>) -> Self {
        Self::Settings(Arc::new(SchedulerSettings {
            url: printable(url),
            flags: flags.into_iter().collect(),
            own_flags: own.into_iter().collect(),
        }))
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.encode_into(&mut out);
        out
    }

    /// Appends the encoded frame to `out`.
    pub(crate) fn encode_into(&self, out: &mut Vec<u8>) {
        let envelope = Envelope::V1(match self {
            Self::Claim(claim) => FrameV1::Claim {
                hello: (&claim.hello).into(),
                has_jobs: claim.has_jobs,
                is_joiner: claim.is_joiner,
            },
            Self::Profile(it) => FrameV1::Profile {
                cluster: it.cluster,
                version: &it.version,
                is_witness: it.is_witness,
                removals: it.removals.iter().map(|(id, at)| (id.0, at.0)).collect(),
            },
            Self::Settings(it) if !it.own_flags.is_empty() => FrameV1::SettingsWithOwnFlags {
                url: &it.url,
                flags: it.flags.clone().into_iter().collect(),
                own: it.own_flags.clone().into_iter().collect(),
            },
            Self::Settings(it) => FrameV1::Settings {
                url: &it.url,
                flags: it.flags.clone().into_iter().collect(),
            },
            Self::HostKey(key) => FrameV1::HostKey(key),
            Self::Hello(hello) => FrameV1::Hello(hello.into()),
            Self::Message(message) => FrameV1::Message(message.into()),
            Self::Pulse(pulse) => FrameV1::Pulse((*pulse).into()),
            Self::Rejected(rejection) => FrameV1::Rejected(rejection.into()),
        });
        append::encoded(&envelope, out);
    }

    /// Decodes a frame.
    ///
    /// # Errors
    ///
    /// See [`WireError`]. The caller should close the connection.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let malformed = |why: &str| WireError::Malformed {
            bytes: bytes.len(),
            why: why.to_owned(),
        };
        let Envelope::V1(frame) = super::decode(bytes)?;
        Ok(match frame {
            FrameV1::Claim {
                hello,
                has_jobs,
                is_joiner,
            } => Self::Claim(Claim {
                hello: hello.try_into().map_err(malformed)?,
                has_jobs,
                is_joiner,
            }),
            FrameV1::Profile {
                cluster,
                version,
                is_witness,
                removals,
            } => {
                let version: String = printable(version).chars().take(VERSION_CHARS_MAX).collect();
                let removals = removals.into_iter();
                Self::Profile(Profile {
                    cluster,
                    version: version.into(),
                    is_witness,
                    removals: removals
                        .map(|(id, at)| (ReplicaId(id), Position(at)))
                        .collect(),
                })
            }
            FrameV1::Settings { url, flags } => Self::settings(url, flags, Vec::new()),
            FrameV1::SettingsWithOwnFlags { url, flags, own } => Self::settings(url, flags, own),
            FrameV1::HostKey(key) => Self::HostKey(key.chars().take(64).collect()),
            FrameV1::Hello(hello) => Self::Hello(hello.try_into().map_err(malformed)?),
            FrameV1::Message(message) => Self::Message(message.try_into().map_err(malformed)?),
            FrameV1::Pulse(pulse) => Self::Pulse(pulse.try_into().map_err(malformed)?),
            FrameV1::Rejected(rejection) => Self::Rejected(rejection.into()),
        })
    }
}
