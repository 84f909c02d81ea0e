//! Derives the route table from the committed tables and readiness.

use super::readiness::Readiness;
use crate::hosts::drain_overlap;
use crate::timers::Timer;
use crate::{Engine, timeouts};
use aurora_base::clock::{Now, Timestamp};
use aurora_model::{
    AgentId, Cause, ExposedPort, InstanceId, JobKey, ScheduleStatus, ScheduledTask, TaskConfig,
    UpdateAction, UpdateStatus,
};
use aurora_policy::update::{InjectedBug, resumed};
use aurora_protocol::routes::{Backend, BlockedPort, KeptPort, Peer, Route, RouteTable};
use aurora_storage::Tables;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The state that determines when the route table is rebuilt.
#[derive(Debug, Default)]
pub(crate) struct Routes {
    last: Option<Arc<RouteTable>>,
    is_stale: bool,
    /// The table version that `last` was built from, if it has a route that only an active update keeps alive.
    provisional: Option<u64>,
    /// Agents that delay the first table.
    expected: BTreeSet<AgentId>,
    /// Those that missed the first table and have not connected since.
    absent: BTreeSet<AgentId>,
}

impl Routes {
    pub(crate) fn invalidate(&mut self) {
        self.is_stale = true;
    }

    pub(crate) fn handle_table_change(&mut self, before: &Tables, after: &Tables) {
        self.is_stale |= !after.keys().is_unchanged_since(before.keys());
        self.is_stale |= after.agent_key() != before.agent_key();
        self.is_stale |= !after.keeps_same_ports(before);
    }

    pub(crate) fn stop_awaiting(&mut self, agent: &AgentId) {
        self.expected.remove(agent);
        self.is_stale |= self.absent.remove(agent);
    }

    pub(crate) fn stop_awaiting_all(&mut self) {
        self.absent.append(&mut self.expected);
    }
}

impl Engine {
    pub(crate) fn begin_routes(&mut self, now: Now) {
        let tables = Arc::clone(&self.committed);
        let mut lost = LostTasks::new(&tables);
        for task in tables.exposed_tasks() {
            let task = lost.before(task).unwrap_or(task);
            self.leader.routes.expected.extend(task.agent.clone());
        }
        if !self.leader.routes.expected.is_empty() {
            let at = now.mono + timeouts::FIRST_ROUTES_DELAY_MAX;
            self.leader.timers.set(at, Timer::FirstRoutes);
        }
    }

    /// Whether [`Engine::poll_routes`] would build a table.
    pub fn has_stale_routes(&self) -> bool {
        let routes = &self.leader.routes;
        if !self.is_leading() || self.is_restoring() || !routes.expected.is_empty() {
            return false;
        }
        if routes.last.is_none() {
            // If a blank log has replaced a lost one, the old tasks still run. An empty table would drop their routes.
            return !self.committed.is_blank() || self.context.kills_unknown;
        }
        let version = self.committed.version();
        routes.is_stale || routes.provisional.is_some_and(|built| built != version)
    }

    /// Returns the route table if it has changed, and the first one of a term. Backends have no address yet.
    ///
    /// It reflects all effects so far, so sending it before them removes a task before its kill order.
    pub fn poll_routes(&mut self) -> Option<Arc<RouteTable>> {
        if !self.has_stale_routes() {
            return None;
        }
        let mut by_port = task_routes(
            &self.committed,
            &self.leader.readiness,
            &self.leader.routes.absent,
        );
        let from_tasks = by_port.len();
        add_update_routes(&mut by_port, &self.committed);
        super::domains::assign_domains_to_owners(&mut by_port, &self.committed);
        self.add_links(&mut by_port);
        let closes_task_ports = self.context.options.closes_task_ports;
        let mut hosts = Vec::new();
        if closes_task_ports || !by_port.is_empty() {
            hosts = self.cluster_hosts();
        }
        if closes_task_ports {
            self.add_peers(&mut by_port);
            add_task_ports(&mut by_port, &self.committed);
        }
        self.leader.routes.is_stale = false;
        self.leader.routes.provisional =
            (by_port.len() > from_tasks).then(|| self.committed.version());
        let mut kept_ports = BTreeMap::new();
        for (job, exposed) in self.committed.kept_ports() {
            if !by_port.contains_key(&exposed.port) {
                let role = job.role().to_owned();
                let is_public = exposed.is_public;
                kept_ports.insert(exposed.port, KeptPort { role, is_public });
            }
        }
        let routes = by_port.into_values().collect();
        let table = Arc::new(RouteTable {
            routes,
            kept_ports,
            stops: super::stops::stop_modes(&self.committed),
            agent_key: self.committed.agent_key().map(str::to_owned),
            closes_task_ports,
            hosts,
        });
        let previous = self.leader.routes.last.replace(Arc::clone(&table));
        (previous.as_ref() != Some(&table)).then_some(table)
    }

