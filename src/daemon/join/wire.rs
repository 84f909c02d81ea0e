//! The join protocol: one request and one response per connection, authenticated by a token.

use aurora_base::{tagged_enum, tagged_struct};
use aurora_net::keys::SecretKey;
use aurora_net::token::Token;
use aurora_storage::Tables;

pub(super) const MESSAGE_BYTES_MAX: usize = 1 << 20;

/// The ID of the [`member_token`]. No invitation uses it.
pub(super) const MEMBER_TOKEN_ID: u64 = 0;

/// Returns the token of a host that already has the agent key. It never expires and yields no keys.
pub(super) fn member_token(agent_key: &SecretKey) -> Token {
    Token::derive(agent_key, MEMBER_TOKEN_ID)
}

#[derive(Clone, Debug)]
pub(super) enum Request {
    /// Sent to the leader to describe the cluster. Read-only.
    Inspect { claim: String, host: String },
    /// Sent to the leader to consume the invitation and obtain the keys.
    Claim { claim: String, host: String },
    /// Sent to any member, which resolves the name and connects to the port, if any.
    Probe {
        claim: String,
        host: String,
        port: Option<u16>,
    },
    /// Sent to the joining host's own scheduler, with its member token, to describe the log that it has open.
    DescribeLog,
}

/// A response. Does not implement `Debug`, because it may contain keys.
pub(super) enum Response {
    Cluster(Box<Cluster>),
    Keys {
        agent: Vec<u8>,
        replica: Option<Vec<u8>>,
    },
    Probed {
        /// The member's URL for clients.
        url: String,
        /// The address that the request came from.
        source: String,
        error: Option<String>,
    },
    Log {
        log: Option<LocalLog>,
    },
    /// Only the leader handles this request.
    Redirect {
        leader: String,
        /// The leader's IP address, for a host that cannot resolve its name.
        ip: Option<String>,
    },
    /// A retry may succeed.
    Unavailable {
        reason: String,
    },
    Refused {
        reason: String,
    },
}

/// The leader's view of the cluster.
#[derive(Clone, Debug, Default)]
pub(super) struct Cluster {
    pub name: String,
    /// The ID of the cluster's log.
    pub id: String,
    /// The release of the leader.
    pub version: String,
    /// The newest feature level of that release.
    pub feature_level: u32,
    pub agent_key_fingerprint: String,
    pub members: Vec<Member>,
    /// The agents with the host name from the request.
    pub agents: Vec<Agent>,
    /// Whether the invitation is for a scheduler.
    pub invites_scheduler: bool,
    /// For such an invitation, the leader's [shared flags](super::settings::shared).
    pub flags: Vec<(String, String)>,
    /// Whether the host in the request was removed and has not been invited again.
    pub has_removed_host: bool,
    pub replica_key_fingerprint: String,
}

/// A replica of the cluster's log.
#[derive(Clone, Debug, Default)]
pub(super) struct Member {
    pub address: String,
    pub replica: u64,
    pub is_leader: bool,
    pub is_voter: bool,
    pub is_connected: bool,
    /// The highest learned position.
    pub learned: u64,
    /// Whether the member is a witness, which does not serve this protocol.
    pub is_witness: bool,
    /// The reason why a learner cannot vote, other than an even number of voters.
    pub obstacle: Option<String>,
    /// For an invited host, the IP address at which the leader reaches this member.
    pub ip: Option<String>,
}

#[derive(Clone, Debug)]
pub(super) struct Agent {
    pub id: String,
    pub is_connected: bool,
}

/// The log on a joining host.
#[derive(Clone, Debug, Default)]
pub(super) struct LocalLog {
    pub cluster: String,
    pub replica: u64,
    pub has_peers: bool,
    /// An example of user data in the log, such as `job www/prod/web`.
    pub content: Option<String>,
}

pub(super) fn cluster_id(id: u128) -> String {
    format!("{id:032x}")
}

/// Returns the value of [`LocalLog::content`]. The history of finished or killed jobs does not count.
pub(super) fn content(tables: &Tables) -> Option<String> {
    let active = tables.tasks().filter(|it| it.status.is_active());
    let jobs = active.map(|it| &it.config.job);
    let jobs = jobs.chain(tables.cron_jobs().map(|it| &it.job.key));
    let jobs = jobs.chain(
        tables
            .stored_records()
            .filter(|it| it.is_idle())
            .map(|it| it.key()),
    );
    let jobs = jobs.map(|job| format!("job {job}"));
    let secrets = tables.secrets().all().map(|it| format!("secret {}", it.id));
    let data = tables.data().iter();
    let data = data.map(|it| format!("data directories of {}", it.job));
    jobs.chain(secrets).chain(data).next()
}

tagged_enum! {
    Request {
        0 Inspect { 0 claim, 1 host },
        1 Claim { 0 claim, 1 host },
        2 Probe { 0 claim, 1 host, 2 port },
        3 DescribeLog,
    }
    Response {
        0 Cluster(cluster),
        1 Keys { 0 agent, 1 replica },
        2 Probed { 0 url, 1 source, 2 error },
        3 Log { 0 log },
        4 Redirect { 0 leader, 1 ip },
        5 Unavailable { 0 reason },
        6 Refused { 0 reason },
    }
}
tagged_struct! {
    Cluster {
        0 name, 1 id, 2 version, 3 feature_level, 4 agent_key_fingerprint, 5 members, 6 agents, 7 invites_scheduler,
        8 flags, 9 has_removed_host, 10 replica_key_fingerprint,
    }
    Member { 0 address, 1 replica, 2 is_leader, 3 is_voter, 4 is_connected, 5 learned, 6 is_witness, 7 obstacle, 8 ip }
    Agent { 0 id, 1 is_connected }
    LocalLog { 0 cluster, 1 replica, 2 has_peers, 3 content }
}
