//! The agent's special cases for `aurora quickstart`, which runs a trial cluster as the current user.

use super::host::TaskHost;
use super::support::{Support, SupportMonitor};
use aurora_model::Capability;
use std::sync::atomic::Ordering;

/// The file in quickstart's directory that lists the limitations of this host, one per line.
pub const QUICKSTART_LIMITS: &str = "limits";

impl TaskHost {
    /// Under quickstart, accepts isolated jobs even if the host cannot isolate them, and writes the list of
    /// limitations. Blocks.
    pub(crate) fn adapt_to_quickstart(&self, support: &mut SupportMonitor) {
        let Some(directory) = &self.shared.config.quickstart_dir else {
            return;
        };
        let skips_isolation = support.set_quickstart();
        self.shared
            .skips_isolation
            .store(skips_isolation, Ordering::Relaxed);
        let text = host_limitations(&support.current()).join("\n");
        if let Err(error) = std::fs::write(directory.join(QUICKSTART_LIMITS), text) {
            log::warn!("cannot write to {}: {error}", directory.display());
        }
    }
}

fn host_limitations(support: &Support) -> Vec<&'static str> {
    let lacks = |it: Capability| support.obstacles.contains_key(&(it as u32));
    let mut all = Vec::new();
    if lacks(Capability::Isolation) {
        all.push("Tasks run without isolation, because this host restricts namespaces.");
        all.push("They can use all your files, and their data cannot be backed up.");
    }
    if lacks(Capability::HostView) {
        all.push("A job with a build needs build_once=False.");
    }
    if !support.capabilities.has(Capability::ImageUsers) {
        all.push("Images need a Docker engine.");
    }
    if support.cgroup_error.is_some() {
        all.push("CPU is not limited, and memory is only sampled.");
    }
    all
}
