//! The scheduling filter, which decides whether a host is suitable for a task.

use aurora_model::{
    Attribute, Capabilities, Capability, ConstraintKind, MaintenanceMode, Resources, TaskConfig,
};
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The requirements of a task.
#[derive(Clone, Copy, Debug)]
pub struct Demand<'a> {
    pub config: &'a TaskConfig,
    /// The required resources, including the executor overhead.
    pub need: Resources,
}

impl<'a> Demand<'a> {
    /// Returns the requirements of a task whose executor takes `overhead`.
    pub fn new(config: &'a TaskConfig, overhead: Resources) -> Self {
        let need = needs(config, overhead);
        Self { config, need }
    }
}

/// Returns the resources that a task occupies on a host, including the executor overhead.
#[inline]
pub fn needs(config: &TaskConfig, overhead: Resources) -> Resources {
    let (resources, executors) = crate::temporary::reservation(config);
    if executors == 0 {
        return resources;
    }
    let mut need = resources.plus(overhead);
    // If a task reserves no CPU, neither does its executor, whose overhead would limit a host to 100 tasks per core.
    if resources.cpus.0 == 0 {
        need.cpus = resources.cpus;
    }
    need
}

/// A candidate host.
#[derive(Clone, Copy, Debug)]
pub struct Host<'a> {
    pub attributes: &'a [Attribute],
    pub mode: MaintenanceMode,
    /// The agent's capabilities.
    pub capabilities: Capabilities,
    /// Roles whose user does not exist on the host.
    pub missing_users: &'a BTreeSet<String>,
}

impl Host<'_> {
    /// Returns the values of all attributes with this name.
    fn values<'b>(&'b self, name: &'b str) -> impl Iterator<Item = &'b String> + 'b {
        let named = self.attributes.iter().filter(move |a| a.name == name);
        named.flat_map(|a| &a.values)
    }
}

/// Number of a job's assigned tasks per host attribute value.
///
/// Clones share structure, so the cost of cloning and comparing is proportional to the changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Limits(BTreeMap<String, OrdMap<String, i64>>);

impl Limits {
    /// Creates empty counts for the task's limit constraints, or `None` if it has none.
    pub fn of(config: &TaskConfig) -> Option<Self> {
        let mut names = BTreeMap::new();
        for constraint in &config.constraints {
            if matches!(constraint.kind, ConstraintKind::Limit(_)) {
                names.insert(constraint.name.clone(), OrdMap::new());
            }
        }
        if names.is_empty() {
            return None;
        }
        Some(Self(names))
    }

    /// Counts one more task of the job on a host with these attributes.
    pub fn add(&mut self, attributes: &[Attribute]) {
        for attribute in attributes {
            if let Some(counts) = self.0.get_mut(&attribute.name) {
                for value in &attribute.values {
                    *counts.entry(value.clone()).or_default() += 1;
                }
            }
        }
    }

    /// Reverses [`Limits::add`].
    pub fn remove(&mut self, attributes: &[Attribute]) {
        for attribute in attributes {
            if let Some(counts) = self.0.get_mut(&attribute.name) {
                for value in &attribute.values {
                    match counts.get_mut(value) {
                        Some(count) if *count > 1 => *count -= 1,
                        Some(_) | None => drop(counts.remove(value)),
                    }
                }
            }
        }
    }

    /// Whether both count the same attributes.
    pub fn has_same_attributes(&self, other: &Self) -> bool {
        self.0.keys().eq(other.0.keys())
    }

    /// Whether any count is lower than in `before`. If so, hosts that those counts vetoed may now be suitable.
    pub fn is_below(&self, before: &Self) -> bool {
        let has_fallen = |change: DiffItem<'_, '_, String, i64>| match change {
            DiffItem::Add(..) => false,
            DiffItem::Remove(..) => true,
            DiffItem::Update { old, new } => new.1 < old.1,
        };
        before.0.iter().any(|(name, old)| match self.0.get(name) {
            Some(new) => old.diff(new).any(has_fallen),
            None => !old.is_empty(),
        })
    }

