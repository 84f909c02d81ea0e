//! Host ranking, for operators who configure an order other than round-robin.

use aurora_model::{AgentId, Resources};
use std::cmp::Ordering;
use std::hash::{DefaultHasher, Hash, Hasher};

#[derive(Debug, thiserror::Error)]
#[error("{0}: expected CPU, MEMORY, DISK, REVOCABLE_CPU or RANDOM, separated by commas")]
pub struct UnknownOrder(String);

/// A criterion for ranking hosts. The smallest value comes first, which bin-packs tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OfferOrder {
    /// Free CPU.
    Cpu,
    /// Free disk.
    Disk,
    /// Free memory.
    Memory,
    /// An arbitrary but stable order.
    Random,
    /// Free revocable CPU. Hosts without any come last.
    RevocableCpu,
}

impl OfferOrder {
    /// Parses a list such as `CPU,MEMORY`. An empty result means round-robin, which is how a leading `RANDOM` is
    /// implemented.
    ///
    /// # Errors
    ///
    /// Fails on an unknown name.
    pub fn parse(list: &str) -> Result<Vec<Self>, UnknownOrder> {
        let names = list
            .split(',')
            .map(str::trim)
            .filter(|name| !name.is_empty());
        let orders: Result<Vec<Self>, _> = names
            .map(|name| match name {
                "CPU" => Ok(Self::Cpu),
                "DISK" => Ok(Self::Disk),
                "MEMORY" => Ok(Self::Memory),
                "RANDOM" => Ok(Self::Random),
                "REVOCABLE_CPU" => Ok(Self::RevocableCpu),
                other => Err(UnknownOrder(other.to_owned())),
            })
            .collect();
        orders.map(|orders| match orders.as_slice() {
            [Self::Random, ..] => Vec::new(),
            _ => orders,
        })
    }

    /// Compares two hosts by the given criteria.
    pub fn compare(orders: &[Self], a: &Ranked<'_>, b: &Ranked<'_>) -> Ordering {
        let by = |order: &Self| match order {
            Self::Cpu => a.free.cpus.cmp(&b.free.cpus),
            Self::Disk => a.free.disk_mb.cmp(&b.free.disk_mb),
            Self::Memory => a.free.ram_mb.cmp(&b.free.ram_mb),
            Self::Random => a.hash().cmp(&b.hash()),
            Self::RevocableCpu => {
                let key = |it: &Ranked<'_>| (it.revocable.cpus.0 <= 0, it.revocable.cpus);
                key(a).cmp(&key(b))
            }
        };
        let first = orders.iter().map(by).find(|order| order.is_ne());
        first.unwrap_or(Ordering::Equal)
    }
}

/// The properties of a host that ranking uses.
#[derive(Clone, Copy, Debug)]
pub struct Ranked<'a> {
    /// The host's agent.
    pub agent: &'a AgentId,
    /// The free non-revocable resources.
    pub free: Resources,
    /// The free revocable resources.
    pub revocable: Resources,
}

impl Ranked<'_> {
    fn hash(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.agent.hash(&mut hasher);
        hasher.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::MilliCpus;

    fn first(list: &str, hosts: &[(&str, i64, i64, i64)]) -> String {
        let orders = OfferOrder::parse(list).unwrap();
        let agents: Vec<AgentId> = hosts.iter().map(|m| AgentId::new(m.0)).collect();
        let ranked = |(agent, m): (_, &(&str, i64, i64, i64))| Ranked {
            agent,
            free: Resources {
                cpus: MilliCpus(m.1),
                ram_mb: m.2,
                ..Resources::default()
            },
            revocable: Resources {
                cpus: MilliCpus(m.3),
                ..Resources::default()
            },
        };
        let all = agents.iter().zip(hosts).map(ranked);
        let best = all.min_by(|a, b| OfferOrder::compare(&orders, a, b));
        best.unwrap().agent.to_string()
    }

    #[test]
    fn fullest_host_ranks_first_and_next_criterion_breaks_ties() {
        let hosts = [("a", 4, 1, 0), ("b", 2, 9, 7), ("c", 2, 8, 3)];
        assert_eq!(first("CPU,MEMORY", &hosts), "c");
        assert_eq!(first("CPU", &hosts), "b");
        assert_eq!(first("MEMORY", &hosts), "a");
        assert_eq!(first("REVOCABLE_CPU,CPU", &hosts), "c");
    }

    #[test]
    fn order_lists_parse_and_unknown_names_are_reported() {
        assert_eq!(OfferOrder::parse("RANDOM").unwrap(), []);
        assert_eq!(OfferOrder::parse("").unwrap(), []);
        let wanted = [OfferOrder::Disk, OfferOrder::Random];
        assert_eq!(OfferOrder::parse("DISK, RANDOM").unwrap(), wanted);
        assert!(
            OfferOrder::parse("CPUS")
                .unwrap_err()
                .to_string()
                .starts_with("CPUS")
        );
    }
}
