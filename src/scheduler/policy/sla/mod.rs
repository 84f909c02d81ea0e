//! SLA policies and SLA metrics.
//!
//! [`may_kill`] is called before maintenance or an SLA-aware update kills an instance. It depends only on its
//! arguments; the caller collects the job's tasks.

mod metrics;
mod policy;

pub use metrics::{Metric, MetricSelection, Window, compute_metrics};
pub use policy::{Permit, SlaRules, may_kill};
