//! The amounts behind a pending reason such as `Insufficient: RAM`.

use super::AgentView;
use aurora_base::format;
use aurora_model::{MaintenanceMode, MilliCpus, Resources};
use aurora_policy::placement::{PendingReason, ResourceKind};

/// The largest total and the largest free amount of each resource that a task can request on any one host.
#[derive(Clone, Copy, Debug, Default)]
pub struct MaxResources {
    pub(super) total: Resources,
    pub(super) free: Resources,
}

impl MaxResources {
    /// Considers the hosts that accept tasks.
    pub(super) fn among<'a>(
        agents: impl Iterator<Item = &'a AgentView>,
        overhead: Resources,
    ) -> Self {
        let is_open = |mode| matches!(mode, MaintenanceMode::None | MaintenanceMode::Scheduled);
        let usable = agents.filter(|agent| agent.connected && is_open(agent.mode));
        usable.fold(Self::default(), |most, agent| Self {
            total: most.total.max_each(agent.total.minus(overhead)),
            free: most.free.max_each(agent.free.minus(overhead)),
        })
    }

    /// Compares the requested amount of a resource with what the hosts have.
    pub fn explain(&self, kind: ResourceKind, requested: &Resources) -> String {
        // Without any offers, the usual message would wrongly blame the job's memory request.
        if self.total == Resources::default() {
            return "no host offers anything, as when its disk is full; see 'aurora host list'"
                .to_owned();
        }
        let [requested, free, total] =
            [requested, &self.free, &self.total].map(|it| amount(kind, it));
        let show = |amount| show(kind, amount);
        if requested <= free {
            return format!(
                "{} requested, which no suitable host has free",
                show(requested)
            );
        }
        let text = format!("{} requested, at most {} free", show(requested), show(free));
        if requested <= total {
            return text;
        }
        format!("{text}; no host has more than {}", show(total))
    }

    /// Explains each resource that `reasons` name. Returns `None` if they name none.
    pub(super) fn explain_all(
        &self,
        reasons: &[PendingReason],
        requested: &Resources,
    ) -> Option<String> {
        let texts = reasons.iter().filter_map(|reason| match reason {
            PendingReason::Insufficient(kind) => Some(self.explain(*kind, requested)),
            PendingReason::Text(_) => None,
        });
        let mut texts: Vec<String> = texts.collect();
        texts.dedup();
        if texts.is_empty() {
            return None;
        }
        Some(texts.join("; "))
    }
}

fn amount(kind: ResourceKind, resources: &Resources) -> i64 {
    match kind {
        ResourceKind::Cpu => resources.cpus.0,
        ResourceKind::Ram => resources.ram_mb,
        ResourceKind::Disk => resources.disk_mb,
        ResourceKind::Ports => resources.ports.into(),
        ResourceKind::Gpu => resources.gpus,
    }
}

fn show(kind: ResourceKind, amount: i64) -> String {
    match kind {
        ResourceKind::Cpu => format!("{} cores", format::decimal(MilliCpus(amount).as_cores())),
        ResourceKind::Ram => format!("{} memory", format::megabytes(amount)),
        ResourceKind::Disk => format!("{} disk", format::megabytes(amount)),
        ResourceKind::Ports => format!("{amount} ports"),
        ResourceKind::Gpu => format!("{amount} GPUs"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_without_any_resources_is_not_short_of_memory() {
        let reasons = [PendingReason::Insufficient(ResourceKind::Ram)];
        let text = MaxResources::default().explain_all(&reasons, &Resources::default());
        assert!(text.unwrap().contains("disk is full"));
    }

    #[test]
    fn explanation_names_only_the_limits_that_are_exceeded() {
        let of = |cores: i64| Resources {
            cpus: MilliCpus(cores * 1000),
            ..Resources::default()
        };
        let (total, free) = (of(8), of(6));
        let explain = |cores| MaxResources { total, free }.explain(ResourceKind::Cpu, &of(cores));
        assert_eq!(
            explain(64),
            "64 cores requested, at most 6 cores free; no host has more than 8 cores"
        );
        assert_eq!(explain(7), "7 cores requested, at most 6 cores free");
        assert_eq!(
            explain(2),
            "2 cores requested, which no suitable host has free"
        );
    }
}
