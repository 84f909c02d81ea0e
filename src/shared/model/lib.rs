//! Domain value types. They are valid by construction and have no time-dependent behavior.
//!
//! Stored and transmitted types list their field numbers next to their definition. Those numbers are frozen: read
//! [`aurora_base::tagged`] before changing such a type.
#![forbid(unsafe_code)]

mod agent;
mod backup;
mod bundle;
mod constraint;
mod container;
mod cron;
mod data;
mod data_directory;
pub mod edge;
mod event;
pub mod failure_text;
pub mod history;
mod host;
mod identifier;
mod image_process;
mod job;
mod job_build;
pub mod job_data;
mod launch;
pub mod mask;
mod notify;
mod problem;
mod quota;
mod read_policy;
mod request_outcomes;
mod resources;
pub mod restart;
mod runtime;
pub mod settings;
pub mod software;
mod status;
mod task;
mod task_kind;
pub mod tier;
mod traffic;
mod update;
pub mod v1;
pub mod workdir;

pub use agent::{AgentProfile, AgentState, Capabilities, Capability, CloneOrigin, ObserverPort};
pub use backup::{
    Backup, BackupFault, BackupRecord, DataOrigin, DatabaseServer, Incoming, IncomingStep,
    Retention, SiblingInstance,
};
pub use bundle::Bundle;
pub use constraint::{Constraint, ConstraintKind};
pub use container::{Container, DockerParameter, Image, Volume, VolumeMode};
pub use cron::{CronJob, CronOutcome, CronRun, CronTrigger, MISSED_COUNT_MAX};
pub use data::DataClaim;
pub use data_directory::{DataDirectory, DataLink};
pub use event::{Cause, Exit, TaskEvent};
pub use host::{
    AgentId, AgentSession, Attribute, HostAttributes, MaintenanceMode, MaintenanceRequest,
};
pub use identifier::{IdentifierError, is_identifier};
pub use image_process::ImageProcess;
pub use job::{CronCollisionPolicy, JobConfiguration, JobKey};
pub use job_build::{Build, BuildIdentity, Platform};
pub use launch::{ExecutorSetup, LaunchOrder, TaskReport, TaskState};
pub use notify::{InvalidNotify, NotifyFormat, NotifyUrl};
pub use problem::{
    JobCondition, Problem, ProblemKey, ProblemKind, Severity, Subject, quorum_remedy,
};
pub use quota::Quota;
pub use read_policy::ReadPolicy;
pub use request_outcomes::{ClientHash, KnownRequests, Outcomes, RequestEnd};
pub use resources::{MilliCpus, NamedPorts, PortRange, Ports, Resources};
pub use runtime::{
    BlockedTraffic, Burst, ExposedPort, Isolation, Network, RuntimeConfig, SecretFile, SecretRef,
    SecretValue, StopMode, Temporary,
};
pub use status::ScheduleStatus;
pub use task::{
    ExecutorConfig, FetcherUri, InstanceId, InstanceKey, Metadata, PartitionPolicy, ScheduledTask,
    SlaPolicy, TaskConfig, TaskId, UNSECURE,
};
pub use task_kind::TaskKind;
pub use traffic::{
    Durations, PortTraffic, ProbeResult, RequestExample, Symptom, TaskTraffic, Traffic,
};
pub use update::{
    InstanceConfig, InstanceRange, InstanceUpdateEvent, JobUpdate, PulseStatus, UpdateAction,
    UpdateEvent, UpdateFailure, UpdateFailureCause, UpdateKey, UpdateSettings, UpdateStatus,
    UpdateStrategy,
};
