//! Faster replay: a second thread decodes the entries ahead of the loop, which applies them.
//!
//! A start with a million tasks consists of these two, in about equal parts (`cargo bench --bench storage`,
//! `restart_1m_s`). A leader decodes nothing, as it has the tables already.

use super::{Input, Loop, RunError};
use crate::port::LogPort;
use aurora_replog::LogEvent;
use aurora_storage::stored::{Record, StoredError, decode_with};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, sync_channel};
use std::thread;

/// With fewer bytes of entries a thread costs more than it saves.
const WORTH_A_THREAD: usize = 128 << 10;
/// How many entries are decoded ahead: enough that neither thread waits when the other is held up briefly.
const AHEAD: usize = 32;

impl<L: LogPort> Loop<L> {
    /// Takes events of the log in their order.
    pub(super) fn take_events(&mut self, events: Vec<LogEvent>) -> Result<(), RunError> {
        let entries: Vec<Arc<[u8]>> = match self.term {
            None => events.iter().filter_map(entry_of).cloned().collect(),
            Some(_) => Vec::new(),
        };
        let bytes: usize = entries.iter().map(|entry| entry.len()).sum();
        if bytes < WORTH_A_THREAD {
            for event in events {
                self.take(Input::Log(event))?;
            }
            return Ok(());
        }
        let mut interner = std::mem::take(&mut self.interner);
        let taken = thread::scope(|scope| {
            let interner = &mut interner;
            let (tell, decoded) = sync_channel(AHEAD);
            let work = move || {
                for entry in entries {
                    if tell.send(decode_with(&entry, interner)).is_err() {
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

    /// Takes events, with the entries that the second thread decodes; `None` if it could not be
    /// started.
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
                // An earlier one of these events may have made this scheduler the leader.
                (
                    LogEvent::Learned {
                        position, payload, ..
                    },
                    Some(record),
                ) if self.term.is_none() => {
                    self.metrics.read(payload.len());
                    self.follow(position, record)?;
                    self.look_at_size();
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
