//! Checks of the hosts' identities and of the cluster's keys.

use super::cluster::list;
use super::{Facts, Finding};
use crate::timeouts;
use aurora_model::{ProblemKind, Subject};
use aurora_scheduler::keys::Revocation;
use aurora_storage::Tables;
use std::collections::BTreeMap;
use std::time::Duration;

pub(crate) const SAVE_KEY: &str = "Copy replica.key from a scheduler, store it apart from the backups, and run 'aurora \
                                   backup verify-key FILE'. Keep the previous copy for older backups.";

/// Explains why a rotation has to wait.
pub(crate) fn locked_out(keyless: &[String]) -> String {
    format!(
        "New keys would lock out {}, which the cluster has no host key for. Start the daemons there, or \
         run 'aurora host remove' for hosts that are gone.",
        list(keyless.iter().map(String::as_str))
    )
}

fn unsaved_key(tables: &Tables) -> Option<Finding> {
    tables.keys().rotation()?.unsaved_since?;
    tables.sealed_values().next()?;
    let summary =
        "replica.key was rotated, so an earlier copy does not decrypt the secrets in new backups";
    let finding = Finding::of_cluster(ProblemKind::KeyNotSaved, summary, SAVE_KEY);
    let repository = tables.cluster_backup().settings.as_ref();
    Some(finding.after(repository.map_or(Duration::ZERO, |_| timeouts::KEY_BACKUP_GRACE)))
}

pub(super) fn findings(facts: &Facts<'_>) -> Vec<Finding> {
    let (mut found, tables) = (Vec::new(), facts.tables);
    let members = Vec::from_iter(facts.members.iter().filter_map(|it| it.address.as_deref()));
    let due = Revocation::of(tables, &members, !facts.leader.uses_mesos);
    for record in due.to_revoke.iter().filter(|_| !due.keyless.is_empty()) {
        let summary = format!(
            "the removed host {} still holds the cluster's keys",
            record.host
        );
        let (subject, remedy) = (Subject::Host(record.host.clone()), locked_out(&due.keyless));
        found.push(
            Finding::new(ProblemKind::KeysNotRevoked, subject, &summary, remedy)
                .after(timeouts::KEY_ROTATION_GRACE),
        );
    }
    found.extend(unsaved_key(tables));
    let was_replaced = tables
        .keys()
        .rotation()
        .is_some_and(|it| !it.grants.is_empty());
    if facts.leader.had_image_key && !was_replaced {
        let summary = "the cluster's keys were generated on another machine, so every copy of that disk image has them";
        let remedy = "Run 'aurora host rotate-keys'.".to_owned();
        found.push(Finding::of_cluster(
            ProblemKind::KeysFromImage,
            summary,
            remedy,
        ));
    }
    let mut agents = BTreeMap::<_, Vec<_>>::new();
    // Mesos allows several agents on one host.
    for agent in facts.native_agents() {
        agents
            .entry(&agent.host)
            .or_default()
            .push(agent.agent.as_str());
    }
    for (host, agents) in agents.into_iter().filter(|(_, it)| it.len() > 1) {
        let summary = format!(
            "{} hosts are named {host}, so constraints and drains treat them as one",
            agents.len()
        );
        let remedy =
            "Rename one of them, or give its agent another -hostname, and restart that agent."
                .to_owned();
        let finding = Finding::new(
            ProblemKind::DuplicateHost,
            Subject::Host(host.clone()),
            &summary,
            remedy,
        );
        found.push(finding.with_detail(Some(&format!("agents {}", list(agents.into_iter())))));
    }
    found
}
