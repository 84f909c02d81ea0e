//! Connection limits, with reserves for the Unix socket and for health probes.

use super::limits::Limits;
use super::peer::Peer;
use async_channel::{Receiver, Sender, bounded};
use aurora_base::sync::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;

/// One user may hold this fraction of the local reserve, so that no user can lock out the others. Root gets it
/// even if the reserve is full.
const USER_SHARE: usize = 4;

/// The connection slots of one server.
pub(super) struct Slots {
    general_max: usize,
    reserve: usize,
    used: Mutex<Used>,
}

#[derive(Default)]
struct Used {
    general: usize,
    /// The uid of each connection in the local reserve.
    local: Vec<u32>,
    /// Connections in the probe reserve, oldest first. Dropping a sender evicts its connection.
    probes: VecDeque<Sender<()>>,
}

enum Pool {
    General,
    Local(u32),
    Probe(Receiver<()>),
}

/// The slot of one connection; released on drop.
pub(super) struct Slot {
    slots: Arc<Slots>,
    pool: Pool,
}

impl Slots {
    pub(super) fn new(limits: &Limits) -> Arc<Self> {
        Arc::new(Self {
            general_max: limits.connections_max,
            reserve: limits.connections_reserved,
            used: Mutex::default(),
        })
    }

    /// Takes a slot for a new connection.
    ///
    /// A probe is not recognizable before its request arrives, so every connection over the limit enters the probe
    /// reserve. It evicts the oldest one there; otherwise idle clients could exhaust the reserve too.
    pub(super) fn take(self: &Arc<Self>, peer: Peer) -> Slot {
        let mut used = self.used.lock();
        let pool = if used.general < self.general_max {
            used.general += 1;
            Pool::General
        } else if let Some(uid) = peer.uid
            && (uid == 0 || used.local.len() < self.reserve)
            && used.local.iter().filter(|it| **it == uid).count() * USER_SHARE < self.reserve
        {
            used.local.push(uid);
            Pool::Local(uid)
        } else {
            used.probes.retain(|it| !it.is_closed());
            if used.probes.len() >= self.reserve {
                used.probes.pop_front();
            }
            let (sender, evicted) = bounded(1);
            used.probes.push_back(sender);
            Pool::Probe(evicted)
        };
        let slots = Arc::clone(self);
        Slot { slots, pool }
    }

    /// Returns the number of connections outside the probe reserve.
    pub(super) fn open(&self) -> usize {
        let used = self.used.lock();
        used.general + used.local.len()
    }
}

impl Slot {
    pub(super) fn is_probe_only(&self) -> bool {
        matches!(self.pool, Pool::Probe(_))
    }

    /// Waits until a newer connection takes this slot.
    pub(super) async fn evicted(&self) {
        match &self.pool {
            Pool::Probe(evicted) => evicted.recv().await.unwrap_or_default(),
            Pool::General | Pool::Local(_) => std::future::pending().await,
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut used = self.slots.used.lock();
        match self.pool {
            Pool::General => used.general -= 1,
            Pool::Local(uid) => {
                if let Some(at) = used.local.iter().position(|it| *it == uid) {
                    used.local.swap_remove(at);
                }
            }
            Pool::Probe(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_reserve_is_bounded_per_user_and_has_room_for_root() {
        let slots = Slots::new(&Limits {
            connections_max: 0,
            connections_reserved: 4,
            ..Limits::default()
        });
        let take = |uid| {
            slots.take(Peer {
                uid: Some(uid),
                ..Peer::default()
            })
        };
        let held = [1, 1, 2, 3, 4, 5, 0, 0].map(take);
        let restricted = held.each_ref().map(Slot::is_probe_only);
        assert_eq!(
            restricted,
            [false, true, false, false, false, true, false, true]
        );
        drop(held);
        assert_eq!(slots.open(), 0);
    }
}
