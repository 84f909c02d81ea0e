//! Remedies for the fields and notations of other tools. `loader/hints.py` explains the table.

use super::convert::{items, text};
use super::image::has_image;
use super::node::ValidationError;
use crate::jobfile::build_steps;
use serde_json::Value;

/// Returns what to write instead of an unknown attribute of a struct.
pub(super) fn of_field(schema: &str, name: &str) -> Option<String> {
    let table: Value = serde_json::from_str(include_str!("../../loader/equivalents.json")).ok()?;
    let normalize = |word: &str| word.replace(['_', '-'], "").to_lowercase();
    let wanted = normalize(name);
    let mut rows = table[schema].as_object()?.iter();
    let (_, remedy) = rows.find(|(words, _)| words.split(' ').any(|it| normalize(it) == wanted))?;
    remedy.as_str().map(str::to_owned)
}

/// Rejects values in the notation of other tools, none of which could work. Single values must already be in lists.
pub(super) fn check_notation(job: &Value) -> Result<(), ValidationError> {
    let texts = |name: &str| {
        let all = items(&job[name]).filter_map(Value::as_str);
        all.filter(|it| !it.contains("{{"))
    };
    for given in texts("expose") {
        if let [.., port, target] = Vec::from_iter(given.split(':'))[..]
            && let (Ok(port), Ok(target)) = (port.parse::<u16>(), target.parse::<u16>())
        {
            let message = format!(
                "instead of '{given}', write Expose('http', {port}, target={target}); add http=True for a web server, \
                 and public=True to accept connections from other machines"
            );
            return Err(ValidationError::new(".expose", message));
        }
    }
    for given in items(&job["expose"]).filter(|it| it["port"].is_null()) {
        if let Some(Ok(port)) = text(&given["name"]).map(|it| it.parse::<u16>()) {
            let message = format!(
                "the name comes before the port: write Expose('http', {port}), with http=True for a web server"
            );
            return Err(ValidationError::new(".expose", message));
        }
    }
    let millicores = job["cpu"].as_str().and_then(|it| it.strip_suffix('m'));
    if let Some(Ok(millicores)) = millicores.map(str::parse::<f64>) {
        let message = format!("expected a number of cores: write cpu={}", millicores / 1e3);
        return Err(ValidationError::new(".cpu", message));
    }
    if let Some(given) = texts("data").find(|it| it.contains([':', '/'])) {
        let message = format!(
            "expected a name, got '{given}'; {}",
            volume_remedy(job, given)
        );
        return Err(ValidationError::new(".data", message));
    }
    let is_context = |it: &Value| matches!(it["command"].as_str(), Some("." | "./" | "Dockerfile"));
    if build_steps(job).iter().any(is_context) {
        let remedy = of_field("Job", "dockerfile").unwrap_or_default();
        let message = format!("expected a shell command; {remedy}");
        return Err(ValidationError::new(".build", message));
    }
    Ok(())
}

/// Returns what to write instead of a volume in Compose's notation, `[SOURCE:]PATH[:MODE]`.
fn volume_remedy(job: &Value, given: &str) -> String {
    if !has_image(job) && !given.contains(':') && !given.starts_with(['/', '~']) {
        return format!("write Data('db', path='{given}') to keep that path");
    }
    if !has_image(job) {
        return "write data='db', and pass its path to the program as {{data[db]}}".to_owned();
    }
    let path = given.split(':').nth(1).unwrap_or(given);
    let data =
        format!("write Data('db', path='{path}') for a persistent directory that starts empty");
    match given.split_once(':') {
        Some((source, _)) if source.starts_with('.') => {
            format!("{data}, or files=Files('{source}', to='{path}') to upload your files")
        }
        _ => data,
    }
}
