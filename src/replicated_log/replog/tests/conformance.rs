//! Maps each requirement of a replicated log to the tests that cover it, and holds the tests that fit nowhere else.
//!
//! Tests are identified by file and function name; `every_item_has_a_test_that_exists` checks that they exist.

use super::ensemble::{
    Node, addresses, append, formed, stop, until, until_all_have, wait_for_leader,
};
use super::{Scratch, leading, opened};
use crate::open::open_disk;
use aurora_net::rt;
use aurora_paxos::{Position, Record, Run, Value};
use std::fs;

/// The numbered requirements and the tests that cover them.
const ITEMS: &[(&str, &[&str])] = &[
    (
        "1 an equal, a higher and a lower ballot",
        &[
            "src/replicated_log/paxos/tests/conformance.rs only_owner_gets_promise_again_and_rejections_carry_it",
            "src/replicated_log/paxos/tests/acceptor.rs promise_rejects_lower_ballots_and_is_repeatable",
        ],
    ),
    (
        "1 accepting implies promising",
        &["src/replicated_log/paxos/tests/acceptor.rs accepting_higher_ballot_raises_promise"],
    ),
    (
        "1 a position that is learned or truncated",
        &[
            "src/replicated_log/paxos/tests/conformance.rs write_to_learned_position_is_acknowledged_without_effect",
            "src/replicated_log/paxos/tests/conformance.rs truncation_applies_when_learned_and_survives_failover",
        ],
    ),
    (
        "1 a non-voter reports its status",
        &[
            "src/replicated_log/paxos/tests/leading.rs non_voting_replica_reports_its_status",
            "src/replicated_log/paxos/tests/conformance.rs non_voters_report_their_status_to_candidate",
        ],
    ),
    (
        "2 promise, append, restore",
        &[
            "src/replicated_log/paxos/tests/conformance.rs promises_and_accepted_entries_survive_restart",
            "src/replicated_log/replog/tests/mod.rs appended_entries_are_replayed_after_reopening",
        ],
    ),
    (
        "2 election without a timeout",
        &[
            "src/replicated_log/paxos/tests/conformance.rs election_needs_no_timeout_and_writes_first_entry",
        ],
    ),
    (
        "2 no election or append without a quorum",
        &["src/replicated_log/paxos/tests/conformance.rs no_election_or_append_without_quorum"],
    ),
    (
        "2 a discarded append",
        &[
            "src/replicated_log/paxos/tests/conformance.rs discarded_append_is_recovered_once_by_next_leader",
        ],
    ),
    (
        "2 failover and demotion",
        &["src/replicated_log/paxos/tests/conformance.rs new_coordinator_demotes_old_one"],
    ),
    (
        "2 filling an empty replica, learned or not",
        &[
            "src/replicated_log/paxos/tests/conformance.rs empty_replica_recovers_learned_and_unlearned_entries",
        ],
    ),
    (
        "2 unimplemented upstream: two candidates race",
        &[
            "src/replicated_log/paxos/tests/conformance.rs stub_racing_candidates_elect_exactly_one_leader",
        ],
    ),
    (
        "2 unimplemented upstream: filling without a quorum",
        &[
            "src/replicated_log/paxos/tests/conformance.rs stub_fill_without_quorum_delivers_nothing",
        ],
    ),
    (
        "2 unimplemented upstream: filling inconsistent values",
        &[
            "src/replicated_log/paxos/tests/conformance.rs stub_inconsistent_fill_keeps_value_of_highest_ballot",
        ],
    ),
    (
        "2 unimplemented upstream: learned on only one replica",
        &[
            "src/replicated_log/paxos/tests/conformance.rs stub_entry_learned_on_one_replica_spreads_to_another",
        ],
    ),
    (
        "2 unimplemented upstream: learned on only one replica, which restarts",
        &[
            "src/replicated_log/paxos/tests/conformance.rs stub_entry_learned_on_one_replica_survives_its_restart",
        ],
    ),
    (
        "3 a kill at any moment",
        &[
            "src/replicated_log/replog/tests/kill.rs learned_entries_survive_sigkill_once_and_in_order",
        ],
    ),
    (
        "3 power lost between any two steps of the disk",
        &[
            "tests/sim/main.rs ensembles_lose_nothing_under_faults",
            "src/replicated_log/replog/tests/disk.rs crash_between_store_and_evidence_is_recoverable",
            "src/replicated_log/paxos/tests/conformance.rs unsynced_promise_is_never_sent",
        ],
    ),
    (
        "4 loss, duplication, delay, reordering, one-way links, across leaders",
        &[
            "tests/sim/main.rs ensembles_lose_nothing_under_faults",
            "tests/sim/main.rs targeted_faults_lose_nothing",
            "src/replicated_log/paxos/tests/conformance.rs delayed_write_from_old_leader_cannot_change_chosen_value",
            "tests/e2e/ensemble/partitions.rs partitions_lose_no_changes_and_leader_requires_quorum",
        ],
    ),
    (
        "5 one value per position, no loss, no duplicates",
        &[
            "tests/sim/main.rs ensembles_lose_nothing_under_faults",
            "src/replicated_log/replog/tests/scenarios.rs random_events_on_real_disks_lose_nothing",
            "tests/e2e/ensemble/failover.rs leader_faults_lose_no_changes_or_tasks",
        ],
    ),
    (
        "6 a handle of an expired term is rejected",
        &[
            "src/replicated_log/paxos/tests/leading.rs higher_ballot_permanently_demotes_coordinator",
            "src/replicated_log/replog/tests/mod.rs stale_ballots_and_oversized_entries_are_rejected",
        ],
    ),
    (
        "6 dueling candidates converge",
        &[
            "src/replicated_log/paxos/tests/conformance.rs stub_racing_candidates_elect_exactly_one_leader",
            "tests/sim/main.rs targeted_faults_lose_nothing",
        ],
    ),
    (
        "6 a ballot jump after a long outage",
        &[
            "src/replicated_log/paxos/tests/conformance.rs stale_replica_campaigns_above_rejecting_ballot",
            "src/replicated_log/paxos/tests/election.rs rejected_candidate_retries_with_higher_ballot",
        ],
    ),
    (
        "7 one disk lost, also in the middle of an election",
        &[
            "src/replicated_log/paxos/tests/rejoin.rs wiped_replica_rejoins_as_new_incarnation_without_election",
            "src/replicated_log/paxos/tests/rejoin.rs wiped_replica_votes_only_after_learning_its_readmission",
            "src/replicated_log/paxos/tests/election.rs votes_of_non_members_and_other_incarnations_are_ignored",
        ],
    ),
    (
        "7 a lost quorum does not recover automatically",
        &[
            "src/replicated_log/paxos/tests/rejoin.rs lost_quorum_does_not_recover_automatically",
            "src/replicated_log/replog/tests/ensemble.rs forced_new_ensemble_recovers_from_quorum_loss",
        ],
    ),
    (
        "7 a second disk lost while the first recovers",
        &[
            "src/replicated_log/paxos/tests/rejoin.rs overlapping_disk_losses_recover_in_turn",
            "src/replicated_log/replog/tests/conformance.rs second_member_is_wiped_while_first_recovers",
        ],
    ),
    (
        "7 a restart in the middle of recovering",
        &["src/replicated_log/paxos/tests/rejoin.rs recovery_restarts_after_crash"],
    ),
    (
        "8 forming requires all members",
        &[
            "src/replicated_log/paxos/tests/membership.rs ensemble_does_not_form_without_form_call",
            "src/replicated_log/paxos/tests/membership.rs initial_configuration_survives_crash_of_all_replicas",
            "src/replicated_log/replog/tests/mod.rs uninitialized_path_reports_empty_and_is_not_modified",
        ],
    ),
    (
        "8 more replicas than the quorum allows for",
        &[
            "src/replicated_log/paxos/tests/membership.rs invalid_changes_are_rejected_with_reason",
            "src/replicated_log/replog/tests/mod.rs invalid_path_or_quorum_is_rejected",
        ],
    ),
    (
        "9 truncation: beyond the end, repeated, backwards",
        &[
            "src/replicated_log/paxos/tests/leading.rs truncation_is_applied_up_to_end_and_rejected_beyond",
        ],
    ),
    (
        "9 truncation: during catch-up",
        &[
            "src/replicated_log/paxos/tests/membership.rs lagging_follower_skips_truncation_and_gets_configuration",
        ],
    ),
    (
        "9 truncation: space is reclaimed, then a restart",
        &[
            "src/replicated_log/replog/tests/mod.rs truncated_entries_are_not_replayed_and_space_is_reclaimed",
            "src/replicated_log/replog/tests/disk.rs sweep_deletes_only_runs_entirely_below_first",
        ],
    ),
    (
        "10 reads are never stale",
        &[
            "src/replicated_log/paxos/tests/reads.rs deposed_leader_serves_no_reads",
            "src/replicated_log/paxos/tests/reads.rs earlier_round_does_not_confirm_later_read",
        ],
    ),
    (
        "10 a gap is an error, not the end of the log",
        &["src/replicated_log/replog/tests/disk.rs gap_below_watermark_is_detected_on_open"],
    ),
    (
        "10 catching up demotes no leader",
        &[
            "src/replicated_log/paxos/tests/rejoin.rs wiped_replica_rejoins_as_new_incarnation_without_election",
            "src/replicated_log/paxos/tests/reads.rs reconnecting_replica_does_not_depose_leader",
        ],
    ),
    (
        "11 positions near integer boundaries",
        &[
            "src/replicated_log/paxos/tests/conformance.rs positions_near_integer_boundaries_work",
            "src/replicated_log/paxos/tests/conformance.rs proposals_near_maximum_position_are_rejected",
        ],
    ),
    (
        "11 an empty entry, and one of several megabytes",
        &[
            "src/replicated_log/paxos/tests/conformance.rs empty_entry_is_learned",
            "src/replicated_log/replog/tests/mod.rs stale_ballots_and_oversized_entries_are_rejected",
            "src/replicated_log/replog/tests/conformance.rs multi_megabyte_entries_reach_every_member",
        ],
    ),
    (
        "11 a million entries are opened",
        &[
            "src/replicated_log/replog/tests/conformance.rs log_with_a_million_entries_opens_completely",
        ],
    ),
    (
        "12 tools: initializing twice, a bad path, a log in use",
        &[
            "src/replicated_log/replog/tool/tests.rs second_initialize_fails_and_changes_nothing",
            "src/replicated_log/replog/tool/tests.rs path_with_unrelated_files_is_rejected_unchanged",
            "src/replicated_log/replog/tool/tests.rs path_in_use_is_rejected_by_all_commands_except_status",
            "src/replicated_log/replog/tool/tests.rs reading_does_not_create_replica",
        ],
    ),
    (
        "12 tools: exit statuses, trace replay",
        &[
            "src/replicated_log/replog/tool/tests.rs usage_errors_exit_with_1_and_help_with_0",
            "src/replicated_log/replog/tool/tests.rs trace_replay_writes_one_line_per_append",
        ],
    ),
    (
        "13 a wrong quorum, a foreign replica, a copied disk, a reused address",
        &[
            "src/replicated_log/replog/tests/ensemble.rs documented_quorum_change_procedure_works",
            "src/replicated_log/replog/tests/ensemble.rs replica_with_other_ensemble_or_key_is_rejected",
            "src/replicated_log/replog/tests/ensemble.rs copied_disk_is_rejected_with_remedy",
            "src/replicated_log/replog/tests/ensemble.rs rolled_back_disk_is_rejected",
            "src/replicated_log/paxos/tests/rejoin.rs new_replica_replaces_failed_member_at_same_address",
        ],
    ),
];

