//! Stored job updates: each request and its event history.

use super::op::ApplyError;
use aurora_base::clock::Timestamp;
use aurora_base::tagged_enum;
use aurora_model::{
    InstanceId, InstanceUpdateEvent, JobKey, JobUpdate, ScheduledTask, UpdateAction, UpdateEvent,
    UpdateKey, UpdateStatus,
};
use aurora_policy::update::resumed;
use imbl::{OrdMap, Vector};
use std::ops::Bound;
use std::sync::Arc;

/// A change to the stored updates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UpdateOp {
    /// Changes the state of an update.
    Event {
        key: UpdateKey,
        /// The event; its state becomes the update's.
        event: UpdateEvent,
    },
    /// Adds instance events.
    InstanceEvents {
        key: UpdateKey,
        /// The events, in order.
        events: Vec<InstanceUpdateEvent>,
    },
    Remove {
        key: UpdateKey,
    },
    /// Adds a new update.
    Start {
        update: Arc<JobUpdate>,
        /// The first event, which sets the update's state.
        event: UpdateEvent,
    },
}

tagged_enum! {
    UpdateOp {
        0 Event { 0 key, 1 event },
        1 InstanceEvents { 0 key, 1 events },
        2 Remove { 0 key },
        3 Start { 0 update, 1 event },
    }
}

/// One more than the highest action number.
const ACTIONS: usize = 7;

/// The actions recorded for an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RecordedActions {
    /// A bit set of all recorded actions.
    all: u8,
    latest: UpdateAction,
}

/// An update and its history. A clone is cheap, since events are shared.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpdateRecord {
    update: Arc<JobUpdate>,
    /// Never empty.
    events: Vector<UpdateEvent>,
    instance_events: Vector<InstanceUpdateEvent>,
    actions: OrdMap<InstanceId, RecordedActions>,
    /// Number of instances per latest action, indexed by action number.
    latest: [u32; ACTIONS],
    status: UpdateStatus,
    created: Timestamp,
    modified: Timestamp,
}

impl UpdateRecord {
    fn new(update: &Arc<JobUpdate>, event: &UpdateEvent) -> Self {
        Self {
            update: Arc::clone(update),
            events: Vector::unit(event.clone()),
            instance_events: Vector::new(),
            actions: OrdMap::new(),
            latest: [0; ACTIONS],
            status: event.status,
            created: event.at,
            modified: event.at,
        }
    }

    /// Returns the update as it was requested.
    pub fn update(&self) -> &Arc<JobUpdate> {
        &self.update
    }

    pub fn key(&self) -> &UpdateKey {
        &self.update.key
    }

    /// Returns the update's state.
    pub fn status(&self) -> UpdateStatus {
        self.status
    }

    /// Returns the start time.
    pub fn created(&self) -> Timestamp {
        self.created
    }

    /// Returns the time of the last event.
    pub fn modified(&self) -> Timestamp {
        self.modified
    }

    /// Returns the state changes, oldest first. Never empty.
    pub fn events(&self) -> &Vector<UpdateEvent> {
        &self.events
    }

    /// Returns the instance events, oldest first.
    pub fn instance_events(&self) -> &Vector<InstanceUpdateEvent> {
        &self.instance_events
    }

    /// Returns whether this action was recorded for an instance.
    pub fn has_action(&self, instance: InstanceId, action: UpdateAction) -> bool {
        let actions = self.actions.get(&instance);
        actions.is_some_and(|actions| actions.all & bit(action) != 0)
    }

    /// Returns the latest action recorded for an instance.
    pub fn latest(&self, instance: InstanceId) -> Option<UpdateAction> {
        self.actions.get(&instance).map(|actions| actions.latest)
    }

    /// Returns the instances whose latest action is `action`.
    pub fn instances_with_latest(&self, action: UpdateAction) -> impl Iterator<Item = InstanceId> {
        let alike = self.actions.iter().filter(move |(_, s)| s.latest == action);
        alike.map(|(instance, _)| *instance)
    }

    /// Returns the number of instances whose latest action is `action`.
    pub fn count_latest(&self, action: UpdateAction) -> u32 {
        self.latest[action as usize]
    }

    /// Returns whether any action was recorded for an instance.
    pub fn has_any_action(&self, instance: InstanceId) -> bool {
        self.actions.contains_key(&instance)
    }

