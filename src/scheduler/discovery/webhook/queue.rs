//! Decides which event is sent next. Does no I/O.
//!
//! The first attempts for one task are made in order. Retries wait in a separate queue and use at most half of the
//! requests, so an event that keeps failing delays no other. While the receiver is unreachable or has requested a
//! pause, all events wait and keep their order.

use super::event::Event;
use super::post::Outcome;
use crate::timeouts;
use aurora_base::backoff::Backoff;
use aurora_base::clock::Instant;
use aurora_base::rng::Rng;
use aurora_base::share::{Permit, Pool};
use aurora_model::TaskId;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of concurrent requests.
const REQUESTS_MAX: usize = 8;
/// Number of undelivered events before shares apply.
const BACKLOG_COMMON: usize = 10_000;
/// Maximum number of attempts for an event that gets a temporary error status.
const ERROR_ATTEMPTS_MAX: u32 = 5;
/// Maximum number of attempts for an event that gets no response. It is lower because the receiver has probably
/// processed the event.
const TIMEOUT_ATTEMPTS_MAX: u32 = 3;
/// Number of pauses after which an event lets the others go first, because it may be their cause.
const PAUSES_MAX: u32 = 10;

/// An event and its delivery state.
#[derive(Debug)]
pub(super) struct Delivery {
    pub(super) event: Event,
    sequence: u64,
    queued_at: Instant,
    /// Number of requests that reached the receiver.
    attempts: u32,
    /// Number of responses with `Retry-After`, which do not count as attempts.
    pauses: u32,
    delay: Duration,
    permit: Permit,
}

/// The undelivered events.
#[derive(Debug)]
pub(super) struct Queue {
    /// Events before their first attempt, oldest first.
    fresh: VecDeque<Delivery>,
    /// Pending retries, by due time and sequence number.
    retries: BTreeMap<(Instant, u64), Delivery>,
    /// Tasks with a first attempt in flight.
    sending: BTreeSet<TaskId>,
    retries_in_flight: usize,
    /// While the receiver is unreachable: the time of the next connection attempt, and the delay before it.
    outage: Option<(Instant, Duration)>,
    /// The end of the receiver's `Retry-After`. Unlike an outage, the success of a concurrent request does not end it.
    paused_until: Instant,
    backlog: Arc<Pool>,
    next_sequence: u64,
    dropped: u64,
    backoff: Backoff,
    rng: Rng,
}

impl Queue {
    pub(super) fn new(backoff: Backoff, rng: Rng) -> Self {
        Self {
            fresh: VecDeque::new(),
            retries: BTreeMap::new(),
            sending: BTreeSet::new(),
            retries_in_flight: 0,
            outage: None,
            paused_until: Instant::ZERO,
            backlog: Pool::new(BACKLOG_COMMON),
            next_sequence: 0,
            dropped: 0,
            backoff,
            rng,
        }
    }

    /// Removes a retry of `role`, or else its oldest event.
    fn evict(&mut self, role: &str) -> Option<Delivery> {
        let is_own = |it: &Delivery| it.event.task.job().role() == role;
        match self.retries.iter().find(|(_, it)| is_own(it)) {
            Some((&key, _)) => self.retries.remove(&key),
            None => self.fresh.remove(self.fresh.iter().position(is_own)?),
        }
    }

    /// Adds an event. A full queue drops an event of the same role.
    pub(super) fn push(&mut self, now: Instant, event: Event) {
        let role = event.task.job().role();
        let permit = self.backlog.take(role).ok();
        self.dropped += u64::from(permit.is_none());
        let Some(permit) = permit.or_else(|| Some(self.evict(role)?.permit)) else {
            return;
        };
        self.next_sequence += 1;
        self.fresh.push_back(Delivery {
            event,
            sequence: self.next_sequence,
            queued_at: now,
            attempts: 0,
            pauses: 0,
            delay: Duration::ZERO,
            permit,
        });
    }

    /// Takes the next event to send. It must be passed to [`Queue::handle_outcome`] afterwards.
    pub(super) fn poll(&mut self, now: Instant) -> Option<Delivery> {
        let limit = match self.outage {
            _ if now < self.paused_until => 0,
            None => REQUESTS_MAX,
            Some((until, _)) => usize::from(until <= now),
        };
        while self.sending.len() + self.retries_in_flight < limit {
            let delivery = self.take_retry(now).or_else(|| self.take_fresh())?;
            if now.since(delivery.queued_at) >= timeouts::EVENT_AGE_MAX {
                self.dropped += 1;
                continue;
            }
            if delivery.attempts == 0 {
                self.sending.insert(delivery.event.task.id.clone());
            } else {
                self.retries_in_flight += 1;
            }
            return Some(delivery);
        }
        None
    }

