//! The two kinds of job. The kind only chooses the defaults of fields that any job can set.

use super::image::runs_as_built;
use serde_json::Value;

/// Whose defaults a job gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JobKind {
    /// A job with only a `task`, which means what it means in Apache Aurora.
    Apache,
    /// A job with `command` or `image`, or any job of a file with `edition = 3`.
    Aurora,
}

/// The warning for a value that [is no edition](is_other_variable).
pub(super) const IGNORED: &str = "edition is ignored, because it is not a number";

/// Whether a file's `edition` is meant as something else. Files of Apache Aurora may have a variable of that name.
pub(super) fn is_other_variable(edition: &Value) -> bool {
    match edition {
        Value::Null | Value::Number(_) => false,
        Value::String(text) => text.trim().parse::<u32>().is_err(),
        Value::Array(_) | Value::Bool(_) | Value::Object(_) => true,
    }
}

impl JobKind {
    /// Returns the kind of a job in a file with this `edition`, or why the two do not fit.
    pub(super) fn of(job: &Value, edition: &Value) -> Result<Self, String> {
        // Apache Aurora requires resources, so a container without them has no other meaning.
        let is_short = !job["command"].is_null()
            || !job["image"].is_null()
            || runs_as_built(job) && job["task"]["resources"].is_null();
        let is_unset = edition.is_null() || is_other_variable(edition);
        match edition.as_u64() {
            Some(2 | 3) => Ok(Self::Aurora),
            Some(1) if is_short => Err(
                "edition = 1 does not apply to a job with `command` or `image`. Remove that line; the plan then shows \
                 what changes"
                    .to_owned(),
            ),
            Some(1) => Ok(Self::Apache),
            _ if is_unset && is_short => Ok(Self::Aurora),
            _ if is_unset => Ok(Self::Apache),
            _ => Err(format!(
                "unknown edition {edition}; remove that line, or write edition = 3"
            )),
        }
    }
}
