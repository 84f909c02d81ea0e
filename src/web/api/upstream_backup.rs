//! Reads backups of Apache Aurora's scheduler, so that a cluster can migrate with all of its state.

use super::admin::NO_POLICY;
use aurora_base::clock::{Timestamp, wall};
use aurora_model::{
    AgentId, Attribute, CronJob, HostAttributes, InstanceConfig, InstanceRange,
    InstanceUpdateEvent, JobUpdate, MaintenanceMode, MaintenanceRequest, ScheduledTask, TaskConfig,
    TaskEvent, TaskId, UpdateAction, UpdateEvent,
};
use aurora_storage::{Op, Tables, UpdateOp};
use aurora_thrift::protocol::binary::BinaryInput;
use aurora_thrift::storage::Snapshot;
use aurora_thrift::{Value as _, api, convert};
use std::collections::HashMap;
use std::sync::Arc;

/// Converts a backup into tables. The error message completes the sentence "it ...".
pub(super) fn read(bytes: &[u8]) -> Result<Tables, String> {
    let mut input = BinaryInput::new(bytes);
    let snapshot = Snapshot::read(&mut input).and_then(|snapshot| {
        input.end()?;
        Ok(snapshot)
    });
    let snapshot = snapshot.map_err(|error| {
        format!("is a backup of neither this scheduler nor Apache Aurora: {error}")
    })?;
    let mut reader = Reader::default();
    reader
        .read(&snapshot)
        .map_err(|reason| format!("is an unusable Apache Aurora backup: {reason}"))?;
    Ok(reader.tables)
}

#[derive(Default)]
struct Reader {
    tables: Tables,
    /// The last task configuration of each job, since a job's tasks usually share one.
    configs: HashMap<String, Arc<TaskConfig>>,
}

impl Reader {
    fn apply(&mut self, op: &Op) -> Result<(), String> {
        self.tables.apply(op).map_err(|error| error.to_string())
    }

    fn read(&mut self, snapshot: &Snapshot) -> Result<(), String> {
        let metadata = snapshot.scheduler_metadata.as_ref();
        if let Some(id) = metadata.and_then(|metadata| metadata.framework_id.clone()) {
            self.apply(&Op::SetFrameworkId(id))?;
        }
        // Upstream also drops hosts without an agent.
        for host in snapshot.host_attributes.iter().filter_map(host) {
            self.apply(&Op::SetHost(Arc::new(host)))?;
        }
        for task in &snapshot.tasks {
            let task = self.task(task)?;
            self.apply(&Op::RestoreTask(Arc::new(task)))?;
        }
        for cron in &snapshot.cron_jobs {
            let job = cron
                .job_configuration
                .as_ref()
                .ok_or("a cron job is empty")?;
            let job = convert::job_configuration(job).map_err(|error| error.to_string())?;
            self.apply(&Op::SetCronJob(Arc::new(CronJob {
                job: Arc::new(job),
                // Filled in with the zone of the cluster that restores the backup.
                zone: "".into(),
                version: 0,
                cursor: wall(),
                runs: Vec::new(),
            })))?;
        }
        for quota in &snapshot.quota_configurations {
            let resources = quota.quota.as_ref().map(|quota| &quota.resources);
            let amounts = resources.map(|it| convert::resource_amounts(it));
            let role = quota.role.clone().unwrap_or_default();
            let quota = amounts.unwrap_or_default();
            self.apply(&Op::SetQuota { role, quota })?;
        }
        for stored in &snapshot.job_update_details {
            let details = stored.details.as_ref().ok_or("an update is empty")?;
            self.update(details)?;
        }
        self.maintenance(&snapshot.host_maintenance_requests)
    }

    /// Creates a maintenance request for each draining host. Upstream keeps some requests too long and loses others.
    fn maintenance(&mut self, requests: &[api::HostMaintenanceRequest]) -> Result<(), String> {
        let draining = self.tables.hosts();
        let draining = draining.filter(|host| host.mode == MaintenanceMode::Draining);
        let hosts: Vec<String> = draining.map(|host| host.host.clone()).collect();
        for host in hosts {
            let mut all = requests.iter();
            let request = all.find(|request| request.host.as_ref() == Some(&host));
            let policy = request.and_then(|request| request.default_sla_policy.as_ref());
            let created = request.map(|request| Timestamp(request.created_timestamp_ms));
            self.apply(&Op::SetMaintenance(Arc::new(MaintenanceRequest {
                host,
                default_policy: policy.map_or(NO_POLICY, convert::sla_policy),
                timeout_secs: request.map_or(0, |request| request.timeout_secs),
                created: created.unwrap_or_else(wall),
            })))?;
        }
        Ok(())
    }

