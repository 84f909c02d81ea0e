//! `host_drain`: the client checks the jobs itself, and skips hosts if too few instances would stay
//! up.

use super::command::ParsedCommand;
use super::hosts::{mode, named};
use super::sla::{Domain, Sla, groups};
use super::{Admin, fail};
use crate::exit::Outcome;
use crate::timeouts;
use aurora_thrift::api::MaintenanceMode;
use nix::unistd::{AccessFlags, access};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Jobs with fewer instances are ignored.
const MIN_COUNT: usize = 20;

fn limit(admin: &mut Admin<'_, '_>, given: &ParsedCommand) -> Outcome<Sla> {
    let option = |name: &str| given.option(name);
    match (
        option("override_percentage"),
        option("override_duration"),
        option("override_reason"),
    ) {
        (None, None, None) => Sla::read("95", "30m"),
        (Some(percentage), Some(duration), Some(reason)) => {
            admin.info(&format!(
                "Overriding the SLA with {percentage} % and {duration}: {reason}"
            ));
            Sla::read(percentage, duration)
        }
        _ => Err(fail(
            "--override_percentage, --override_duration and --override_reason must be specified together",
        )),
    }
}

pub(super) fn host_drain(admin: &mut Admin<'_, '_>, given: &ParsedCommand) -> Outcome<()> {
    let hosts = named(given)?;
    let limit = limit(admin, given)?;
    let groups = groups(&hosts, given.option("grouping"))?;
    let script = given
        .option("post_drain_script")
        .map(executable)
        .transpose()?;
    admin.warn("host_drain is deprecated; use sla_host_drain");
    let known = admin.start_maintenance(&hosts)?;
    admin.warn_unknown_hosts(&hosts, &known);
    admin.print_pinned(&hosts);
    let mut undrained = BTreeSet::new();
    for group in groups.into_values() {
        let domain = Domain::load(admin, MIN_COUNT)?;
        let impacts = domain.without(&group, limit, &BTreeMap::new());
        let violated: Vec<&str> = impacts
            .iter()
            .filter(|f| !f.safe)
            .map(|f| f.job.as_str())
            .collect();
        if !violated.is_empty() {
            let (names, jobs) = (join(&group), violated.join(", "));
            admin.info(&format!(
                "Skipping {names}: too few instances of {jobs} would stay up"
            ));
            undrained.extend(group);
            continue;
        }
        let drained = drain(admin, &group)?;
        for host in &drained {
            if let Some(script) = &script {
                run(admin, script, host);
            }
        }
        undrained.extend(group.difference(&drained).cloned());
    }
    if undrained.is_empty() {
        return Ok(());
    }
    let names: Vec<&str> = undrained.iter().map(String::as_str).collect();
    admin.print(&format!(
        "Hosts that were not drained: {}",
        join(&undrained)
    ));
    if let Some(path) = given.option("unsafe_hosts_file") {
        let text = format!("{}\n", names.join("\n"));
        let written = std::fs::write(path, text);
        written.map_err(|error| fail(format!("cannot write {path}: {error}")))?;
    }
    Ok(())
}

fn join(hosts: &BTreeSet<String>) -> String {
    let names: Vec<&str> = hosts.iter().map(String::as_str).collect();
    names.join(", ")
}

/// Drains hosts and waits. Returns the hosts that were drained before the timeout.
fn drain(admin: &mut Admin<'_, '_>, hosts: &BTreeSet<String>) -> Outcome<BTreeSet<String>> {
    admin.drain_hosts(hosts)?;
    let time = admin.session.ctx.time();
    let start = time.now();
    loop {
        let statuses = admin.maintenance_status(hosts)?;
        let drained = statuses
            .iter()
            .filter(|s| s.mode == Some(MaintenanceMode::Drained));
        let drained: BTreeSet<String> = drained.filter_map(|s| s.host.clone()).collect();
        if drained.len() == statuses.len() || time.now().since(start) >= timeouts::ADMIN_DRAIN {
            for status in &statuses {
                let host = status.host.clone().unwrap_or_default();
                admin.info(&format!("{host} is in state: {}", mode(status)));
            }
            return Ok(drained);
        }
        time.sleep(timeouts::ADMIN_DRAIN_POLL_INTERVAL);
    }
}

/// Checks a script before any host is drained. The path is made absolute, or a bare name would be looked up in `PATH`.
fn executable(script: &str) -> Outcome<PathBuf> {
    let path = std::path::absolute(script).ok().filter(|it| it.is_file());
    let path = path.ok_or_else(|| fail(format!("No such file: {script}")))?;
    access(&path, AccessFlags::X_OK)
        .map_err(|_| fail(format!("{script} is not executable: run chmod +x on it")))?;
    Ok(path)
}

fn run(admin: &mut Admin<'_, '_>, script: &Path, host: &str) {
    let result = Command::new(script).arg(host).stdin(Stdio::null()).status();
    let script = script.display();
    match result {
        Ok(status) if status.success() => {}
        Ok(status) => admin.warn(&format!("{script} {host}: {status}")),
        Err(error) => admin.warn(&format!("{script} {host}: {error}")),
    }
}
