//! Resource usage and free capacity metrics, with upstream's names.

use super::quota::is_dedicated;
use aurora_base::stats::clean_name;
use aurora_model::{Attribute, MilliCpus, Quota, Resources, TaskConfig};
use std::collections::BTreeMap;

/// Returns the resource usage of active tasks by workload class, in total and per role, and the allocated quota.
///
/// As in upstream, names are entirely lowercase, including roles.
pub fn consumption<'a>(
    active: impl Iterator<Item = &'a TaskConfig>,
    quotas: impl Iterator<Item = (&'a str, Quota)>,
) -> BTreeMap<String, f64> {
    let mut sums: BTreeMap<String, Resources> = BTreeMap::new();
    let all = ["total", "dedicated", "quota", "free_pool"];
    for kind in all {
        sums.insert(format!("resources_{kind}_consumed"), Resources::default());
    }
    let mut add = |name: String, amount: Resources| {
        let sum = sums.entry(name).or_default();
        *sum = sum.plus(amount);
    };
    for config in active.filter(|it| it.runtime.temporary.is_none()) {
        let kind = match (is_dedicated(config), config.production) {
            (true, _) => "dedicated",
            (false, true) => "quota",
            (false, false) => "free_pool",
        };
        for kind in ["total", kind] {
            add(format!("resources_{kind}_consumed"), config.resources);
            let role = config.job.role();
            let name = format!("resources_per_role_{kind}_consumed_{role}");
            add(name, config.resources);
        }
    }
    add("resources_allocated_quota".into(), Resources::default());
    for (role, quota) in quotas {
        add("resources_allocated_quota".into(), quota);
        add(format!("quota_per_role_{role}"), quota);
    }
    let mut metrics = BTreeMap::new();
    for (name, sum) in sums {
        let amounts = [
            ("cpu_cores", sum.cpus.as_cores()),
            ("ram_mb", sum.ram_mb as f64),
            ("disk_mb", sum.disk_mb as f64),
        ];
        for (unit, amount) in amounts {
            metrics.insert(
                clean_name(&format!("{name}_{unit}").to_lowercase()),
                amount.trunc(),
            );
        }
    }
    metrics
}

/// The slot sizes: name, cores, memory in MB and disk in MB.
const SIZES: [(&str, i64, i64, i64); 4] = [
    ("small", 1, 1_024, 4_096),
    ("medium", 4, 8_192, 16_384),
    ("large", 8, 16_384, 32_768),
    ("xlarge", 16, 32_768, 65_536),
];

/// The free resources of a host.
#[derive(Clone, Copy, Debug)]
pub struct FreeResources<'a> {
    /// The host's attributes.
    pub attributes: &'a [Attribute],
    /// Non-revocable resources.
    pub free: Resources,
    pub revocable: Resources,
}

/// Counts how many tasks of each size fit into the hosts' free resources.
///
/// A revocable slot needs revocable CPU. It uses non-revocable disk, and non-revocable memory if the host has no
/// revocable memory.
pub fn empty_slots<'a>(hosts: impl Iterator<Item = FreeResources<'a>>) -> BTreeMap<String, f64> {
    let mut slots = BTreeMap::new();
    for infix in ["", "dedicated_", "revocable_", "dedicated_revocable_"] {
        for (size, ..) in SIZES {
            slots.insert(format!("empty_slots_{infix}{size}"), 0.0);
        }
    }
    for host in hosts {
        let dedicated = host.attributes.iter().any(|a| a.name == "dedicated");
        let infix = if dedicated { "dedicated_" } else { "" };
        let (free, revocable) = (host.free, host.revocable);
        let shared = Resources {
            cpus: revocable.cpus,
            ram_mb: match revocable.ram_mb {
                0 => free.ram_mb,
                ram_mb => ram_mb,
            },
            ..free
        };
        for (kind, capacity) in [("", free), ("revocable_", shared)] {
            for (size, cores, ram_mb, disk_mb) in SIZES {
                let cores = MilliCpus::from_cores(cores as f64);
                let by_kind = [
                    capacity.cpus.0 / cores.0,
                    capacity.ram_mb / ram_mb,
                    capacity.disk_mb / disk_mb,
                ];
                let count = by_kind.into_iter().min().unwrap_or(0).max(0);
                let name = format!("empty_slots_{infix}{kind}{size}");
                *slots.entry(name).or_default() += count as f64;
            }
        }
    }
    slots
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::{Constraint, ConstraintKind, JobKey};
    use aurora_testkit::tasks;

    fn amount(cores: i64, ram_mb: i64, disk_mb: i64) -> Resources {
        Resources {
            cpus: MilliCpus(cores * 1_000),
            ram_mb,
            disk_mb,
            ..Resources::default()
        }
    }

    #[test]
    fn each_task_counts_in_total_and_in_its_class() {
        let of = |role: &str, production: bool, dedicated: bool| {
            tasks::config("j", |c| {
                c.job = JobKey::new(role, "prod", "j").unwrap();
                c.production = production;
                c.resources = amount(2, 30, 400);
                if dedicated {
                    c.constraints.insert(Constraint {
                        name: "dedicated".into(),
                        kind: ConstraintKind::Limit(1),
                    });
                }
            })
        };
        let configs = [
            of("Web", true, false),
            of("Web", false, false),
            of("ads", true, true),
        ];
        let quotas = [("Web", amount(9, 8, 7))];
        let metrics = consumption(configs.iter(), quotas.into_iter());
        let expect = [
            ("resources_total_consumed_cpu_cores", 6.0),
            ("resources_dedicated_consumed_ram_mb", 30.0),
            ("resources_quota_consumed_disk_mb", 400.0),
            ("resources_free_pool_consumed_cpu_cores", 2.0),
            ("resources_per_role_total_consumed_web_cpu_cores", 4.0),
            ("resources_allocated_quota_cpu_cores", 9.0),
            ("quota_per_role_web_ram_mb", 8.0),
        ];
        for (name, value) in expect {
            assert_eq!(metrics.get(name), Some(&value), "{name}");
        }
        assert!(metrics.keys().all(|name| *name == name.to_lowercase()));
    }

    #[test]
    fn slots_are_limited_by_the_scarcest_resource() {
        let dedicated = [Attribute {
            name: "dedicated".into(),
            values: ["r/x".to_owned()].into(),
        }];
        let capacity = |attributes, free, cores| FreeResources {
            attributes,
            free,
            revocable: amount(cores, 0, 0),
        };
        let hosts = [
            capacity(&[][..], amount(9, 9 * 1_024, 100_000), 0),
            capacity(&dedicated[..], amount(16, 32_768, 65_536), 4),
            capacity(&[][..], amount(-3, 8_192, 20_000), 7),
        ];
        let slots = empty_slots(hosts.into_iter());
        let of = |name: &str| slots[&format!("empty_slots_{name}")];
        assert_eq!((of("small"), of("medium"), of("large")), (9.0, 1.0, 0.0));
        assert_eq!((of("dedicated_small"), of("dedicated_xlarge")), (16.0, 1.0));
        let shared = ["revocable_small", "revocable_medium", "revocable_large"];
        assert_eq!(shared.map(of), [4.0, 1.0, 0.0]);
        assert_eq!(of("dedicated_revocable_medium"), 1.0);
    }
}
