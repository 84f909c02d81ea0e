//! The resources of offers, and their allocation to tasks.
//!
//! An offer lists a resource several times if parts of it are reserved or revocable. An allocation must keep the
//! metadata of the part that it came from, or the master rejects it.

use aurora_model::{MilliCpus, PortRange, Ports, Resources};
use serde_json::{Map, Value, json};

/// An amount of one resource with its metadata, such as the role that it is reserved for.
#[derive(Clone, Debug)]
struct Share {
    name: String,
    /// The resource as it was offered.
    offered: Map<String, Value>,
    amount: Amount,
    is_revocable: bool,
    is_reserved: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Amount {
    /// In thousandths, the precision of Mesos.
    Scalar(i64),
    /// Inclusive ranges.
    Ports(Vec<(u16, u16)>),
}

/// The resources of all offers from one host.
#[derive(Clone, Debug, Default)]
pub(super) struct Shares(Vec<Share>);

impl Share {
    fn read(offered: &Map<String, Value>) -> Option<Self> {
        // Dedicated disks and resources from providers cannot be split, and tasks never request them.
        let is_special = |name: &&str| offered.get(*name).is_some_and(|it| !it.is_null());
        if ["disk", "shared", "provider_id"].iter().any(is_special) {
            return None;
        }
        let amount = match offered.get("ranges") {
            Some(ranges) => Amount::Ports(read_ranges(ranges)?),
            None => {
                let value = offered.get("scalar")?.get("value")?.as_f64()?;
                Amount::Scalar(MilliCpus::from_cores(value).0)
            }
        };
        let role = offered.get("role").and_then(Value::as_str);
        let reservations = offered.get("reservations").and_then(Value::as_array);
        Some(Self {
            name: offered.get("name")?.as_str()?.to_owned(),
            amount,
            is_revocable: offered.get("revocable").is_some_and(Value::is_object),
            is_reserved: role.is_some_and(|role| role != "*")
                || reservations.is_some_and(|all| !all.is_empty()),
            offered: offered.clone(),
        })
    }

    /// Returns the same resource with a different amount.
    fn part(&self, amount: &Amount) -> Value {
        let mut part = self.offered.clone();
        match amount {
            Amount::Scalar(milli) => {
                let value = MilliCpus(*milli).as_cores();
                part.insert("scalar".to_owned(), json!({"value": value}));
            }
            Amount::Ports(ranges) => {
                let range = |(first, last): &(u16, u16)| json!({"begin": first, "end": last});
                let ranges: Vec<Value> = ranges.iter().map(range).collect();
                part.insert("ranges".to_owned(), json!({"range": ranges}));
            }
        }
        Value::Object(part)
    }
}

fn read_ranges(ranges: &Value) -> Option<Vec<(u16, u16)>> {
    let port = |range: &Value, end: &str| u16::try_from(range.get(end)?.as_u64()?).ok();
    let ranges = ranges.get("range")?.as_array()?.iter();
    ranges
        .map(|range| Some((port(range, "begin")?, port(range, "end")?)))
        .collect()
}

impl Shares {
    /// Adds the resources of an offer. Reserved ones are allocated first, because no other framework can use them.
    pub(super) fn add(&mut self, resources: &[Map<String, Value>]) {
        self.0.extend(resources.iter().filter_map(Share::read));
        self.0.sort_by_key(|share| !share.is_reserved);
    }

    fn scalar(&self, name: &str, is_revocable: bool) -> i64 {
        let named = self
            .0
            .iter()
            .filter(|it| it.name == name && it.is_revocable == is_revocable);
        let amounts = named.map(|share| match &share.amount {
            Amount::Scalar(milli) => *milli,
            Amount::Ports(_) => 0,
        });
        amounts.sum()
    }

    /// Returns the sum of the non-revocable or the revocable resources.
    pub(super) fn sum(&self, is_revocable: bool) -> Resources {
        let whole = |name| self.scalar(name, is_revocable) / 1_000;
        Resources {
            cpus: MilliCpus(self.scalar("cpus", is_revocable)),
            ram_mb: whole("mem"),
            disk_mb: whole("disk"),
            ports: if is_revocable {
                0
            } else {
                self.ports().count()
            },
            gpus: whole("gpus"),
        }
    }

