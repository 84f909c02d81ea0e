//! Chooses the job that serves a domain while a deploy adds, removes or moves it.

use aurora_protocol::routes::Route;
use aurora_storage::Tables;
use std::collections::BTreeMap;

/// Keeps each domain in the routes of only one job: the job that claimed the domain last, once that job has a ready
/// task.
pub(super) fn assign_domains_to_owners(by_port: &mut BTreeMap<u16, Route>, tables: &Tables) {
    let mut owners = BTreeMap::new();
    for route in by_port.values_mut().filter(|it| !it.domains.is_empty()) {
        let ready = route.all_backends().filter(|it| !it.is_fallback);
        let tasks = Vec::from_iter(ready.filter_map(|it| tables.task(&it.task)));
        // The edge reaches every task behind the port, and a version without a domain is not meant for the public.
        if tasks.iter().any(|it| it.config.runtime.domains.is_empty()) {
            route.domains.clear();
        }
        for domain in &route.domains {
            let is_served = tasks
                .iter()
                .any(|it| it.config.runtime.domains.contains(domain));
            let record = tables.stored_record(&route.job);
            let rank = (
                is_served,
                record.and_then(|it| it.domain_claimed_at(domain)),
            );
            if owners.get(domain).is_none_or(|(best, _)| rank > *best) {
                owners.insert(domain.clone(), (rank, route.job.clone()));
            }
        }
    }
    for route in by_port.values_mut() {
        route.domains.retain(|it| owners[it].1 == route.job);
    }
}
