//! The scheduler's interface to the log, which tests can replace.

use aurora_replog::{AppendError, Ballot, LogHandle, Position, Successor};
use std::future::Future;

/// The operations that the scheduler needs from the replicated log. The outcome of each entry is delivered as a
/// [`aurora_replog::LogEvent`].
pub(crate) trait LogPort: Send + Sync + 'static {
    /// Appends an entry under a ballot, after all previously appended entries.
    ///
    /// # Errors
    ///
    /// On error, the entry was not appended and never will be.
    fn append(
        &self,
        ballot: Ballot,
        ticket: u64,
        payload: Vec<u8>,
    ) -> impl Future<Output = Result<(), AppendError>> + Send;

    /// Deletes every entry below `to`.
    ///
    /// # Errors
    ///
    /// On error, nothing was truncated.
    fn truncate(
        &self,
        ballot: Ballot,
        to: Position,
    ) -> impl Future<Output = Result<(), AppendError>> + Send;

    /// Confirms with a quorum that this scheduler is still the leader. The result is `ReadFailed`, or
    /// [`aurora_replog::LogEvent::ReadReady`] after every entry that was acknowledged before the call.
    ///
    /// # Errors
    ///
    /// On error, no event follows.
    fn read(
        &self,
        ballot: Ballot,
        token: u64,
    ) -> impl Future<Output = Result<(), AppendError>> + Send;

    /// Returns the log's feature level, which limits what may be written and which releases may lead. It is at
    /// least the floor once the log has announced a term.
    fn feature_level(&self) -> u32;

    /// Returns a `host:port` of this scheduler, with the host name that the cluster has adopted.
    fn advertised(&self, endpoint: &str) -> String {
        endpoint.to_owned()
    }

    /// Whether no other scheduler could lead.
    fn is_alone(&self) -> bool;

    /// Whether the log's disk is full, so that further entries use up its reserve.
    fn is_disk_full(&self) -> bool {
        false
    }

    /// Returns the cluster that has replaced this log.
    fn successor(&self) -> Option<Successor> {
        None
    }

    /// Returns the term of the leader that is presumed alive.
    fn leader(&self) -> Option<u64>;

    /// Sets whether the replica abstains from standing for election. It votes either way.
    fn stand_aside(&self, stands_aside: bool);

    /// Transfers leadership to another member. Returns `false` if none is ready, in which case this one remains the
    /// leader.
    fn hand_over(&self) -> impl Future<Output = bool> + Send;
}

impl LogPort for LogHandle {
    async fn append(
        &self,
        ballot: Ballot,
        ticket: u64,
        payload: Vec<u8>,
    ) -> Result<(), AppendError> {
        Self::append(self, ballot, ticket, payload).await
    }

    async fn truncate(&self, ballot: Ballot, to: Position) -> Result<(), AppendError> {
        Self::truncate(self, ballot, to).await
    }

    async fn read(&self, ballot: Ballot, token: u64) -> Result<(), AppendError> {
        Self::read(self, ballot, token).await
    }

    fn feature_level(&self) -> u32 {
        Self::feature_level(self)
    }

    fn advertised(&self, endpoint: &str) -> String {
        Self::advertised(self, endpoint)
    }

    fn is_alone(&self) -> bool {
        Self::is_alone(self)
    }

    fn is_disk_full(&self) -> bool {
        Self::is_disk_full(self)
    }

    fn successor(&self) -> Option<Successor> {
        Self::successor(self)
    }

    fn leader(&self) -> Option<u64> {
        Self::leader(self).map(|ballot| ballot.round)
    }

    fn stand_aside(&self, stands_aside: bool) {
        Self::stand_aside(self, stands_aside);
    }

    async fn hand_over(&self) -> bool {
        Self::hand_over(self).await
    }
}
