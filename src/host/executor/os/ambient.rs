//! Capabilities that the processes of a Docker task keep when they change to a user other than root.

use nix::sys::prctl::set_keepcaps;
use rustix::thread::{
    CapabilitySet, capabilities, configure_capability_in_ambient_set, set_capabilities,
};
use std::io;
use std::sync::OnceLock;

static GRANTED: OnceLock<CapabilitySet> = OnceLock::new();

/// Grants capabilities to all future children, limited to those this process has. Only the first call takes effect.
pub(crate) fn grant(wanted: CapabilitySet) -> io::Result<()> {
    let mut sets = capabilities(None)?;
    sets.inheritable = *GRANTED.get_or_init(|| wanted & sets.permitted);
    set_capabilities(None, sets)?;
    Ok(set_keepcaps(!sets.inheritable.is_empty())?)
}

/// Raises the granted capabilities so that they survive `exec`. A child calls this after switching user, which clears
/// the ambient set.
pub(super) fn raise() -> io::Result<()> {
    for capability in GRANTED.get().into_iter().flat_map(CapabilitySet::iter) {
        configure_capability_in_ambient_set(capability, true)?;
    }
    Ok(())
}
