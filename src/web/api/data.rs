//! Methods that list and remove data directories.

use super::health::data_backups::{BackupJobs, is_changed_since, needs_backup, record_of};
use super::respond::{self, Handled, ReadResult, Rejection};
use super::{Api, Origin};
use aurora_engine::command::{Command, DataCommand};
use aurora_model::{InstanceId, JobKey, TaskConfig};
use aurora_storage::{DataPin, DataState, Tables};
use aurora_thrift::api::{
    DataCopy, DataOrigin, DataStatus, DataUsage, ListData, ListDataResult, RemoveData,
};
use aurora_thrift::convert;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

fn usage(tables: &Tables, pin: &DataPin, name: &str, state: &DataState) -> DataUsage {
    let declares = |config: &TaskConfig| config.runtime.own_data().any(|it| it == name);
    let task = tables.active_instance(&pin.job, pin.instance);
    if *state == DataState::Removing {
        return DataUsage::Removing;
    }
    if task.is_some_and(|task| declares(&task.config)) {
        return DataUsage::InUse;
    }
    let is_declared = match tables.cron_job(&pin.job) {
        Some(cron) => pin.instance < cron.job.instance_count && declares(&cron.job.task),
        // The instance is stopped, or runs without the directory.
        None => task.is_none(),
    };
    if is_declared {
        DataUsage::Idle
    } else {
        DataUsage::Undeclared
    }
}

/// The names of the other jobs that are using each directory in the roles of `pins`.
fn sharers<'a>(
    tables: &'a Tables,
    pins: &[&Arc<DataPin>],
) -> BTreeMap<(&'a JobKey, InstanceId, &'a String), Vec<String>> {
    let roles: BTreeSet<_> = pins.iter().map(|it| it.job.role()).collect();
    // Unlike `jobs`, this includes the temporary jobs of `aurora run`.
    let jobs = tables.jobs_from(None).map(|it| it.0);
    let jobs = jobs.filter(|it| roles.contains(it.role()));
    let mut found = BTreeMap::<_, Vec<_>>::new();
    for task in jobs.flat_map(|job| tables.active_tasks_of_job(job)) {
        for (owner, name) in task.shared_data_in_use() {
            if let Some(pin) = tables.shared_pin(task.job(), task.instance, owner) {
                let names = found.entry((&pin.job, pin.instance, name)).or_default();
                names.push(task.job().name().to_owned());
            }
        }
    }
    found
}

fn to_wire((host, copy): (&str, &aurora_protocol::data::DataCopy), is_replaced: bool) -> DataCopy {
    DataCopy {
        is_replaced: Some(is_replaced),
        host: Some(host.to_owned()),
        path: Some(copy.path.clone()),
        size_bytes: copy.size.map(u64::cast_signed),
        changed_ms: copy.changed_ms,
        generation: copy.generation.cast_signed(),
    }
}

fn application_of(tables: &Tables, pin: &DataPin) -> Option<String> {
    Some(tables.stored_record(&pin.job)?.application()?.name.clone())
}

fn origin_of(pin: &DataPin, name: &str) -> Option<DataOrigin> {
    let origin = pin.claims.get(name)?.origin?;
    Some(DataOrigin {
        name: Some(name.to_owned()),
        identity: origin.id.cast_signed(),
        time_ms: origin.time.as_ms(),
    })
}

/// Rejects a negative number: dropping it could leave an empty set, which selects all instances.
pub(super) fn instance_id(number: i32) -> Result<InstanceId, Rejection> {
    InstanceId::try_from(number)
        .map_err(|_| respond::invalid(format!("Invalid instance {number}.")))
}

impl Api {
    pub(super) async fn list_data(&self, args: &ListData) -> ReadResult {
        let job = args
            .job
            .as_ref()
            .map(|key| respond::asserted_key(Some(key)));
        let job = job.transpose()?;
        let tables = self.scheduler.read().await?;
        let pins: Vec<_> = match &job {
            Some(job) => tables.data().of_job(job).collect(),
            None => tables.data().iter().collect(),
        };
        let hosts: BTreeSet<&String> = args.hosts.iter().collect();
        let view = self.scheduler.view();
        let connected = view.agents.iter().filter(|agent| agent.connected);
        let connected: BTreeSet<&String> = connected.map(|agent| &agent.host).collect();
        let mut sharers = sharers(&tables, &pins);
        let backups = BackupJobs::of(&tables);
        let mut directories = Vec::new();
        for pin in pins {
            if !hosts.is_empty() && !hosts.contains(&pin.host) {
                continue;
            }
            let found = pin
                .directories
                .iter()
                .map(|it| (it, view.data_copies(pin, it.0)));
            directories.extend(found.map(|((name, state), copies)| {
                let record = record_of(pin, name);
                DataStatus {
                    application: application_of(&tables, pin),
                    former_application: pin.former_application.clone(),
                    needs_backup: Some(needs_backup(&tables, pin, name)),
                    backup_job: backups.get(pin, name).map(|it| it.name().to_owned()),
                    backup_timestamp_ms: record.saved_at.map(|it| it.as_ms()),
                    backup_fault: record.fault.map(|it| it.cause().to_owned()),
                    identity: pin.claims.get(name).map(|it| format!("{:016x}", it.id)),
                    has_lineage: Some(true),
                    has_rounds: Some(true),
                    has_unsafe_sqlite: Some(record.has_unsafe_sqlite),
                    origin: origin_of(pin, name),
                    is_backup_changed: backups
                        .get(pin, name)
                        .map(|it| is_changed_since(&tables, it, &record)),
                    has_current_copy: Some(copies.has_current()),
                    fault: copies.fault.clone(),
                    copy: copies.pinned.map(|it| to_wire((&pin.host, it), false)),
                    other_copies: copies
                        .others
                        .iter()
                        .map(|it| to_wire(*it, copies.has_replaced(it.1)))
                        .collect(),
                    job: Some(convert::job_key_to_wire(&pin.job)),
                    instance: pin.instance.cast_signed(),
                    name: Some(name.clone()),
                    host: Some(pin.host.clone()),
                    is_host_connected: connected.contains(&pin.host),
                    usage: Some(usage(&tables, pin, name, state)),
                    shared_by: sharers
                        .remove(&(&pin.job, pin.instance, name))
                        .unwrap_or_default(),
                    removal_error: match state {
                        DataState::RemovalFailed(error) => Some(error.clone()),
                        _ => None,
                    },
                }
            }));
        }
        Ok(respond::found(ListDataResult { directories }))
    }

    pub(super) async fn remove_data(&self, origin: Origin<'_>, args: RemoveData) -> Handled {
        let instances = args.instances.into_iter().map(instance_id);
        let job = respond::asserted_key(args.job.as_ref())?;
        let instances: BTreeSet<_> = instances.collect::<Result<_, _>>()?;
        let pinned = Vec::from_iter(
            self.scheduler
                .tables()
                .data()
                .of_job(&job)
                .map(|it| it.instance),
        );
        for instance in pinned {
            if instances.is_empty() || instances.contains(&instance) {
                self.release_if_dead(origin, &job, instance).await?;
            }
        }
        let command = DataCommand::Remove {
            job,
            instances,
            names: args.names.into_iter().collect(),
            forget: args.forget,
        };
        self.submit(origin, Command::Data(command)).await
    }
}
