//! The editions of the job file. An edition only chooses the defaults of fields that any file can set.

use serde_json::Value;

/// The defaults that differ between editions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Edition {
    /// `switch` in `update_config`, for a job that overlaps.
    pub(super) switches: bool,
    /// Whether a task with processes gets the defaults of a string `command`.
    pub(super) has_short_tasks: bool,
    /// `http` of a bare port number, for a job without an image.
    pub(super) has_http_ports: bool,
    /// `rollback_together` in `update_config`.
    pub(super) rolls_back_together: bool,
    /// `build_once`, for a job with a build.
    pub(super) builds_once: bool,
    /// `isolate`, for a job without an image.
    pub(super) isolates: bool,
    /// Whether `network_allow` is empty, for a job with an image.
    pub(super) blocks_traffic: bool,
    /// Whether `cpu` is more than 0.
    pub(super) reserves_cpu: bool,
    /// Whether `clean_workdir` is on by default.
    pub(super) has_clean_workdir: bool,
    /// Whether `clean_upload`, and `gitignore` in `Files`, are on by default.
    pub(super) has_clean_upload: bool,
    /// Whether `Expose(NAME, PORT)` gets the defaults of a bare port number.
    pub(super) has_defaults_for_named_ports: bool,
    /// Whether `$NAME` in `env` and unused jobs cause a warning. Older files often have both on purpose.
    pub(super) warns_about_mistakes: bool,
}

/// The editions from 1 on. A file without one has the first.
const EDITIONS: [Edition; 3] = [
    Edition {
        switches: false,
        has_short_tasks: false,
        has_http_ports: false,
        rolls_back_together: false,
        builds_once: false,
        isolates: false,
        blocks_traffic: false,
        reserves_cpu: true,
        has_clean_workdir: false,
        has_clean_upload: false,
        has_defaults_for_named_ports: false,
        warns_about_mistakes: false,
    },
    Edition {
        switches: true,
        has_short_tasks: true,
        has_http_ports: true,
        rolls_back_together: true,
        builds_once: true,
        isolates: true,
        blocks_traffic: true,
        reserves_cpu: false,
        has_clean_workdir: false,
        has_clean_upload: false,
        has_defaults_for_named_ports: false,
        warns_about_mistakes: true,
    },
    Edition {
        switches: true,
        has_short_tasks: true,
        has_http_ports: true,
        rolls_back_together: true,
        builds_once: true,
        isolates: true,
        blocks_traffic: true,
        reserves_cpu: false,
        has_clean_workdir: true,
        has_clean_upload: true,
        has_defaults_for_named_ports: true,
        warns_about_mistakes: true,
    },
];

/// The plan's line for a file in the short form that has no edition.
pub(crate) const HINT: &str = "with edition = 3 at the top of the file, traffic switches at once and failed requests roll a release back";

/// The warning for a value that [is no edition](is_other_variable).
pub(super) const IGNORED: &str = "edition is ignored, because it is not a number";

/// Whether a file's `edition` is meant as something else. Files that predate editions may have a variable of that name.
pub(super) fn is_other_variable(given: &Value) -> bool {
    match given {
        Value::Null | Value::Number(_) => false,
        Value::String(text) => text.trim().parse::<u32>().is_err(),
        Value::Array(_) | Value::Bool(_) | Value::Object(_) => true,
    }
}

impl Edition {
    pub(super) const FIRST: Self = EDITIONS[0];

    /// Returns the edition that a file's `edition` selects, or why there is none.
    pub(super) fn of(given: &Value) -> Result<Self, String> {
        if given.is_null() || is_other_variable(given) {
            return Ok(Self::FIRST);
        }
        let mut editions = (1..).zip(EDITIONS);
        match editions.find(|(number, _)| given.as_u64() == Some(*number)) {
            Some((_, edition)) => Ok(edition),
            None => Err(format!(
                "unknown edition {given}; write edition = {}, or upgrade the client if the file needs a later one",
                EDITIONS.len()
            )),
        }
    }
}
