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
        for exception in &setting.exceptions {
            let key = (
                exception.host.clone().unwrap_or_default(),
                exception.value.is_some(),
            );
            by_host.entry(key).or_default().push(name(setting));
        }
    }
    let findings = by_host.into_iter().map(|((host, has_flags), names)| {
        let names = list(names.into_iter());
        let (summary, remedy) = if has_flags {
            (
                format!("flags on {host} differ from the cluster's settings: {names}"),
                REMOVE_FLAGS,
            )
        } else {
            (
                format!("the agent on {host} is too old to apply the cluster's settings: {names}"),
                "Upgrade that host.",
            )
        };
        Finding::new(
            ProblemKind::FlagsDiffer,
            Subject::Host(host),
            &summary,
            remedy,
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
