//! `aurora secret`.

use crate::args::default_file::is_file;
use crate::args::{SecretImport, SecretList, SecretRemove, SecretSet, SecretVerb};
use crate::defaults::DEFAULT_ENVIRONMENT;
use crate::exit::{CommandError, Exit, Outcome};
use crate::names::default_cluster;
use crate::session::Session;
use crate::transport::scheduler::Retry;
use crate::{convert, secret_input};
use aurora_base::address::resolves_to_local_host;
use aurora_base::format;
use aurora_model::is_identifier;
use aurora_thrift::api::{
    JobKey, ListSecrets, ListSecretsResult, RemoveSecret, SecretKey, SecretSummary, SecretText,
    SetSecret, SetSecretResult,
};
use aurora_thrift::service::{NoArguments, Request};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::{self, IsTerminal};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use ureq::http::Uri;

pub(crate) fn run(session: &mut Session<'_, '_>, verb: &SecretVerb) -> Outcome {
    match verb {
        SecretVerb::Set(args) => set(session, args),
        SecretVerb::Import(args) => import(session, args),
        SecretVerb::List(args) => list(session, args),
        SecretVerb::Remove(args) => remove(session, args),
    }
}

/// Completes `[[CLUSTER/]ROLE/ENV]` with the defaults. Returns the cluster and a key without a name.
fn parse_scope(
    session: &mut Session<'_, '_>,
    parts: &[&str],
    option: Option<&str>,
) -> Outcome<(String, SecretKey)> {
    let environment = environment(parts.last().copied(), option)?.unwrap_or(DEFAULT_ENVIRONMENT);
    let cluster = match parts {
        [cluster, _, _] => (*cluster).to_owned(),
        _ => default_cluster(session)?,
    };
    let role = match parts {
        [.., role, _] => (*role).to_owned(),
        _ => session.default_role(&cluster)?,
    };
    let key = SecretKey {
        role: Some(role),
        environment: Some(environment.to_owned()),
        name: None,
    };
    Ok((cluster, key))
}

fn is_scope(parts: &[&str]) -> bool {
    matches!(parts, [role, environment] | [_, role, environment] if is_identifier(role) && is_identifier(environment))
}

/// Combines the environment of an argument with `--environment`.
fn environment<'a>(named: Option<&'a str>, option: Option<&'a str>) -> Outcome<Option<&'a str>> {
    match (named, option) {
        (Some(named), Some(option)) if named != option => Err(CommandError::usage(format!(
            "The argument names the environment '{named}', but --environment is '{option}'. Omit one of them."
        ))),
        _ => Ok(named.or(option)),
    }
}

/// Parses `[[CLUSTER/]ROLE/ENV/]NAME`.
fn parse_key(
    session: &mut Session<'_, '_>,
    text: &str,
    environment: Option<&str>,
) -> Outcome<(String, SecretKey)> {
    match text.split('/').collect::<Vec<_>>().split_last() {
        Some((name, scope)) if is_identifier(name) && (scope.is_empty() || is_scope(scope)) => {
            let (cluster, mut key) = parse_scope(session, scope, environment)?;
            key.name = Some((*name).to_owned());
            Ok((cluster, key))
        }
        // Do not echo the argument: it may well be `NAME=VALUE`.
        _ => Err(CommandError::usage(
            "Specify the secret as NAME, ROLE/ENV/NAME or CLUSTER/ROLE/ENV/NAME, using letters, digits, '_', '-' \
             and '.'.",
        )),
    }
}

fn full_name(cluster: &str, key: Option<&SecretKey>) -> String {
    let parts = key
        .into_iter()
        .flat_map(|it| [&it.role, &it.environment, &it.name]);
    parts
        .flatten()
        .fold(cluster.to_owned(), |name, part| format!("{name}/{part}"))
}

