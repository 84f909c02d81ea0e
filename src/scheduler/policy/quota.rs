//! Quota checks and per-role resource consumption.

use aurora_model::{Quota, Resources, TaskConfig};

/// Why a quota or its use is rejected. The texts are upstream's.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuotaError {
    /// By how much each resource exceeds the quota.
    #[error("{}", show_excess(.0))]
    Exceeded(Resources),
    #[error("Quota: {} is less then current prod reservation: {}", show(*.quota), show(*.reserved))]
    BelowReservation { quota: Quota, reserved: Resources },
    #[error("Negative values in: {}", show(*.0))]
    Negative(Quota),
}

/// A role's resource consumption by workload class. Only CPU, memory and disk count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Consumption {
    /// Production tasks on shared hosts. Quota limits only this class.
    pub prod_shared: Resources,
    /// Non-production tasks on shared hosts.
    pub non_prod_shared: Resources,
    /// Production tasks on dedicated hosts.
    pub prod_dedicated: Resources,
    /// Non-production tasks on dedicated hosts.
    pub non_prod_dedicated: Resources,
}

impl Consumption {
    /// Adds `count` tasks with this configuration.
    pub fn add(&mut self, config: &TaskConfig, count: u32) {
        let of_kind = self.kind(config);
        *of_kind = of_kind.plus(countable(config.resources).times(count));
    }

    /// Subtracts one task with this configuration.
    pub fn remove(&mut self, config: &TaskConfig) {
        let of_kind = self.kind(config);
        *of_kind = of_kind.minus(countable(config.resources));
    }

    /// Adds the consumption of `other`.
    pub fn merge(&mut self, other: &Self) {
        self.add_larger(other, &Self::default());
    }

    /// Adds a cron job as the maximum of its template for all instances and its running tasks.
    pub fn add_cron<'a>(
        &mut self,
        template: &TaskConfig,
        instances: u32,
        running: impl Iterator<Item = &'a TaskConfig>,
    ) {
        let mut by_template = Self::default();
        by_template.add(template, instances);
        let mut by_tasks = Self::default();
        running.for_each(|config| by_tasks.add(config, 1));
        self.add_larger(&by_template, &by_tasks);
    }

    /// Adds a job under update as the maximum of its initial and desired states. Each state is a list of configurations
    /// with their instance counts.
    ///
    /// The caller must not also count the instances that the update affects.
    pub fn add_update<'a>(
        &mut self,
        initial: impl Iterator<Item = (&'a TaskConfig, u32)>,
        desired: impl Iterator<Item = (&'a TaskConfig, u32)>,
    ) {
        let (mut before, mut after) = (Self::default(), Self::default());
        initial.for_each(|(config, count)| before.add(config, count));
        desired.for_each(|(config, count)| after.add(config, count));
        self.add_larger(&before, &after);
    }

    fn add_larger(&mut self, a: &Self, b: &Self) {
        let add = |sum: &mut Resources, a: Resources, b| *sum = sum.plus(countable(a.max_each(b)));
        add(&mut self.prod_shared, a.prod_shared, b.prod_shared);
        add(
            &mut self.non_prod_shared,
            a.non_prod_shared,
            b.non_prod_shared,
        );
        add(&mut self.prod_dedicated, a.prod_dedicated, b.prod_dedicated);
        add(
            &mut self.non_prod_dedicated,
            a.non_prod_dedicated,
            b.non_prod_dedicated,
        );
    }

    fn kind(&mut self, config: &TaskConfig) -> &mut Resources {
        match (config.production, is_dedicated(config)) {
            (true, false) => &mut self.prod_shared,
            (false, false) => &mut self.non_prod_shared,
            (true, true) => &mut self.prod_dedicated,
            (false, true) => &mut self.non_prod_dedicated,
        }
    }
}

/// Whether a task requires dedicated hosts.
pub fn is_dedicated(config: &TaskConfig) -> bool {
    config.constraints.iter().any(|c| c.name == "dedicated")
}

/// Checks that `count` more tasks with this configuration stay within `quota`.
///
/// Only production tasks on shared hosts are limited.
///
/// # Errors
///
/// Describes which resources are exceeded, and by how much.
pub fn check_addition(
    quota: Quota,
    used: &Consumption,
    config: &TaskConfig,
    count: u32,
) -> Result<(), QuotaError> {
    if !is_limited(config) {
        return Ok(());
    }
    let more = countable(config.resources).times(count);
    check(quota, used.prod_shared.plus(more))
}

/// Checks that an update to `desired` stays within `quota`. `with` is the role's consumption including the update.
/// `desired` is `None` for an update that only removes instances.
///
/// # Errors
///
/// Describes which resources are exceeded, and by how much.
pub fn check_update(
    quota: Quota,
    with: &Consumption,
    desired: Option<&TaskConfig>,
) -> Result<(), QuotaError> {
    if desired.is_some_and(is_limited) {
        check(quota, with.prod_shared)
    } else {
        Ok(())
    }
}

/// Checks that a new `quota` covers the current consumption.
///
/// # Errors
///
/// The quota is negative, or below what the role has reserved.
pub fn check_quota(quota: Quota, used: &Consumption) -> Result<(), QuotaError> {
    check_positive(quota)?;
    if countable(quota).fits(&used.prod_shared) {
        Ok(())
    } else {
        Err(QuotaError::BelowReservation {
            quota,
            reserved: used.prod_shared,
        })
    }
}

