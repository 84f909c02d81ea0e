//! Checks of members, hosts and backups.

use super::{Facts, Finding};
use crate::hosts::merge::{Host, address, merge};
use crate::hosts::{live_agent, may_have_agent};
use crate::timeouts;
use aurora_access::FileDefect;
use aurora_base::clock::Timestamp;
use aurora_base::format;
use aurora_engine::view::{STOOD_DOWN, View};
use aurora_model::{AgentState, HostAttributes, JobKey, MaintenanceMode, ProblemKind, Subject};
use aurora_protocol::usage::DiskSpace;
use aurora_thrift::api::{MemberRole, MemberSummary};
use std::collections::BTreeMap;
use std::time::Duration;

/// The critical threshold is the low threshold divided by this.
const DISK_CRITICAL_PART: u64 = 5;

const CLOCK_SKEW: Duration = Duration::from_secs(5);

const DAY: Duration = Duration::from_secs(86_400);
const CERTIFICATE_WARNING: Duration = DAY.saturating_mul(14);
const CERTIFICATE_CRITICAL: Duration = DAY.saturating_mul(3);

/// Backups are stale after this many intervals, and never sooner than [`BACKUP_AGE_MIN`].
const BACKUP_INTERVALS: u32 = 2;
const BACKUP_AGE_MIN: Duration = Duration::from_secs(30);

/// Maximum number of names in one summary or detail.
const NAMED_MAX: usize = 5;

pub(super) fn findings(facts: &Facts<'_>) -> Vec<Finding> {
    let hosts = merge(facts.tables, facts.members.to_vec());
    let mut found = Vec::from_iter(quorum(facts));
    found.extend(facts.view.is_outranked.then(replaced));
    found.extend(rejected_agents(facts));
    found.extend(backups(facts));
    found.extend(flags_differ(facts));
    found.extend(facts.leader.security_file.map(security_file));
    for member in facts.members.iter().filter(|it| it.is_reachable) {
        found.extend(unadopted_address(member).or_else(|| unreached_by_agents(facts, member)));
    }
    found.extend(uncertified_name(facts));
    found.extend(version_skew(facts, &hosts));
    for host in hosts.iter().filter(|it| !it.record.is_some_and(is_drained)) {
        found.extend(host.member.as_ref().and_then(|it| member_down(host, it)));
        found.extend(host.record.and_then(|it| agent(facts, it)));
    }
    let is_leader = |it: &&Host<'_>| it.member.as_ref().is_some_and(is_leader);
    if let Some(host) = hosts.iter().find(is_leader) {
        // Its agent may report the same disk or certificate, which must count as one problem.
        let subject = match (host.record, &host.member) {
            (None, Some(member)) => Subject::Member(address(member).to_owned()),
            _ => Subject::Host(host.name.clone()),
        };
        let leader = facts.leader;
        found.extend(low_disks(facts, &subject, &leader.disks));
        found.extend(certificate(facts, &subject, leader.certificate_expiry));
    }
    for report in facts.reports {
        if facts
            .tables
            .host(&report.host)
            .is_none_or(|it| is_drained(it))
        {
            continue;
        }
        let subject = Subject::Host(report.host.clone());
        found.extend(low_disks(facts, &subject, &report.disks));
        found.extend(certificate(facts, &subject, report.certificate_expiry));
        found.extend(clock_skew(facts, subject, report.clock_offset_ms));
        let at_risk = report.shared_memory_at_risk.iter();
        found.extend(at_risk.map(|job| shared_memory(job, &report.host)));
        let databases = report.databases.iter();
        found.extend(databases.map(|(job, path)| super::data::ephemeral_database(job, path)));
        let files = report.written_files.iter();
        found.extend(files.map(|(job, path)| super::data::ephemeral_files(job, path)));
    }
    found
}

fn replaced() -> Finding {
    let summary = "this scheduler is not the cluster's leader: the hosts follow a later one";
    let remedy = aurora_engine::REPLACED_REMEDY.to_owned();
    let finding = Finding::of_cluster(ProblemKind::NoLeader, summary, remedy);
    finding.critical_if(true).after(timeouts::DOWN_GRACE)
}

/// Describes a cluster without a connected agent. That alone is only a note, because the hosts may not have joined yet.
pub(crate) fn no_agent(remedy: &str) -> Finding {
    let summary = "no host can run a task, because no agent is connected";
    Finding::of_cluster(ProblemKind::NoAgent, summary, remedy)
}

