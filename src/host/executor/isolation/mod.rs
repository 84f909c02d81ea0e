//! Restricts the processes of a task that is isolated or runs in an image without an engine, as Docker does by default.
//!
//! Every such process gets Docker's capability bounding set and a seccomp filter. A job with processes runs as its
//! role, with `no_new_privs`. An image that runs as built gets a user namespace instead, which maps its users to the
//! role's [`IdRange`].
//!
//! The executor stays root outside that namespace, and owns all other namespaces of the task. So root in an image has
//! no privilege over mounts, the network or the executor. An [`Identity`] always holds IDs of the host.

mod ids;
mod ports;
mod seccomp;

pub use ids::IdRange;
pub(crate) use ids::UserNamespace;
pub(crate) use ports::{PortBinder, intercept_bind};
pub use ports::{can_bind_for_tasks, first_unprivileged_port};

use crate::os::{install_filter, set_ids};
use crate::root::RootSpec;
use aurora_protocol::order::Identity;
use nix::sys::prctl::set_no_new_privs;
use rustix::io::Errno;
use rustix::thread::{self, CapabilitySet, CapabilitySets};
use std::io;
use std::path::Path;

/// Docker's default capabilities.
const CAPABILITIES: CapabilitySet = CapabilitySet::AUDIT_WRITE
    .union(CapabilitySet::CHOWN)
    .union(CapabilitySet::DAC_OVERRIDE)
    .union(CapabilitySet::FOWNER)
    .union(CapabilitySet::FSETID)
    .union(CapabilitySet::KILL)
    .union(CapabilitySet::MKNOD)
    .union(CapabilitySet::NET_BIND_SERVICE)
    .union(CapabilitySet::NET_RAW)
    .union(CapabilitySet::SETFCAP)
    .union(CapabilitySet::SETGID)
    .union(CapabilitySet::SETPCAP)
    .union(CapabilitySet::SETUID)
    .union(CapabilitySet::SYS_CHROOT);

/// For an isolated task of root, which must neither drop the group that marks it nor capture the host's traffic.
const ISOLATED_CAPABILITIES: CapabilitySet = CAPABILITIES
    .difference(CapabilitySet::SETGID)
    .difference(CapabilitySet::NET_RAW);

/// The restrictions of one task's processes.
#[derive(Debug)]
pub struct Restrictions {
    capabilities: CapabilitySet,
    namespace: Option<UserNamespace>,
    backup: Option<ids::BackupNamespace>,
}

impl Restrictions {
    pub(crate) fn new(root: &RootSpec, namespace: Option<UserNamespace>, user: &Identity) -> Self {
        let capabilities = if root.image.is_some() {
            CAPABILITIES
        } else {
            ISOLATED_CAPABILITIES
        };
        Self {
            capabilities,
            namespace,
            // Ignore a failure: a host without user namespaces has no files of image users for a backup to map.
            backup: root
                .backup
                .as_ref()
                .and_then(|it| ids::BackupNamespace::create(it.ids, user).ok()),
        }
    }

    /// Returns the restrictions of a running task, or `None` if the executor did not build its root directory.
    /// `executor` is a host PID. Replaces `user` with the image's user if the image runs as built.
    pub fn of_task(
        directory: &Path,
        executor: &str,
        user: &mut Identity,
    ) -> io::Result<Option<Self>> {
        let root = RootSpec::read_in(directory)?;
        let Some(root) = root.filter(RootSpec::has_own_root) else {
            return Ok(None);
        };
        let open = |ids| UserNamespace::open(directory, executor, ids);
        let namespace = root.ids.map(open).transpose()?;
        if let Some(namespace) = &namespace {
            user.clone_from(&namespace.user);
        }
        Ok(Some(Self::new(&root, namespace, user)))
    }

    /// Permanently restricts this process, which must be privileged and single-threaded, and switches to `user`.
    pub fn apply(&self, user: &Identity) -> io::Result<()> {
        let user = match &self.namespace {
            Some(namespace) => namespace.enter(user)?,
            None => {
                // A setuid program would trust the job's image, and become the host's root.
                set_no_new_privs()?;
                match &self.backup {
                    Some(namespace) => namespace.enter(user)?,
                    None => user.clone(),
                }
            }
        };
        limit_bounding_set(self.capabilities)?;
        // ORDER: before the change of user, because a filter needs CAP_SYS_ADMIN or `no_new_privs`.
        install_filter(&seccomp::default_filter())?;
        set_ids(&user)?;
        let kept = if user.uid == 0 {
            self.capabilities & thread::capabilities(None)?.permitted
        } else {
            CapabilitySet::empty()
        };
        let sets = CapabilitySets {
            effective: kept,
            permitted: kept,
            inheritable: CapabilitySet::empty(),
        };
        Ok(thread::set_capabilities(None, sets)?)
    }
}

fn limit_bounding_set(kept: CapabilitySet) -> io::Result<()> {
    let all = (0..u64::BITS).map(|bit| CapabilitySet::from_bits_retain(1 << bit));
    for capability in all.filter(|it| !kept.contains(*it)) {
        match thread::remove_capability_from_bounding_set(capability) {
            // Past the last capability of this kernel.
            Err(Errno::INVAL) => break,
            removed => removed?,
        }
    }
    Ok(())
}
