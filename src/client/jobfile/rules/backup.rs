//! The `backup` of a `Data`, which adds a cron job to the file.
//!
//! The owner's configuration has nothing of it. So its tasks never get the repository's password, and a change to a
//! backup restarts none of them.

use super::convert::{items, text};
use super::node::ValidationError;
use super::runtime::number;
use super::{KEY_PARTS, RawJob};
use crate::jobfile::source::BackupCommands;
use crate::jobfile::source_map::SourceMap;
use crate::jobfile::{LoadedJob, LoadedKey};
use aurora_model::{Backup, DatabaseServer, Retention, RuntimeConfig};
use serde_json::{Value, json};

/// A hung run must not prevent that of the next night.
const TIMEOUT_SECS: u32 = 20 * 3_600;
const KEEP_MAX: u32 = 10_000;

/// Whether a field is a command that runs in the owner's task, which also resolves its references.
pub(super) fn is_command(field: &str) -> bool {
    field.ends_with("].backup.dump") || field.ends_with("].backup.restore")
}

pub(super) fn is_backup_job(job: &Value) -> bool {
    job["env"][Backup::VARIABLE].is_object() && job["data"][0]["backup"].is_object()
}

fn job_name(owner: &LoadedKey, data: &Value) -> String {
    format!(
        "{}-backup-{}",
        owner.name,
        text(&data["name"]).unwrap_or_default()
    )
}

fn has_job(data: &Value) -> bool {
    data["backup"].is_object() && data["of"].is_null()
}

pub(crate) fn backup_job_names(owner: &LoadedJob) -> Vec<String> {
    items(&owner.job["data"])
        .filter(|it| has_job(it))
        .map(|it| job_name(&owner.key, it))
        .collect()
}

/// Returns the backup jobs of a job that matches the schema.
pub(super) fn derive(owner: &Value, key: &LoadedKey, places: &SourceMap) -> Vec<RawJob> {
    let mut all = Vec::new();
    for (at, data) in items(&owner["data"]).enumerate() {
        if has_job(data) {
            let place = places.of(&format!(".data[{at}].backup"));
            all.push(RawJob {
                root: "Backup".to_owned(),
                value: cron_job(owner, key, data),
                source_map: SourceMap::Fields(
                    place.map(|it| (".".to_owned(), it)).into_iter().collect(),
                ),
                problem: None,
                omits_key: false,
                edition: Value::Null,
            });
        }
    }
    all
}

fn cron_job(owner: &Value, key: &LoadedKey, data: &Value) -> Value {
    let (backup, name) = (&data["backup"], text(&data["name"]).unwrap_or_default());
    // Derive the minute from the repository's secret name, so that an application's backups run at about the same time.
    let minute = aurora_base::frame::checksum(backup["to"]["name"].to_string().as_bytes()) % 60;
    // Inherit the owner's constraints, because a restore may have to choose a new host for its data.
    let mut constraints = owner["constraints"]
        .as_object()
        .cloned()
        .unwrap_or_default();
    constraints.retain(|_, it| !it.as_str().is_some_and(|it| it.starts_with("limit:")));
    let mut job = json!({
        "name": job_name(key, data),
        "cron_schedule": text(&backup["schedule"]).unwrap_or(format!("{minute} 3 * * *")),
        "cron_collision_policy": "CANCEL_NEW",
        "command": format!("{} {}", Backup::PROGRAM, Backup::MODE),
        // When restic 0.14 is stopped, it removes its repository lock only on SIGINT.
        "stop_signal": "INT",
        "timeout_secs": TIMEOUT_SECS,
        "isolate": true,
        // restic needs no working directory, and a failed deploy must not take a backup away.
        "clean_workdir": false,
        "update_config": {"rollback_together": false},
        "env": {Backup::VARIABLE: {"name": backup["to"]["name"]}},
        "data": [{"name": name, "of": key.name, "backup": backup}],
        "constraints": constraints,
        "notify": owner["notify"],
    });
    for field in ["paths", "cpu", "ram", "disk"] {
        job[field] = backup[field].clone();
    }
    // A backup must run on the host of its data, even if all cores there are reserved.
    if job["cpu"].is_null() {
        job["cpu"] = 0.into();
    }
    for (part, value) in KEY_PARTS
        .into_iter()
        .zip([&key.cluster, &key.role, &key.environment])
    {
        if value != LoadedKey::MISSING {
            job[part] = value.as_str().into();
        }
    }
    job
}

/// Converts the `backup` of each directory of a rendered job. `config` must have its exposed ports.
pub(super) fn convert(job: &Value, config: &mut RuntimeConfig) -> Result<(), ValidationError> {
    for (at, data) in items(&job["data"]).enumerate() {
        let (given, field) = (&data["backup"], format!(".data[{at}].backup"));
        let invalid = |message: &str| Err(ValidationError::new(&field, message));
        match given {
            Value::Null => {}
            _ if is_backup_job(job) => config.backup = Some(Box::new(settings(given)?)),
            _ if !data["of"].is_null() => {
                return invalid("belongs in the job that owns the directory");
            }
            Value::Bool(true) => {
                return invalid("expected False, or a repository: Backup(to=Secret('backups'))");
            }
            Value::Bool(false) => config.expendable_data.extend(text(&data["name"])),
            _ => {
                let backup = settings(given).map_err(|it| it.inside(&field))?;
                conflict(job, config, &backup).map_or(Ok(()), invalid)?;
            }
        }
    }
    Ok(())
}

