//! The problems that the health monitor has published, and `getProblems`.

use super::hosts::{may_have_agent, public_ports};
use super::respond::{self, ReadResult, Rejection};
use super::{Api, health};
use aurora_access::Caller;
use aurora_base::advice::set_setting;
use aurora_base::clock;
use aurora_base::sync::Mutex;
use aurora_base::terminal;
use aurora_model::{Backup, Capability, JobKey, Problem};
use aurora_net::network::is_public;
use aurora_storage::{JobRecord, Tables};
use aurora_thrift::api::{self, GetProblemsResult};
use aurora_thrift::service::GetProblems;
use std::sync::Arc;

/// Shares the current problems between the monitor and its readers. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Health(Arc<Mutex<(u64, Arc<[Problem]>)>>);

impl Health {
    /// The current problems, most severe first. A follower has those that the leader stored.
    pub fn problems(&self) -> Arc<[Problem]> {
        Arc::clone(&self.0.lock().1)
    }

    /// Uses the stored problems until the monitor has seen this term, because it starts without any.
    fn problems_at(&self, tables: &Tables) -> Arc<[Problem]> {
        let (term, problems) = self.0.lock().clone();
        if term >= tables.term() {
            return problems;
        }
        sorted(Self::stored(tables).collect())
    }

    /// The open problems that a leader has stored.
    pub fn stored(tables: &Tables) -> impl Iterator<Item = Problem> {
        let open = tables
            .alerts()
            .filter(|it| it.resolved.is_none() && !it.is_note());
        open.map(|it| it.problem.clone())
    }

    /// Replaces the current problems.
    pub fn publish(&self, term: u64, problems: Vec<Problem>) {
        *self.0.lock() = (term, sorted(problems));
    }
}

fn sorted(mut problems: Vec<Problem>) -> Arc<[Problem]> {
    problems.sort_by_key(|it| (it.severity, it.key()));
    problems.into()
}

fn rehearsal_note() -> api::Problem {
    let summary =
        "this cluster is a rehearsal: it sends no notifications and writes to no repository";
    let remedy = "To replace the original cluster, restore on a fresh host without --rehearse.";
    api::Problem {
        kind: Some("rehearsal".to_owned()),
        subject_type: Some("cluster".to_owned()),
        subject: Some(String::new()),
        summary: Some(summary.to_owned()),
        remedy: Some(remedy.to_owned()),
        ..api::Problem::default()
    }
}

/// Describes the batch jobs whose changes to data have been lost, in the order in which they last ran.
fn due_batch_job_notes(tables: &Tables) -> Vec<api::Problem> {
    let mut records = Vec::from_iter(tables.stored_records());
    records.retain(|it| !tables.jobs_with_stale_data(it).is_empty());
    records.sort_by_key(|it| it.last_success());
    let mixed = tables.mixed_applications();
    let note = |record: &Arc<JobRecord>| {
        let owners = tables.jobs_with_stale_data(record).into_iter();
        let job = record.key();
        let owners = health::cluster::list(owners.map(JobKey::name));
        let summary =
            format!("is due, because the data of {owners} lacks the effect of its last run");
        let detail =
            "that data was restored or replaced since, so it may have an older schema".to_owned();
        let remedy = if mixed.iter().any(|it| it.ahead.contains(&job)) {
            "Its application has mixed versions, so do not run it alone. Deploy the release that fits the data."
                .to_owned()
        } else {
            format!(
                "Run it again with 'aurora start {job}', or deploy the version that fits the data."
            )
        };
        crate::inspection::note(Backup::DUE_NOTE, job, &summary, detail, remedy)
    };
    records.into_iter().map(note).collect()
}