    pub(crate) fn record_blocked_ports(&mut self, agent: AgentId, ports: Vec<BlockedPort>) {
        let (open, blocked): (Vec<_>, _) = ports.into_iter().partition(|it| it.is_open);
        let leader = &mut self.leader;
        for (all, ports) in [
            (&mut leader.open_ports, open),
            (&mut leader.blocked_ports, blocked),
        ] {
            if ports.is_empty() {
                all.remove(&agent);
            } else {
                all.insert(agent.clone(), ports);
            }
        }
    }

    fn add_links(&self, by_port: &mut BTreeMap<u16, Route>) {
        let routes = by_port.values_mut();
        for backend in routes.flat_map(|it| it.backends.iter_mut().chain(&mut it.linked)) {
            let host = self.leader.hosts.get(&backend.agent);
            backend.link_port = host.and_then(|it| it.profile.link_port);
            backend.is_agent_unknown = host.is_none();
        }
    }

    /// Includes those with a key or an exposed task, whose agents may not have connected to this leader.
    fn cluster_hosts(&self) -> Vec<Peer> {
        let tasks = self.committed.exposed_tasks();
        let placed = tasks.filter_map(|it| Some((it.agent.as_ref()?, &**it.host.as_ref()?)));
        let known = self.leader.hosts.iter().map(|it| (&it.agent, &*it.host));
        let keys = BTreeMap::from_iter(self.committed.keys().agents());
        let recorded = keys.iter().map(|(agent, it)| (*agent, it.host.as_str()));
        let mut hosts: BTreeMap<_, _> = recorded.chain(placed).chain(known).collect();
        hosts.retain(|agent, _| !self.is_retired(agent));
        let with_key = |(agent, host)| Peer {
            key: keys.get(&agent).map(|it| it.public.clone()),
            ..peer(agent, host)
        };
        hosts.into_iter().map(with_key).collect()
    }

    /// Admits the hosts that have no link port. If a port is its own target, it also admits the hosts of the job's
    /// instances, because the members of a database address each other that way.
    fn add_peers(&self, by_port: &mut BTreeMap<u16, Route>) {
        let hosts = self.leader.hosts.iter();
        let unlinked =
            hosts.filter(|it| it.profile.link_port.is_none() && !self.is_retired(&it.agent));
        let unlinked: Vec<_> = unlinked.map(|it| peer(&it.agent, &it.host)).collect();
        for task in self.committed.exposed_tasks() {
            let runtime = &task.config.runtime;
            let is_direct = |it: &&ExposedPort| runtime.bypasses_forwarder(it);
            for exposed in runtime.expose.iter().filter(is_direct) {
                if let (Some(route), Some(agent), Some(host)) =
                    (by_port.get_mut(&exposed.port), &task.agent, &task.host)
                {
                    route.peers.push(peer(agent, host));
                }
            }
        }
        for route in by_port.values_mut() {
            route.peers.extend_from_slice(&unlinked);
        }
    }
}

/// Omits a hidden target: no host reaches it, and another program may listen there.
fn add_task_ports(by_port: &mut BTreeMap<u16, Route>, tables: &Tables) {
    let mut lost = LostTasks::new(tables);
    for task in tables.exposed_tasks() {
        let task = lost.before(task).unwrap_or(task);
        let runtime = &task.config.runtime;
        if runtime.has_private_network() {
            continue;
        }
        for exposed in runtime.expose.iter().filter(|it| it.is_restricted()) {
            if !exposed.has_hidden_target()
                && let Some(route) = by_port.get_mut(&exposed.port)
                && let (Some(agent), Some(port)) = (&task.agent, task.ports.get(&exposed.name))
            {
                route.task_ports.push((agent.clone(), *port));
            }
        }
    }
}

