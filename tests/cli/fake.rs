//! A fake scheduler that serves real HTTP on loopback.

use aurora_thrift::api::{
    AssignedTask, ConfigGroup, ConfigSummary, ConfigSummaryResult, GetJobStatusesResult,
    GetJobUpdateDetailsResult, GetJobUpdateDiffResult, GetJobUpdateSummariesResult,
    GetJobVersionsResult, GetJobsResult, GetPendingReasonResult, GetQuotaResult,
    GetTierConfigResult, InstanceTaskConfig, JobConfiguration, JobInstanceUpdateEvent, JobKey,
    JobStatus, JobUpdate, JobUpdateAction, JobUpdateDetails, JobUpdateInstructions, JobUpdateKey,
    JobUpdateRequest, JobUpdateState, JobUpdateStatus, JobUpdateSummary, PendingReason,
    PopulateJobResult, Range, Resource, ResourceAggregate, Response, ResponseCode, ResponseDetail,
    ResponseResult, ScheduleStatus, ScheduleStatusResult, ScheduledTask, StartJobUpdateResult,
    TaskConfig, TaskEvent, TaskQuery, TierConfig,
};
use aurora_thrift::message::{Protocol, decode_call, encode_reply};
use aurora_thrift::service::Request;
use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};

/// A fault injected in place of the next response.
#[derive(Clone, Debug)]
pub(crate) enum Fault {
    /// Respond with this HTTP status and no body.
    Http(String),
    /// Execute the call, then close the connection.
    CloseAfter,
    /// Respond with this code and message without executing the call.
    Code(ResponseCode, String),
}

/// The scheduler's tasks and injected faults.
#[derive(Default)]
pub(crate) struct State {
    pub tasks: Vec<ScheduledTask>,
    pub statuses: Vec<JobStatus>,
    pub versions: GetJobVersionsResult,
    /// Method names and request IDs of the calls received.
    pub calls: Vec<(String, Option<String>)>,
    /// The credentials of the last call.
    pub credentials: Option<String>,
    /// The jobs that were created.
    pub created: Vec<JobConfiguration>,
    /// Faults for upcoming calls, by method.
    pub faults: VecDeque<(&'static str, Fault)>,
    /// Whether killed tasks get stuck in KILLING.
    pub hangs_on_kill: bool,
    /// Whether running instances are replaced on each query.
    pub flapping: bool,
    /// Number of queries for which tasks stay PENDING.
    pub pending_queries: u32,
    /// Cron schedule of the jobs, if any.
    pub schedule: Option<String>,
    /// Response body of `/cron`.
    pub cron: Option<String>,
    /// Whether an instance is killed between the check of an update and its start.
    pub kills_before_update: bool,
    started: Option<JobUpdateInstructions>,
    /// Whether the scheduler advertises request ID deduplication.
    pub keeps_ids: bool,
    /// The value of `X-Aurora-Log-Initialized`.
    pub is_initialized: Option<bool>,
    done: Vec<(String, Response)>,
    elapsed_ms: i64,
}

/// The fake scheduler, stopped on drop.
pub(crate) struct Fake {
    pub address: SocketAddr,
    state: Arc<Mutex<State>>,
}

impl Fake {
    /// Starts listening.
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let state = Arc::new(Mutex::new(State {
            keeps_ids: true,
            ..State::default()
        }));
        let shared = Arc::clone(&state);
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let shared = Arc::clone(&shared);
                std::thread::spawn(move || serve(stream.unwrap(), &shared));
            }
        });
        Self { address, state }
    }

    /// Locks the state.
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Makes the next call of `method` fail.
    pub(crate) fn inject_fault(&self, method: &'static str, fault: Fault) {
        self.state().faults.push_back((method, fault));
    }

    /// Returns the method names of the calls so far.
    pub(crate) fn calls(&self) -> Vec<String> {
        self.state()
            .calls
            .iter()
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// Adds `count` running instances of a job.
    pub(crate) fn put(&self, role: &str, name: &str, count: i32) {
        let key = JobKey {
            role: Some(role.to_owned()),
            environment: Some("prod".to_owned()),
            name: Some(name.to_owned()),
        };
        let config = TaskConfig {
            job: Some(key),
            max_task_failures: 1,
            resources: vec![
                Resource::NumCpus(1.0),
                Resource::RamMb(128),
                Resource::DiskMb(64),
            ],
            ..TaskConfig::default()
        };
        let mut state = self.state();
        for instance in 0..count {
            state.add(&config, instance, ScheduleStatus::Running);
        }
    }
}

