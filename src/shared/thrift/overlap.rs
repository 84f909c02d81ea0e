//! The text of an overlap forecast, for the plans of deploys and of reverts.

use crate::api::OverlapForecast;

/// Describes an update that stops tasks before their replacements start.
/// `interrupted` is the number of instances of an exposed service, if they all stop at once.
pub fn describe(
    is_requested: bool,
    interrupted: Option<usize>,
    forecast: Option<OverlapForecast>,
) -> Option<String> {
    let obstacle = match forecast {
        Some(OverlapForecast::Possible) => None,
        Some(OverlapForecast::Data) => Some("two tasks cannot share Data"),
        Some(OverlapForecast::FixedPort) => Some("the task listens on a fixed port of its host"),
        Some(OverlapForecast::PerHost) => Some("each host runs only one instance"),
        Some(OverlapForecast::NoRoom) => Some("the hosts have no room for the additional tasks"),
        Some(OverlapForecast::NoQuota) => Some("the quota has no room for the additional tasks"),
        None => Some("the scheduler does not support it"),
    };
    let effect = match interrupted {
        Some(1) => "the only instance stops first, which interrupts the service",
        Some(_) => "all instances stop in one batch, which interrupts the service",
        None => "instances stop before their replacements start",
    };
    match (is_requested, obstacle) {
        (true, None) => None,
        (true, Some(obstacle)) => Some(format!("no overlap, because {obstacle}: {effect}")),
        (false, None) => Some(format!("{effect}; UpdateConfig(overlap=True) avoids that")),
        (false, Some(_)) => Some(effect.to_owned()),
    }
}