    /// Returns the instance events since the last state change, latest first.
    pub fn instance_events_since_change(&self) -> impl Iterator<Item = &InstanceUpdateEvent> {
        let since = self.events.last().map(|event| event.at).unwrap_or_default();
        let latest_first = self.instance_events.iter().rev();
        latest_first.take_while(move |event| event.at >= since)
    }

    /// Whether a task is secondary, and has the configuration that the update currently leads to.
    pub fn is_replacement(&self, task: &ScheduledTask) -> bool {
        let target = match resumed(self.status) {
            UpdateStatus::RollingBack => self.update.initial_config(task.instance),
            _ => self.update.desired_config(task.instance),
        };
        task.is_secondary && self.update.settings.overlap && target == Some(&task.config)
    }

    /// Whether a task is secondary, and stays so that traffic can return to it. In a rollback it is also a replacement.
    pub fn is_standby(&self, task: &ScheduledTask) -> bool {
        task.is_secondary
            && self.update.settings.switch
            && self.update.initial_config(task.instance) == Some(&task.config)
    }

    /// Whether the requests of the new version are being compared with those of an old one.
    pub fn watches_traffic(&self) -> bool {
        self.update.settings.watches_traffic()
            && self.status == UpdateStatus::RollingForward
            && !self.update.initial.is_empty()
    }

    /// Whether another update of the job ends this one, instead of being rejected.
    pub fn is_replaceable(&self) -> bool {
        self.update.settings.switch && self.status == UpdateStatus::RollingForward
    }

    /// Whether the update only replaces tasks with equal ones.
    pub fn is_restart(&self) -> bool {
        let desired = self.update().desired.as_ref();
        desired.is_some_and(|it| it.config.restart_id != 0)
    }

    fn push(&mut self, event: &UpdateEvent) {
        self.status = event.status;
        self.modified = self.modified.max(event.at);
        self.events.push_back(event.clone());
    }

    fn push_instances(&mut self, events: &[InstanceUpdateEvent]) {
        for event in events {
            let (all, latest) = (bit(event.action), event.action);
            match self.actions.get_mut(&event.instance) {
                Some(actions) => {
                    self.latest[actions.latest as usize] -= 1;
                    actions.all |= all;
                    actions.latest = latest;
                }
                None => drop(
                    self.actions
                        .insert(event.instance, RecordedActions { all, latest }),
                ),
            }
            self.latest[latest as usize] += 1;
            self.modified = self.modified.max(event.at);
            self.instance_events.push_back(event.clone());
        }
    }
}

fn bit(action: UpdateAction) -> u8 {
    1 << (action as u8)
}

/// All retained updates. A clone is cheap and immutable.
#[derive(Clone, Debug, Default)]
pub struct Updates {
    all: OrdMap<UpdateKey, Arc<UpdateRecord>>,
    active: OrdMap<JobKey, UpdateKey>,
}

impl Updates {
    pub fn get(&self, key: &UpdateKey) -> Option<&Arc<UpdateRecord>> {
        self.all.get(key)
    }

    /// Returns all updates, grouped by job.
    pub fn all(&self) -> impl Iterator<Item = &Arc<UpdateRecord>> {
        self.all.values()
    }

    /// Returns the number of updates.
    pub fn count(&self) -> usize {
        self.all.len()
    }

    /// Returns the updates of a job, ordered by ID.
    pub fn of_job<'a>(&'a self, job: &'a JobKey) -> impl Iterator<Item = &'a Arc<UpdateRecord>> {
        let first = UpdateKey {
            job: job.clone(),
            id: "".into(),
        };
        let from = self.all.range(first..).map(|(_, record)| record);
        from.take_while(move |record| record.key().job == *job)
    }

    /// Returns the updates after this key, or all updates for `None`.
    pub fn after(&self, key: Option<&UpdateKey>) -> impl Iterator<Item = &Arc<UpdateRecord>> {
        let from = key.map_or(Bound::Unbounded, |key| Bound::Excluded(key.clone()));
        self.all
            .range((from, Bound::Unbounded))
            .map(|(_, record)| record)
    }

    /// Returns the active update of a job, which may be paused.
    pub fn active_of(&self, job: &JobKey) -> Option<&Arc<UpdateRecord>> {
        self.all.get(self.active.get(job)?)
    }

    /// Returns the active updates, ordered by job.
    pub fn active(&self) -> impl Iterator<Item = &Arc<UpdateRecord>> {
        self.active.values().filter_map(|key| self.all.get(key))
    }

