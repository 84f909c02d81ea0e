//! Parser for schedule fields.

use super::schedule::Field;

/// One of the five fields.
pub(super) struct Kind {
    name: &'static str,
    low: u8,
    high: u8,
    /// Whether `high + 1` is another number for `low`, as 7 is for Sunday.
    wraps: bool,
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
    wraps: true,
    ..Kind::numbered("day of week", 0, 6)
};

/// The aliases of crontab(5), and their expansions.
const ALIASES: [(&str, &str); 7] = [
    ("@hourly", "0 * * * *"),
    ("@daily", "0 0 * * *"),
    ("@midnight", "0 0 * * *"),
    ("@weekly", "0 0 * * 0"),
    ("@monthly", "0 0 1 * *"),
    ("@yearly", "0 0 1 1 *"),
    ("@annually", "0 0 1 1 *"),
];

/// The syntax that a schedule needs. That of crontab(5) includes upstream's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Syntax {
    Upstream,
    Crontab,
}

/// Returns the five fields that an alias stands for, or `text` without surrounding whitespace.
pub(super) fn expand(text: &str) -> Result<&str, String> {
    let text = text.trim();
    let Some(first) = text
        .split_whitespace()
        .next()
        .filter(|it| it.starts_with('@'))
    else {
        return Ok(text);
    };
    match ALIASES.iter().find(|(name, _)| *name == first) {
        Some((_, expansion)) if first == text => Ok(expansion),
        Some(_) => Err(format!("write only {first}, without a user or command")),
        None if first == "@reboot" => Err(
            "a schedule cannot follow a reboot; write a Service without cron_schedule, which starts after each boot"
                .to_owned(),
        ),
        None => Err(format!(
            "the aliases are {}; every 5 minutes is */5 * * * *",
            ALIASES.map(|it| it.0).join(", ")
        )),
    }
}

/// Splits a schedule into its five fields.
pub(super) fn split(text: &str) -> Result<[&str; 5], String> {
    const FIVE: &str = "minute, hour, day of month, month and day of week";
    let mut words = text.split_whitespace();
    let found = [(); 5].map(|()| words.next().unwrap_or_default());
    let count = found.iter().filter(|field| !field.is_empty()).count() + words.count();
    match count {
        5 => Ok(found),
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
            wraps: false,
            names: &[],
        }
    }

    /// The highest number that may be written.
    fn limit(&self) -> u8 {
        self.high + u8::from(self.wraps)
    }

    /// Parses a field, which is a comma-separated list. Raises `syntax` to what the field needs.
    pub(super) fn read(&self, text: &str, syntax: &mut Syntax) -> Result<Field, String> {
        let mut field = Field::none(self.low, self.high);
        // COMPAT: upstream ignores empty list elements, and rejects a list that has no others.
        for part in text.split(',').filter(|part| !part.is_empty()) {
            let numbers = self.element(&part.to_ascii_uppercase(), syntax);
            let numbers = numbers.map_err(|reason| format!("{}: {reason}", self.name))?;
            field.add(numbers.map(|it| if it > self.high { self.low } else { it }));
        }
        if field.is_empty() {
            Err(format!("{}: {text} is an empty list", self.name))
        } else {
            Ok(field)
        }
    }

    /// Parses one list element into the numbers that it matches.
    fn element(
        &self,
        part: &str,
        syntax: &mut Syntax,
    ) -> Result<impl Iterator<Item = u8> + use<>, String> {
        if part.contains('~') {
            return Err(format!(
                "{part} asks for a random value, which would differ between schedulers; choose one"
            ));
        }
        let (range, step) = match part.split_once('/') {
            Some((range, step)) => (range, Some(step)),
            None => (part, None),
        };
        let (first, mut last) = match range.split_once('-') {
            _ if range == "*" => (self.low, self.high),
            Some((first, last)) => (self.number(first, part)?, self.number(last, part)?),
            None => {
                let number = self.number(range, part)?;
                if step.is_some() {
                    let last = self.limit();
                    return Err(format!(
                        "{part} has a step but no range; use the range {number}-{last}"
                    ));
                }
                (number, number)
            }
        };
        // In SAT-SUN, Sunday is 7.
        if self.wraps && first > last && last == self.low {
            last = self.limit();
        }
        if first > last {
            let (low, high) = (self.low, self.limit());
            return Err(format!(
                "{range} is a descending range; use {first}-{high},{low}-{last}"
            ));
        }
        if last > self.high {
            *syntax = Syntax::Crontab;
        }
        let Some(step) = step else {
            return Ok((first..=last).step_by(1));
        };
        let step = digits(step).and_then(|step| usize::try_from(step).ok());
        let step = step
            .filter(|step| *step > 0)
            .ok_or_else(|| format!("the step of {part} must be a positive integer"))?;
        // Upstream wants the step of a range to be smaller than its end.
        if step >= usize::from(last) && range != "*" {
            *syntax = Syntax::Crontab;
        }
        Ok((first..=last).step_by(step))
    }

    fn number(&self, text: &str, part: &str) -> Result<u8, String> {
        let named = self.names.iter().position(|name| *name == text);
        let named = named.and_then(|index| u8::try_from(index).ok());
        let number = match named {
            Some(index) => Some(index + self.low),
            None => digits(text).and_then(|number| u8::try_from(number).ok()),
        };
        let (low, high) = (self.low, self.limit());
        let within = number.filter(|number| (low..=high).contains(number));
        within.ok_or_else(|| {
            let names = match self.names {
                [first, .., last] => format!(" or {first}-{last}"),
                _ => String::new(),
            };
            format!("{part} is neither * nor within {low}-{high}{names}")
        })
    }
}

/// Parses a string that consists only of digits.
fn digits(text: &str) -> Option<u32> {
    let all = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    all.then(|| text.parse().ok()).flatten()
}