#[test]
fn every_item_has_a_test_that_exists() {
    let root = aurora_testkit::repository();
    for (item, tests) in ITEMS {
        assert!(!tests.is_empty(), "no test covers: {item}");
        for test in *tests {
            let (file, name) = test.split_once(' ').unwrap();
            let text = fs::read_to_string(root.join(file)).unwrap();
            let place = text.find(&format!("fn {name}()"));
            let place = place.unwrap_or_else(|| panic!("{item}: {name} not found in {file}"));
            let before = text[..place].trim_end();
            let attribute = before.trim_end_matches(|c| c != '\n').trim_end();
            let is_test = before.ends_with("#[test]") || attribute.ends_with("#[test]");
            assert!(is_test, "{item}: {name} in {file} is not run");
        }
    }
    // There are thirteen requirements.
    for point in 1..=13 {
        let head = format!("{point} ");
        assert!(
            ITEMS.iter().any(|(item, _)| item.starts_with(&head)),
            "{point}"
        );
    }
}

#[test]
fn log_with_a_million_entries_opens_completely() {
    const COUNT: u64 = 1_000_000;
    let scratch = Scratch::initialized();
    let (mut disk, recovered) = open_disk(scratch.path()).unwrap();
    let ballot = recovered.promised.above(recovered.me.id);
    disk.commit([Record::Promise(ballot)]).unwrap();
    let (mut first, end) = (recovered.learned.next(), recovered.learned.plus(COUNT));
    while first <= end {
        let count = (end.0 - first.0 + 1).min(Run::VALUES_MAX as u64);
        let value = |at: u64| Value::Append(at.to_be_bytes().as_slice().into());
        let values = (first.0..first.0 + count).map(value).collect();
        disk.commit(Run::cut(ballot, first, values).into_iter().map(Record::Run))
            .unwrap();
        first = first.plus(count);
    }
    disk.commit([Record::Learned(end)]).unwrap();
    disk.attest().unwrap();
    drop(disk);
    rt::block_on(async {
        let (log, events) = opened(scratch.path());
        let (_, entries) = leading(&events).await;
        assert_eq!(entries.len() as u64, COUNT);
        for (at, payload) in &entries {
            assert_eq!(**payload, at.to_be_bytes());
        }
        assert_eq!(log.stats().first, Position::FIRST.0);
        log.close().await;
    });
}

