//! A pool that roles share, and in which they wait for room.

use crate::timeouts;
use aurora_base::share::{Permit, Pool};
use aurora_base::sync::Mutex;
use aurora_net::rt;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct WaitingPool {
    pool: Arc<Pool>,
    /// The requests of a role queue up, so that a new one cannot starve an earlier one.
    turns: Mutex<BTreeMap<String, Arc<smol::lock::Mutex<()>>>>,
}

impl WaitingPool {
    pub(crate) fn new(common: usize) -> Self {
        let (pool, turns) = (Pool::new(common), Mutex::default());
        Self { pool, turns }
    }

    pub(crate) async fn acquire(&self, role: &str) -> Permit {
        let turn = Arc::clone(self.turns.lock().entry(role.to_owned()).or_default());
        let _turn = turn.lock().await;
        loop {
            match self.pool.take(role) {
                Ok(permit) => return permit,
                Err(_) => rt::sleep(timeouts::PERMIT_POLL_INTERVAL).await,
            }
        }
    }
}
