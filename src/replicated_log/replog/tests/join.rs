//! Growing with `-native_log_join`, removing members, and misconfigured newcomers.

use super::ensemble::{
    Node, addresses, append, formed, leader, members, stop, until, until_all_have, wait_for_leader,
};
use crate::{LogEvent, MemberInfo, Owner, Removal, RemoveError, Standing};
use aurora_net::rt;
use futures_lite::future::Boxed;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

#[derive(Debug, Default)]
struct FakeOwner {
    has_jobs: bool,
    is_copying: AtomicBool,
}

impl Owner for FakeOwner {
    fn has_jobs(&self) -> Option<bool> {
        Some(self.has_jobs)
    }

    fn copy_to(&self, _: &str) -> Boxed<std::io::Result<()>> {
        let is_copying = self.is_copying.load(Ordering::Relaxed);
        let result = is_copying
            .then(|| std::io::Error::other("copying"))
            .map_or(Ok(()), Err);
        Box::pin(std::future::ready(result))
    }
}

fn set_jobs(node: &Node, has_jobs: bool) {
    node.log().set_owner(Arc::new(FakeOwner {
        has_jobs,
        ..FakeOwner::default()
    }));
}

async fn standalone() -> Vec<Node> {
    let mut nodes = vec![Node::initialized().await];
    nodes[0].start(&[], 1).await;
    append(&mut nodes, "first").await;
    nodes
}

/// Starts an empty replica that joins through `nodes[through]`, and waits until it has caught up.
async fn join(nodes: &mut Vec<Node>, through: usize) {
    let mut node = Node::new().await;
    // An alias of the address that the member advertises.
    node.join = vec![format!("localhost:{}", nodes[through].port())];
    node.start(&[], 1).await;
    nodes.push(node);
    until_all_have(nodes, "first").await;
}

async fn grown() -> Vec<Node> {
    let mut nodes = standalone().await;
    join(&mut nodes, 0).await;
    join(&mut nodes, 1).await;
    until_voters(&mut nodes, &[0, 1, 2]).await;
    nodes
}

async fn until_voters(nodes: &mut [Node], voters: &[usize]) {
    until(nodes, &format!("the voters are {voters:?}"), |nodes| {
        let votes =
            |node: &Node| node.log().standing() == Standing::Voter && members(node) == voters.len();
        voters.iter().all(|at| votes(&nodes[*at]))
    })
    .await;
}

async fn until_standing(nodes: &mut [Node], at: usize, standing: Standing) {
    let what = format!("{at} is {standing:?}");
    until(nodes, &what, |nodes| nodes[at].log().standing() == standing).await;
}

/// Returns the leader's view of the member at `address`.
fn seen(nodes: &[Node], address: &str) -> Option<MemberInfo> {
    let members = nodes[leader(nodes)?].log().members();
    members.into_iter().find(|it| it.address == address)
}

async fn until_obstacle(nodes: &mut [Node], address: &str, wanted: &str) {
    until(nodes, &format!("the obstacle is {wanted}"), |nodes| {
        let obstacle = seen(nodes, address).and_then(|it| it.obstacle);
        obstacle.is_some_and(|it| it.contains(wanted))
    })
    .await;
}

async fn remove(nodes: &mut [Node], at: usize) -> Result<Removal, RemoveError> {
    loop {
        let leading = wait_for_leader(nodes).await;
        let log = nodes[leading].log();
        match log.remove_member(&nodes[at].address()).await {
            Err(RemoveError::Unavailable(_)) => rt::sleep(Duration::from_millis(20)).await,
            result => return result,
        }
    }
}

/// Waits long enough for an incorrect promotion or exit to occur.
async fn pause(nodes: &mut [Node]) {
    rt::sleep(Duration::from_millis(800)).await;
    nodes.iter_mut().for_each(Node::poll_events);
}

async fn until_refused(nodes: &mut [Node], at: usize) -> String {
    until(nodes, "it exits", |nodes| nodes[at].ended.is_some()).await;
    match nodes[at].ended.clone() {
        Some(LogEvent::Rejected { reason }) => reason,
        other => panic!("{other:?}"),
    }
}