    fn count(&self, name: &str, value: &str) -> i64 {
        let counts = self.0.get(name);
        counts.and_then(|c| c.get(value)).copied().unwrap_or(0)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum VetoKind {
    /// A constraint is not satisfied.
    ConstraintMismatch,
    /// The host is dedicated to other jobs.
    DedicatedMismatch,
    InsufficientResources,
    /// A limit constraint has been reached.
    LimitNotSatisfied,
    /// The host is in maintenance.
    Maintenance,
}

impl VetoKind {
    /// Whether the veto can be lifted without a change to the host, by a task of the job leaving another host.
    pub fn is_dynamic(self) -> bool {
        self == Self::LimitNotSatisfied
    }

    /// Returns the name of the veto's counter metric.
    pub fn counter(self) -> &'static str {
        match self {
            Self::ConstraintMismatch => "scheduling_veto_constraint_mismatch",
            Self::DedicatedMismatch => "scheduling_veto_dedicated_constraint_mismatch",
            Self::InsufficientResources => "scheduling_veto_insufficient_resources",
            Self::LimitNotSatisfied => "scheduling_veto_limit_not_satisfied",
            Self::Maintenance => "scheduling_veto_maintenance",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ResourceKind {
    Cpu,
    /// Memory.
    Ram,
    /// Disk space.
    Disk,
    Ports,
    Gpu,
}

/// A reason why a task is pending.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum PendingReason {
    /// The nearest host has too little of this resource.
    Insufficient(ResourceKind),
    /// Any other reason, for display.
    Text(String),
}

impl PendingReason {
    /// Formats a list.
    pub fn join(reasons: &[Self], separator: &str) -> String {
        let texts: Vec<String> = reasons.iter().map(Self::to_string).collect();
        texts.join(separator)
    }
}

impl fmt::Display for PendingReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Insufficient(ResourceKind::Cpu) => "Insufficient: CPU",
            Self::Insufficient(ResourceKind::Ram) => "Insufficient: RAM",
            Self::Insufficient(ResourceKind::Disk) => "Insufficient: disk",
            Self::Insufficient(ResourceKind::Ports) => "Insufficient: ports",
            Self::Insufficient(ResourceKind::Gpu) => "Insufficient: GPU",
            Self::Text(text) => text,
        })
    }
}

/// Explains that the user of a role does not exist on `hosts`, with the command that creates it.
pub fn missing_user_reason(role: &str, hosts: &str) -> String {
    format!(
        "User {role} does not exist on {hosts}: run \"sudo useradd --create-home {role}\" there"
    )
}

