//! `/tasks`: task calls, relayed to the agents that run the tasks.
//!
//! Clients can reach this port but not the agents, so the scheduler relays their calls over the connections that the
//! agents maintain. The scheduler loop is not involved: tasks are looked up in the committed tables, and responses are
//! passed through.

use super::access;
use super::extensions::{self, Repeatable};
use super::response::plain;
use super::response::with_body;
use super::state::{App, Shared};
use crate::timeouts;
use aurora_access::{Caller, Entry, Requirement};
use aurora_base::share::{Permit, Pool, ROOT};
use aurora_base::sync::Mutex;
use aurora_model::{AgentId, InstanceId, JobKey, TaskId};
use aurora_net::http1::SMALL_BODY_BYTES;
use aurora_net::rt;
use aurora_protocol::task_calls::{
    CommandCall, LOG_BYTES_MAX, LogQuery, LogState, TaskCall, TaskLog, TaskPosition, TaskResponse,
    WAIT_MS_MAX, Work,
};
use futures_lite::FutureExt;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tide::{Request, Response};

/// Maximum number of log bytes requested from all hosts together.
const ALL_LOGS_BYTES_MAX: u32 = 4 << 20;
/// Minimum number of log bytes requested from each host.
const LOGS_BYTES_MIN: u32 = 4 << 10;
/// Number of pending calls per agent before shares apply. An agent accepts twice as many.
const CALLS_COMMON: usize = 256;

/// The pending calls of each agent.
#[derive(Debug, Default)]
pub struct CallPools(Mutex<BTreeMap<AgentId, Arc<Pool>>>);

impl CallPools {
    pub fn take(&self, agent: &AgentId, role: &str) -> Result<Permit, aurora_base::share::Full> {
        let mut pools = self.0.lock();
        if !pools.contains_key(agent) {
            pools.retain(|_, it| Arc::strong_count(it) > 1);
        }
        let pool = pools.entry(agent.clone());
        pool.or_insert_with(|| Pool::new(CALLS_COMMON)).take(role)
    }
}

pub async fn call(request: Request<Shared>) -> tide::Result {
    let incoming = extensions::incoming(&request);
    // Authorization needs the decoded tasks, but every call needs `Internals`. Check that before decoding a large body.
    if incoming.body.len() > SMALL_BODY_BYTES
        && let Err(rejected) = access::require(&request, Requirement::Internals, |_| {}).await
    {
        return Ok(rejected);
    }
    let call = match TaskCall::decode_untrusted(&incoming.body) {
        Ok(Some(call)) => call,
        Ok(None) => {
            let reason = "the call has too many tasks, logs or arguments, or too long a process name; select fewer\n";
            return Ok(plain(413, reason));
        }
        Err(unknown) => return Ok(plain(400, format!("the scheduler received {unknown}\n"))),
    };
    let is_read = matches!(call, TaskCall::Logs(_));
    let is_long_poll = is_long_poll(&call);
    let abandoned = async {
        if !is_long_poll {
            std::future::pending::<()>().await;
        }
        let is_authenticated = access::caller(&request).is_authenticated();
        incoming.disconnect.wait_as(is_authenticated).await;
        // If the poll was evicted to free memory, its client is still connected. Both responses make it poll again.
        Ok(if is_read {
            TaskResponse::Logs(Vec::new())
        } else {
            TaskResponse::Unreachable("the scheduler stopped waiting for the command".to_owned())
        })
    };
    let forwarded = authorize_and_forward(&request, call);
    let response = match futures_lite::future::or(forwarded, abandoned).await {
        Ok(response) => response,
        Err(rejected) => return Ok(rejected),
    };
    let mut response = with_body(200, "application/octet-stream", response.encode());
    response.insert_ext(Repeatable(is_read));
    Ok(response)
}

async fn authorize_and_forward(
    request: &Request<Shared>,
    call: TaskCall,
) -> Result<TaskResponse, Response> {
    let app = request.state();
    Ok(match call {
        TaskCall::Logs(query) => {
            let locations = query.tasks.iter().filter_map(|it| find(app, &it.task).ok());
            let jobs: BTreeSet<JobKey> = locations.map(|location| location.job).collect();
            for job in &jobs {
                access::require(request, Requirement::Output(job), |_| {}).await?;
            }
            TaskResponse::Logs(logs(app, query, &access::caller(request)).await)
        }
        TaskCall::Command(call) => match find(app, &call.task) {
            Ok(location) => {
                authorize_command(request, &location, &call).await?;
                command(app, &access::caller(request), location, call).await
            }
            Err(reason) => TaskResponse::Rejected(reason),
        },
        TaskCall::Build(_)
        | TaskCall::Data(_)
        | TaskCall::Inspect(_)
        | TaskCall::Observe(_)
        | TaskCall::RootCommand(_) => {
            return Err(plain(400, "this call is reserved for schedulers\n"));
        }
    })
}

