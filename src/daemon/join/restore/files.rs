//! Installs the configuration from a backup. Flags are merged into one drop-in file for each daemon, because the
//! original files mix them with the former host's addresses, and may be for another package family.

use super::{NO_SCHEDULER, Result, WORK};
use crate::daemon::cluster_backup::manifest::{Manifest, SavedFile, named_file};
use crate::daemon::flags::settings::RESTORED_FILE;
use crate::daemon::flags::{Source, Values};
use crate::daemon::join::installation::Installation;
use crate::daemon::join::settings::PER_HOST;
use crate::daemon::join::{AGENT, SCHEDULER, install::SCHEDULER_USER, io_error};
use aurora_base::{config_file, durable, missing::MissingOk};
use aurora_client::context::Context;
use nix::unistd::User;
use serde_json::Value;
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Component, Path, PathBuf};

const ETC: &str = "/etc/aurora";
/// The entries of [`ETC`] that are not installed as they are.
const NOT_COPIED: [&str; 5] = [
    "agent.d",
    "clusters.json",
    "joined",
    "scheduler.d",
    "skip-unreadable",
];
/// In addition to [`PER_HOST`], the flags for a host's addresses, disks and size.
const OF_FORMER_HOST: [&str; 12] = [
    "data_dir",
    "executor_path",
    "fetcher_cache_dir",
    "image_store_dir",
    "ip",
    "resources",
    "revocable_resources",
    "scheduler",
    "serverset_path",
    "work_dir",
    "zk_chroot_path",
    "zk_endpoints",
];
/// With these, a rehearsal would reach other systems before its state marks it as one.
const NOT_REHEARSED: [&str; 4] = [
    "mesos_master_address",
    "notify_format",
    "notify_url",
    "webhook_config",
];

fn drop_in(daemon: &str) -> PathBuf {
    format!(
        "{ETC}/{}.d/{RESTORED_FILE}",
        daemon.trim_start_matches("aurora-")
    )
    .into()
}

/// Returns the place of `path` in a directory of [`WORK`].
fn below(directory: &str, path: &Path) -> PathBuf {
    let names = path
        .components()
        .filter(|it| matches!(it, Component::Normal(_)));
    Path::new(WORK)
        .join(directory)
        .join(PathBuf::from_iter(names))
}

/// Whether a file returns to its former path. A backup must not write to the rest of the system.
fn is_copied(path: &Path) -> bool {
    path.components().all(|it| it != Component::ParentDir)
        && path
            .strip_prefix(ETC)
            .is_ok_and(|rest| !NOT_COPIED.iter().any(|it| rest.starts_with(it)))
}

/// Writes a file that the scheduler can read, whatever the umask.
fn write(path: &Path, content: &[u8], mode: u32) -> Result<()> {
    let user = User::from_name(SCHEDULER_USER)?.ok_or(NO_SCHEDULER)?;
    let (directory, name) = path
        .parent()
        .zip(path.file_name())
        .ok_or("a file has no name")?;
    let write = || {
        let missing = Vec::from_iter(directory.ancestors().take_while(|it| !it.exists()));
        fs::create_dir_all(directory)?;
        missing
            .iter()
            .try_for_each(|it| fs::set_permissions(it, Permissions::from_mode(0o755)))?;
        durable::write(directory, &name.to_string_lossy(), content)?;
        chown(path, None, Some(user.gid.as_raw()))?;
        fs::set_permissions(path, Permissions::from_mode(mode & 0o755 | 0o640))
    };
    Ok(write().map_err(io_error("write", path))?)
}

/// Keeps a copy of a file, unless it is missing or has the content `new`.
fn keep(path: &Path, new: Option<&[u8]>, ctx: &mut Context<'_>) -> Result<()> {
    let old = fs::read(path)
        .missing_ok()
        .map_err(io_error("read", path))?;
    if let Some(old) = old.filter(|it| Some(&it[..]) != new) {
        let name =
            |number: u32| PathBuf::from(format!("{}.{number}", below("replaced", path).display()));
        let copy = (1..)
            .map(name)
            .find(|it| !it.exists())
            .expect("the range is unbounded");
        write(&copy, &old, 0)?;
        ctx.info(&format!("Kept the previous file as {}", copy.display()));
    }
    Ok(())
}

pub(super) fn remove(path: &Path, ctx: &mut Context<'_>) -> Result<()> {
    keep(path, None, ctx)?;
    fs::remove_file(path)
        .missing_ok()
        .map_err(io_error("remove", path))?;
    Ok(())
}

fn replace(path: &Path, file: &SavedFile, ctx: &mut Context<'_>) -> Result<()> {
    let content = hex::decode(&file.content)?;
    keep(path, Some(&content), ctx)?;
    write(path, &content, file.mode)
}

