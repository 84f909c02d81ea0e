//! Protocol tests, one per rule.

mod acceptor;
mod conformance;
mod election;
mod ensemble;
mod floor;
mod leading;
mod member_slots;
mod membership;
mod missed_election;
mod promotion;
mod reads;
mod rejoin;
mod warm;

use super::acceptor::Acceptor;
use super::*;
use aurora_base::clock::Instant;
use aurora_base::rng::Rng;
use std::sync::Arc;

const NOW: Instant = Instant::from_nanos(1);

fn ballot(round: u64, replica: u64) -> Ballot {
    Ballot {
        round,
        replica: ReplicaId(replica),
    }
}

fn member(id: u64) -> Member {
    Member {
        id: ReplicaId(id),
        incarnation: Incarnation(0),
    }
}

fn slot(id: u64) -> (ReplicaId, MemberSlot) {
    let slot = MemberSlot {
        incarnation: Incarnation(0),
        address: format!("host{id}:8083").into(),
    };
    (ReplicaId(id), slot)
}

fn value(number: u8) -> Value {
    Value::Append(Arc::from([number]))
}

fn run(ballot: Ballot, first: u64, numbers: &[u8]) -> Run {
    Run {
        ballot,
        first: Position(first),
        values: numbers.iter().map(|number| value(*number)).collect(),
    }
}

fn acceptor() -> Acceptor {
    Acceptor::new(
        Status::Voting,
        Ballot::ZERO,
        Position::FIRST,
        Position::ZERO,
        &[],
    )
}

fn values_of(runs: impl IntoIterator<Item = Run>) -> Vec<(u64, Value)> {
    let runs: Vec<Run> = runs.into_iter().collect();
    let entries = runs.iter().flat_map(Run::entries);
    entries.map(|e| (e.position.0, e.value)).collect()
}

fn recovered(members: &[u64]) -> Recovered {
    Recovered {
        me: member(members[0]),
        status: Status::Voting,
        promised: Ballot::ZERO,
        first: Position::FIRST,
        learned: Position::ZERO,
        configuration: Configuration::majority(1, members.iter().copied().map(slot)),
        configured: Position::ZERO,
        needs_incarnation: false,
        accepted: Vec::new(),
    }
}

struct TestReplica {
    core: Replica,
    rng: Rng,
    requested: Ticket,
    synced: Ticket,
}

impl TestReplica {
    fn new(recovered: Recovered) -> Self {
        let mut driven = Self {
            core: Replica::new(recovered, Options::default()),
            rng: Rng::from_seed(1),
            requested: Ticket(0),
            synced: Ticket(0),
        };
        driven.core.start(NOW, &mut driven.rng);
        driven
    }

    fn effects(&mut self) -> Vec<Effect> {
        let effects: Vec<Effect> = std::iter::from_fn(|| self.core.poll_effect()).collect();
        for effect in &effects {
            if let Effect::Persist { ticket, .. } = effect {
                self.requested = *ticket;
            }
        }
        effects
    }

    fn receive(&mut self, from: u64, ballot: Ballot, body: Body) -> Vec<Effect> {
        let from = member(from);
        let message = Message { from, ballot, body };
        self.core.handle_message(NOW, message, &mut self.rng);
        self.effects()
    }

    /// Expires the deadline and has `friend` grant the pre-vote. The replica's own promise is durable afterwards.
    fn campaign(&mut self, friend: u64) {
        self.pass_deadline();
        let requested = self.effects().into_iter().find_map(|effect| match effect {
            Effect::Send { message, .. } if message.body == Body::PreVote => Some(message.ballot),
            _ => None,
        });
        let body = Body::PreVoteReply {
            is_granted: true,
            promised: Ballot::ZERO,
        };
        self.receive(friend, requested.expect("a pre-vote comes first"), body);
        self.sync();
    }

    fn pass_deadline(&mut self) {
        let due = self.core.deadline();
        self.core.handle_timeout(due, &mut self.rng);
    }

    /// Completes persistence requests until there are no more, and returns the other effects.
    fn sync(&mut self) -> Vec<Effect> {
        let mut others = Vec::new();
        loop {
            let effects = self.effects().into_iter();
            others.extend(effects.filter(|effect| !matches!(effect, Effect::Persist { .. })));
            if self.requested == self.synced {
                return others;
            }
            self.synced = self.requested;
            self.core.handle_persisted(NOW, self.synced, &mut self.rng);
        }
    }
}

fn learned_of(effects: &[Effect]) -> Vec<Value> {
    let runs = effects.iter().filter_map(|effect| match effect {
        Effect::Learned(run) => Some(run.values.to_vec()),
        _ => None,
    });
    runs.flatten().collect()
}

fn sent(effects: &[Effect]) -> Vec<&Body> {
    let bodies = effects.iter().filter_map(|effect| match effect {
        Effect::Send { message, .. } => Some(&message.body),
        _ => None,
    });
    bodies.collect()
}

/// Returns replica 1 of three as the leader.
fn leading_of_three() -> (TestReplica, Ballot) {
    let (mut driven, term) = candidate_of_three();
    driven.receive(2, term, promise(0, Vec::new()));
    driven.sync();
    assert_eq!(
        driven.core.leading(),
        None,
        "a quorum has not accepted the first entry yet"
    );
    driven.receive(2, term, accepted(1, 1));
    assert_eq!(driven.core.leading(), Some(term));
    (driven, term)
}

/// Returns replica 1 of three as a candidate with its own promise for ballot 1.
fn candidate_of_three() -> (TestReplica, Ballot) {
    let mut driven = TestReplica::new(recovered(&[1, 2, 3]));
    driven.campaign(2);
    (driven, ballot(1, 1))
}

fn accepted(first: u64, last: u64) -> Body {
    Body::Accepted {
        first: Position(first),
        last: Position(last),
        learned: Position::ZERO,
    }
}

fn promise(learned: u64, accepted: Vec<Run>) -> Body {
    Body::Promise {
        learned: Position(learned),
        accepted,
    }
}

fn progress(learned: u64, round: u64) -> Body {
    Body::Progress {
        feature_level: 1,
        learned: Position(learned),
        round,
        status: Status::Voting,
    }
}