fn set(session: &mut Session<'_, '_>, args: &SecretSet) -> Outcome {
    if !args.value.is_empty() || args.key.contains('=') {
        return Err(CommandError::usage(
            "The value is read from stdin, because other users can see a command line: aurora secret set SECRET < FILE",
        ));
    }
    let (cluster, key) = parse_key(session, &args.key, args.environment.as_deref())?;
    let name = full_name(&cluster, Some(&key));
    warn_if_unencrypted(session, &cluster)?;
    let value = if args.empty {
        SecretText(String::new())
    } else {
        read_value(session, &cluster, &key)?
    };
    // `CLUSTER/ROLE/ENV` without a name has the form of `ROLE/ENV/NAME`.
    if let [first, _, _] = args.key.split('/').collect::<Vec<_>>()[..]
        && session.cluster(first).is_ok()
        && !session
            .default_role(&cluster)
            .is_ok_and(|role| role == first)
    {
        let scope = &args.key;
        if value.0.contains('\n')
            && aurora_env_file::parse(&value.0).is_ok_and(|it| !it.variables.is_empty())
        {
            return Err(CommandError::usage(format!(
                "The input is a .env file, and '{first}' is a cluster. Store its variables with \"aurora secret \
                 import {scope}\", or the whole file for the role '{first}' with \"aurora secret set {name}\"."
            )));
        }
        session.ctx.warn(&format!(
            "'{first}' is used as the role. For the cluster '{first}', write {scope}/NAME."
        ));
    }
    let json = store(
        session,
        &cluster,
        key,
        value,
        &format!("Cannot set secret {name}:"),
    )?;
    if session.ctx.json {
        session.ctx.print_pretty(&json);
    }
    print_restart_commands(session, &[json]);
    Ok(Exit::Ok)
}

fn read_value(
    session: &mut Session<'_, '_>,
    cluster: &str,
    key: &SecretKey,
) -> Outcome<SecretText> {
    // Another project may use the same name, such as `db`, and a replaced value cannot be read back.
    if io::stdin().is_terminal() {
        let used = stored_names(session, cluster, key, false).unwrap_or_default();
        if key.name.iter().any(|it| used.contains(it)) {
            session.ctx.warn(
                "Jobs already use this secret, and get the new value with their next deploy. For another project, \
                 press Ctrl-C and choose another name.",
            );
        }
    }
    let name = full_name(cluster, Some(key));
    let value = secret_input::read_or_empty(session.ctx, &name)?;
    // A failed command in a pipe, or `echo` with an unset variable, gives the same input as an empty value.
    if value.0.is_empty() {
        return Err(CommandError::parameter(format!(
            "The input is empty, so nothing was changed. To store an empty value, run: aurora secret set --empty {name}"
        )));
    }
    warn_if_readable(session, "-");
    Ok(value)
}

fn import(session: &mut Session<'_, '_>, args: &SecretImport) -> Outcome {
    let usage = || {
        CommandError::usage(
            "Specify a .env file, or redirect it to stdin: aurora secret import [[CLUSTER/]ROLE/ENV] [FILE]",
        )
    };
    let first = Vec::from_iter(args.words.iter().take(1).flat_map(|it| it.split('/')));
    let has_scope = is_scope(&first) && !["", ".", ".."].contains(&first[0]);
    let (scope, path) = match args.words.as_slice() {
        [] => (&[][..], "-"),
        [word] if has_scope && !is_file(word) => (&first[..], "-"),
        [path] => (&[][..], path.as_str()),
        [_, path] if has_scope => (&first[..], path.as_str()),
        _ => return Err(usage()),
    };
    // An argument that is `NAME=VALUE` must not appear in an error.
    let has_value = args.words.iter().any(|it| it.contains('=') && !is_file(it));
    if has_value || path == "-" && io::stdin().is_terminal() {
        return Err(usage());
    }
    let place = if path == "-" { "stdin" } else { path };
    let invalid = |reason: &str| {
        CommandError::parameter(format!(
            "Cannot import {place}: {reason}\nNothing was changed."
        ))
    };
    let file = read_variables(path, args.prefix.as_deref()).map_err(|reason| invalid(&reason))?;
    let (cluster, scope) = parse_scope(session, scope, args.environment.as_deref())?;
    warn_if_unencrypted(session, &cluster)?;
    if !args.replace {
        let taken = conflicts(
            session,
            &cluster,
            &scope,
            &file.variables,
            args.prefix.is_some(),
        )?;
        // Another project may use the same name, such as DATABASE_URL, and a replaced value cannot be read back.
        if !taken.is_empty() {
            let finding = match args.prefix {
                Some(_) => "there are already other values for",
                None => "jobs already use",
            };
            return Err(invalid(&format!(
                "{finding} {}; \"aurora secret list\" shows them. Pass --replace to change their values, or \
                 --prefix NAME- for another project.",
                taken.join(", ")
            )));
        }
    }
    warn_if_readable(session, path);
    for warning in &file.warnings {
        session.ctx.warn(&format!("{place}: {warning}"));
    }
    let mut stored = Vec::new();
    for variable in file.variables {
        let key = SecretKey {
            name: Some(variable.name),
            ..scope.clone()
        };
        let heading = format!("Cannot import {place} from line {} on:", variable.line);
        stored.push(store(session, &cluster, key, variable.value, &heading)?);
        session.ctx.report("secrets", stored.clone());
    }
    print_restart_commands(session, &stored);
    Ok(Exit::Ok)
}