fn peer(agent: &AgentId, host: &str) -> Peer {
    Peer {
        agent: agent.clone(),
        host: host.to_owned(),
        address: None,
        key: None,
    }
}

fn task_routes(
    tables: &Tables,
    readiness: &Readiness,
    absent: &BTreeSet<AgentId>,
) -> BTreeMap<u16, Route> {
    let switched = switched_jobs(tables);
    // An old task that was killed to make room for its unplaced replacement is secondary,
    // but stays in the table until it has stopped.
    let is_routed = |task: &&Arc<ScheduledTask>| {
        let successor = || tables.active_instance(task.job(), task.instance);
        !task.is_secondary
            || role(tables, task, &switched) != Role::Ordinary
            || task.status == ScheduleStatus::Killing
                && successor().is_some_and(|it| it.agent.is_none())
    };
    let tasks = tables.exposed_tasks().filter(is_routed);
    let mut tasks: Vec<_> = tasks.collect();
    // The first task of a port decides its job and settings: the newest one that is not being killed.
    tasks.sort_by_key(|task| {
        let created = task.events.first().map(|event| event.at);
        (task.status == ScheduleStatus::Killing, Reverse(created))
    });
    let mut by_port = BTreeMap::new();
    let mut lost = LostTasks::new(tables);
    let misses_agents = readiness.has_unreachable() || !absent.is_empty();
    for task in tasks {
        let predecessor = misses_agents.then(|| lost.before(task));
        let candidate = predecessor.flatten().unwrap_or(task);
        let is_moving =
            drain_overlap::watched_replacement(tables, task).is_some_and(|it| it.agent.is_some());
        for exposed in &task.config.runtime.expose {
            let route = route_of(&mut by_port, &task.config, exposed);
            if route.job == *task.job() {
                route.is_watched |= is_moving;
                // While a job changes to per-host, its old tasks still need the forwarders.
                route.is_host_local &= is_host_local(&task.config, exposed);
                match role(tables, task, &switched) {
                    Role::Fallback => add_fallback(route, task, exposed),
                    Role::Ordinary if yields_to_standby(tables, task, readiness, &switched) => {}
                    Role::Ordinary | Role::Preferred => {
                        add_backend(route, candidate, exposed, readiness, absent)
                    }
                }
            }
        }
    }
    by_port
}

/// How an update or a drain with `switch` changes the traffic of a running task.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Ordinary,
    /// It gets a connection only if no other task accepts it. Forwarders do that without a leader.
    Fallback,
    /// It is secondary, but the update is returning to its version, or a drain is watching it.
    Preferred,
}

/// Returns the jobs whose new version has all of its instances. Asking that for each task would be quadratic.
fn switched_jobs(tables: &Tables) -> BTreeSet<&JobKey> {
    let serving = tables.updates().active().filter(|it| tables.is_serving(it));
    serving.map(|record| &record.update().key.job).collect()
}

fn role(tables: &Tables, task: &ScheduledTask, switched: &BTreeSet<&JobKey>) -> Role {
    if task.status != ScheduleStatus::Running {
        return Role::Ordinary;
    }
    if let Some(new) = drain_overlap::watched_replacement(tables, task)
        && new.status == ScheduleStatus::Running
    {
        return if task.is_secondary {
            Role::Preferred
        } else {
            Role::Fallback
        };
    }
    let record = tables.updates().active_of(task.job());
    let Some(record) = record.filter(|it| it.update().settings.switch) else {
        return Role::Ordinary;
    };
    let (update, instance) = (record.update(), task.instance);
    let is_back = resumed(record.status()) == UpdateStatus::RollingBack;
    if record.is_standby(task) {
        return if is_back {
            Role::Preferred
        } else {
            Role::Fallback
        };
    }
    if task.is_secondary || !update.affects(instance) {
        return Role::Ordinary;
    }
    let is_fallback = if is_back {
        // In a rollback, a task of the rejected version becomes a fallback even if its standby is gone. Instances that
        // have passed their watch keep their traffic, which the others could not carry.
        update.initial_config(instance) != Some(&task.config)
            && !record.has_action(instance, UpdateAction::Updated)
    } else {
        // An instance that a switch removes stays until the others have passed their watch.
        update.desired_config(instance).is_none() && switched.contains(task.job())
    };
    if is_fallback {
        Role::Fallback
    } else {
        Role::Ordinary
    }
}

