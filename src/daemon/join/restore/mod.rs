//! The host's part of `aurora backup restore --from`. Like a join, it gives an unused host the keys and settings of a
//! cluster. The client then restores the state into its empty log.
//!
//! **Interruption.** Until the state is restored, the host counts as unused, and a repeat does everything again. After
//! that, a marker lets a repeat continue with the data.

mod files;
mod needs;

use super::contact::Keys;
use super::installation::{DIRECTORY, Installation, State};
use super::{SCHEDULER, checks, install, io_error, services};
use crate::daemon::cluster_backup::{FILE, lineage, manifest::Manifest};
use crate::daemon::flags::certificate_name_warning;
use crate::daemon::{configuration, log_tool};
use aurora_base::{clock, durable, format};
use aurora_client::context::Context;
use aurora_client::{PreparedHost, RestoreOptions};
use aurora_net::keyring::{Keyring, from_hex};
use aurora_net::keys::{self, KeyKind, SecretKey};
use aurora_restic::{CLUSTER_TAG, Restic, Snapshot};
use serde_json::json;
use std::fs::{self, DirBuilder, File};
use std::io::{self, BufRead, BufReader, Seek};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Holds the download, the replaced files and the former host's configuration. Only root can enter it.
const WORK: &str = "/var/lib/aurora/restore";
const MARKER: &str = "unfinished";
const NO_SCHEDULER: &str = "the aurora-scheduler package is not installed";

/// Downloads a backup, and starts an empty cluster with its keys and configuration.
pub(crate) fn prepare(options: &RestoreOptions, ctx: &mut Context<'_>) -> Result<PreparedHost> {
    let lock = super::lock()?;
    let (local, work) = (Installation::read()?, Path::new(WORK));
    let mode = if options.is_rehearsal {
        "rehearsal"
    } else {
        "restore"
    };
    let is_repeat = fs::read_to_string(work.join(MARKER)).is_ok_and(|it| it == mode);
    let has_state = check_unused(&local, is_repeat)?;
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(work)
        .map_err(io_error("create", work))?;
    drop(fs::remove_dir_all(work.join("download")));
    let scratch = tempfile::Builder::new()
        .prefix("download")
        .rand_bytes(0)
        .tempdir_in(work)?;
    let file = scratch.path().join("cluster.backup");
    let manifest = download(options, scratch.path(), &file, ctx)?;
    let backup = aurora_backup::load(&file)?;
    let key = |kind, digits| from_hex(kind, digits).ok_or("the backup has an invalid key");
    let keys = Keys {
        agent: key(KeyKind::Agent, &manifest.agent_key)?,
        replica: Some(key(KeyKind::Replica, &manifest.replica_key)?),
    };
    let deploys = needs::unfinished_deploys(&backup.tables);
    deploys.warn(ctx);
    needs::review_prerequisites(&backup.tables, &manifest, options, ctx)?;
    let ports = needs::review_ports(&backup.tables, options, ctx)?;
    if !has_state {
        files::install(&manifest, options.is_rehearsal, ctx)?;
        files::add_cluster(&backup.header.cluster, ctx)?;
        reset(&local, &keys, ctx)?;
        durable::write(work, MARKER, mode.as_bytes())?;
    } else if !has_keys(&local, &keys) {
        check_unused(&local, false)?;
    }
    let clusters = json!([{"name": backup.header.cluster, "scheduler_uri": start(ctx)?}]);
    let clusters_file = scratch.path().join("clusters.json");
    fs::write(&clusters_file, clusters.to_string())?;
    Ok(PreparedHost {
        file: (!has_state).then_some(file),
        clusters_file,
        has_data: !backup.tables.data().is_empty(),
        ports,
        deploys,
        marker: work.join(MARKER),
        start_scheduler: || drop(services::start(&[SCHEDULER])),
        guards: (scratch, lock),
    })
}

/// Rejects a host that is part of a cluster. Returns whether its log has jobs, which only a repeat accepts.
fn check_unused(local: &Installation, is_repeat: bool) -> Result<bool> {
    let (flags, path) = local
        .scheduler
        .as_ref()
        .zip(local.log_path())
        .ok_or(NO_SCHEDULER)?;
    let log = local.log()?.unwrap_or_default();

    let has_joined = State::load()?.is_some_and(|it| it.membership.is_some());
    let has_peers = log.has_peers || checks::ENSEMBLE_FLAGS.iter().any(|it| flags.is_changed(it));
    let (cause, more) = if has_joined || has_peers || checks::configured_scheduler(local).is_some()
    {
        let more = format!(", as well as {DIRECTORY} and any flags that name other schedulers");
        ("it has other hosts".to_owned(), more)
    } else if let Some(content) = log.content.as_ref().filter(|_| !is_repeat) {
        (format!("its log holds {content}"), String::new())
    } else {
        return Ok(log.content.is_some());
    };
    Err(format!(
        "this host has a cluster in use: {cause}. Restore on a fresh host. To give up this cluster instead, stop \
         aurora-scheduler and move {} away{more}",
        path.display()
    )
    .into())
}

