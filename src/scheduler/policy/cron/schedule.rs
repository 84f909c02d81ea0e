//! Cron schedules in the syntax of upstream and of crontab(5).

use super::fields::{self, DAY, HOUR, MINUTE, MONTH, Syntax, WEEKDAY};
use std::fmt;
use thiserror::Error;

/// A schedule: minute, hour, day of month, month, day of week.
///
/// Five whitespace-separated fields, or an alias such as `@daily`. A field is a comma-separated list of `*`, `N`,
/// `A-B`, `*/S` and `A-B/S`. Months and weekdays may be given by their first three letters. Sunday is 0 or 7.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule {
    minutes: Field,
    hours: Field,
    days: Field,
    months: Field,
    weekdays: Field,
    /// Whether a day must match only one of the two day fields.
    is_either_day: bool,
}

/// An invalid schedule, or one that would never run.
///
/// `Display` prints upstream's message, which scripts parse. [`ScheduleError::explained`] adds the reason.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("Invalid cron schedule: {text}")]
pub struct ScheduleError {
    text: String,
    reason: String,
}

impl ScheduleError {
    fn new(text: &str, reason: String) -> Self {
        let shown = |text: &str| text.chars().take(200).collect();
        Self {
            text: shown(text),
            reason: shown(&reason),
        }
    }

    /// Returns the message followed by the reason and a suggested fix.
    pub fn explained(&self) -> String {
        format!("{self} ({})", self.reason)
    }
}

/// The values that a field matches, as a bit set, and the field's range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Field {
    bits: u64,
    low: u8,
    high: u8,
}

/// Maximum number of days in each month.
const MONTH_DAYS_MAX: [u8; 12] = [31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];

/// Maximum length of a schedule. Large enough to list every value of every field several times.
const MAX_LENGTH: usize = 4_096;

/// The feature level from which every scheduler reads the schedules that upstream rejects.
const CRONTAB_LEVEL: u32 = 10;

impl Schedule {
    /// Parses a schedule.
    ///
    /// # Errors
    ///
    /// Fails on invalid syntax, or if the schedule never matches, such as February 30.
    pub fn parse(text: &str) -> Result<Self, ScheduleError> {
        let (schedule, _) = Self::read(text).map_err(|reason| ScheduleError::new(text, reason))?;
        Ok(schedule)
    }

    /// Returns the lowest feature level at which a valid schedule may be stored.
    pub fn required_level(text: &str) -> u32 {
        match Self::read(text) {
            Ok((_, Syntax::Crontab)) => CRONTAB_LEVEL,
            Ok((_, Syntax::Upstream)) | Err(_) => 1,
        }
    }

    fn read(text: &str) -> Result<(Self, Syntax), String> {
        if text.len() > MAX_LENGTH {
            return Err(format!("longer than {MAX_LENGTH} characters"));
        }
        let expanded = fields::expand(text)?;
        let mut syntax = Syntax::Upstream;
        let [minutes, hours, days, months, weekdays] = fields::split(expanded)?;
        let mut schedule = Self {
            minutes: MINUTE.read(minutes, &mut syntax)?,
            hours: HOUR.read(hours, &mut syntax)?,
            days: DAY.read(days, &mut syntax)?,
            months: MONTH.read(months, &mut syntax)?,
            weekdays: WEEKDAY.read(weekdays, &mut syntax)?,
            is_either_day: false,
        };
        if schedule.restricts_both_days() {
            syntax = Syntax::Crontab;
        }
        // COMPAT: for upstream, `1-31` and `0-6` are wildcards. For cron, only a field that begins with `*` is one.
        schedule.is_either_day =
            syntax == Syntax::Crontab && !days.starts_with('*') && !weekdays.starts_with('*');
        // Surrounding whitespace must not change the meaning.
        if expanded != text {
            syntax = Syntax::Crontab;
        }
        if schedule.ever_runs() {
            Ok((schedule, syntax))
        } else {
            Err("no such day exists in the specified months".to_owned())
        }
    }

    fn restricts_both_days(&self) -> bool {
        !self.days.is_wildcard() && !self.weekdays.is_wildcard()
    }

    /// Returns upstream's canonical form, which the `/cron` page shows. It cannot say how two day fields combine.
    pub fn canonical(&self) -> Option<String> {
        let Self {
            minutes,
            hours,
            days,
            months,
            weekdays,
            is_either_day,
        } = self;
        (!is_either_day && !self.restricts_both_days())
            .then(|| format!("{minutes} {hours} {days} {months} {weekdays}"))
    }

    /// Whether at least one matching day exists in a matching month. Every date falls on every weekday in some year.
    fn ever_runs(&self) -> bool {
        let first = self.days.next(1);
        self.is_either_day
            || (1..=12).any(|month| {
                self.months.has(month) && first <= Some(MONTH_DAYS_MAX[usize::from(month) - 1])
            })
    }

    /// Whether the hour field is a wildcard.
    pub(crate) fn is_interval(&self) -> bool {
        self.hours.is_wildcard()
    }

    pub(super) fn has_month(&self, month: i8) -> bool {
        u8::try_from(month).is_ok_and(|month| self.months.has(month))
    }

    /// Whether a day matches, ignoring its month.
    pub(super) fn has_day(&self, day: i8, weekday: i8) -> bool {
        let has_day = u8::try_from(day).is_ok_and(|day| self.days.has(day));
        let has_weekday = u8::try_from(weekday).is_ok_and(|weekday| self.weekdays.has(weekday));
        if self.is_either_day {
            has_day || has_weekday
        } else {
            has_day && has_weekday
        }
    }

    /// Returns the first matching time of day at or after this one.
    pub(super) fn time_from(&self, hour: i8, minute: i8) -> Option<(i8, i8)> {
        let (hour, minute) = (u8::try_from(hour).ok()?, u8::try_from(minute).ok()?);
        let found = match self.minutes.next(minute) {
            Some(minute) if self.hours.has(hour) => (hour, minute),
            _ => (self.hours.next(hour + 1)?, self.minutes.next(0)?),
        };
        Some((found.0.cast_signed(), found.1.cast_signed()))
    }
}

impl Field {
    /// Creates an empty field with this range.
    pub(super) fn none(low: u8, high: u8) -> Self {
        Self { bits: 0, low, high }
    }

    /// Adds values, which must be within the field's range.
    pub(super) fn add(&mut self, numbers: impl Iterator<Item = u8>) {
        for number in numbers {
            self.bits |= 1 << number;
        }
    }

    /// Whether the field matches nothing.
    pub(super) fn is_empty(self) -> bool {
        self.bits == 0
    }

    fn has(self, number: u8) -> bool {
        number <= self.high && self.bits >> number & 1 == 1
    }

    /// Returns the first matching value at or above `from`.
    fn next(self, from: u8) -> Option<u8> {
        (from..=self.high).find(|number| self.has(*number))
    }

    /// Whether the field matches every value.
    fn is_wildcard(self) -> bool {
        (self.low..=self.high).all(|number| self.has(number))
    }
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_wildcard() {
            return f.write_str("*");
        }
        let mut from = self.low;
        let mut between = "";
        while let Some(first) = self.next(from) {
            let end = (first..=self.high).find(|number| !self.has(*number));
            let last = end.map_or(self.high, |end| end - 1);
            if first == last {
                write!(f, "{between}{first}")?
            } else {
                write!(f, "{between}{first}-{last}")?
            }
            (from, between) = (last + 1, ",");
        }
        Ok(())
    }
}