#[test]
fn multi_megabyte_entries_reach_every_member() {
    rt::block_on(async {
        let mut nodes = formed(3).await;
        let large = [0_u8, 1, 2].map(|byte| vec![byte; 5 << 20]);
        for payload in &large {
            append(&mut nodes, payload).await;
        }
        let has_all = |node: &Node| large.iter().all(|payload| node.has(payload));
        until(&mut nodes, "every member has all three", |nodes| {
            nodes.iter().all(has_all)
        })
        .await;
        // A member that was down receives them from a peer's disk.
        let away = (wait_for_leader(&mut nodes).await + 1) % 3;
        let peers = addresses(&nodes);
        nodes[away].stop().await;
        append(&mut nodes, "meanwhile").await;
        nodes[away].start(&peers, 2).await;
        until_all_have(&mut nodes, "meanwhile").await;
        assert!(has_all(&nodes[away]));
        stop(&mut nodes).await;
    });
}

#[test]
fn second_member_is_wiped_while_first_recovers() {
    rt::block_on(async {
        let mut nodes = formed(5).await;
        for index in 0..20 {
            append(&mut nodes, &format!("entry {index}")).await;
        }
        until_all_have(&mut nodes, "entry 19").await;
        let peers = addresses(&nodes);
        let first = (wait_for_leader(&mut nodes).await + 1) % 5;
        let second = (first + 1) % 5;
        for wiped in [first, second] {
            nodes[wiped].stop().await;
            fs::remove_dir_all(nodes[wiped].path()).unwrap();
            // Do not wait: the second member is wiped before this one is readmitted.
            nodes[wiped].start(&peers, 3).await;
        }
        append(&mut nodes, "after both").await;
        until_all_have(&mut nodes, "after both").await;
        for index in 0..20 {
            let payload = format!("entry {index}");
            assert!(nodes.iter().all(|node| node.has(payload.as_bytes())));
        }
        until(&mut nodes, "everybody has a seat", |nodes| {
            let members = nodes[second].log().ensemble().members;
            let votes = |m: &&crate::MemberStatus| {
                let is_seated = m.role != crate::Role::Learner && m.is_connected;
                is_seated && m.status == Some(crate::ReplicaStatus::Voting)
            };
            members.iter().filter(votes).count() == 5
        })
        .await;
        stop(&mut nodes).await;
    });
}
