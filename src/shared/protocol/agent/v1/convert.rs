//! Converts between version 1 and the current messages.

use super::profile;
use crate::agent::{AgentMessage, Hello, Order, ProtoError, SchedulerMessage, v1};
use crate::metadata_v1::Embedded;
use aurora_base::clock::Timestamp;
use aurora_model::{
    AgentId, AgentProfile, AgentSession, Attribute, ExecutorSetup, FetcherUri, JobKey, LaunchOrder,
    MilliCpus, PortRange, Ports, Resources, TaskId, TaskReport, TaskState,
};

impl From<&AgentMessage> for v1::AgentMessage {
    fn from(message: &AgentMessage) -> Self {
        match message {
            // Version 1 schedulers cannot request these messages, so they never receive them.
            AgentMessage::BlockedPorts(_)
            | AgentMessage::Contacts(_)
            | AgentMessage::Data(_)
            | AgentMessage::Traffic(_)
            | AgentMessage::Usage(_) => Self::Heartbeat,
            AgentMessage::Heartbeat => Self::Heartbeat,
            AgentMessage::Hello(hello) => {
                Self::Hello((&profile::embed(Hello::clone(hello))).into())
            }
            AgentMessage::Report(report) => Self::Report(report.into()),
            AgentMessage::Tasks { last, reports } => Self::Tasks {
                last: *last,
                reports: reports.iter().map(Into::into).collect(),
            },
        }
    }
}

impl TryFrom<v1::AgentMessage> for AgentMessage {
    type Error = ProtoError;
    fn try_from(message: v1::AgentMessage) -> Result<Self, ProtoError> {
        Ok(match message {
            v1::AgentMessage::Heartbeat => Self::Heartbeat,
            v1::AgentMessage::Hello(hello) if hello.version == 1 => {
                Self::Hello(Box::new(profile::extract(hello.into())))
            }
            v1::AgentMessage::Hello(_) => return Err(ProtoError::Invalid { what: "version" }),
            v1::AgentMessage::Report(report) => Self::Report(report.into()),
            v1::AgentMessage::Tasks { last, reports } => Self::Tasks {
                last,
                reports: reports.into_iter().map(Into::into).collect(),
            },
        })
    }
}

impl From<&Hello> for v1::Hello {
    fn from(hello: &Hello) -> Self {
        let range = |r: &PortRange| v1::PortRange {
            first: r.first,
            last: r.last,
        };
        let attribute = |a: &Attribute| v1::Attribute {
            name: a.name.clone(),
            values: a.values.iter().cloned().collect(),
        };
        Self {
            version: 1,
            agent: hello.agent.as_str().to_owned(),
            session: hello.session.0,
            place: hello.location.clone(),
            host: hello.host.clone(),
            total: hello.total.into(),
            ports: hello.ports.0.iter().map(range).collect(),
            attributes: hello.attributes.iter().map(attribute).collect(),
            highest_ballot: hello.highest_term,
        }
    }
}

impl From<v1::Hello> for Hello {
    fn from(hello: v1::Hello) -> Self {
        let range = |r: v1::PortRange| PortRange {
            first: r.first,
            last: r.last,
        };
        let attribute = |a: v1::Attribute| Attribute {
            name: a.name,
            values: a.values.into_iter().collect(),
        };
        Self {
            agent: AgentId::new(&hello.agent),
            session: AgentSession(hello.session),
            location: hello.place,
            host: hello.host,
            total: hello.total.into(),
            ports: Ports(hello.ports.into_iter().map(range).collect()),
            attributes: hello.attributes.into_iter().map(attribute).collect(),
            highest_term: hello.highest_ballot,
            profile: AgentProfile::default(),
            waits_for_leader: false,
            accepts_membership: false,
            reports_usage: false,
            public_addresses: Vec::new(),
        }
    }
}

