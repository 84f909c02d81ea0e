//! Warns when an application starts to use another application's secret. Many projects have a `DATABASE_URL`. Also
//! warns about a secret that was imported for the application, but that no job uses.

use super::application::Application;
use super::current::versions;
use super::step::Step;
use crate::convert;
use crate::key::ClusterJob;
use crate::secret_input::{is_debug, is_reserved};
use crate::session::Session;
use aurora_thrift::api::{ListSecrets, ListSecretsResult, SecretSummary};
use aurora_thrift::service::Request;
use std::collections::{BTreeMap, BTreeSet};

/// Adds each warning to the first job that uses the secret.
pub(crate) fn add_secret_warnings(
    session: &mut Session<'_, '_>,
    application: &Application,
    steps: &mut [Step],
) {
    warn_about_unused(session, application, steps);
    let mut checked = BTreeSet::new();
    for step in steps.iter_mut().filter(|it| it.action.is_change()) {
        let mut names = secret_names(step);
        names.retain(|it| checked.insert((step.scope(), it.clone())));
        if names.is_empty() {
            continue;
        }
        let cluster = step.scope().0;
        let secrets = list_secrets(session, step);
        let mut by_owner: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for secret in &secrets {
            if let Some(name) = secret.key.as_ref().and_then(|it| it.name.as_ref())
                && names.contains(name)
                && let Some(owner) = other_application_using(session, &cluster, application, secret)
            {
                by_owner.entry(owner).or_default().push(name);
            }
        }
        for (owner, names) in by_owner {
            step.warnings.push(format!(
                "the job gets secrets that only the application '{owner}' has used so far: {}. Unless both need the \
                 same values, use other names, as with \"aurora secret import --prefix {}-\"",
                names.join(", "),
                application.name
            ));
        }
    }
}

/// Returns nothing on an error, because a deploy needs no permission to list secrets.
fn list_secrets(session: &mut Session<'_, '_>, step: &Step) -> Vec<SecretSummary> {
    let (cluster, role, environment) = step.scope();
    let request = Request::ListSecrets(Box::new(ListSecrets {
        role: Some(role),
        environment: Some(environment),
    }));
    let found = session.query::<ListSecretsResult>(&cluster, &request);
    found
        .ok()
        .flatten()
        .map(|it| it.secrets)
        .unwrap_or_default()
}

/// Warns about imported secrets that no job uses. Otherwise a password that is added to the env file after `aurora
/// init` would silently have no effect.
fn warn_about_unused(session: &mut Session<'_, '_>, application: &Application, steps: &mut [Step]) {
    let has_all_jobs = steps.len() >= application.jobs.len();
    let Some(first) = steps
        .first()
        .filter(|_| application.is_explicit && has_all_jobs)
    else {
        return;
    };
    let prefix = format!("{}-", application.name);
    let is_missing_variable = |name: &str| {
        let Some(variable) = name.strip_prefix(&prefix) else {
            return false;
        };
        // A lowercase part is the rest of another application's name, as in `shop-admin-KEY`.
        let is_variable = !variable.contains(char::is_lowercase);
        // The import also stores the variables that `aurora init` omits.
        let is_overridden = steps.iter().any(|it| it.runtime.env.contains_key(variable));
        is_variable && !is_reserved(variable) && (is_overridden || !is_debug(variable))
    };
    let is_wanted = |name: &str| {
        let mut wanted = steps.iter().flat_map(|it| it.runtime.secret_refs());
        wanted.any(|it| it.name == name)
    };
    let secrets = list_secrets(session, first)
        .into_iter()
        .filter(|it| it.jobs.is_empty());
    let names = secrets.filter_map(|it| it.key?.name);
    let unused = Vec::from_iter(names.filter(|it| is_missing_variable(it) && !is_wanted(it)));
    if let Some(name) = unused.first() {
        steps[0].warnings.push(format!(
            "no job gets these secrets of the application: {}. Set each in env, as in '{}': Secret('{name}'), in \
             place of any value there, or remove it with \"aurora secret remove\"",
            unused.join(", "),
            &name[prefix.len()..]
        ));
    }
}

fn secret_names(step: &Step) -> BTreeSet<String> {
    // Skip backup jobs: the applications of a role are meant to share a backup repository and its secret.
    if step.runtime.backup.is_some() {
        return BTreeSet::new();
    }
    let secrets = step.runtime.secret_refs();
    secrets.map(|it| it.name.clone()).collect()
}

/// Returns another application that uses the secret, unless `application` already uses the secret too.
fn other_application_using(
    session: &mut Session<'_, '_>,
    cluster: &str,
    application: &Application,
    secret: &SecretSummary,
) -> Option<String> {
    let jobs = Vec::from_iter(secret.jobs.iter().filter_map(convert::model_key));
    if jobs.iter().any(|it| application.jobs.contains(it)) {
        return None;
    }
    let mut owners = BTreeSet::new();
    for job in jobs {
        let cluster = cluster.to_owned();
        let found = versions(session, &ClusterJob { cluster, job });
        owners.extend(found.ok().flatten().and_then(|it| it.application?.name));
    }
    // A job that the file no longer has, such as a renamed job, still belongs to the application.
    if owners.contains(&application.name) {
        return None;
    }
    owners.pop_first()
}