/// Serves the calls of one connection.
fn serve(stream: TcpStream, state: &Mutex<State>) {
    let mut reader = BufReader::new(stream.try_clone().unwrap());
    let mut stream = stream;
    while let Some((id, credentials, body)) = read_request(&mut reader) {
        if body.is_empty() {
            let page = state.lock().unwrap().cron.clone();
            let (status, page) = page.map_or(("404 Not Found", String::new()), |it| ("200 OK", it));
            let length = page.len();
            write!(
                stream,
                "HTTP/1.1 {status}\r\nContent-Length: {length}\r\n\r\n{page}"
            )
            .unwrap();
            continue;
        }
        let call = decode_call(Protocol::Binary, &body).unwrap();
        let request = call.request.unwrap();
        let mut state = state.lock().unwrap();
        state.calls.push((call.method.clone(), id.clone()));
        state.credentials = credentials;
        let spoiled = state
            .faults
            .front()
            .is_some_and(|(method, _)| *method == call.method);
        let fault = spoiled.then(|| state.faults.pop_front().unwrap().1);
        let response = match &fault {
            Some(Fault::Http(head)) => {
                write!(stream, "HTTP/1.1 {head}\r\nContent-Length: 0\r\n\r\n").unwrap();
                continue;
            }
            Some(Fault::Code(code, text)) => build_response(*code, text, None),
            Some(Fault::CloseAfter) | None => state.once(id, &request),
        };
        if matches!(fault, Some(Fault::CloseAfter)) {
            return;
        }
        let body = encode_reply(Protocol::Binary, &call.method, call.seqid, &response);
        let server = if state.keeps_ids {
            "Server: aurora\r\n"
        } else {
            ""
        };
        let log = state.is_initialized.map_or_else(String::new, |it| {
            format!("X-Aurora-Log-Initialized: {it}\r\n")
        });
        let head = format!(
            "HTTP/1.1 200 OK\r\n{server}{log}Content-Length: {}\r\n\r\n",
            body.len()
        );
        if stream
            .write_all(&[head.as_bytes(), &body].concat())
            .is_err()
        {
            return;
        }
    }
}

/// Returns the request ID, credentials and body, or `None` at EOF.
fn read_request(reader: &mut impl BufRead) -> Option<(Option<String>, Option<String>, Vec<u8>)> {
    let (mut id, mut credentials, mut length) = (None, None, 0);
    let mut line = String::new();
    loop {
        line.clear();
        if reader.read_line(&mut line).ok()? == 0 {
            return None;
        }
        let Some((name, value)) = line.trim_end().split_once(':') else {
            if line.trim_end().is_empty() {
                break;
            }
            let line = line.trim_end();
            let is_page = line.starts_with("GET /cron?job=");
            assert!(is_page || line == "POST /api HTTP/1.1", "{line}");
            continue;
        };
        let value = value.trim();
        match name.to_ascii_lowercase().as_str() {
            "x-aurora-request-id" => id = Some(value.to_owned()),
            "authorization" => credentials = Some(value.to_owned()),
            "content-length" => length = value.parse().unwrap(),
            "accept" if value == "application/json" => {}
            "content-type" | "accept" => assert_eq!(value, "application/vnd.apache.thrift.binary"),
            "user-agent" => assert!(value.starts_with("aurora/"), "{value}"),
            _ => {}
        }
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body).ok()?;
    Some((id, credentials, body))
}

fn build_response(code: ResponseCode, text: &str, result: Option<ResponseResult>) -> Response {
    let detail = |text: &str| ResponseDetail {
        message: Some(text.to_owned()),
    };
    Response {
        response_code: Some(code),
        result,
        details: Some(text)
            .filter(|t| !t.is_empty())
            .map(detail)
            .into_iter()
            .collect(),
        ..Response::default()
    }
}

fn ok(result: Option<ResponseResult>) -> Response {
    build_response(ResponseCode::Ok, "", result)
}

/// Returns the initial and desired state that an update records.
fn instructions(diff: &GetJobUpdateDiffResult) -> JobUpdateInstructions {
    let group = |group: &ConfigGroup| InstanceTaskConfig {
        task: group.config.clone(),
        instances: group.instances.clone(),
    };
    let replaced = diff.update.iter().chain(&diff.remove);
    let desired = diff.update.iter().chain(&diff.add);
    let instances = desired.flat_map(|group| group.instances.clone()).collect();
    JobUpdateInstructions {
        initial_state: replaced.map(group).collect(),
        desired_state: Some(InstanceTaskConfig {
            instances,
            ..InstanceTaskConfig::default()
        }),
        ..JobUpdateInstructions::default()
    }
}

