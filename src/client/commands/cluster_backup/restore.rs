//! `aurora backup restore --from`: prepares this host, and then restores the state and the data.

use super::credentials;
use super::deploys::UnfinishedDeploys;
use super::ports::NeededPorts;
use crate::args::{self, BackupRestore, Invocation, needs_server};
use crate::commands::{self, host};
use crate::context::Context;
use crate::exit::{CommandError, Exit, Outcome};
use crate::plan::current::data_directories;
use crate::session::Session;
use crate::timeouts;
use crate::transport::scheduler::Retry;
use crate::transport::zookeeper;
use aurora_base::rng::Rng;
use aurora_restic::Repository;
use aurora_thrift::api::{AgentConnection, HostSummary, ListData, RemoveHost};
use aurora_thrift::service::Request;
use nix::unistd::geteuid;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use tempfile::TempDir;

/// The backup to prepare a host for.
#[derive(Debug)]
pub struct RestoreOptions {
    pub repository: Repository,
    /// A prefix of the snapshot's ID; `None` for the newest.
    pub snapshot: Option<String>,
    pub is_rehearsal: bool,
    /// Whether to continue without a prompt, even if the host lacks something.
    pub is_confirmed: bool,
}

/// A host whose daemons have been started with the keys and the configuration of a backup.
#[derive(Debug)]
pub struct PreparedHost {
    /// The backup file; `None` if an earlier attempt has restored it.
    pub file: Option<PathBuf>,
    /// Names only this host's scheduler. The user's own files may lead to the original cluster.
    pub clusters_file: PathBuf,
    pub has_data: bool,
    pub ports: NeededPorts,
    pub deploys: UnfinishedDeploys,
    /// While this file exists, the restore can be continued.
    pub marker: PathBuf,
    /// Starts the scheduler unless it is running.
    pub start_scheduler: fn(),
    /// The directory of the download, and the lock that excludes another restore.
    pub guards: (TempDir, File),
}

