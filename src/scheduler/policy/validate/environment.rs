//! Validation of job environments.

use super::Invalid;
use regex_lite::Regex;
use thiserror::Error;

const DEFAULT: &str = r"^(prod|devel|test|staging\d*)$";

/// A pattern that an environment must match in full.
#[derive(Clone, Debug)]
pub struct EnvironmentRule {
    text: String,
    whole: Regex,
}

/// An invalid regular expression.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("'{text}' is not a valid pattern: {reason}")]
pub struct BadPattern {
    text: String,
    reason: String,
}

impl EnvironmentRule {
    /// Creates a rule from a regular expression.
    ///
    /// # Errors
    ///
    /// Fails if the pattern is invalid.
    pub fn new(pattern: &str) -> Result<Self, BadPattern> {
        let whole = Regex::new(&format!("^(?:{pattern})$")).map_err(|error| BadPattern {
            text: pattern.to_owned(),
            reason: error.to_string(),
        })?;
        Ok(Self {
            text: pattern.to_owned(),
            whole,
        })
    }

    /// Checks an environment.
    ///
    /// # Errors
    ///
    /// Fails if the environment does not match.
    pub fn check(&self, environment: &str) -> Result<(), Invalid> {
        if self.whole.is_match(environment) {
            return Ok(());
        }
        let (pattern, added) = (&self.text, regex_lite::escape(environment));
        Err(Invalid::lifted_by(
            "allowed_job_environments",
            format!("{pattern}|{added}"),
            format!("Job environment {environment} doesn't match: {pattern}"),
        ))
    }
}

impl Default for EnvironmentRule {
    fn default() -> Self {
        Self::new(DEFAULT).expect("the default pattern is valid")
    }
}
