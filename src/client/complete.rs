//! Completes job keys for shells: `aurora --complete WORD` prints the candidates.

use super::context::{Context, Settings, Time};
use super::exit::CommandError;
use super::names;
use super::session::{Session, instance_of, task_query};
use super::transport::http::HttpTransport;
use super::transport::scheduler::Transport;
use aurora_base::clock::{Instant, Timestamp};
use aurora_base::rng::Rng;
use aurora_model::JobKey;
use aurora_thrift::api::ACTIVE_STATES;
use aurora_thrift::api::{GetJobStatuses, GetJobsResult, ScheduleStatusResult};
use aurora_thrift::service::{GetJobs, GetTasksWithoutConfigs, Request};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::io;
use std::sync::mpsc::sync_channel;
use std::time::Duration;

/// The first argument that requests completions.
pub(crate) const WORD: &str = "--complete";
/// Short, because the user's shell blocks meanwhile.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(2);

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

/// Returns the completions of `word`, or none if the scheduler is unreachable.
pub(crate) fn words(word: &str, settings: Settings) -> Vec<String> {
    let (sender, found) = sync_channel(1);
    let word = word.to_owned();
    std::thread::spawn(move || {
        let (mut out, mut err) = (io::sink(), io::sink());
        let time = NoWaitClock(Cell::new(Instant::from_nanos(0)));
        let mut context = Context::new(&mut out, &mut err, &time, settings);
        let connect = |uri: &str, settings: &Settings| -> Box<dyn Transport> {
            Box::new(HttpTransport::new(uri, settings))
        };
        if let Ok(mut session) = Session::start(&mut context, &connect, Rng::from_os()) {
            // Sent separately, so that cluster names do not depend on a scheduler.
            for complete in [candidates, short_names] {
                // The receiver is gone after a timeout.
                sender
                    .send(complete(&mut session, &word).unwrap_or_default())
                    .ok();
            }
        }
    });
    std::iter::from_fn(|| found.recv_timeout(COMPLETION_TIMEOUT).ok())
        .flatten()
        .collect()
}

/// Returns the completions of `NAME` or `ROLE/ENV/NAME`, including stopped jobs.
fn short_names(session: &mut Session<'_, '_>, word: &str) -> Result<Vec<String>, CommandError> {
    let cluster = names::default_cluster(session)?;
    let jobs = names::statuses(session, &cluster, GetJobStatuses::default())?;
    let listed = jobs.iter().filter(|(_, status)| names::is_listed(status));
    let found = listed.map(|(key, _)| {
        if word.contains('/') {
            key.job.to_string()
        } else {
            key.job.name().to_owned()
        }
    });
    Ok(Vec::from_iter(BTreeSet::from_iter(
        found.filter(|it| it.starts_with(word)),
    )))
}

/// Returns the completions of the last component of a key.
fn candidates(session: &mut Session<'_, '_>, word: &str) -> Result<Vec<String>, CommandError> {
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
) -> Result<impl Iterator<Item = [String; 3]>, CommandError> {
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
) -> Result<BTreeSet<String>, CommandError> {
    let job = JobKey::new(role, environment, name);
    let job = job.map_err(|error| CommandError::parameter(error.to_string()))?;
    let query = task_query(&job, ACTIVE_STATES, None);
    let request =
        Request::GetTasksWithoutConfigs(Box::new(GetTasksWithoutConfigs { query: Some(query) }));
    let found: ScheduleStatusResult = session.query(cluster, &request)?.unwrap_or_default();
    let numbers = found.tasks.iter().filter_map(instance_of);
    Ok(numbers.map(|number| number.to_string()).collect())
}