/// The first reason that makes a host unsuitable.
///
/// A search produces thousands of these and reports one, so they own no strings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection<'a> {
    /// The host is dedicated to other jobs.
    Dedicated,
    /// The host is drained.
    Drained,
    /// The host is draining.
    Draining,
    /// The agent lacks a capability that the task needs.
    Incapable(Capability),
    /// The limit constraint on this attribute has been reached.
    Limit(&'a str),
    /// The constraint on this attribute is not satisfied.
    Mismatch(&'a str),
    /// The role's user does not exist on the host.
    MissingUser,
    /// At least one resource is insufficient.
    Short {
        /// The task's requirements.
        need: Resources,
        /// The host's free resources.
        free: Resources,
    },
    /// The task uses a feature that no host supports.
    Unsupported(&'static str),
}

impl Rejection<'_> {
    /// Returns the kind that all its vetoes share.
    pub fn kind(&self) -> VetoKind {
        match self {
            Self::Dedicated => VetoKind::DedicatedMismatch,
            Self::Drained | Self::Draining => VetoKind::Maintenance,
            Self::Limit(_) => VetoKind::LimitNotSatisfied,
            Self::Incapable(_) | Self::Mismatch(_) | Self::MissingUser | Self::Unsupported(_) => {
                VetoKind::ConstraintMismatch
            }
            Self::Short { .. } => VetoKind::InsufficientResources,
        }
    }

    /// Returns the number of vetoes.
    pub fn count(&self) -> usize {
        match self {
            Self::Short { need, free } => missing(need, free).count(),
            _ => 1,
        }
    }

    /// Returns the sum of the vetoes' scores.
    fn score(&self) -> i64 {
        match self {
            Self::Dedicated | Self::Unsupported(_) => 1_000_000,
            Self::MissingUser => 500_000,
            Self::Drained | Self::Draining => 100_000,
            Self::Incapable(_) => 50_000,
            Self::Limit(_) | Self::Mismatch(_) => 10_000,
            Self::Short { need, free } => missing(need, free).map(|(_, score)| score).sum(),
        }
    }

    /// Returns the reasons to display.
    pub fn reasons(&self) -> Vec<PendingReason> {
        let text = match self {
            Self::Dedicated => "Host is dedicated".to_owned(),
            Self::Drained => "Host drained for maintenance".to_owned(),
            Self::Draining => "Host draining for maintenance".to_owned(),
            Self::Incapable(lacking) => lacking.missing_reason().to_owned(),
            Self::Limit(name) => format!("Limit not satisfied: {name}"),
            // The engine lists all such hosts in one reason, which the nearest fit cannot do.
            Self::MissingUser => return Vec::new(),
            Self::Unsupported(what) => format!("{what} are not supported by aurora"),
            Self::Mismatch(name) => format!("Constraint not satisfied: {name}"),
            Self::Short { need, free } => {
                let kinds = missing(need, free).map(|(kind, _)| kind);
                return kinds.map(PendingReason::Insufficient).collect();
            }
        };
        vec![PendingReason::Text(text)]
    }

    /// Explains why `host` rejects a task of `role`.
    pub fn explain(&self, role: &str, host: &str) -> String {
        if *self == Self::MissingUser {
            return missing_user_reason(role, host);
        }
        PendingReason::join(&self.reasons(), ", ")
    }
}

/// The vetoes of the host that came closest to fitting.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NearestFit(Option<(i64, Vec<PendingReason>)>);

impl NearestFit {
    /// Keeps this host's vetoes if it is the closest fit so far.
    pub fn offer(&mut self, rejection: &Rejection<'_>) {
        let score = rejection.score();
        if self.0.as_ref().is_none_or(|(best, _)| score < *best) {
            self.0 = Some((score, rejection.reasons()));
        }
    }

    /// Returns the reasons, which are empty if no host was evaluated.
    pub fn reasons(&self) -> Vec<PendingReason> {
        let reasons = self.0.iter().flat_map(|(_, reasons)| reasons);
        reasons.cloned().collect()
    }
}

/// Returns why the host is not suitable, or `None` if it is.
///
/// `limits` holds the job's counts, created by [`Limits::of`]. `free` returns the host's free resources and is called
/// only if all other checks pass.
pub fn evaluate<'a>(
    demand: &Demand<'a>,
    host: &Host<'_>,
    limits: Option<&Limits>,
    free: impl FnOnce() -> Resources,
) -> Option<Rejection<'a>> {
    if let Some(rejection) = mismatch(demand, host, limits) {
        return Some(rejection);
    }
    let (need, free) = (demand.need, free());
    if missing(&need, &free).next().is_some() {
        return Some(Rejection::Short { need, free });
    }
    None
}

