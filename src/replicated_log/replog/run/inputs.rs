//! Waits for the inputs of the run loop and passes them to the core.

use super::members;
use super::{ExitReason, OUTBOX_MAX, ReadDone, Reader, Runner, Transport};
use crate::handle::Command;
use crate::peers::PeerEvent;
use crate::writer::{Done, JOBS_MAX};
use aurora_base::clock;
use aurora_net::rt;
use aurora_paxos::{Message, ProposeError, Run, Value};
use futures_lite::FutureExt;

/// Number of pending writer jobs at which commands and entries are paused. The core adds a few jobs of its own.
const JOBS_BUSY: usize = JOBS_MAX / 2;
/// Pending writer bytes at which commands and entries are paused.
const JOBS_BUSY_BYTES: usize = 16 << 20;
/// Maximum number of commands and bytes in one proposal.
const PROPOSAL_COMMANDS: usize = Run::VALUES_MAX;
const PROPOSAL_BYTES: usize = Run::BYTES_SOFT;
/// Maximum number of inputs of each kind handled before the effects are executed.
const TAKEN_MAX: usize = 64;

/// An input of the loop.
enum Input {
    /// A command, or `None` if all handles were dropped.
    Command(Option<Command>),
    /// A report from the writer, or `None` if it has exited.
    Done(Option<Done>),
    /// Entries from a peer.
    Entries(Message),
    /// An event from the peer network.
    Peer(PeerEvent),
    /// The result of a disk read.
    Read(ReadDone),
    /// An event was sent to the owner (`true`), or the receiver was dropped (`false`).
    Taken(bool),
    /// A deadline has passed.
    Timeout,
}

impl Runner {
    /// Waits for an input, then handles it and all other inputs that are ready.
    pub(super) async fn take_inputs(&mut self) -> Option<ExitReason> {
        let input = match self.take_held_back() {
            Some(command) => Input::Command(Some(command)),
            None => {
                let mut alarm = std::mem::take(&mut self.alarm);
                let input = self.input(&mut alarm).await;
                self.alarm = alarm;
                input
            }
        };
        if let Some(end) = self.take(input) {
            return Some(end);
        }
        for _ in 0..TAKEN_MAX {
            let Ok(done) = self.done.try_recv() else {
                break;
            };
            if let Some(end) = self.take(Input::Done(Some(done))) {
                return Some(end);
            }
        }
        if let Some(transport) = self.transport.clone() {
            self.take_from_peers(&transport);
        }
        if self.takes_commands()
            && self.held_back.is_none()
            && let Ok(command) = self.commands.try_recv()
            && let Some(end) = self.take(Input::Command(Some(command)))
        {
            return Some(end);
        }
        let now = clock::now();
        // Check the deadline on every iteration, so that a busy loop cannot starve timeouts.
        if now >= self.core.deadline() {
            self.core.handle_timeout(now, &mut self.rng);
        }
        self.maintain_members(now)
    }

    fn take_from_peers(&mut self, transport: &Transport) {
        for _ in 0..TAKEN_MAX {
            let Ok(event) = transport.events.try_recv() else {
                break;
            };
            self.handle_peer_event(event);
        }
        for _ in 0..TAKEN_MAX {
            if !self.takes_entries() {
                break;
            }
            let Ok(message) = transport.entries.try_recv() else {
                break;
            };
            self.core
                .handle_message(clock::now(), message, &mut self.rng);
        }
    }

    fn take(&mut self, input: Input) -> Option<ExitReason> {
        match input {
            Input::Command(None) | Input::Taken(false) => return Some(ExitReason::Closed(None)),
            Input::Command(Some(command)) => return self.command(command),
            Input::Done(Some(Done::Persisted { ticket, committed })) => {
                while let Some((waiting, bytes)) = self.at_writer.front().copied()
                    && waiting <= ticket
                {
                    self.at_writer.pop_front();
                    self.at_writer_bytes -= bytes;
                }
                self.sequence = committed.sequence;
                self.promised = committed.promised;
                let mut shown = self.shared.lock();
                shown.stats.count_commit(committed.took);
                drop(shown);
                // ORDER: the messages that the core releases now must be sent with a keepalive that includes this
                // commit.
                self.beat();
                self.core
                    .handle_persisted(clock::now(), ticket, &mut self.rng);
            }
            Input::Done(Some(Done::Used(usage))) => {
                let mut shown = self.shared.lock();
                shown.stats.disk_bytes = usage.disk_bytes;
                shown.stats.journals = usage.journals;
            }
            Input::Done(Some(Done::Failed(reason))) => return Some(ExitReason::Poisoned(reason)),
            Input::Done(None) => {
                let reason = "the log's writer thread has exited".to_owned();
                return Some(ExitReason::Poisoned(reason));
            }
            Input::Entries(message) => {
                self.core
                    .handle_message(clock::now(), message, &mut self.rng);
            }
            Input::Peer(event) => self.handle_peer_event(event),
            Input::Read(done) => return self.handle_read_done(done),
            Input::Taken(true) => drop(self.outbox.pop_front()),
            Input::Timeout => {}
        }
        None
    }