    fn take_retry(&mut self, now: Instant) -> Option<Delivery> {
        let first = self.retries.first_entry()?;
        let is_due = first.key().0 <= now && self.retries_in_flight < REQUESTS_MAX / 2;
        is_due.then(|| first.remove())
    }

    fn take_fresh(&mut self) -> Option<Delivery> {
        let is_free = |it: &Delivery| !self.sending.contains(&it.event.task.id);
        let index = self.fresh.iter().position(is_free)?;
        self.fresh.remove(index)
    }

    /// Returns the time of the next poll, unless an event or an outcome arrives earlier.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        let retry = self.retries.keys().next().map(|(due, _)| *due);
        let times = [
            self.outage.map(|(until, _)| until),
            Some(self.paused_until),
            retry,
        ];
        times.into_iter().flatten().filter(|at| *at > now).min()
    }

    /// Records the result of a request.
    pub(super) fn handle_outcome(
        &mut self,
        now: Instant,
        mut delivery: Delivery,
        outcome: &Outcome,
    ) {
        if delivery.attempts == 0 {
            self.sending.remove(&delivery.event.task.id);
        } else {
            self.retries_in_flight -= 1;
        }
        let attempts_max = match outcome {
            Outcome::Unreachable(_) => return self.handle_unreachable(now, delivery),
            Outcome::Throttled(_, pause) => {
                self.paused_until = self.paused_until.max(now + *pause);
                delivery.pauses += 1;
                return self.handle_unreachable(now, delivery);
            }
            Outcome::Delivered | Outcome::Rejected(_) => 1,
            Outcome::Failed(_) => ERROR_ATTEMPTS_MAX,
            Outcome::NoResponse(_) => TIMEOUT_ATTEMPTS_MAX,
        };
        self.outage = None;
        delivery.attempts += 1;
        if delivery.attempts < attempts_max {
            delivery.delay = self.backoff.next(delivery.delay, &mut self.rng);
            let key = (now + delivery.delay, delivery.sequence);
            self.retries.insert(key, delivery);
        } else if *outcome != Outcome::Delivered {
            self.dropped += 1;
        }
    }

    fn handle_unreachable(&mut self, now: Instant, mut delivery: Delivery) {
        // Requests that were in flight together count as one failure.
        let (until, delay) = self.outage.unwrap_or((now, Duration::ZERO));
        if until <= now {
            let delay = self.backoff.next(delay, &mut self.rng);
            self.outage = Some((now + delay, delay));
        }
        if delivery.pauses > PAUSES_MAX {
            let resumed = self.outage.map_or(now, |it| it.0).max(self.paused_until);
            delivery.attempts = delivery.attempts.max(1);
            delivery.delay = self.backoff.next(delivery.delay, &mut self.rng);
            let key = (resumed + delivery.delay, delivery.sequence);
            self.retries.insert(key, delivery);
        } else if delivery.attempts == 0 {
            let is_older = |it: &Delivery| it.sequence < delivery.sequence;
            let index = self.fresh.partition_point(is_older);
            self.fresh.insert(index, delivery);
        } else {
            self.retries.insert((now, delivery.sequence), delivery);
        }
    }

    /// Returns the number of events dropped since the last call.
    pub(super) fn poll_dropped(&mut self) -> u64 {
        std::mem::take(&mut self.dropped)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::event;
    use super::*;

    const DELAY: Duration = Duration::from_secs(1);

    fn queue(tasks: impl IntoIterator<Item = u32>) -> Queue {
        let mut queue = Queue::new(Backoff::new(DELAY, DELAY), Rng::from_seed(1));
        for task in tasks {
            queue.push(at(0), event(task));
        }
        queue
    }

    fn at(secs: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(secs)
    }

    /// Completes every request that is possible at this time with `outcome`. Returns their sequence numbers.
    fn drain(queue: &mut Queue, secs: u64, outcome: &Outcome) -> Vec<u64> {
        let mut sent = Vec::new();
        while let Some(delivery) = queue.poll(at(secs)) {
            sent.push(delivery.sequence);
            queue.handle_outcome(at(secs), delivery, outcome);
        }
        sent
    }

    #[test]
    fn retries_are_bounded_and_do_not_delay_later_events() {
        for (outcome, attempts) in [
            (Outcome::NoResponse("timeout".into()), 3),
            (Outcome::Failed(503), 5),
            (Outcome::Rejected(404), 1),
        ] {
            let mut queue = queue([0, 0, 0]);
            assert_eq!(drain(&mut queue, 0, &outcome), [1, 2, 3]);
            let retries = (1..20).flat_map(|secs| drain(&mut queue, secs * 2, &outcome));
            assert_eq!(retries.count(), 3 * (attempts - 1), "{outcome:?}");
            assert_eq!((queue.poll_dropped(), queue.deadline(at(0))), (3, None));
        }
    }

    #[test]
    fn hanging_requests_do_not_block_other_tasks() {
        let mut queue = queue(0..20);
        drain(&mut queue, 0, &Outcome::Failed(500));
        for task in [50, 50, 51] {
            queue.push(at(5), event(task));
        }
        let in_flight = std::iter::from_fn(|| queue.poll(at(5)));
        let (retries, fresh): (Vec<_>, Vec<_>) = in_flight.partition(|it| it.attempts > 0);
        assert_eq!(retries.len(), REQUESTS_MAX / 2);
        assert_eq!(Vec::from_iter(fresh.iter().map(|it| it.sequence)), [21, 23]);
    }

    #[test]
    fn outage_preserves_order_and_attempts() {
        let (mut queue, down) = (queue([0, 1, 0]), Outcome::Unreachable("refused".into()));
        for secs in 0..20 {
            assert_eq!(drain(&mut queue, secs * 2, &down), [1]);
            assert!(queue.deadline(at(secs * 2)).is_some());
        }
        assert_eq!(drain(&mut queue, 60, &Outcome::Delivered), [1, 2, 3]);
        assert_eq!(queue.poll_dropped(), 0);
    }

    #[test]
    fn retry_after_pauses_all_events_and_drops_none() {
        let (mut queue, busy) = (queue(0..3), Outcome::Throttled(429, DELAY * 20));
        let concurrent = queue.poll(at(0)).unwrap();
        assert_eq!(drain(&mut queue, 0, &busy), [2]);
        queue.handle_outcome(at(1), concurrent, &Outcome::Delivered);
        for end in (20..200).step_by(20) {
            assert!(queue.poll(at(end - 1)).is_none());
            assert_eq!(queue.deadline(at(end - 1)), Some(at(end)));
            assert_eq!(drain(&mut queue, end, &busy), [2]);
        }
        assert_eq!(drain(&mut queue, 200, &Outcome::Delivered), [2, 3]);
        assert_eq!(queue.poll_dropped(), 0);
    }

    #[test]
    fn event_that_causes_every_pause_lets_the_others_pass() {
        let (mut queue, busy) = (queue(0..3), Outcome::Throttled(503, DELAY * 20));
        for round in 0..=u64::from(PAUSES_MAX) {
            assert_eq!(drain(&mut queue, round * 20, &busy), [1]);
        }
        assert_eq!(drain(&mut queue, 220, &Outcome::Delivered), [2, 3]);
        assert_eq!(drain(&mut queue, 230, &Outcome::Delivered), [1]);
    }

    #[test]
    fn backlog_is_bounded_in_size_and_age() {
        let mut queue = queue(std::iter::repeat_n(0, BACKLOG_COMMON + 10));
        assert_eq!((queue.poll_dropped(), queue.fresh[0].sequence), (10, 11));
        assert!(queue.poll(at(0) + timeouts::EVENT_AGE_MAX).is_none());
        assert_eq!(queue.poll_dropped(), BACKLOG_COMMON as u64);
    }

    #[test]
    fn full_backlog_drops_only_events_of_the_role_that_fills_it() {
        let (mut queue, mut other) = (queue([]), event(1));
        let config = Arc::make_mut(&mut Arc::make_mut(&mut other.task).config);
        config.job = aurora_model::JobKey::new("other", "e", "j").unwrap();
        queue.push(at(0), other);
        (0..BACKLOG_COMMON).for_each(|_| queue.push(at(0), event(0)));
        let oldest = [0, 1].map(|it| queue.fresh[it].sequence);
        assert_eq!((queue.poll_dropped(), oldest), (1, [1, 3]));
    }
}
