//! Lets one host run each step of a build, and relays the result to the others. Also relays data that is moved.
//!
//! The agents are the only record, so a failover loses nothing, and a host that stays away no longer counts.

use super::link::Link;
use crate::{Handle, timeouts};
use aurora_base::clock;
use aurora_model::{AgentId, Capability, TaskId};
use aurora_net::rt;
use aurora_policy::temporary::BUILD_HOST_GRACE;
use aurora_protocol::builds::{
    BuildAction, BuildCall, BuildQuery, BuildRequest, Location, StepState,
};
use aurora_protocol::bundles::{Request, decode, encode};
use aurora_protocol::data_transfer::{DataCall, DataQuery};
use aurora_protocol::task_calls::TaskCall;
use futures_lite::future::Boxed;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

/// Sends an encoded task call to an agent, with a timeout.
pub type CallAgent =
    Box<dyn Fn(AgentId, Vec<u8>, Duration) -> Boxed<io::Result<Vec<u8>>> + Send + Sync>;

pub(super) struct BuildRelay {
    scheduler: Handle,
    call: CallAgent,
    /// Held until a chosen host reports its step as running.
    choice: smol::lock::Mutex<()>,
}

impl std::fmt::Debug for BuildRelay {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("BuildRelay")
    }
}

/// A host's answer; `None` if it was silent.
struct Answer {
    agent: String,
    host: String,
    state: Option<StepState>,
}

impl BuildRelay {
    pub(super) fn new(scheduler: Handle, call: CallAgent) -> Self {
        let choice = smol::lock::Mutex::default();
        Self {
            scheduler,
            call,
            choice,
        }
    }

    /// Serves a connection from its first request on. After an error, the agent starts over.
    pub(super) async fn serve(&self, link: &mut Link, mut request: BuildRequest) -> io::Result<()> {
        loop {
            let role = self.role_of(&request.task, link.0.host().as_deref());
            let role = role.ok_or_else(|| io::Error::other("this host does not run the task"))?;
            let key = request.key;
            let call = |query| TaskCall::Build(BuildCall { role, key, query }).encode();
            match request.action {
                BuildAction::Locate { age_ms, excluded } => {
                    return self
                        .locate(link, &call(BuildQuery::State { age_ms }), &excluded)
                        .await;
                }
                BuildAction::Data(query) => {
                    let call = self.data_call(&request.task, query);
                    let (source, call) =
                        call.ok_or_else(|| io::Error::other("the task moves no data"))?;
                    link.send(&(self.call)(source, call.encode(), timeouts::RELAYED_READ).await?)
                        .await?;
                }
                BuildAction::Read(agent, query) => {
                    let chunk = (self.call)(
                        AgentId::new(&agent),
                        call(BuildQuery::Read(query)),
                        timeouts::RELAYED_READ,
                    );
                    link.send(&chunk.await?).await?;
                }
            }
            let Request::Build(next) = link.request().await? else {
                return Ok(());
            };
            request = next;
        }
    }

    /// Returns the role of an active task on an agent that the dialer may act as.
    fn role_of(&self, task: &str, proven: Option<&str>) -> Option<String> {
        let tables = self.scheduler.tables();
        let task = tables.task(&TaskId::new(task))?;
        if !task.status.is_active() {
            return None;
        }
        // A host must not read the results of a role by naming a task of another host.
        if !tables.keys().permits(task.agent.as_ref()?, proven) {
            return None;
        }
        // Only the leader is connected to the agents.
        if !self.scheduler.is_ready() {
            return None;
        }
        Some(task.job().role().to_owned())
    }

    /// Returns the source of a move and the call to it. A task can read only the instance that it moves.
    fn data_call(&self, task: &str, query: DataQuery) -> Option<(AgentId, TaskCall)> {
        let tables = self.scheduler.tables();
        let task = tables.task(&TaskId::new(task))?;
        let (key, runtime) = (task.job(), &task.config.runtime);
        let incoming = runtime.incoming()?;
        let call = DataCall {
            job: [key.role(), key.environment(), runtime.incoming_owner()?].map(str::to_owned),
            instance: task.instance,
            names: incoming.filled.clone(),
            query,
        };
        Some((incoming.source()?.clone(), TaskCall::Data(call)))
    }