/// Warns if every user of this host can read the file at `path`. For `-`, checks the file that stdin reads from.
fn warn_if_readable(session: &mut Session<'_, '_>, path: &str) {
    let path = if path == "-" { "/proc/self/fd/0" } else { path };
    let Ok(real) = std::fs::canonicalize(path) else {
        return;
    };
    let permits = |path: &Path, bit: u32| path.metadata().is_ok_and(|it| it.mode() & bit != 0);
    let is_reachable = real.ancestors().skip(1).all(|it| permits(it, 0o001));
    if real.is_file() && permits(&real, 0o004) && is_reachable {
        session.ctx.warn(&format!(
            "Every user of this host can read {}. Protect it with chmod 600, or delete it.",
            real.display()
        ));
    }
}

/// Reads a `.env` file, and gives each variable the name of its secret.
fn read_variables(path: &str, prefix: Option<&str>) -> Result<aurora_env_file::EnvFile, String> {
    let mut file = secret_input::read_env_file(path)?;
    if file.variables.is_empty() {
        return Err("it has no line of the form NAME=VALUE".to_owned());
    }
    for variable in &mut file.variables {
        variable.name.insert_str(0, prefix.unwrap_or_default());
        if !is_identifier(&variable.name) {
            return Err(
                "with --prefix, each name must be at most 255 letters, digits, '_', '-' and '.'"
                    .to_owned(),
            );
        }
    }
    Ok(file)
}

/// Returns the names of the variables that would change a secret that a job uses. With a prefix, unused secrets also
/// conflict: two projects with the same name may both import secrets before either is deployed.
fn conflicts(
    session: &mut Session<'_, '_>,
    cluster: &str,
    scope: &SecretKey,
    variables: &[aurora_env_file::Variable],
    has_prefix: bool,
) -> Outcome<Vec<String>> {
    let used = stored_names(session, cluster, scope, has_prefix)?;
    let mut names = Vec::new();
    for variable in variables.iter().filter(|it| used.contains(&it.name)) {
        let request = Request::SetSecret(Box::new(SetSecret {
            key: Some(SecretKey {
                name: Some(variable.name.clone()),
                ..scope.clone()
            }),
            value: None,
            dry_run_value: Some(variable.value.clone()),
        }));
        let result = session.call(cluster, &request, Retry::Always)?.result;
        let result: Option<SetSecretResult> = result.and_then(|it| it.try_into().ok());
        // A scheduler without dry runs rejects the missing `value`. Assume then that the secret would change.
        if result.is_none_or(|it| it.is_changed) {
            names.push(variable.name.clone());
        }
    }
    Ok(names)
}