/// What the operator has configured on this host takes precedence, such as a certificate for its name.
pub(super) fn install(
    manifest: &Manifest,
    is_rehearsal: bool,
    ctx: &mut Context<'_>,
) -> Result<()> {
    manifest
        .omitted
        .iter()
        .for_each(|it| ctx.warn(&format!("The backup lacks {it}")));
    [SCHEDULER, AGENT]
        .iter()
        .try_for_each(|it| remove(&drop_in(it), ctx))?;
    let local = Installation::read()?;
    let given = local
        .scheduler
        .iter()
        .chain([&local.agent])
        .flat_map(Values::given);
    let in_use = Vec::from_iter(
        given
            .filter_map(|(name, value)| named_file(name, value))
            .filter(|it| it.exists()),
    );
    for (path, file) in &manifest.files {
        write(&below("former", path), &hex::decode(&file.content)?, 0)?;
        if is_copied(path) && !in_use.contains(&path.as_path()) {
            replace(path, file, ctx)?;
        }
    }
    // Read the flags again: restored marker files may have changed the defaults of the startup scripts.
    let local = Installation::read()?;
    for (daemon, own) in [
        (SCHEDULER, &local.scheduler.ok_or(NO_SCHEDULER)?),
        (AGENT, &local.agent),
    ] {
        install_flags(manifest, daemon, own, is_rehearsal, ctx)?;
    }
    ctx.info(&format!(
        "Installed the configuration in {ETC}, without the former clusters.json, environment variables and unit \
         overrides. All original files are in {WORK}/former"
    ));
    Ok(())
}

fn install_flags(
    manifest: &Manifest,
    daemon: &str,
    own: &Values,
    is_rehearsal: bool,
    ctx: &mut Context<'_>,
) -> Result<()> {
    let (mut text, mut skipped) = (
        "# Written by 'aurora backup restore'.\n".to_owned(),
        Vec::new(),
    );
    for (name, value) in manifest.flags.get(daemon).into_iter().flatten() {
        let (name, mut value) = (name.as_str(), value.clone());
        // The packages set the socket only while its directory exists.
        if name == "local_socket" || own.has(name) && own.text(name) == Some(&value) {
            continue;
        }
        let is_own = own.is_chosen(name)
            && own.source(name) != Some(&Source::Package)
            && name != "cluster_name";
        let is_bound = PER_HOST.contains(&name) || OF_FORMER_HOST.contains(&name);
        if is_own || is_bound || !own.has(name) || is_rehearsal && NOT_REHEARSED.contains(&name) {
            skipped.push(format!("-{name}"));
            continue;
        }
        if let Some(path) = named_file(name, &value)
            .map(Path::to_owned)
            .filter(|it| !it.exists())
        {
            let shown = path.display();
            if let Some(file) = manifest.files.get(&path) {
                value = format!("{ETC}/restored/{daemon}.{name}");
                replace(Path::new(&value), file, ctx)?;
                ctx.warn(&format!(
                    "{shown} is now {value}; change -{name} if a program renews that file"
                ));
            } else if name == "docker_config" {
                // Only this flag is safe to drop if its file is missing. Dropping another could disable access control.
                skipped.push(format!("-{name}"));
                continue;
            } else {
                return Err(format!(
                    "{daemon} needs {shown} for -{name}; create it, and run this command again"
                )
                .into());
            }
        }
        let quote = if value.contains('\'') { '"' } else { '\'' };
        text.push_str(&format!("-{name}={quote}{value}{quote}\n"));
    }
    if !skipped.is_empty() {
        ctx.info(&format!(
            "These flags of the former {daemon} are not restored: {}",
            skipped.join(" ")
        ));
    }
    write(&drop_in(daemon), text.as_bytes(), 0o640)
}

/// Lets clients, and so job files, refer to the local cluster by its restored name.
pub(super) fn add_cluster(name: &str, ctx: &mut Context<'_>) -> Result<()> {
    let path = Path::new(ETC).join("clusters.json");
    let text = config_file::read(&path).unwrap_or_default();
    let mut entries: Vec<Value> = serde_json::from_str(&text).unwrap_or_default();
    if entries.iter().any(|it| it["name"] == name) {
        return Ok(());
    }
    let Some(mut entry) = entries.iter().find(|it| it["name"] == "local").cloned() else {
        ctx.warn(&format!("Add the cluster {name} to {}", path.display()));
        return Ok(());
    };
    entry["name"] = name.into();
    entries.push(entry);
    keep(&path, None, ctx)?;
    write(
        &path,
        format!("{:#}\n", Value::from(entries)).as_bytes(),
        0o644,
    )
}
