//! Loads the jobs to deploy, and rejects conflicts among them.

use super::application::Application;
use super::step::Kind;
use crate::args::Deploy;
use crate::defaults::KeyDefaults;
use crate::exit::{CommandError, Outcome};
use crate::jobfile::{LoadedJob, LoadedKey, backup_job_names};
use crate::key::ClusterJob;
use crate::names::{JobName, JobSelector};
use crate::session::{JobSource, Session};
use crate::task::job_runtime;
use std::collections::{BTreeMap, BTreeSet};

/// A job file, with the jobs that the command line selects.
pub(crate) struct Loaded {
    pub application: Application,
    pub jobs: Vec<(ClusterJob, LoadedJob)>,
    /// The batch jobs to run in any case.
    pub rerun: BTreeSet<ClusterJob>,
    /// The jobs whose role neither the file nor the command names.
    pub with_default_role: Vec<LoadedKey>,
}

/// Evaluates the file once and returns the selected jobs in file order. Other jobs may be invalid.
pub(crate) fn jobs(session: &mut Session<'_, '_>, args: &Deploy) -> Outcome<Loaded> {
    let source = JobSource::new(&args.config_file, &args.bind, args.read_json);
    let request = session.load_request(&source, None);
    let mut file = session.read_file_with(&request, key_defaults(args))?;
    let keys = file.keys();
    let valid = crate::names::valid_keys(&file);
    let place = args.config_file.display().to_string();
    let mut wanted = BTreeSet::new();
    for name in &args.jobs {
        wanted.extend(name.select(&valid, &place)?.iter().map(ToString::to_string));
    }
    let application = Application::new(&file, &valid, args.prune)?;
    if args.prune {
        check_selection(&valid, &wanted)?;
    }
    if file.application.is_some() && !application.is_explicit {
        session.ctx.print_error(&format!(
            "Warning: {place}: application is ignored, because it is not a string of 1 to 255 letters, digits, '_', \
             '-' and '.'. The application is named '{}' after the file, and --prune will not remove its jobs.",
            application.name
        ));
    }
    // Loading by key reports duplicates with their lines; loading without one reports an empty file.
    let selections = keys.iter().map(Some).chain(keys.is_empty().then_some(None));
    let (mut jobs, mut warned) = (Vec::new(), BTreeSet::new());
    for select in selections {
        if !wanted.is_empty() && select.is_some_and(|it| !wanted.contains(&it.to_string())) {
            continue;
        }
        let loaded = session.load_from(&mut file, select, &request.user)?;
        for warning in loaded.file_warnings {
            if warned.insert(warning.clone()) {
                session.ctx.print_error_block(&warning);
            }
        }
        for job in loaded.jobs {
            let key: ClusterJob = job.key.to_string().parse()?;
            session.cluster(&key.cluster)?;
            // Selecting a job also selects its backup jobs, which this loop reaches later.
            if !wanted.is_empty() {
                let backups = backup_job_names(&job).into_iter();
                wanted.extend(backups.map(|name| {
                    LoadedKey {
                        name,
                        ..job.key.clone()
                    }
                    .to_string()
                }));
            }
            jobs.push((key, job));
        }
    }
    check_environment(args, &jobs)?;
    check_claims(&jobs)?;
    let rerun = rerun(args, &jobs)?;
    if args.rebuild {
        request_rebuild(&mut jobs)?;
    }
    if !args.no_pin {
        super::pin::pin_all(session, &mut jobs, args.dry_run)?;
    }
    let with_tier =
        |(key, job): (ClusterJob, _)| session.with_tiers(&key.cluster, job).map(|job| (key, job));
    Ok(Loaded {
        application,
        jobs: jobs.into_iter().map(with_tier).collect::<Result<_, _>>()?,
        rerun,
        with_default_role: file.with_default_role,
    })
}

/// Gives all jobs the same new ID, so that those with the same build still share it.
fn request_rebuild(jobs: &mut [(ClusterJob, LoadedJob)]) -> Outcome<()> {
    // The ID is the current time, so that a new job can inherit that of the latest rebuild.
    let id = aurora_base::clock::wall().as_ms();
    let runtimes = jobs
        .iter_mut()
        .filter_map(|(_, job)| job.config.task_config.as_mut()?.runtime.as_mut());
    let mut built = runtimes
        .filter(|it| it.builds().next().is_some())
        .peekable();
    if built.peek().is_none() {
        return Err(CommandError::parameter(
            "--rebuild needs a job with a build, and none is selected",
        ));
    }
    built.for_each(|it| it.rebuild_id = Some(id));
    Ok(())
}