/// Describes the applications that a deploy has left on mixed versions.
fn unfinished_deploy_notes(tables: &Tables) -> Vec<api::Problem> {
    let names = |jobs: &[&JobKey]| health::cluster::list(jobs.iter().map(|it| it.name()));
    let mut notes = Vec::new();
    for mixed in tables.mixed_applications() {
        if mixed
            .ahead
            .iter()
            .chain(&mixed.behind)
            .any(|it| tables.is_changing(it))
        {
            continue;
        }
        let summary = format!(
            "was left behind by a deploy, so the application '{}' has mixed versions",
            mixed.name
        );
        let detail = format!(
            "that deploy has changed {}, but not {}",
            names(&mixed.ahead),
            names(&mixed.behind)
        );
        let mut remedy = "Unless it is still running, complete it with 'aurora deploy', and --prune if the job has \
                          left the file.".to_owned();
        let mut ahead = mixed.ahead.iter().filter_map(|it| tables.stored_record(it));
        if ahead.any(|it| {
            it.earlier_version().is_some() && it.current().job.task.runtime.data.is_empty()
        }) {
            remedy += " To go back instead, run 'aurora revert'.";
        }
        notes.push(crate::inspection::note(
            Backup::UNFINISHED_NOTE,
            mixed.behind[0],
            &summary,
            detail,
            remedy,
        ));
    }
    notes
}

impl Api {
    /// Sets the source of problems.
    #[must_use]
    pub fn with_health(mut self, health: Health) -> Self {
        self.health = health;
        self
    }

    pub(super) async fn get_problems(&self, caller: &Caller, args: &GetProblems) -> ReadResult {
        let mut inspected = Vec::new();
        let mut drained = Vec::new();
        let mut notes = Vec::new();
        let problems = if let Ok(tables) = self.scheduler.read().await {
            let view = self.scheduler.view();
            notes = health::ports::open_ports(&tables, &view);
            notes.extend(health::ports::rejection_notes(
                &tables,
                &view,
                self.scheduler.usage(),
            ));
            drained = public_ports::notes(&tables, &view);
            notes.extend(health::data_backups::notes(&tables));
            notes.extend(health::requests::client_error_notes(
                &tables,
                self.scheduler.usage(),
                &self.cluster_name,
            ));
            if !self.config.get().rules.is_mesos && !may_have_agent(&tables, &view) {
                let remedy = "Start aurora-agent on a host, or add one with 'aurora host invite'.";
                notes.push(health::cluster::no_agent(remedy));
            }
            // The caller may be verifying a fix, which the regular reports would show only after a minute. A command
            // that is about to stop one job must not make every host measure all its tasks.
            if args.job.is_none() {
                self.scheduler.usage().refresh();
            }
            if args.inspect == Some(true) {
                inspected = self.inspection_notes(caller, &tables, args).await;
            }
            self.health.problems_at(&tables)
        } else {
            let quorum = self.members.as_ref().map_or(1, |it| it.quorum() as usize);
            [health::no_leader(&self.log_members(), quorum, &self.scheduler.view()).problem].into()
        };
        let mut problems = self
            .visible_problems(caller, problems.iter().collect())
            .await?;
        // A command that queries one job reads only the notes.
        if args.job.is_none() {
            crate::inspection::merge_notes_into_problems(&mut problems, &mut inspected);
        }
        let notes = notes.iter().map(|it| &it.problem).collect();
        let mut notes = self.visible_problems(caller, notes).await?;
        notes.extend(inspected);
        notes.extend(drained);
        notes.extend(due_batch_job_notes(&self.scheduler.tables()));
        notes.extend(unfinished_deploy_notes(&self.scheduler.tables()));
        notes.extend(health::failed_hosts::notes(
            clock::wall(),
            &self.scheduler.tables(),
        ));
        notes.extend(self.host_notes(caller));
        notes.extend(self.public_access_note());
        notes.extend(self.scheduler.tables().is_rehearsal().then(rehearsal_note));
        Ok(respond::found(GetProblemsResult { problems, notes }))
    }

