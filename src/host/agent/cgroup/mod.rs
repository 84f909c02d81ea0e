//! Per-task cgroups, managed through cgroupfs. cgroup v2 is preferred to v1.
//!
//! ```text
//! <hierarchy>/<-cgroup_root>/<agent id>/<task>
//! ```
//!
//! The agent ID separates the agents of one host: each agent owns everything under its ID. A task's cgroup is created
//! before its executor starts, and the executor joins it before doing anything else. Every process that the task starts
//! is therefore in the cgroup, regardless of its session, user or environment. When the task terminates, the remaining
//! processes are killed and the cgroup is removed.
//!
//! cgroup v2 has a single hierarchy. An agent that systemd started in a child cgroup of its unit (`Delegate=yes` and
//! `DelegateSubgroup=agent`, available since systemd 254) keeps its tasks within the unit. Any other agent that runs as
//! root keeps them under the hierarchy's root, because systemd cannot restart it in a unit cgroup that has controllers
//! enabled for its children. A parent cgroup must contain no processes, so an agent that may use only its own cgroup
//! moves itself into a child. In a delegated unit and at the root of a container, all processes are moved.
//!
//! cgroup v1 has one hierarchy per controller. The cpu, memory, pids and freezer hierarchies are used if they are
//! mounted and writable.

mod group;
mod mounts;
mod root;
mod settings;
#[cfg(test)]
mod tests;

pub use group::TaskCgroup;
pub(super) use mounts::{mount_points, unescape};
pub use root::{CgroupError, Cgroups};
pub use settings::CgroupLimits;
pub(crate) use settings::cpu_shares;
