//! Validation and dispatch of peer messages, and the responses of the acceptor and the learner.

use super::acceptor::{Accepted, Acceptor, Rejection};
use super::ballot::{Ballot, Member};
use super::coordinator::Role;
use super::effect::{Effect, Record};
use super::entry::{Configured, Position, Run, Value};
use super::lead::PeerResponse;
use super::message::{Body, Message};
use super::replica::Replica;
use super::status::Status;
use aurora_base::clock::Instant;
use aurora_base::injected_bug;
use aurora_base::rng::Rng;

impl Replica {
    /// Handles a message. No message, however malformed, can make this replica violate the protocol.
    pub fn handle_message(&mut self, now: Instant, message: Message, rng: &mut Rng) {
        // A peer with this replica's ID must be running on a copy of its disk, and is ignored.
        if message.from.id != self.me.id && self.is_plausible(&message) {
            if !matches!(message.body, Body::PreVote | Body::PreVoteReply { .. }) {
                self.seen = self.seen.max(message.ballot);
            }
            self.dispatch(now, message, rng);
        }
        self.settle(now, rng);
    }

    /// Sanity-checks a message: its round must be reachable through elections, and its entries must fit in an
    /// acceptor's window.
    fn is_plausible(&self, message: &Message) -> bool {
        let mut round = message.ballot.round;
        if let Body::Reject { promised } | Body::PreVoteReply { promised, .. } = &message.body {
            round = round.max(promised.round);
        }
        let is_near = |learned: Position, run: &Run| {
            run.last().0 <= learned.0.saturating_add(2 * Acceptor::WINDOW)
        };
        let is_bounded = match &message.body {
            Body::Promise { learned, accepted } => accepted.iter().all(|r| is_near(*learned, r)),
            Body::Learn {
                runs, configured, ..
            } => {
                runs.iter().all(|run| self.is_of_this_ensemble(run))
                    && configured.iter().all(|c| self.is_sane(c))
            }
            Body::Write { run, .. } => self.is_of_this_ensemble(run),
            _ => true,
        };
        let highest = self.seen.round.saturating_add(u64::from(u32::MAX));
        round <= highest.max(Self::ROUNDS_BEGIN_BELOW) && is_bounded
    }

    /// Upper bound for the initial round of a new log, which is the Unix time in milliseconds (until the year 2527). A
    /// replica with an old log, or none, may therefore see much higher rounds than its own.
    pub const ROUNDS_BEGIN_BELOW: u64 = 1 << 44;

    /// Whether every configuration in a run may follow the current one. Entries of another ensemble would overwrite
    /// this ensemble's. Configurations before the current one are never applied.
    fn is_of_this_ensemble(&self, run: &Run) -> bool {
        let mut entries = run.values.iter().zip(0..);
        entries.all(|(value, index)| match value {
            Value::Configure(configuration) => {
                let is_own = configuration.cluster == self.configuration().cluster
                    || run.first.plus(index) < self.configured.position;
                configuration.is_valid() && (is_own || !self.is_bound())
            }
            Value::Append(_) | Value::Nop | Value::Truncate { .. } => true,
        })
    }

    fn is_sane(&self, configured: &Configured) -> bool {
        let configuration = &configured.configuration;
        let is_own = configuration.cluster == self.configuration().cluster;
        configuration.is_valid() && (is_own || !self.is_bound())
    }

    pub(super) fn dispatch(&mut self, now: Instant, message: Message, rng: &mut Rng) {
        let Message { from, ballot, body } = message;
        match body {
            // Only the owner of a ballot may send requests with it.
            Body::Prepare
            | Body::PreVote
            | Body::Write { .. }
            | Body::Heartbeat { .. }
            | Body::TimeoutNow
                if ballot.replica != from.id => {}
            Body::Prepare => self.on_prepare(now, from, ballot, rng),
            Body::PreVote => self.on_pre_vote(now, from, ballot),
            Body::PreVoteReply {
                is_granted,
                promised,
            } => self.on_pre_vote_reply(now, from, ballot, (is_granted, promised), rng),
            Body::Write { run, learned } => {
                // A write whose run has a different ballot than the message is malformed.
                if run.ballot == ballot && run.first > Position::ZERO && !run.values.is_empty() {
                    self.on_write(now, from, &run, learned, rng);
                }
            }
            Body::Heartbeat { learned, round } => {
                self.on_heartbeat(now, from, ballot, (learned, round), rng);
            }
            Body::Promise { learned, accepted } => {
                self.on_promise(now, from, ballot, (learned, accepted));
            }
            Body::Accepted {
                first,
                last,
                learned,
            } => {
                let response = PeerResponse::Accepted { first, last };
                self.on_response(now, from, ballot, learned, response);
            }
            Body::Progress {
                feature_level,
                learned,
                round,
                status,
            } => {
                let response = PeerResponse::Progress {
                    feature_level,
                    round,
                    status,
                };
                self.on_response(now, from, ballot, learned, response);
            }
            Body::Reject { promised } => self.on_reject(now, ballot, promised, rng),
            Body::Ignored { status } => self.on_ignored(now, from, status),
            Body::CatchUp { from: position } => self.on_catch_up(from, position),
            Body::Learn {
                first_kept,
                configured,
                runs,
            } => self.on_learn(now, from, ballot, first_kept, configured, runs),
            Body::Form { configuration } => self.on_form(now, from, configuration, rng),
            Body::Join(join) => self.on_join(now, from, join),
            Body::Welcome { incarnation, nonce } => self.on_welcome(now, incarnation, nonce),
            Body::TimeoutNow => self.on_timeout_now(now, ballot, rng),
        }
    }