/// Whether a task fails a check while its standby does not. As two fallbacks, they would share the traffic.
fn yields_to_standby(
    tables: &Tables,
    task: &ScheduledTask,
    readiness: &Readiness,
    switched: &BTreeSet<&JobKey>,
) -> bool {
    let mut others = tables.secondary_tasks_of(task.job(), task.instance);
    readiness.fails_check(task)
        && others.any(|it| {
            role(tables, it, switched) == Role::Fallback
                && !readiness.fails_check(it)
                && !readiness.is_unreachable(it)
        })
}

/// Finds the tasks that were given up because their agent did not respond. They may still be running, and an instance
/// with data cannot start anywhere else.
struct LostTasks<'a> {
    tables: &'a Tables,
    /// The latest terminal task of each instance, for the jobs that were searched.
    latest: BTreeMap<&'a JobKey, BTreeMap<InstanceId, &'a Arc<ScheduledTask>>>,
}

impl<'a> LostTasks<'a> {
    fn new(tables: &'a Tables) -> Self {
        let latest = BTreeMap::new();
        Self { tables, latest }
    }

    /// Returns the lost predecessor of an unplaced task. A task that an update has added has no ancestor.
    fn before(&mut self, task: &'a ScheduledTask) -> Option<&'a ScheduledTask> {
        if task.agent.is_some() {
            return None;
        }
        let tables = self.tables;
        let ancestor = match &task.ancestor {
            Some(id) => Some(tables.task(id)?),
            None => None,
        };
        let previous = match ancestor {
            // A replacement that ended before it took over never had the route.
            Some(ancestor) if !ancestor.is_secondary => ancestor,
            _ if InjectedBug::DropRouteEarly.is_on() => return None,
            _ => {
                let ended = tables.job(task.job())?.ended();
                let ended = ended.filter_map(|(_, id)| tables.task(id));
                let latest = self.latest.entry(task.job());
                let latest = latest.or_insert_with(|| last_routed(ended));
                *latest.get(&task.instance)?
            }
        };
        let mut history = previous.events.iter().rev();
        let last = history
            .next()
            .filter(|it| it.status == ScheduleStatus::Lost)?;
        let was_silent = |status| {
            matches!(
                status,
                ScheduleStatus::Assigned | ScheduleStatus::Partitioned
            )
        };
        (last.cause == Some(Cause::Timeout) || was_silent(history.next()?.status))
            .then_some(&**previous)
    }
}

/// Returns the task that had the route last, for each instance. `ended` is ordered by the time of termination.
fn last_routed<'a>(
    ended: impl Iterator<Item = &'a Arc<ScheduledTask>>,
) -> BTreeMap<InstanceId, &'a Arc<ScheduledTask>> {
    let mut found = BTreeMap::<_, &Arc<ScheduledTask>>::new();
    for task in ended {
        let until = routed_until(task);
        let latest = found.get(&task.instance).and_then(|it| routed_until(it));
        if until.is_some() && until >= latest {
            found.insert(task.instance, task);
        }
    }
    found
}

/// Returns the last time at which a terminal task can have represented its instance.
fn routed_until(task: &ScheduledTask) -> Option<Timestamp> {
    if !task.is_secondary {
        return task.last_event_at();
    }
    // If its replacement does not fit beside it, an old task is killed and made secondary in one step. It had the route
    // until that kill.
    let mut events = task.events.iter();
    // A cancelled replacement that never ran had no route.
    events.find(|it| it.status == ScheduleStatus::Running)?;
    let kill = events.find(|it| it.status == ScheduleStatus::Killing)?;
    Some(kill.at)
}

