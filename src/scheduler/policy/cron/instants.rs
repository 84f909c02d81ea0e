//! The instants of a schedule in a time zone.

use super::schedule::Schedule;
use super::zone::Zone;
use aurora_base::clock::Timestamp;
use jiff::civil::{DateTime, Time};
use jiff::tz::Offset;
use jiff::{SignedDuration, Timestamp as Moment};

/// The search horizon. Leap days on the same weekday are at most 40 years apart.
const HORIZON: SignedDuration = SignedDuration::from_hours(24 * 366 * 41);

/// How far back to search for offset transitions. No transition shifts the clock by more than a day.
///
/// The search runs forward from there, because jiff 0.2.43 returns the wrong *preceding* transition in zones whose
/// rules changed permanently, such as America/Ciudad_Juarez.
const LOOKBACK: SignedDuration = SignedDuration::from_hours(48);

/// A period with a constant UTC offset.
struct OffsetInterval {
    /// The UTC offset.
    offset: Offset,
    /// The end of the period; `None` if it is unbounded.
    end: Option<Moment>,
    /// The start of the period and the previous offset, if relevant.
    change: Option<(Moment, Offset)>,
}

impl Zone {
    /// Returns the interval that contains `at`, without its start.
    fn interval(&self, at: Moment) -> OffsetInterval {
        OffsetInterval {
            offset: self.rules.to_offset(at),
            end: self.rules.following(at).next().map(|t| t.timestamp()),
            change: None,
        }
    }
}

impl Schedule {
    /// Returns the first instant after `after`, or `None` if there is none within the search horizon or the supported
    /// date range.
    pub fn next_after(&self, zone: &Zone, after: Timestamp) -> Option<Timestamp> {
        let from = Moment::from_millisecond(after.0.checked_add(1)?).ok()?;
        let horizon = from.checked_add(HORIZON).unwrap_or(Moment::MAX);
        let mut interval = zone.interval(from.checked_sub(LOOKBACK).unwrap_or(Moment::MIN));
        loop {
            let end = interval.end.filter(|end| *end <= horizon);
            if end.is_none_or(|end| end > from) {
                let first_match = self.first_match(&interval, from, end.unwrap_or(horizon));
                let first_skipped = self.first_skipped(&interval, from);
                if let Some(found) = first_match.into_iter().chain(first_skipped).min() {
                    return Some(Timestamp(found.as_millisecond()));
                }
            }
            let end = end?;
            let change = Some((end, interval.offset));
            interval = OffsetInterval {
                change,
                ..zone.interval(end)
            };
        }
    }

    /// Returns the first moment in the interval whose local time matches the schedule.
    fn first_match(
        &self,
        interval: &OffsetInterval,
        from: Moment,
        until: Moment,
    ) -> Option<Moment> {
        let offset = interval.offset;
        let started = interval.change.map_or(from, |(started, _)| started);
        let mut local = offset.to_datetime(from.max(started));
        if let Some((started, before)) = interval.change
            && !self.is_interval()
        {
            // Skip the second occurrence of repeated local times.
            local = local.max(before.to_datetime(started));
        }
        let found = self.first_from(local, offset.to_datetime(until))?;
        let moment = offset.to_timestamp(found).ok()?;
        (moment < until).then_some(moment)
    }

    /// Returns the first matching local time that the preceding transition skipped, interpreted with the old offset.
    fn first_skipped(&self, interval: &OffsetInterval, from: Moment) -> Option<Moment> {
        let (started, before) = interval.change.filter(|_| !self.is_interval())?;
        let resumed = interval.offset.to_datetime(started);
        let local = before.to_datetime(started.max(from));
        let found = self.first_from(local, resumed)?;
        before.to_timestamp(found).ok()
    }

    /// Returns the first matching local time in `from..until`.
    fn first_from(&self, from: DateTime, until: DateTime) -> Option<DateTime> {
        let started = from.second() > 0 || from.subsec_nanosecond() > 0;
        let minute = from
            .time()
            .with()
            .second(0)
            .subsec_nanosecond(0)
            .build()
            .ok()?;
        let mut at = from.date().to_datetime(minute);
        if started {
            at = at.checked_add(SignedDuration::from_mins(1)).ok()?;
        }
        while at < until {
            let date = at.date();
            if !self.has_month(date.month()) {
                let next = date.last_of_month().tomorrow().ok()?;
                at = next.to_datetime(Time::midnight());
                continue;
            }
            let weekday = date.weekday().to_sunday_zero_offset();
            if self.has_day(date.day(), weekday)
                && let Some((hour, minute)) = self.time_from(at.hour(), at.minute())
            {
                let found = date.at(hour, minute, 0, 0);
                return (found < until).then_some(found);
            }
            at = date.tomorrow().ok()?.to_datetime(Time::midnight());
        }
        None
    }
}
