//! Decides what a restore means for the cluster that wrote the backup.

use super::Api;
use super::respond::{self, Rejection};
use aurora_base::clock;
use aurora_scheduler::succession::FormerState;
use aurora_storage::keys::{KeyOwner, KeyState};
use aurora_storage::{RestoreRecord, Tables};
use std::collections::BTreeMap;

const REHEARSAL: &str = "This is a rehearsal: all jobs are restored as stopped, no former host is contacted or \
    adopted, no notification is sent, and no repository is written to. A job that you start has the real secrets.";
const MOVE_LOG: &str =
    "stop it and move its db directory away. Otherwise it runs the jobs a second time.";

/// The record to store with a backup, and its explanation for the operator who has to confirm it.
pub(super) struct Review {
    pub(super) record: RestoreRecord,
    pub(super) notes: Vec<String>,
}

/// Returns the peer addresses of the schedulers in a backup, with their public keys.
fn schedulers(backup: &Tables) -> BTreeMap<&String, Option<&String>> {
    let active = backup
        .keys()
        .all()
        .filter(|it| it.state == KeyState::Active);
    let mut members = BTreeMap::from_iter(active.filter_map(|it| match &it.owner {
        KeyOwner::Member(address) => Some((address, Some(&it.public))),
        KeyOwner::Agent(_) => None,
    }));
    // Backups before feature level 6 have no keys.
    if members.is_empty() {
        members.extend(backup.leader().map(|it| (&it.agents, None)));
    }
    members
}

fn rehearsal(head: &Tables, backup: &Tables) -> Result<Review, Rejection> {
    if !head.is_blank() && !head.is_rehearsal() {
        return Err(respond::error(
            "This cluster has jobs, which a rehearsal would stop. Rehearse on a newly initialized host.",
        ));
    }
    let mut foreign_agents = backup.restore().foreign_agents.clone();
    if !backup.is_rehearsal() {
        foreign_agents.extend(backup.hosts().map(|it| it.agent.clone()));
        foreign_agents.extend(backup.loaded_agents().cloned());
    }
    let record = RestoreRecord {
        lost: BTreeMap::new(),
        is_rehearsal: true,
        foreign_agents,
        restored_at: None,
    };
    Ok(Review {
        record,
        notes: vec![REHEARSAL.to_owned()],
    })
}

/// Declares the unreachable schedulers lost, unless their cluster may still be running.
fn replacement(
    head: &Tables,
    backup: &Tables,
    states: &BTreeMap<String, FormerState>,
) -> Result<Review, Rejection> {
    let list = |state| {
        let found = states.iter().filter(|it| *it.1 == state);
        found.map(|it| it.0.clone()).reduce(|a, b| a + ", " + &b)
    };
    if let Some(live) = list(FormerState::Live) {
        return Err(respond::error(format!(
            "The cluster of this backup is still running at {live}, so every job would run twice. For a trial or a \
             staging copy, use 'aurora backup restore --rehearse'. To replace that cluster, stop its schedulers first."
        )));
    }
    let mut record = RestoreRecord {
        lost: head.restore().lost.clone(),
        ..RestoreRecord::default()
    };
    let mut notes = Vec::new();
    if let Some(unknown) = list(FormerState::Unidentified) {
        notes.push(format!(
            "Warning: no former scheduler will be told to stand down, because {unknown} hangs, has other keys or \
             cannot identify itself, and may be leading. If a former scheduler runs or returns, {MOVE_LOG}"
        ));
        return Ok(Review { record, notes });
    }
    for (address, at) in &backup.restore().lost {
        record.lost.entry(address.clone()).or_insert(*at);
    }
    for (address, state) in states {
        if matches!(state, FormerState::Unreachable | FormerState::StoodDown) {
            record.lost.insert(address.clone(), clock::wall());
        }
    }
    notes.extend(list(FormerState::Unreachable).map(|it| format!(
        "These former schedulers are unreachable: {it}. By restoring, you confirm that they are lost. If one returns, \
         it stands down: its hosts end their tasks and keep their data. For a trial, use 'aurora backup restore \
         --rehearse' instead."
    )));
    notes.extend(list(FormerState::WithoutQuorum).map(|it| format!(
        "These former schedulers run without a quorum, and are not told to stand down: {it}. Stop them, move their db \
         directories away, and join them to this cluster."
    )));
    Ok(Review { record, notes })
}

impl Api {
    /// Checks that `backup` may replace `head`. Except in a rehearsal, this contacts the backup's schedulers.
    pub(super) async fn review_restore(
        &self,
        head: &Tables,
        backup: &Tables,
        is_rehearsal: bool,
    ) -> Result<Review, Rejection> {
        if is_rehearsal {
            return rehearsal(head, backup);
        }
        let (members, mut former, mut notes) = (self.log_members(), Vec::new(), Vec::new());
        for (address, public) in schedulers(backup) {
            let known = head.keys().get(&KeyOwner::Member(address.clone()));
            if known.zip(public).is_some_and(|(it, old)| it.public != *old) {
                notes.push(format!(
                    "This cluster has taken over the address {address}, so it cannot reach the scheduler that had it. \
                     If that one returns, {MOVE_LOG}"
                ));
            } else if known.is_none()
                && members
                    .iter()
                    .all(|it| it.address.as_ref() != Some(address))
            {
                former.push(address.clone());
            }
        }
        let states = match &self.keys {
            Some(keys) => keys.succession.probe(former).await,
            None => BTreeMap::new(),
        };
        let mut review = replacement(head, backup, &states)?;
        let mut claims = backup.data().iter().flat_map(|it| it.claims.values());
        if claims.any(|it| it.backup.saved_at.is_some()) {
            review.record.restored_at = Some(clock::wall());
        }
        review.notes.append(&mut notes);
        Ok(review)
    }
}