impl From<Resources> for v1::Resources {
    fn from(resources: Resources) -> Self {
        Self {
            milli_cpus: resources.cpus.0,
            ram_mb: resources.ram_mb,
            disk_mb: resources.disk_mb,
            ports: resources.ports,
            gpus: resources.gpus,
        }
    }
}

impl From<v1::Resources> for Resources {
    fn from(resources: v1::Resources) -> Self {
        Self {
            cpus: MilliCpus(resources.milli_cpus),
            ram_mb: resources.ram_mb,
            disk_mb: resources.disk_mb,
            ports: resources.ports,
            gpus: resources.gpus,
        }
    }
}

impl From<&TaskReport> for v1::Report {
    fn from(report: &TaskReport) -> Self {
        Self {
            task: report.task.as_str().to_owned(),
            sequence: report.sequence,
            state: match report.state {
                TaskState::Starting => v1::State::Starting,
                TaskState::Running => v1::State::Running,
                TaskState::Finished => v1::State::Finished,
                TaskState::Failed => v1::State::Failed,
                TaskState::Killed => v1::State::Killed,
                TaskState::Lost => v1::State::Lost,
            },
            message: report.message.clone(),
            at_ms: report.at.as_ms(),
        }
    }
}

impl From<v1::Report> for TaskReport {
    fn from(report: v1::Report) -> Self {
        let is_failed = matches!(report.state, v1::State::Failed);
        let failure = report.message.as_deref().filter(|_| is_failed);
        let state = match report.state {
            v1::State::Starting => TaskState::Starting,
            v1::State::Running => TaskState::Running,
            v1::State::Finished => TaskState::Finished,
            v1::State::Failed => TaskState::Failed,
            v1::State::Killed => TaskState::Killed,
            v1::State::Lost => TaskState::Lost,
        };
        let (task, at) = (TaskId::new(&report.task), Timestamp(report.at_ms));
        Self {
            exit: failure.and_then(aurora_model::v1::exit),
            message: report.message,
            ..Self::new(task, report.sequence, state, at)
        }
    }
}

impl From<&SchedulerMessage> for v1::SchedulerMessage {
    fn from(message: &SchedulerMessage) -> Self {
        match message {
            // Version 1 agents do not accept membership messages.
            SchedulerMessage::Heartbeat | SchedulerMessage::Membership(_) => Self::Heartbeat,
            SchedulerMessage::Order { term, order } => order_to_wire(*term, order),
            SchedulerMessage::Reject { leader, reason } => Self::Refuse {
                leader: leader.clone(),
                reason: reason.clone(),
            },
            SchedulerMessage::Welcome { term, .. } => Self::Welcome { ballot: *term },
        }
    }
}

fn order_to_wire(ballot: u64, order: &Order) -> v1::SchedulerMessage {
    match order {
        Order::Acknowledge { sequence, task } => v1::SchedulerMessage::Acknowledge {
            ballot,
            task: task.as_str().to_owned(),
            sequence: *sequence,
        },
        Order::Kill { task } => v1::SchedulerMessage::Kill {
            ballot,
            task: task.as_str().to_owned(),
        },
        Order::Launch { order, session } => v1::SchedulerMessage::Launch {
            ballot,
            session: session.0,
            order: Box::new(order.as_ref().into()),
        },
        Order::Reconcile { tasks } => v1::SchedulerMessage::Reconcile {
            ballot,
            tasks: tasks.iter().map(|t| t.as_str().to_owned()).collect(),
        },
        // Version 1 agents lack the capability.
        Order::Data(_)
        | Order::Housekeeping(_)
        | Order::ReportUsage
        | Order::Settings(_)
        | Order::Routes(_) => v1::SchedulerMessage::Heartbeat,
    }
}