    async fn locate(&self, link: &mut Link, call: &[u8], excluded: &[String]) -> io::Result<()> {
        let location = choose(self.survey(call, excluded).await);
        if location != Location::Nowhere {
            return link.send(&encode(&location)).await;
        }
        // `Nowhere` tells the host to run the step. Ask again under the lock, so that two hosts cannot both get it.
        let _choice = self.choice.lock().await;
        let location = choose(self.survey(call, excluded).await);
        link.send(&encode(&location)).await?;
        // The host closes the connection once it reports the step as running. Keep the lock until then.
        drop(rt::timeout(timeouts::BUILD_STATE, link.request()).await);
        Ok(())
    }

    async fn survey(&self, call: &[u8], excluded: &[String]) -> Vec<Answer> {
        let (view, tables) = (self.scheduler.view(), self.scheduler.tables());
        let agents: BTreeMap<_, _> = view.agents.iter().map(|it| (&it.agent, it)).collect();
        let mut calls = Vec::new();
        for host in tables.hosts() {
            let is_asked = match agents.get(&host.agent) {
                Some(agent) => {
                    let left = view.disconnects.get(&host.agent);
                    let may_return =
                        left.is_some_and(|at| clock::now().since(*at) < BUILD_HOST_GRACE);
                    (agent.connected || may_return)
                        && agent.profile.capabilities.has(Capability::Runtime)
                }
                // After a failover, a host that has the result may not have connected to this leader yet.
                None => clock::now() < view.reconnect_deadline,
            };
            if is_asked {
                let response =
                    (self.call)(host.agent.clone(), call.to_vec(), timeouts::BUILD_STATE);
                calls.push((
                    host.agent.to_string(),
                    host.host.clone(),
                    rt::spawn("build state", response),
                ));
            }
        }
        let mut answers = Vec::new();
        for (agent, host, response) in calls {
            let state = response.join().await.and_then(|it| decode(&it)).ok();
            // The asking host has given up on these agents, because they were silent or sent a damaged copy.
            let is_ignored =
                excluded.contains(&agent) && matches!(state, None | Some(StepState::Stored(_)));
            if !is_ignored {
                answers.push(Answer { agent, host, state });
            }
        }
        answers
    }
}

/// Of several results, the one with the most copies wins, and then the latest, so that all hosts converge on it.
fn choose(answers: Vec<Answer>) -> Location {
    let mut copies = BTreeMap::<_, Vec<_>>::new();
    let (mut running, mut failed, mut silent) = (None, None, Vec::new());
    for Answer { agent, host, state } in answers {
        match state {
            Some(StepState::Absent) => {}
            Some(StepState::Running) => running = Some(Location::Running { host }),
            Some(StepState::Failed(message)) => failed = Some(Location::Failed { host, message }),
            Some(StepState::Stored(result)) => {
                copies.entry(result).or_default().push((agent, host))
            }
            None => silent.push(agent),
        }
    }
    if let Some((result, mut holders)) = copies.into_iter().max_by_key(|(_, holders)| holders.len())
    {
        let (agent, host) = holders.swap_remove(0);
        return Location::Stored {
            agent,
            host,
            result,
        };
    }
    match running.or(failed) {
        Some(location) => location,
        None if silent.is_empty() => Location::Nowhere,
        None => Location::Unknown(silent),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_protocol::builds::StepResult;

    fn locate(states: &[Option<StepState>]) -> Location {
        let answer = |(at, state): (usize, &Option<StepState>)| Answer {
            agent: at.to_string(),
            host: at.to_string(),
            state: state.clone(),
        };
        choose(states.iter().enumerate().map(answer).collect())
    }

    #[test]
    fn step_runs_only_if_every_host_lacks_it() {
        let absent = || Some(StepState::Absent);
        assert_eq!(locate(&[absent(), absent()]), Location::Nowhere);
        assert_eq!(
            locate(&[absent(), None]),
            Location::Unknown(vec!["1".into()])
        );
        assert_eq!(
            locate(&[Some(StepState::Running), None]),
            Location::Running { host: "0".into() }
        );
    }

    #[test]
    fn most_copies_win_and_then_the_latest() {
        let winner = |times: &[i64]| {
            let stored = |at: &i64| {
                Some(StepState::Stored(StepResult {
                    started_ms: *at,
                    digest: at.to_string(),
                    manifest_bytes: 1,
                }))
            };
            match locate(&Vec::from_iter(times.iter().map(stored))) {
                Location::Stored { result, .. } => result.started_ms,
                other => panic!("{other:?}"),
            }
        };
        assert_eq!(
            [winner(&[1, 2]), winner(&[2, 1]), winner(&[1, 2, 1])],
            [2, 2, 1]
        );
    }
}
