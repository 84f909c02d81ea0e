//! The effect of taking hosts down on jobs.
//!
//! Only production jobs with enough instances count. A group of hosts is safe if each such job
//! keeps the required percentage of instances that have been up for long enough.

use super::command::ParsedCommand;
use super::hosts::{lines, listed, named};
use super::{Admin, fail};
use crate::duration::Span;
use crate::exit::Outcome;
use crate::uptime::{share_up, uptimes};
use aurora_thrift::api::{LIVE_STATES, ScheduledTask};
use std::collections::{BTreeMap, BTreeSet};

/// An SLA: the percentage of a job's instances that must stay up, and the minimum uptime for an instance to count.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Sla {
    pub(super) percentage: f64,
    pub(super) seconds: i64,
}

impl Sla {
    pub(super) fn read(percentage: &str, duration: &str) -> Outcome<Self> {
        let share: f64 = percentage.parse().unwrap_or(f64::NAN);
        if !(share > 0.0 && share <= 100.0) {
            return Err(fail("Percentage must be within (0, 100]"));
        }
        let span: Span = duration.parse().map_err(|error| fail(format!("{error}")))?;
        Ok(Self {
            percentage: share,
            seconds: i64::try_from(span.0).unwrap_or(i64::MAX),
        })
    }
}

/// The effect on one job.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct SlaImpact {
    /// `cluster/role/env/name`.
    pub(super) job: String,
    pub(super) percentage: f64,
    pub(super) safe: bool,
    /// Seconds until it would be safe, if ever.
    pub(super) wait: Option<i64>,
    pub(super) limit: Sla,
}

/// The jobs that count, and the hosts that they run on.
pub(super) struct Domain {
    /// For each job the uptime of each instance.
    jobs: BTreeMap<String, BTreeMap<i32, i64>>,
    /// For each host the instances of each job.
    hosts: BTreeMap<String, BTreeMap<String, BTreeSet<i32>>>,
}

impl Domain {
    /// Loads the tasks from the scheduler.
    pub(super) fn load(admin: &mut Admin<'_, '_>, min_count: usize) -> Outcome<Self> {
        let tasks = admin.tasks_in(LIVE_STATES)?;
        let now = admin.session.ctx.time().wall();
        let mut of_job: BTreeMap<String, Vec<&ScheduledTask>> = BTreeMap::new();
        let mut hosts: BTreeMap<String, BTreeMap<String, BTreeSet<i32>>> = BTreeMap::new();
        for task in &tasks {
            let Some(assigned) = &task.assigned_task else {
                continue;
            };
            let Some(config) = assigned.task.as_ref().filter(|config| config.production) else {
                continue;
            };
            let key = config.job.clone().unwrap_or_default();
            let part = |part: Option<String>| part.unwrap_or_default();
            let (role, environment) = (part(key.role), part(key.environment));
            let job = format!("{}/{role}/{environment}/{}", admin.cluster, part(key.name));
            of_job.entry(job.clone()).or_default().push(task);
            let host = assigned.slave_host.clone().unwrap_or_default();
            let on_host = hosts.entry(host).or_default().entry(job).or_default();
            on_host.insert(assigned.instance_id);
        }
        of_job.retain(|_, tasks| tasks.len() >= min_count);
        let jobs = of_job
            .into_iter()
            .map(|(job, tasks)| (job, uptimes(tasks, now)));
        Ok(Self {
            jobs: jobs.collect(),
            hosts,
        })
    }

    /// Returns the effect on each job if these hosts go down.
    pub(super) fn without(
        &self,
        down: &BTreeSet<String>,
        limit: Sla,
        overrides: &BTreeMap<String, Sla>,
    ) -> Vec<SlaImpact> {
        let mut lost: BTreeMap<&String, BTreeSet<i32>> = BTreeMap::new();
        for (job, instances) in down
            .iter()
            .filter_map(|host| self.hosts.get(host))
            .flatten()
        {
            lost.entry(job).or_default().extend(instances);
        }
        let impacts = lost.into_iter().filter_map(|(job, lost)| {
            let all = self.jobs.get(job)?;
            let limit = overrides.get(job).copied().unwrap_or(limit);
            Some(impact(job, all, &lost, limit))
        });
        impacts.collect()
    }
}

fn impact(job: &str, all: &BTreeMap<i32, i64>, lost: &BTreeSet<i32>, limit: Sla) -> SlaImpact {
    let remaining = all.iter().filter(|(instance, _)| !lost.contains(instance));
    let remaining: BTreeMap<i32, i64> = remaining
        .map(|(instance, uptime)| (*instance, *uptime))
        .collect();
    let percentage = share_up(&remaining, limit.seconds, all.len());
    let safe = percentage >= limit.percentage;
    SlaImpact {
        job: job.to_owned(),
        percentage,
        safe,
        wait: if safe {
            Some(0)
        } else {
            wait(&remaining, all.len(), limit)
        },
        limit,
    }
}

