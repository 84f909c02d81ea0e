//! The memory budget for large request bodies.
//!
//! A request reserves its whole body before it is read, so partial bodies never wait for each other. It keeps the
//! reservation while a large response is written, because that may repeat the body.

use super::limits::Limits;
use super::message::{Body, Response};
use crate::rt::{self, Notify};
use futures_lite::FutureExt;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// Bodies up to this size need no reservation, so other requests cannot delay them. The connection limit bounds their
/// total.
pub const SMALL_BODY_BYTES: usize = 16 << 10;

/// Interval at which a waiting request repeats its demand to the holders of reservations.
const DEMAND_INTERVAL: Duration = Duration::from_millis(250);

/// Two pools of [`Limits::bodies_bytes_max`], so that anonymous clients cannot delay authenticated ones. Clones share
/// the pools.
#[derive(Clone, Debug)]
pub struct Budget {
    anonymous: Arc<Pool>,
    authenticated: Arc<Pool>,
}

#[derive(Debug)]
struct Pool {
    free: AtomicUsize,
    wait_timeout: Duration,
    transfer_grace: Duration,
    released: Notify,
    demanded: Notify,
}

impl Budget {
    /// Creates an unused budget.
    pub fn new(limits: &Limits) -> Self {
        let pool = || Pool {
            free: AtomicUsize::new(limits.bodies_bytes_max),
            wait_timeout: limits.budget_timeout,
            transfer_grace: limits.transfer_grace,
            released: Notify::default(),
            demanded: Notify::default(),
        };
        Self {
            anonymous: Arc::new(pool()),
            authenticated: Arc::new(pool()),
        }
    }

    /// Reserves `bytes`. Returns `None` if they are not available within [`Limits::budget_timeout`].
    pub async fn reserve(&self, bytes: usize, is_authenticated: bool) -> Option<Reservation> {
        let pool = if is_authenticated {
            &self.authenticated
        } else {
            &self.anonymous
        };
        let waiting = async {
            loop {
                let released = pool.released.listen();
                let (order, take) = (Ordering::SeqCst, |free: usize| free.checked_sub(bytes));
                if pool.free.fetch_update(order, order, take).is_ok() {
                    let pool = Some(Arc::clone(pool));
                    return Reservation { pool, bytes };
                }
                pool.demanded.notify_all();
                released.or(rt::sleep(DEMAND_INTERVAL)).await;
            }
        };
        rt::timeout(pool.wait_timeout, waiting).await.ok()
    }

    /// Returns the response to a request that got no reservation, or lost it.
    pub fn rejection() -> Response {
        Response::text(503, "too many concurrent large requests; retry later\n")
            .with("retry-after", "1")
    }
}

/// One request's part of a [`Budget`]; released on drop. The default is empty.
#[derive(Debug, Default)]
pub struct Reservation {
    pool: Option<Arc<Pool>>,
    bytes: usize,
}

impl Reservation {
    /// Releases all but `bytes`.
    pub(super) fn shrink_to(&mut self, bytes: usize) {
        let excess = self.bytes.saturating_sub(bytes);
        if let Some(pool) = self.pool.as_ref().filter(|_| excess > 0) {
            self.bytes = bytes;
            pool.free.fetch_add(excess, Ordering::SeqCst);
            pool.released.notify_all();
        }
    }

    /// Releases what `response` does not need.
    pub fn keep_for(&mut self, response: &Response) {
        self.shrink_to(match &response.body {
            Body::Bytes(bytes) if bytes.len() > SMALL_BODY_BYTES => bytes.len(),
            Body::Bytes(_) | Body::Stream(_) => 0,
        });
    }

    /// Runs a transfer whose speed the peer controls. Returns `None` if it exceeds [`Limits::transfer_grace`] while
    /// another request waits for the pool.
    pub async fn transfer<T>(&self, transfer: impl Future<Output = T>) -> Option<T> {
        let evicted = async {
            let Some(pool) = self.pool.as_ref().filter(|_| self.bytes > 0) else {
                return pending().await;
            };
            rt::sleep(pool.transfer_grace).await;
            pool.demanded.listen().await;
            None
        };
        async { Some(transfer.await) }.or(evicted).await
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}
