//! Lists the external prerequisites of the jobs in a backup, before the restore changes the host.

use super::{RestoreOptions, Result};
use crate::daemon::cluster_backup::{manifest::Manifest, packages};
use aurora_base::secret::hide;
use aurora_client::context::Context;
use aurora_client::{NeededPorts, UnfinishedDeploys};
use aurora_model::{Container, Image, TaskConfig};
use aurora_storage::{JobKind, Tables};
use nix::unistd::User;
use std::collections::BTreeSet;

/// The prerequisites of a restore. Each set holds the output lines of one section.
#[derive(Default)]
struct Prerequisites {
    users: BTreeSet<String>,
    on_host: BTreeSet<String>,
    builds: BTreeSet<String>,
    downloads: BTreeSet<String>,
}

impl Prerequisites {
    fn add(&mut self, config: &TaskConfig) {
        let job = &config.job;
        let runtime = &config.runtime;
        if !matches!(User::from_name(job.role()), Ok(Some(_))) {
            self.users.insert(job.role().to_owned());
        }
        match &config.container {
            Container::Docker { image, .. } => self
                .downloads
                .insert(format!("{image}, and a Docker engine")),
            Container::Mesos {
                image: Some(Image::Docker { name, tag }),
                ..
            } => {
                let separator = if tag.starts_with("sha256:") { '@' } else { ':' };
                self.downloads.insert(format!("{name}{separator}{tag}"))
            }
            Container::Mesos { .. } => {
                runtime.backup.is_none() && self.on_host.insert(job.to_string())
            }
        };
        let uris = config.fetcher_uris.iter();
        self.downloads
            .extend(uris.map(|it| hide(&it.value).into_owned()));
        for build in runtime.build.iter().chain(&runtime.build_steps) {
            let first_line = build.command.trim().lines().next().unwrap_or_default();
            self.builds.insert(first_line.to_owned());
        }
    }
}

fn print_section(ctx: &mut Context<'_>, heading: &str, lines: impl IntoIterator<Item = String>) {
    let lines = Vec::from_iter(lines.into_iter().map(|it| format!("  {it}")));
    if !lines.is_empty() {
        ctx.print_lines([heading.to_owned()].iter().chain(&lines));
    }
}

fn join(names: &BTreeSet<String>, separator: &str) -> Option<String> {
    names.iter().cloned().reduce(|a, b| a + separator + &b)
}

/// Finds the deploys that were unfinished when the backup was made.
pub(super) fn unfinished_deploys(tables: &Tables) -> UnfinishedDeploys {
    let mut found = UnfinishedDeploys::default();
    for mixed in tables.mixed_applications() {
        found.applications.insert(mixed.name.to_owned());
    }
    for record in tables.jobs_of_open_deploys() {
        found
            .applications
            .extend(record.application().map(|it| it.name.clone()));
        if record.current().kind() == JobKind::Batch && tables.is_changing(record.key()) {
            found.batch_jobs.push(record.key().clone());
        }
    }
    found
}

/// Returns the ports that the jobs need. If other programs use some of the ports, the operator can stop those programs
/// first. That includes programs from the packages that were installed during [`review_prerequisites`].
pub(super) fn review_ports(
    tables: &Tables,
    options: &RestoreOptions,
    ctx: &mut Context<'_>,
) -> Result<NeededPorts> {
    let mut ports = NeededPorts::default();
    for config in tables.live_configs() {
        let is_stopped = tables
            .stored_record(&config.job)
            .is_some_and(|it| it.is_idle());
        if !is_stopped && !options.is_rehearsal {
            ports.add(config);
        }
    }
    let conflicts = ports.conflicts();
    ctx.print_lines(&conflicts);
    if conflicts.is_empty() || options.is_confirmed {
        return Ok(ports);
    }
    if ctx.confirm("Free the ports in another terminal. Continue?") != Some(true) {
        return Err("nothing was changed. Free the ports, and run this command again".into());
    }
    Ok(ports)
}

/// If this host lacks users or packages, the operator gets the chance to add them first.
pub(super) fn review_prerequisites(
    tables: &Tables,
    manifest: &Manifest,
    options: &RestoreOptions,
    ctx: &mut Context<'_>,
) -> Result<()> {
    let mut needs = Prerequisites::default();
    tables.live_configs().for_each(|it| needs.add(it));
    let users = needs
        .users
        .iter()
        .map(|it| format!("sudo useradd --create-home {it}"));
    print_section(
        ctx,
        "Some roles have no user on this host. Their jobs and data wait until you run:",
        users,
    );
    ctx.report("missing_users", Vec::from_iter(needs.users.iter().cloned()));
    let missing = &manifest.packages - &packages::installed();
    let heading = "These jobs run programs of the host, which are not in the backup:";
    print_section(ctx, heading, join(&needs.on_host, ", "));
    let heading = "The former host had these packages, and this one does not. Install those that the jobs need:";
    print_section(ctx, heading, join(&missing, " "));
    ctx.report("missing_packages", Vec::from_iter(missing.iter().cloned()));
    let heading = "These builds run again, so their package indexes must be reachable:";
    print_section(ctx, heading, needs.builds);
    let heading = "These images and files are downloaded again, so their registries and servers must be reachable:";
    print_section(ctx, heading, needs.downloads);
    if options.is_confirmed || needs.users.is_empty() && missing.is_empty() {
        return Ok(());
    }
    if ctx.confirm("Add what is missing in another terminal. Continue?") != Some(true) {
        return Err("nothing was changed. Add what is missing, and run this command again".into());
    }
    Ok(())
}