    pub(super) fn apply(&mut self, op: &UpdateOp) -> Result<(), ApplyError> {
        match op {
            UpdateOp::Start { update, event } => {
                if self.all.contains_key(&update.key) {
                    return Err(ApplyError::UpdateExists(update.key.clone()));
                }
                let record = Arc::new(UpdateRecord::new(update, event));
                self.index(&record);
                self.all.insert(update.key.clone(), record);
            }
            UpdateOp::Event { key, event } => {
                self.known(key)?.push(event);
                if let Some(record) = self.all.get(key).cloned() {
                    self.index(&record);
                }
            }
            UpdateOp::InstanceEvents { key, events } => self.known(key)?.push_instances(events),
            UpdateOp::Remove { key } => {
                self.known(key)?;
                self.all.remove(key);
                if self.active.get(&key.job) == Some(key) {
                    self.active.remove(&key.job);
                }
            }
        }
        Ok(())
    }

    fn known(&mut self, key: &UpdateKey) -> Result<&mut UpdateRecord, ApplyError> {
        let record = self.all.get_mut(key);
        record
            .map(Arc::make_mut)
            .ok_or_else(|| ApplyError::UnknownUpdate(key.clone()))
    }

    fn index(&mut self, record: &UpdateRecord) {
        let key = record.key();
        if record.status.is_active() {
            // A snapshot replays the history of finished updates, which must not displace the active one.
            self.active.entry(key.job.clone()).or_insert(key.clone());
        } else if self.active.get(&key.job) == Some(key) {
            // Release 0.5.0 could leave a job with several active updates.
            let other = self.of_job(&key.job).find(|it| it.status.is_active());
            match other.map(|it| it.key().clone()) {
                Some(other) => self.active.insert(key.job.clone(), other),
                None => self.active.remove(&key.job),
            };
        }
    }
}

/// Maximum number of events in a snapshot chunk.
const EVENTS_PER_CHUNK: usize = 5_000;

/// The cost of an update itself, in events.
const START: usize = 10;

/// Iterates over all updates, one snapshot chunk at a time.
#[derive(Debug, Default)]
pub(super) struct Cursor {
    /// The last update that was written completely.
    after: Option<UpdateKey>,
    /// Number of events of the next update already written.
    events: usize,
    instance_events: usize,
}

impl Cursor {
    /// Adds the operations of the next chunk. Returns whether it was the last.
    pub(super) fn next_chunk(&mut self, updates: &Updates, ops: &mut Vec<UpdateOp>) -> bool {
        let mut budget = EVENTS_PER_CHUNK;
        loop {
            let Some(record) = updates.after(self.after.as_ref()).next() else {
                return true;
            };
            if budget == 0 {
                return false;
            }
            if self.take(record, &mut budget, ops) {
                self.after = Some(record.key().clone());
                (self.events, self.instance_events) = (0, 0);
            }
        }
    }

