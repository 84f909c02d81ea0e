//! Ensures that each exposed port and each domain belongs to one job.

use aurora_model::{JobKey, ScheduleStatus, ScheduledTask, TaskConfig};
use aurora_storage::{Op, Reply, Tables, UpdateOp};
use std::fmt;
use std::sync::Arc;

/// What only one job can have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Claim {
    Port(u16),
    Domain(String),
}

impl Claim {
    fn release(&self, is_own: bool) -> &'static str {
        match self {
            Self::Domain(_) if is_own => {
                "deploy that job without it: in the same deploy, which avoids an outage, or"
            }
            Self::Domain(_) => "deploy that job without it",
            Self::Port(_) if is_own => "stop that job",
            Self::Port(_) => "remove that job",
        }
    }

    fn noun(&self) -> &'static str {
        match self {
            Self::Port(_) => "port",
            Self::Domain(_) => "domain",
        }
    }
}

impl fmt::Display for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Port(port) => write!(f, "Port {port}"),
            Self::Domain(name) => write!(f, "Domain {name}"),
        }
    }
}

/// A port, or its domain, that belongs to another job. `usage` says how that job uses it.
#[derive(Debug, thiserror::Error)]
pub enum PortConflict {
    #[error(
        "{claim} is {usage} job {job}. Choose another {}, or {} first.",
        .claim.noun(),
        .claim.release(*.is_own)
    )]
    InUse {
        claim: Claim,
        usage: &'static str,
        job: JobKey,
        is_own: bool,
    },
    #[error(
        "{claim} is {usage} job {job}. All environments share the hosts, so choose another {} for this one, \
         for example with a variable that --bind sets. Change it in this environment's clients too, or they reach \
         that job.",
        .claim.noun()
    )]
    OtherEnvironment {
        claim: Claim,
        usage: &'static str,
        job: JobKey,
    },
    #[error(
        "{claim} is {usage} job {job}, which is not running but keeps its {noun}s against other roles. \
         Choose another {noun}, or have its owner release the {noun} with 'aurora job remove {job}'.",
        noun = .claim.noun()
    )]
    Kept {
        claim: Claim,
        usage: &'static str,
        job: JobKey,
    },
}

/// Checks that no other job exposes one of these ports with an active task, an active update or a cron template, and
/// that no stopped job of another role keeps one. A job of the same role and environment that `hands_over` its
/// domains may have them too, so that they move without an outage.
///
/// # Errors
///
/// Names the port and the conflicting job.
pub fn check_port_conflicts(
    tables: &Tables,
    config: &TaskConfig,
    hands_over: impl Fn(&JobKey) -> bool,
) -> Result<(), PortConflict> {
    if config.runtime.expose.is_empty() {
        return Ok(());
    }
    let updates = tables.updates().active().map(|record| record.update());
    let groups = updates.flat_map(|update| update.initial.iter().chain(&update.desired));
    // A deploy that gives up a domain returns before its old tasks exit.
    // They must not block the role's next job from taking that domain.
    let is_leaving = |task: &ScheduledTask| {
        task.status == ScheduleStatus::Killing
            && task.job().role() == config.job.role()
            && conflicts(config, &task.config).all(|it| matches!(it.0, Claim::Domain(_)))
    };
    let staying = tables.exposed_tasks().filter(|task| !is_leaving(task));
    let others = (staying.map(|task| &task.config))
        .chain(groups.map(|group| &group.config))
        .chain(tables.cron_jobs().map(|cron| &cron.job.task));
    for other in others.filter(|other| other.job != config.job) {
        let is_own = other.job.role() == config.job.role();
        let is_sibling = is_own && other.job.environment() == config.job.environment();
        let is_moving = |claim: &Claim| match claim {
            Claim::Domain(name) => {
                is_sibling
                    && (hands_over(&other.job)
                        || is_domain_move_unfinished(tables, &config.job, &other.job, name))
            }
            Claim::Port(_) => false,
        };
        if let Some((claim, usage)) = conflicts(config, other).find(|it| !is_moving(&it.0)) {
            let job = other.job.clone();
            if other.job.environment() != config.job.environment() {
                return Err(PortConflict::OtherEnvironment { claim, usage, job });
            }
            return Err(PortConflict::InUse {
                claim,
                usage,
                job,
                is_own,
            });
        }
    }
    check_kept_ports(tables, config)
}

