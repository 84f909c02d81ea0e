//! The identity by which hosts know this cluster: a Mesos framework id, or the fingerprint of the agents' key.

use super::Engine;
use aurora_base::clock::Now;
use aurora_storage::{Op, Tables};

impl Engine {
    /// The tables with all changes that are on their way into the log.
    pub fn head(&self) -> &Tables {
        &self.head
    }

    /// Writes the id into the log, unless it is there.
    pub fn keep_framework_id(&mut self, now: Now, id: String) {
        if self.head.framework_id() != Some(id.as_str()) {
            self.store(now, Op::SetFrameworkId(id));
        }
    }

    /// Writes the fingerprint of the agents' key into the log, unless it is there.
    pub fn keep_agent_key(&mut self, now: Now, fingerprint: &str) {
        if self.head.agent_key() != Some(fingerprint) {
            self.store(now, Op::SetAgentKey(fingerprint.to_owned()));
        }
    }

    pub(super) fn store(&mut self, now: Now, op: Op) {
        self.run_step(now, |step| step.apply(op));
    }
}
