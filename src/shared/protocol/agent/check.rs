//! Validates received messages, and truncates the strings in outgoing ones.

use super::{
    AgentMessage, Hello, Membership, Order, ProtoError, REPORTS_PER_MESSAGE, SchedulerMessage,
    TASKS_PER_RECONCILE, TEXT_BYTES_MAX,
};
use crate::data::{COPIES_PER_REPORT, DIRECTORIES_PER_REPORT, DataKey, DataOrder, DataReport};
use crate::routes::Route;
use crate::usage::{DISKS_PER_REPORT, REJECTED_CLIENTS_PER_REPORT, TASKS_PER_REPORT, UsageReport};
use aurora_model::{AgentProfile, AgentState, Resources, TaskId, TaskReport};
use std::borrow::Cow;

/// Maximum length of a task ID, agent ID, host name, or attribute name or value.
const NAME_BYTES_MAX: usize = 1_024;

/// Maximum number of attributes per host, values per attribute, and port ranges.
const ITEMS_MAX: usize = 1_000;

type Checked = Result<(), ProtoError>;

fn check(is_valid: bool, what: &'static str) -> Checked {
    is_valid.then_some(()).ok_or(ProtoError::Invalid { what })
}

fn name(text: &str, what: &'static str) -> Checked {
    let is_valid = (1..=NAME_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control);
    check(is_valid, what)
}

fn task_id(task: &TaskId) -> Checked {
    name(task.as_str(), "task id")
}

fn data_key(key: &DataKey) -> Checked {
    check(aurora_model::is_identifier(&key.name), "data name")
}

fn data_report(report: &DataReport) -> Checked {
    match report {
        DataReport::Found(keys) => {
            check(
                keys.len() <= DIRECTORIES_PER_REPORT,
                "number of directories",
            )?;
            keys.iter().try_for_each(data_key)
        }
        DataReport::Copies(copies) => {
            check(copies.len() <= COPIES_PER_REPORT, "number of directories")?;
            check(
                copies.iter().all(|it| {
                    it.path.len().max(it.fault.as_ref().map_or(0, String::len)) <= TEXT_BYTES_MAX
                }),
                "length of a path",
            )?;
            copies.iter().try_for_each(|it| data_key(&it.key))
        }
        DataReport::Removed { key, error } => {
            let length = error.as_ref().map_or(0, String::len);
            check(length <= TEXT_BYTES_MAX, "length of a reason")?;
            data_key(key)
        }
    }
}

fn resources(it: &Resources) -> Checked {
    let amounts = [it.cpus.0, it.ram_mb, it.disk_mb, it.gpus];
    check(amounts.iter().all(|a| *a >= 0), "amount of a resource")
}

fn is_too_long(report: &TaskReport) -> bool {
    report.message.as_ref().map_or(0, String::len) > TEXT_BYTES_MAX
}

fn report(report: &TaskReport) -> Checked {
    check(!is_too_long(report), "length of a report's message")?;
    task_id(&report.task)
}

fn usage(report: &UsageReport) -> Checked {
    check(report.tasks.len() <= TASKS_PER_REPORT, "number of tasks")?;
    check(
        report.requests.len() <= TASKS_PER_REPORT,
        "number of request counts",
    )?;
    check(
        report.rejected_clients.len() <= REJECTED_CLIENTS_PER_REPORT,
        "number of rejected clients",
    )?;
    check(report.disks.len() <= DISKS_PER_REPORT, "number of disks")
}

fn hello(hello: &mut Hello) -> Checked {
    name(hello.agent.as_str(), "agent id")?;
    name(&hello.host, "host name")?;
    name(&hello.location, "place")?;
    check(hello.profile.version.len() <= NAME_BYTES_MAX, "version")?;
    check(
        hello.profile.platform.name(false).len() <= NAME_BYTES_MAX,
        "platform",
    )?;
    hello.public_addresses.truncate(Membership::ADDRESSES_MAX);
    let ranges = &hello.ports.0;
    check(ranges.len() <= ITEMS_MAX, "number of port ranges")?;
    let is_sorted = ranges.is_sorted_by(|a, b| a.last < b.first);
    check(
        is_sorted && ranges.iter().all(|r| r.first <= r.last),
        "port range",
    )?;
    hello.total.ports = hello.ports.count();
    resources(&hello.total)?;
    resources(&hello.profile.revocable)?;
    if let AgentState::DiskPressure(reason) = &hello.profile.state {
        check(reason.len() <= TEXT_BYTES_MAX, "length of a reason")?;
    }
    let missing = &hello.profile.missing_users;
    check(
        missing.len() <= AgentProfile::MISSING_USERS_MAX,
        "number of missing users",
    )?;
    missing.iter().try_for_each(|role| name(role, "role"))?;
    check(hello.attributes.len() <= ITEMS_MAX, "number of attributes")?;
    for attribute in &hello.attributes {
        name(&attribute.name, "attribute")?;
        let is_valid = (1..=ITEMS_MAX).contains(&attribute.values.len());
        check(is_valid, "number of values of an attribute")?;
        let mut values = attribute.values.iter();
        values.try_for_each(|value| name(value, "value of an attribute"))?;
    }
    Ok(())
}

