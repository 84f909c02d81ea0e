//! Validation of job key components.

use thiserror::Error;

/// An invalid job key component.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("'{text}' is not a valid {what}: 1 to 255 letters, digits, '_', '-' or '.'")]
pub struct IdentifierError {
    what: &'static str,
    text: String,
}

/// Whether `text` is 1 to 255 ASCII letters, digits, `_`, `-` or `.`.
pub fn is_identifier(text: &str) -> bool {
    let is_valid = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'-' | b'.');
    (1..=255).contains(&text.len()) && text.bytes().all(is_valid)
}

/// Validates a job key component, which `what` names.
///
/// # Errors
///
/// Fails if `text` is not an identifier. The error contains a truncated copy of it.
pub(crate) fn check_identifier(what: &'static str, text: &str) -> Result<(), IdentifierError> {
    if is_identifier(text) {
        return Ok(());
    }
    Err(IdentifierError {
        what,
        text: text.chars().take(80).collect(),
    })
}
