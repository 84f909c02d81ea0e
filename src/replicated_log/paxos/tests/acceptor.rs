//! Tests of the acceptor in isolation: promising, accepting and learning.

use super::super::acceptor::Rejection;
use super::*;

#[test]
fn promise_rejects_lower_ballots_and_is_repeatable() {
    let mut acceptor = acceptor();
    assert_eq!(acceptor.promise(ballot(2, 1)), Ok(true));
    assert_eq!(acceptor.promise(ballot(2, 1)), Ok(false));
    let rejection = Rejection::Reject(ballot(2, 1));
    assert_eq!(acceptor.promise(ballot(1, 9)), Err(rejection));
    assert_eq!(acceptor.write(&run(ballot(1, 9), 1, &[1])), Err(rejection));
    assert_eq!(
        acceptor.promise(ballot(2, 2)),
        Err(rejection),
        "a round has one owner"
    );
    assert_eq!(acceptor.promise(ballot(3, 2)), Ok(true));
}

#[test]
fn accepting_higher_ballot_raises_promise() {
    let mut acceptor = acceptor();
    assert_eq!(acceptor.promise(ballot(4, 1)), Ok(true));
    let accepted = acceptor.write(&run(ballot(5, 2), 3, &[7])).unwrap();
    assert!(accepted.is_promise_raised);
    // The delayed write of the older leader must not overwrite what may be chosen.
    let late = acceptor.write(&run(ballot(4, 1), 3, &[8]));
    assert_eq!(late, Err(Rejection::Reject(ballot(5, 2))));
    let held = values_of(acceptor.accepted_from(Position::ZERO));
    assert_eq!(held, [(3, value(7))]);
}

#[test]
fn repeated_write_persists_only_new_entries() {
    let mut acceptor = acceptor();
    let first = acceptor.write(&run(ballot(1, 1), 1, &[1, 2])).unwrap();
    assert_eq!(first.runs, [run(ballot(1, 1), 1, &[1, 2])]);
    assert!(
        acceptor
            .write(&run(ballot(1, 1), 1, &[1]))
            .unwrap()
            .runs
            .is_empty()
    );
    let longer = acceptor.write(&run(ballot(1, 1), 1, &[1, 2, 3])).unwrap();
    assert_eq!(longer.runs, [run(ballot(1, 1), 3, &[3])]);
}

#[test]
fn watermark_learns_only_entries_of_same_ballot() {
    let mut acceptor = acceptor();
    acceptor.write(&run(ballot(1, 1), 1, &[1, 2])).unwrap();
    acceptor.write(&run(ballot(2, 2), 1, &[1])).unwrap();
    let entries = acceptor.learn_accepted(ballot(2, 2), Position(2));
    assert_eq!(values_of(entries), [(1, value(1))]);
    assert_eq!(acceptor.learned, Position(1));
}
