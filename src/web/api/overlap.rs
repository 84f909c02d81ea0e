//! Predicts whether an update can start each new task before it stops the old one.

use aurora_engine::command::UpdateRequest;
use aurora_engine::view::Forecast;
use aurora_policy::quota;
use aurora_policy::update::{Diff, OverlapConflict, largest_batch, overlap_conflict};
use aurora_storage::Tables;
use aurora_thrift::api::OverlapForecast;

/// Returns the forecast, and for a switch how many replacements of a batch fit.
pub(super) fn forecast(
    cluster: &Forecast,
    tables: &Tables,
    request: &UpdateRequest,
    diff: &Diff,
) -> (OverlapForecast, Option<u32>) {
    let (config, is_switch) = (&*request.config, request.settings.switch);
    let mut old = diff.update.values();
    if let Some(conflict) = old.find_map(|old| overlap_conflict(old, config)) {
        let forecast = match conflict {
            OverlapConflict::Data => OverlapForecast::Data,
            OverlapConflict::FixedPort => OverlapForecast::FixedPort,
            OverlapConflict::PerHost => OverlapForecast::PerHost,
        };
        return (forecast, is_switch.then_some(0));
    }
    let batch = largest_batch(&request.settings.strategy);
    let mut extra = u32::try_from(diff.update.len().min(batch)).unwrap_or(u32::MAX);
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
    let room = is_switch.then(|| cluster.switch_room(config, extra, &used));
    if is_switch {
        // A switch shrinks its batches, so it overlaps as long as one replacement fits.
        extra = extra.min(1);
    }
    let quota = tables.quota(role).unwrap_or_default();
    let forecast = if quota::check_addition(quota, &used, config, extra).is_err() {
        OverlapForecast::NoQuota
    } else if cluster.has_room(config, added + extra) && room.is_none_or(|it| it >= extra) {
        OverlapForecast::Possible
    } else {
        OverlapForecast::NoRoom
    };
    (forecast, room)
}