/// Prepares this host. It depends on the daemons' flags and the log, so the executable provides it.
pub type PrepareHost =
    fn(&RestoreOptions, &mut Context<'_>) -> Result<PreparedHost, Box<dyn std::error::Error>>;

pub(crate) fn run(ctx: &mut Context<'_>, args: &BackupRestore) -> Outcome {
    let is_alone = args.file.as_os_str().is_empty() && args.cluster.is_none();
    let address = args.from.as_ref().filter(|_| is_alone).ok_or_else(|| {
        CommandError::usage(
            "Specify FILE [--cluster NAME], or --from REPOSITORY [--env-file FILE] [--snapshot ID]",
        )
    })?;
    let prepare = ctx
        .prepare_host
        .ok_or_else(|| needs_server("backup restore --from"))?;
    if !geteuid().is_root() {
        return Err(CommandError::failure(
            "Only root can restore a host; run this command with sudo.",
        ));
    }
    if !args.yes && ctx.json {
        return Err(CommandError::unconfirmed("changed"));
    }
    let options = RestoreOptions {
        repository: credentials::read(ctx, address, args.env_file.as_deref(), false)?,
        snapshot: args.snapshot.clone(),
        is_rehearsal: args.rehearse,
        is_confirmed: args.yes,
    };
    let prepared = prepare(&options, ctx)
        .map_err(|error| CommandError::failure(format!("Cannot restore: {error}")))?;
    ctx.expects_restart = true;
    ctx.settings.cluster_files = vec![prepared.clusters_file.clone()];
    let session = &mut Session::start(ctx, &zookeeper::transport, Rng::from_os())?;
    let cluster = host::cluster(session, None)?;
    let connected_hosts = wait_for_agents(session, &cluster, &BTreeSet::new())?;
    if let Some(file) = &prepared.file {
        restore_state(session, file, prepared.start_scheduler, args).map_err(|error| {
            let note = "This host keeps the backup's keys and configuration. To continue, run this command again.";
            CommandError::new(error.exit, format!("{}\n{note}", error.message))
        })?;
        prepared.deploys.stop_batch_jobs(session, &cluster)?;
        wait_for_agents(session, &cluster, &connected_hosts)?;
    } else if super::fetch(session, &cluster)?.repository.is_some() {
        session.ctx.print("The state is already restored.");
    } else {
        // A restored cluster would have a backup repository. This one got its jobs after a cancelled restore.
        return Err(CommandError::failure(
            "Cannot restore: this host has a cluster in use.",
        ));
    }
    // Without this host's agent, the cluster has nowhere to move the tasks of lost hosts, or runs on Mesos.
    if !args.rehearse && !connected_hosts.is_empty() {
        remove_lost_hosts(session, &cluster, args.yes)?;
    }
    let mut exit = Exit::Ok;
    if !args.rehearse {
        exit = restore_services_or_advise(session, &cluster, &prepared, args.yes)?;
    } else if prepared.has_data {
        session.ctx.print("For the data, run 'aurora data restore --all'. To load a dump, that starts its service with the \
             real secrets.");
    }
    if exit == Exit::Ok {
        fs::remove_file(&prepared.marker).unwrap_or_default();
    }
    Ok(exit)
}

/// Calls [`restore_services`], and adds the user's next steps to any error.
fn restore_services_or_advise(
    session: &mut Session<'_, '_>,
    cluster: &str,
    prepared: &PreparedHost,
    is_confirmed: bool,
) -> Outcome {
    let restored = restore_services(session, cluster, prepared, is_confirmed);
    prepared.deploys.warn(session.ctx);
    restored.map_err(|error| {
        let mut lines = vec![error.message];
        lines.extend(prepared.ports.conflicts());
        let next = if prepared.marker.exists() {
            "The cluster's state is restored. Correct the cause, and run this command again."
        } else {
            "The cluster and its data are restored. Correct the cause; 'aurora status' shows the services."
        };
        lines.push(next.to_owned());
        CommandError::new(error.exit, lines.join("\n"))
    })
}

/// Restores the data, and waits until the services are ready.
fn restore_services(
    session: &mut Session<'_, '_>,
    cluster: &str,
    prepared: &PreparedHost,
    is_confirmed: bool,
) -> Outcome {
    if prepared.has_data {
        session
            .ctx
            .print("Continuing with 'aurora data restore --all', which you can also run later.");
        let exit = run_command(session, &["data", "restore", "--all"], is_confirmed)?;
        if exit != Exit::Ok {
            return Ok(exit);
        }
    }
    // Remove the marker before waiting: a rerun has nothing left to resume, and a job may never fit on this host.
    fs::remove_file(&prepared.marker).unwrap_or_default();
    commands::data_restore::await_recovery(session, cluster)?;
    Ok(Exit::Ok)
}

fn run_command(session: &mut Session<'_, '_>, words: &[&str], is_confirmed: bool) -> Outcome {
    let words = words.iter().copied().chain(is_confirmed.then_some("--yes"));
    match args::read(&Vec::from_iter(words.map(str::to_owned)), &[])? {
        Invocation::Run { noun, .. } => commands::run(session, &noun),
        Invocation::Print(text) => Err(CommandError::usage(text)),
    }
}

fn restore_state(
    session: &mut Session<'_, '_>,
    file: &Path,
    start_scheduler: fn(),
    args: &BackupRestore,
) -> Outcome {
    let file = file.to_string_lossy();
    let mut words = vec!["backup", "restore", &file];
    words.extend(args.rehearse.then_some("--rehearse"));
    std::thread::scope(|scope| {
        // The scheduler exits after a restore, and an init script does not start it again.
        let (_running, ended) = mpsc::sync_channel::<()>(0);
        scope.spawn(move || {
            while ended.recv_timeout(timeouts::RESTORE_RESTART_INTERVAL)
                == Err(RecvTimeoutError::Timeout)
            {
                start_scheduler();
            }
        });
        run_command(session, &words, args.yes)
    })
}

fn is_connected(host: &HostSummary) -> bool {
    host.agent
        .iter()
        .any(|it| it.connection == Some(AgentConnection::Connected))
}

/// Waits until the agents of this host and of the `expected` hosts are connected. Returns the connected hosts.
fn wait_for_agents(
    session: &mut Session<'_, '_>,
    cluster: &str,
    expected: &BTreeSet<String>,
) -> Outcome<BTreeSet<String>> {
    let time = session.ctx.time();
    let deadline = time.now() + timeouts::RESTORE_AGENT;
    while time.now() < deadline {
        time.sleep(timeouts::BACKUP_POLL_INTERVAL);
        let mut found = host::fetch(session, cluster, None)?;
        found.hosts.retain(is_connected);
        let has_own = found.has_leader && found.hosts.iter().any(|it| it.member.is_some());
        let connected = BTreeSet::from_iter(found.hosts.into_iter().filter_map(|it| it.name));
        if has_own && connected.is_superset(expected) && is_data_reported(session, cluster)? {
            return Ok(connected);
        }
    }
    session
        .ctx
        .warn("An agent has not reported; see 'aurora doctor'.");
    Ok(BTreeSet::new())
}

/// Removes the disconnected hosts, after confirmation. Otherwise their tasks would move only after the host timeout,
/// and each host would be reported as a problem until it is removed.
fn remove_lost_hosts(
    session: &mut Session<'_, '_>,
    cluster: &str,
    is_confirmed: bool,
) -> Outcome<()> {
    let hosts = host::fetch(session, cluster, None)?.hosts;
    let lost = hosts
        .iter()
        .filter(|it| it.agent.is_some() && !is_connected(it));
    let lost = Vec::from_iter(lost.filter_map(|it| it.name.clone()));
    if !lost.is_empty() {
        session.ctx.print_error(&format!(
            "Not connected: {}. Giving them up moves their tasks, and their data with backup=False starts empty. One \
             that still runs can be joined later.",
            lost.join(", ")
        ));
        if !is_confirmed && session.ctx.confirm("Give up these hosts?") != Some(true) {
            return Ok(());
        }
    }
    // Send the request even if no host is disconnected: this host may have taken the name of a lost host.
    let request = Request::RemoveHost(Box::new(RemoveHost {
        is_after_restore: Some(true),
        lost_hosts: lost.clone(),
        ..RemoveHost::default()
    }));
    session.call_ok(
        cluster,
        &request,
        Retry::ById,
        "Cannot give up the lost hosts:",
    )?;
    session.ctx.report("lost_hosts", lost);
    Ok(())
}

/// On a host with the name of a lost one, directories count as missing only after its agent's first report.
fn is_data_reported(session: &mut Session<'_, '_>, cluster: &str) -> Outcome<bool> {
    let mut directories = data_directories(session, cluster, ListData::default())?.into_iter();
    Ok(directories.all(|it| !it.is_host_connected || it.fault.is_some() || it.copy.is_some()))
}