    fn command(&mut self, command: Command) -> Option<ExitReason> {
        match command {
            Command::Close { closed } => return Some(ExitReason::Closed(Some(closed))),
            Command::Append { ballot, .. } | Command::Truncate { ballot, .. } => {
                self.propose(ballot, command);
            }
            Command::Change { change, reply } => self.handle_change_request(change, reply),
            Command::HandOver { done } => self.handle_hand_over_request(done),
            Command::Read { ballot, token } => self.handle_read_request(ballot, token),
        }
        None
    }

    fn handle_read_done(&mut self, done: ReadDone) -> Option<ExitReason> {
        let runs = match done.runs {
            Ok(runs) => runs,
            Err(reason) => return Some(ExitReason::Poisoned(reason)),
        };
        self.cursors.insert(done.reader.peer(), done.cursor);
        match done.reader {
            Reader::Owner(from) => self.handle_replay_read(from, &runs),
            Reader::Peer(peer) => {
                self.reading -= 1;
                self.core.handle_read(peer, runs);
                None
            }
        }
    }

    /// Returns the next input. All of these futures are cancel-safe.
    async fn input(&self, alarm: &mut rt::Alarm) -> Input {
        let done = async { Input::Done(self.done.recv().await.ok()) };
        let command = async {
            if !self.takes_commands() || self.held_back.is_some() {
                return std::future::pending().await;
            }
            Input::Command(self.commands.recv().await.ok())
        };
        let taken = async {
            match self.outbox.front().cloned() {
                Some(event) => Input::Taken(self.events.send(event).await.is_ok()),
                None => std::future::pending().await,
            }
        };
        let transport = self.transport.as_ref();
        let news = async { Input::Peer(rt::next(transport.map(|it| &it.events)).await) };
        let entries = transport
            .filter(|_| self.takes_entries())
            .map(|it| &it.entries);
        let entries = async { Input::Entries(rt::next(entries).await) };
        let read = async { Input::Read(rt::next(&self.reads.1).await) };
        let inputs = done.or(news).or(entries).or(command).or(taken).or(read);
        let due = self.core.deadline().min(self.members.due());
        let timeout = async {
            alarm.until(due).await;
            Input::Timeout
        };
        inputs.or(timeout).await
    }

    fn is_writer_busy(&self) -> bool {
        self.at_writer.len() >= JOBS_BUSY || self.at_writer_bytes >= JOBS_BUSY_BYTES
    }

    fn takes_commands(&self) -> bool {
        self.core.has_capacity() && !self.is_outbox_full() && !self.is_writer_busy()
    }

    fn takes_entries(&self) -> bool {
        !self.is_outbox_full() && !self.is_writer_busy()
    }

    /// Whether the owner must consume events before more can be produced. False during a replay, which fills the outbox
    /// itself and bounds what is learned in the meantime, and on a follower, which starts a replay instead of waiting.
    fn is_outbox_full(&self) -> bool {
        self.replay.is_none() && self.outbox.len() >= OUTBOX_MAX && !self.follows()
    }

    /// Returns the command that was dequeued but excluded from the last proposal, once it can be handled.
    fn take_held_back(&mut self) -> Option<Command> {
        let is_proposed = self
            .held_back
            .as_ref()
            .and_then(members::ballot_of)
            .is_some();
        if is_proposed && !self.takes_commands() {
            return None;
        }
        self.held_back.take()
    }

    /// Proposes a command, batched with the following queued commands of the same ballot.
    fn propose(&mut self, ballot: aurora_paxos::Ballot, command: Command) {
        let mut values = Vec::new();
        let mut tickets = Vec::new();
        let mut bytes = 0;
        let mut next = Some(command);
        let mut deferred = None;
        while let Some(command) = next {
            if members::ballot_of(&command) != Some(ballot) {
                deferred = Some(command);
                break;
            }
            match command {
                Command::Append {
                    ticket, payload, ..
                } => {
                    bytes += payload.len();
                    tickets.push(Some(ticket));
                    values.push(Value::Append(payload));
                }
                Command::Truncate { to, .. } => {
                    tickets.push(None);
                    values.push(Value::Truncate { to });
                }
                Command::Change { .. }
                | Command::Close { .. }
                | Command::HandOver { .. }
                | Command::Read { .. } => {}
            }
            if values.len() >= PROPOSAL_COMMANDS || bytes >= PROPOSAL_BYTES {
                break;
            }
            next = self.commands.try_recv().ok();
        }
        self.propose_values(ballot, values, tickets, bytes);
        self.held_back = deferred;
    }

    fn propose_values(
        &mut self,
        ballot: aurora_paxos::Ballot,
        values: Vec<Value>,
        tickets: Vec<Option<u64>>,
        bytes: usize,
    ) {
        let first = self
            .core
            .propose(clock::now(), ballot, values, &mut self.rng);
        match first {
            Ok(first) => {
                let tickets = tickets.into_iter().zip(first.0..);
                let before = self.in_flight.len();
                self.in_flight
                    .extend(tickets.filter_map(|(t, at)| Some((aurora_paxos::Position(at), t?))));
                let mut shown = self.shared.lock();
                shown.stats.appends += (self.in_flight.len() - before) as u64;
                shown.stats.append_bytes += bytes as u64;
            }
            // The term ended after they were queued. `Discarded` has been or will be emitted.
            Err(ProposeError::NotCoordinator) => {}
            Err(error @ (ProposeError::BeyondEnd { .. } | ProposeError::Full)) => {
                // The handle checks the watermark, and the loop checks the window.
                unreachable!("proposals are validated in advance: {error}");
            }
        }
    }
}
