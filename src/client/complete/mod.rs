//! Completes names for shells: `aurora --complete WORD...` prints the candidates for the last word.

mod target;

use super::args::default_file;
use super::context::{Context, Settings, Time};
use super::defaults::DEFAULT_ENVIRONMENT;
use super::exit::{CommandError, Outcome};
use super::key::ClusterJob;
use super::names::{self, JobName};
use super::plan::current::{data_directories, job_of, versions};
use super::session::{Session, instance_of};
use super::transport::http::HttpTransport;
use super::transport::scheduler::Transport;
use crate::timeouts;
use aurora_base::clock::{Instant, Timestamp};
use aurora_base::rng::Rng;
use aurora_model::JobKey;
use aurora_thrift::api::{
    GetJobStatuses, GetJobsResult, JobKind, ListData, ListHosts, ListHostsResult, ListSecrets,
    ListSecretsResult,
};
use aurora_thrift::service::{GetJobs, Request};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::io;
use std::sync::mpsc::sync_channel;
use std::time::Duration;
use target::{Kind, Target};

/// The first argument that requests completions.
pub(crate) const WORD: &str = "--complete";
/// The candidate for which the shell substitutes file names.
const FILES: &str = ":files";

/// A clock whose `sleep` skips past every deadline, which disables retries.
struct NoWaitClock(Cell<Instant>);

impl Time for NoWaitClock {
    fn now(&self) -> Instant {
        self.0.get()
    }

    fn wall(&self) -> Timestamp {
        Timestamp(0)
    }

    fn sleep(&self, _duration: Duration) {
        self.0.set(self.0.get() + Duration::from_secs(86_400));
    }
}

/// Returns the completions of the last word. Those that need an unreachable scheduler are omitted.
pub(crate) fn words(line: &[String], settings: Settings) -> Vec<String> {
    // The daemons and tools have parsers of their own, and mostly take paths.
    if line.len() > 1 && line[0] != "admin" && super::args::reject_server_program(line).is_err() {
        return vec![FILES.to_owned()];
    }
    let Some(target) = Target::of(line) else {
        return Vec::new();
    };
    let kinds = target.kinds;
    let mut found = query(target, settings);
    // Bash inserts a candidate without quoting it.
    found.retain(|it| {
        it.chars()
            .all(|c| c.is_alphanumeric() || "-_./:".contains(c))
    });
    if kinds.contains(&Kind::File) || kinds.contains(&Kind::JobFile) && found.is_empty() {
        found.insert(FILES.to_owned());
    }
    Vec::from_iter(found)
}

fn query(target: Target, settings: Settings) -> BTreeSet<String> {
    let (sender, found) = sync_channel(1);
    std::thread::spawn(move || {
        let (mut out, mut err) = (io::sink(), io::sink());
        let time = NoWaitClock(Cell::new(Instant::from_nanos(0)));
        let mut context = Context::new(&mut out, &mut err, &time, settings);
        let connect = |uri: &str, settings: &Settings| -> Box<dyn Transport> {
            Box::new(HttpTransport::new(uri, settings))
        };
        if let Ok(mut session) = Session::start(&mut context, &connect, Rng::from_os()) {
            // Send each kind separately, so that cluster names are completed even if the scheduler does not respond.
            for kind in target.kinds {
                let mut names = names_of(&mut session, *kind, &target).unwrap_or_default();
                names.retain(|it| it.starts_with(&target.word));
                // The receiver is gone after a timeout.
                sender.send(names).ok();
            }
        }
    });
    std::iter::from_fn(|| found.recv_timeout(timeouts::SHELL_COMPLETION).ok())
        .flatten()
        .collect()
}

fn names_of(session: &mut Session<'_, '_>, kind: Kind, target: &Target) -> Outcome<Vec<String>> {
    let cluster = match target.given.get("cluster") {
        Some(name) => Ok(name.clone()),
        None => names::default_cluster(session),
    };
    let short_name = |job: &JobKey| {
        if target.word.contains('/') {
            job.to_string()
        } else {
            job.name().to_owned()
        }
    };
    let job = target
        .given
        .get("job")
        .and_then(|it| it.parse::<JobName>().ok());
    Ok(match kind {
        Kind::Cluster => session.cluster_names(),
        Kind::ClusterRole if target.word.contains('/') => {
            let cluster = target.word.split('/').next().unwrap_or_default();
            listed(session, cluster, None, |it| {
                format!("{cluster}/{}", it.role())
            })?
        }
        Kind::ClusterRole | Kind::Key => keys(session, &target.word)?,
        Kind::CronJob => listed(session, &cluster?, Some(JobKind::Cron), short_name)?,
        Kind::DataJob => {
            let all = data_directories(session, &cluster?, ListData::default())?;
            all.iter()
                .filter_map(job_of)
                .map(|it| short_name(&it))
                .collect()
        }
        Kind::DataName => data_names(session, &cluster?, job.as_ref())?,
        Kind::Environment => listed(session, &cluster?, None, |it| it.environment().to_owned())?,
        Kind::File => Vec::new(),
        Kind::Host => {
            let request = Request::ListHosts(Box::new(ListHosts { host: None }));
            let found: ListHostsResult = session.query(&cluster?, &request)?.unwrap_or_default();
            found.hosts.into_iter().filter_map(|it| it.name).collect()
        }
        Kind::Job => listed(session, &cluster?, None, short_name)?,
        Kind::JobFile => default_file::candidates(),
        Kind::Role => listed(session, &cluster?, None, |it| it.role().to_owned())?,
        Kind::Scope => listed(session, &cluster?, None, |it| {
            format!("{}/{}", it.role(), it.environment())
        })?,
        Kind::Secret => secrets(session, &cluster?, target)?,
        Kind::Setting => aurora_model::settings::NAMES
            .iter()
            .copied()
            .map(str::to_owned)
            .collect(),
        Kind::Version => {
            let key = job
                .ok_or_else(|| CommandError::missing("job"))?
                .resolve(session)?;
            let all = versions(session, &key)?.unwrap_or_default().versions;
            all.iter().map(|it| it.number.to_string()).collect()
        }
    })
}

