//! Checks that the cluster's settings are in effect on every host.

use super::cluster::list;
use super::{Facts, Finding};
use aurora_model::{ProblemKind, Subject};
use aurora_thrift::api::SettingSummary;
use std::collections::BTreeMap;

const REMOVE_FLAGS: &str = "'aurora setting list' shows the values. Store the one for all hosts with 'sudo aurora \
    setting set NAME VALUE'. Then remove the flag from the file that 'sudo aurora host config' names on that host, and \
    restart its daemon.";

fn name(setting: &SettingSummary) -> &str {
    setting.name.as_deref().unwrap_or_default()
}

pub(super) fn findings(facts: &Facts<'_>) -> Vec<Finding> {
    let mut by_host = BTreeMap::<_, Vec<_>>::new();
    for setting in facts.leader.settings.iter().filter(|it| it.has_conflict) {
        for exception in setting.exceptions.iter().filter(|it| it.value.is_some()) {
            let host = exception.host.clone().unwrap_or_default();
            by_host.entry(host).or_default().push(name(setting));
        }
    }
    let findings = by_host.into_iter().map(|(host, names)| {
        let names = list(names.into_iter());
        let summary = format!("flags on {host} differ from the cluster's settings: {names}");
        Finding::new(
            ProblemKind::FlagsDiffer,
            Subject::Host(host),
            &summary,
            REMOVE_FLAGS,
        )
    });
    findings.chain(unreadable(facts)).collect()
}

fn unreadable(facts: &Facts<'_>) -> Option<Finding> {
    let names = Vec::from_iter(
        facts
            .leader
            .settings
            .iter()
            .filter(|it| it.is_unreadable)
            .map(name),
    );
    if names.is_empty() {
        return None;
    }
    let summary = format!(
        "the leader's replica.key cannot decrypt the settings {}",
        list(names.into_iter())
    );
    let remedy = "Install the replica.key that encrypted them and restart the schedulers, or run 'sudo aurora setting \
                  set' for each one. Until then, they have no effect.";
    Some(Finding::of_cluster(
        ProblemKind::SecretsUnreadable,
        &summary,
        remedy,
    ))
}
