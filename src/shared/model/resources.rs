//! Resource amounts and port ranges.

use aurora_base::{tagged_newtype, tagged_struct};
use std::collections::{BTreeMap, BTreeSet};

/// CPU in thousandths of a core.
///
/// Fixed point, as in Mesos, so that sums of fractions are exact. The API's doubles are rounded to three decimal
/// places.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MilliCpus(pub i64);

impl MilliCpus {
    /// Returns the value nearest to `cores`. NaN maps to zero, and out-of-range values saturate.
    pub fn from_cores(cores: f64) -> Self {
        // The cast intentionally saturates and maps NaN to zero.
        Self((cores * 1000.0).round() as i64)
    }

    /// The value in cores.
    pub fn as_cores(self) -> f64 {
        self.0 as f64 / 1000.0
    }
}

/// An amount of each resource. Ports are only counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Resources {
    pub cpus: MilliCpus,
    /// Memory in MiB.
    pub ram_mb: i64,
    /// Disk in MiB.
    pub disk_mb: i64,
    /// Number of ports.
    pub ports: u32,
    /// Number of GPUs.
    pub gpus: i64,
}

impl Resources {
    /// Returns the saturating sum.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            cpus: MilliCpus(self.cpus.0.saturating_add(other.cpus.0)),
            ram_mb: self.ram_mb.saturating_add(other.ram_mb),
            disk_mb: self.disk_mb.saturating_add(other.disk_mb),
            ports: self.ports.saturating_add(other.ports),
            gpus: self.gpus.saturating_add(other.gpus),
        }
    }

    /// Subtracts `other`. The result may be negative, except for ports, which saturate at zero.
    #[must_use]
    pub fn minus(self, other: Self) -> Self {
        Self {
            cpus: MilliCpus(self.cpus.0.saturating_sub(other.cpus.0)),
            ram_mb: self.ram_mb.saturating_sub(other.ram_mb),
            disk_mb: self.disk_mb.saturating_sub(other.disk_mb),
            ports: self.ports.saturating_sub(other.ports),
            gpus: self.gpus.saturating_sub(other.gpus),
        }
    }

    /// Returns the larger amount of each resource.
    #[must_use]
    pub fn max_each(self, other: Self) -> Self {
        Self {
            cpus: self.cpus.max(other.cpus),
            ram_mb: self.ram_mb.max(other.ram_mb),
            disk_mb: self.disk_mb.max(other.disk_mb),
            ports: self.ports.max(other.ports),
            gpus: self.gpus.max(other.gpus),
        }
    }

    /// Multiplies by `count`, saturating on overflow.
    #[must_use]
    pub fn times(self, count: u32) -> Self {
        let n = i64::from(count);
        Self {
            cpus: MilliCpus(self.cpus.0.saturating_mul(n)),
            ram_mb: self.ram_mb.saturating_mul(n),
            disk_mb: self.disk_mb.saturating_mul(n),
            ports: self.ports.saturating_mul(count),
            gpus: self.gpus.saturating_mul(n),
        }
    }

    /// Whether `need` fits into this amount.
    pub fn fits(&self, need: &Self) -> bool {
        need.cpus <= self.cpus
            && need.ram_mb <= self.ram_mb
            && need.disk_mb <= self.disk_mb
            && need.ports <= self.ports
            && need.gpus <= self.gpus
    }
}

/// An inclusive range of port numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PortRange {
    pub first: u16,
    /// The last port, inclusive.
    pub last: u16,
}

/// The port ranges that a host offers to tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ports(pub Vec<PortRange>);

impl Ports {
    /// Returns the number of ports. Ranges must not overlap.
    pub fn count(&self) -> u32 {
        let size = |r: &PortRange| u32::from(r.last).saturating_sub(u32::from(r.first)) + 1;
        self.0.iter().filter(|r| r.first <= r.last).map(size).sum()
    }

    /// Whether `port` lies in one of the ranges.
    pub fn contains(&self, port: u16) -> bool {
        self.0.iter().any(|r| (r.first..=r.last).contains(&port))
    }

    /// All ports, in order.
    pub fn all(&self) -> impl Iterator<Item = u16> + '_ {
        self.0.iter().flat_map(|r| r.first..=r.last)
    }

    /// The port at this index of [`Ports::all`].
    pub fn nth(&self, mut index: usize) -> Option<u16> {
        for range in self.0.iter().filter(|r| r.first <= r.last) {
            let size = usize::from(range.last - range.first) + 1;
            if index < size {
                return u16::try_from(usize::from(range.first) + index).ok();
            }
            index -= size;
        }
        None
    }

    /// All ports that are not in `taken`, in order.
    pub fn free<'a>(&'a self, taken: &'a BTreeSet<u16>) -> impl Iterator<Item = u16> + 'a {
        self.all().filter(|p| !taken.contains(p))
    }
}

/// The ports assigned to a task, by name.
pub type NamedPorts = BTreeMap<String, u16>;

tagged_newtype!(MilliCpus, Ports);
tagged_struct! {
    Resources { 0 cpus, 1 ram_mb, 2 disk_mb, 3 ports, 4 gpus }
    PortRange { 0 first, 1 last }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cores_round_trip_through_thousandths() {
        assert_eq!(MilliCpus::from_cores(0.1).as_cores(), 0.1);
        assert_eq!(MilliCpus::from_cores(0.25), MilliCpus(250));
        assert_eq!(MilliCpus::from_cores(f64::NAN), MilliCpus(0));
    }

    #[test]
    fn subtracting_fitting_resources_stays_non_negative() {
        let have = Resources {
            cpus: MilliCpus(1000),
            ram_mb: 128,
            disk_mb: 64,
            ports: 2,
            gpus: 0,
        };
        let need = Resources {
            cpus: MilliCpus(1000),
            ram_mb: 1,
            disk_mb: 64,
            ports: 1,
            gpus: 0,
        };
        assert!(have.fits(&need));
        let left = have.minus(need);
        assert!(left.cpus.0 >= 0 && left.ram_mb >= 0 && left.disk_mb >= 0);
        assert!(!left.fits(&need));
    }

    #[test]
    fn free_ports_exclude_taken_ports() {
        let ports = Ports(vec![
            PortRange {
                first: 10,
                last: 12,
            },
            PortRange {
                first: 20,
                last: 20,
            },
        ]);
        assert_eq!(ports.count(), 4);
        let all: Vec<u16> = ports.all().collect();
        let by_place: Vec<u16> = (0..10).map_while(|index| ports.nth(index)).collect();
        assert_eq!(by_place, all);
        let free: Vec<u16> = ports.free(&BTreeSet::from([11])).collect();
        assert_eq!(free, [10, 12, 20]);
    }
}
