//! Reinstates an intact replica from `replica.unproven`.
//!
//! A release that predates the write-ahead file cannot verify a log after an unclean shutdown. It sets the replica
//! aside and creates a placeholder, which waits for a leader to assign it a new incarnation. If that happens to a
//! majority, no leader can ever be elected.
//!
//! **Safety.** Paxos requires an acceptor to remember every promise and accepted entry. The replica that was set aside
//! does, provided that it passes the usual startup verification and nothing has acted under its ID since. A placeholder
//! that still needs an incarnation has never voted, and an empty one has not reported any entry as learned. Swapping
//! them back is then equivalent to a restart after a long outage. If the ensemble has replaced the member in the
//! meantime, the old incarnation's votes no longer count, as for any member that was down.
//!
//! Without such a placeholder, the intervening history is unknown, and nothing is reinstated.

use super::error::OpenError;
use super::layout;
use super::open::{lock, open_directory, open_disk};
use aurora_logstore::disk::Disk;
use aurora_paxos::{Ballot, Position, Recovered};
use std::path::Path;

/// Returns the replica that was set aside in `path` if it may replace `opened`, or else `opened`.
pub(super) fn reinstate(
    path: &Path,
    opened: (Disk, Recovered),
) -> Result<(Disk, Recovered), OpenError> {
    let (aside, placeholder) = (layout::aside_path(path), &opened.1);
    if !is_unused_placeholder(placeholder) || !aside.is_dir() {
        return Ok(opened);
    }
    let original = match open_directory(path, &aside) {
        Ok((_, original)) => original,
        Err(OpenError::Unproven { .. }) => return Ok(opened),
        Err(error) => {
            let aside = aside.display();
            log::warn!(
                "cannot check whether {aside} is intact, will retry at the next start: {error}"
            );
            return Ok(opened);
        }
    };
    if original.me.id != placeholder.me.id || original.me.incarnation < placeholder.me.incarnation {
        return Ok(opened);
    }
    // ORDER: fjall writes by path in the background, so both databases are closed before the swap.
    drop(opened);
    let locked = lock(path, &layout::replica_path(path))?;
    layout::restore_aside(path).map_err(|cause| OpenError::Io {
        path: path.to_path_buf(),
        cause,
    })?;
    drop(locked);
    log::warn!(
        "reinstated the replica from {}: it is intact, and its replacement never joined the ensemble",
        aside.display()
    );
    open_disk(path)
}

fn is_unused_placeholder(replica: &Recovered) -> bool {
    replica.needs_incarnation
        && replica.promised == Ballot::ZERO
        && replica.learned == Position::ZERO
        && replica.accepted.is_empty()
}
