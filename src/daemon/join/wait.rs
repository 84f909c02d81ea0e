//! Waits until the leader reports a joined host as healthy.

use super::contact::{CallError, Contact};
use super::installation::Installation;
use super::services::{self, AGENT, SCHEDULER};
use super::wire::{Cluster, Member};
use crate::daemon::timeouts;
use aurora_base::address::HostPort;
use aurora_base::{clock, format};
use aurora_client::context::Context;
use std::time::Duration;

/// The role of a healthy host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HostRole {
    Worker,
    Learner,
    Voter { voter_count: usize },
}

/// The condition that the host is still waiting for, and the service whose log explains a delay.
type Pending = (String, &'static str);

/// Polls until the host is healthy. `timeout` is reset whenever the log makes progress.
pub(super) fn until_healthy(
    local: &Installation,
    contact: &Contact,
    is_scheduler: bool,
    timeout: Duration,
    ctx: &mut Context<'_>,
) -> Result<HostRole, String> {
    let address = local.peer_address(&contact.host).filter(|_| is_scheduler);
    let (mut progressed, mut reported) = (clock::now(), clock::now());
    let (mut learned, mut target, mut healthy_since) = (0, None, None);
    let mut last_report = String::new();
    loop {
        let (pending, service) = match contact.inspect() {
            Ok((cluster, _)) if cluster.has_removed_host => return Err(removed(&cluster)),
            Ok((cluster, _)) => {
                let own = |it: &&Member| HostPort::parse_with_port(&it.address) == address;
                let member = cluster
                    .members
                    .iter()
                    .filter(|it| it.is_connected)
                    .find(own);
                if let Some(member) = member.filter(|it| it.learned > learned) {
                    // Only progress towards the target counts: a busy log advances forever.
                    if target.is_none_or(|target| learned < target) {
                        progressed = clock::now();
                    }
                    learned = member.learned;
                }
                let leader = cluster.members.iter().find(|it| it.is_leader);
                let target = *target.get_or_insert(leader.map_or(0, |it| it.learned));
                match host_role(local, &cluster, is_scheduler.then_some(member), target) {
                    Ok(HostRole::Learner) if is_promotion_due(&cluster) => {
                        let since = *healthy_since.get_or_insert_with(clock::now);
                        if clock::now().since(since) >= timeouts::VOTER_PROMOTION.min(timeout / 2) {
                            return Ok(HostRole::Learner);
                        }
                        progressed = clock::now();
                        ("the scheduler to become a voter".to_owned(), SCHEDULER)
                    }
                    Ok(standing) => return Ok(standing),
                    Err(pending) => pending,
                }
            }
            Err(CallError::WrongToken(address)) => {
                return Err(format!(
                    "{address} rejected this host's agent key, probably because the host was removed; join again \
                     with a new token"
                ));
            }
            Err(error) => (format!("the cluster ({error})"), AGENT),
        };
        let now = clock::now();
        if now.since(progressed) >= timeout {
            return Err(format!(
                "timed out after {} waiting for {pending}; see {}. The host stays configured; run this command \
                 again to keep waiting",
                format::duration(timeout),
                services::log_hint(service)
            ));
        }
        if pending != last_report && now.since(reported) >= timeouts::JOIN_REPORT_INTERVAL {
            ctx.info(&format!("Waiting for {pending}"));
            (last_report, reported) = (pending, now);
        }
        std::thread::sleep(timeouts::JOIN_POLL_INTERVAL);
    }
}

pub(super) fn removed(cluster: &Cluster) -> String {
    format!(
        "this host was removed from cluster {}, and the token was already used; run 'sudo aurora host invite' on a \
         scheduler for a new one",
        cluster.name
    )
}

/// Returns the host's role, or what it is still waiting for. `member` is `None` for a worker and `Some(None)` for a
/// scheduler that is not connected.
fn host_role(
    local: &Installation,
    cluster: &Cluster,
    member: Option<Option<&Member>>,
    target: u64,
) -> Result<HostRole, Pending> {
    let host_role = match member {
        None => HostRole::Worker,
        Some(None) => return Err(("the scheduler to connect".to_owned(), SCHEDULER)),
        Some(Some(member)) if member.learned < target => {
            let progress = format!("the log to catch up: {} of {target}", member.learned);
            return Err((progress, SCHEDULER));
        }
        Some(Some(member)) if member.is_voter => HostRole::Voter {
            voter_count: cluster.members.iter().filter(|it| it.is_voter).count(),
        },
        Some(Some(Member {
            obstacle: Some(obstacle),
            ..
        })) => return Err((format!("the scheduler ({obstacle})"), SCHEDULER)),
        Some(Some(_)) => HostRole::Learner,
    };
    let id = local.agent_id();
    let mut connected = cluster.agents.iter().filter(|it| it.is_connected);
    if !connected.any(|it| Some(&it.id) == id.as_ref()) {
        return Err(("the agent to connect".to_owned(), AGENT));
    }
    Ok(host_role)
}

/// Returns whether the learners can bring the number of voters to a larger odd number.
fn is_promotion_due(cluster: &Cluster) -> bool {
    let voters = cluster.members.iter().filter(|it| it.is_voter).count();
    let is_learner = |it: &&Member| !it.is_voter && it.is_connected;
    cluster.members.iter().filter(is_learner).count() > voters % 2
}
