//! `aurora-log force-new-ensemble`: recovery from the permanent loss of a quorum.

use super::read::{pending, unlearned_configurations};
use super::verify::stopped_replica;
use super::{Failure, args};
use crate::layout;
use aurora_base::clock;
use aurora_base::rng::Rng;
use aurora_paxos::{
    Ballot, Configuration, Configured, Incarnation, Member, Position, Record, Recovered, ReplicaId,
    Run, Status, Value,
};
use std::io::Write;
use std::sync::Arc;

/// Makes a stopped replica the only member of a new ensemble, provided that the caller acknowledges the exact data
/// loss.
pub(super) fn run(options: &args::ForceNewEnsemble, out: &mut dyn Write) -> Result<(), Failure> {
    let path = args::path(options.path.as_ref())?;
    let (mut disk, recovered) = stopped_replica(&path)?;
    // An accepted change may have been chosen, so the replica cannot lead without the members that it adds.
    let unlearned = unlearned_configurations(&recovered);
    let mut members = recovered.configuration.members.clone();
    members.extend(unlearned.iter().flat_map(|it| it.members.clone()));
    if recovered.configured == Position::ZERO {
        return Err(Failure(format!(
            "the replica in {} does not belong to an ensemble yet: there is nothing to force",
            path.display()
        )));
    }
    if members.len() == 1 && members.contains_key(&recovered.me.id) {
        return Err(Failure(format!(
            "the replica in {} is already the only member of its ensemble",
            path.display()
        )));
    }
    let kept = kept(&recovered);
    let last = recovered.learned.plus(kept.len() as u64);
    let loss = format!("{:032x}:{last}", recovered.configuration.cluster);
    if options.accept_loss.as_deref() != Some(loss.as_str()) {
        let others = members.iter().filter(|(id, _)| **id != recovered.me.id);
        let slots: Vec<&str> = others.map(|(_, slot)| &*slot.address).collect();
        return Err(Failure(format!(
            "This makes the replica in {path} the only member of a new ensemble. It holds entries up to {learned} \
             that are known to be chosen{accepted}. Anything acknowledged after {last} is lost permanently, as is \
             every other replica's copy: {seats} must never be started again with their current disks; start them \
             with empty ones, and add them with aurora-log add-member. Do this only if a quorum of them is \
             permanently lost, and on the replica that status or verify shows to be the most up to date. Nothing was \
             changed. To proceed, run: aurora-log force-new-ensemble --path={path} --accept-loss={loss}",
            path = path.display(),
            learned = recovered.learned,
            accepted = if kept.is_empty() {
                String::new()
            } else {
                format!(", and up to {last} that may be chosen")
            },
            seats = slots.join(", "),
        )));
    }
    let mut rng = Rng::from_os();
    let me = Member {
        // Use a new ID, so that promises and votes in the old ensemble do not carry over.
        id: ReplicaId(rng.next_u64().max(1)),
        incarnation: Incarnation(0),
    };
    let cluster = (u128::from(rng.next_u64()) << 64) | u128::from(rng.next_u64());
    let address = members
        .get(&recovered.me.id)
        .map(|slot| Arc::clone(&slot.address));
    let mut configuration = Configuration::alone(cluster, me);
    if let (Some(slot), Some(address)) = (configuration.members.get_mut(&me.id), address) {
        slot.address = address;
    }
    // The kept entries may need a level that this replica has accepted but not learned.
    let levels = unlearned.iter().map(|it| it.feature_level);
    configuration.feature_level = levels.fold(recovered.configuration.feature_level, u32::max);
    let configuration = Arc::new(configuration);
    disk.commit(records(&recovered, kept, me, &configuration))
        .and_then(|_| disk.attest())
        .map_err(|error| Failure(format!("failed to write {}: {error}", path.display())))?;
    writeln!(
        out,
        "The replica in {} is the only member of the new ensemble {cluster:032x}, with entries up to {last}. Start it \
         with -native_log_quorum_size=1 or with -native_log_peers and the quorum of the intended ensemble. Start the \
         other replicas with empty directories.",
        path.display()
    )?;
    Ok(())
}

/// Returns the accepted values above the watermark, up to the first gap. They may have been acknowledged.
fn kept(recovered: &Recovered) -> Vec<Value> {
    let mut pending = pending(recovered);
    let mut values = Vec::new();
    let mut next = recovered.learned.next();
    while let Some(entry) = pending.remove(&next) {
        // Configurations of the old ensemble must not take effect in the new one.
        values.push(match entry.value {
            Value::Configure(_) => Value::Nop,
            value => value,
        });
        next = next.next();
    }
    values
}

/// Returns the records that keep the entries and make this replica the only member. Their ballot exceeds every ballot
/// of the old ensemble, including terms that this replica missed; otherwise agents would reject the new leader's
/// orders.
fn records(
    recovered: &Recovered,
    mut values: Vec<Value>,
    me: Member,
    configuration: &Arc<Configuration>,
) -> Vec<Record> {
    let highest = recovered.accepted.iter().map(|run| run.ballot).max();
    let ballot = recovered
        .promised
        .max(highest.unwrap_or(Ballot::ZERO))
        .max(layout::first_ballot(clock::wall()))
        .above(me.id);
    let first = recovered.learned.next();
    values.push(Value::Configure(Arc::clone(configuration)));
    let position = first.plus(values.len() as u64).before();
    let mut records: Vec<Record> = Run::cut(ballot, first, values)
        .into_iter()
        .map(Record::Run)
        .collect();
    records.extend([
        Record::Promise(ballot),
        Record::Learned(position),
        Record::Member(me),
        Record::Configuration(Configured {
            position,
            configuration: Arc::clone(configuration),
        }),
        Record::Status(Status::Voting),
    ]);
    records
}