    /// Points out that the scheduler serves the internet, although nobody has chosen that.
    fn public_access_note(&self) -> Option<api::Problem> {
        let listener = self.config.get().open_by_default_at?;
        if !listener.is_unspecified() && !is_public(listener) {
            return None;
        }
        // Many hosts on a private IPv4 network have a public IPv6 address, on which nothing listens by default.
        let mut addresses = self.members.as_ref()?.public_addresses().into_iter();
        let address = addresses.find(|it| it.is_ipv4() || listener.is_ipv6())?;
        let summary = format!(
            "the cluster has the public address {address}, and anyone who reaches port 8081 or 1338 can read the web \
             UI, with the names of users, jobs and domains"
        );
        let remedy = format!(
            "Run '{}' to admit only private networks and the cluster's hosts. If a firewall protects these ports, \
             the value 'all' removes this note.",
            set_setting("allow_public_networks", "none")
        );
        Some(api::Problem {
            kind: Some("public_web_ui".to_owned()),
            subject_type: Some("cluster".to_owned()),
            subject: Some(String::new()),
            summary: Some(summary),
            remedy: Some(remedy),
            ..api::Problem::default()
        })
    }

    /// Describes what hosts lack. That is a problem only once a job is pending or fails.
    fn host_notes(&self, caller: &Caller) -> Vec<api::Problem> {
        let view = self.scheduler.view();
        let is_relevant = |it: u32| {
            it != Capability::PrivateNetwork as u32 || self.config.get().expose.has_private_networks
        };
        let mut notes = Vec::new();
        let connected = view.agents.iter().filter(|it| it.connected);
        for agent in connected.filter(|it| !it.profile.is_quickstart) {
            let note = |kind: &str, summary: &str, cause: &str, remedy: &str| api::Problem {
                kind: Some(kind.to_owned()),
                subject_type: Some("host".to_owned()),
                subject: Some(agent.host.clone()),
                summary: Some(format!("host {} {summary}", agent.host)),
                detail: self
                    .access
                    .shows_internals(caller)
                    .then(|| cause.replace(terminal::is_control, " ")),
                remedy: Some(remedy.to_owned()),
                ..api::Problem::default()
            };
            let obstacles = agent.profile.obstacles.iter();
            let relevant = obstacles.filter(|it| is_relevant(*it.0));
            if let Some(cause) = relevant.map(|it| it.1.clone()).reduce(|a, b| a + ". " + &b) {
                let lacks_view = agent
                    .profile
                    .obstacles
                    .contains_key(&(Capability::Isolation as u32));
                let summary = if lacks_view {
                    "cannot run all images and isolated jobs"
                } else {
                    "cannot run all images"
                };
                let remedy = "Fix the cause, or run them on other hosts.";
                notes.push(note("images_unavailable", summary, &cause, remedy));
            }
            if let Some(cause) = &agent.profile.cgroup_error {
                let summary = "has no cgroups, so it only samples the memory of tasks and does not limit their CPU";
                let remedy = "Run the agent as root, with the kernel's memory controller enabled. To accept this, \
                              restart the agent with -cgroup_root=none";
                notes.push(note("cgroups_unavailable", summary, cause, remedy));
            }
        }
        notes
    }

    /// Converts problems, without the details that the read policy hides from `caller`.
    pub(super) async fn visible_problems(
        &self,
        caller: &Caller,
        problems: Vec<&Problem>,
    ) -> Result<Vec<api::Problem>, Rejection> {
        let jobs: Vec<_> = problems.iter().filter_map(|it| it.subject.job()).collect();
        let hidden = self.hidden(caller, jobs).await?;
        let shows_internals = self.access.shows_internals(caller);
        let convert = |problem: &Problem| {
            let job = problem.subject.job();
            let is_shown = job.map_or(shows_internals, |job| !hidden.contains(job));
            api::Problem {
                kind: Some(problem.kind.name().to_owned()),
                severity: Some(problem.severity.name().to_owned()),
                subject_type: Some(problem.subject.type_name().to_owned()),
                subject: Some(problem.subject.name()),
                summary: Some(problem.summary.clone()),
                detail: problem.detail.clone().filter(|_| is_shown),
                remedy: Some(problem.remedy.clone()),
                since_ms: problem.since.as_ms(),
            }
        };
        Ok(problems.into_iter().map(convert).collect())
    }
}
