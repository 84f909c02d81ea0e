//! Validates the simulator: it must detect every bug injected into the protocol or the disk code.
//!
//! Some rules are redundant in pairs. A member votes only after learning of its membership, and no other incarnation of
//! it is counted. A change is appended alone, and nothing after it is counted before it is chosen. Breaking one rule of
//! a pair loses no data, so these bugs are detected from the replicas' messages (`invariants.rs`). One rule is not in
//! the table: a peer's new incarnation starts with nothing acknowledged. Everything that the old incarnation
//! acknowledged is learned before the new one is admitted, so breaking the rule has no observable effect. `paxos::peer`
//! tests it.

use crate::scenario::live;
use aurora_base::{clock, injected_bug};
use aurora_sim::plan::Plan;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

/// The names of all injected bugs.
const INJECTED_BUGS: &[&str] = &[
    "follow-any-state",
    "forget-the-write-ahead-file",
    "overwrite-what-is-not-settled",
    "skip-the-sync-ahead",
    "evidence-before-store",
    "go-on-after-a-failed-sync",
    "vote-before-the-seat",
    "accept-lower-ballot",
    "accept-while-not-voting",
    "accept-without-promise",
    "accept-without-storing",
    "acknowledge-over-a-gap",
    "answer-before-sync",
    "believe-an-older-store",
    "believe-any-runs",
    "change-before-settled",
    "come-back-as-the-same",
    "count-any-incarnation",
    "count-new-members-only",
    "count-old-members-only",
    "count-own-vote-before-sync",
    "count-what-others-learned",
    "drop-promises",
    "form-without-storing",
    "hear-older-incarnations",
    "ignore-refusals",
    "join-a-round-under-way",
    "keep-any-ballot",
    "lead-without-catching-up",
    "lead-without-quorum",
    "learn-any-ballot",
    "learn-over-a-gap",
    "learn-without-storing",
    "defer-configurations",
    "miss-an-election",
    "older-slot",
    "one-slot",
    "one-vote-less",
    "promise-lower-ballot",
    "promise-while-not-voting",
    "promise-without-entries",
    "promise-without-storing",
    "propose-during-a-change",
    "raise-promise-unstored",
    "read-any-ballot",
    "read-without-quorum",
    "recover-learned-only",
    "release-later-tickets",
    "retry-a-failed-sync",
    "reuse-a-ballot",
    "reuse-a-stale-handle",
    "settle-nothing",
    "share-a-round",
    "skip-evidence-sync",
    "skip-the-evidence",
    "stand-without-a-seat",
    "sweep-too-far",
    "truncate-everything",
    "vote-unformed",
];

/// Bugs that need a particular kind of fault, with the plan that provides it.
const FOCUSED: &[(fn(u64) -> Plan, &[&str])] = &[
    (
        Plan::of_a_disk,
        &[
            "older-slot",
            "retry-a-failed-sync",
            "skip-the-evidence",
            "one-slot",
            "believe-any-runs",
        ],
    ),
    (Plan::of_elections, &["share-a-round"]),
    (Plan::of_feeding, &["count-what-others-learned"]),
    (Plan::of_forming, &["form-without-storing"]),
    (Plan::of_growth, &["count-old-members-only"]),
    (Plan::of_handovers, &["miss-an-election"]),
    (
        Plan::of_leaders,
        &[
            "join-a-round-under-way",
            "read-without-quorum",
            "ignore-refusals",
        ],
    ),
    (
        Plan::of_lives,
        &[
            "accept-while-not-voting",
            "count-any-incarnation",
            "hear-older-incarnations",
            "promise-while-not-voting",
            "vote-before-the-seat",
        ],
    ),
    (
        Plan::of_members,
        &[
            "change-before-settled",
            "count-new-members-only",
            "defer-configurations",
            "propose-during-a-change",
            "stand-without-a-seat",
        ],
    ),
];

/// Bugs in a redundant check, which an earlier check masks.
const DOUBLED: &[&str] = &["believe-any-meta"];

/// Returns the plan used to detect a bug.
fn plan_for(name: &str, seed: u64) -> Plan {
    let focus = FOCUSED.iter().find(|(_, names)| names.contains(&name));
    match focus {
        // Occasionally use a plan with all kinds of faults.
        Some((plan, _)) if !seed.is_multiple_of(4) => plan(seed),
        Some(_) | None => Plan::from_seed(seed),
    }
}

/// Number of seeds within which each bug must be found. A count rather than a time limit, so that the result does not
/// depend on the host's speed. They take about five seconds.
const SEEDS: u64 = 400;

/// Searches for a bug. Returns the seed that revealed it, and the time taken.
fn find(name: &'static str) -> Option<(u64, Duration)> {
    let started = clock::now();
    for seed in 1..=SEEDS {
        injected_bug::set(Some(name));
        let result = catch_unwind(AssertUnwindSafe(|| live(plan_for(name, seed))));
        injected_bug::set(None);
        if result.is_err() {
            return Some((seed, clock::now().since(started)));
        }
    }
    None
}

#[test]
fn every_injected_bug_is_found() {
    // Each detected bug panics, so suppress the hundred or so expected messages.
    if std::env::var_os("AURORA_LOUD").is_none() {
        std::panic::set_hook(Box::new(|_| {}));
    }
    let mut missed = Vec::new();
    let only = std::env::var("AURORA_BUG").ok();
    let is_wanted = |name: &str| only.as_deref().is_none_or(|only| only.contains(name));
    let wanted = INJECTED_BUGS.iter().filter(|name| is_wanted(name));
    let wanted: Vec<&'static str> = wanted.copied().collect();
    for name in &wanted {
        match find(name) {
            Some((seed, took)) => println!("{name}: seed {seed}, {} ms", took.as_millis()),
            None => missed.push(*name),
        }
    }
    drop(std::panic::take_hook());
    println!("{} of {} found", wanted.len() - missed.len(), wanted.len());
    assert!(missed.is_empty(), "not found: {missed:?}");
}

#[test]
fn every_injected_bug_is_in_the_table() {
    injected_bug::set(None);
    for seed in 1..40 {
        live(Plan::from_seed(seed));
    }
    let known = |name: &String| [INJECTED_BUGS, DOUBLED].concat().contains(&name.as_str());
    let names = injected_bug::checked_names();
    assert!(
        names.len() >= 40,
        "only {} injection points were reached",
        names.len()
    );
    let unknown: Vec<_> = names.iter().filter(|name| !known(name)).collect();
    assert!(unknown.is_empty(), "not in the table: {unknown:?}");
}