/// Returns the names of the secrets of a role and environment. Omits unused secrets unless `includes_unused` is set.
fn stored_names(
    session: &mut Session<'_, '_>,
    cluster: &str,
    scope: &SecretKey,
    includes_unused: bool,
) -> Outcome<Vec<String>> {
    let (role, environment) = (scope.role.clone(), scope.environment.clone());
    let request = Request::ListSecrets(Box::new(ListSecrets { role, environment }));
    let ListSecretsResult { secrets } = session.query(cluster, &request)?.unwrap_or_default();
    let wanted = secrets
        .into_iter()
        .filter(|it| includes_unused || !it.jobs.is_empty());
    Ok(wanted.filter_map(|it| it.key?.name).collect())
}

fn warn_if_unencrypted(session: &mut Session<'_, '_>, cluster: &str) -> Outcome<()> {
    // Locate the leader, which may be on a different host than the configured scheduler.
    let probe = Request::GetTierConfigs(Box::new(NoArguments));
    session.call(cluster, &probe, Retry::Always)?;
    if let Some(host) = session.last_url(cluster).and_then(unencrypted_host) {
        let text = format!(
            "The value is sent to {host} without TLS. Use https://, or run this command on that host."
        );
        session.ctx.warn(&text);
    }
    Ok(())
}

/// Stores a value and returns the result as JSON. Without `--json`, it also prints the result.
fn store(
    session: &mut Session<'_, '_>,
    cluster: &str,
    key: SecretKey,
    value: SecretText,
    heading: &str,
) -> Outcome<Value> {
    let name = full_name(cluster, Some(&key));
    let request = Request::SetSecret(Box::new(SetSecret {
        key: Some(key),
        value: Some(value),
        dry_run_value: None,
    }));
    let result = session.call_ok(cluster, &request, Retry::ById, heading)?;
    let result: Option<SetSecretResult> = result.and_then(|it| it.try_into().ok());
    let result = result.ok_or_else(|| CommandError::missing("secret"))?;
    let secret = result.secret.unwrap_or_default();
    let mut json = to_json(cluster, &secret);
    json["changed"] = result.is_changed.into();
    if session.ctx.json {
        return Ok(json);
    }
    let state = if result.is_changed {
        "is now at"
    } else {
        "is unchanged at"
    };
    session.ctx.print(&format!(
        "Secret {name} {state} version {}.",
        secret.version
    ));
    Ok(json)
}

/// Prints one command for each job that has an earlier value of one of the `stored` secrets.
fn print_restart_commands(session: &mut Session<'_, '_>, stored: &[Value]) {
    let lists = stored
        .iter()
        .filter_map(|it| it["outdated_jobs"].as_array());
    let jobs = BTreeSet::from_iter(lists.flatten().filter_map(Value::as_str));
    if jobs.is_empty() || session.ctx.json {
        return;
    }
    session
        .ctx
        .print("Jobs keep their values until you deploy them, or run:");
    for job in jobs {
        session
            .ctx
            .print(&format!("  aurora restart --new-secrets {job}"));
    }
}

/// Returns the host of a URL if requests to it cross the network unencrypted.
fn unencrypted_host(url: &str) -> Option<String> {
    let uri: Uri = url.parse().ok()?;
    let host = uri.host()?;
    (uri.scheme_str() != Some("https") && !resolves_to_local_host(host)).then(|| host.to_owned())
}

fn remove(session: &mut Session<'_, '_>, args: &SecretRemove) -> Outcome {
    let (cluster, key) = parse_key(session, &args.key, args.environment.as_deref())?;
    let name = full_name(&cluster, Some(&key));
    let request = Request::RemoveSecret(Box::new(RemoveSecret { key: Some(key) }));
    let heading = format!("Cannot remove secret {name}:");
    session
        .call_ok(&cluster, &request, Retry::ById, &heading)
        .map_err(|it| {
            it.advise(
                Exit::Api,
                "'aurora secret list' shows the secrets and their jobs.",
            )
        })?;
    session.ctx.print(&format!("Removed secret {name}."));
    session.ctx.report("secret", name);
    Ok(Exit::Ok)
}