    fn config(&mut self, config: Option<&api::TaskConfig>) -> Result<Arc<TaskConfig>, String> {
        let config = config.ok_or("a task has no configuration")?;
        let config = convert::task_config(config).map_err(|error| error.to_string())?;
        let last = self.configs.entry(config.job.to_string());
        let last = last.or_insert_with(|| Arc::new(config.clone()));
        if **last != config {
            *last = Arc::new(config);
        }
        Ok(Arc::clone(last))
    }

    fn task(&mut self, task: &api::ScheduledTask) -> Result<ScheduledTask, String> {
        let assigned = task.assigned_task.as_ref().ok_or("a task is empty")?;
        let id = assigned.task_id.as_deref().ok_or("a task has no id")?;
        let status = task
            .status
            .ok_or_else(|| format!("task {id} has no state"))?;
        let ports = assigned.assigned_ports.iter();
        let ports =
            ports.filter_map(|(name, port)| Some((name.clone(), u16::try_from(*port).ok()?)));
        let event = |event: &api::TaskEvent| {
            let status = convert::schedule_status(event.status?);
            Some(aurora_model::v1::with_details(TaskEvent {
                message: event.message.clone().map(Into::into),
                scheduler: event.scheduler.as_deref().map(Into::into),
                ..TaskEvent::new(Timestamp(event.timestamp), status)
            }))
        };
        Ok(ScheduledTask {
            id: TaskId::new(id),
            config: self.config(assigned.task.as_ref())?,
            instance: assigned.instance_id.cast_unsigned(),
            status: convert::schedule_status(status),
            failure_count: task.failure_count,
            times_partitioned: task.times_partitioned,
            is_secondary: false,
            ancestor: task.ancestor_id.as_deref().map(TaskId::new),
            agent: assigned.slave_id.as_deref().map(AgentId::new),
            host: assigned.slave_host.as_deref().map(Into::into),
            ports: ports.collect(),
            events: task.task_events.iter().filter_map(event).collect(),
        })
    }

    fn update(&mut self, details: &api::JobUpdateDetails) -> Result<(), String> {
        let update = details.update.as_ref().ok_or("an update is empty")?;
        let update = Arc::new(self.instructions(update)?);
        let key = update.key.clone();
        let mut events: Vec<UpdateEvent> = details
            .update_events
            .iter()
            .filter_map(update_event)
            .collect();
        events.sort_by_key(|event| event.at);
        let mut events = events.into_iter();
        let event = events.next();
        let event = event.ok_or_else(|| format!("update {key} has no events"))?;
        self.apply(&Op::Update(UpdateOp::Start { update, event }))?;
        for event in events {
            let key = key.clone();
            self.apply(&Op::Update(UpdateOp::Event { key, event }))?;
        }
        let instances = details.instance_events.iter();
        let mut events: Vec<InstanceUpdateEvent> = instances.filter_map(instance_event).collect();
        events.sort_by_key(|event| event.at);
        if !events.is_empty() {
            self.apply(&Op::Update(UpdateOp::InstanceEvents { key, events }))?;
        }
        Ok(())
    }

    fn instructions(&mut self, update: &api::JobUpdate) -> Result<JobUpdate, String> {
        let summary = update.summary.as_ref().ok_or("an update has no summary")?;
        let key = convert::update_key(summary.key.as_ref()).map_err(|error| error.to_string())?;
        let missing = || format!("update {key} has no instructions");
        let instructions = update.instructions.as_ref().ok_or_else(missing)?;
        let settings = instructions.settings.as_ref().ok_or_else(missing)?;
        let mut group = |group: &api::InstanceTaskConfig| {
            let ranges = group.instances.iter();
            let ranges = ranges.map(|range| InstanceRange {
                first: range.first.cast_unsigned(),
                last: range.last.cast_unsigned(),
            });
            let ranges: Vec<InstanceRange> = ranges.collect();
            if ranges.iter().any(|range| range.first > range.last) {
                return Err("an instance range is inverted".to_owned());
            }
            Ok(InstanceConfig {
                config: self.config(group.task.as_ref())?,
                instances: ranges,
            })
        };
        let initial: Result<Vec<_>, String> =
            instructions.initial_state.iter().map(&mut group).collect();
        Ok(JobUpdate {
            initial: initial?,
            desired: instructions.desired_state.as_ref().map(group).transpose()?,
            settings: convert::update_settings(settings).map_err(|error| error.to_string())?,
            user: summary.user.clone().unwrap_or_default(),
            metadata: convert::metadata(&summary.metadata),
            key,
            old_probe: None,
        })
    }
}

