//! Finds the references in the files of `Files(render=True)`. The executor fills them in.

use super::convert::items;
use super::refs::Ref;
use super::{ports, secrets};
use crate::jobfile::LoadedJob;
use aurora_base::template;
use aurora_thrift::api::{Resource, RuntimeConfig, SecretVariable};

/// Adds the secrets and ports that the template `name` uses to the job's configuration.
///
/// # Errors
///
/// The template refers to a data directory that the job does not have.
pub(crate) fn scan(job: &mut LoadedJob, name: &str, content: &[u8]) -> Result<(), String> {
    let visit = |token: &str| {
        // Anything else is text, such as a template for another program.
        let Ok(reference) = Ref::parse(token) else {
            return Ok(None);
        };
        if let Some(port) = reference.port() {
            add_port(job, port)?;
        } else if let Some(secret) = reference.secret() {
            let task = job.config.task_config.get_or_insert_default();
            add_secret(task.runtime.get_or_insert_default(), secret);
        } else if let Some(data) = reference.data()
            && !items(&job.job["data"]).any(|it| it["name"] == data)
        {
            return Err(format!(
                "{name}: {{{{{token}}}}} has no value; add Data('{data}') to the job's `data`, or write \
                 {{{{&{token}}}}} for literal braces"
            ));
        }
        Ok(None)
    };
    template::replace(&String::from_utf8_lossy(content), visit).map(drop)
}

fn add_port(job: &mut LoadedJob, name: &str) -> Result<(), String> {
    let aliases = ports::resolved(&job.job["announce"]["portmap"])?;
    let resources = &mut job.config.task_config.get_or_insert_default().resources;
    for name in ports::requested(&[name.to_owned()].into(), &aliases) {
        job.source.passed_ports.insert(name.clone());
        let is_before = |it: &Resource| !matches!(it, Resource::NamedPort(port) if *port >= name);
        let at = resources.partition_point(is_before);
        let port = Resource::NamedPort(name);
        if !resources.contains(&port) {
            resources.insert(at, port);
        }
    }
    Ok(())
}

fn add_secret(runtime: &mut RuntimeConfig, name: &str) {
    let named = &mut runtime.named_secrets.get_or_insert_default().secrets;
    let Err(at) = named.binary_search_by(|it| it.name.as_deref().cmp(&Some(name))) else {
        return;
    };
    let secret = SecretVariable {
        name: Some(name.to_owned()),
        ..SecretVariable::default()
    };
    named.insert(at, secret);
    // No variable uses this secret, so whatever looks like a reference to it was escaped.
    let literal = secrets::reference(name);
    let escape =
        |value: &mut String| *value = value.replace(&literal, &literal.replace("{{", "{{&"));
    runtime.env.values_mut().for_each(escape);
    runtime
        .builds_mut()
        .flat_map(|it| it.env.values_mut())
        .for_each(escape);
}
