//! Checks of what jobs need to start again: their files, secrets, builds and runtime. Running tasks hide a loss.

use super::cluster::{list, voters};
use super::{Facts, Finding};
use crate::hosts::live_agent;
use crate::timeouts;
use aurora_model::{Capabilities, Capability, ProblemKind, Subject};
use aurora_storage::JobRecord;
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn findings(facts: &Facts<'_>) -> Vec<Finding> {
    let mut found = Vec::from_iter(unreadable_secrets(facts));
    for (job, files) in &facts.leader.lost_files {
        let summary = format!(
            "{job} cannot start again: its Files are missing or corrupt on every scheduler"
        );
        let remedy = "Run 'aurora deploy' for it, which uploads them again, or copy a backup that has them into the \
                      leader's -backup_dir, with a name that starts with scheduler-backup-. Check the schedulers' disks.";
        let finding = Finding::of_job(ProblemKind::FilesLost, job, &summary, remedy);
        found.push(finding.with_detail(Some(files)).critical_if(true));
    }
    found.extend(missing_copies(facts));
    found.extend(blocked_drains(facts));
    // Most hosts have the same capabilities, so check each job against the distinct sets only.
    let mut offered = Vec::new();
    for agent in facts.native_agents() {
        if !offered.contains(&agent.profile.capabilities) {
            offered.push(agent.profile.capabilities);
        }
    }
    found.extend(
        facts.tables.stored_records().filter_map(|it| {
            missing_runtime(facts, it, &offered).or_else(|| failed_build(facts, it))
        }),
    );
    for record in facts.tables.stored_records() {
        found.extend(differing_builds(facts, record));
    }
    found
}

fn blocked_drains(facts: &Facts<'_>) -> Vec<Finding> {
    let requests = facts.tables.maintenance_requests();
    let tasks = requests.flat_map(|it| facts.tables.tasks_on_host(&it.host));
    let findings = tasks.filter_map(|task| {
        let reason = facts.view.drain_holds.of(facts.tables, task)?.failure()?;
        let (job, host) = (task.job(), task.host.as_ref()?);
        let summary = format!("{job} blocks the drain of {host}: it could not start on another host");
        let remedy = format!(
            "Remove the cause, and repeat 'aurora host drain {host}'. With --force, it stops the job's tasks there \
             anyway, as does the drain's deadline (7 days by default). 'aurora host activate {host}' cancels it."
        );
        let finding = Finding::of_job(ProblemKind::DrainBlocked, job, &summary, remedy);
        Some(finding.with_detail(Some(reason)).after(timeouts::SYNC_GRACE))
    });
    findings.collect()
}

fn missing_copies(facts: &Facts<'_>) -> Vec<Finding> {
    let (up, _) = voters(facts.members);
    let complete_count = up.iter().filter(|it| it.problem.is_none()).count();
    let findings = up.iter().filter_map(|member| {
        let (address, problem) = (member.address.as_ref()?, member.problem.as_ref()?);
        let summary = format!("scheduler {address} does not have all copies of Files yet");
        let remedy = "Keep the disks of the other schedulers until it has. If that takes long, check its log and its \
                      free disk space.";
        let subject = Subject::Member(address.clone());
        let finding = Finding::new(ProblemKind::FilesCopiesMissing, subject, &summary, remedy);
        let is_critical = complete_count < facts.leader.quorum;
        Some(finding.with_detail(Some(problem)).critical_if(is_critical).after(timeouts::SYNC_GRACE))
    });
    findings.collect()
}

/// One finding covers all secrets, because the cause is one key. It names jobs, since listing secrets needs permission.
fn unreadable_secrets(facts: &Facts<'_>) -> Option<Finding> {
    let (secrets, leader) = (facts.tables.secrets(), facts.leader);
    let reader = secrets.reader(leader.secret_cipher.as_deref(), &leader.cluster);
    let unreadable = Vec::from_iter(secrets.all().filter(|it| reader.open(it).is_none()));
    if unreadable.is_empty() {
        return None;
    }
    let uses = facts
        .tables
        .secret_uses(unreadable.iter().map(|it| it.id.role.as_str()));
    let users = unreadable
        .iter()
        .filter_map(|it| uses.get(&it.id))
        .flatten();
    let jobs: BTreeSet<String> = users.map(|(job, _)| job.to_string()).collect();
    let summary = format!(
        "the leader's replica.key cannot decrypt {} secret(s)",
        unreadable.len()
    );
    let detail =
        (!jobs.is_empty()).then(|| format!("needed by {}", list(jobs.iter().map(String::as_str))));
    let remedy = "Install the replica.key that encrypted them and restart the schedulers, or run 'aurora secret set' \
                  for each one that 'aurora secret list' shows as unreadable. Until then, do not restart their jobs.";
    let finding = Finding::of_cluster(ProblemKind::SecretsUnreadable, &summary, remedy);
    Some(
        finding
            .with_detail(detail.as_deref())
            .critical_if(!jobs.is_empty())
            .after(timeouts::SYNC_GRACE),
    )
}

