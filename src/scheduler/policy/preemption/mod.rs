//! Preemption: selects a host and the victims to kill for a pending task.
//!
//! The rules are upstream's. A non-preemptible task may preempt any preemptible one. Within a role, if both tasks are
//! preemptible or both are not, the higher priority wins.
//!
//! Finding a host must not require a scan of all tasks. The [`Index`] tracks the free and preemptible resources of each
//! host, and the location of tasks by role and priority. Hosts on which all eligible victims together are insufficient
//! are thus skipped with a simple comparison, and victims are sorted and selected only on the others.
//!
//! There are two differences from upstream: victims that turn out to be unnecessary are spared, and nothing is
//! preempted while another host has capacity.

mod index;
mod victims;

pub use index::{Index, Preemptor};
pub use victims::{VictimFilter, choose};