/// Adds the routes of active updates. An update adds an instance's new task only after the old one has terminated, and
/// the route must span that gap.
fn add_update_routes(by_port: &mut BTreeMap<u16, Route>, tables: &Tables) {
    for record in tables.updates().active() {
        let update = record.update();
        let is_forward = record.status() != UpdateStatus::RollingBack;
        let desired = update.desired.iter().filter(|_| is_forward);
        for group in update.initial.iter().chain(desired) {
            for exposed in &group.config.runtime.expose {
                let route = route_of(by_port, &group.config, exposed);
                route.is_watched |= route.job == update.key.job && record.watches_traffic();
            }
        }
    }
}

fn route_of<'a>(
    by_port: &'a mut BTreeMap<u16, Route>,
    config: &TaskConfig,
    exposed: &ExposedPort,
) -> &'a mut Route {
    let route = by_port.entry(exposed.port).or_insert_with(|| Route {
        job: config.job.clone(),
        exposed: ExposedPort {
            // Backends carry their own ports, and the route has `is_http`.
            target: None,
            is_http: false,
            ..exposed.clone()
        },
        backends: Vec::new(),
        linked: Vec::new(),
        peers: Vec::new(),
        is_host_local: is_host_local(config, exposed),
        is_http: exposed.is_http,
        is_watched: false,
        domains: BTreeSet::new(),
        is_restricted: exposed.is_restricted(),
        task_ports: Vec::new(),
    });
    if route.job == config.job && config.runtime.domain_port() == Some(exposed.port) {
        route.domains.extend(config.runtime.domains.iter().cloned());
    }
    route
}

fn is_host_local(config: &TaskConfig, exposed: &ExposedPort) -> bool {
    config.runtime.is_per_host && exposed.target == Some(exposed.port)
}

fn add_backend(
    route: &mut Route,
    task: &ScheduledTask,
    exposed: &ExposedPort,
    readiness: &Readiness,
    absent: &BTreeSet<AgentId>,
) {
    use ScheduleStatus::{Draining, Killing, Lost, Partitioned, Preempting, Restarting, Running};
    // A task on an unreachable host may still serve, since no kill order has reached it. Keep it as a fallback if an
    // update killed it, but not if a user did.
    let may_serve = || {
        let mut events = task.events.iter();
        events.clone().any(|it| it.status == Running)
            && events.all(|it| it.status != Killing || it.cause == Some(Cause::Update))
    };
    let is_fallback = match task.status {
        Running => readiness.is_unreachable(task),
        Partitioned => may_serve(),
        Draining | Killing | Lost | Preempting | Restarting => {
            (readiness.is_unreachable(task) || task.agent.iter().any(|it| absent.contains(it)))
                && may_serve()
        }
        _ => false,
    };
    // List an unready running task as a fallback. Its host uses it if its failure is tolerated, or once it recovers,
    // even without a leader.
    let is_unready = !is_fallback && !readiness.can_serve(task);
    if is_unready && (task.status != Running || task.is_secondary) {
        return;
    }
    let Some(backend) = backend(task, exposed, is_fallback || is_unready) else {
        return;
    };
    if is_unready || task.config.runtime.has_private_network() {
        route.linked.push(backend);
    } else {
        route.backends.push(backend);
    }
}

fn add_fallback(route: &mut Route, task: &ScheduledTask, exposed: &ExposedPort) {
    let list = if task.config.runtime.has_private_network() {
        &mut route.linked
    } else {
        &mut route.backends
    };
    list.extend(backend(task, exposed, true));
}

fn backend(task: &ScheduledTask, exposed: &ExposedPort, is_fallback: bool) -> Option<Backend> {
    Some(Backend {
        task: task.id.clone(),
        agent: task.agent.clone()?,
        host: task.host.as_ref()?.to_string(),
        address: None,
        port: *task.ports.get(&exposed.name)?,
        is_fallback,
        uses_proxy_protocol: exposed.uses_proxy_protocol,
        link_port: None,
        is_agent_unknown: false,
    })
}