fn failed_build(facts: &Facts<'_>, record: &JobRecord) -> Option<Finding> {
    let (job, (failure, is_interrupted)) =
        (record.key(), facts.view.failed_build(facts.tables, record)?);
    let summary = format!("{job} cannot start on a host where its build failed");
    let remedy = "Run 'aurora deploy' for it, which repeats the build and prints its output. Install what it needs on \
                  that host, or exclude the host with a constraint.";
    let finding = Finding::of_job(ProblemKind::RuntimeMissing, job, &summary, remedy);
    let grace = if is_interrupted {
        timeouts::BUILD_GRACE
    } else {
        timeouts::SYNC_GRACE
    };
    Some(finding.with_detail(Some(&failure)).after(grace))
}

/// Finds instances that kept running while their build was deleted, or repeated because no connected host had it.
fn differing_builds(facts: &Facts<'_>, record: &JobRecord) -> Option<Finding> {
    if !record.current().job.task.runtime.has_build_steps() {
        return None;
    }
    let (job, mut deleted) = (record.key(), Vec::new());
    let mut recipes = BTreeMap::<_, BTreeMap<_, Vec<_>>>::new();
    for task in facts.tables.active_tasks_of_job(job) {
        if let Some(build) = facts.usage.of_task(task).and_then(|it| it.build) {
            let instance = task.instance.to_string();
            deleted.extend(build.is_deleted.then(|| instance.clone()));
            let results = recipes.entry(build.recipe).or_default();
            results.entry(build.result).or_default().push(instance);
        }
    }
    let names = |all: &Vec<String>| list(all.iter().map(String::as_str));
    let (summary, detail) = if deleted.is_empty() {
        let results = recipes.into_values().find(|it| it.len() > 1)?;
        let groups = Vec::from_iter(results.values().map(names)).join("; ");
        let detail = format!(
            "it was repeated while no connected host had it; instances by result: {groups}"
        );
        (
            format!("the instances of {job} run different results of its build"),
            detail,
        )
    } else {
        (
            format!("the build of {job} was deleted from a host that runs it"),
            format!("instances that have lost their files: {}", names(&deleted)),
        )
    };
    let remedy = format!("Run 'aurora restart {job}'.");
    let finding = Finding::of_job(ProblemKind::BuildsDiffer, job, &summary, remedy);
    Some(
        finding
            .with_detail(Some(&detail))
            .critical_if(!deleted.is_empty())
            .after(timeouts::SYNC_GRACE),
    )
}

/// Finds a job whose hosts no longer support its container, or a cron job that no host could run.
fn missing_runtime(
    facts: &Facts<'_>,
    record: &JobRecord,
    offered: &[Capabilities],
) -> Option<Finding> {
    let (job, config, tables) = (record.key(), &record.current().job.task, facts.tables);
    if !config.needs_namespaces() {
        return None;
    }
    // If every host supports the container, the job's tasks need not be visited.
    let mut lacking = offered.iter().find_map(|it| it.lacking(config))?;
    let has_no_host = offered.iter().all(|it| it.lacking(config).is_some());
    let mut hosts = BTreeSet::new();
    for task in tables.active_tasks_of_job(job) {
        let host = task.host.as_deref().and_then(|it| tables.host(it));
        let agent = host
            .and_then(|it| live_agent(facts.view, it))
            .filter(|it| it.connected);
        if let Some((agent, capability)) =
            agent.and_then(|it| Some((it, it.profile.capabilities.lacking(&task.config)?)))
        {
            hosts.insert(agent.host.as_str());
            lacking = capability;
        }
    }
    let place = match hosts.len() {
        // Between its runs, a cron job has no task that would reveal the problem.
        0 if has_no_host && tables.cron_job(job).is_some() => "any host".to_owned(),
        0 => return None,
        _ => list(hosts.into_iter()),
    };
    let summary = format!("{job} cannot start again on {place}");
    let remedy = if config.container.is_docker() {
        "Start the Docker engine there ('systemctl start docker'), and check that the agent may use its socket."
    } else if lacking == Capability::Edge {
        "Install Caddy there again."
    } else {
        "Fix the cause that the agent's log and the note 'images_unavailable' give for that host."
    };
    let finding = Finding::of_job(ProblemKind::RuntimeMissing, job, &summary, remedy);
    Some(
        finding
            .with_detail(Some(lacking.missing_reason()))
            .critical_if(has_no_host)
            .after(timeouts::RUNTIME_GRACE),
    )
}
