//! Short names on the command line: the default cluster, and jobs without their full key.

use super::convert;
use super::exit::{CommandError, Exit};
use super::key::{ClusterJob, InstanceSpec, KeyError, parse_instances};
use super::session::Session;
use aurora_base::argv;
use aurora_model::{JobKey, is_identifier};
use aurora_thrift::api::{GetJobStatuses, GetJobStatusesResult, JobState, JobStatus, Problem};
use aurora_thrift::service::Request;
use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

/// Maximum number of jobs listed in an error.
const LISTED_MAX: usize = 20;

/// A job name as entered by the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum JobName {
    /// `NAME`
    Name(String),
    /// `ROLE/ENV/NAME`
    Key(JobKey),
    /// `CLUSTER/ROLE/ENV/NAME`
    Full(ClusterJob),
}

impl JobName {
    /// Resolves the name to a job. Only a bare name is looked up, among the jobs of the default cluster.
    ///
    /// # Errors
    ///
    /// See [`default_cluster`] and [`JobName::select`].
    pub(crate) fn resolve(
        &self,
        session: &mut Session<'_, '_>,
    ) -> Result<ClusterJob, CommandError> {
        // A killed job counts only if no other job has its name.
        self.resolve_preferring(session, |status| status.state != Some(JobState::Killed))
    }

    /// Like [`JobName::resolve`]. The jobs that are not `is_live` count only if no other one matches.
    pub(crate) fn resolve_preferring(
        &self,
        session: &mut Session<'_, '_>,
        is_live: fn(&JobStatus) -> bool,
    ) -> Result<ClusterJob, CommandError> {
        self.resolve_among(session, |session, cluster| {
            let mut jobs = statuses(session, cluster, GetJobStatuses::default())?;
            if jobs
                .iter()
                .any(|(key, it)| self.matches(key) && is_live(it))
            {
                jobs.retain(|(_, status)| is_live(status));
            }
            Ok(jobs.into_iter().map(|(key, _)| key.job).collect())
        })
    }

    /// Like [`JobName::resolve`], with a function that lists the candidates in a cluster.
    pub(crate) fn resolve_among(
        &self,
        session: &mut Session<'_, '_>,
        candidates: impl FnOnce(&mut Session<'_, '_>, &str) -> Result<Vec<JobKey>, CommandError>,
    ) -> Result<ClusterJob, CommandError> {
        if let Self::Full(key) = self {
            session.cluster(&key.cluster)?;
            return Ok(key.clone());
        }
        let cluster = default_cluster(session)?;
        let in_cluster = |job| ClusterJob {
            cluster: cluster.clone(),
            job,
        };
        if let Self::Key(job) = self {
            return Ok(in_cluster(job.clone()));
        }
        let found = candidates(session, &cluster)?;
        let found: Vec<ClusterJob> = found.into_iter().map(in_cluster).collect();
        self.select(&found, &format!("cluster {cluster}")).cloned()
    }

    /// Returns the only candidate with this name. `place` describes the source of the candidates in error messages.
    ///
    /// # Errors
    ///
    /// Fails with status 6 unless exactly one matches. The message lists the candidates.
    pub(crate) fn select<'k>(
        &self,
        candidates: &'k [ClusterJob],
        place: &str,
    ) -> Result<&'k ClusterJob, CommandError> {
        let matching: BTreeSet<_> = candidates.iter().filter(|key| self.matches(key)).collect();
        let message = match matching.first() {
            Some(key) if matching.len() == 1 => return Ok(key),
            Some(_) => format!(
                "'{self}' is ambiguous in {place}; use one of:{}",
                listed(&matching)
            ),
            None if candidates.is_empty() => format!("No job '{self}': {place} has no jobs"),
            None => {
                let names = candidates.iter().map(|key| key.job.name());
                match argv::nearest(self.name(), names).filter(|near| *near != self.name()) {
                    Some(near) => format!("No job '{self}' in {place}; did you mean '{near}'?"),
                    None => {
                        let all = listed(&candidates.iter().collect());
                        format!("No job '{self}' in {place}. Available jobs:{all}")
                    }
                }
            }
        };
        Err(CommandError::parameter(message))
    }

    /// Returns whether this name can refer to the job.
    pub(crate) fn matches(&self, key: &ClusterJob) -> bool {
        match self {
            Self::Name(name) => key.job.name() == name,
            Self::Key(job) => key.job == *job,
            Self::Full(full) => key == full,
        }
    }

    fn name(&self) -> &str {
        match self {
            Self::Name(name) => name,
            Self::Key(job) => job.name(),
            Self::Full(key) => key.job.name(),
        }
    }
}