fn rejected_agents(facts: &Facts<'_>) -> Option<Finding> {
    let rejection = facts.leader.agent_rejection.as_deref()?;
    if facts.leader.uses_mesos || may_have_agent(facts.tables, facts.view) {
        return None;
    }
    let remedy = "The leader has rejected an agent. If its key differs, copy the scheduler's agent.key, usually next \
                  to its log directory, to the agent's -agent_key_file. 'sudo aurora host config' shows both paths.";
    let finding = no_agent(remedy).with_detail(Some(rejection));
    // An agent that has missed a rotation of the keys is rejected once before it renews them.
    Some(finding.critical_if(true).after(timeouts::DOWN_GRACE))
}

fn is_leader(member: &MemberSummary) -> bool {
    member.role == Some(MemberRole::Leader)
}

pub(crate) fn is_drained(record: &HostAttributes) -> bool {
    record.mode == MaintenanceMode::Drained
}

/// The reachable and the unreachable voters.
pub(super) fn voters(members: &[MemberSummary]) -> (Vec<&MemberSummary>, Vec<&MemberSummary>) {
    let voters = members
        .iter()
        .filter(|it| it.role != Some(MemberRole::Learner));
    voters.partition(|it| it.is_reachable)
}

pub(crate) fn list<'a>(names: impl ExactSizeIterator<Item = &'a str>) -> String {
    let others = names.len().saturating_sub(NAMED_MAX);
    let named = Vec::from_iter(names.take(NAMED_MAX)).join(", ");
    match others {
        0 => named,
        _ => format!("{named} and {others} more"),
    }
}

/// Explains why a scheduler with these members and this view has no known leader.
pub fn no_leader(members: &[MemberSummary], quorum: usize, view: &View) -> Finding {
    if view.replica == STOOD_DOWN {
        return super::restore::stood_down(view);
    }
    let (up, down) = voters(members);
    let reachable = Vec::from_iter(members.iter().filter(|it| it.is_reachable).map(address));
    let (summary, remedy) = if view.replica == crate::EMPTY {
        (
            "this scheduler has no leader: its log is not initialized".to_owned(),
            format!(
                "{} For a new ensemble that is defined by flags, see apache-operations.md in the manual.",
                aurora_base::advice::initialize_log(None, false)
            ),
        )
    } else if up.len() < quorum && !down.is_empty() {
        (
            format!(
                "no leader is known at {}: {} of {} voting members are reachable, and {quorum} are needed",
                list(reachable.into_iter()),
                up.len(),
                up.len() + down.len()
            ),
            aurora_model::quorum_remedy(&list(down.iter().map(|it| address(it)))),
        )
    } else {
        (
            "the cluster has no leader, although a quorum is reachable".to_owned(),
            "Check 'systemctl status aurora-scheduler' on the schedulers; one may still be replaying its log."
                .to_owned(),
        )
    };
    Finding::of_cluster(ProblemKind::NoLeader, &summary, remedy)
        .with_detail(view.obstacle.as_deref())
        .critical_if(true)
        .after(timeouts::ELECTION_GRACE)
}

fn quorum(facts: &Facts<'_>) -> Option<Finding> {
    let (up, down) = voters(facts.members);
    // A single scheduler is a deliberate choice.
    if facts.members.len() <= 1 || up.len() > facts.leader.quorum {
        return None;
    }
    let finding =
        |summary: &str, remedy| Finding::of_cluster(ProblemKind::QuorumAtRisk, summary, remedy);
    if down.is_empty() {
        let summary = format!(
            "the quorum has no margin: {} of {} schedulers vote, and all of them are needed",
            up.len(),
            facts.members.len()
        );
        let remedy = "Run three schedulers ('aurora host invite --scheduler'), or only one. 'aurora host list' \
                      shows why a member does not vote.";
        return Some(finding(&summary, remedy.to_owned()).after(timeouts::HOST_CHANGE_GRACE));
    }
    let summary = format!(
        "the quorum has no margin: {} of {} voting members are up, and the next failure stops the cluster",
        up.len(),
        up.len() + down.len()
    );
    let remedy = format!(
        "Start or replace the scheduler at {}. Until then, do not restart another one.",
        list(down.iter().map(|it| address(it)))
    );
    Some(
        finding(&summary, remedy)
            .critical_if(true)
            .after(timeouts::DOWN_GRACE),
    )
}

fn member_down(host: &Host<'_>, member: &MemberSummary) -> Option<Finding> {
    if member.is_reachable {
        return None;
    }
    let (address, name) = (address(member), &host.name);
    let remedy = format!(
        "Run 'aurora doctor' on that host, and check that its peer port is reachable. If it is permanently lost, \
         run 'aurora host remove {name}'."
    );
    let (subject, summary) = (
        Subject::Member(address.to_owned()),
        format!("scheduler {address} is down"),
    );
    Some(
        Finding::new(ProblemKind::MemberDown, subject, &summary, remedy)
            .after(timeouts::DOWN_GRACE),
    )
}

