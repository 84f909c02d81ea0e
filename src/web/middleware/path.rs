//! Percent-decoding of path segments and query parameters.

use super::state::Shared;
use aurora_base::percent;
pub use aurora_base::percent::encode;
use aurora_model::JobKey;
use tide::{Request, StatusCode};

/// Returns the decoded path parameter `name`.
///
/// # Errors
///
/// Status 400 if the decoded value is not UTF-8.
pub fn parameter(request: &Request<Shared>, name: &str) -> tide::Result<String> {
    let raw = request.param(name)?;
    decode(raw).ok_or_else(|| {
        tide::Error::from_str(
            StatusCode::BadRequest,
            "malformed percent-encoding in the path",
        )
    })
}

/// Returns the decoded first value of a query parameter, or `None` if it is absent or malformed.
pub fn query(request: &Request<Shared>, name: &str) -> Option<String> {
    form(request.url().query()?, name)
}

/// Returns the decoded first value of `name` in a form or query.
pub fn form(text: &str, name: &str) -> Option<String> {
    let (_, value) = percent::decode_pairs(text).find(|(key, _)| key.as_deref() == Some(name))?;
    value.filter(|it| !it.contains(char::is_control))
}

/// Decodes a path segment; `None` if it is malformed or has control characters.
pub fn decode(text: &str) -> Option<String> {
    percent::decode(text).filter(|it| !it.contains(char::is_control))
}

pub fn job_key(request: &Request<Shared>) -> tide::Result<Option<JobKey>> {
    let part = |name| parameter(request, name);
    Ok(JobKey::new(&part("role")?, &part("environment")?, &part("job")?).ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_rejected() {
        assert_eq!(decode("www%2Fdata").as_deref(), Some("www/data"));
        for bad in ["%00", "%0a"] {
            assert_eq!(decode(bad), None, "{bad}");
            assert_eq!(form(&format!("a={bad}"), "a"), None, "{bad}");
        }
    }

    #[test]
    fn form_returns_first_value() {
        let form_text = "logger=root&level=DEBUG&level=OFF&x";
        assert_eq!(form(form_text, "level").as_deref(), Some("DEBUG"));
        assert_eq!(form(form_text, "x").as_deref(), Some(""));
        assert_eq!(form(form_text, "y"), None);
    }
}
