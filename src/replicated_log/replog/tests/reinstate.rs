//! Replicas that an older release has set aside although they are intact.

use super::Scratch;
use super::ensemble::{addresses, append, formed, stop, until_all_have};
use super::older::open_as_version_1;
use super::sweep::member;
use crate::layout;
use crate::open::{open_disk, recover_from_peers};
use crate::reinstate::reinstate;
use aurora_net::rt;
use aurora_paxos::{Ballot, Incarnation, Member, Record, ReplicaId, Status};
use std::fs;
use std::path::Path;

/// Leaves a promise only in the write-ahead file, then simulates opening the log with an older release.
fn crash_and_downgrade(path: &Path) -> Ballot {
    let (mut disk, recovered) = open_disk(path).unwrap();
    let promise = recovered.promised.above(recovered.me.id);
    disk.commit([Record::Promise(promise)]).unwrap();
    drop(disk);
    recover_from_peers(path, open_as_version_1(path).unwrap_err(), true).unwrap();
    fs::remove_file(path.join("replica/ahead")).unwrap();
    promise
}

#[test]
fn ensemble_recovers_after_downgrade_sets_members_aside() {
    rt::block_on(async {
        let mut nodes = formed(3).await;
        let peers = addresses(&nodes);
        append(&mut nodes, "before").await;
        until_all_have(&mut nodes, "before").await;
        for count in [3, 2] {
            stop(&mut nodes).await;
            for node in &nodes[..count] {
                crash_and_downgrade(&node.path());
            }
            for node in &mut nodes {
                node.start(&peers, 2).await;
                assert!(!layout::aside_path(&node.path()).exists());
            }
            append(&mut nodes, &format!("after {count}")).await;
            until_all_have(&mut nodes, "before").await;
        }
        stop(&mut nodes).await;
    });
}

#[test]
fn reinstated_replica_keeps_its_last_promise() {
    let scratch = Scratch::in_memory();
    let path = scratch.path();
    member(path, false);
    let promise = crash_and_downgrade(path);
    let (_, replica) = reinstate(path, open_disk(path).unwrap()).unwrap();
    assert_eq!(
        (replica.status, replica.promised),
        (Status::Voting, promise)
    );
}

#[test]
fn corrupt_foreign_or_superseded_replica_is_not_reinstated() {
    fn commit(path: &Path, records: impl FnOnce(Member) -> Vec<Record>) {
        let (mut disk, recovered) = open_disk(path).unwrap();
        disk.commit(records(recovered.me)).unwrap();
    }
    fn waiting_as(id: ReplicaId, incarnation: Incarnation) -> Vec<Record> {
        vec![
            Record::Member(Member { id, incarnation }),
            Record::NeedsIncarnation,
        ]
    }
    let cases: [fn(&Path); 5] = [
        |path| fs::remove_file(layout::aside_path(path).join("ahead")).unwrap(),
        |path| commit(path, |me| vec![Record::Member(me)]),
        |path| commit(path, |me| vec![Record::Promise(Ballot::ZERO.above(me.id))]),
        |path| commit(path, |me| waiting_as(me.id, Incarnation(1))),
        |path| commit(path, |me| waiting_as(ReplicaId(99), me.incarnation)),
    ];
    for (case, change) in cases.into_iter().enumerate() {
        let scratch = Scratch::in_memory();
        let path = scratch.path();
        member(path, false);
        crash_and_downgrade(path);
        change(path);
        let (_, replica) = reinstate(path, open_disk(path).unwrap()).unwrap();
        assert_eq!(replica.status, Status::Recovering, "case {case}");
        assert!(layout::aside_path(path).exists(), "case {case}");
    }
}