impl FromStr for JobName {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, KeyError> {
        match text.split('/').collect::<Vec<_>>().as_slice() {
            [name] if !name.is_empty() => Ok(Self::Name(text.to_owned())),
            [role, environment, name] => JobKey::new(role, environment, name)
                .map(Self::Key)
                .map_err(|error| KeyError::Part {
                    text: text.to_owned(),
                    reason: error.to_string(),
                }),
            [_, _, _, _] => text.parse().map(Self::Full),
            _ => Err(KeyError::Shape {
                text: text.to_owned(),
                wanted: "of the form NAME, ROLE/ENV/NAME or CLUSTER/ROLE/ENV/NAME",
            }),
        }
    }
}

impl fmt::Display for JobName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name(name) => f.write_str(name),
            Self::Key(job) => write!(f, "{job}"),
            Self::Full(key) => write!(f, "{key}"),
        }
    }
}

/// One job of a file, or all of its jobs in a role and environment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum JobSelector {
    Job(JobName),
    /// `ROLE/ENV`
    Environment(String, String),
}

impl JobSelector {
    /// Returns the selected candidates.
    ///
    /// # Errors
    ///
    /// See [`JobName::select`].
    pub(crate) fn select<'k>(
        &self,
        candidates: &'k [ClusterJob],
        place: &str,
    ) -> Result<Vec<&'k ClusterJob>, CommandError> {
        let (role, environment) = match self {
            Self::Job(name) => return Ok(vec![name.select(candidates, place)?]),
            Self::Environment(role, environment) => (role, environment),
        };
        let is_in = |it: &&ClusterJob| it.job.role() == role && it.job.environment() == environment;
        let found: Vec<_> = candidates.iter().filter(is_in).collect();
        if found.is_empty() {
            return Err(CommandError::parameter(format!(
                "No job in '{role}/{environment}' in {place}. Available jobs:{}",
                listed(&candidates.iter().collect())
            )));
        }
        Ok(found)
    }
}

impl FromStr for JobSelector {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, KeyError> {
        match text.split_once('/') {
            Some((role, environment)) if is_identifier(role) && is_identifier(environment) => {
                Ok(Self::Environment(role.to_owned(), environment.to_owned()))
            }
            _ => text.parse().map(Self::Job),
        }
    }
}

/// Instances of a job as entered by the user: a [`JobName`], optionally followed by `/INSTANCES`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InstancesName {
    /// The input parsed as `CLUSTER/ROLE/ENV/NAME[/INSTANCES]`.
    full: Option<InstanceSpec>,
    /// The input parsed with a short job name. `a/b/c/0` parses both ways.
    short: Option<(JobName, Option<BTreeSet<u32>>)>,
}

impl InstancesName {
    /// Resolves the instances. Input that starts with a configured cluster is treated as a full key.
    ///
    /// # Errors
    ///
    /// See [`JobName::resolve`].
    pub(crate) fn resolve(
        &self,
        session: &mut Session<'_, '_>,
    ) -> Result<InstanceSpec, CommandError> {
        let is_known = |full: &InstanceSpec| session.cluster(&full.key.cluster).is_ok();
        match (&self.full, &self.short) {
            (Some(full), short) if short.is_none() || is_known(full) => Ok(full.clone()),
            (_, short) => {
                let (job, instances) = short
                    .clone()
                    .expect("parsing yields at least one interpretation");
                let key = job.resolve(session)?;
                Ok(InstanceSpec { key, instances })
            }
        }
    }
}

impl FromStr for InstancesName {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, KeyError> {
        let with_instances = || {
            let (job, list) = text.rsplit_once('/')?;
            Some((job.parse().ok()?, Some(parse_instances(list).ok()?)))
        };
        let short = match text.split('/').count() {
            1 | 3 => Some((text.parse()?, None)),
            2 | 4 => with_instances(),
            _ => None,
        };
        let full = match text.parse() {
            Err(error) if short.is_none() => return Err(error),
            full => full.ok(),
        };
        Ok(Self { full, short })
    }
}

/// Whether `aurora status` lists a job. A killed one remains while it has a problem.
pub(crate) fn is_listed(status: &JobStatus) -> bool {
    status.state != Some(JobState::Killed) || !status.problems.is_empty()
}