    pub(super) fn ports(&self) -> Ports {
        let mut ranges = Vec::new();
        for share in self.0.iter().filter(|it| it.name == "ports") {
            if let Amount::Ports(own) = &share.amount {
                ranges.extend(own.iter().map(|(first, last)| PortRange {
                    first: *first,
                    last: *last,
                }));
            }
        }
        Ports(ranges)
    }

    /// Allocates an amount of a resource, in thousandths. Returns `None` if there is not enough.
    pub(super) fn take(
        &mut self,
        name: &str,
        milli: i64,
        is_revocable: bool,
    ) -> Option<Vec<Value>> {
        if self.scalar(name, is_revocable) < milli {
            return None;
        }
        let (mut taken, mut left) = (Vec::new(), milli);
        for share in &mut self.0 {
            if share.name != name || share.is_revocable != is_revocable {
                continue;
            }
            if let Amount::Scalar(has) = &mut share.amount {
                let part = left.min(*has);
                if part > 0 {
                    *has -= part;
                    left -= part;
                    taken.push(share.part(&Amount::Scalar(part)));
                }
            }
        }
        Some(taken)
    }

    /// Allocates one port. Returns `None` if it is not offered.
    pub(super) fn take_port(&mut self, port: u16) -> Option<Value> {
        for share in self.0.iter_mut().filter(|it| it.name == "ports") {
            let Amount::Ports(ranges) = &mut share.amount else {
                continue;
            };
            let holds = |(first, last): &(u16, u16)| (*first..=*last).contains(&port);
            let Some(at) = ranges.iter().position(holds) else {
                continue;
            };
            let (first, last) = ranges.remove(at);
            if first < port {
                ranges.push((first, port - 1));
            }
            if port < last {
                ranges.push((port + 1, last));
            }
            return Some(share.part(&Amount::Ports(vec![(port, port)])));
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shares(resources: &Value) -> Shares {
        let read: Vec<Map<String, Value>> = serde_json::from_value(resources.clone()).unwrap();
        let mut shares = Shares::default();
        shares.add(&read);
        shares
    }

    fn offer() -> Shares {
        shares(&json!([
            {"name": "cpus", "type": "SCALAR", "scalar": {"value": 3.0}, "role": "*"},
            {"name": "cpus", "type": "SCALAR", "scalar": {"value": 1.0}, "role": "aurora"},
            {"name": "cpus", "scalar": {"value": 0.5}, "revocable": {}},
            {"name": "mem", "scalar": {"value": 512.0}},
            {"name": "disk", "scalar": {"value": 9.0}, "disk": {"source": {"type": "MOUNT"}}},
            {"name": "ports", "ranges": {"range": [{"begin": 31000, "end": 31002}]}},
        ]))
    }

    #[test]
    fn sums_exclude_unsplittable_and_revocable_resources() {
        let own = offer().sum(false);
        assert_eq!((own.cpus, own.ram_mb), (MilliCpus(4_000), 512));
        assert_eq!((own.disk_mb, own.ports), (0, 3));
        assert_eq!(offer().sum(true).cpus, MilliCpus(500));
    }

    #[test]
    fn reserved_resources_are_allocated_first_with_metadata() {
        let mut shares = offer();
        let taken = shares.take("cpus", 1_250, false).unwrap();
        let of = |at: usize| (&taken[at]["role"], taken[at]["scalar"]["value"].as_f64());
        assert_eq!(of(0), (&json!("aurora"), Some(1.0)));
        assert_eq!(of(1), (&json!("*"), Some(0.25)));
        assert_eq!(shares.take("cpus", 2_751, false), None);
        assert_eq!(shares.take("cpus", 2_750, false).unwrap().len(), 1);
    }

    #[test]
    fn port_is_allocated_only_once() {
        let mut shares = offer();
        let taken = shares.take_port(31_001).unwrap();
        assert_eq!(
            taken["ranges"]["range"],
            json!([{"begin": 31001, "end": 31001}])
        );
        assert_eq!(shares.take_port(31_001), None);
        let left: Vec<u16> = shares.ports().all().collect();
        assert_eq!(left, [31_000, 31_002]);
    }
}
