//! Cluster information that a scheduler reports to agents.

use aurora_base::tagged_struct;
use std::collections::BTreeMap;

/// A scheduler's view of its cluster, and of one agent's status in it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// The ID of the log; empty until it has one. A restore and a forced new ensemble change it.
    pub cluster: String,
    /// The peer addresses of all members, `host:port`.
    pub addresses: Vec<String>,
    /// The sender's own entry in `addresses`.
    pub sender: Option<String>,
    /// Whether the log has no jobs.
    pub is_blank: bool,
    /// Whether the log has a record of this agent.
    pub knows_agent: bool,
    /// Whether an operator has removed the agent's host.
    pub is_agent_removed: bool,
    /// For an agent that has proven a host key, the ticket with which it renews the agent key after a rotation.
    pub ticket: Option<aurora_model::SecretValue>,
    /// Whether another agent with this ID has stayed connected while this one was waiting.
    pub is_agent_duplicate: bool,
    /// The URLs for clients by peer address, as far as the sender knows them.
    pub urls: BTreeMap<String, String>,
    /// Whether a restore has replaced this cluster, whose tasks therefore run elsewhere.
    pub is_replaced: bool,
    /// Whether this cluster is a trial copy, which takes no agent from another.
    pub is_rehearsal: bool,
    /// The public networks whose anonymous callers the observer serves, including the cluster's hosts. `None` means all
    /// networks.
    pub public_networks: Option<Vec<String>>,
}

impl Membership {
    /// Maximum length of `addresses`, and of the public addresses of one host.
    pub const ADDRESSES_MAX: usize = 256;
}

tagged_struct! {
    Membership {
        0 cluster, 1 addresses, 2 sender, 3 is_blank, 4 knows_agent, 5 is_agent_removed, 6 ticket, 7 is_agent_duplicate,
        8 urls, 9 is_replaced, 10 is_rehearsal, 11 public_networks,
    }
}
