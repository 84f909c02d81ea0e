//! Formats backups as text and JSON. `--at` accepts every time in this output.

use super::choice::{NoCopyReason, round_time_ms};
use super::tasks::Restore;
use crate::exit::CommandError;
use crate::render::history::time;
use crate::session::Session;
use aurora_base::clock::Timestamp;
use aurora_base::format;
use aurora_restic::SavedCopy;
use jiff::tz::TimeZone;
use serde_json::{Value, json};
use std::time::Duration;

/// A round that took longer than this is shown with its duration.
const LONG_ROUND_THRESHOLD: Duration = Duration::from_secs(60);

pub(super) fn unambiguous_time(time_ms: i64, zone: &TimeZone) -> String {
    let at = time(time_ms, zone);
    // When the clocks go back, one hour occurs twice.
    if zone
        .to_ambiguous_zoned_datetime(at.datetime())
        .is_ambiguous()
    {
        return at.strftime("%Y-%m-%dT%H:%M:%S%:z").to_string();
    }
    at.strftime("%Y-%m-%dT%H:%M:%S").to_string()
}

/// Describes the copies of one backup round. `copies` must not be empty.
pub(super) fn round(session: &Session<'_, '_>, copies: &[&SavedCopy]) -> String {
    let end = Timestamp(round_time_ms(copies[0]));
    let at = unambiguous_time(end.as_ms(), &session.ctx.settings.zone);
    let age = format::duration(session.ctx.time().wall().since(end));
    let size: Option<u64> = copies.iter().map(|it| it.size).sum();
    let size = size
        .map(|it| format!(", {}", format::bytes(it)))
        .unwrap_or_default();
    let ids = Vec::from_iter(copies.iter().map(|it| format!("{:.8}", it.id)));
    let mut remarks = format!("snapshot {}", ids.join(", "));
    let distances = copies
        .iter()
        .map(|it| Duration::from_millis(it.time_ms.abs_diff(end.as_ms())));
    if let Some(distance) = distances.max().filter(|it| *it > LONG_ROUND_THRESHOLD) {
        remarks += &format!("; copied within {}", format::duration(distance));
    }
    if copies.iter().any(|it| !it.is_consistent) {
        remarks += "; files changed while it was made";
    }
    let mut foreign = copies.iter().filter(|it| !it.is_of_pinned);
    if let Some(series) = foreign.find_map(|it| it.series.as_ref()) {
        remarks += &format!("; of an earlier directory or another cluster, {series:.6}");
    }
    format!("{at}{size}, {age} old ({remarks})")
}

/// Names directories of one instance, and the host that would get them.
pub(super) fn directories(restore: &Restore<'_>, names: &[&String]) -> String {
    let names = Vec::from_iter(names.iter().map(|it| format!("'{it}'"))).join(" and ");
    let host = restore.request.host.as_deref().unwrap_or_default();
    format!(
        "{names} of {}/{}, to {host}",
        restore.owner.key, restore.request.instance
    )
}

pub(super) fn to_json(restore: &Restore<'_>, name: &str, copy: &SavedCopy) -> Value {
    json!({
        "job": restore.owner.key.to_string(), "instance": restore.request.instance, "name": name,
        "host": restore.request.host.as_deref().unwrap_or_default(),
        "snapshot": copy.id, "time_ms": copy.time_ms, "round_ms": round_time_ms(copy), "consistent": copy.is_consistent,
        "size_bytes": copy.size,
    })
}

/// Explains why no backup was chosen for the directory `name`. `copies` must not be empty.
pub(super) fn no_copy_error(
    session: &Session<'_, '_>,
    name: &str,
    copies: &[SavedCopy],
    reason: &NoCopyReason<'_>,
) -> CommandError {
    let message = match reason {
        NoCopyReason::TooEarly => format!(
            "The repository has no backup of '{name}' from then. The oldest is of {}.",
            round(session, &[&copies[0]])
        ),
        NoCopyReason::AmbiguousHistory(last_of_each) => {
            let lines = last_of_each
                .iter()
                .map(|it| format!("\n  {}", round(session, &[it])));
            format!(
                "The backups of '{name}' have more than one history, after a restore or from another cluster. Pass the \
                 time of one to --at. --list shows all, and these are the last of the different ones:{}",
                String::from_iter(lines)
            )
        }
    };
    CommandError::failure(message)
}

/// Points out other backups, because the chosen backup may be of a directory that started empty after a data loss.
pub(super) fn mention_alternatives(
    session: &mut Session<'_, '_>,
    candidates: &[&SavedCopy],
    chosen: &SavedCopy,
) {
    let is_restored = candidates
        .iter()
        .any(|it| it.is_of_pinned && it.series != chosen.series);
    if candidates
        .iter()
        .any(|it| round_time_ms(it) > round_time_ms(chosen))
    {
        session.ctx.warn(
            "A later copy may be inconsistent, or is of another directory. See --list and --at.",
        );
    } else if !is_restored
        && let Some(earlier) = candidates.iter().rfind(|it| it.series != chosen.series)
    {
        let earlier = round(session, &[earlier]);
        session.ctx.print(&format!(
            "  There is also a backup of {earlier}. If this directory started empty after a loss, see --list and --at."
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_hour_has_its_offset() {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        for (utc, expected) in [
            ("00:30", "02:30:00+02:00"),
            ("01:30", "02:30:00+01:00"),
            ("02:30", "03:30:00"),
        ] {
            let at: jiff::Timestamp = format!("2030-10-27T{utc}Z").parse().unwrap();
            assert_eq!(
                unambiguous_time(at.as_millisecond(), &zone),
                format!("2030-10-27T{expected}")
            );
        }
    }
}