/// Lets the dump of a backup job run in another job if the owner is no service. `siblings` are the file's rendered
/// jobs of the same role and environment.
pub(super) fn place_dump(job: &mut LoadedJob, siblings: impl Iterator<Item = Value>) {
    let task = job.config.task_config.as_mut();
    let backup = task.and_then(|task| task.runtime.as_mut()?.backup.as_mut());
    let Some(backup) = backup.filter(|backup| backup.dump.is_some()) else {
        return;
    };
    let services = Vec::from_iter(siblings.filter(|it| it["service"] == true));
    let own = &job.job["data"][0];
    if services.iter().any(|it| it["name"] == own["of"]) {
        return;
    }
    backup.runs_in_sharer = Some(true);
    let mut shared = services.iter().flat_map(|it| items(&it["data"]));
    let is_shared = shared.any(|it| it["of"] == own["of"] && it["name"] == own["name"]);
    job.source.lacks_dump_service = !is_shared;
}

fn conflict(job: &Value, config: &RuntimeConfig, backup: &Backup) -> Option<&'static str> {
    if backup.database.is_some() {
        return database_conflict(job, config, backup);
    }
    if config.kept_workdir().is_some() && (backup.dump.is_some() || backup.restore.is_some()) {
        return Some(
            "cannot have `dump` or `restore` in a job that keeps its working directory, because a restore would \
             start on one without the program's files. Remove both, so that the files are backed up",
        );
    }
    if backup.dump.is_some() && backup.restore.is_none() {
        return Some("has `dump`, so it needs `restore`: a command that reads the dump from stdin");
    }
    if backup.dump.is_some() && job["service"] != true && !backup.is_offline {
        return Some(
            "has `dump`, which runs in a live instance, so the job must be a Service. For a file such as an SQLite \
             database, set offline=True: the dump then runs in a service that shares the directory",
        );
    }
    if backup.restore.is_some() && !backup.is_offline && listens_directly(job, config) {
        return Some(
            "has `restore`, but clients would reach the temporary task, because it listens on its exposed port. Give \
             the Expose another target, or set offline=True",
        );
    }
    None
}

fn database_conflict(job: &Value, config: &RuntimeConfig, backup: &Backup) -> Option<&'static str> {
    if backup.dump.is_some() || backup.restore.is_some() || backup.is_offline {
        return Some(
            "has `database`, which takes the place of `dump`, `restore` and `offline`. Remove those",
        );
    }
    if job["service"] != true || config.kept_workdir().is_some() {
        return Some(
            "has `database`, so it belongs to the Data in which the server's own Service keeps its files",
        );
    }
    listens_directly(job, config).then_some(
        "has `database`, but clients would reach the temporary task of a restore, because it listens on its exposed \
         port. Give the Expose another target",
    )
}

/// Whether the task itself listens on an exposed port of the host.
fn listens_directly(job: &Value, config: &RuntimeConfig) -> bool {
    let is_on_host = !super::image::runs_as_built(job) || job["network"] == "host";
    is_on_host && config.expose.iter().any(|it| it.target == Some(it.port))
}

fn settings(given: &Value) -> Result<Backup, ValidationError> {
    let database = text(&given["database"]).map(|name| {
        let message = "expected 'postgres' or 'mariadb'. SQLite needs no setting, and other servers need `dump`";
        DatabaseServer::named(&name).ok_or_else(|| ValidationError::new(".database", message))
    });
    let keep = |field, default| {
        given
            .get(field)
            .map_or(Ok(default), |_| number(given, field, 0, KEEP_MAX))
    };
    Ok(Backup {
        dump: text(&given["dump"]),
        restore: text(&given["restore"]),
        is_offline: given["offline"] == true,
        allows_changes: given["allow_changes"] == true,
        runs_in_sharer: false,
        database: database.transpose()?,
        keep: Retention {
            daily: keep("keep_daily", Retention::USUAL.daily)?,
            weekly: keep("keep_weekly", Retention::USUAL.weekly)?,
            monthly: keep("keep_monthly", Retention::USUAL.monthly)?,
        },
    })
}

/// Returns the commands of the backups that get a job.
pub(super) fn commands(job: &Value) -> Vec<BackupCommands> {
    let mut commands = Vec::new();
    for data in items(&job["data"]).filter(|data| has_job(data)) {
        commands.push(BackupCommands {
            dump: text(&data["backup"]["dump"]),
            restore: text(&data["backup"]["restore"]),
        });
    }
    commands
}