#[test]
fn single_replica_grows_to_three_and_restarts_with_same_flags() {
    rt::block_on(async {
        // Releases before 0.4.0 stored no address for a single replica.
        let mut nodes = vec![Node::initialized().await];
        nodes[0].advertised = Some(String::new());
        nodes[0].start(&[], 1).await;
        append(&mut nodes, "first").await;
        nodes[0].stop().await;
        nodes[0].advertised = None;
        nodes[0].start(&[], 1).await;

        join(&mut nodes, 0).await;
        pause(&mut nodes).await;
        assert_eq!(nodes[1].log().standing(), Standing::Learner);
        assert!(nodes[0].log().is_alone());
        join(&mut nodes, 0).await;
        until_voters(&mut nodes, &[0, 1, 2]).await;
        let listed = nodes[1].log().members();
        let mut expected = addresses(&nodes);
        expected.sort();
        assert!(listed.iter().map(|it| &it.address).eq(&expected));
        assert!(listed.iter().all(|it| it.is_voter && it.version.is_some()));

        for at in 0..3 {
            nodes[at].stop().await;
            append(&mut nodes, &format!("without {at}")).await;
            nodes[at].start(&[], 1).await;
            until_all_have(&mut nodes, &format!("without {at}")).await;
        }
        stop(&mut nodes).await;
    });
}

#[test]
fn ensemble_with_peer_list_grows_to_five_with_same_flags() {
    rt::block_on(async {
        let mut nodes = formed(3).await;
        let peers = addresses(&nodes);
        append(&mut nodes, "first").await;
        let follower = (wait_for_leader(&mut nodes).await + 1) % 3;
        join(&mut nodes, follower).await;
        join(&mut nodes, follower).await;
        until_voters(&mut nodes, &[0, 1, 2, 3, 4]).await;
        nodes[0].stop().await;
        nodes[0].start(&peers, 2).await;
        assert_eq!(nodes[0].log().ensemble().quorum, 3);
        until_all_have(&mut nodes, "first").await;
        stop(&mut nodes).await;
    });
}

#[test]
fn learners_are_promoted_only_when_reachable_and_synced() {
    rt::block_on(async {
        let mut nodes = standalone().await;
        let owner = Arc::new(FakeOwner::default());
        owner.is_copying.store(true, Ordering::Relaxed);
        nodes[0].log().set_owner(owner.clone());
        join(&mut nodes, 0).await;
        // Nothing listens at the address that this one advertises.
        let closed = Node::new().await.address();
        let mut blocked = Node::new().await;
        blocked.join = vec![nodes[0].address()];
        blocked.advertised = Some(closed.clone());
        blocked.start(&[], 1).await;
        nodes.push(blocked);
        until_obstacle(&mut nodes, &closed, "cannot connect").await;
        join(&mut nodes, 0).await;
        let last = nodes[3].address();
        until_obstacle(&mut nodes, &last, "copying").await;
        pause(&mut nodes).await;
        assert!(nodes[0].log().is_alone());
        owner.is_copying.store(false, Ordering::Relaxed);
        until_voters(&mut nodes, &[0, 1, 3]).await;
        stop(&mut nodes).await;
    });
}

#[test]
fn dead_learner_blocks_nothing_and_stays_removed() {
    rt::block_on(async {
        let mut nodes = standalone().await;
        join(&mut nodes, 0).await;
        nodes[1].stop().await;
        join(&mut nodes, 0).await;
        append(&mut nodes, "second").await;
        let dead = nodes[1].address();
        assert!(!seen(&nodes, &dead).unwrap().is_reachable);
        assert!(remove(&mut nodes, 1).await.unwrap().was_member);
        assert!(!remove(&mut nodes, 1).await.unwrap().was_member);
        nodes[0].stop().await;
        nodes[0].start(&[], 1).await;
        nodes[1].start(&[], 1).await;
        until_standing(&mut nodes, 1, Standing::Removed).await;
        pause(&mut nodes).await;
        assert!(nodes[0].log().is_alone());
        assert_eq!(seen(&nodes, &dead), None);
        stop(&mut nodes).await;
    });
}