fn unadopted_address(member: &MemberSummary) -> Option<Finding> {
    let (old, new) = (address(member), member.new_address.as_ref()?);
    let reason = member.address_problem.as_ref()?;
    let summary =
        format!("scheduler {old} was renamed to {new}, which the others have not reached");
    let remedy = format!(
        "Make {new} reachable from all hosts, through DNS or /etc/hosts, or undo the rename. Until then the cluster \
         uses {old}, which must keep working."
    );
    let subject = Subject::Member(old.to_owned());
    let finding = Finding::new(ProblemKind::AddressUnreachable, subject, &summary, remedy);
    Some(finding.with_detail(Some(reason)))
}

fn uncertified_name(facts: &Facts<'_>) -> Option<Finding> {
    // A lone scheduler never redirects to a leader, so its clients may use any name in its certificate.
    let name = facts
        .leader
        .uncertified_name
        .as_ref()
        .filter(|_| facts.members.len() > 1)?;
    let summary =
        format!("HTTPS clients cannot reach the leader, whose certificate is not valid for {name}");
    let remedy = "Add that name to the subjectAltName of its -tls_certificate_file.".to_owned();
    Some(Finding::new(
        ProblemKind::AddressUnreachable,
        Subject::Host(name.clone()),
        &summary,
        remedy,
    ))
}

fn unreached_by_agents(facts: &Facts<'_>, member: &MemberSummary) -> Option<Finding> {
    let address = member.address.as_ref()?;
    let agents = facts.view.agents.iter().filter(|agent| {
        let report = facts.view.contacts.get(&agent.agent);
        agent.connected && report.is_some_and(|it| it.unreachable.contains(address))
    });
    let hosts = Vec::from_iter(agents.map(|it| it.host.as_str()));
    if hosts.is_empty() {
        return None;
    }
    let summary = format!(
        "{} cannot connect to the scheduler at {address}",
        list(hosts.into_iter())
    );
    let remedy = "Check that its name resolves there, and that no firewall blocks its port. If it was renamed, keep \
                  the previous name working until then.";
    let (kind, subject) = (
        ProblemKind::AddressUnreachable,
        Subject::Member(address.clone()),
    );
    Some(Finding::new(kind, subject, &summary, remedy).after(timeouts::REDIAL_GRACE))
}

/// The stored hosts are the reference, because a new leader's view lacks agents that were lost before its term.
fn is_disconnected(facts: &Facts<'_>, record: &HostAttributes) -> bool {
    // A Mesos agent appears in the view only with an offer, so its absence means nothing.
    live_agent(facts.view, record).map_or(!facts.leader.uses_mesos, |it| !it.connected)
}

/// Whether a host that is in service has no connected agent.
pub(super) fn is_lost(facts: &Facts<'_>, host: &str) -> bool {
    let record = facts.tables.host(host);
    record.is_some_and(|it| !is_drained(it) && is_disconnected(facts, it))
}

fn agent(facts: &Facts<'_>, record: &HostAttributes) -> Option<Finding> {
    let (name, live) = (&record.host, live_agent(facts.view, record));
    let subject = || Subject::Host(name.clone());
    if is_disconnected(facts, record) {
        let remedy = format!(
            "Run 'aurora doctor' on that host. If it is down on purpose, run 'aurora host drain {name}'; if it is \
             permanently lost, 'aurora host remove {name}'."
        );
        let summary = format!("host {name} is down: its agent is not connected");
        let finding = Finding::new(ProblemKind::HostDown, subject(), &summary, remedy);
        let grace = match live {
            None => timeouts::LEADER_WARM_UP,
            Some(_) if facts.leader.uses_mesos => timeouts::DOWN_GRACE,
            // The driver has already waited for `-agent_timeout`.
            Some(_) => Duration::ZERO,
        };
        return Some(finding.critical_if(true).after(grace));
    }
    let AgentState::DiskPressure(reason) = &live?.profile.state else {
        return None;
    };
    let reports = facts.reports.iter().filter(|it| it.host == *name);
    let mut disks = reports.flat_map(|it| &it.disks);
    let largest = disks.find_map(|it| largest_task(facts, it));
    let summary = format!(
        "{name} accepts no tasks because its disk is full{}",
        largest.unwrap_or_default()
    );
    let finding = Finding::new(ProblemKind::LowDisk, subject(), &summary, DISK_REMEDY);
    Some(finding.with_detail(Some(reason)).critical_if(true))
}