/// Validates a message, and derives the port count of a hello from its ranges.
pub(super) fn agent_message(message: &mut AgentMessage) -> Checked {
    match message {
        AgentMessage::BlockedPorts(ports) => {
            let is_valid = ports.iter().all(|it| it.reason.len() <= TEXT_BYTES_MAX);
            check(is_valid, "length of a reason")
        }
        AgentMessage::Contacts(it) => {
            check(
                it.unreachable.len() <= Membership::ADDRESSES_MAX,
                "number of members",
            )?;
            let mut names = it.unreachable.iter().chain(&it.agent_key);
            check(
                names.all(|it| it.len() <= TEXT_BYTES_MAX),
                "length of a contact",
            )
        }
        AgentMessage::Data(it) => data_report(it),
        AgentMessage::Heartbeat | AgentMessage::Traffic(_) => Ok(()),
        AgentMessage::Hello(it) => hello(it),
        AgentMessage::Report(it) => report(it),
        AgentMessage::Tasks { reports, .. } => {
            check(reports.len() <= REPORTS_PER_MESSAGE, "number of reports")?;
            reports.iter().try_for_each(report)
        }
        AgentMessage::Usage(it) => usage(it),
    }
}

pub(super) fn scheduler_message(message: &SchedulerMessage) -> Checked {
    match message {
        SchedulerMessage::Heartbeat | SchedulerMessage::Welcome { .. } => Ok(()),
        SchedulerMessage::Membership(it) => {
            check(it.cluster.len() <= NAME_BYTES_MAX, "cluster ID")?;
            let is_valid = it.addresses.len() <= Membership::ADDRESSES_MAX;
            check(is_valid, "number of members")?;
            let mut addresses = it.addresses.iter().chain(&it.sender);
            addresses.try_for_each(|address| name(address, "member address"))
        }
        SchedulerMessage::Reject { leader, reason } => {
            leader.iter().try_for_each(|it| name(it, "leader"))?;
            check(reason.len() <= TEXT_BYTES_MAX, "length of a reason")
        }
        SchedulerMessage::Order { order, .. } => match order {
            Order::Acknowledge { task, .. } | Order::Kill { task } => task_id(task),
            Order::Data(DataOrder::List | DataOrder::Survey { .. })
            | Order::Housekeeping(_)
            | Order::ReportUsage
            | Order::Settings(_) => Ok(()),
            Order::Data(DataOrder::Remove(key) | DataOrder::Supersede { key, .. }) => data_key(key),
            Order::Launch { order, .. } => {
                check(order.uris.len() <= ITEMS_MAX, "number of URIs")?;
                let files = order.setup.resources.len();
                check(files <= ITEMS_MAX, "number of executor resources")?;
                resources(&order.resources)?;
                task_id(&order.task)
            }
            Order::Reconcile { tasks } => {
                check(tasks.len() <= TASKS_PER_RECONCILE, "number of tasks")?;
                tasks.iter().try_for_each(task_id)
            }
            Order::Routes(table) => {
                let backends = table.routes.iter().flat_map(Route::all_backends);
                let peers = table.routes.iter().flat_map(|route| &route.peers);
                let mut hosts = backends.map(|it| &it.host).chain(peers.map(|it| &it.host));
                hosts.try_for_each(|host| name(host, "host name"))
            }
        },
    }
}

fn truncate(text: &mut String) {
    text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
}

impl AgentMessage {
    /// Returns the message with its strings truncated to the length that the receiver accepts.
    pub(super) fn truncated(&self) -> Cow<'_, Self> {
        let mut message = match self {
            Self::Report(report) if is_too_long(report) => self.clone(),
            Self::Tasks { reports, .. } if reports.iter().any(is_too_long) => self.clone(),
            _ => return Cow::Borrowed(self),
        };
        let reports = match &mut message {
            Self::Report(report) => std::slice::from_mut(report),
            Self::Tasks { reports, .. } => reports,
            _ => &mut [],
        };
        let texts = reports.iter_mut().filter_map(|it| it.message.as_mut());
        texts.for_each(truncate);
        Cow::Owned(message)
    }
}

impl SchedulerMessage {
    /// Returns the message with its strings truncated to the length that the receiver accepts.
    pub(super) fn truncated(&self) -> Cow<'_, Self> {
        let Self::Reject { leader, reason } = self else {
            return Cow::Borrowed(self);
        };
        let (leader, mut reason) = (leader.clone(), reason.clone());
        truncate(&mut reason);
        Cow::Owned(Self::Reject { leader, reason })
    }
}