    fn on_write(
        &mut self,
        now: Instant,
        from: Member,
        run: &Run,
        learned: Position,
        rng: &mut Rng,
    ) {
        if self.acceptor.status == Status::Voting && !self.acceptor.has_capacity_for(run) {
            // Without a response, the coordinator retransmits after its watermark has freed up the window.
            return self.learn_up_to(now, run.ballot, learned);
        }
        let Accepted {
            runs,
            is_promise_raised,
        } = match self.acceptor.write(run) {
            Ok(accepted) => accepted,
            Err(rejection) => return self.reject(from, run.ballot, rejection),
        };
        self.follow_leader(now, run.ballot, rng);
        self.learn_up_to(now, run.ballot, learned);
        let mut records: Vec<Record> = Vec::with_capacity(runs.len() + 1);
        if is_promise_raised {
            records.push(Record::Promise(run.ballot));
        }
        if !injected_bug::is_on("accept-without-storing") {
            records.extend(runs.into_iter().map(Record::Run));
        }
        let body = Body::Accepted {
            first: run.first,
            last: run.last(),
            // DURABILITY: this watermark is durable by the time the response is sent.
            learned: self.acceptor.learned,
        };
        self.persist_then(records, from.id, run.ballot, body);
    }

    fn on_heartbeat(
        &mut self,
        now: Instant,
        from: Member,
        ballot: Ballot,
        (learned, round): (Position, u64),
        rng: &mut Rng,
    ) {
        // A leader may never write again, so a voter that missed its election promises here. Otherwise it would still
        // obey earlier terms.
        if !injected_bug::is_on("miss-an-election") || ballot < self.acceptor.promised {
            match self.acceptor.follow(ballot) {
                // DURABILITY: the response claims no promise, so it need not wait. Later votes wait for this ticket.
                Ok(true) => self.persist(vec![Record::Promise(ballot)]),
                // A non-voting replica never deposes a leader, regardless of promises made in an earlier incarnation.
                Ok(false) | Err(Rejection::Ignored(_)) => {}
                Err(rejection) => return self.reject(from, ballot, rejection),
            }
        }
        self.follow_leader(now, ballot, rng);
        self.learn_up_to(now, ballot, learned);
        let body = self.progress(round);
        self.send(from.id, ballot, body);
    }

    /// Builds a progress report for this replica.
    pub(super) fn progress(&self, round: u64) -> Body {
        Body::Progress {
            feature_level: self.options.feature_level,
            learned: self.held(),
            round,
            status: self.acceptor.status,
        }
    }

    /// Follows the owner of `ballot`, which is the leader and does not conflict with any promise.
    fn follow_leader(&mut self, now: Instant, ballot: Ballot, rng: &mut Rng) {
        self.heartbeats.beat(now);
        self.failed_elections = 0;
        let is_new = self.leader != Some(ballot);
        self.follow(now, rng);
        self.set_leader(Some(ballot));
        if is_new && !self.is_non_member() {
            // The timeout for a known leader differs from the one used while there is none.
            self.reset_election_timer(now, rng);
        }
    }

    /// Learns the entries held under `ballot`, up to its coordinator's watermark.
    fn learn_up_to(&mut self, now: Instant, ballot: Ballot, learned: Position) {
        let runs = self.acceptor.learn_accepted(ballot, learned);
        self.deliver(now, runs);
        self.persist_configuration(ballot);
    }

    pub(super) fn on_catch_up(&mut self, from: Member, position: Position) {
        if position <= self.readable {
            self.effects.push_back(Effect::Read {
                peer: from.id,
                from: position.max(self.acceptor.first),
                through: self.readable,
            });
        } else if position <= self.acceptor.learned
            && self.catching_up.len() < Self::CATCHING_UP_MAX
        {
            // DURABILITY: the disk may still hold an older ballot's values at these positions.
            self.catching_up.insert(from.id, position);
            self.flush();
        }
    }