const DISK_REMEDY: &str = "Free space on that file system, or enlarge it. Look for large sandboxes, data \
    directories, images and backups.";

fn low_disks(facts: &Facts<'_>, subject: &Subject, disks: &[DiskSpace]) -> Vec<Finding> {
    let low = disks.iter().filter_map(|it| low_disk(facts, subject, it));
    low.collect()
}

fn low_disk(facts: &Facts<'_>, subject: &Subject, disk: &DiskSpace) -> Option<Finding> {
    let low = disk.low_threshold_bytes();
    let free = disk.effective_free_bytes();
    let is_open = facts.is_open(ProblemKind::LowDisk, subject.clone());
    if free >= if is_open { low + low / 5 } else { low } {
        return None;
    }
    let lack = if disk.lacks_inodes() {
        format!("inodes: {} of {}", disk.free_inodes, disk.total_inodes)
    } else {
        let [free, total] = [disk.free_bytes, disk.total_bytes].map(format::bytes);
        format!("disk space: {free} of {total}")
    };
    let largest = largest_task(facts, disk).unwrap_or_default();
    let summary = format!("{} is low on {lack} free{largest}", subject.name());
    let finding = Finding::new(ProblemKind::LowDisk, subject.clone(), &summary, DISK_REMEDY);
    let finding = finding.with_detail(Some(&format!("the file system of {}", disk.path)));
    Some(finding.critical_if(free < low / DISK_CRITICAL_PART))
}

/// Returns a suffix for the summary, which names the job that uses the most of a disk.
fn largest_task(facts: &Facts<'_>, disk: &DiskSpace) -> Option<String> {
    let files = disk.largest_task.as_ref()?;
    let job = facts
        .tables
        .owning_job(facts.tables.task(&files.task)?.job());
    let size = format::bytes(files.bytes);
    let count = files.count;
    Some(format!("; a task of {job} has {size} in {count} files"))
}

fn clock_skew(facts: &Facts<'_>, subject: Subject, offset_ms: i64) -> Option<Finding> {
    let offset = Duration::from_millis(offset_ms.unsigned_abs());
    let is_open = facts.is_open(ProblemKind::ClockSkew, subject.clone());
    if offset < if is_open { CLOCK_SKEW / 2 } else { CLOCK_SKEW } {
        return None;
    }
    let direction = if offset_ms > 0 { "ahead of" } else { "behind" };
    let (name, offset) = (subject.name(), format::duration(offset));
    let summary = format!("the clock of {name} is {offset} {direction} the leader's");
    let remedy =
        "Enable time synchronization on that host and on the leader: 'timedatectl set-ntp true'.";
    Some(Finding::new(
        ProblemKind::ClockSkew,
        subject,
        &summary,
        remedy,
    ))
}

fn shared_memory(job: &JobKey, host: &str) -> Finding {
    let summary = format!(
        "logind may have deleted the shared memory of {job} on {host}, or may do so at a logout"
    );
    let remedy = format!(
        "Its user did not linger while it ran. Run 'sudo loginctl enable-linger {}' on that host (with the agent's \
         user instead, if the agent is not root), and then 'aurora restart {job}'.",
        job.role()
    );
    Finding::of_job(ProblemKind::SharedMemoryAtRisk, job, &summary, remedy)
}

fn certificate(facts: &Facts<'_>, subject: &Subject, expiry: Option<Timestamp>) -> Option<Finding> {
    let left = Some(expiry?.since(facts.now)).filter(|left| *left < CERTIFICATE_WARNING)?;
    let when = if left.is_zero() {
        "has expired".to_owned()
    } else {
        format!("expires in {}", format::duration(left))
    };
    let summary = format!("the TLS certificate of {} {when}", subject.name());
    let remedy =
        "Renew the file of -tls_certificate_file on that host. It is reloaded without a restart.";
    let kind = ProblemKind::CertificateExpiring;
    let finding = Finding::new(kind, subject.clone(), &summary, remedy);
    Some(finding.critical_if(left < CERTIFICATE_CRITICAL))
}