/// Authorizes a step of an exec or copy, and records the first step in the audit log.
async fn authorize_command(
    request: &Request<Shared>,
    location: &TaskLocation,
    call: &CommandCall,
) -> Result<(), Response> {
    let job = &location.job;
    let [exec, copy] = ["taskExec", "taskCopy"].map(|method| Requirement::Job { method, job });
    let (need, action, program, path) = match &call.work {
        Work::Pack(path) => (copy, "copy from", None, Some(path)),
        Work::Unpack(path) => (copy, "copy to", None, Some(path)),
        Work::Run(words) => (
            exec,
            "exec in",
            Some(words.first().map_or("(shell)", String::as_str)),
            None,
        ),
        // Only the client that started the command knows its id, so either permission suffices.
        Work::Continue | Work::KeepAlive | Work::Close => {
            let caller = access::caller(request);
            let allows = |need| request.state().config.access.allow(&caller, need);
            // Raced first: a permission from the security file must not wait for a realm program.
            if allows(exec).or(allows(copy)).await.is_ok()
                || allows(copy).await.is_ok()
                || allows(exec).await.is_ok()
            {
                return Ok(());
            }
            (exec, "continue in", None, None)
        }
    };
    let describe = |entry: &mut Entry| {
        entry.instance = Some(location.instance);
        entry.program = program.map(str::to_owned);
        entry.path = path.cloned();
        entry.subject = format!("{action} {}", call.task);
    };
    access::require(request, need, describe).await
}

/// Reads the logs of tasks from all their hosts.
async fn logs(app: &Shared, query: LogQuery, caller: &Caller) -> Vec<TaskLog> {
    let mut found = Vec::new();
    let mut by_agent: BTreeMap<AgentId, Vec<TaskPosition>> = BTreeMap::new();
    for task in &query.tasks {
        match find(app, &task.task) {
            Ok(location) => by_agent
                .entry(location.agent)
                .or_default()
                .push(task.clone()),
            Err(reason) => found.push(TaskLog::without_parts(
                &task.task,
                LogState::Missing(reason),
            )),
        }
    }
    let count = u32::try_from(by_agent.len()).unwrap_or(u32::MAX).max(1);
    let share = (ALL_LOGS_BYTES_MAX / count).clamp(LOGS_BYTES_MIN, LOG_BYTES_MAX);
    let (sender, responses) = async_channel::bounded(count as usize);
    let mut fetches = Vec::new();
    for (agent, tasks) in by_agent {
        let query = LogQuery {
            tasks,
            process: query.process.clone(),
            bytes_max: query.bytes_max.min(share),
            ..query
        };
        let (app, sender) = (Arc::clone(app), sender.clone());
        let caller = caller.clone();
        // These fibers are dropped with this call, which cancels any that are still running.
        fetches.push(rt::spawn("task call", async move {
            let logs = fetch_logs(&app, agent, query, &caller).await;
            drop(sender.send(logs).await);
        }));
    }
    drop(sender);
    let limit = limit(query.wait_ms);
    let mut left = if found.is_empty() {
        limit
    } else {
        timeouts::LOG_BATCH_WINDOW
    };
    while let Ok(Ok(logs)) = rt::timeout(left, responses.recv()).await {
        // An idle host must not delay the output of another. Calls that do not long-poll wait for all hosts.
        if query.wait_ms > 0 && logs.iter().any(TaskLog::has_update) {
            left = timeouts::LOG_BATCH_WINDOW;
        }
        found.extend(logs);
    }
    found
}

/// Whether the call only waits for output, so that cancelling it loses nothing.
fn is_long_poll(call: &TaskCall) -> bool {
    match call {
        TaskCall::Logs(query) => query.wait_ms > 0,
        TaskCall::Command(call) => {
            call.wait_ms > 0
                && matches!(call.work, Work::Continue | Work::KeepAlive)
                && call.input.is_none()
                && call.signal.is_none()
        }
        TaskCall::Build(_)
        | TaskCall::Data(_)
        | TaskCall::Inspect(_)
        | TaskCall::Observe(_)
        | TaskCall::RootCommand(_) => false,
    }
}

fn limit(wait_ms: u32) -> Duration {
    timeouts::AGENT_RESPONSE + Duration::from_millis(wait_ms.min(WAIT_MS_MAX).into())
}

/// The agent, job and instance of a task.
struct TaskLocation {
    agent: AgentId,
    job: JobKey,
    instance: InstanceId,
    is_active: bool,
}

fn find(app: &App, task: &str) -> Result<TaskLocation, String> {
    let tables = app.config.source.tables();
    let task = tables.task(&TaskId::new(task));
    let task = task.ok_or("it is no longer known to the scheduler")?;
    let agent = task.agent.clone();
    Ok(TaskLocation {
        agent: agent.ok_or("it was never assigned to a host")?,
        job: tables.owning_job(task.job()).clone(),
        instance: task.instance,
        is_active: task.status.is_active(),
    })
}