/// Returns why the host is not suitable regardless of its free resources, if there is such a reason.
pub fn mismatch<'a>(
    demand: &Demand<'a>,
    host: &Host<'_>,
    limits: Option<&Limits>,
) -> Option<Rejection<'a>> {
    if let Some(what) = demand.config.container.unsupported() {
        return Some(Rejection::Unsupported(what));
    }
    let constraints = &demand.config.constraints;
    if is_dedicated_to_others(demand.config, host.attributes) {
        return Some(Rejection::Dedicated);
    }
    match host.mode {
        MaintenanceMode::None | MaintenanceMode::Scheduled => {}
        MaintenanceMode::Draining => return Some(Rejection::Draining),
        MaintenanceMode::Drained => return Some(Rejection::Drained),
    }
    if let Some(lacking) = host.capabilities.lacking(demand.config) {
        return Some(Rejection::Incapable(lacking));
    }
    if host.missing_users.contains(demand.config.job.role()) {
        return Some(Rejection::MissingUser);
    }
    if let Some(name) = violated_value(demand.config, host.attributes) {
        return Some(Rejection::Mismatch(name));
    }
    for constraint in constraints {
        if let ConstraintKind::Limit(limit) = constraint.kind {
            let name = &constraint.name;
            // A host without a rack cannot be counted toward a limit per rack.
            if host.values(name).next().is_none() {
                return Some(Rejection::Mismatch(name));
            }
            let count = |value: &String| limits.map_or(0, |l| l.count(name, value));
            if host
                .values(name)
                .any(|value| count(value) >= i64::from(limit))
            {
                return Some(Rejection::Limit(name));
            }
        }
    }
    None
}

/// Whether a host's attributes allow the task, regardless of limits.
pub fn satisfies(config: &TaskConfig, attributes: &[Attribute]) -> bool {
    !is_dedicated_to_others(config, attributes) && violated_value(config, attributes).is_none()
}

fn is_dedicated_to_others(config: &TaskConfig, attributes: &[Attribute]) -> bool {
    attributes.iter().any(|a| a.name == "dedicated")
        && !config.constraints.iter().any(|c| c.name == "dedicated")
}

/// Returns the name of the first value constraint that does not hold.
fn violated_value<'a>(config: &'a TaskConfig, attributes: &[Attribute]) -> Option<&'a str> {
    for constraint in &config.constraints {
        let ConstraintKind::Value { negated, values } = &constraint.kind else {
            continue;
        };
        let named = attributes.iter().filter(|a| a.name == constraint.name);
        let has_value = named.flat_map(|a| &a.values).any(|it| values.contains(it));
        let is_satisfied = if *negated { !has_value } else { has_value };
        if !is_satisfied {
            return Some(constraint.name.as_str());
        }
    }
    None
}