/// Returns the name of the only configured cluster.
///
/// # Errors
///
/// Fails if there are no clusters (status 3) or several (status 6).
pub(crate) fn default_cluster(session: &Session<'_, '_>) -> Result<String, CommandError> {
    if let Some(name) = session.sole_cluster() {
        return Ok(name);
    }
    match session.cluster_names().as_slice() {
        [] => {
            let files = &session.ctx.settings.cluster_files;
            let files: Vec<_> = files.iter().map(|it| it.display().to_string()).collect();
            let message = format!("No cluster is configured in {}", files.join(" or "));
            Err(CommandError::new(Exit::InvalidConfiguration, message))
        }
        several => Err(CommandError::parameter(format!(
            "Several clusters are configured ({}): prefix the key with one of them",
            several.join(", ")
        ))),
    }
}

/// Returns the status of the jobs that match the query, including stopped and killed ones.
///
/// # Errors
///
/// Fails if the scheduler does not respond.
pub(crate) fn statuses(
    session: &mut Session<'_, '_>,
    cluster: &str,
    query: GetJobStatuses,
) -> Result<Vec<(ClusterJob, JobStatus)>, CommandError> {
    Ok(statuses_and_problems(session, cluster, query)?.0)
}

/// Returns the status of one job. Fails with status 6 if it does not exist.
pub(crate) fn status(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
) -> Result<JobStatus, CommandError> {
    let query = GetJobStatuses {
        role: Some(key.job.role().to_owned()),
        environment: Some(key.job.environment().to_owned()),
        name: Some(key.job.name().to_owned()),
    };
    let found = statuses(session, &key.cluster, query)?.pop();
    found
        .map(|(_, status)| status)
        .ok_or_else(|| no_such_job(key))
}

pub(crate) fn no_such_job(key: &ClusterJob) -> CommandError {
    CommandError::parameter(format!("No job {key}; \"aurora status\" lists the jobs"))
}

/// Job statuses, and the problems that do not belong to a job.
pub(crate) type Statuses = (Vec<(ClusterJob, JobStatus)>, Vec<Problem>);

/// Like [`statuses`], but also returns cluster and host problems.
pub(crate) fn statuses_and_problems(
    session: &mut Session<'_, '_>,
    cluster: &str,
    query: GetJobStatuses,
) -> Result<Statuses, CommandError> {
    let request = Request::GetJobStatuses(Box::new(query));
    let found: GetJobStatusesResult = session.query(cluster, &request)?.unwrap_or_default();
    let with_key = |status: JobStatus| {
        let job = convert::model_key(status.key.as_ref()?)?;
        let cluster = cluster.to_owned();
        Some((ClusterJob { cluster, job }, status))
    };
    let jobs = found.statuses.into_iter().filter_map(with_key).collect();
    Ok((jobs, found.cluster_problems))
}

fn listed(keys: &BTreeSet<&ClusterJob>) -> String {
    let lines = keys.iter().take(LISTED_MAX).map(|key| format!("\n  {key}"));
    let mut text: String = lines.collect();
    if keys.len() > LISTED_MAX {
        text.push_str(&format!("\n  and {} more", keys.len() - LISTED_MAX));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn select(name: &str) -> Result<String, String> {
        let keys = ["a/shop/prod/web", "a/shop/test/web", "a/shop/prod/worker"];
        let keys = keys.map(|key| key.parse::<ClusterJob>().unwrap());
        let found = name.parse::<JobName>().unwrap().select(&keys, "cluster a");
        found.map(ToString::to_string).map_err(|it| it.message)
    }

    #[test]
    fn unambiguous_names_select_a_job() {
        assert_eq!(select("worker").unwrap(), "a/shop/prod/worker");
        assert_eq!(select("shop/test/web").unwrap(), "a/shop/test/web");
        assert_eq!(select("a/shop/prod/web").unwrap(), "a/shop/prod/web");
    }

    #[test]
    fn errors_list_the_candidates() {
        assert_eq!(
            select("web").unwrap_err(),
            "'web' is ambiguous in cluster a; use one of:\n  a/shop/prod/web\n  a/shop/test/web"
        );
        let typo = select("workr").unwrap_err();
        assert!(typo.ends_with("did you mean 'worker'?"), "{typo}");
        let other = select("b/shop/prod/web").unwrap_err();
        assert!(other.contains("\n  a/shop/prod/worker"), "{other}");
    }

    #[test]
    fn malformed_names_are_rejected() {
        for text in ["", "prod/web", "a/b/c/d/0", "shop//web", "/shop/prod/web"] {
            assert!(text.parse::<JobName>().is_err(), "{text}");
        }
    }
}
