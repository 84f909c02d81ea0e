//! Host maintenance.

use super::command::ParsedCommand;
use super::{Admin, fail};
use crate::duration::Span;
use crate::exit::Outcome;
use crate::transport::scheduler::Retry;
use aurora_base::config_file;
use aurora_thrift::api::{
    HostStatus, Hosts, MaintenanceMode, PercentageSlaPolicy, ResponseResult, SlaPolicy,
};
use aurora_thrift::service::{
    DrainHosts, EndMaintenance, MaintenanceStatus, Request, SlaDrainHosts, StartMaintenance,
};
use std::collections::BTreeSet;
use std::path::Path;

/// Returns the non-empty lines of a file.
pub(super) fn lines(path: &str) -> Outcome<BTreeSet<String>> {
    let text = config_file::read(Path::new(path));
    let text = text.map_err(|error| fail(format!("cannot read {path}: {error}")))?;
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    Ok(lines.map(str::to_owned).collect())
}

/// Splits a comma-separated list.
pub(super) fn listed(text: &str) -> BTreeSet<String> {
    let names = text
        .split(',')
        .map(str::trim)
        .filter(|name| !name.is_empty());
    names.map(str::to_owned).collect()
}

/// Returns the hosts of `--filename` or `--hosts`.
pub(super) fn named(given: &ParsedCommand) -> Outcome<BTreeSet<String>> {
    let hosts = match (given.option("filename"), given.option("hosts")) {
        (Some(file), None) => lines(file)?,
        (None, Some(hosts)) => listed(hosts),
        (None, None) | (Some(_), Some(_)) => {
            return Err(fail("Please specify either --filename or --hosts"));
        }
    };
    if hosts.is_empty() {
        Err(fail("No valid hosts found."))
    } else {
        Ok(hosts)
    }
}

fn wire(hosts: &BTreeSet<String>) -> Option<Hosts> {
    Some(Hosts {
        host_names: hosts.iter().cloned().collect(),
    })
}

impl Admin<'_, '_> {
    fn on_hosts(&mut self, request: &Request) -> Outcome<Vec<HostStatus>> {
        Ok(match self.call(request, Retry::Always)? {
            Some(ResponseResult::StartMaintenanceResult(found)) => found.statuses,
            Some(ResponseResult::DrainHostsResult(found)) => found.statuses,
            Some(ResponseResult::MaintenanceStatusResult(found)) => found.statuses,
            Some(ResponseResult::EndMaintenanceResult(found)) => found.statuses,
            _ => Vec::new(),
        })
    }

    pub(super) fn start_maintenance(
        &mut self,
        hosts: &BTreeSet<String>,
    ) -> Outcome<Vec<HostStatus>> {
        let hosts = wire(hosts);
        let request = Request::StartMaintenance(Box::new(StartMaintenance { hosts }));
        self.on_hosts(&request)
    }

    pub(super) fn drain_hosts(&mut self, hosts: &BTreeSet<String>) -> Outcome<Vec<HostStatus>> {
        let hosts = wire(hosts);
        self.on_hosts(&Request::DrainHosts(Box::new(DrainHosts { hosts })))
    }

    pub(super) fn maintenance_status(
        &mut self,
        hosts: &BTreeSet<String>,
    ) -> Outcome<Vec<HostStatus>> {
        let hosts = wire(hosts);
        let request = Request::MaintenanceStatus(Box::new(MaintenanceStatus { hosts }));
        self.on_hosts(&request)
    }

    /// Warns about hosts that are missing from the scheduler's response.
    pub(super) fn warn_unknown_hosts(&mut self, hosts: &BTreeSet<String>, known: &[HostStatus]) {
        let known: BTreeSet<&str> = known.iter().filter_map(|s| s.host.as_deref()).collect();
        let unknown = hosts.iter().filter(|host| !known.contains(host.as_str()));
        let unknown: Vec<&str> = unknown.map(String::as_str).collect();
        if !unknown.is_empty() {
            let unknown = unknown.join(", ");
            self.warn(&format!(
                "Skipping maintenance for unknown hosts: {unknown}"
            ));
        }
    }
}

/// Returns the name of a host's mode.
pub(super) fn mode(status: &HostStatus) -> &'static str {
    status.mode.map_or("UNKNOWN", MaintenanceMode::name)
}

pub(super) fn deactivate(admin: &mut Admin<'_, '_>, given: &ParsedCommand) -> Outcome<()> {
    let hosts = named(given)?;
    let known = admin.start_maintenance(&hosts)?;
    admin.warn_unknown_hosts(&hosts, &known);
    Ok(())
}

pub(super) fn activate(admin: &mut Admin<'_, '_>, given: &ParsedCommand) -> Outcome<()> {
    let hosts = named(given)?;
    let request = Request::EndMaintenance(Box::new(EndMaintenance {
        hosts: wire(&hosts),
    }));
    admin.on_hosts(&request)?;
    let known = admin.maintenance_status(&hosts)?;
    admin.warn_unknown_hosts(&hosts, &known);
    for status in known {
        if status.mode != Some(MaintenanceMode::None) {
            let (host, mode) = (status.host.clone().unwrap_or_default(), mode(&status));
            admin.warn(&format!(
                "{host} did not return to service: it is in state {mode}"
            ));
        }
    }
    Ok(())
}

pub(super) fn status(admin: &mut Admin<'_, '_>, given: &ParsedCommand) -> Outcome<()> {
    let hosts = named(given)?;
    let mut known = admin.maintenance_status(&hosts)?;
    known.sort_by(|a, b| a.host.cmp(&b.host));
    for status in &known {
        let host = status.host.clone().unwrap_or_default();
        admin.info(&format!("{host} is in state: {}", mode(status)));
    }
    admin.warn_unknown_hosts(&hosts, &known);
    Ok(())
}

pub(super) fn sla_drain(admin: &mut Admin<'_, '_>, given: &ParsedCommand) -> Outcome<()> {
    let hosts = named(given)?;
    let percentage = given.number::<f64>("default_percentage")?.unwrap_or(95.0);
    let span = |name: &str, default: u64| -> Outcome<i64> {
        let text = given.option(name);
        let span = text.map(str::parse::<Span>).transpose();
        let span = span.map_err(|error| fail(format!("--{name}: {error}")))?;
        let seconds = span.map_or(default, |span| span.0);
        Ok(i64::try_from(seconds).unwrap_or(i64::MAX))
    };
    let policy = PercentageSlaPolicy {
        percentage,
        duration_secs: span("default_duration", 30 * 60)?,
    };
    let request = Request::SlaDrainHosts(Box::new(SlaDrainHosts {
        hosts: wire(&hosts),
        default_sla_policy: Some(SlaPolicy::PercentageSlaPolicy(policy)),
        timeout_secs: span("force_drain_timeout", 7 * 86_400)?,
    }));
    let known = admin.on_hosts(&request)?;
    admin.warn_unknown_hosts(&hosts, &known);
    admin.print_pinned(&hosts);
    Ok(())
}
