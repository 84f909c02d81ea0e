//! Executes the effects of the core.

use super::replay::Replay;
use super::{ExitReason, QueuedRead, READ_BYTES, READS_MAX, ReadDone, Reader, Runner};
use crate::handle::LogEvent;
use crate::wire::Keepalive;
use crate::writer::{Done, Job};
use aurora_base::clock;
use aurora_net::rt;
use aurora_paxos::{Effect, Message, Position, Record, Run, Value};
use std::sync::Arc;
use std::sync::mpsc::TrySendError;

impl Runner {
    /// Executes all pending effects of the core.
    pub(super) async fn execute_effects(&mut self) -> Option<ExitReason> {
        while let Some(effect) = self.core.poll_effect() {
            match effect {
                Effect::Broadcast { message } => self.broadcast(&message),
                Effect::ChangeFailed { error } => self.change_failed(&error),
                Effect::Configured(configured) => self.configured(&configured),
                Effect::Persist { ticket, records } => {
                    let bytes = records.iter().map(record_bytes).sum();
                    self.at_writer.push_back((ticket, bytes));
                    self.at_writer_bytes += bytes;
                    let job = Job {
                        ticket,
                        records,
                        bytes,
                    };
                    if !self.send_to_writer(job).await {
                        return Some(self.writer_failed());
                    }
                }
                Effect::Learned(run) => self.deliver(&run),
                Effect::Leader(leader) => self.leader_changed(leader),
                Effect::Leading { ballot } => self.outbox.push_back(LogEvent::Leading { ballot }),
                Effect::Discarded { ballot } => {
                    self.in_flight.clear();
                    self.outbox.push_back(LogEvent::Discarded { ballot });
                }
                Effect::Read {
                    peer,
                    from,
                    through,
                } => self.queue_read(QueuedRead {
                    peer,
                    from,
                    through,
                }),
                Effect::ReadFailed { token } => {
                    self.outbox.push_back(LogEvent::ReadFailed { token });
                }
                Effect::ReadReady { token, position: _ } => {
                    self.outbox.push_back(LogEvent::ReadReady { token });
                }
                Effect::Send { to, message } => {
                    if let Some(transport) = &self.transport {
                        transport.network.send(to, message);
                    }
                }
                Effect::Settled { position } => self.settled(position),
                Effect::Skipped { first } => {
                    if let Some(replay) = &mut self.replay {
                        replay.skip(first);
                    }
                    self.outbox.push_back(LogEvent::Skipped { first });
                }
                // Status changes are not reported to the owner during the initial replay.
                Effect::Status(_) if self.replay.as_ref().is_some_and(Replay::is_first) => {}
                Effect::Status(status) => {
                    self.publish_status(status);
                    self.outbox.push_back(LogEvent::Status(status));
                }
            }
        }
        self.start_queued_reads();
        None
    }

    /// Sends a join request to the peers of one cluster only. Otherwise the leaders of two clusters would both
    /// replicate to this replica and mix their logs.
    fn broadcast(&mut self, message: &Message) {
        let Some(transport) = &self.transport else {
            return;
        };
        let peers = transport.network.connected();
        let cluster = if self.core.is_bound() {
            Some(self.core.configuration().cluster)
        } else {
            self.members.choose_home(&peers)
        };
        for peer in peers {
            if !peer.is_formed || Some(peer.cluster) == cluster {
                transport.network.send(peer.member.id, message.clone());
            }
        }
    }

    /// Queues a read for a peer, replacing any earlier one.
    fn queue_read(&mut self, wanted: QueuedRead) {
        self.wanted.retain(|before| before.peer != wanted.peer);
        self.wanted.push_back(wanted);
    }

    /// Starts queued reads for peers whose send queues have capacity.
    pub(super) fn start_queued_reads(&mut self) {
        let Some(transport) = &self.transport else {
            self.wanted.clear();
            return;
        };
        for _ in 0..self.wanted.len() {
            if self.reading >= READS_MAX {
                return;
            }
            let Some(wanted) = self.wanted.pop_front() else {
                return;
            };
            // A `CapacityAvailable` event follows when the queue has drained.
            if !transport.network.has_capacity(wanted.peer) {
                self.wanted.push_back(wanted);
                continue;
            }
            self.reading += 1;
            self.read(Reader::Peer(wanted.peer), wanted.from, wanted.through);
        }
    }

