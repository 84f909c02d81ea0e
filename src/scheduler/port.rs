//! The part of the log that the scheduler uses, so that tests can put another in its place.

use aurora_replog::{AppendError, Ballot, LogHandle, Position};
use std::future::Future;

/// The replicated log as the scheduler sees it. The outcome of each entry comes back as a
/// [`aurora_replog::LogEvent`].
pub trait LogPort: Send + Sync + 'static {
    /// Appends an entry under a ballot, after all that were appended before.
    ///
    /// # Errors
    ///
    /// The entry was not appended and never will be.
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
    /// Nothing was truncated.
    fn truncate(
        &self,
        ballot: Ballot,
        to: Position,
    ) -> impl Future<Output = Result<(), AppendError>> + Send;

    /// Asks a quorum whether this scheduler still leads. The answer is
    /// [`aurora_replog::LogEvent::ReadReady`], after every entry that had been acknowledged before
    /// the call, or `ReadFailed`.
    ///
    /// # Errors
    ///
    /// There will be no answer.
    fn read(
        &self,
        ballot: Ballot,
        token: u64,
    ) -> impl Future<Output = Result<(), AppendError>> + Send;

    /// The feature level of the log: what may be written, and what it takes to lead it.
    fn feature_level(&self) -> u32;

    /// Whether no other scheduler could lead.
    fn is_alone(&self) -> bool;

    /// The term of the leader that is believed to be alive.
    fn leader(&self) -> Option<u64>;

    /// Keeps the replica from standing for election, or lets it stand again. It votes in any case.
    fn stand_aside(&self, stands_aside: bool);

    /// Hands leadership to another member. Returns false if none can take it: this one leads on.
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

    fn is_alone(&self) -> bool {
        Self::is_alone(self)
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
