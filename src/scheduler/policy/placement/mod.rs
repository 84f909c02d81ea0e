//! Task placement: the scheduling filter and its vetoes, the host index, and host selection.
//!
//! There are two differences from upstream. Limit constraints also hold within a batch, because counts are updated
//! after every placement. And a host is a persistent pool of resources that any number of tasks can draw from.

mod host_index;
mod order;
mod veto;

pub use host_index::{AgentHost, HostIndex, RejectionCounts, Scan, Search};
pub use order::{OfferOrder, Ranked};
pub use veto::{
    Demand, Host, Limits, NearestFit, PendingReason, Rejection, ResourceKind, VetoKind, evaluate,
    mismatch, missing_user_reason, needs, satisfies,
};

use aurora_base::rng::Rng;
use aurora_model::{NamedPorts, Ports};
use std::collections::BTreeSet;

/// Number of random draws before falling back to listing all free ports.
const RANDOM_DRAWS: u32 = 16;

/// Assigns each name a distinct, randomly chosen free port.
///
/// Returns `None` if there are not enough free ports.
pub fn assign_ports(
    names: &BTreeSet<String>,
    ports: &Ports,
    taken: impl Fn(u16) -> bool,
    rng: &mut Rng,
) -> Option<NamedPorts> {
    let mut given = NamedPorts::new();
    let mut used: BTreeSet<u16> = BTreeSet::new();
    // If drawing fails, list the free ports once for all remaining names, since a task may need hundreds.
    let mut listed: Option<Vec<u16>> = None;
    for (index, name) in names.iter().enumerate() {
        let is_free = |port: u16| !taken(port) && !used.contains(&port);
        let drawn = match listed {
            None => drawn(ports, rng, is_free),
            Some(_) => None,
        };
        let port = match drawn {
            Some(port) => port,
            None => {
                let all = || ports.all().filter(|port| is_free(*port)).collect();
                let free = listed.get_or_insert_with(all);
                if free.is_empty() {
                    return None;
                }
                free.swap_remove(rng.index(free.len()))
            }
        };
        // Only later names read the set, so a task with one port does not allocate it.
        if index + 1 < names.len() {
            used.insert(port);
        }
        given.insert(name.clone(), port);
    }
    Some(given)
}

/// Draws a random free port, with a bounded number of attempts. A host offers tens of thousands of ports, so listing
/// them would dominate placement time.
fn drawn(ports: &Ports, rng: &mut Rng, is_free: impl Fn(u16) -> bool) -> Option<u16> {
    let count = usize::try_from(ports.count()).unwrap_or(0);
    if count == 0 {
        return None;
    }
    let mut draws = (0..RANDOM_DRAWS).filter_map(|_| ports.nth(rng.index(count)));
    draws.find(|port| is_free(*port))
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::PortRange;

    /// Every free port gets assigned with similar frequency, whether by drawing or from the list.
    #[test]
    fn ports_are_assigned_uniformly() {
        let range = |first, last| PortRange { first, last };
        let ports = Ports(vec![range(100, 109), range(200, 209)]);
        let names = BTreeSet::from(["http".to_owned()]);
        for free in [19, 3] {
            let mut rng = Rng::from_seed(free);
            let is_taken = |port: u16| u64::from(port % 100) + u64::from(port / 200) * 10 >= free;
            let mut counts = std::collections::BTreeMap::new();
            for _ in 0..free * 200 {
                let given = assign_ports(&names, &ports, is_taken, &mut rng).unwrap();
                *counts.entry(given["http"]).or_insert(0) += 1;
            }
            assert_eq!(counts.len() as u64, free, "{counts:?}");
            assert!(
                counts
                    .keys()
                    .all(|port| ports.contains(*port) && !is_taken(*port))
            );
            assert!(
                counts.values().all(|count| (100..320).contains(count)),
                "{counts:?}"
            );
        }
    }

    /// Listing the free ports for each name would be quadratic in the number of ports.
    #[test]
    fn free_ports_are_listed_once_per_task() {
        let ports = Ports(vec![PortRange {
            first: 31_000,
            last: 32_999,
        }]);
        let names: BTreeSet<String> = (0..2_000).map(|n| format!("p{n}")).collect();
        let looked_at = std::cell::Cell::new(0);
        let taken = |_| {
            looked_at.set(looked_at.get() + 1);
            false
        };
        let given = assign_ports(&names, &ports, taken, &mut Rng::from_seed(1)).unwrap();
        let distinct: BTreeSet<u16> = given.values().copied().collect();
        assert_eq!((given.len(), distinct.len()), (2_000, 2_000));
        let most = 2_000 * (RANDOM_DRAWS as usize + 1);
        assert!(looked_at.get() <= most, "{}", looked_at.get());
    }

    #[test]
    fn each_name_gets_a_distinct_free_port() {
        let ports = Ports(vec![PortRange {
            first: 100,
            last: 104,
        }]);
        let names = |n: usize| (0..n).map(|i| format!("p{i}")).collect::<BTreeSet<_>>();
        let mut rng = Rng::from_seed(5);
        let given = assign_ports(&names(4), &ports, |p| p == 102, &mut rng).unwrap();
        let distinct: BTreeSet<u16> = given.values().copied().collect();
        assert_eq!(distinct, BTreeSet::from([100, 101, 103, 104]));
        assert_eq!(
            assign_ports(&names(5), &ports, |p| p == 102, &mut rng),
            None
        );
    }
}
