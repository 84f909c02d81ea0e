//! Load balancing across the backends of one port.

use crate::control::{Address, Backend, Clients, Route};
use crate::counts::Counts;
use crate::timeouts;
use aurora_base::clock::Instant;
use aurora_model::TaskId;
use std::collections::{BTreeMap, BTreeSet};

/// The backends of one port, used round-robin.
#[derive(Debug, Default)]
pub(crate) struct Pool {
    pub(crate) is_http: bool,
    pub(crate) is_watched: bool,
    pub(crate) counts: Counts,
    clients: Option<Clients>,
    /// The roles whose rejection was reported, with the time until which it is not repeated.
    rejected: BTreeMap<String, Instant>,
    backends: Vec<Backend>,
    /// The last failure or attempt of each failing backend.
    failing: BTreeMap<(Address, Option<TaskId>), Instant>,
    next: usize,
}

impl Pool {
    /// Applies a new route. Returns whether it adds a preferred backend, which should get its share of the load.
    pub(crate) fn update(&mut self, mut route: Route) -> bool {
        route.backends.sort_by_key(Backend::key);
        let is_new = |it: &Backend| !it.is_fallback && self.find(&it.key()) != Some(it);
        let has_grown = route.backends.iter().any(is_new);
        (self.is_http, self.backends) = (route.is_http, route.backends);
        self.clients = route.clients;
        let mut failing = std::mem::take(&mut self.failing);
        failing.retain(|key, _| self.find(key).is_some());
        self.failing = failing;
        if route.is_watched && !self.is_watched {
            self.counts.begin_watch();
        }
        self.is_watched = route.is_watched;
        // While an update watches the traffic, keep the request counts of tasks that have stopped or crashed.
        if self.is_watched {
            self.counts.repeat();
        } else {
            let tasks: BTreeSet<_> = self.backends.iter().flat_map(|it| &it.task).collect();
            self.counts.retain(|task| tasks.contains(task));
        }
        has_grown
    }

    /// Checks the role of a task in a private network. The error is a warning, unless that was given lately.
    pub(crate) fn admit(
        &mut self,
        port: u16,
        role: &str,
        now: Instant,
    ) -> Result<(), Option<String>> {
        let excludes = |it: &&Clients| role != "root" && it.users.iter().all(|user| user != role);
        let Some(clients) = self.clients.as_ref().filter(excludes) else {
            return Ok(());
        };
        let quiet_until = self.rejected.entry(role.to_owned()).or_default();
        if now < *quiet_until {
            return Err(None);
        }
        *quiet_until = now + timeouts::REJECTION_WARNING_INTERVAL;
        Err(Some(clients.rejection(port, role)))
    }

    pub(crate) fn find(&self, key: &(Address, Option<TaskId>)) -> Option<&Backend> {
        let found = self.backends.binary_search_by_key(key, Backend::key);
        self.backends.get(found.ok()?)
    }

    /// Returns the backend for a connection attempt, or `None` if the connection has to wait.
    pub(crate) fn pick(
        &mut self,
        now: Instant,
        mut is_usable: impl FnMut(&Backend) -> bool,
    ) -> Option<Backend> {
        let rest = |it: &Backend| self.failing.get(&it.key()).map(|at| now.since(*at));
        let mut first = |is_fallback: bool| {
            let count = self.backends.len();
            let mut indexes = (0..count).map(|offset| (self.next + offset) % count);
            indexes.find(|index| {
                let it = &self.backends[*index];
                it.is_fallback == is_fallback
                    && rest(it).is_none_or(|rest| rest >= timeouts::BACKEND_AVOIDANCE)
                    && is_usable(it)
            })
        };
        let index = first(false).or_else(|| first(true)).or_else(|| {
            let usable = self
                .backends
                .iter()
                .zip(0..)
                .filter(|(it, _)| is_usable(it));
            let (longest_rest, index) = usable.map(|(it, index)| (rest(it), index)).max()?;
            (longest_rest? >= timeouts::RETRY_INTERVAL).then_some(index)
        })?;
        self.next = index + 1;
        let backend = self.backends[index].clone();
        // One connection probes a failing backend, so that the others do not wait for its timeout.
        if let Some(at) = self.failing.get_mut(&backend.key()) {
            *at = now;
        }
        Some(backend)
    }

    /// Records a failure. Returns whether the backend was healthy until now.
    pub(crate) fn note_failure(&mut self, backend: &Backend, now: Instant) -> bool {
        self.find(&backend.key()).is_some() && self.failing.insert(backend.key(), now).is_none()
    }

    pub(crate) fn note_success(&mut self, backend: &Backend) {
        self.failing.remove(&backend.key());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{backend, route};

    fn picks(pool: &mut Pool, now: Instant, count: usize) -> Vec<u16> {
        let picked = (0..count).filter_map(|_| pool.pick(now, |_| true));
        picked.map(|it| it.address.0.port()).collect()
    }

    #[test]
    fn prefers_working_backends_then_fallbacks_then_probes() {
        let (mut pool, now) = (Pool::default(), Instant::ZERO);
        let fallback = Backend {
            is_fallback: true,
            ..backend(3)
        };
        assert!(pool.update(route(
            80,
            false,
            vec![backend(1), backend(2), fallback.clone()]
        )));
        assert_eq!(picks(&mut pool, now, 4), [1, 2, 1, 2]);
        assert!(pool.note_failure(&backend(1), now));
        assert_eq!(picks(&mut pool, now, 2), [2, 2]);
        pool.note_failure(&backend(2), now);
        assert_eq!(picks(&mut pool, now, 2), [3, 3]);
        pool.note_failure(&fallback, now);
        assert_eq!(pool.pick(now, |_| true), None);
        // A client that cannot use a failing backend must not use up that backend's next retry.
        assert_eq!(pool.pick(now + timeouts::RETRY_INTERVAL, |_| false), None);
        assert_eq!(picks(&mut pool, now + timeouts::RETRY_INTERVAL, 9).len(), 3);
        pool.note_success(&backend(2));
        assert_eq!(
            picks(&mut pool, now + 2 * timeouts::BACKEND_AVOIDANCE, 4),
            [2, 1, 2, 2]
        );
        assert!(!pool.update(route(80, false, vec![backend(2)])));
    }
}
