//! The identity and generation of a data directory.

use aurora_base::tagged_struct;

/// What a pin knows about a directory, and what the agent checks before a task uses it.
///
/// The scheduler issues a generation for each launch, so two copies that have diverged never have the same one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DataClaim {
    /// A random number that all copies of the directory share.
    pub id: u64,
    /// The last generation that a task is known to have written; zero until the directory is adopted.
    pub confirmed: u64,
    /// The generation of the last launch, which may not have written it.
    pub issued: u64,
    /// Whether an operator has accepted the copy on the pinned host, regardless of its age.
    pub is_accepted: bool,
    pub backup: crate::BackupRecord,
    pub origin: Option<crate::DataOrigin>,
}

impl DataClaim {
    /// Notes that a copy with this identity has reached `generation`.
    pub fn raise(&mut self, generation: u64) {
        if generation > self.confirmed {
            (self.confirmed, self.issued, self.is_accepted) =
                (generation, self.issued.max(generation), false);
        }
    }

    /// Returns why a directory must not be used. `found` is its identity and generation, if it has them.
    pub fn mismatch(&self, found: Option<(u64, u64)>) -> Option<String> {
        match found {
            _ if self.confirmed == 0 => None,
            None => Some("it has no identity, so it was replaced or its disk is not mounted".to_owned()),
            Some((id, _)) if id != self.id => Some("it has the identity of other data".to_owned()),
            Some((_, generation)) => (generation < self.confirmed).then(|| {
                format!("it is an older copy (generation {generation} instead of {}), or its disk is not mounted", self.confirmed)
            }),
        }
    }
}

tagged_struct!(DataClaim { 0 id, 1 confirmed, 2 issued, 3 is_accepted, 4 backup since 7, 5 origin since 8 });
