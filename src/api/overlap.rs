//! Predicts whether an update can start each new task before it stops the old one.

use aurora_domain::quota;
use aurora_domain::update::{Diff, OverlapConflict, largest_batch, overlap_conflict};
use aurora_engine::command::UpdateRequest;
use aurora_engine::view::Forecast;
use aurora_storage::Tables;
use aurora_thrift::api::OverlapForecast;

pub(super) fn forecast(
    cluster: &Forecast,
    tables: &Tables,
    request: &UpdateRequest,
    diff: &Diff,
) -> OverlapForecast {
    let config = &*request.config;
    match diff
        .update
        .values()
        .find_map(|old| overlap_conflict(old, config))
    {
        Some(OverlapConflict::Data) => return OverlapForecast::Data,
        Some(OverlapConflict::FixedPort) => return OverlapForecast::FixedPort,
        Some(OverlapConflict::PerHost) => return OverlapForecast::PerHost,
        None => {}
    }
    let batch = largest_batch(&request.settings.strategy);
    let extra = u32::try_from(diff.update.len().min(batch)).unwrap_or(u32::MAX);
    let added: u32 = diff.add.iter().map(|it| it.last - it.first + 1).sum();
    // An update is charged for the larger of its two states, and for the additional tasks on top.
    let role = config.job.role();
    let mut used = tables.consumption(role);
    let initial = || diff.update.values().chain(diff.remove.values());
    initial().for_each(|old| used.remove(old));
    let desired = added + u32::try_from(diff.update.len()).unwrap_or(0);
    used.add_update(
        initial().map(|old| (&**old, 1)),
        [(config, desired)].into_iter(),
    );
    let quota = tables.quota(role).unwrap_or_default();
    if quota::check_addition(quota, &used, config, extra).is_err() {
        OverlapForecast::NoQuota
    } else if cluster.has_room(config, added + extra) {
        OverlapForecast::Possible
    } else {
        OverlapForecast::NoRoom
    }
}
