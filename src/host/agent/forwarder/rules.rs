//! The contents of the firewall's table.
//!
//! A client's user is known only where it connects, so restricted ports are checked on output. The rules name UIDs:
//! nftables cannot see a task's supplementary group, and a rule for a cgroup stops matching when that is created again.

use super::foreign_sockets::Endpoint;
use super::listeners::LOOPBACK;
use crate::timeouts;
use aurora_forwarder::nft;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Formatter};
use std::net::IpAddr;
use std::ops::RangeInclusive;

/// Remembers the UDP datagrams that were sent from closed ports, by remote address, remote port and local port. Any
/// program may get such a port as its source port. Connection tracking would slow down all traffic of the host.
const SENT_SETS: &str = "\
set sent_ip { type ipv4_addr . inet_service . inet_service; flags dynamic, timeout; timeout 30s; size 65535; }
set sent_ip6 { type ipv6_addr . inet_service . inet_service; flags dynamic, timeout; timeout 30s; size 65535; }";

/// The set with the UID and the port of each connection that was rejected in the last minute.
pub(super) const REJECTED_SET: &str = "rejected";

/// Only new TCP connections are checked, so replies pass without connection tracking.
const IS_NEW: &str = "tcp flags & (syn | ack) == syn";
const IS_ANSWER: &str = "tcp flags & (syn | ack) == syn | ack";
const REJECT: &str = "reject with tcp reset";

/// The closed ports, each with the addresses that may still connect.
pub(super) type ClosedPorts = BTreeMap<u16, BTreeSet<IpAddr>>;

/// Formats as the body of a table, which is empty if nothing is closed.
#[derive(Debug, Default)]
pub(super) struct Rules {
    pub(super) closed: ClosedPorts,
    /// The closed ports that were found only after their task had begun to listen. Open connections are reset too.
    pub(super) found: BTreeSet<u16>,
    /// The users whose listeners answer machines outside the cluster only on the `intended` ports.
    pub(super) listener_uids: BTreeSet<u32>,
    pub(super) intended: BTreeSet<u16>,
    /// The sockets that other programs have on the closed ports.
    pub(super) foreign: BTreeSet<Endpoint>,
    pub(super) restrictions: Vec<Restriction>,
    /// The addresses of the cluster's hosts.
    pub(super) hosts: BTreeSet<IpAddr>,
}

/// A TCP port that only some users can connect to.
#[derive(Clone, Debug)]
pub(super) struct Restriction {
    pub(super) place: Place,
    pub(super) port: u16,
    /// The UIDs besides root's and the forwarder's.
    pub(super) uids: Vec<RangeInclusive<u32>>,
}

/// Who listens on a restricted port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    Forwarder,
    LocalTask,
    RemoteTask(IpAddr),
}

impl Restriction {
    fn matches(&self) -> Vec<String> {
        let at = |ip| format!("{} daddr {ip}", family(ip));
        let places = match self.place {
            Place::Forwarder => LOOPBACK.map(at).into(),
            Place::LocalTask => vec!["oif lo".to_owned()],
            Place::RemoteTask(ip) => vec![at(ip)],
        };
        let with_port = |place| format!("tcp dport {} {place}", self.port);
        places.into_iter().map(with_port).collect()
    }
}

impl fmt::Display for Restriction {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for matches in self.matches() {
            for uids in &self.uids {
                // Older versions of nft cannot load a saved ruleset with a range of one number.
                let bounds = BTreeSet::from([uids.start(), uids.end()]);
                let uids = Vec::from_iter(bounds.iter().map(ToString::to_string)).join("-");
                writeln!(f, "{matches} meta skuid {uids} accept")?;
            }
            // A rule of its own, because it does not match if the set is full.
            writeln!(
                f,
                "{matches} add @{REJECTED_SET} {{ meta skuid . tcp dport }}"
            )?;
            writeln!(f, "{matches} {REJECT}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Rules {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if !self.closed.is_empty() {
            writeln!(f, "{SENT_SETS}")?;
            self.write_input(f)?;
            self.write_sent(f)?;
        }
        if !self.listener_uids.is_empty() {
            self.write_listeners(f)?;
        }
        if !self.restrictions.is_empty() {
            self.write_clients(f)?;
            self.write_forward(f)?;
        }
        Ok(())
    }
}