impl State {
    fn add(&mut self, config: &TaskConfig, instance: i32, status: ScheduleStatus) {
        self.elapsed_ms += 1000;
        let event = |status, offset| TaskEvent {
            timestamp: 1_577_934_245_000 + self.elapsed_ms + offset,
            status: Some(status),
            ..TaskEvent::default()
        };
        let mut events = vec![event(ScheduleStatus::Pending, 0)];
        if status != ScheduleStatus::Pending {
            events.push(event(status, 500));
        }
        let placed = status != ScheduleStatus::Pending;
        self.tasks.push(ScheduledTask {
            assigned_task: Some(AssignedTask {
                task_id: Some(format!("task-{}", self.elapsed_ms)),
                slave_host: placed.then(|| "host1".to_owned()),
                task: Some(config.clone()),
                instance_id: instance,
                ..AssignedTask::default()
            }),
            status: Some(status),
            task_events: events,
            ..ScheduledTask::default()
        });
    }

    /// Executes a mutation once per request ID.
    fn once(&mut self, id: Option<String>, request: &Request) -> Response {
        let Some(id) = id else {
            return self.handle(request);
        };
        if let Some((_, response)) = self.done.iter().find(|(done, _)| *done == id) {
            return response.clone();
        }
        let response = self.handle(request);
        self.done.push((id, response.clone()));
        response
    }

    fn handle(&mut self, request: &Request) -> Response {
        match request {
            Request::GetTierConfigs(_) => ok(Some(tiers())),
            Request::GetTasksWithoutConfigs(args) => {
                let tasks = self.query_tasks(args.query.as_ref().unwrap());
                let result = ScheduleStatusResult { tasks };
                ok(Some(ResponseResult::ScheduleStatusResult(result)))
            }
            Request::GetJobs(args) => ok(Some(self.jobs(args.owner_role.as_deref()))),
            Request::GetJobStatuses(_) => ok(Some(self.job_statuses())),
            Request::GetProblems(_) => ok(None),
            Request::GetJobVersions(_) => ok(Some(ResponseResult::GetJobVersionsResult(
                self.versions.clone(),
            ))),
            Request::GetPendingReason(_) => ok(Some(self.reasons())),
            Request::GetJobUpdateSummaries(_) => {
                let update_summaries = vec![self.update()];
                let result = GetJobUpdateSummariesResult { update_summaries };
                ok(Some(ResponseResult::GetJobUpdateSummariesResult(result)))
            }
            Request::GetJobUpdateDetails(_) => self.details(),
            Request::GetQuota(_) => ok(Some(quota())),
            Request::PopulateJobConfig(args) => {
                let task_config = args.description.clone().unwrap().task_config;
                let result = PopulateJobResult {
                    task_config,
                    ..PopulateJobResult::default()
                };
                ok(Some(ResponseResult::PopulateJobResult(result)))
            }
            Request::GetConfigSummary(_) => ok(Some(self.summary())),
            Request::CreateJob(args) => self.create(args.description.as_ref().unwrap()),
            Request::KillTasks(args) => {
                self.kill(&args.instances);
                ok(None)
            }
            Request::RestartShards(args) => {
                for shard in &args.shard_ids {
                    self.replace(*shard);
                }
                ok(None)
            }
            Request::AddInstances(args) => {
                self.add_instances(args.count);
                ok(None)
            }
            Request::AbortJobUpdate(_)
            | Request::DescheduleCronJob(_)
            | Request::PauseJobUpdate(_)
            | Request::ResumeJobUpdate(_)
            | Request::RollbackJobUpdate(_)
            | Request::StartCronJob(_) => ok(None),
            Request::GetJobUpdateDiff(args) => {
                let diff = self.diff(args.request.as_ref().unwrap());
                ok(Some(ResponseResult::GetJobUpdateDiffResult(diff)))
            }
            Request::StartJobUpdate(args) => {
                if self.kills_before_update {
                    self.tasks.pop();
                }
                let diff = self.diff(args.request.as_ref().unwrap());
                self.started = Some(instructions(&diff));
                let result = StartJobUpdateResult {
                    key: self.update().key,
                    ..StartJobUpdateResult::default()
                };
                ok(Some(ResponseResult::StartJobUpdateResult(result)))
            }
            Request::ListHosts(_) => build_response(ResponseCode::AuthFailed, "log in", None),
            other => panic!("unexpected call: {}", other.name()),
        }
    }