/// Returns the parts of a key from `--environment`, or else from the first selector that has them.
fn key_defaults(args: &Deploy) -> KeyDefaults<'_> {
    let mut given = KeyDefaults {
        environment: args.environment.as_deref(),
        ..KeyDefaults::default()
    };
    for selector in &args.jobs {
        let (role, environment) = match selector {
            JobSelector::Job(JobName::Name(_)) => continue,
            JobSelector::Job(JobName::Key(job)) => (job.role(), job.environment()),
            JobSelector::Job(JobName::Full(ClusterJob { cluster, job })) => {
                given.cluster.get_or_insert(cluster);
                (job.role(), job.environment())
            }
            JobSelector::Environment(role, environment) => (&**role, &**environment),
        };
        given.role.get_or_insert(role);
        given.environment.get_or_insert(environment);
    }
    given
}

/// `--environment staging` must never change a job in production.
fn check_environment(args: &Deploy, jobs: &[(ClusterJob, LoadedJob)]) -> Outcome<()> {
    if let Some(wanted) = &args.environment
        && let Some((key, _)) = jobs.iter().find(|(it, _)| it.job.environment() != wanted)
    {
        return Err(CommandError::parameter(format!(
            "--environment is {wanted}, but {key} sets its own. Remove `environment` from that job, or select the \
             other jobs with the argument {}/{wanted}.",
            key.job.role()
        )));
    }
    Ok(())
}

/// Rejects a selection that omits part of an environment, because that part may be what replaces a pruned job.
fn check_selection(keys: &[ClusterJob], wanted: &BTreeSet<String>) -> Outcome<()> {
    let scope =
        |it: &ClusterJob| format!("{}/{}/{}", it.cluster, it.job.role(), it.job.environment());
    let (selected, omitted): (Vec<_>, Vec<_>) =
        keys.iter().partition(|it| wanted.contains(&it.to_string()));
    let scopes: BTreeSet<_> = selected.into_iter().map(scope).collect();
    match omitted.into_iter().find(|it| scopes.contains(&scope(it))) {
        Some(key) => Err(CommandError::parameter(format!(
            "--prune needs all jobs of an environment, but {key} is not selected. Select {}/{}, or no job.",
            key.job.role(),
            key.job.environment()
        ))),
        None => Ok(()),
    }
}

fn rerun(args: &Deploy, jobs: &[(ClusterJob, LoadedJob)]) -> Outcome<BTreeSet<ClusterJob>> {
    let batch = jobs
        .iter()
        .filter(|(_, job)| Kind::of(&job.config) == Kind::Batch);
    let keys: Vec<_> = batch.map(|(key, _)| key.clone()).collect();
    let select = |name: &JobName| {
        if !keys.iter().any(|key| name.matches(key)) {
            let message = format!("--rerun: '{name}' is not a batch job of this deploy");
            return Err(CommandError::parameter(message));
        }
        name.select(&keys, "this deploy").cloned()
    };
    args.rerun.iter().map(select).collect()
}

/// Rejects conflicts of ports and domains within the file. The scheduler checks each job only against existing jobs.
fn check_claims(jobs: &[(ClusterJob, LoadedJob)]) -> Outcome<()> {
    let mut owners = BTreeMap::new();
    for (key, job) in jobs {
        let runtime = job_runtime(&job.config);
        let ports = runtime
            .expose
            .iter()
            .map(|it| ("port", it.port.to_string()));
        let domains = runtime.domains.into_iter().map(|it| ("domain", it));
        for (noun, name) in ports.chain(domains) {
            if let Some(other) = owners.insert((&key.cluster, noun, name.clone()), key) {
                let message = format!(
                    "{other} and {key} both expose {noun} {name}; give one of them another {noun}"
                );
                return Err(CommandError::configuration(message));
            }
        }
    }
    Ok(())
}
