//! Remedies for the fields and notations of other tools. `loader/hints.py` explains the table.

use super::convert::{items, text};
use super::edition::Edition;
use super::image::{has_image, runs_as_built};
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

/// Returns warnings for a rendered job that is probably meant differently. Its short form must not be expanded yet.
pub(super) fn warnings(job: &Value, edition: Edition) -> Vec<String> {
    let mut warnings = Vec::from_iter(port_warning(job));
    warnings.extend(expansion_warnings(job, edition));
    warnings.extend(super::cron::upload_warning(job));
    warnings.extend(super::database::warning(job));
    warnings.extend(super::file_server::warning(job));
    let (is_service, is_cron) = (job["service"] == true, !job["cron_schedule"].is_null());
    if is_service && is_cron {
        warnings.push(
            "has a cron_schedule, but a Service runs all the time. Write Job instead.".to_owned(),
        );
    }
    if !is_service && !is_cron && !job["expose"][0].is_null() && job["timeout_secs"].is_null() {
        let warning = "exposes a port, but a Job runs once, and a deploy waits for it to exit. For a server, write \
                       Service instead of Job; otherwise set timeout_secs.";
        warnings.push(warning.to_owned());
    }
    // `env=['A=1', 'B=2']` is read as the name 'A=1' with the value 'B=2', which the scheduler then rejects.
    let mut names = job["env"].as_object().into_iter().flat_map(|it| it.keys());
    if names.any(|it| it.contains('=')) {
        warnings.push("has '=' in a variable's name. Write env={'NAME': 'value'}.".to_owned());
    }
    for exposed in items(&job["expose"]) {
        if let Some(Ok(name)) = text(&exposed["name"]).map(|it| it.parse::<u16>()) {
            let port = &exposed["port"];
            warnings.push(format!(
                "exposes port {port} under the name '{name}'. To forward port {name} to {port}, write \
                 Expose('http', {name}, target={port})."
            ));
        }
    }
    warnings
}

/// Whether a command expands a variable that neither it nor its job sets. An image may set any variable.
fn reads_unset(job: &Value, command: &str, variable: &str) -> bool {
    if runs_as_built(job) || !job["env"][variable].is_null() {
        return false;
    }
    let words =
        Vec::from_iter(command.split(|it: char| !it.is_alphanumeric() && !"$_{}-".contains(it)));
    let uses = [format!("${variable}"), format!("${{{variable}}}")];
    uses.iter().any(|it| words.contains(&it.as_str())) && !words.contains(&variable)
}

/// Warns if a string `command` uses an unset `$PORT`, or seems to listen on the port that the forwarder holds.
fn port_warning(job: &Value) -> Option<String> {
    let (command, exposed) = (job["command"].as_str()?, &job["expose"][0]);
    if reads_unset(job, command, "port") {
        return Some("uses $port, which is empty. Write $PORT, in uppercase.".to_owned());
    }
    if reads_unset(job, command, "PORT") {
        let warning = "uses $PORT, which aurora sets only with expose. Without it, a server may open its default port \
                       to the network. Add expose=8000, or another port.";
        return Some(warning.to_owned());
    }
    let port = exposed["port"].as_u64()?.to_string();
    let is_fixed = command
        .split(|it: char| !it.is_ascii_digit())
        .any(|it| it == port);
    let is_assigned = command.contains("PORT") || command.contains("thermos.ports[");
    (is_fixed && !is_assigned && exposed["target"].is_null()).then(|| {
        format!(
            "becomes ready only if it listens on $PORT, to which port {port} is forwarded. Replace {port} with $PORT \
             in its command."
        )
    })
}

/// Whether text has `$NAME` or `${NAME}` at the start of a word. The `$` inside a password or hash is not one.
fn has_variable(text: &str) -> bool {
    let words = text.split([' ', ':', '/', '@', '=']);
    let mut names = words.filter_map(|it| it.strip_prefix("${").or(it.strip_prefix('$')));
    names.any(|it| it.starts_with(|first: char| first.is_ascii_uppercase()))
}

/// Warns about shell notation in values that no shell reads.
fn expansion_warnings(job: &Value, edition: Edition) -> Vec<String> {
    let mut warnings = Vec::new();
    for (name, value) in job["env"].as_object().into_iter().flatten() {
        if edition.warns_about_mistakes && value.as_str().is_some_and(has_variable) {
            // `export` needs a string command, so do not suggest it where that would replace the image's entrypoint.
            let export = if runs_as_built(job) && !job["command"].is_string() {
                String::new()
            } else {
                format!(" To expand it, start the command with 'export {name}=...;'.")
            };
            warnings.push(format!(
                "gets the $ in env['{name}'] literally.{export} For a value from your shell, write \
                 os.environ['NAME'], and for a secret, Secret('NAME')."
            ));
        }
    }
    let arguments = Vec::from_iter(items(&job["command"]).filter_map(Value::as_str));
    let is_line = matches!(arguments[..], [only] if only.contains(' '));
    let has_shell = !job["entrypoint"].is_null() || arguments.iter().any(|it| it.ends_with("sh"));
    if !has_shell && (is_line || arguments.into_iter().any(has_variable)) {
        let warning = "has a list as its command, which no shell splits or expands. Make each argument an item \
                       of the list, or write one string, which a shell runs instead of the image's entrypoint.";
        warnings.push(warning.to_owned());
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn templates_of_older_files_get_no_warning() {
        let template = json!({"env": {"FORMAT": "${LEVEL}"}});
        assert!(warnings(&template, Edition::FIRST).is_empty());
        let second = Edition::of(&json!(2)).unwrap();
        assert_eq!(warnings(&template, second).len(), 1);
    }
}