    /// Reads a page of entries on another thread. The result arrives as an input of the loop.
    pub(super) fn read(&self, reader: Reader, from: Position, through: Position) {
        let (store, sender) = (Arc::clone(&self.store), self.reads.0.clone());
        let mut cursor = self
            .cursors
            .get(&reader.peer())
            .copied()
            .unwrap_or_default();
        let read = move || {
            let entries = cursor.read(store.as_ref(), from, through, READ_BYTES);
            let runs = entries.map(Run::collect).map_err(|error| error.to_string());
            ReadDone {
                reader,
                cursor,
                runs,
            }
        };
        let reading = async move {
            if sender.send(rt::unblock(read).await).await.is_err() {
                log::debug!("the log is closed");
            }
        };
        self.worker.spawn("log reader", reading).detach();
    }

    /// Returns `false` if the writer has exited.
    async fn send_to_writer(&self, job: Job) -> bool {
        match self.jobs.try_send(job) {
            Ok(()) => true,
            Err(TrySendError::Disconnected(_)) => false,
            // Rare, since producers stop well below the queue's capacity.
            Err(TrySendError::Full(job)) => {
                let jobs = self.jobs.clone();
                rt::unblock(move || jobs.send(job).is_ok()).await
            }
        }
    }

    /// Determines why the writer exited: it either reported a failure or panicked.
    fn writer_failed(&mut self) -> ExitReason {
        while let Ok(event) = self.done.try_recv() {
            if let Done::Failed(reason) = event {
                return ExitReason::Poisoned(reason);
            }
        }
        ExitReason::Poisoned("the log's writer thread has exited".to_owned())
    }

    /// Delivers the owner's entries of a learned run.
    fn deliver(&mut self, run: &Run) {
        self.fall_behind(run.first);
        let (in_flight, outbox) = (&mut self.in_flight, &mut self.outbox);
        let replay = &mut self.replay;
        events_of(run, |position, mut event| {
            while let Some((waiting, mine)) = in_flight.front().copied()
                && waiting <= position
            {
                in_flight.pop_front();
                if waiting == position
                    && let LogEvent::Learned { ticket, .. } = &mut event
                {
                    *ticket = Some(mine);
                }
            }
            match replay {
                Some(replay) => replay.learned(position, event),
                None => outbox.push_back(event),
            }
        });
    }

    /// Publishes the replica's state to the handles and the peers.
    pub(super) fn publish(&mut self) {
        let mut shown = self.shared.lock();
        shown.leading = self.core.leading();
        shown.leader = self.core.leader();
        shown.is_alone = shown.leading.is_some() && self.core.is_alone();
        shown.stats.first = self.core.first().0;
        shown.stats.learned = self.core.learned().0;
        shown.stats.end = self.core.end().0;
        shown.ensemble.unlearned = match shown.leader {
            Some(_) => Vec::new(),
            None => self.core.unlearned_configurations(),
        };
        shown.ensemble.me = self.core.me();
        shown.ensemble.promised = self.core.promised();
        drop(shown);
        self.beat();
        self.members.note_time(clock::now());
    }

    /// Updates the state that the next keepalive reports to the peers.
    pub(super) fn beat(&self) {
        if let Some(transport) = &self.transport {
            transport.network.set_pulse(self.pulse());
        }
    }

    /// Returns the replica's state as a keepalive.
    pub(super) fn pulse(&self) -> Keepalive {
        Keepalive {
            sequence: self.sequence,
            promised: self.promised,
            status: self.core.shown_status(),
            is_leading: self.core.leading().is_some(),
            first: self.core.first(),
            learned: self.core.learned(),
            end: self.core.end(),
        }
    }
}

/// Calls `deliver` for each of the owner's entries in a run.
pub(super) fn events_of(run: &Run, mut deliver: impl FnMut(Position, LogEvent)) {
    for (value, position) in run.values.iter().zip(run.first.0..) {
        let position = Position(position);
        match value {
            Value::Append(payload) => deliver(
                position,
                LogEvent::Learned {
                    position,
                    ballot: run.ballot,
                    ticket: None,
                    payload: Arc::clone(payload),
                },
            ),
            // Internal entries are not delivered.
            Value::Configure(_) | Value::Nop | Value::Truncate { .. } => {}
        }
    }
}

fn record_bytes(record: &Record) -> usize {
    match record {
        Record::Run(run) => run.size_bytes(),
        _ => 64,
    }
}
