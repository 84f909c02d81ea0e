//! The cluster's identity toward its hosts: a Mesos framework id, or the fingerprint of the agent key.

use crate::Engine;
use aurora_base::clock::Now;
use aurora_storage::{Op, Tables};

impl Engine {
    /// Returns the tables including all uncommitted changes.
    pub fn head(&self) -> &Tables {
        &self.head
    }

    /// Writes the framework id to the log if it has changed.
    pub fn keep_framework_id(&mut self, now: Now, id: String) {
        if self.head.framework_id() != Some(id.as_str()) {
            self.store(now, Op::SetFrameworkId(id));
        }
    }

    /// Writes the fingerprint of the agent key to the log if it has changed.
    pub fn keep_agent_key(&mut self, now: Now, fingerprint: &str) {
        if self.head.agent_key() != Some(fingerprint) {
            self.store(now, Op::SetAgentKey(fingerprint.to_owned()));
        }
    }

    pub(crate) fn store(&mut self, now: Now, op: Op) {
        self.run_step(now, |step| step.apply(op));
    }
}