    fn details(&self) -> Response {
        let update = JobUpdate {
            summary: Some(self.update()),
            instructions: self.started.clone(),
        };
        let event = JobInstanceUpdateEvent {
            instance_id: 1,
            action: Some(JobUpdateAction::InstanceUpdating),
            message: Some("Waiting for a host: Insufficient: cpu".to_owned()),
            ..JobInstanceUpdateEvent::default()
        };
        let details = JobUpdateDetails {
            update: Some(update),
            instance_events: vec![event],
            ..JobUpdateDetails::default()
        };
        let details_list = vec![details];
        let result = GetJobUpdateDetailsResult {
            details_list,
            ..GetJobUpdateDetailsResult::default()
        };
        ok(Some(ResponseResult::GetJobUpdateDetailsResult(result)))
    }

    /// Computes the diff of an update.
    fn diff(&self, request: &JobUpdateRequest) -> GetJobUpdateDiffResult {
        let ResponseResult::ConfigSummaryResult(running) = self.summary() else {
            panic!("a summary");
        };
        let mut diff = GetJobUpdateDiffResult::default();
        let mut next = 0;
        for group in running.summary.unwrap().groups {
            let same = group.config.as_ref().unwrap().executor_config
                == request.task_config.as_ref().unwrap().executor_config;
            next = next.max(group.instances[0].last + 1);
            if group.instances[0].first >= request.instance_count {
                diff.remove.push(group);
            } else if same {
                diff.unchanged.push(group);
            } else if let Some(last) = diff
                .update
                .last_mut()
                .filter(|it| it.config == group.config)
            {
                last.instances.extend(group.instances);
            } else {
                diff.update.push(group);
            }
        }
        if next < request.instance_count {
            diff.add.push(ConfigGroup {
                config: request.task_config.clone(),
                instances: vec![Range {
                    first: next,
                    last: request.instance_count - 1,
                }],
            });
        }
        diff
    }

    fn reasons(&self) -> ResponseResult {
        let waits = |task: &&ScheduledTask| task.status == Some(ScheduleStatus::Pending);
        let reason = |task: &ScheduledTask| PendingReason {
            task_id: task.assigned_task.clone().unwrap().task_id,
            reason: Some("Insufficient: cpu".to_owned()),
            ..PendingReason::default()
        };
        let reasons = self.tasks.iter().filter(waits).map(reason).collect();
        ResponseResult::GetPendingReasonResult(GetPendingReasonResult { reasons })
    }

    /// Returns the update, which is active while tasks are pending.
    fn update(&self) -> JobUpdateSummary {
        let task = self.tasks[0].assigned_task.clone().unwrap().task.unwrap();
        let status = match self.pending_queries {
            0 => JobUpdateStatus::RolledForward,
            _ => JobUpdateStatus::RollingForward,
        };
        JobUpdateSummary {
            key: Some(JobUpdateKey {
                job: task.job,
                id: Some("u1".to_owned()),
            }),
            state: Some(JobUpdateState {
                status: Some(status),
                ..JobUpdateState::default()
            }),
            ..JobUpdateSummary::default()
        }
    }

    fn create(&mut self, job: &JobConfiguration) -> Response {
        if !self.tasks.is_empty() {
            return build_response(
                ResponseCode::InvalidRequest,
                "Job www/prod/hello already exists",
                None,
            );
        }
        self.created.push(job.clone());
        for instance in 0..job.instance_count {
            self.add(
                job.task_config.as_ref().unwrap(),
                instance,
                ScheduleStatus::Pending,
            );
        }
        build_response(
            ResponseCode::Ok,
            "2 new tasks pending for job www/prod/hello",
            None,
        )
    }

