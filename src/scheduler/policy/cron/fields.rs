//! Parser for schedule fields. Its errors explain how to adapt crontab lines.

use super::schedule::Field;

/// One of the five fields.
pub(super) struct Kind {
    name: &'static str,
    low: u8,
    high: u8,
    /// Symbolic names of the values, starting at `low`.
    names: &'static [&'static str],
}

pub(super) const MINUTE: Kind = Kind::numbered("minute", 0, 59);
pub(super) const HOUR: Kind = Kind::numbered("hour", 0, 23);
pub(super) const DAY: Kind = Kind::numbered("day of month", 1, 31);
pub(super) const MONTH: Kind = Kind {
    names: &[
        "JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC",
    ],
    ..Kind::numbered("month", 1, 12)
};
pub(super) const WEEKDAY: Kind = Kind {
    names: &["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"],
    ..Kind::numbered("day of week", 0, 6)
};

/// The schedule aliases of other cron implementations, and their expansions.
const NAMED: [(&str, &str); 8] = [
    ("@annually", "0 0 1 1 *"),
    ("@daily", "0 0 * * *"),
    ("@every_minute", "* * * * *"),
    ("@hourly", "0 * * * *"),
    ("@midnight", "0 0 * * *"),
    ("@monthly", "0 0 1 * *"),
    ("@weekly", "0 0 * * 0"),
    ("@yearly", "0 0 1 1 *"),
];

/// Splits a schedule into its five fields.
pub(super) fn split(text: &str) -> Result<[&str; 5], String> {
    let mut words = text.split_whitespace();
    let first = words.next().unwrap_or_default();
    if first.starts_with('@') {
        let named = NAMED.iter().find(|(name, _)| *name == first);
        return Err(match named {
            Some((_, expansion)) => format!("use {expansion}"),
            None if first == "@reboot" => {
                "schedule aliases are not supported; a Service without a schedule starts at boot"
                    .to_owned()
            }
            None => "schedule aliases are not supported; every 5 minutes is */5 * * * *".to_owned(),
        });
    }
    const FIVE: &str = "minute, hour, day of month, month and day of week";
    let mut field = || words.next().unwrap_or_default();
    let found = [first, field(), field(), field(), field()];
    let count = found.iter().filter(|field| !field.is_empty()).count() + words.count();
    match count {
        5 if text.trim() == text => Ok(found),
        5 => Err("leading or trailing whitespace is not allowed".to_owned()),
        0..5 => Err(format!(
            "expected five fields ({FIVE}), found {count}; daily at 3:00 is 0 3 * * *"
        )),
        _ => Err(format!(
            "expected five fields ({FIVE}), found {count}; no seconds, year or command"
        )),
    }
}

impl Kind {
    const fn numbered(name: &'static str, low: u8, high: u8) -> Self {
        Self {
            name,
            low,
            high,
            names: &[],
        }
    }

    /// Parses a field, which is a comma-separated list.
    pub(super) fn read(&self, text: &str) -> Result<Field, String> {
        let mut field = Field::none(self.low, self.high);
        // COMPAT: upstream ignores empty list elements, and rejects a list that has no others.
        for part in text.split(',').filter(|part| !part.is_empty()) {
            let numbers = self.element(&part.to_ascii_uppercase());
            field.add(numbers.map_err(|reason| format!("{}: {reason}", self.name))?);
        }
        if field.is_empty() {
            Err(format!("{}: {text} is an empty list", self.name))
        } else {
            Ok(field)
        }
    }

    /// Parses one list element into the values that it matches.
    fn element(&self, part: &str) -> Result<impl Iterator<Item = u8> + use<>, String> {
        let (range, step) = match part.split_once('/') {
            Some((range, step)) => (range, Some(step)),
            None => (part, None),
        };
        let (first, last) = match range.split_once('-') {
            _ if range == "*" => (self.low, self.high),
            Some((first, last)) => (self.number(first, part)?, self.number(last, part)?),
            None => {
                let number = self.number(range, part)?;
                if step.is_some() {
                    let last = self.high;
                    return Err(format!(
                        "{part} has a step but no range; use the range {number}-{last}"
                    ));
                }
                (number, number)
            }
        };
        if first > last {
            let (low, high) = (self.low, self.high);
            return Err(format!(
                "{range} is a descending range; use {first}-{high},{low}-{last}"
            ));
        }
        let Some(step) = step else {
            return Ok((first..=last).step_by(1));
        };
        let step = digits(step).and_then(|step| usize::try_from(step).ok());
        let step = step
            .filter(|step| *step > 0)
            .ok_or_else(|| format!("the step of {part} must be a positive integer"))?;
        // COMPAT: upstream's bound for ranges.
        if step >= usize::from(last) && range != "*" {
            return Err(format!("the step of {part} must be smaller than {last}"));
        }
        Ok((first..=last).step_by(step))
    }

    /// Explains why a valid field is misleading, if it is. A step larger than the whole range is never taken, so `*/90`
    /// in the minute field runs every hour.
    pub(super) fn step_error(&self, text: &str) -> Option<String> {
        let count = u32::from(self.high - self.low) + 1;
        let too_long = |part: &&str| {
            let step = part.strip_prefix("*/").and_then(digits);
            step.is_some_and(|step| step > count)
        };
        let part = text.split(',').find(too_long)?;
        let (name, low, high) = (self.name, self.low, self.high);
        Some(format!(
            "{name}: {part} would only match {low}, because steps apply within {low} to {high}"
        ))
    }

    fn number(&self, text: &str, part: &str) -> Result<u8, String> {
        let named = self.names.iter().position(|name| *name == text);
        let named = named.and_then(|index| u8::try_from(index).ok());
        let number = match named {
            Some(index) => Some(index + self.low),
            None => digits(text).and_then(|number| u8::try_from(number).ok()),
        };
        let within = number.filter(|number| (self.low..=self.high).contains(number));
        within.ok_or_else(|| {
            let names = match self.names {
                [first, .., last] => format!(" or {first}-{last}"),
                _ => String::new(),
            };
            let (low, high) = (self.low, self.high);
            let sunday = match number {
                Some(7) if high == 6 => "; Sunday is 0",
                _ => "",
            };
            format!("{part} is neither * nor within {low}-{high}{names}{sunday}")
        })
    }
}

/// Parses a string that consists only of digits.
fn digits(text: &str) -> Option<u32> {
    let all = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    all.then(|| text.parse().ok()).flatten()
}
