//! Creates and claims invitations for new hosts.

use crate::step::Step;
use aurora_storage::{Invitation, InvitationClaim, Op, Reply};

use crate::timeouts;

/// Maximum number of unexpired invitations.
const INVITATIONS_MAX: usize = 10_000;

/// Stores an invitation, and deletes the expired ones.
pub(crate) fn create(step: &mut Step<'_>, invitation: &Invitation) -> Result<(), Reply> {
    let now = step.now.wall;
    super::keys::remove_invitations(step, |it| it.expires <= now);
    if step.tables.invitations().count() >= INVITATIONS_MAX {
        return Err(Reply::invalid(format!(
            "The cluster has reached the limit of {INVITATIONS_MAX} invitations; wait until some expire."
        )));
    }
    step.apply(Op::SetInvitation(invitation.clone()));
    Ok(())
}

/// Binds an invitation to the first host that claims it.
pub(crate) fn claim(step: &mut Step<'_>, id: u64, claim: &InvitationClaim) -> Result<(), Reply> {
    let now = step.now.wall;
    let found = Invitation::check(step.tables.invitation(id), &claim.digest, now);
    let invitation = found.map_err(|it| Reply::invalid(it.to_string()))?.clone();
    // Only the first claim counts, or a host could keep its token valid forever and undo its removal.
    if invitation.claim.is_none() {
        super::removal::readmit(step, &claim.host);
        step.apply(Op::SetInvitation(Invitation {
            expires: invitation.expires.max(now + timeouts::JOIN_RETRY_PERIOD),
            claim: Some(claim.clone()),
            ..invitation
        }));
    }
    Ok(())
}