fn host(host: &api::HostAttributes) -> Option<HostAttributes> {
    let attribute = |attribute: &api::Attribute| Attribute {
        name: attribute.name.clone().unwrap_or_default(),
        values: attribute.values.iter().cloned().collect(),
    };
    let attributes = host.attributes.iter().map(attribute);
    let mut attributes: Vec<Attribute> = attributes.filter(|it| !it.values.is_empty()).collect();
    attributes.sort();
    Some(HostAttributes {
        host: host.host.clone()?,
        agent: AgentId::new(host.slave_id.as_deref()?),
        attributes,
        mode: match host.mode {
            None | Some(api::MaintenanceMode::None) => MaintenanceMode::None,
            Some(api::MaintenanceMode::Scheduled) => MaintenanceMode::Scheduled,
            Some(api::MaintenanceMode::Draining) => MaintenanceMode::Draining,
            Some(api::MaintenanceMode::Drained) => MaintenanceMode::Drained,
        },
    })
}

fn update_event(event: &api::JobUpdateEvent) -> Option<UpdateEvent> {
    Some(UpdateEvent {
        at: Timestamp(event.timestamp_ms),
        status: convert::update_status(event.status?),
        user: event.user.as_deref().map(Into::into),
        message: event.message.as_deref().map(Into::into),
        failure: None,
        waits_for_build: false,
    })
}

fn instance_event(event: &api::JobInstanceUpdateEvent) -> Option<InstanceUpdateEvent> {
    Some(InstanceUpdateEvent {
        instance: event.instance_id.cast_unsigned(),
        at: Timestamp(event.timestamp_ms),
        action: UpdateAction::from_number(event.action?.number())?,
        message: event.message.as_deref().map(Into::into),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::{JobKey, MilliCpus, ScheduleStatus, UpdateStatus};

    /// Generated by Apache's Thrift library: see `tests/thrift_oracle/backup.py`.
    const BACKUP: &[u8] = include_bytes!("../../../tests/fixtures/upstream_backup.bin");

    #[test]
    fn apache_aurora_backup_is_read_completely() {
        let tables = read(BACKUP).unwrap();
        assert_eq!(tables.framework_id(), Some("M-0000"));
        let count = |status| tables.count(status);
        assert_eq!(
            (tables.task_count(), count(ScheduleStatus::Running)),
            (4, 2)
        );
        let task = tables.task(&TaskId::new("www-prod-web-1-0a1b")).unwrap();
        assert_eq!((task.ports["http"], task.events.len()), (31_001, 3));
        assert_eq!(task.config.resources.cpus, MilliCpus(500));
        let job = |name| JobKey::new("www", "prod", name).unwrap();
        let cron = tables.cron_job(&job("nightly")).unwrap();
        assert_eq!(cron.job.cron_schedule.as_deref(), Some("0 3 * * *"));
        assert_eq!(tables.quota("www").map(|quota| quota.ram_mb), Some(4_096));
        let update = tables.updates().all().next().unwrap();
        // The latest event determines the status, regardless of the stored order.
        assert_eq!(update.status(), UpdateStatus::RolledForward);
        assert_eq!(update.instance_events().len(), 1);
        let hosts: Vec<&str> = tables.hosts().map(|host| host.host.as_str()).collect();
        assert_eq!(hosts, ["one.example", "two.example"]);
        assert!(tables.maintenance("two.example").is_some());
    }

    #[test]
    fn truncated_or_padded_backup_is_rejected() {
        for end in 0..BACKUP.len() {
            assert!(read(&BACKUP[..end]).is_err(), "{end}");
        }
        assert!(read(&[BACKUP, b"x"].concat()).is_err());
    }
}
