//! Decides which of two schedulers from different clusters is the misconfigured newcomer.
//!
//! The two never replicate with each other, regardless of this decision. The newcomer also exits, so that it does not
//! serve clients from the wrong log. If the case is ambiguous, both keep running.

use crate::wire::{Claim, Hello};

/// Whether `me` must exit in favor of `them`. `me` has no connection to its own cluster.
pub(crate) fn must_yield(me: &Claim, them: &Claim) -> bool {
    let (mine, theirs) = (&me.hello, &them.hello);
    let may_lose_jobs = me.has_jobs != Some(false) && them.has_jobs == Some(false);
    if !theirs.pulse.is_leading || may_lose_jobs {
        return false;
    }
    let is_incumbent = theirs.uptime_ms > mine.uptime_ms;
    let is_ensemble = theirs.voters().count() > 1;
    let has_my_address = is_ensemble && theirs.voters().any(|it| it.address == mine.address);
    if has_my_address && (is_incumbent || me.has_jobs == Some(false)) {
        return true;
    }
    // A scheduler counts as a newcomer only if its own flags point to other schedulers.
    let names_others = me.is_joiner || mine.peers.len() > 1;
    if !is_standalone(mine) || !names_others || (them.is_joiner && !me.is_joiner) {
        return false;
    }
    match (me.has_jobs, them.has_jobs) {
        (Some(false), Some(true)) => true,
        // Rounds start at the initialization time, so the older log wins.
        (Some(false), Some(false)) if !me.is_joiner && !is_ensemble => {
            theirs.pulse.promised < mine.pulse.promised
        }
        (Some(false), _) => me.is_joiner || is_ensemble,
        (Some(true), Some(true)) => me.is_joiner && is_incumbent,
        (Some(true) | None, _) => false,
    }
}

fn is_standalone(hello: &Hello) -> bool {
    hello.voters().all(|it| it.member.id == hello.member.id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::history::tests::hello;
    use crate::wire::MemberSlot;

    /// Returns a standalone leader whose flags list two peers. A lower `id` has the older log and process.
    fn standalone(id: u64, has_jobs: Option<bool>) -> Claim {
        let mut hello = hello(id, id);
        hello.pulse.is_leading = true;
        hello.pulse.promised.round = id;
        hello.peers = ["h1:1", "h2:1", "h3:1"].map(Into::into).into();
        hello.slots = vec![slot(&hello)];
        Claim {
            hello,
            has_jobs,
            is_joiner: false,
        }
    }

    fn slot(hello: &Hello) -> MemberSlot {
        MemberSlot {
            member: hello.member,
            address: hello.address.clone(),
        }
    }

    fn exits(first: &Claim, second: &Claim) -> (bool, bool) {
        (must_yield(first, second), must_yield(second, first))
    }

    #[test]
    fn standalone_scheduler_without_jobs_yields() {
        let (jobs, empty) = (Some(true), Some(false));
        for (older, newer, expected) in [
            (jobs, empty, (false, true)),
            (empty, jobs, (true, false)),
            (empty, empty, (false, true)),
            (jobs, jobs, (false, false)),
            (None, empty, (false, false)),
            (jobs, None, (false, false)),
        ] {
            let outcome = exits(&standalone(1, older), &standalone(2, newer));
            assert_eq!(outcome, expected, "{older:?} {newer:?}");
        }
    }

    #[test]
    fn joiner_never_stops_its_target() {
        for target_has_jobs in [false, true] {
            for joiner_has_jobs in [false, true] {
                let mut joiner = standalone(2, Some(joiner_has_jobs));
                joiner.is_joiner = true;
                let outcome = exits(&standalone(1, Some(target_has_jobs)), &joiner);
                assert_eq!(outcome, (false, target_has_jobs || !joiner_has_jobs));
            }
        }
    }

    #[test]
    fn empty_scheduler_without_peers_keeps_running() {
        let mut empty = standalone(2, Some(false));
        empty.hello.peers.clear();
        assert_eq!(exits(&standalone(1, Some(true)), &empty), (false, false));
    }

    #[test]
    fn only_running_older_ensemble_reclaims_its_address() {
        let me = standalone(2, Some(true));
        let ensemble = |id| {
            let mut them = standalone(id, Some(true));
            them.hello.slots.push(slot(&hello(9, 9)));
            them.hello.slots[1].address = me.hello.address.clone();
            them
        };
        assert_eq!(exits(&ensemble(1), &me), (false, true));
        // Old disks return after force-new-ensemble.
        assert_eq!(exits(&ensemble(3), &me), (false, false));
        assert!(must_yield(&standalone(2, Some(false)), &ensemble(3)));
        let mut without_quorum = ensemble(1);
        without_quorum.hello.pulse.is_leading = false;
        assert!(!must_yield(&me, &without_quorum));
    }
}