async fn fetch_logs(app: &App, agent: AgentId, query: LogQuery, caller: &Caller) -> Vec<TaskLog> {
    let tasks: Vec<String> = query.tasks.iter().map(|it| it.task.clone()).collect();
    let limit = limit(query.wait_ms);
    let reason = match call_agent(app, agent, &TaskCall::Logs(query), limit, caller).await {
        TaskResponse::Logs(mut logs) => {
            for log in &mut logs {
                if log.state == LogState::Absent {
                    log.state = absent(app, &log.task);
                }
            }
            return logs;
        }
        TaskResponse::Unreachable(reason) | TaskResponse::Rejected(reason) => reason,
        TaskResponse::Command(_)
        | TaskResponse::FoundV2(_)
        | TaskResponse::Found(_)
        | TaskResponse::Inspected(_)
        | TaskResponse::Observed(_) => "its agent sent an unexpected response".to_owned(),
    };
    let away = |task: &String| TaskLog::without_parts(task, LogState::Unreachable(reason.clone()));
    tasks.iter().map(away).collect()
}

/// Returns the log state of a task that its agent does not have. The launch order may still be in flight.
fn absent(app: &App, task: &str) -> LogState {
    if find(app, task).is_ok_and(|location| location.is_active) {
        LogState::Open
    } else {
        LogState::Missing(
            "its sandbox has been removed; hosts evict output by age and size".to_owned(),
        )
    }
}

/// Relays one step of a command to the agent.
async fn command(
    app: &App,
    caller: &Caller,
    location: TaskLocation,
    call: CommandCall,
) -> TaskResponse {
    if call.work.is_start() {
        // The sandbox outlives the task, so its files remain readable.
        if !location.is_active && !matches!(call.work, Work::Pack(_)) {
            return TaskResponse::Rejected("it has terminated".to_owned());
        }
        let what = describe(&call.work);
        log::info!(
            "task {} of {}: {what}, by {}",
            call.task,
            location.job,
            caller.name()
        );
    }
    let (agent, limit, is_root) = (location.agent, limit(call.wait_ms), caller.is_root());
    let retry = (is_root && call.work.is_start()).then(|| TaskCall::RootCommand(call.clone()));
    let response = call_agent(app, agent.clone(), &TaskCall::Command(call), limit, caller).await;
    // If root's command is rejected, retry within root's share of the host's limits. Until then, that share stays
    // free.
    let (TaskResponse::Rejected(_), Some(retry)) = (&response, retry) else {
        return response;
    };
    match call_agent(app, agent, &retry, limit, caller).await {
        TaskResponse::Rejected(_) => response,
        retried => retried,
    }
}

/// Describes a command for the log.
fn describe(work: &Work) -> String {
    match work {
        Work::Continue | Work::KeepAlive | Work::Close => "continue".to_owned(),
        Work::Pack(path) => format!("copy {path:?} from the task"),
        // The arguments may contain secrets.
        Work::Run(command) => match command.first() {
            Some(program) => format!("run {program:?}"),
            None => "run a shell".to_owned(),
        },
        Work::Unpack(path) => format!("copy {path:?} to the task"),
    }
}

/// Sends a call, which counts toward the share of the caller, or else of its task's role.
pub async fn call_agent(
    app: &App,
    agent: AgentId,
    call: &TaskCall,
    limit: Duration,
    caller: &Caller,
) -> TaskResponse {
    let task = match call {
        TaskCall::Logs(query) => query.tasks.first().map_or("", |it| &it.task),
        TaskCall::Command(call) | TaskCall::RootCommand(call) => &call.task,
        TaskCall::Observe(call) => &call.task,
        TaskCall::Build(_) | TaskCall::Data(_) | TaskCall::Inspect(_) => "",
    };
    let location = find(app, task);
    let role = location.as_ref().map_or("(unknown)", |it| it.job.role());
    // The prefixes keep anonymous readers of a role from using up the share of the user with the same name.
    let owner = if caller.is_root() {
        ROOT.to_owned()
    } else if caller.is_authenticated() {
        format!("user {}", caller.name())
    } else {
        format!("role {role}")
    };
    let _permit = match app.calls.take(&agent, &owner) {
        Ok(permit) => permit,
        Err(full) => {
            let reason = full.explain(&owner, "followed logs and other calls to its host");
            return TaskResponse::Unreachable(reason);
        }
    };
    let response = app.config.tasks.call(agent, call.encode(), limit).await;
    let response = response.map(|bytes| TaskResponse::decode(&bytes));
    match response {
        Ok(Ok(response)) => response,
        Ok(Err(unknown)) => TaskResponse::Rejected(format!("its agent sent {unknown}")),
        Err(reason) => TaskResponse::Unreachable(reason.to_string()),
    }
}