/// Returns a name for each job that `aurora status` lists, optionally only of one kind.
fn listed(
    session: &mut Session<'_, '_>,
    cluster: &str,
    kind: Option<JobKind>,
    name: impl Fn(&JobKey) -> String,
) -> Outcome<Vec<String>> {
    let mut jobs = names::statuses(session, cluster, GetJobStatuses::default())?;
    jobs.retain(|(_, it)| names::is_listed(it) && (kind.is_none() || it.kind == kind));
    Ok(jobs.iter().map(|(key, _)| name(&key.job)).collect())
}

fn data_names(
    session: &mut Session<'_, '_>,
    cluster: &str,
    owner: Option<&JobName>,
) -> Outcome<Vec<String>> {
    let all = data_directories(session, cluster, ListData::default())?;
    let names = all.into_iter().filter_map(|it| {
        let key = ClusterJob::new(cluster, job_of(&it)?);
        it.name
            .filter(|_| owner.is_none_or(|owner| owner.matches(&key)))
    });
    Ok(names.collect())
}

/// Returns `NAME` for the secrets in the default scope, and `ROLE/ENV/NAME` for the others.
fn secrets(session: &mut Session<'_, '_>, cluster: &str, target: &Target) -> Outcome<Vec<String>> {
    let request = Request::ListSecrets(Box::<ListSecrets>::default());
    let found: ListSecretsResult = session.query(cluster, &request)?.unwrap_or_default();
    let own_role = session.default_role(cluster).unwrap_or_default();
    let own_environment = target
        .given
        .get("environment")
        .map_or(DEFAULT_ENVIRONMENT, String::as_str);
    let names = found.secrets.into_iter().filter_map(|secret| {
        let key = secret.key?;
        let (role, environment, name) = (key.role?, key.environment?, key.name?);
        if role == own_role && environment == own_environment && name.starts_with(&target.word) {
            return Some(name);
        }
        Some(format!("{role}/{environment}/{name}"))
    });
    Ok(names.collect())
}

/// Returns the completions of the last component of a key.
fn keys(session: &mut Session<'_, '_>, word: &str) -> Outcome<Vec<String>> {
    let (before, partial) = word.rsplit_once('/').unwrap_or(("", word));
    let parts: Vec<&str> = before.split('/').filter(|part| !part.is_empty()).collect();
    let found: BTreeSet<String> = match parts.as_slice() {
        [] => session.cluster_names().into_iter().collect(),
        [cluster] => jobs(session, cluster, None)?
            .map(|[role, ..]| role)
            .collect(),
        [cluster, role] => {
            let jobs = jobs(session, cluster, Some(role))?;
            jobs.map(|[_, environment, _]| environment).collect()
        }
        [cluster, role, environment] => {
            let jobs = jobs(session, cluster, Some(role))?;
            let jobs = jobs.filter(|[_, own, _]| own == environment);
            jobs.map(|[.., name]| name).collect()
        }
        [cluster, role, environment, name] => {
            instances(session, cluster, [role, environment, name])?
        }
        _ => BTreeSet::new(),
    };
    let slash = if parts.len() < 3 { "/" } else { "" };
    let prefix = if parts.is_empty() {
        String::new()
    } else {
        format!("{before}/")
    };
    let found = found.into_iter().filter(|one| one.starts_with(partial));
    Ok(found.map(|one| format!("{prefix}{one}{slash}")).collect())
}

/// Returns the role, environment and name of all jobs, optionally filtered by role.
fn jobs(
    session: &mut Session<'_, '_>,
    cluster: &str,
    role: Option<&str>,
) -> Outcome<impl Iterator<Item = [String; 3]>> {
    let request = Request::GetJobs(Box::new(GetJobs {
        owner_role: role.map(str::to_owned),
    }));
    let jobs: GetJobsResult = session.query(cluster, &request)?.unwrap_or_default();
    let keys = jobs.configs.into_iter().filter_map(|job| job.key);
    Ok(keys.filter_map(|key| Some([key.role?, key.environment?, key.name?])))
}

fn instances(
    session: &mut Session<'_, '_>,
    cluster: &str,
    [role, environment, name]: [&str; 3],
) -> Outcome<BTreeSet<String>> {
    let job = JobKey::new(role, environment, name);
    let job = job.map_err(|error| CommandError::parameter(error.to_string()))?;
    let tasks = session.active_tasks(&ClusterJob::new(cluster, job))?;
    let numbers = tasks.iter().filter_map(instance_of);
    Ok(numbers.map(|number| number.to_string()).collect())
}