/// Returns the insufficient resources. Each score is the shortfall in thousandths of a large host's capacity.
fn missing(need: &Resources, free: &Resources) -> impl Iterator<Item = (ResourceKind, i64)> {
    let short = [
        (ResourceKind::Cpu, need.cpus.0 - free.cpus.0, 16),
        (
            ResourceKind::Ram,
            (need.ram_mb - free.ram_mb).saturating_mul(1000),
            24 * 1024,
        ),
        (
            ResourceKind::Disk,
            (need.disk_mb - free.disk_mb).saturating_mul(1000),
            450 * 1024,
        ),
        (
            ResourceKind::Ports,
            (i64::from(need.ports) - i64::from(free.ports)) * 1000,
            1000,
        ),
        (
            ResourceKind::Gpu,
            (need.gpus - free.gpus).saturating_mul(1000),
            4,
        ),
    ];
    let missing = short.into_iter().filter(|(_, missing, _)| *missing > 0);
    missing.map(|(what, missing, range)| (what, (missing / range).min(1_000)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::{Constraint, JobKey, MilliCpus};
    use aurora_testkit::tasks;

    fn config(constraints: &[Constraint]) -> TaskConfig {
        TaskConfig {
            constraints: constraints.iter().cloned().collect(),
            ..tasks::minimal_config(JobKey::new("r", "e", "j").unwrap())
        }
    }

    fn value(name: &str, negated: bool, values: &[&str]) -> Constraint {
        Constraint {
            name: name.into(),
            kind: ConstraintKind::Value {
                negated,
                values: values.iter().map(|v| (*v).to_owned()).collect(),
            },
        }
    }

    fn limit(name: &str, limit: i32) -> Constraint {
        Constraint {
            name: name.into(),
            kind: ConstraintKind::Limit(limit),
        }
    }

    fn attribute(name: &str, values: &[&str]) -> Attribute {
        Attribute {
            name: name.into(),
            values: values.iter().map(|v| (*v).to_owned()).collect(),
        }
    }

    fn reasons(constraints: &[Constraint], attributes: &[Attribute]) -> String {
        let config = config(constraints);
        let demand = Demand {
            config: &config,
            need: Resources::default(),
        };
        let host = Host {
            capabilities: Capabilities::default(),
            missing_users: &BTreeSet::new(),
            attributes,
            mode: MaintenanceMode::None,
        };
        let mut limits = Limits::of(&config);
        if let Some(limits) = &mut limits {
            limits.add(&[attribute("rack", &["a"])]);
        }
        let rejection = evaluate(&demand, &host, limits.as_ref(), Resources::default);
        let reasons = rejection.map(|rejection| rejection.reasons());
        PendingReason::join(&reasons.unwrap_or_default(), ",")
    }

    #[test]
    fn value_constraints_use_all_values_and_negation_accepts_absence() {
        let two = [attribute("rack", &["a"]), attribute("rack", &["b"])];
        assert_eq!(reasons(&[value("rack", false, &["b", "c"])], &two), "");
        assert_eq!(
            reasons(&[value("rack", true, &["b"])], &two),
            "Constraint not satisfied: rack"
        );
        assert_eq!(reasons(&[value("zone", true, &["b"])], &two), "");
        assert_eq!(
            reasons(&[value("zone", false, &["b"])], &two),
            "Constraint not satisfied: zone"
        );
    }

    #[test]
    fn limits_count_job_tasks_and_require_the_attribute() {
        let (a, b) = ([attribute("rack", &["a"])], [attribute("rack", &["b"])]);
        assert_eq!(
            reasons(&[limit("rack", 1)], &a),
            "Limit not satisfied: rack"
        );
        assert_eq!(reasons(&[limit("rack", 2)], &a), "");
        assert_eq!(reasons(&[limit("rack", 1)], &b), "");
        assert_eq!(
            reasons(&[limit("rack", 0)], &b),
            "Limit not satisfied: rack"
        );
        assert_eq!(
            reasons(&[limit("host", 1)], &b),
            "Constraint not satisfied: host"
        );
    }

    #[test]
    fn dedicated_hosts_require_a_matching_constraint() {
        let host = [attribute("dedicated", &["r/x"])];
        assert_eq!(reasons(&[], &host), "Host is dedicated");
        assert_eq!(reasons(&[value("dedicated", false, &["r/x"])], &host), "");
        assert_eq!(
            reasons(&[value("dedicated", false, &["r/y"])], &host),
            "Constraint not satisfied: dedicated"
        );
    }

    #[test]
    fn all_shortfalls_are_reported_for_the_nearest_host() {
        let need = Resources {
            cpus: MilliCpus(2000),
            ram_mb: 1024,
            ..Resources::default()
        };
        let far = Rejection::Short {
            need,
            free: Resources::default(),
        };
        let scores: Vec<i64> = missing(&need, &Resources::default())
            .map(|(_, score)| score)
            .collect();
        assert_eq!((scores.as_slice(), far.count()), ([125, 41].as_slice(), 2));
        let near = Rejection::Short {
            need,
            free: need.minus(Resources {
                ram_mb: 24,
                ..Resources::default()
            }),
        };
        let mut fit = NearestFit::default();
        fit.offer(&far);
        assert_eq!(
            PendingReason::join(&fit.reasons(), ","),
            "Insufficient: CPU,Insufficient: RAM"
        );
        fit.offer(&near);
        fit.offer(&far);
        assert_eq!(
            fit.reasons(),
            [PendingReason::Insufficient(ResourceKind::Ram)]
        );
    }
}