    /// Returns the matching tasks. Pending tasks start running on the next query.
    fn query_tasks(&mut self, query: &TaskQuery) -> Vec<ScheduledTask> {
        let wanted = |task: &ScheduledTask| {
            let assigned = task.assigned_task.as_ref().unwrap();
            let key = assigned.task.as_ref().unwrap().job.as_ref().unwrap();
            query.job_keys.contains(key)
                && (query.statuses.is_empty() || query.statuses.contains(&task.status.unwrap()))
                && (query.instance_ids.is_empty()
                    || query.instance_ids.contains(&assigned.instance_id))
        };
        let found: Vec<_> = self.tasks.iter().filter(|t| wanted(t)).cloned().collect();
        let places = self.pending_queries == 0;
        self.pending_queries = self.pending_queries.saturating_sub(1);
        for task in &mut self.tasks {
            if places && task.status == Some(ScheduleStatus::Pending) {
                task.status = Some(ScheduleStatus::Running);
            }
        }
        if self.flapping {
            for task in &found {
                self.replace(task.assigned_task.as_ref().unwrap().instance_id);
            }
        }
        found
    }

    fn job_statuses(&self) -> ResponseResult {
        ResponseResult::GetJobStatusesResult(GetJobStatusesResult {
            statuses: self.statuses.clone(),
            ..GetJobStatusesResult::default()
        })
    }

    fn add_instances(&mut self, count: i32) {
        let config = self.tasks[0].assigned_task.clone().unwrap().task.unwrap();
        let first = i32::try_from(self.tasks.len()).unwrap();
        for instance in first..first + count {
            self.add(&config, instance, ScheduleStatus::Pending);
        }
    }

    fn kill(&mut self, instances: &[i32]) {
        let end = if self.hangs_on_kill {
            ScheduleStatus::Killing
        } else {
            ScheduleStatus::Killed
        };
        for task in &mut self.tasks {
            let instance = task.assigned_task.as_ref().unwrap().instance_id;
            if instances.is_empty() || instances.contains(&instance) {
                task.status = Some(end);
            }
        }
    }

    /// Replaces the running task of an instance with a new one.
    fn replace(&mut self, instance: i32) {
        let here = |t: &&mut ScheduledTask| {
            t.assigned_task.as_ref().unwrap().instance_id == instance
                && t.status == Some(ScheduleStatus::Running)
        };
        if let Some(task) = self.tasks.iter_mut().find(here) {
            task.status = Some(ScheduleStatus::Finished);
            let config = task.assigned_task.clone().unwrap().task.unwrap();
            self.add(&config, instance, ScheduleStatus::Running);
        }
    }

    fn jobs(&self, role: Option<&str>) -> ResponseResult {
        let key = |t: &ScheduledTask| t.assigned_task.clone().unwrap().task.unwrap().job.unwrap();
        let mut keys: Vec<JobKey> = self.tasks.iter().map(key).collect();
        keys.dedup();
        let mine = |key: &JobKey| role.is_none() || key.role.as_deref() == role;
        let config = |key| JobConfiguration {
            key: Some(key),
            cron_schedule: self.schedule.clone(),
            ..JobConfiguration::default()
        };
        let configs = keys.into_iter().filter(mine).map(config).collect();
        ResponseResult::GetJobsResult(GetJobsResult { configs })
    }

    fn summary(&self) -> ResponseResult {
        let group = |task: &ScheduledTask| {
            let assigned = task.assigned_task.clone().unwrap();
            ConfigGroup {
                config: assigned.task,
                instances: vec![Range {
                    first: assigned.instance_id,
                    last: assigned.instance_id,
                }],
            }
        };
        let summary = ConfigSummary {
            key: None,
            groups: self.tasks.iter().map(group).collect(),
        };
        ResponseResult::ConfigSummaryResult(ConfigSummaryResult {
            summary: Some(summary),
        })
    }
}

fn tiers() -> ResponseResult {
    let tier = |name: &str, preemptible: bool| TierConfig {
        name: Some(name.to_owned()),
        settings: [
            ("preemptible".to_owned(), preemptible.to_string()),
            ("revocable".to_owned(), "false".to_owned()),
        ]
        .into(),
    };
    ResponseResult::GetTierConfigResult(GetTierConfigResult {
        uses_mesos: Some(false),
        default_tier_name: Some("preemptible".to_owned()),
        tiers: vec![tier("preferred", false), tier("preemptible", true)],
    })
}

fn quota() -> ResponseResult {
    let resources = vec![
        Resource::NumCpus(1.5),
        Resource::RamMb(2048),
        Resource::DiskMb(4096),
    ];
    ResponseResult::GetQuotaResult(GetQuotaResult {
        quota: Some(ResourceAggregate { resources }),
        ..GetQuotaResult::default()
    })
}
