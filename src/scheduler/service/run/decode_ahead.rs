//! Speeds up replay by decoding entries on a second thread while the event loop applies them.
//!
//! Decoding and applying each take about half of a startup with a million tasks (`cargo bench --bench storage`,
//! `restart_1m_s`). A leader decodes nothing, because it already has the tables.

use super::{Input, Loop, RunError};
use crate::port::LogPort;
use aurora_replog::LogEvent;
use aurora_storage::stored::{Record, StoredError, decode_with};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, sync_channel};
use std::thread;

/// Minimum size of a batch of entries for which a thread pays off.
const PARALLEL_BYTES_MIN: usize = 128 << 10;
/// Number of entries decoded ahead. Enough that a brief stall of one thread does not block the other.
const AHEAD: usize = 32;

impl<L: LogPort> Loop<L> {
    /// Handles log events in order.
    pub(super) fn take_events(&mut self, events: Vec<LogEvent>) -> Result<(), RunError> {
        let entries: Vec<Arc<[u8]>> = match self.term {
            None => events.iter().filter_map(entry_of).cloned().collect(),
            Some(_) => Vec::new(),
        };
        let bytes: usize = entries.iter().map(|entry| entry.len()).sum();
        if bytes < PARALLEL_BYTES_MIN {
            for event in events {
                self.take(Input::Log(event))?;
            }
            return Ok(());
        }
        let mut interner = std::mem::take(&mut self.interner);
        let taken = thread::scope(|scope| {
            let interner = &mut interner;
            let (sender, decoded) = sync_channel(AHEAD);
            let work = move || {
                for entry in entries {
                    if sender.send(decode_with(&entry, interner)).is_err() {
                        return;
                    }
                }
            };
            let started = thread::Builder::new()
                .name("decoder".to_owned())
                .spawn_scoped(scope, work);
            self.take_decoded(events, started.is_ok().then_some(&decoded))
        });
        self.interner = interner;
        taken
    }

    /// Handles events whose entries the second thread decodes. `decoded` is `None` if that thread could not be spawned.
    fn take_decoded(
        &mut self,
        events: Vec<LogEvent>,
        decoded: Option<&Receiver<Result<Record, StoredError>>>,
    ) -> Result<(), RunError> {
        for event in events {
            let record = match (entry_of(&event), decoded) {
                (Some(_), Some(decoded)) => decoded.recv().ok(),
                _ => None,
            };
            match (event, record) {
                // An earlier event in this batch may have made this scheduler the leader.
                (
                    LogEvent::Learned {
                        position, payload, ..
                    },
                    Some(record),
                ) if self.term.is_none() => {
                    self.metrics.read(payload.len());
                    self.follow(position, record)?;
                    self.check_size();
                    self.stale = true;
                }
                (event, _) => self.take(Input::Log(event))?,
            }
        }
        Ok(())
    }
}

/// The entry in an event, unless it is empty.
fn entry_of(event: &LogEvent) -> Option<&Arc<[u8]>> {
    match event {
        LogEvent::Learned { payload, .. } if !payload.is_empty() => Some(payload),
        _ => None,
    }
}
