//! Waits for room in a pool that roles share.

use aurora_base::share::{Permit, Pool};
use aurora_net::rt;
use std::sync::Arc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) async fn acquire(pool: &Arc<Pool>, role: &str) -> Permit {
    loop {
        match pool.take(role) {
            Ok(permit) => return permit,
            Err(_) => rt::sleep(POLL_INTERVAL).await,
        }
    }
}
