//! Tracks the copies of data directories that connected hosts have. Nothing is stored: agents report to each leader.

use super::{placement::checks_identity, store};
use crate::timers::Timer;
use crate::view::View;
use crate::{Effect, Engine};
use aurora_base::clock::{Instant, Now};
use aurora_model::AgentId;
use aurora_protocol::data::{COPIES_PER_REPORT, DataCopy, DataKey, DataOrder};
use aurora_protocol::driver::DriverCommand;
use aurora_storage::{DataPin, DataPins, DataState};
use imbl::OrdMap;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(60);
/// Delay of a survey after a change, so that one survey covers many.
const DELAY: Duration = Duration::from_millis(200);

/// The last report of one host.
#[derive(Debug)]
pub struct Survey {
    host: String,
    copies: BTreeMap<DataKey, DataCopy>,
    /// The pins when it was requested. Later generations may not have been written yet.
    pins: DataPins,
}

#[derive(Debug, Default)]
pub(crate) struct Surveys {
    pub(crate) latest: OrdMap<AgentId, Arc<Survey>>,
    requested: BTreeMap<AgentId, DataPins>,
    due: BTreeMap<AgentId, Instant>,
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

fn key_of(pin: &DataPin, name: &str) -> DataKey {
    DataKey {
        job: pin.job.clone(),
        instance: pin.instance,
        name: name.to_owned(),
    }
}

impl Survey {
    fn fault(&self, key: &DataKey) -> Option<String> {
        let pin = self
            .pins
            .get(&key.job, key.instance)
            .filter(|it| it.host == self.host)?;
        pin.directories
            .get(&key.name)
            .filter(|it| **it == DataState::Exists)?;
        let Some(copy) = self.copies.get(key) else {
            // Without an identity, only the last task's directories are reported.
            let is_known = pin.claims.get(&key.name).is_some_and(|it| it.confirmed > 0);
            return (is_known && self.copies.len() < COPIES_PER_REPORT)
                .then(|| "it is missing".to_owned());
        };
        pin.claims
            .get(&key.name)?
            .mismatch((copy.id != 0).then_some((copy.id, copy.generation)))
    }
}

impl View {
    /// Returns the copies of one of a pin's directories.
    pub fn data_copies(&self, pin: &DataPin, name: &str) -> Copies<'_> {
        let (key, mut found) = (key_of(pin, name), Copies::default());
        let has_reported = self.data_surveys.contains_key(&pin.agent);
        for (agent, survey) in &self.data_surveys {
            let copy = survey.copies.get(&key);
            if *agent == pin.agent || !has_reported && survey.host == pin.host {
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
        self.schedule_survey(agent, now.mono + DELAY);
    }

    fn schedule_survey(&mut self, agent: &AgentId, at: Instant) {
        let due = &mut self.leader.surveys.due;
        if self.leader.hosts.get(agent).is_some_and(checks_identity)
            && due.get(agent).is_none_or(|it| at < *it)
        {
            due.insert(agent.clone(), at);
            self.leader.timers.set(
                at,
                Timer::Survey {
                    agent: agent.clone(),
                },
            );
        }
    }

    /// Requests a survey, unless an earlier timer has replaced this one.
    pub(crate) fn request_survey(&mut self, now: Now, agent: AgentId) {
        let surveys = &mut self.leader.surveys;
        if surveys.due.get(&agent).is_none_or(|due| now.mono < *due) {
            return;
        }
        surveys.due.remove(&agent);
        if !self
            .leader
            .hosts
            .get(&agent)
            .is_some_and(|it| it.connected && checks_identity(it))
        {
            surveys.requested.remove(&agent);
            return;
        }
        if !self.head.data().is_empty() {
            surveys
                .requested
                .entry(agent.clone())
                .or_insert_with(|| self.head.data().clone());
            let command = DriverCommand::Data {
                agent: agent.clone(),
                order: DataOrder::Survey,
            };
            self.effects.push_back(Effect::Driver(command));
        }
        self.schedule_survey(&agent, now.mono + INTERVAL);
    }

    /// Records a survey. A copy that is ahead of its pin, as after a restore into a new log, outdates the pinned one.
    pub(super) fn record_survey(
        &mut self,
        now: Now,
        agent: &AgentId,
        host: String,
        copies: Vec<DataCopy>,
    ) {
        self.run_step(now, |step| {
            for DataCopy {
                key,
                id,
                generation,
                ..
            } in &copies
            {
                let pin = step.tables.data().get(&key.job, key.instance);
                let mut pin = pin.map(|it| DataPin::clone(it));
                let claim = pin.as_mut().and_then(|it| it.claims.get_mut(&key.name));
                if let Some(claim) =
                    claim.filter(|it| *id != 0 && it.id == *id && it.issued < *generation)
                {
                    (claim.confirmed, claim.issued) = (*generation, *generation);
                    pin.into_iter().for_each(|pin| {
                        store(
                            step,
                            DataPin {
                                opener: None,
                                ..pin
                            },
                        )
                    });
                }
            }
        });
        let surveys = &mut self.leader.surveys;
        let pins = surveys
            .requested
            .remove(agent)
            .unwrap_or_else(|| self.head.data().clone());
        let copies = copies.into_iter().map(|it| (it.key.clone(), it)).collect();
        surveys
            .latest
            .insert(agent.clone(), Arc::new(Survey { host, copies, pins }));
    }
}