impl Rules {
    fn write_input(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "chain input {{\ntype filter hook input priority -10\niif lo accept"
        )?;
        for endpoint in &self.foreign {
            writeln!(f, "{} accept", endpoint.to_match())?;
        }
        let mut by_peers = BTreeMap::<_, Vec<_>>::new();
        for (port, ips) in &self.closed {
            by_peers.entry(ips).or_default().push(port);
        }
        for name in FAMILIES {
            writeln!(
                f,
                "{name} saddr . udp sport . udp dport @sent_{name} accept"
            )?;
            for (ips, ports) in &by_peers {
                if let Some(sources) = addresses(name, "saddr", ips) {
                    writeln!(f, "{sources} th dport {{ {} }} accept", nft::list(ports))?;
                }
            }
        }
        if !self.found.is_empty() {
            writeln!(f, "tcp dport {{ {} }} {REJECT}", nft::list(&self.found))?;
        }
        let ports = nft::list(self.closed.keys());
        writeln!(f, "udp dport {{ {ports} }} drop")?;
        writeln!(f, "tcp dport {{ {ports} }} {IS_NEW} {REJECT}\n}}")
    }

    fn write_sent(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "chain output {{\ntype filter hook output priority -10\noif lo accept"
        )?;
        let ports = nft::list(self.closed.keys());
        for name in FAMILIES {
            let key = format!("{name} daddr . udp dport . udp sport");
            writeln!(f, "udp sport {{ {ports} }} update @sent_{name} {{ {key} }}")?;
        }
        writeln!(f, "}}")
    }

    /// Only the answer to a new connection has the listener's user. The reset goes to the listener, which then forgets
    /// the connection: with a full queue, it would answer with SYN cookies, which have no user.
    fn write_listeners(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "chain listeners {{\ntype filter hook output priority -10\noif lo accept"
        )?;
        for hosts in FAMILIES
            .iter()
            .filter_map(|it| addresses(it, "daddr", &self.hosts))
        {
            writeln!(f, "{hosts} accept")?;
        }
        if !self.intended.is_empty() {
            writeln!(f, "tcp sport {{ {} }} accept", nft::list(&self.intended))?;
        }
        let uids = nft::list(&self.listener_uids);
        writeln!(f, "{IS_ANSWER} meta skuid {{ {uids} }} {REJECT}\n}}")
    }

    fn write_clients(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "set {REJECTED_SET} {{ type uid . inet_service; flags dynamic, timeout; timeout {}s; size 1024; }}\n\
             chain clients {{\ntype filter hook output priority -10\n\
             meta l4proto != tcp accept\ntcp flags & (syn | ack) != syn accept\nmeta skuid {{ 0, {} }} accept",
            timeouts::REJECTION_LOG_INTERVAL.as_secs(),
            aurora_forwarder::UID
        )?;
        let all = self.restrictions.iter();
        let (tasks, others): (Vec<_>, Vec<_>) = all.partition(|it| it.place == Place::LocalTask);
        // ORDER: the forwarder's socket is foreign to a task whose target has the same number.
        others.iter().try_for_each(|it| write!(f, "{it}"))?;
        for endpoint in &self.foreign {
            writeln!(f, "{} accept", endpoint.to_match())?;
        }
        tasks.iter().try_for_each(|it| write!(f, "{it}"))?;
        writeln!(f, "}}")
    }

    /// The containers on an engine's bridge reach other hosts with this host's address, and have no user here.
    fn write_forward(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let remote = self.restrictions.iter();
        let remote = remote.filter(|it| matches!(it.place, Place::RemoteTask(_)));
        let matches = Vec::from_iter(remote.flat_map(Restriction::matches));
        if matches.is_empty() {
            return Ok(());
        }
        writeln!(f, "chain forward {{\ntype filter hook forward priority -10")?;
        for sources in FAMILIES
            .iter()
            .filter_map(|it| addresses(it, "saddr", &self.hosts))
        {
            writeln!(f, "{sources} accept")?;
        }
        for matches in matches {
            writeln!(f, "{matches} {IS_NEW} {REJECT}")?;
        }
        writeln!(f, "}}")
    }
}

const FAMILIES: [&str; 2] = ["ip", "ip6"];

fn family(ip: IpAddr) -> &'static str {
    FAMILIES[usize::from(ip.is_ipv6())]
}

/// Returns the expression that compares a `field` with those of the `ips` that have this family, unless there are none.
fn addresses(name: &str, field: &str, ips: &BTreeSet<IpAddr>) -> Option<String> {
    let ips = nft::list(ips.iter().filter(|it| family(**it) == name));
    (!ips.is_empty()).then(|| format!("{name} {field} {{ {ips} }}"))
}