/// Returns the seconds until enough of the remaining instances have been up for long enough.
fn wait(remaining: &BTreeMap<i32, i64>, total: usize, limit: Sla) -> Option<i64> {
    let mut sorted: Vec<i64> = remaining.values().copied().collect();
    sorted.sort_unstable();
    // The cast saturates; the percentage is between 0 and 100.
    let target = (total as f64 * limit.percentage / 100.0).ceil() as usize;
    let index = sorted.len().checked_sub(target)?;
    let uptime = sorted.get(index)?;
    Some((limit.seconds - uptime).max(0))
}

/// Groups the hosts that go down together.
pub(super) fn groups(
    hosts: &BTreeSet<String>,
    grouping: Option<&str>,
) -> Outcome<BTreeMap<String, BTreeSet<String>>> {
    match grouping.unwrap_or("by_host") {
        "by_host" => {
            let alone = |host: &String| (host.clone(), BTreeSet::from([host.clone()]));
            Ok(hosts.iter().map(alone).collect())
        }
        "none" => Ok(BTreeMap::from([("all".to_owned(), hosts.clone())])),
        other => Err(fail(format!(
            "--grouping={other}: expected by_host or none"
        ))),
    }
}

fn min_count(given: &ParsedCommand) -> Outcome<usize> {
    let count: usize = given.number("min_job_instance_count")?.unwrap_or(10);
    match count {
        0 => Err(fail("--min_job_instance_count must be at least 1")),
        count => Ok(count),
    }
}

fn overrides(path: &str) -> Outcome<BTreeMap<String, Sla>> {
    let mut all = BTreeMap::new();
    for line in lines(path)? {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [job, percentage, duration] = words[..] else {
            let message = format!("{path}: '{line}': expected JOB PERCENTAGE DURATION");
            return Err(fail(message));
        };
        let limit = Sla::read(percentage, duration);
        let limit = limit.map_err(|error| fail(format!("{path}: '{line}': {}", error.message)))?;
        all.insert(job.to_owned(), limit);
    }
    Ok(all)
}

/// Returns the hosts of a file and of a list, or `None` if neither is given.
fn either(file: Option<&str>, list: Option<&str>) -> Outcome<Option<BTreeSet<String>>> {
    if file.is_none() && list.is_none() {
        return Ok(None);
    }
    let mut hosts = list.map(listed).unwrap_or_default();
    if let Some(file) = file {
        hosts.extend(lines(file)?);
    }
    Ok(Some(hosts))
}

pub(super) fn list_safe_domain(admin: &mut Admin<'_, '_>, given: &ParsedCommand) -> Outcome<()> {
    let limit = Sla::read(given.word(1), given.word(2))?;
    let own = given.option("override_file").map(overrides).transpose()?;
    let own = own.unwrap_or_default();
    let include = either(given.option("include_file"), given.option("include_hosts"))?;
    let exclude = either(given.option("exclude_file"), given.option("exclude_hosts"))?;
    let exclude = exclude.unwrap_or_default();
    let domain = Domain::load(admin, min_count(given)?)?;
    let is_selected = |host: &&String| {
        include.as_ref().is_none_or(|only| only.contains(*host)) && !exclude.contains(*host)
    };
    let hosts: BTreeSet<String> = domain.hosts.keys().filter(is_selected).cloned().collect();
    for group in groups(&hosts, given.option("grouping"))?.into_values() {
        let impacts = domain.without(&group, limit, &own);
        if !impacts.iter().all(|impact| impact.safe) {
            continue;
        }
        for host in &group {
            if !given.is_on("list_jobs") {
                admin.print(host);
                continue;
            }
            let here = BTreeSet::from([host.clone()]);
            for impact in domain.without(&here, limit, &own) {
                let (job, percentage, seconds) =
                    (impact.job, impact.percentage, impact.limit.seconds);
                admin.print(&format!("{host}\t{job}\t{percentage:.2}\t{seconds}"));
            }
        }
    }
    Ok(())
}

pub(super) fn probe_hosts(admin: &mut Admin<'_, '_>, given: &ParsedCommand) -> Outcome<()> {
    let limit = Sla::read(given.word(1), given.word(2))?;
    let hosts = named(given)?;
    let domain = Domain::load(admin, min_count(given)?)?;
    for group in groups(&hosts, given.option("grouping"))?.into_values() {
        let impacts = domain.without(&group, limit, &BTreeMap::new());
        for host in &group {
            let here = domain.hosts.get(host);
            let here =
                |impact: &&SlaImpact| here.is_some_and(|jobs| jobs.contains_key(&impact.job));
            for impact in impacts.iter().filter(here) {
                let safe = if impact.safe { "True" } else { "False" };
                let wait = impact
                    .wait
                    .map_or("n/a".to_owned(), |wait| wait.to_string());
                let (job, percentage) = (&impact.job, impact.percentage);
                admin.print(&format!("{host}\t{job}\t{percentage:.2}\t{safe}\t{wait}"));
            }
        }
    }
    Ok(())
}
