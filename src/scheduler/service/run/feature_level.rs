//! Feature level handling. Nothing is written that any member cannot read. Entries from a newer release are stored but
//! not applied, and this scheduler does not lead such a log.

use super::{Loop, RunError};
use crate::port::LogPort;
use aurora_base::version;
use aurora_engine::view::OUTDATED;
use aurora_replog::Position;
use aurora_storage::ReplayError;
use aurora_storage::stored::{Record, StoredError};

impl<L: LogPort> Loop<L> {
    /// Passes the log's feature level to the engine.
    pub(super) fn check_level(&mut self) {
        let level = self.log.feature_level();
        self.engine.set_level(level.min(version::feature_level()));
        if level > version::feature_level() {
            self.mark_outdated(level);
        }
    }

    /// Applies an entry, unless it follows one from a newer release. The replica stores it either way.
    pub(super) fn learn(
        &mut self,
        position: Position,
        ticket: Option<u64>,
        payload: &[u8],
    ) -> Result<(), RunError> {
        if self.outdated.is_some() {
            return Ok(());
        }
        let learned = self.engine.handle_learned(position.0, ticket, payload);
        self.note_learned(learned)
    }

    /// Applies an entry that was decoded on another thread, while this scheduler is a follower.
    pub(super) fn follow(
        &mut self,
        position: Position,
        decoded: Result<Record, StoredError>,
    ) -> Result<(), RunError> {
        if self.outdated.is_some() {
            return Ok(());
        }
        let followed = decoded.map_err(ReplayError::from);
        let followed = followed.and_then(|it| self.engine.handle_followed(position.0, it));
        self.note_learned(followed)
    }

    fn note_learned(&mut self, learned: Result<(), ReplayError>) -> Result<(), RunError> {
        match learned {
            Err(ReplayError::Stored(StoredError::Version { version, .. })) => {
                self.mark_outdated(version);
                Ok(())
            }
            other => Ok(other?),
        }
    }

    /// Records that a newer release is required to read or lead the log.
    fn mark_outdated(&mut self, level: u32) {
        if self.outdated.is_some_and(|known| known >= level) {
            return;
        }
        self.outdated = Some(level);
        self.replica = OUTDATED;
        self.stale = true;
        log::error!(
            "the log has entries of feature level {level}, but version {} supports only up to level {}: this \
             scheduler accepts entries, but does not apply them and does not lead. Install the newer version again",
            version::version(),
            version::feature_level()
        );
    }
}