#[test]
fn dead_voter_is_replaced_in_either_order_or_in_place() {
    rt::block_on(async {
        let mut nodes = grown().await;
        // Join, then remove.
        nodes[1].stop().await;
        let rejected = remove(&mut nodes, 2).await;
        assert!(
            matches!(rejected, Err(RemoveError::Rejected(_))),
            "{rejected:?}"
        );
        join(&mut nodes, 0).await;
        remove(&mut nodes, 1).await.unwrap();
        until_voters(&mut nodes, &[0, 2, 3]).await;
        // Remove, then join.
        nodes[2].stop().await;
        remove(&mut nodes, 2).await.unwrap();
        join(&mut nodes, 0).await;
        until_voters(&mut nodes, &[0, 3, 4]).await;
        // The first host has no flags that list other hosts.
        nodes[0].stop().await;
        std::fs::remove_dir_all(nodes[0].path()).unwrap();
        nodes[0].start(&[], 1).await;
        until_voters(&mut nodes, &[0, 3, 4]).await;
        // The removed replicas restart with configurations in which they are voters.
        append(&mut nodes, "second").await;
        for at in [1, 2] {
            nodes[at].start(&[], 1).await;
            until_standing(&mut nodes, at, Standing::Removed).await;
        }
        pause(&mut nodes).await;
        assert!(nodes.iter().all(|it| it.ended.is_none()));
        assert_eq!(nodes[3].log().members().len(), 3);
        stop(&mut nodes).await;
    });
}

#[test]
fn ensemble_shrinks_to_one_by_removing_leaders() {
    rt::block_on(async {
        let mut nodes = grown().await;
        let peers = addresses(&nodes);
        let mut left = vec![0, 1, 2];
        while left.len() > 1 {
            append(&mut nodes, &format!("with {}", left.len())).await;
            let leading = wait_for_leader(&mut nodes).await;
            // The term may end before the response. The retry at the next leader then changes nothing.
            remove(&mut nodes, leading).await.unwrap();
            left.retain(|at| *at != leading);
            until_voters(&mut nodes, &left).await;
            nodes[leading].stop().await;
            nodes[leading].start(&[], 1).await;
            until_standing(&mut nodes, leading, Standing::Removed).await;
        }
        let last = left[0];
        let rejected = remove(&mut nodes, last).await;
        assert!(
            matches!(rejected, Err(RemoveError::Rejected(_))),
            "{rejected:?}"
        );
        for (peers, quorum) in [(&peers[..], 2), (&[], 2), (&[], 1)] {
            nodes[last].stop().await;
            nodes[last].start(peers, quorum).await;
            append(&mut nodes, &format!("alone {} {quorum}", peers.len())).await;
        }
        pause(&mut nodes).await;
        assert!(nodes[last].log().is_alone());
        assert!(nodes.iter().all(|it| it.ended.is_none()));
        stop(&mut nodes).await;
    });
}

#[test]
fn newcomer_with_own_log_exits_and_cluster_continues() {
    rt::block_on(async {
        for (uses_join, has_jobs) in [(false, false), (true, false), (true, true)] {
            // The newcomer's log is the older one.
            let mut nodes = standalone().await;
            nodes[0].stop().await;
            nodes.extend(standalone().await);
            let mut peers = addresses(&nodes);
            peers.push(Node::new().await.address());
            if uses_join {
                nodes[0].join = vec![nodes[1].address()];
                nodes[0].start(&[], 1).await;
            } else {
                nodes[0].start(&peers, 2).await;
                nodes[1].stop().await;
                nodes[1].start(&peers, 2).await;
            }
            set_jobs(&nodes[0], has_jobs);
            set_jobs(&nodes[1], true);
            let reason = until_refused(&mut nodes, 0).await;
            assert!(reason.contains("without initializing"), "{reason}");
            append(&mut nodes[1..], "second").await;
            stop(&mut nodes).await;
        }
    });
}

