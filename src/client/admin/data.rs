//! Reports the instances that a drain cannot move.

use super::Admin;
use crate::plan::current::{job_of, pinning_directories};
use std::collections::BTreeSet;

impl Admin<'_, '_> {
    /// Prints the instances that data pins to these hosts.
    pub(super) fn print_pinned(&mut self, hosts: &BTreeSet<String>) {
        let hosts = hosts.iter().cloned().collect();
        let mut is_any = false;
        for it in pinning_directories(&mut self.session, &self.cluster, hosts) {
            if let (Some(job), Some(name), Some(host)) = (job_of(&it), it.name, it.host) {
                let (cluster, instance) = (&self.cluster, it.instance);
                self.print(&format!(
                    "{cluster}/{job}/{instance} is pinned to {host} by its data '{name}'"
                ));
                is_any = true;
            }
        }
        if is_any {
            self.print(
                "Pinned instances do not move. They stay down until 'aurora_admin host_activate' returns their \
                 host to service.",
            );
        }
    }
}
