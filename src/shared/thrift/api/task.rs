//! Tasks: their configuration, placement and history.

use super::*;
use crate::describe::{thrift_struct, thrift_union};

thrift_struct! {
    /// The owner of a job.
    Identity {
        2 user "user": opt String,
    }

    /// A property of a host, such as its rack.
    Attribute {
        1 name "name": opt String,
        2 values "values": set String,
    }

    HostAttributes {
        1 host "host": opt String,
        2 attributes "attributes": set Attribute,
        3 mode "mode": opt MaintenanceMode,
        4 slave_id "slaveId": opt String,
    }

    /// A constraint that an attribute must, or must not, have one of these values.
    ValueConstraint {
        1 negated "negated": plain bool,
        2 values "values": set String,
    }

    /// A limit on the number of a job's tasks on hosts with the same attribute value.
    LimitConstraint {
        1 limit "limit": plain i32,
    }
}

thrift_union! {
    /// The kinds of constraint.
    TaskConstraint {
        1 Value "value": ValueConstraint,
        2 Limit "limit": LimitConstraint,
    }
}

thrift_struct! {
    /// A restriction on hosts, by attribute name.
    Constraint {
        1 name "name": opt String,
        2 constraint "constraint": opt TaskConstraint,
    }

    /// A label.
    Metadata {
        1 key "key": opt String,
        2 value "value": opt String,
    }

    /// The key that identifies a job.
    JobKey {
        1 role "role": opt String,
        2 environment "environment": opt String,
        3 name "name": opt String,
    }

    /// One instance of a job.
    InstanceKey {
        1 job_key "jobKey": opt JobKey,
        2 instance_id "instanceId": plain i32,
    }

    /// A file to be fetched into the sandbox.
    MesosFetcherUri {
        1 value "value": opt String,
        2 extract "extract": plain bool,
        3 cache "cache": plain bool,
        4 output_file "outputFile": opt String,
    }

    /// The executor of a task, and its data.
    ExecutorConfig {
        1 name "name": opt String,
        2 data "data": opt String,
    }

    /// A host directory mounted in the container.
    Volume {
        1 container_path "containerPath": opt String,
        2 host_path "hostPath": opt String,
        3 mode "mode": opt Mode,
    }

    /// An image in a Docker registry.
    DockerImage {
        1 name "name": opt String,
        2 tag "tag": opt String,
    }

    AppcImage {
        1 name "name": opt String,
        2 image_id "imageId": opt String,
    }
}

thrift_union! {
    /// The kinds of file system image.
    Image {
        1 Docker "docker": DockerImage,
        2 Appc "appc": AppcImage,
    }
}

thrift_struct! {
    /// A container that the agent creates itself.
    MesosContainer {
        1 image "image": opt Image,
        2 volumes "volumes": list Volume,
    }

    /// A flag for the container engine.
    DockerParameter {
        1 name "name": opt String,
        2 value "value": opt String,
    }

    /// A container run by Docker.
    DockerContainer {
        1 image "image": opt String,
        2 parameters "parameters": list DockerParameter,
    }
}

thrift_union! {
    /// The kinds of container.
    Container {
        1 Mesos "mesos": MesosContainer,
        2 Docker "docker": DockerContainer,
    }

    /// An amount of one resource.
    Resource {
        1 NumCpus "numCpus": f64,
        2 RamMb "ramMb": i64,
        3 DiskMb "diskMb": i64,
        4 NamedPort "namedPort": String,
        5 NumGpus "numGpus": i64,
    }
}

thrift_struct! {
    /// The policy for a task whose agent is partitioned.
    PartitionPolicy {
        1 reschedule "reschedule": plain bool,
        2 delay_secs "delaySecs": plain i64,
    }

    /// An SLA policy that keeps a percentage of the instances up.
    PercentageSlaPolicy {
        1 percentage "percentage": plain f64,
        2 duration_secs "durationSecs": plain i64,
    }

    /// An SLA policy that keeps a number of instances up.
    CountSlaPolicy {
        1 count "count": plain i64,
        2 duration_secs "durationSecs": plain i64,
    }

    /// An SLA policy that consults an external coordinator before an instance is stopped.
    CoordinatorSlaPolicy {
        1 coordinator_url "coordinatorUrl": opt String,
        2 status_key "statusKey": opt String,
    }
}

thrift_union! {
    /// The kinds of SLA policy.
    SlaPolicy {
        1 PercentageSlaPolicy "percentageSlaPolicy": PercentageSlaPolicy,
        2 CountSlaPolicy "countSlaPolicy": CountSlaPolicy,
        3 CoordinatorSlaPolicy "coordinatorSlaPolicy": CoordinatorSlaPolicy,
    }
}

thrift_struct! {
    /// The configuration of each instance of a job.
    TaskConfig {
        28 job "job": opt JobKey,
        17 owner "owner": opt Identity,
        7 is_service "isService": plain bool,
        11 priority "priority": plain i32,
        13 max_task_failures "maxTaskFailures": plain i32,
        18 production "production": plain bool,
        30 tier "tier": opt String,
        32 resources "resources": set Resource,
        20 constraints "constraints": set Constraint,
        33 mesos_fetcher_uris "mesosFetcherUris": set MesosFetcherUri,
        22 task_links "taskLinks": map String,
        23 contact_email "contactEmail": opt String,
        25 executor_config "executorConfig": opt ExecutorConfig,
        27 metadata "metadata": set Metadata,
        34 partition_policy "partitionPolicy": opt PartitionPolicy,
        35 sla_policy "slaPolicy": opt SlaPolicy,
        29 container "container": opt Container = Some(Container::Mesos(MesosContainer::default())),
        100 runtime "runtime": opt RuntimeConfig,
        101 notify "notify": opt NotifyUrl,
        102 notify_format "notifyFormat": opt String,
    }

    /// A change of a task's state.
    TaskEvent {
        1 timestamp "timestamp": plain i64,
        2 status "status": opt ScheduleStatus,
        3 message "message": opt String,
        4 scheduler "scheduler": opt String,
        // IDs from 100 are this project's extensions.
        100 cause "cause": opt String,
        101 actor "actor": opt String,
        102 exit_status "exitStatus": opt i32,
        103 exit_signal "exitSignal": opt i32,
        104 failed_process "failedProcess": opt String,
    }

    /// A task and its placement.
    AssignedTask {
        1 task_id "taskId": opt String,
        2 slave_id "slaveId": opt String,
        3 slave_host "slaveHost": opt String,
        4 task "task": opt TaskConfig,
        5 assigned_ports "assignedPorts": map i32,
        6 instance_id "instanceId": plain i32,
    }

    /// A task, its state and its history.
    ScheduledTask {
        1 assigned_task "assignedTask": opt AssignedTask,
        2 status "status": opt ScheduleStatus,
        3 failure_count "failureCount": plain i32,
        6 times_partitioned "timesPartitioned": plain i32,
        4 task_events "taskEvents": list TaskEvent,
        5 ancestor_id "ancestorId": opt String,
        // Why the last readiness or health probe failed, while the task is starting or not ready.
        101 last_probe "lastProbe": opt String,
        // Set while another task represents the instance, during an update with `overlap`.
        100 is_secondary "isSecondary": opt bool,
        // `build` or `run` for a temporary task. Unlike its configuration, this is never redacted.
        102 temporary_kind "temporaryKind": opt String,
    }
}
