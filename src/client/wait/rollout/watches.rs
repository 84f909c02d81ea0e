//! Waits for the verdicts of several updates that already serve.

use crate::exit::Outcome;
use crate::key::ClusterJob;
use crate::plan::updates::{status_of, update_details};
use crate::session::Session;
use crate::timeouts;
use crate::wait::{Pace, Waiter};
use aurora_thrift::api::{JobUpdateKey, JobUpdateStatus};

/// The updates that are being watched, in the order of their switches.
#[derive(Default)]
pub(crate) struct Watches(Vec<(ClusterJob, JobUpdateKey)>);

impl Watches {
    pub(crate) fn add(&mut self, key: &ClusterJob, update: &JobUpdateKey) {
        self.0.push((key.clone(), update.clone()));
    }

    pub(crate) fn remove(&mut self, job: &ClusterJob) {
        self.0.retain(|(key, _)| key != job);
    }

    pub(crate) fn contains(&self, job: &ClusterJob) -> bool {
        self.0.iter().any(|(key, _)| key == job)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the names of the jobs as a list.
    pub(crate) fn names(&self) -> String {
        Vec::from_iter(self.0.iter().map(|(key, _)| key.job.name())).join(", ")
    }

    /// Removes and returns an update that is no longer rolling forward, if there is one now.
    pub(crate) fn take_ended(
        &mut self,
        session: &mut Session<'_, '_>,
    ) -> Outcome<Option<(ClusterJob, JobUpdateKey)>> {
        for (at, (key, update)) in self.0.iter().enumerate() {
            let details = update_details(session, &key.cluster, update.clone())?;
            if details.as_ref().and_then(status_of) != Some(JobUpdateStatus::RollingForward) {
                return Ok(Some(self.0.remove(at)));
            }
        }
        Ok(None)
    }

    /// Like [`Self::take_ended`], but waits for one. Returns `None` if none is left.
    pub(crate) fn next_ended(
        &mut self,
        session: &mut Session<'_, '_>,
    ) -> Outcome<Option<(ClusterJob, JobUpdateKey)>> {
        if self.is_empty() {
            return Ok(None);
        }
        let waiter = Waiter::new(session, Pace::Fixed(timeouts::WATCH_POLL_INTERVAL), true);
        let ended = waiter.until(session, |session, waiter| {
            let ended = self.take_ended(session)?;
            if ended.is_none() {
                waiter.show(session, &format!("{}: watching", self.names()));
            }
            Ok(ended)
        });
        ended.map(Some)
    }
}
