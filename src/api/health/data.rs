//! Finds data directories that a task could not use, or that exist on several hosts.

use super::{Facts, Finding};
use aurora_model::{ProblemKind, Subject};

pub(super) fn findings(facts: &Facts<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for pin in facts.tables.data().iter() {
        for name in pin.directories.keys() {
            let copies = facts.view.data_copies(pin, name);
            let (instance, host) = (format!("{}/{}", pin.job, pin.instance), &pin.host);
            let finding = |kind, what: &str, remedy: &str| {
                let summary = format!("data '{name}' of {instance} on {host} {what}");
                let remedy = format!(
                    "{remedy} To use another copy as it is, stop the job and run 'aurora data move --accept {instance} HOST'."
                );
                Finding::new(kind, Subject::Job(pin.job.clone()), &summary, remedy)
            };
            if let Some(fault) = &copies.fault {
                let found = finding(
                    ProblemKind::DataUnusable,
                    &format!("cannot be used: {fault}"),
                    "Mount or restore it.",
                );
                findings.push(
                    found.critical_if(
                        facts
                            .tables
                            .active_instance(&pin.job, pin.instance)
                            .is_some(),
                    ),
                );
            }
            if !copies.others.is_empty() {
                let hosts = super::cluster::list(copies.others.iter().map(|(host, _)| *host));
                let remedy = "'aurora data list' shows the generation of each copy. Unless the hosts share that storage, \
                              delete the ones that you no longer need.";
                findings.push(finding(
                    ProblemKind::DataCopies,
                    &format!("has another copy on {hosts}"),
                    remedy,
                ));
            }
        }
    }
    findings
}