fn version_skew(facts: &Facts<'_>, hosts: &[Host<'_>]) -> Option<Finding> {
    let own = facts.leader.version.as_str();
    let mut others = BTreeMap::<&str, Vec<&str>>::new();
    for host in hosts {
        let member = host.member.as_ref().filter(|it| it.is_reachable);
        let agent = host.record.and_then(|it| live_agent(facts.view, it));
        let agent = agent.filter(|it| it.connected && !facts.leader.uses_mesos);
        let versions = [
            member.and_then(|it| it.version.as_deref()),
            agent.map(|it| it.profile.version.as_str()),
        ];
        if let Some(version) = versions.into_iter().flatten().find(|it| *it != own) {
            others.entry(version).or_default().push(&host.name);
        }
    }
    let parts = others.into_iter();
    let parts: Vec<_> = parts
        .map(|(version, names)| format!("{version} on {}", list(names.into_iter())))
        .collect();
    (!parts.is_empty()).then(|| {
        let summary = format!("versions differ: {own} on the leader, {}", parts.join("; "));
        let remedy = "Install the same release on all hosts and restart their daemons. 'aurora host list' shows \
                      the versions.";
        Finding::of_cluster(ProblemKind::VersionSkew, &summary, remedy)
            .after(timeouts::HOST_CHANGE_GRACE)
    })
}

fn flags_differ(facts: &Facts<'_>) -> Option<Finding> {
    // Compare only reported values: a member whose release lacks a flag does not count as different.
    let mut flags = BTreeMap::<&str, BTreeMap<&str, Vec<&str>>>::new();
    for (member, reported) in &facts.leader.member_flags {
        for (name, value) in reported {
            let values = flags.entry(name).or_default();
            values.entry(value).or_default().push(member);
        }
    }
    flags.retain(|_, values| values.len() > 1);
    let parts = flags.iter().flat_map(|(name, values)| {
        let values = values.iter();
        values.map(move |(value, members)| format!("-{name}={value} on {}", members.join(", ")))
    });
    let detail = Vec::from_iter(parts).join("; ");
    (!flags.is_empty()).then(|| {
        let names = list(flags.keys().copied());
        let summary =
            format!("the schedulers' flags differ, so a failover changes the rules: {names}");
        let remedy = if flags.keys().all(|it| aurora_model::settings::NAMES.contains(it)) {
            "Run 'sudo aurora setting set NAME VALUE' for each. It names the hosts whose own flags have to be removed."
        } else {
            "Set the same values on all schedulers, and restart them one at a time."
        };
        Finding::of_cluster(
            ProblemKind::FlagsDiffer,
            &summary,
            remedy,
        )
        .with_detail(Some(&detail))
        .after(timeouts::HOST_CHANGE_GRACE)
    })
}

fn backups(facts: &Facts<'_>) -> Option<Finding> {
    let leader = facts.leader;
    let limit = leader
        .backup_interval
        .saturating_mul(BACKUP_INTERVALS)
        .max(BACKUP_AGE_MIN);
    let age = leader.backups.newest.map(|at| facts.now.since(at));
    // Only the leader takes backups, so the previous leader may have a recent one, unless it reported this problem.
    let is_open = facts.is_open(ProblemKind::BackupStale, Subject::Cluster);
    let has_always_led = facts.members.len() <= 1 && age.is_some();
    let is_due = is_open || has_always_led || leader.leading_for > limit;
    let summary = match age {
        _ if leader.backups.is_incomplete => {
            "the last backup lacks the content of some Files".to_owned()
        }
        _ if leader.backups.error.is_some() => "the last backup failed".to_owned(),
        Some(age) if is_due && age > limit => {
            format!(
                "the leader's newest backup is {} old",
                format::duration(age)
            )
        }
        None if is_due => "the leader has no backup".to_owned(),
        Some(_) | None => return None,
    };
    let fix = if leader.backups.is_incomplete && !leader.lost_files.is_empty() {
        "Deploy the jobs whose Files are lost"
    } else {
        "Check that -backup_dir on the leader is writable and has space"
    };
    let remedy = format!(
        "{fix}, then run 'aurora_admin scheduler_backup_now {}'.",
        leader.cluster
    );
    let finding = Finding::of_cluster(ProblemKind::BackupStale, &summary, remedy);
    Some(finding.with_detail(leader.backups.error.as_deref()))
}

/// Quotes nothing from the file, because problems have more readers than it does.
fn security_file(defect: FileDefect) -> Finding {
    let summary = match defect {
        FileDefect::Invalid => {
            "the leader's security file is invalid or unreadable: the previous rules apply, and a restart would fail"
        }
        FileDefect::Ineffective => {
            "the leader's security file has permissions or roles that grant nothing"
        }
    };
    let remedy =
        "Correct the entries that the leader's log names. The file is reloaded automatically.";
    let kind = ProblemKind::SecurityFile;
    Finding::of_cluster(kind, summary, remedy).critical_if(defect == FileDefect::Invalid)
}
