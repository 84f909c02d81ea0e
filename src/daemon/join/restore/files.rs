//! Installs the configuration from a backup. Flags are merged into one drop-in file for each daemon, because the
//! original files mix them with the former host's addresses, and may be for another package family.

use super::{NO_SCHEDULER, Result, WORK};
use crate::daemon::cluster_backup::manifest::{Manifest, SavedFile, named_file};
use crate::daemon::flags::settings::RESTORED_FILE;
use crate::daemon::flags::{Source, Values};
use crate::daemon::join::installation::Installation;
use crate::daemon::join::settings::PER_HOST;
use crate::daemon::join::{AGENT, SCHEDULER, install::SCHEDULER_USER, io_error};
use aurora_base::advice::set_setting;
use aurora_base::{config_file, durable, missing::MissingOk};
use aurora_client::context::Context;
use aurora_model::settings::NAMES;
use nix::unistd::User;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Component, Path, PathBuf};

const ETC: &str = "/etc/aurora";
/// The entries of [`ETC`] that are not installed as they are.
const NOT_COPIED: [&str; 4] = ["agent.d", "clusters.json", "joined", "scheduler.d"];
/// The entries of [`ETC`] with which releases up to 0.9.0 kept earlier defaults. A downgrade would read them again.
const MARKERS: [&str; 9] = [
    "downgraded",
    "downgraded-networks",
    "host-networks",
    "open-task-ports",
    "public-networks",
    "public-reads",
    "skip-unreadable",
    "unprotected",
    "unrotated-task-logs",
];
/// The flags that the packages close, each with its built-in default, which is open.
const OPEN: [(&str, &str); 5] = [
    ("allow_public_networks", "all"),
    ("close_task_ports", "false"),
    ("private_image_networks", "false"),
    ("protected_mode", "false"),
    ("public_reads", "true"),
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
        && path.strip_prefix(ETC).is_ok_and(|rest| {
            !NOT_COPIED
                .iter()
                .chain(&MARKERS)
                .any(|it| rest.starts_with(it))
        })
}

/// Whether a file that operators edit has this flag of the scheduler. Otherwise it was a default, or a copy of one.
fn is_written(manifest: &Manifest, name: &str) -> bool {
    let is_edited = |path: &Path| {
        let is_drop_in = path.parent() == drop_in(SCHEDULER).parent()
            && path.extension().is_some_and(|it| it == "flags");
        // The shell file has the name of its daemon.
        is_drop_in && !path.ends_with(RESTORED_FILE) || path.ends_with(SCHEDULER)
    };
    let has_flag = |line: &str| {
        let code = line.split_once('#').map_or(line, |it| it.0);
        code.replace('-', "_").contains(name)
    };
    let edited = manifest.files.iter().filter(|it| is_edited(it.0));
    edited
        .filter_map(|it| hex::decode(&it.1.content).ok())
        .any(|it| String::from_utf8_lossy(&it).lines().any(has_flag))
}

/// Returns the former scheduler's flags without the open values that no operator chose, and a warning for each of those
/// that this host closes.
fn scheduler_flags(manifest: &Manifest, own: &Values) -> (BTreeMap<String, String>, Vec<String>) {
    let mut flags = manifest.flags.get(SCHEDULER).cloned().unwrap_or_default();
    // The packaged default would delete output that the former scheduler kept.
    flags
        .entry("rotate_task_logs".into())
        .or_insert("false".into());
    let mut warnings = Vec::new();
    for (name, open) in OPEN {
        let given = flags.get(name);
        if given.is_some_and(|it| it != open || is_written(manifest, name)) {
            continue;
        }
        flags.remove(name);
        warnings.extend((own.text(name) != Some(open)).then(|| {
            let advice = if NAMES.contains(&name) {
                format!("run '{}'", set_setting(name, open))
            } else {
                format!("add -{name}={open} to {ETC}/scheduler.d/local.flags and restart the scheduler")
            };
            format!("The former scheduler's default -{name}={open} is not restored. To open this again, {advice}")
        }));
    }
    (flags, warnings)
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
    let scheduler = local.scheduler.as_ref().ok_or(NO_SCHEDULER)?;
    let (flags, warnings) = scheduler_flags(manifest, scheduler);
    warnings.iter().for_each(|it| ctx.warn(it));
    install_flags(manifest, SCHEDULER, &flags, scheduler, is_rehearsal, ctx)?;
    let flags = manifest.flags.get(AGENT).cloned().unwrap_or_default();
    install_flags(manifest, AGENT, &flags, &local.agent, is_rehearsal, ctx)?;
    ctx.info(&format!(
        "Installed the configuration in {ETC}, without the former clusters.json, environment variables and unit \
         overrides. All original files are in {WORK}/former"
    ));
    Ok(())
}

fn install_flags(
    manifest: &Manifest,
    daemon: &str,
    former: &BTreeMap<String, String>,
    own: &Values,
    is_rehearsal: bool,
    ctx: &mut Context<'_>,
) -> Result<()> {
    let (mut text, mut skipped) = (
        "# Written by 'aurora backup restore'.\n".to_owned(),
        Vec::new(),
    );
    for (name, value) in former {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::flags::SCHEDULER_FLAGS;

    #[test]
    fn only_open_values_that_an_operator_wrote_are_restored() {
        let files = [
            ("/etc/aurora/public-networks", "-allow_public_networks=all"),
            ("/etc/aurora/scheduler.d/a.flags", "-close-task-ports=false"),
            (
                "/etc/aurora/scheduler.d/b.flags",
                "# -allow_public_networks=all",
            ),
            (
                "/etc/aurora/scheduler.d/restored.flags",
                "-private_image_networks='false'",
            ),
            (
                "/etc/default/aurora-scheduler",
                "EXTRA_SCHEDULER_ARGS=-public_reads=true",
            ),
        ];
        let saved = |(path, text): (&str, &str)| {
            let content = hex::encode(text);
            (path.into(), SavedFile { mode: 0, content })
        };
        // A marker file left its flag out.
        let given = OPEN.iter().filter(|it| it.0 != "protected_mode");
        let given = given.map(|it| (it.0.into(), it.1.into())).collect();
        let manifest = Manifest {
            files: files.map(saved).into(),
            flags: [(SCHEDULER.into(), given)].into(),
            ..Manifest::default()
        };
        let own = ["-protected_mode=true", "-allow_public_networks=none"].map(String::from);
        let own = Values::parse(SCHEDULER_FLAGS, &own).unwrap();
        let (flags, warnings) = scheduler_flags(&manifest, &own);
        let names = Vec::from_iter(flags.keys());
        assert_eq!(
            names,
            ["close_task_ports", "public_reads", "rotate_task_logs"]
        );
        assert_eq!(flags["rotate_task_logs"], "false");
        let [networks, changes] = warnings.try_into().unwrap();
        assert!(networks.contains("setting set allow_public_networks all"));
        assert!(changes.contains("add -protected_mode=false to"));
        assert!(!is_copied(Path::new(files[0].0)));
    }
}
