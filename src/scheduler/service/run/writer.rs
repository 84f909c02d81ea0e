//! Encodes entries and appends them to the log, in order.
//!
//! Runs in its own fiber, because the log may block an appender until the event loop has consumed its events. Encoding
//! here also offloads the loop.

use crate::metrics::timed;
use crate::port::LogPort;
use async_channel::{Receiver, Sender};
use aurora_base::{clock, stats};
use aurora_engine::Entry;
use aurora_replog::{AppendError, Ballot, Position};
use std::sync::Arc;

/// A change to the log.
#[derive(Debug)]
pub(super) enum Write {
    Append {
        ballot: Ballot,
        ticket: u64,
        entry: Entry,
    },
    Truncate {
        ballot: Ballot,
        to: Position,
    },
}

/// The log's rejection of an entry with this ballot.
#[derive(Debug)]
pub(super) struct AppendRejection {
    pub(super) ballot: Ballot,
    pub(super) error: AppendError,
}

/// Writes until the queue is closed.
///
/// After a rejected entry, no later entry of the same ballot is appended, because it would depend on the missing one.
pub(super) async fn write<L: LogPort>(
    log: Arc<L>,
    writes: Receiver<Write>,
    rejections: Sender<AppendRejection>,
) {
    let mut rejected = None;
    while let Ok(write) = writes.recv().await {
        match write {
            Write::Append { ballot, .. } if rejected == Some(ballot) => {}
            Write::Append {
                ballot,
                ticket,
                entry,
            } => {
                let payload = entry.encode();
                drop(entry);
                if let Err(error) = log.append(ballot, ticket, payload).await {
                    rejected = Some(ballot);
                    if rejections
                        .send(AppendRejection { ballot, error })
                        .await
                        .is_err()
                    {
                        return;
                    }
                }
            }
            Write::Truncate { ballot, to } => {
                let start = clock::now();
                let truncated = log.truncate(ballot, to).await;
                timed("scheduler_log_native_truncate", start);
                if let Err(error) = truncated {
                    stats::global()
                        .counter("scheduler_log_native_truncate_failures")
                        .increment();
                    log::warn!("failed to truncate the log to {to}: {error}");
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use async_channel::bounded;
    use aurora_net::rt;
    use aurora_storage::stored::Record;

    /// A log that rejects its first entry and accepts all others.
    struct Flaky(Sender<u64>);

    impl LogPort for Flaky {
        async fn append(&self, _: Ballot, ticket: u64, _: Vec<u8>) -> Result<(), AppendError> {
            self.0.send(ticket).await.unwrap();
            match ticket {
                1 => Err(AppendError::NotCoordinator),
                _ => Ok(()),
            }
        }

        async fn truncate(&self, _: Ballot, _: Position) -> Result<(), AppendError> {
            Ok(())
        }

        async fn read(&self, _: Ballot, _: u64) -> Result<(), AppendError> {
            Err(AppendError::Closed)
        }

        fn feature_level(&self) -> u32 {
            aurora_base::version::FEATURE_LEVEL_FLOOR
        }

        fn is_alone(&self) -> bool {
            true
        }

        fn leader(&self) -> Option<u64> {
            None
        }

        fn stand_aside(&self, _: bool) {}

        async fn hand_over(&self) -> bool {
            false
        }
    }

    #[test]
    fn rejected_entry_blocks_later_entries_of_its_ballot() {
        let (tried, tries) = bounded(10);
        let (writes, to_write) = bounded(10);
        let (rejections, rejected) = bounded(10);
        let first = Ballot {
            round: 1,
            ..Ballot::ZERO
        };
        let next = Ballot {
            round: 2,
            ..Ballot::ZERO
        };
        for (ballot, ticket) in [(first, 1), (first, 2), (next, 3)] {
            let record = Record::Ops {
                term: 1,
                version: ticket,
                ops: Vec::new(),
            };
            let entry = Entry::new(record, aurora_base::version::FEATURE_LEVEL_FLOOR);
            let append = Write::Append {
                ballot,
                ticket,
                entry,
            };
            writes.try_send(append).unwrap();
        }
        drop(writes);
        rt::block_on(write(Arc::new(Flaky(tried)), to_write, rejections));
        let tried: Vec<u64> = std::iter::from_fn(|| tries.try_recv().ok()).collect();
        assert_eq!(tried, [1, 3]);
        assert_eq!(rejected.try_recv().unwrap().ballot, first);
    }
}