fn list(session: &mut Session<'_, '_>, args: &SecretList) -> Outcome {
    let scope = args.scope.as_deref().unwrap_or_default();
    let mut parts: Vec<String> = scope.split_terminator('/').map(str::to_owned).collect();
    let is_cluster = |first: &String| parts.len() == 3 || session.cluster_names().contains(first);
    let cluster = if parts.first().is_some_and(is_cluster) {
        parts.remove(0)
    } else {
        default_cluster(session)?
    };
    if parts.len() > 2 || !parts.iter().all(|it| is_identifier(it)) {
        return Err(CommandError::usage(format!(
            "'{scope}' is neither CLUSTER[/ROLE[/ENV]] nor ROLE[/ENV]."
        )));
    }
    let request = Request::ListSecrets(Box::new(ListSecrets {
        role: parts.first().cloned(),
        environment: environment(
            parts.get(1).map(String::as_str),
            args.environment.as_deref(),
        )?
        .map(str::to_owned),
    }));
    let ListSecretsResult { secrets } = session.query(&cluster, &request)?.unwrap_or_default();
    if session.ctx.json {
        let all: Value = secrets.iter().map(|it| to_json(&cluster, it)).collect();
        session.ctx.print_pretty(&all);
    } else if secrets.is_empty() {
        session.ctx.print("No secrets.");
    } else {
        let lines = table(&cluster, &secrets, &session.ctx.settings.zone);
        session.ctx.print_lines(lines);
    }
    Ok(Exit::Ok)
}

fn table(cluster: &str, secrets: &[SecretSummary], zone: &jiff::tz::TimeZone) -> Vec<String> {
    let mut rows = vec![["SECRET", "VERSION", "UPDATED", "BY", "USED BY"].map(str::to_owned)];
    let mut unreadable = Vec::new();
    for secret in secrets {
        let name = full_name(cluster, secret.key.as_ref());
        let mut version = secret.version.to_string();
        if !secret.is_readable {
            version.push_str(" (unreadable)");
            unreadable.push(format!("  aurora secret set {name}"));
        }
        let job = |key: &JobKey| {
            let is_outdated = secret.outdated_jobs.contains(key);
            job_name(key) + if is_outdated { " (outdated)" } else { "" }
        };
        let updated = updated(secret).to_zoned_datetime(zone.clone());
        rows.push([
            name,
            version,
            updated.strftime("%Y-%m-%d %H:%M:%S").to_string(),
            secret.user.clone().unwrap_or_default(),
            secret.jobs.iter().map(job).collect::<Vec<_>>().join(", "),
        ]);
    }
    let mut lines = format::table(&rows);
    if !unreadable.is_empty() {
        lines.push(String::new());
        lines.push(
            "These were encrypted with another replica.key. Restore that key, or set them again:"
                .to_owned(),
        );
        lines.append(&mut unreadable);
    }
    lines
}

fn job_name(key: &JobKey) -> String {
    key.name.clone().unwrap_or_default()
}

fn updated(secret: &SecretSummary) -> jiff::Timestamp {
    jiff::Timestamp::from_millisecond(secret.updated_ms).unwrap_or_default()
}

fn to_json(cluster: &str, secret: &SecretSummary) -> Value {
    let jobs = |keys: &[JobKey]| -> Vec<String> {
        let keys = keys.iter().filter_map(convert::model_key);
        keys.map(|key| format!("{cluster}/{key}")).collect()
    };
    json!({
        "secret": full_name(cluster, secret.key.as_ref()),
        "version": secret.version,
        "updated": updated(secret).to_string(),
        "user": secret.user,
        "readable": secret.is_readable,
        "jobs": jobs(&secret.jobs),
        "outdated_jobs": jobs(&secret.outdated_jobs),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_http_to_another_host_is_unencrypted() {
        assert_eq!(
            unencrypted_host("http://192.0.2.1:8081/api").unwrap(),
            "192.0.2.1"
        );
        assert_eq!(unencrypted_host("https://192.0.2.1:8081/api"), None);
        assert_eq!(unencrypted_host("http://127.0.0.1:8081/api"), None);
    }
}
