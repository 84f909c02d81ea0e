//! Secrets in values and files: `{{secret[NAME]}}` and `Secret(name, file=...)`.
//!
//! The executor fills in the references to a job's named secrets, and no others. An escaped reference therefore keeps
//! its escape in the request exactly if the job also uses that secret.

use super::convert::{items, text};
use super::node::ValidationError;
use super::render::UnboundRef;
use aurora_base::template;
use aurora_model::{RuntimeConfig, SecretFile, SecretRef};
use serde_json::Value;
use std::collections::BTreeSet;

pub(super) const MISPLACED: &str = "is allowed only in the values of `env` and in Files(..., render=True), because \
    other users can read command lines and job settings; let the program read a variable or a file";

/// Whether a field is a string in the `env` of a job or its build.
pub(super) fn is_allowed_in(field: &str) -> bool {
    let in_build = field.strip_prefix(".build");
    let field = in_build.map_or(field, |it| it.trim_start_matches(|it| it != '.'));
    // A variable's name has the same field path as its value. The last test rejects a secret in the name.
    field.starts_with(".env[") && field.ends_with(']') && !field.contains("{{secret[")
}

/// Removes the escapes of a field, except those that [`convert`] decides on.
pub(super) fn unescape(field: &str, text: &str) -> String {
    unescape_if(text, |it| !(is_allowed_in(field) && is_escaped_secret(it)))
}

fn is_escaped_secret(token: &str) -> bool {
    token.trim_start_matches('&').starts_with("secret[")
}

fn unescape_if(text: &str, is_selected: impl Fn(&str) -> bool) -> String {
    let unescape = |part: &str| match part.strip_suffix("}}").and_then(|it| it.rsplit_once("{{")) {
        Some((_, token)) if is_selected(token) => template::unescape(part),
        _ => part.to_owned(),
    };
    text.split_inclusive("}}").map(unescape).collect()
}

pub(super) fn reference(name: &str) -> String {
    format!("{{{{secret[{name}]}}}}")
}

/// Adds the variables of a job and its build, and all secrets except those of templates.
pub(super) fn convert(
    job: &Value,
    open: &[UnboundRef],
    config: &mut RuntimeConfig,
) -> Result<(), ValidationError> {
    let name = |secret: &Value| text(&secret["name"]).unwrap_or_default();
    let current = |name| SecretRef { name, version: 0 };
    let referenced = open.iter().filter_map(|it| it.reference.secret());
    let mut named: BTreeSet<String> = referenced.map(str::to_owned).collect();
    for (variable, value) in job["env"].as_object().into_iter().flatten() {
        if let Some(value) = text(value) {
            config.env.insert(variable.clone(), value);
        } else if let Some(file) = secret_file(value, Some(variable)) {
            config.secret_files.push(file);
        } else {
            config
                .secrets
                .insert(variable.clone(), current(name(value)));
        }
    }
    for (at, item) in items(&job["files"])
        .enumerate()
        .filter(|it| it.1.get("name").is_some())
    {
        let message = format!("needs a path: write Secret('{}', file='PATH')", name(item));
        let missing = || ValidationError::new(format!(".files[{at}]"), message);
        config
            .secret_files
            .push(secret_file(item, None).ok_or_else(missing)?);
    }
    named.extend(config.secret_files.iter().map(|it| it.name.clone()));
    reject_file(&job["notify"]["url"], ".notify.url")?;
    let mut builds = Vec::from_iter(config.build.iter_mut().chain(&mut config.build_steps));
    for (build, given) in builds.iter_mut().zip(crate::jobfile::build_steps(job)) {
        for (variable, value) in given["env"].as_object().into_iter().flatten() {
            reject_file(value, &format!(".build.env[{variable}]"))?;
            named.extend(text(&value["name"]));
            let value = text(value).unwrap_or_else(|| reference(&name(value)));
            build.env.insert(variable.clone(), value);
        }
    }
    let of_builds = builds.into_iter().flat_map(|it| it.env.values_mut());
    let kept: BTreeSet<_> = named.iter().map(|it| format!("&secret[{it}]")).collect();
    for value in config.env.values_mut().chain(of_builds) {
        *value = unescape_if(value, |it| is_escaped_secret(it) && !kept.contains(it));
    }
    config.named_secrets = named.into_iter().map(current).collect();
    Ok(())
}

fn secret_file(secret: &Value, variable: Option<&String>) -> Option<SecretFile> {
    Some(SecretFile {
        name: text(&secret["name"])?,
        path: secret["file"].as_str()?.trim_start_matches("./").to_owned(),
        variable: variable.cloned(),
    })
}

fn reject_file(secret: &Value, field: &str) -> Result<(), ValidationError> {
    if secret.get("file").is_none() {
        return Ok(());
    }
    let message = "applies only in the job's `env` and `files`; remove it to use the value";
    Err(ValidationError::new(format!("{field}.file"), message))
}

#[cfg(test)]
mod tests {
    use crate::jobfile::{self, LoadRequest, LoadedJob, Loader, templates};
    use aurora_thrift::convert::runtime_config;

    fn load(fields: &str) -> Result<LoadedJob, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        let job = "Job(cluster='c', role='r', environment='devel', name='n', image='i')";
        std::fs::write(&file, format!("jobs = [{job}({fields})]")).unwrap();
        let request = LoadRequest {
            file: file.path().to_owned(),
            bindings: vec![("secret[bound]".to_owned(), "old".to_owned())],
            select: None,
            read_json: false,
            user: "me".to_owned(),
        };
        let loaded = jobfile::load(&request, &mut Loader::default());
        Ok(loaded.map_err(|it| it.to_string())?.jobs.remove(0))
    }

    #[test]
    fn escapes_stay_only_for_secrets_that_the_job_uses() {
        let fields = "env={'A': '{{secret[bound]}} {{&secret[a]}} {{&&secret[a]}} {{&secret[b]}}'}, \
            build=Build(command='c', output=['./o/'], env={'B': Secret('b')})";
        let task = load(fields).unwrap().config.task_config.unwrap();
        let runtime = runtime_config(task.runtime.as_ref()).unwrap();
        assert_eq!(
            runtime.env["A"],
            "old {{secret[a]}} {{&secret[a]}} {{&secret[b]}}"
        );
        assert!(runtime.secret_refs().map(|it| &it.name).eq(["b"]));
        let build = &runtime.build_steps[0];
        assert_eq!(
            (&*build.env["B"], &*build.outputs[0]),
            ("{{secret[b]}}", "o")
        );
    }

    #[test]
    fn secrets_are_rejected_in_other_fields() {
        for fields in [
            "command=[X]",
            "command=X",
            "contact=X",
            "env={X: 'a'}",
            "env={'A': Secret(X)}",
            "task=SimpleTask('a', X)",
            "build=Build(command=X, output=['o'])",
        ] {
            let error = load(&fields.replace('X', "'{{secret[a]}}'")).unwrap_err();
            assert!(error.contains(super::MISPLACED), "{error}");
        }
    }

    #[test]
    fn templates_use_ports_and_only_declared_data() {
        let mut job = load("files=[Files('f', render=True)], expose=[Expose('http', 80)]").unwrap();
        assert!(job.source.passed_ports.is_empty());
        templates::scan(
            &mut job,
            "f",
            b"\xff{{thermos.ports[http]}} {{ x }} {{&data[a]}}",
        )
        .unwrap();
        assert!(job.source.passed_ports.contains("http"));
        assert!(templates::scan(&mut job, "f", b"{{data[a]}}").is_err());
    }
}