    /// Maximum number of replicas waiting for entries to become readable.
    const CATCHING_UP_MAX: usize = 16;

    /// Serves the peers whose entries have become readable.
    pub(super) fn serve_catching_up(&mut self) {
        let readable = self.readable;
        let waiting = std::mem::take(&mut self.catching_up);
        for (peer, from) in waiting {
            if from > readable {
                self.catching_up.insert(peer, from);
                continue;
            }
            self.effects.push_back(Effect::Read {
                peer,
                from: from.max(self.acceptor.first),
                through: readable,
            });
        }
    }

    fn on_learn(
        &mut self,
        now: Instant,
        from: Member,
        ballot: Ballot,
        first_kept: Position,
        configured: Option<Configured>,
        runs: Vec<Run>,
    ) {
        if self.acceptor.status == Status::Empty {
            return;
        }
        if let Some(configured) = &configured {
            self.check_superseded(configured);
        }
        // Do not respond to a configuration-only message: the response would trigger another one.
        if matches!(self.role, Role::Leader(_)) || runs.is_empty() {
            return;
        }
        if first_kept > self.acceptor.learned.next() {
            let Some(configured) = configured else {
                // A truncated log always has a configuration.
                return;
            };
            self.skip(first_kept, configured);
        } else if let Some(configured) = configured
            && !self.is_bound()
            && runs.iter().any(|run| names_other_cluster(run, &configured))
        {
            // The log of a forced ensemble starts with its predecessor's configurations. A joining replica that bound
            // itself to those would be rejected as foreign.
            let record = self.adopt(configured);
            self.persist(vec![record]);
        }
        let (learned, new) = self.acceptor.learn_chosen(&runs);
        let records: Vec<Record> = new.into_iter().map(Record::Run).collect();
        self.deliver(now, learned);
        // DURABILITY: this watermark is durable by the time the response is sent.
        let body = Body::Progress {
            feature_level: self.options.feature_level,
            learned: self.acceptor.learned,
            round: 0,
            status: self.acceptor.status,
        };
        self.persist_then(records, from.id, ballot, body);
        self.try_to_lead(now);
    }

    /// Skips truncated entries. The configuration in effect there cannot be learned from the log, so the sender
    /// supplies it.
    ///
    /// The sender knows only its latest configuration, whose entry may come later in the log. It is chosen and can be
    /// trusted, but this replica must not lead under it before learning that entry, since earlier entries were chosen
    /// by other quorums.
    fn skip(&mut self, first: Position, configured: Configured) {
        self.acceptor.skip_to(first);
        self.effects.push_back(Effect::Skipped { first });
        let mut records = vec![Record::First(first)];
        if configured.position > self.configured.position {
            records.push(self.adopt(configured));
        }
        self.update_voting_status(Ballot::ZERO);
        self.persist(records);
    }

    /// Adopts a chosen configuration before its entry is learned, and returns the record for it.
    fn adopt(&mut self, configured: Configured) -> Record {
        self.restarts |= *self.configured.configuration != *configured.configuration;
        self.configured = configured.clone();
        self.effects
            .push_back(Effect::Configured(configured.clone()));
        Record::Configuration(configured)
    }

    pub(super) fn reject(&mut self, to: Member, ballot: Ballot, rejection: Rejection) {
        let body = match rejection {
            Rejection::Ignored(status) => Body::Ignored { status },
            Rejection::Reject(promised) => Body::Reject { promised },
        };
        self.send(to.id, ballot, body);
    }

    /// Delivers learned entries to the owner, and applies truncation and configuration entries.
    pub(super) fn deliver(&mut self, now: Instant, runs: Vec<Run>) {
        for run in runs {
            for (value, at) in run.values.iter().zip(run.first.0..) {
                match value {
                    Value::Append(_) | Value::Nop => {}
                    Value::Truncate { to } => {
                        let to = (*to).min(Position(at));
                        let too_far = injected_bug::is_on("truncate-everything");
                        let to = if too_far { Position(at) } else { to };
                        if to > self.acceptor.first {
                            self.acceptor.first = to;
                            self.deferred.push(Record::First(to));
                        }
                    }
                    Value::Configure(configuration) => {
                        let configured = Configured {
                            position: Position(at),
                            configuration: configuration.clone(),
                        };
                        self.configure(now, run.ballot, configured);
                    }
                }
            }
            self.effects.push_back(Effect::Learned(run));
        }
    }
}

fn names_other_cluster(run: &Run, configured: &Configured) -> bool {
    let cluster = configured.configuration.cluster;
    let mut values = run.values.iter();
    values.any(|value| matches!(value, Value::Configure(it) if it.cluster != cluster))
}
