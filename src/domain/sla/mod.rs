//! Promises that instances stay up, and figures of how well they did.
//!
//! [`may_kill`] is asked before an instance is taken down for maintenance or by an update that minds the
//! job's promise. It looks only at what it is given: the caller gathers the job's tasks.

mod metrics;
mod policy;

pub use metrics::{Metric, MetricSelection, Window, figures};
pub use policy::{Permit, SlaRules, may_kill};
