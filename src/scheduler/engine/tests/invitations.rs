//! Tests of host invitations.

use super::admin::order;
use super::world::World;
use crate::command::AdminCommand;
use aurora_storage::{Invitation, InvitationClaim, Reply};
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

fn invite(world: &mut World, id: u64) {
    let invitation = Invitation {
        id,
        is_scheduler: false,
        expires: world.now.wall + MINUTE,
        claim: None,
    };
    assert_eq!(order(world, AdminCommand::Invite(invitation)), Reply::ok());
}

/// Returns the rejection message, or an empty string on success.
fn claim(world: &mut World, id: u64, host: &str) -> String {
    let (digest, host) = (host.to_owned(), host.to_owned());
    let claim = InvitationClaim { digest, host };
    let reply = order(world, AdminCommand::ClaimInvitation { id, claim });
    reply.messages.concat()
}

#[test]
fn claim_survives_snapshot_and_restart() {
    let mut world = World::new(1);
    invite(&mut world, 1);
    assert_eq!(claim(&mut world, 1, "a"), "");
    order(&mut world, AdminCommand::Snapshot);
    world.crash(0);
    assert!(claim(&mut world, 1, "b").contains("already used by a"));
    assert_eq!(claim(&mut world, 1, "a"), "");
}

#[test]
fn only_the_first_claim_extends_an_invitation() {
    let mut world = World::new(1);
    invite(&mut world, 1);
    invite(&mut world, 2);
    assert_eq!(claim(&mut world, 1, "a"), "");
    world.pass(MINUTE * 59);
    assert!(claim(&mut world, 2, "b").contains("expired"));
    assert_eq!(claim(&mut world, 1, "a"), "");
    world.pass(MINUTE * 2);
    assert!(claim(&mut world, 1, "a").contains("expired"));
    invite(&mut world, 3);
    assert_eq!(world.tables().invitations().count(), 1);
    assert!(claim(&mut world, 1, "b").contains("expired"));
}