impl TryFrom<v1::SchedulerMessage> for SchedulerMessage {
    type Error = ProtoError;
    fn try_from(message: v1::SchedulerMessage) -> Result<Self, ProtoError> {
        let (term, order) = match message {
            v1::SchedulerMessage::Heartbeat => return Ok(Self::Heartbeat),
            v1::SchedulerMessage::Welcome { ballot: term } => return Ok(Self::welcome(term)),
            v1::SchedulerMessage::Refuse { leader, reason } => {
                return Ok(Self::Reject { leader, reason });
            }
            v1::SchedulerMessage::Acknowledge {
                ballot,
                task,
                sequence,
            } => {
                let task = TaskId::new(&task);
                (ballot, Order::Acknowledge { sequence, task })
            }
            v1::SchedulerMessage::Kill { ballot, task } => {
                let task = TaskId::new(&task);
                (ballot, Order::Kill { task })
            }
            v1::SchedulerMessage::Launch {
                ballot,
                session,
                order,
            } => {
                let order = Box::new((*order).try_into()?);
                let session = AgentSession(session);
                (ballot, Order::Launch { order, session })
            }
            v1::SchedulerMessage::Reconcile { ballot, tasks } => {
                let tasks = tasks.iter().map(|task| TaskId::new(task)).collect();
                (ballot, Order::Reconcile { tasks })
            }
        };
        Ok(Self::Order { term, order })
    }
}

impl From<&LaunchOrder> for v1::LaunchOrder {
    fn from(order: &LaunchOrder) -> Self {
        let embedded = Embedded {
            container: order.container.clone(),
            mounts: order.setup.mounts.clone(),
            is_revocable: order.is_revocable,
        };
        Self {
            task: order.task.as_str().to_owned(),
            role: order.job.role().to_owned(),
            environment: order.job.environment().to_owned(),
            job: order.job.name().to_owned(),
            instance: order.instance,
            executor: order.executor.clone(),
            data: order.data.clone(),
            resources: order.resources.into(),
            ports: order.ports.clone(),
            metadata: embedded.join(&order.metadata),
            executor_flags: order.setup.flags.clone(),
            executor_path: order.setup.path.clone(),
            executor_resources: order.setup.resources.clone(),
            uris: order.uris.iter().map(Into::into).collect(),
        }
    }
}

impl From<&FetcherUri> for v1::FetcherUri {
    fn from(uri: &FetcherUri) -> Self {
        Self {
            value: uri.value.clone(),
            extract: uri.extract,
            cache: uri.cache,
            output_file: uri.output_file.clone(),
        }
    }
}

impl From<v1::FetcherUri> for FetcherUri {
    fn from(uri: v1::FetcherUri) -> Self {
        Self {
            value: uri.value,
            extract: uri.extract,
            cache: uri.cache,
            output_file: uri.output_file,
        }
    }
}

impl TryFrom<v1::LaunchOrder> for LaunchOrder {
    type Error = ProtoError;
    fn try_from(order: v1::LaunchOrder) -> Result<Self, ProtoError> {
        let job = JobKey::new(&order.role, &order.environment, &order.job);
        let mut metadata = order.metadata;
        let embedded = Embedded::split(&mut metadata);
        let embedded = embedded.ok_or(ProtoError::Invalid { what: "container" })?;
        Ok(Self {
            task: TaskId::new(&order.task),
            job: job.map_err(|_| ProtoError::Invalid { what: "job key" })?,
            instance: order.instance,
            executor: order.executor,
            data: order.data,
            resources: order.resources.into(),
            ports: order.ports,
            metadata,
            container: embedded.container,
            is_revocable: embedded.is_revocable,
            feature_level: 1,
            setup: ExecutorSetup {
                flags: order.executor_flags,
                path: order.executor_path,
                resources: order.executor_resources,
                mounts: embedded.mounts,
            },
            uris: order.uris.into_iter().map(Into::into).collect(),
            existing_data: Default::default(),
            seed_task: None,
            round: None,
            data_claims: Default::default(),
            is_secondary: false,
            is_on_trial: false,
            is_outage: false,
            runtime: Default::default(),
            secret_values: Default::default(),
            named_secret_values: Default::default(),
        })
    }
}
