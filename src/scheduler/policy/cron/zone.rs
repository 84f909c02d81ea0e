//! Time zones by name.

use jiff::tz::{Offset, TimeZone, TimeZoneDatabase};
use std::fmt;
use thiserror::Error;

/// A time zone from the bundled database, which is identical on all hosts that run the same release.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Zone {
    name: String,
    pub(super) rules: TimeZone,
}

/// An unknown time zone name.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error(
    "'{0}' is not a known time zone: expected a name such as GMT, Europe/Berlin or America/New_York, or GMT+2"
)]
pub struct ZoneError(String);

impl Zone {
    /// Looks up a zone by its case-insensitive tz database name, or parses `GMT+H`, `GMT+H:MM` or their negative forms.
    ///
    /// # Errors
    ///
    /// Fails if the zone is unknown. Upstream silently falls back to GMT.
    pub fn named(name: &str) -> Result<Self, ZoneError> {
        let unknown = || ZoneError(name.chars().take(100).collect());
        // COMPAT: Java accepts these two forms.
        if let Ok(rules) = TimeZoneDatabase::bundled().get(name) {
            let known = rules.iana_name().unwrap_or(name).to_owned();
            return Ok(Self { name: known, rules });
        }
        let seconds = from_gmt(name).ok_or_else(unknown)?;
        let offset = Offset::from_seconds(seconds).map_err(|_| unknown())?;
        Ok(Self {
            name: name.to_owned(),
            rules: TimeZone::fixed(offset),
        })
    }

    /// Returns the name as spelled in the tz database.
    pub fn name(&self) -> &str {
        &self.name
    }
}

impl fmt::Display for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// Parses `GMT+H`, `GMT-HH:MM` and similar into seconds east of UTC.
fn from_gmt(name: &str) -> Option<i32> {
    let rest = name.strip_prefix("GMT")?;
    let (sign, rest) = match rest.strip_prefix('-') {
        Some(rest) => (-1, rest),
        None => (1, rest.strip_prefix('+')?),
    };
    let (hours, minutes) = rest.split_once(':').unwrap_or((rest, "00"));
    let number = |text: &str| -> Option<i32> {
        let digits = text.bytes().all(|b| b.is_ascii_digit());
        (digits && text.len() <= 2).then(|| text.parse().ok())?
    };
    let (hours, minutes) = (number(hours)?, number(minutes)?);
    (hours <= 23 && minutes <= 59).then_some(sign * (hours * 3_600 + minutes * 60))
}
