//! Finds programs, such as newly installed packages, that listen on ports which a restored cluster's jobs need.

use crate::transport::listeners;
use aurora_base::terminal::escape_line;
use aurora_model::TaskConfig;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;

const UNIT_DIRECTORIES: [&str; 2] = ["/lib/systemd/system", "/usr/lib/systemd/system"];

/// The host ports that jobs need, each with its bind address and the key of a job that uses the port.
#[derive(Debug, Default)]
pub struct NeededPorts(BTreeMap<u16, (Ipv4Addr, String)>);

impl NeededPorts {
    pub fn add(&mut self, config: &TaskConfig) {
        let mut add = |port, is_public| {
            let address = if is_public {
                Ipv4Addr::UNSPECIFIED
            } else {
                Ipv4Addr::LOCALHOST
            };
            self.0.insert(port, (address, config.job.to_string()));
        };
        for port in config.runtime.fixed_ports() {
            add(port, false);
        }
        for exposed in &config.runtime.expose {
            add(exposed.port, exposed.is_public);
        }
    }

    /// Describes the needed ports that other programs use on this host, and how to free them. Empty without conflicts.
    pub fn conflicts(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let mut units = BTreeSet::new();
        for (port, (address, job)) in &self.0 {
            if !TcpListener::bind((*address, *port))
                .is_err_and(|it| it.kind() == ErrorKind::AddrInUse)
            {
                continue;
            }
            let Some(process) = listeners::on_port(*port).iter().find_map(|it| it.process()) else {
                continue;
            };
            let read = |name| fs::read_to_string(process.join(name)).unwrap_or_default();
            let program = read("comm");
            let cgroups = read("cgroup");
            // Not a conflict: an earlier restore attempt has started aurora's port forwarder, or the job itself.
            if program.starts_with("aurora") || cgroups.contains("/aurora") {
                continue;
            }
            let pid = process.file_name().unwrap_or_default().display();
            let program = escape_line(program.trim());
            lines.push(format!(
                "  port {port} of {job} is taken by {program}, process {pid}"
            ));
            units.extend(systemd_units(&cgroups));
        }
        if lines.is_empty() {
            return lines;
        }
        lines.insert(
            0,
            "Other programs listen on ports that the jobs need:".to_owned(),
        );
        lines.push(if units.is_empty() {
            "Stop these programs, or give them other ports.".to_owned()
        } else {
            format!(
                "Unless you need these services, stop them: sudo systemctl disable --now {}",
                Vec::from_iter(units).join(" ")
            )
        });
        lines
    }
}

/// Returns the systemd service named in the contents of `/proc/PID/cgroup`. For a template instance, such as
/// `postgresql@15-main`, also returns the parent service, which starts the instance at each boot.
fn systemd_units(cgroups: &str) -> Vec<String> {
    let mut paths = cgroups
        .lines()
        .filter_map(|it| Some(it.split_once(":/system.slice/")?.1));
    let Some(unit) =
        paths.find_map(|path| path.split('/').find_map(|it| it.strip_suffix(".service")))
    else {
        return Vec::new();
    };
    let mut units = vec![escape_line(unit)];
    if let Some((parent, _)) = unit.split_once('@') {
        let has_unit = |directory: &&str| {
            Path::new(directory)
                .join(format!("{parent}.service"))
                .exists()
        };
        units.extend(
            UNIT_DIRECTORIES
                .iter()
                .any(has_unit)
                .then(|| escape_line(parent)),
        );
    }
    units
}