/// Whether two jobs of an application both have the domain, because its move was interrupted or undone. Both jobs must
/// stay operable.
fn is_domain_move_unfinished(
    tables: &Tables,
    job: &JobKey,
    other: &JobKey,
    domain: &String,
) -> bool {
    let (Some(own), Some(other)) = (tables.stored_record(job), tables.stored_record(other)) else {
        return false;
    };
    own.application().is_some()
        && own.application_key() == other.application_key()
        && own.current().job.task.runtime.domains.contains(domain)
}

/// Checks the ports of other roles' jobs that are stopped or scaled to zero. Their clients must not reach this job.
pub(crate) fn check_kept_ports(tables: &Tables, config: &TaskConfig) -> Result<(), PortConflict> {
    // In an old log, a job may have taken a stopped job's port. It must remain deployable.
    let own = tables.stored_record(&config.job).filter(|it| {
        it.is_idle()
            || tables.active_tasks_of_job(&config.job).next().is_some()
            || tables.cron_job(&config.job).is_some()
    });
    let records = tables.stored_records();
    for record in records.filter(|it| it.is_idle() && it.key().role() != config.job.role()) {
        let (job, current) = (record.key(), record.current());
        // While an update starts the idle job, its previous version keeps its ports too, in case of a rollback.
        let previous = tables
            .updates()
            .active_of(job)
            .and(record.version(current.replaces));
        for other in previous.into_iter().chain([current]).map(|it| &it.job.task) {
            let is_shared = |claim: &Claim| {
                own.is_some_and(|own| {
                    conflicts(&own.current().job.task, other).any(|it| it.0 == *claim)
                })
            };
            if let Some((claim, usage)) = conflicts(config, other).find(|it| !is_shared(&it.0)) {
                let job = job.clone();
                return Err(PortConflict::Kept { claim, usage, job });
            }
        }
    }
    Ok(())
}

/// Returns what `other` denies to `config`, each with the way in which `other` uses it.
fn conflicts<'a>(
    config: &'a TaskConfig,
    other: &'a TaskConfig,
) -> impl Iterator<Item = (Claim, &'static str)> + 'a {
    let is_exposed = |port: &u16| config.runtime.expose.iter().any(|it| it.port == *port);
    // Every host listens on an exposed port, so no other job's task can bind it.
    let is_used =
        move |port: &u16| is_exposed(port) || config.runtime.fixed_ports().any(|it| it == *port);
    let exposed = other
        .runtime
        .expose
        .iter()
        .map(|it| it.port)
        .filter(is_used);
    let fixed = other.runtime.fixed_ports().filter(is_exposed);
    let exposed = exposed.map(|port| (Claim::Port(port), "already exposed by"));
    let fixed = fixed.map(|port| (Claim::Port(port), "the target of an Expose of"));
    let domains = config.runtime.domains.intersection(&other.runtime.domains);
    let domains = domains.map(|name| (Claim::Domain(name.clone()), "already used by"));
    exposed.chain(fixed).chain(domains)
}

/// Checks every configuration that a command has submitted, against the `tables` from before that command. The API's
/// own check can race with another command.
pub(crate) fn check_ops(tables: &Tables, ops: &[Op], siblings: &[JobKey]) -> Result<(), Reply> {
    submitted_configs(ops)
        .try_for_each(|config| check_port_conflicts(tables, config, |it| siblings.contains(it)))
        .map_err(|it| Reply::invalid(it.to_string()))
}

/// Returns the configurations that these ops start, schedule or update to.
pub(crate) fn submitted_configs(ops: &[Op]) -> impl Iterator<Item = &Arc<TaskConfig>> {
    ops.iter().filter_map(|op| match op {
        Op::AddTasks { config, .. } => Some(config),
        Op::SetCronJob(cron) => Some(&cron.job.task),
        Op::Update(UpdateOp::Start { update, .. }) => Some(&update.desired.as_ref()?.config),
        _ => None,
    })
}
