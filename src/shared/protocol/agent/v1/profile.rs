//! Version 1 has no [`AgentProfile`]: it reserves three attribute names, and a draining agent reports no resources.

use crate::agent::Hello;
use aurora_model::{
    AgentProfile, AgentState, Attribute, MilliCpus, ObserverPort, Ports, Resources,
};
use std::collections::BTreeSet;

const REVOCABLE: &str = "revocable";
const DISK_PRESSURE: &str = "offers_nothing";
const OBSERVER_PORT: &str = "observer_port";

/// Moves the profile into the other fields.
pub(super) fn embed(mut hello: Hello) -> Hello {
    let profile = std::mem::take(&mut hello.profile);
    if profile.state != AgentState::Ready {
        (hello.total, hello.ports) = (Resources::default(), Ports::default());
    }
    let Resources { cpus, ram_mb, .. } = profile.revocable;
    let cpus = (cpus.0 > 0).then(|| format!("cpus:{}", cpus.as_cores()));
    let ram = (ram_mb > 0).then(|| format!("mem:{ram_mb}"));
    let observer = match profile.observer {
        ObserverPort::Default => None,
        ObserverPort::At(port) => Some(port.to_string()),
        ObserverPort::Disabled => Some("none".to_owned()),
    };
    let pressure = match profile.state {
        AgentState::DiskPressure(reason) => Some(reason),
        AgentState::Ready | AgentState::Draining => None,
    };
    let reserved = [
        (REVOCABLE, cpus.into_iter().chain(ram).collect()),
        (OBSERVER_PORT, BTreeSet::from_iter(observer)),
        (DISK_PRESSURE, BTreeSet::from_iter(pressure)),
    ];
    for (name, values) in reserved {
        if !values.is_empty() {
            let name = name.to_owned();
            hello.attributes.push(Attribute { name, values });
        }
    }
    hello
}

/// Moves the profile out of the other fields. Capabilities follow from [`Hello::note_v1_heartbeat`].
pub(super) fn extract(mut hello: Hello) -> Hello {
    let mut profile = AgentProfile::default();
    let offers_nothing = hello.total == Resources::default();
    if offers_nothing {
        profile.state = AgentState::Draining;
    }
    hello.attributes.retain(|attribute| {
        match (attribute.name.as_str(), attribute.values.first()) {
            (REVOCABLE, _) => {
                let amounts: Vec<_> = attribute
                    .values
                    .iter()
                    .filter_map(|it| amount(it))
                    .collect();
                let sum = |sum: Resources, amount: &Resources| sum.plus(*amount);
                profile.revocable = amounts.iter().fold(profile.revocable, sum);
                return amounts.is_empty();
            }
            (OBSERVER_PORT, Some(port)) => {
                profile.observer = port
                    .parse()
                    .map_or(ObserverPort::Disabled, ObserverPort::At);
            }
            (DISK_PRESSURE, Some(reason)) if offers_nothing => {
                profile.state = AgentState::DiskPressure(reason.clone());
            }
            _ => return true,
        }
        false
    });
    Hello { profile, ..hello }
}

/// Parses an amount such as `cpus:2`.
fn amount(text: &str) -> Option<Resources> {
    let (name, value) = text.split_once(':')?;
    let value: f64 = value.trim().parse().ok()?;
    if !value.is_finite() || value < 0.0 {
        return None;
    }
    let mut amount = Resources::default();
    match name.trim() {
        "cpus" => amount.cpus = MilliCpus::from_cores(value),
        "mem" | "ram" => amount.ram_mb = value as i64,
        _ => return None,
    }
    Some(amount)
}