    /// Adds as much of an update as fits. Returns whether it is complete.
    fn take(&mut self, record: &UpdateRecord, budget: &mut usize, ops: &mut Vec<UpdateOp>) -> bool {
        let key = || record.key().clone();
        let mut events = record.events.iter().skip(self.events);
        if self.events == 0
            && let Some(event) = events.next().cloned()
        {
            let update = Arc::clone(&record.update);
            ops.push(UpdateOp::Start { update, event });
            self.events = 1;
            *budget = budget.saturating_sub(START);
        }
        for event in events.take(*budget).cloned() {
            ops.push(UpdateOp::Event { key: key(), event });
            self.events += 1;
            *budget -= 1;
        }
        let events = record.instance_events.iter().skip(self.instance_events);
        let events: Vec<_> = events.take(*budget).cloned().collect();
        if !events.is_empty() {
            self.instance_events += events.len();
            *budget -= events.len();
            ops.push(UpdateOp::InstanceEvents { key: key(), events });
        }
        self.events == record.events.len() && self.instance_events == record.instance_events.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::UpdateSettings;

    fn update(id: &str) -> Arc<JobUpdate> {
        Arc::new(JobUpdate {
            key: UpdateKey {
                job: JobKey::new("r", "e", "j").unwrap(),
                id: id.into(),
            },
            user: "u".into(),
            metadata: Default::default(),
            initial: Vec::new(),
            desired: None,
            settings: UpdateSettings {
                min_wait_in_running_ms: 0,
                ..UpdateSettings::default()
            },
            old_probe: None,
        })
    }

    fn event(status: UpdateStatus, at: i64) -> UpdateEvent {
        UpdateEvent {
            at: Timestamp(at),
            status,
            user: None,
            message: None,
            failure: None,
            waits_for_build: false,
        }
    }

    fn instance_events(count: u32) -> Vec<InstanceUpdateEvent> {
        let event = |instance| InstanceUpdateEvent {
            instance,
            at: Timestamp(i64::from(instance)),
            action: UpdateAction::Updating,
            message: None,
        };
        (0..count).map(event).collect()
    }

    #[test]
    fn chunked_snapshot_reproduces_updates() {
        let mut updates = Updates::default();
        for (id, count) in [("a", 3), ("b", 12_000), ("c", 0), ("d", 4_999)] {
            let update = update(id);
            let key = update.key.clone();
            let start = UpdateOp::Start {
                update,
                event: event(UpdateStatus::RollingForward, 1),
            };
            let events = instance_events(count);
            let end = UpdateOp::Event {
                key: key.clone(),
                event: event(UpdateStatus::RolledForward, 20_000),
            };
            let more = UpdateOp::InstanceEvents { key, events };
            for op in [start, more, end] {
                updates.apply(&op).unwrap();
            }
        }
        let (mut cursor, mut again, mut portions) = (Cursor::default(), Updates::default(), 0);
        loop {
            let mut ops = Vec::new();
            let last = cursor.next_chunk(&updates, &mut ops);
            ops.iter().for_each(|op| again.apply(op).unwrap());
            portions += 1;
            if last {
                break;
            }
        }
        assert_eq!(portions, 4);
        assert!(updates.all().eq(again.all()));
    }

    #[test]
    fn active_update_survives_a_snapshot_with_finished_ones() {
        let mut updates = Updates::default();
        for (id, status) in [
            ("a", UpdateStatus::RolledForward),
            ("c", UpdateStatus::RolledForward),
            ("b", UpdateStatus::RollForwardPaused),
        ] {
            let update = update(id);
            let (key, last) = (update.key.clone(), event(status, 2));
            let event = event(UpdateStatus::RollingForward, 1);
            updates.apply(&UpdateOp::Start { update, event }).unwrap();
            updates
                .apply(&UpdateOp::Event { key, event: last })
                .unwrap();
        }
        let (mut ops, mut loaded) = (Vec::new(), Updates::default());
        assert!(Cursor::default().next_chunk(&updates, &mut ops));
        ops.iter().for_each(|op| loaded.apply(op).unwrap());
        assert!(loaded.active().eq(updates.active()));
    }

    #[test]
    fn job_has_one_active_update_with_recorded_actions() {
        let mut updates = Updates::default();
        let (old, new) = (update("a"), update("b"));
        let start = |update: &Arc<JobUpdate>| UpdateOp::Start {
            update: Arc::clone(update),
            event: event(UpdateStatus::RollingForward, 1),
        };
        updates.apply(&start(&old)).unwrap();
        assert!(updates.apply(&start(&old)).is_err());
        let key = old.key.clone();
        let aborted = event(UpdateStatus::Aborted, 2);
        let abort = UpdateOp::Event {
            key: key.clone(),
            event: aborted,
        };
        updates.apply(&abort).unwrap();
        assert!(updates.active_of(&key.job).is_none());
        updates.apply(&start(&new)).unwrap();
        let events = instance_events(2);
        let key = new.key.clone();
        updates
            .apply(&UpdateOp::InstanceEvents { key, events })
            .unwrap();
        let record = Arc::clone(updates.active_of(&key_of(&new).job).unwrap());
        assert!(record.has_action(1, UpdateAction::Updating) && !record.has_any_action(2));
        assert!(!record.has_action(1, UpdateAction::Updated));
        assert_eq!(record.instance_events_since_change().count(), 1);
        updates
            .apply(&UpdateOp::Remove {
                key: key_of(&new).clone(),
            })
            .unwrap();
        assert_eq!(updates.of_job(&old.key.job).count(), 1);
        assert!(updates.active().next().is_none());
        // An existing reference to the record is unaffected.
        assert_eq!(record.instance_events().len(), 2);
    }

    fn key_of(update: &JobUpdate) -> &UpdateKey {
        &update.key
    }
}
