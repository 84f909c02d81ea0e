//! The framework id, by which agents know this cluster's scheduler. Tasks live as long as it does.

use super::Engine;
use super::step::Step;
use aurora_base::clock::Now;
use aurora_storage::{Op, Tables};

impl Engine {
    /// The tables with all changes that are on their way into the log.
    pub fn head(&self) -> &Tables {
        &self.head
    }

    /// Writes the id into the log, unless it is there.
    pub fn keep_framework_id(&mut self, now: Now, id: String) {
        if self.head.framework_id() == Some(id.as_str()) {
            return;
        }
        let mut step = Step::new(now, &mut self.context, &self.head);
        step.apply(Op::SetFrameworkId(id));
        let done = step.done();
        self.apply_step(now, done);
    }
}
