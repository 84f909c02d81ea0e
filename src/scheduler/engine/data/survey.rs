//! Tracks the copies of data directories that connected hosts have. Nothing is stored: agents report to each leader.

use super::store;
use crate::step::Step;
use crate::timers::Timer;
use crate::view::View;
use crate::{Effect, Engine, timeouts};
use aurora_base::clock::{Instant, Now};
use aurora_model::{AgentId, Capability, DataClaim, InstanceId, JobKey};
use aurora_policy::placement::AgentHost;
use aurora_protocol::data::{COPIES_PER_REPORT, DataCopy, DataKey, DataOrder};
use aurora_protocol::driver::DriverCommand;
use aurora_storage::{DataPin, DataPins, DataState};
use imbl::OrdMap;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The last report of one host.
#[derive(Debug, Default)]
pub struct Survey {
    host: String,
    is_clone: bool,
    is_stuck: bool,
    copies: BTreeMap<DataKey, DataCopy>,
    /// The pins at the time of the request. After a later launch, the current pins would make a good copy look old.
    pins: DataPins,
}

#[derive(Debug, Default)]
pub(crate) struct Surveys {
    pub(crate) latest: OrdMap<AgentId, Arc<Survey>>,
    requested: BTreeMap<AgentId, (Instant, DataPins)>,
    /// The time of the first request since the last response.
    unanswered: BTreeMap<AgentId, Instant>,
    /// The time of the next survey, and the delay before it.
    due: BTreeMap<AgentId, (Instant, Duration)>,
}

impl Surveys {
    /// Records a request to an agent. Returns the time since its first unanswered request.
    fn record_request(&mut self, now: Instant, agent: &AgentId, pins: &DataPins) -> Duration {
        // The next reply may be to an earlier request, and must then be compared with the pins of that time.
        let earlier = self.requested.get(agent);
        if earlier.is_none_or(|(at, _)| now.since(*at) > timeouts::SURVEY_REPLY) {
            self.requested.insert(agent.clone(), (now, pins.clone()));
        }
        let first = self.unanswered.entry(agent.clone()).or_insert(now);
        now.since(*first)
    }
}

/// What the connected hosts have of one directory.
#[derive(Debug, Default)]
pub struct Copies<'a> {
    /// The copy on the pinned host.
    pub pinned: Option<&'a DataCopy>,
    /// Why a task could not start on the pinned host.
    pub fault: Option<String>,
    /// The copies on other hosts, with the names of those.
    pub others: Vec<(&'a str, &'a DataCopy)>,
}

impl Copies<'_> {
    /// Whether the pinned host has reported a usable copy, and no other host a later one.
    pub fn has_current(&self) -> bool {
        let Some(pinned) = self.pinned else {
            return false;
        };
        let is_later = |it: &DataCopy| it.id == pinned.id && it.generation > pinned.generation;
        self.fault.is_none() && !self.others.iter().any(|(_, it)| is_later(it))
    }

    /// Whether the pinned copy has replaced `other`, as by a restore, and so may lack its changes.
    pub fn has_replaced(&self, other: &DataCopy) -> bool {
        other.id != 0 && self.has_current() && self.pinned.is_some_and(|it| it.id != other.id)
    }
}

pub(super) fn key_of(pin: &DataPin, name: &str) -> DataKey {
    DataKey {
        job: pin.job.clone(),
        instance: pin.instance,
        name: name.to_owned(),
    }
}

impl Survey {
    /// Returns why a task could not use this host's copy of a directory.
    fn fault(&self, key: &DataKey) -> Option<String> {
        let pin = self.pins.get(&key.job, key.instance)?;
        // The survey predates the move to this host.
        if pin.host != self.host {
            return None;
        }
        // A directory that is being created or removed may be absent.
        if !pin.has_state(&key.name, &DataState::Exists) {
            return None;
        }
        if self.is_stuck {
            return Some(
                "its host cannot read its data directories, as when a mount hangs".to_owned(),
            );
        }
        let Some(copy) = self.copies.get(key) else {
            // The agent omits a directory without an identity if the last task did not declare it.
            if pin.claims.get(&key.name)?.confirmed == 0 {
                return None;
            }
            // The report has reached its size limit, so the directory may exist without being listed.
            if self.copies.len() >= COPIES_PER_REPORT {
                return None;
            }
            return Some("it is missing".to_owned());
        };
        if copy.fault.is_some() {
            return copy.fault.clone();
        }
        let stamp = match copy.id {
            0 => None,
            id => Some((id, copy.generation)),
        };
        pin.claims.get(&key.name)?.mismatch(stamp)
    }
}

impl View {
    /// Returns the copies of one of a pin's directories.
    pub fn data_copies(&self, pin: &DataPin, name: &str) -> Copies<'_> {
        let (key, mut found) = (key_of(pin, name), Copies::default());
        let has_reported = self.data_surveys.contains_key(&pin.agent);
        for (agent, survey) in &self.data_surveys {
            let copy = survey.copies.get(&key);
            // After a reset of its work directory, the pinned host reports under a new agent ID.
            let is_successor = !has_reported && !survey.is_clone && survey.host == pin.host;
            if *agent == pin.agent || is_successor {
                (found.pinned, found.fault) = (copy, survey.fault(&key));
            } else {
                found
                    .others
                    .extend(copy.map(|it| (survey.host.as_str(), it)));
            }
        }
        found
    }
}

impl Engine {
    /// Schedules a survey of a host whose directories or pins may have changed.
    pub(crate) fn survey_soon(&mut self, now: Now, agent: &AgentId) {
        self.schedule_survey(now, agent, timeouts::SURVEY_DELAY);
    }

