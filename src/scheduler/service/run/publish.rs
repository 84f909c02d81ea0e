//! Publishes the view and the tables.

use super::{Loop, VIEW_SHARE};
use crate::port::LogPort;
use crate::timeouts;
use aurora_base::clock;
use aurora_engine::EngineOptions;
use aurora_engine::view::Lifecycle;
use aurora_model::settings::SettingValues;
use aurora_storage::Tables;
use nix::time::ClockId;
use std::sync::Arc;
use std::time::Duration;

/// Applies the cluster's settings to the parts of the daemon outside the loop.
pub trait SettingsFollower: std::fmt::Debug + Send + Sync {
    /// Returns the engine's options and the settings for agents, on the first call and after a change.
    fn follow(&self, tables: &Tables) -> Option<(EngineOptions, SettingValues)>;
}

/// Measures the work of this thread, without the time in which a busy host does not run it.
pub(super) struct WorkTimer {
    began: clock::Instant,
    cpu_time: Option<Duration>,
}

impl WorkTimer {
    pub(super) fn start() -> Self {
        Self {
            began: clock::now(),
            cpu_time: thread_cpu_time(),
        }
    }

    pub(super) fn elapsed(&self) -> Duration {
        let real = clock::now().since(self.began);
        match (self.cpu_time, thread_cpu_time()) {
            // Some kernels count CPU time in whole ticks, so it can exceed the real time.
            (Some(before), Some(after)) => after.saturating_sub(before).min(real),
            _ => real,
        }
    }
}

fn thread_cpu_time() -> Option<Duration> {
    ClockId::CLOCK_THREAD_CPUTIME_ID
        .now()
        .ok()
        .map(Duration::from)
}

impl<L: LogPort> Loop<L> {
    /// Publishes the view and, while following, the tables replayed so far.
    ///
    /// The delay until the next publication grows with the time that this one takes.
    pub(super) fn publish(&mut self) {
        let timer = WorkTimer::start();
        self.publish_view();
        if let Some(tables) = self.engine.followed() {
            self.publish_tables(Arc::new(tables.clone()));
        }
        self.published_at = clock::now();
        self.view_pause = timeouts::VIEW_INTERVAL.max(timer.elapsed() * VIEW_SHARE);
        self.stale = false;
    }

    /// Publishes these tables to readers.
    pub(super) fn publish_tables(&mut self, tables: Arc<Tables>) {
        // ORDER: a setting is in effect before its reply is sent, and before a new leader accepts a request.
        if let Some(settings) = &self.options.settings
            && let Some((options, for_agents)) = settings.follow(&tables)
        {
            self.engine.set_options(options);
            self.driver.set_settings(Arc::new(for_agents));
        }
        self.reclaimer.free(self.handle.publish_tables(tables));
    }

    /// Publishes only the view, from which clients learn the current leader and whether this scheduler can serve them.
    pub(super) fn publish_view(&mut self) {
        self.urgent = false;
        self.engine.prune_job_counters();
        let mut view = self.engine.view();
        view.lifecycle = self.lifecycle;
        (view.replica, view.obstacle) = self.replica_state();
        view.leader = match self.term {
            Some(_) => Some(self.options.address.clone()),
            None => self.known_leader.as_ref().map(|leader| leader.http.clone()),
        };
        let waiting = i64::try_from(self.inputs.driver.len()).unwrap_or(i64::MAX);
        view.counters
            .insert("status_updates_queue_size".into(), waiting);
        self.publish_sums();
        for state in Lifecycle::ALL {
            let name = format!("scheduler_lifecycle_{state}");
            view.counters
                .insert(name, i64::from(state == self.lifecycle));
        }
        let registered = i64::from(self.term.is_some() && self.is_registered);
        view.counters
            .insert("framework_registered".into(), registered);
        if view.unknown_tasks.len() != self.unknown_tasks {
            self.unknown_tasks = view.unknown_tasks.len();
            log::warn!(
                "{} running tasks are unknown to this log, which contains no jobs. They keep running: restore a \
                 backup with aurora_admin scheduler_restore, or kill them with aurora_admin reconcile_tasks \
                 --type=implicit",
                self.unknown_tasks
            );
        }
        self.reclaimer.free(self.handle.publish_view(view));
    }
}