/// Writes the state to `file`, and returns the rest of the snapshot. Does not write to the repository.
fn download(
    options: &RestoreOptions,
    scratch: &Path,
    file: &Path,
    ctx: &mut Context<'_>,
) -> Result<Manifest> {
    let restic = Restic::new(options.repository.clone(), scratch, scratch)?;
    restic.open()?;
    let (snapshots, id) = (
        restic.snapshots()?,
        options.snapshot.as_deref().unwrap_or_default(),
    );
    let concurrent_writers = lineage::concurrent_writers(&snapshots);
    if id.is_empty() && concurrent_writers.len() > 1 {
        let line =
            |it: &&Snapshot| format!("\n  --snapshot {:.8}   {}", it.id, lineage::describe(it));
        return Err(format!(
            "{} clusters have written to this repository at the same time, as when a scheduler returns after it was \
             replaced. The one that began last is the restored one. Repeat the command with the last backup of one:{}",
            concurrent_writers.len(),
            String::from_iter(concurrent_writers.iter().map(line))
        )
        .into());
    }
    let snapshot = snapshots
        .iter()
        .rfind(|it| it.has_tag(CLUSTER_TAG) && it.id.starts_with(id));
    let snapshot = snapshot.ok_or(match id {
        "" => "the repository has no backup of a cluster; use the one from 'aurora backup setup'",
        _ => "no backup of a cluster has that ID; 'restic snapshots' lists them",
    })?;
    let age = format::duration(clock::wall().since(snapshot.time()));
    ctx.info(&format!(
        "Downloading snapshot {:.8}, which {} saved {age} ago",
        snapshot.id, snapshot.hostname
    ));
    let mut whole = tempfile::tempfile_in(scratch)?;
    restic.dump(&snapshot.id, &format!("/{FILE}"), &mut whole)?;
    whole.rewind()?;
    let (mut reader, mut line) = (BufReader::new(whole), String::new());
    reader.read_line(&mut line)?;
    io::copy(&mut reader, &mut File::create(file)?).map_err(io_error("write", file))?;
    Ok(serde_json::from_str(&line)
        .map_err(|error| format!("the snapshot has an unknown format: {error}"))?)
}

fn has_keys(local: &Installation, keys: &Keys) -> bool {
    let is_installed = |key: &SecretKey| {
        let found = local
            .scheduler_key_file(key.kind())
            .and_then(|it| keys::load(&it, key.kind()).ok());
        found.is_some_and(|it| it.bytes() == key.bytes())
    };
    keys.replica.iter().chain([&keys.agent]).all(is_installed)
}

/// Stops the services, and leaves an empty log with the backup's keys.
fn reset(local: &Installation, keys: &Keys, ctx: &mut Context<'_>) -> Result<()> {
    let path = local.log_path().ok_or(NO_SCHEDULER)?;
    services::stop(&local.services())?;
    // A job may have arrived since the first check.
    check_unused(local, false).inspect_err(|_| drop(services::start(&local.services())))?;
    let has_log = local.log()?.is_some();
    // Keep the log of an earlier attempt at this restore: surviving agents may already have accepted its leader.
    if has_log && has_keys(local, keys) {
        return Ok(());
    }
    // ORDER: move the old log before installing the keys, or a retry would pass the check above and keep that log.
    if has_log {
        let aside = aurora_replog::offline::set_aside(&path)
            .map_err(io_error("set aside the log in", &path))?;
        ctx.info(&format!("Moved the previous log to {}", aside.display()));
    }
    aurora_agent::session::forget_members(&local.work_dir())?;
    aurora_agent::host::clear_fence(&local.work_dir())?;
    let old_keys = [KeyKind::Agent, KeyKind::Replica].map(|it| local.scheduler_key_file(it));
    for file in old_keys
        .into_iter()
        .flatten()
        .chain([Keyring::reset(&path)])
    {
        files::remove(&file, ctx)?;
    }
    install::keys(local, keys, ctx)?;
    Ok(log_tool::initialize(&path)?)
}

/// Starts the services, and returns a URL that leads to the scheduler's local socket.
fn start(ctx: &mut Context<'_>) -> Result<String> {
    if let Some((name, error)) = configuration::inspect()
        .into_iter()
        .find_map(|it| Some((it.name, it.error?)))
    {
        let remedy = "Override the flag in a drop-in file of your own, and run this command again";
        return Err(format!(
            "{name} cannot start with the restored configuration: {error}. {remedy}"
        )
        .into());
    }
    let local = Installation::read()?;
    let flags = local.scheduler.as_ref().ok_or(NO_SCHEDULER)?;
    if let Some(warning) = certificate_name_warning(flags, &checks::host_name(&local, None, None)?)
    {
        ctx.warn(&warning);
    }
    ctx.info(&format!("Starting {}", local.services().join(" and ")));
    services::set_enabled(&local.services(), true)?;
    services::start(&local.services())?;
    Ok(install::local_url(flags, "127.0.0.1"))
}
