//! Reports the instances that a drain cannot move.

use super::Admin;
use crate::convert;
use crate::transport::scheduler::Retry;
use aurora_thrift::api::{DataUsage, ListData, ResponseResult};
use aurora_thrift::service::Request;
use std::collections::BTreeSet;

impl Admin<'_, '_> {
    /// Prints the instances that data pins to these hosts.
    pub(super) fn print_pinned(&mut self, hosts: &BTreeSet<String>) {
        let request = Request::ListData(Box::new(ListData {
            job: None,
            hosts: hosts.iter().cloned().collect(),
        }));
        // An older scheduler rejects the method, and has no pins.
        let response = self.session.call(&self.cluster, &request, Retry::Always);
        let Some(ResponseResult::ListDataResult(found)) = response.ok().and_then(|it| it.result)
        else {
            return;
        };
        let mut is_any = false;
        for it in found.directories {
            let job = it.job.as_ref().and_then(convert::model_key);
            if let (Some(job), Some(name), Some(host)) = (job, it.name, it.host)
                && matches!(it.usage, Some(DataUsage::InUse | DataUsage::Idle))
            {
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