#[test]
fn initialized_newcomer_joining_through_follower_exits() {
    rt::block_on(async {
        let mut nodes = grown().await;
        let mut wrong = Node::initialized().await;
        let follower = (wait_for_leader(&mut nodes).await + 1) % 3;
        wrong.join = vec![nodes[follower].address()];
        wrong.start(&[], 1).await;
        set_jobs(&wrong, false);
        nodes.push(wrong);
        until_refused(&mut nodes, 3).await;
        assert!(nodes[..3].iter().all(|it| it.ended.is_none()));
        stop(&mut nodes).await;
    });
}

#[test]
fn newcomer_with_address_of_running_member_is_rejected() {
    rt::block_on(async {
        let mut nodes = grown().await;
        let mut twin = Node::new().await;
        twin.join = vec![nodes[0].address()];
        twin.advertised = Some(nodes[1].address());
        twin.start(&[], 1).await;
        nodes.push(twin);
        until(&mut nodes, "it is rejected", |nodes| {
            let mut obstacles = nodes[3]
                .log()
                .members()
                .into_iter()
                .flat_map(|it| it.obstacle);
            obstacles.any(|it| it.contains("its own -hostname"))
        })
        .await;
        assert!(!nodes[3].path().exists());
        stop(&mut nodes).await;
    });
}

/// Runs `force-new-ensemble`, and then the command that it prints.
fn force(node: &Node) {
    let path = format!("--path={}", node.path().display());
    let mut args = vec!["force-new-ensemble".to_owned(), path];
    for expected in [1, 0] {
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let files = crate::tool::FileStore::NONE;
        assert_eq!(
            crate::tool::main(args.clone(), &mut out, &mut err, files),
            expected
        );
        let err = String::from_utf8(err).unwrap();
        args.extend(err.split_whitespace().last().map(str::to_owned));
    }
}

#[test]
fn forced_ensemble_with_long_log_admits_newcomers() {
    rt::block_on(async {
        let mut nodes = formed(3).await;
        // More than one batch lies between the two clusters' configurations.
        for letter in ["a", "b", "c"] {
            append(&mut nodes, &letter.repeat(1 << 20)).await;
        }
        append(&mut nodes, "before").await;
        until_all_have(&mut nodes, "before").await;
        stop(&mut nodes).await;
        nodes.truncate(1);
        force(&nodes[0]);
        nodes[0].start(&[], 1).await;
        append(&mut nodes, "first").await;
        join(&mut nodes, 0).await;
        assert_eq!(nodes[1].log().cluster_id(), nodes[0].log().cluster_id());
        stop(&mut nodes).await;
    });
}

#[test]
fn promotion_that_was_accepted_but_not_chosen_is_reported_and_can_be_forced() {
    use aurora_paxos::{Change, Incarnation, Member, Record, ReplicaId, Run, Value};
    rt::block_on(async {
        let mut nodes = standalone().await;
        stop(&mut nodes).await;
        let lost = [Node::new().await, Node::new().await];
        let (mut disk, recovered) = crate::open::open_disk(&nodes[0].path()).unwrap();
        let learners = (1..).zip(&lost).map(|(id, node)| {
            let (id, incarnation) = (ReplicaId(id), Incarnation(0));
            (Member { id, incarnation }, node.address().into())
        });
        let (learners, replaces) = (learners.collect(), None);
        let promoted = Change::Promote { learners, replaces }.apply(&recovered.configuration);
        let values = vec![Value::Configure(Arc::new(promoted.unwrap()))];
        let end = recovered
            .accepted
            .iter()
            .map(Run::last)
            .fold(recovered.learned, Ord::max);
        let runs = Run::cut(recovered.promised, end.next(), values);
        disk.commit(runs.into_iter().map(Record::Run)).unwrap();
        disk.attest().unwrap();
        drop(disk);

        nodes[0].start(&[], 1).await;
        until(&mut nodes, "the lost voters are listed", |nodes| {
            let members = nodes[0].log().members().into_iter();
            members.filter(|it| it.is_voter && !it.is_reachable).count() == 2
        })
        .await;
        assert_eq!(nodes[0].log().ensemble().quorum, 2);
        stop(&mut nodes).await;

        force(&nodes[0]);
        nodes[0].start(&[], 1).await;
        append(&mut nodes, "second").await;
        assert!(nodes[0].has(b"first"));
        stop(&mut nodes).await;
    });
}