    /// Schedules a survey of the hosts that have a copy of an instance's directories.
    pub(crate) fn survey_copies(&mut self, now: Now, job: &JobKey, instance: InstanceId) {
        let first = DataKey {
            job: job.clone(),
            instance,
            name: String::new(),
        };
        for (agent, survey) in &self.leader.surveys.latest.clone() {
            let next = survey.copies.range(&first..).next();
            if next.is_some_and(|(it, _)| (&it.job, it.instance) == (job, instance)) {
                self.survey_soon(now, agent);
            }
        }
    }

    fn schedule_survey(&mut self, now: Now, agent: &AgentId, delay: Duration) {
        let (due, at) = (&mut self.leader.surveys.due, now.mono + delay);
        if !self.leader.hosts.get(agent).is_some_and(can_survey) {
            return;
        }
        // A stream of changes must not keep postponing the survey that the first one has scheduled.
        if let Some((_, pending)) = due.get(agent)
            && *pending <= delay
        {
            return;
        }
        due.insert(agent.clone(), (at, delay));
        let agent = agent.clone();
        self.leader.timers.set(at, Timer::Survey { agent });
    }

    /// Requests a survey, unless another timer has replaced this one.
    pub(crate) fn request_survey(&mut self, now: Now, agent: AgentId) {
        let surveys = &mut self.leader.surveys;
        let Some(&(at, delay)) = surveys.due.get(&agent) else {
            return;
        };
        if at > now.mono {
            return;
        }
        surveys.due.remove(&agent);
        let Some(agent_host) = self
            .leader
            .hosts
            .get(&agent)
            .filter(|it| it.connected && can_survey(it))
        else {
            surveys.requested.remove(&agent);
            surveys.unanswered.remove(&agent);
            return;
        };
        let has_copies = surveys
            .latest
            .get(&agent)
            .is_some_and(|it| !it.copies.is_empty());
        if has_copies || !self.head.data().is_empty() {
            let silence = surveys.record_request(now.mono, &agent, self.head.data());
            if silence > timeouts::SURVEY_STUCK_AFTER {
                let (host, pins) = (agent_host.host.to_string(), self.head.data().clone());
                let stuck = Survey {
                    host,
                    pins,
                    is_stuck: true,
                    is_clone: agent_host.profile.is_clone,
                    ..Survey::default()
                };
                surveys.latest.insert(agent.clone(), Arc::new(stuck));
            }
            let command = DriverCommand::Data {
                agent: agent.clone(),
                order: DataOrder::Survey { marks: true },
            };
            self.effects.push_back(Effect::Driver(command));
        }
        self.schedule_survey(
            now,
            &agent,
            (delay * 2).clamp(timeouts::SURVEY_INTERVAL_MIN, timeouts::SURVEY_INTERVAL_MAX),
        );
    }

    pub(super) fn record_survey(
        &mut self,
        now: Now,
        agent: &AgentId,
        host: String,
        copies: Vec<DataCopy>,
    ) {
        self.run_step(now, |step| {
            copies.iter().for_each(|it| follow_copy(step, agent, it))
        });
        self.leader.surveys.unanswered.remove(agent);
        let requested = self.leader.surveys.requested.remove(agent);
        let pins = requested.map_or_else(|| self.head.data().clone(), |(_, pins)| pins);
        for copy in &copies {
            if is_superseded(copy, &pins, agent, &host) {
                let order = DataOrder::Supersede {
                    key: copy.key.clone(),
                    generation: copy.generation,
                };
                self.effects.push_back(Effect::Driver(DriverCommand::Data {
                    agent: agent.clone(),
                    order,
                }));
            }
        }
        let copies = copies.into_iter().map(|it| (it.key.clone(), it)).collect();
        let is_clone = self
            .leader
            .hosts
            .get(agent)
            .is_some_and(|it| it.profile.is_clone);
        let survey = Arc::new(Survey {
            host,
            is_clone,
            is_stuck: false,
            copies,
            pins,
        });
        self.leader.surveys.latest.insert(agent.clone(), survey);
    }
}

/// Whether the copy on `agent` is outdated and its instance is pinned elsewhere, as on the old host after a move.
fn is_superseded(copy: &DataCopy, pins: &DataPins, agent: &AgentId, host: &str) -> bool {
    let Some(pin) = pins.get(&copy.key.job, copy.key.instance) else {
        return false;
    };
    // On the pinned host, an outdated copy is reported as a fault instead.
    if pin.agent == *agent || pin.host == host {
        return false;
    }
    let Some(claim) = pin.claims.get(&copy.key.name) else {
        return false;
    };
    claim.mismatch(Some((copy.id, copy.generation))).is_some()
}

/// A Mesos agent has no data directories.
fn can_survey(agent_host: &AgentHost) -> bool {
    agent_host.supports(Capability::DataIdentity)
}

/// Raises a pin to the generation of a copy, on whichever host it is. A directory without an identity in its pin takes
/// that of the pinned copy.
fn follow_copy(step: &mut Step<'_>, agent: &AgentId, copy: &DataCopy) {
    let DataKey {
        job,
        instance,
        name,
    } = &copy.key;
    // The copy has no identity.
    if copy.id == 0 {
        return;
    }
    let Some(pin) = step.tables.data().get(job, *instance) else {
        return;
    };
    let is_adoptable = pin.agent == *agent && pin.has_state(name, &DataState::Exists);
    let mut claim = match pin.claims.get(name) {
        Some(claim) if claim.id == copy.id && claim.confirmed < copy.generation => *claim,
        None if is_adoptable => DataClaim {
            id: copy.id,
            ..DataClaim::default()
        },
        _ => return,
    };
    claim.raise(copy.generation);
    let mut pin = DataPin::clone(pin);
    pin.claims.insert(name.clone(), claim);
    store(step, pin);
}