/// Checks that a quota has no negative amount.
///
/// # Errors
///
/// An amount is negative.
pub fn check_positive(quota: Quota) -> Result<(), QuotaError> {
    if quota.cpus.0 < 0 || quota.ram_mb < 0 || quota.disk_mb < 0 {
        return Err(QuotaError::Negative(quota));
    }
    Ok(())
}

fn show(amount: Resources) -> String {
    format!(
        "CPUS={:?}, RAM_MB={}, DISK_MB={}",
        amount.cpus.as_cores(),
        amount.ram_mb,
        amount.disk_mb
    )
}

/// Only production tasks on shared hosts are limited.
fn is_limited(config: &TaskConfig) -> bool {
    config.production && !is_dedicated(config)
}

fn check(quota: Quota, wanted: Resources) -> Result<(), QuotaError> {
    let short = wanted.minus(quota);
    if short.cpus.0 > 0 || short.ram_mb > 0 || short.disk_mb > 0 {
        return Err(QuotaError::Exceeded(short));
    }
    Ok(())
}

fn show_excess(short: &Resources) -> String {
    let over = [
        (short.cpus.as_cores(), "CPU", "core(s)"),
        (short.ram_mb as f64, "RAM", "MB"),
        (short.disk_mb as f64, "disk", "MB"),
    ];
    let details: Vec<String> = over
        .iter()
        .filter(|(amount, _, _)| *amount > 0.0)
        .map(|(amount, what, unit)| format!("{what} quota exceeded by {amount:.2} {unit}"))
        .collect();
    details.join("; ")
}

fn countable(resources: Resources) -> Resources {
    Resources {
        ports: 0,
        gpus: 0,
        ..resources
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::{Constraint, ConstraintKind, JobKey, MilliCpus};
    use aurora_testkit::tasks;

    fn config(production: bool, dedicated: bool, cores: i64) -> TaskConfig {
        let constraint = Constraint {
            name: "dedicated".into(),
            kind: ConstraintKind::Limit(1),
        };
        TaskConfig {
            production,
            resources: Resources {
                cpus: MilliCpus(cores * 1_000),
                ram_mb: 2,
                disk_mb: 0,
                ports: 5,
                gpus: 5,
            },
            constraints: dedicated.then_some(constraint).into_iter().collect(),
            ..tasks::minimal_config(JobKey::new("r", "e", "j").unwrap())
        }
    }

    #[test]
    fn only_production_tasks_on_shared_hosts_are_limited() {
        let (used, quota) = (Consumption::default(), Quota::default());
        assert_eq!(
            check_addition(quota, &used, &config(false, false, 1), 9),
            Ok(())
        );
        assert_eq!(
            check_addition(quota, &used, &config(true, true, 1), 9),
            Ok(())
        );
        let rejected = check_addition(quota, &used, &config(true, false, 1), 1);
        let details = "CPU quota exceeded by 1.00 core(s); RAM quota exceeded by 2.00 MB";
        assert_eq!(rejected.unwrap_err().to_string(), details);
        let enough = config(true, false, 1).resources;
        assert_eq!(
            check_addition(enough, &used, &config(true, false, 1), 1),
            Ok(())
        );
    }

    #[test]
    fn update_counts_as_maximum_of_initial_and_desired() {
        let (small, large) = (config(true, false, 1), config(true, false, 5));
        let mut sum = Consumption::default();
        sum.add_update([(&large, 1)].into_iter(), [(&small, 4)].into_iter());
        assert_eq!(sum.prod_shared.cpus, MilliCpus(5_000));
        assert_eq!(sum.prod_shared.ram_mb, 8);
        let quota = sum.prod_shared;
        assert_eq!(check_update(quota, &sum, Some(&small)), Ok(()));
        sum.add(&small, 1);
        assert!(check_update(quota, &sum, Some(&small)).is_err());
        assert_eq!(check_update(quota, &sum, None), Ok(()));
    }

    #[test]
    fn quota_cannot_be_negative_or_below_consumption() {
        let mut used = Consumption::default();
        used.add(&config(true, false, 2), 1);
        let quota = |cpus, ram_mb| Quota {
            cpus: MilliCpus(cpus),
            ram_mb,
            ..Quota::default()
        };
        assert_eq!(check_quota(quota(2_000, 2), &used), Ok(()));
        let low = check_quota(quota(1_500, 2), &used).unwrap_err().to_string();
        let expected = "Quota: CPUS=1.5, RAM_MB=2, DISK_MB=0 is less then current prod reservation: \
                        CPUS=2.0, RAM_MB=2, DISK_MB=0";
        assert_eq!(low, expected);
        let negative = check_quota(quota(2_000, -1), &used)
            .unwrap_err()
            .to_string();
        assert!(negative.starts_with("Negative values in: "), "{negative}");
    }

    #[test]
    fn cron_job_counts_as_maximum_of_template_and_tasks() {
        let (small, large) = (config(true, false, 1), config(true, false, 5));
        let mut sum = Consumption::default();
        sum.add_cron(&small, 3, [&large].into_iter());
        assert_eq!(sum.prod_shared.cpus, MilliCpus(5_000));
        assert_eq!(sum.prod_shared.ram_mb, 6);
        assert_eq!(sum.prod_shared.ports, 0);
    }
}
