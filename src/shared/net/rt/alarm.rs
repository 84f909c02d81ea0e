//! A timer for a deadline that changes frequently.

use aurora_base::clock::{self, Instant};
use std::future::Future;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

/// Waits for successive deadlines, and sets a new timer only if a deadline is earlier than the current timer.
///
/// Setting a timer wakes the reactor thread, which an event loop would otherwise do before each input. Here a deadline
/// that only moves later costs nothing until the old one has passed. The gain was too small to measure with
/// `cargo bench --bench log`.
#[derive(Default)]
pub struct Alarm(Option<(Instant, Pin<Box<dyn Future<Output = ()> + Send + Sync>>)>);

impl std::fmt::Debug for Alarm {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let set = self.0.as_ref().map(|(at, _)| *at);
        f.debug_tuple("Alarm").field(&set).finish()
    }
}

impl Alarm {
    /// Waits until at least `deadline`, or forever for [`Instant::NEVER`].
    ///
    /// # Cancellation
    ///
    /// Can be dropped at any point. The timer is kept for the next wait.
    pub async fn until(&mut self, deadline: Instant) {
        poll_fn(|cx| self.poll_until(deadline, cx)).await;
    }

    /// The polling form of [`Alarm::until`].
    pub(crate) fn poll_until(&mut self, deadline: Instant, cx: &mut Context<'_>) -> Poll<()> {
        if deadline == Instant::NEVER {
            return Poll::Pending;
        }
        loop {
            match &mut self.0 {
                Some((at, timer)) if *at <= deadline => {
                    ready!(timer.as_mut().poll(cx));
                    self.0 = None;
                    if clock::now() >= deadline {
                        return Poll::Ready(());
                    }
                }
                _ => self.0 = Some((deadline, Box::pin(super::sleep_until(deadline)))),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rt;
    use futures_lite::FutureExt;
    use std::time::Duration;

    #[test]
    fn deadline_can_move_earlier_or_later() {
        rt::block_on(async {
            let (mut alarm, started) = (Alarm::default(), clock::now());
            let at = |ms: u64| started + Duration::from_millis(ms);
            let soon = async {};
            alarm.until(at(3_600_000)).or(soon).await;
            alarm.until(at(5)).await;
            assert!(clock::now() >= at(5), "the alarm fired early");
            alarm.until(at(10)).or(async {}).await;
            // The previous timer fires first.
            alarm.until(at(30)).await;
            assert!(clock::now() >= at(30));
            alarm.until(at(0)).await;
        });
    }
}
