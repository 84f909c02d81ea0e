//! `aurora task logs`: merges the output of a job's instances into one stream.
//!
//! The client tracks its position in each log and resumes from there, so nothing is lost or duplicated when a
//! scheduler, an agent or the network fails. When an instance is restarted or moved, the new task's log follows the end
//! of the old one's.

use super::history;
use crate::args::{Lines, Since, TaskLogs};
use crate::context::Context;
use crate::exit::{CommandError, Exit, Outcome};
use crate::key::InstanceSpec;
use crate::render::logs::{Format, Names, Printer};
use crate::render::name_instances;
use crate::session::{Session, instance_of, task_query};
use crate::task::{config_of, host_of, id_of, is_active};
use crate::temporary::{self, TemporaryTask};
use crate::timeouts;
use aurora_base::clock::Instant;
use aurora_model::job_data::JobData;
use aurora_protocol::log_details::LogOptions;
use aurora_protocol::task_calls::{
    LOG_BYTES_MAX, LogPosition, LogQuery, LogStart, LogState, Output, TaskCall, TaskLog,
    TaskPosition, TaskResponse,
};
use aurora_thrift::api::{ScheduledTask, TaskQuery};
use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal;

/// Number of lines of each log that `--follow` starts with.
const LINES_BEFORE: u32 = 10;
/// Ratio of idle time to polling time, which bounds the cost of polling for new tasks.
const POLL_COST_FACTOR: u32 = 20;
/// Size below which a response counts as small.
const SMALL_BYTES: usize = 32 << 10;
/// Explanation for missing timestamps with `--timestamps`.
const NO_TIMES: &str = "some lines have no timestamp: the task's executor does not record times, or the log's \
                        index was removed";
const RETENTION: &str = "by default, a job's tasks are kept for 7 days, and at most 100 of them";

/// Shows the logs of a job.
pub(crate) fn logs(session: &mut Session<'_, '_>, args: &TaskLogs) -> Outcome {
    let spec = args.key.resolve(session)?;
    let mut reader = Reader::begin(session, args, &spec)?;
    while reader.advance(session)? {}
    reader.printer.finish(None);
    reader.printer.flush(session.ctx);
    reader.report_missing(session.ctx);
    Ok(if reader.is_incomplete {
        Exit::CommandFailure
    } else {
        Exit::Ok
    })
}

/// A task whose logs are read.
struct FollowedTask {
    instance: u32,
    host: String,
    from: TaskPosition,
    is_over: bool,
    /// Terminal state and message of the task.
    end: Option<String>,
    /// Whether the terminal state has been reported.
    is_reported: bool,
    /// Time since which the host has been unreachable, and time of the next retry.
    unreachable: Option<(Instant, Instant)>,
    /// The round in which the task was last read.
    round: u64,
}

struct Reader<'a> {
    args: &'a TaskLogs,
    spec: &'a InstanceSpec,
    /// Keyed by creation time and ID, which orders the tasks of an instance chronologically.
    tasks: BTreeMap<(i64, String), FollowedTask>,
    /// IDs of all tasks seen so far, including those whose logs were not requested.
    seen: BTreeSet<String>,
    since_ms: Option<i64>,
    is_active: bool,
    /// Time of the next poll for tasks.
    next_poll: Instant,
    quiet_since: Option<Instant>,
    has_new_output: bool,
    round: u64,
    is_incomplete: bool,
    has_reported_missing_times: bool,
    /// Instances and hosts without a log, grouped by reason so that they are reported together.
    missing: BTreeMap<String, Vec<(u32, String)>>,
    printer: Printer,
}

impl<'a> Reader<'a> {
    fn begin(
        session: &mut Session<'_, '_>,
        args: &'a TaskLogs,
        spec: &'a InstanceSpec,
    ) -> Outcome<Self> {
        let InstanceSpec { key, instances } = spec;
        let (tasks, mut others) = match instances {
            Some(wanted) => (session.tasks(key, &[], Some(wanted))?, Vec::new()),
            None => session.tasks_and_temporary(key, &[])?,
        };
        // List ended builds and runs only for a job without tasks, where a failed build may be the reason.
        if !tasks.is_empty() {
            others.retain(TemporaryTask::is_active);
        }
        if let Some(hint) = temporary::listing(&others, session.ctx.time().wall()) {
            hint.iter().for_each(|line| session.ctx.print_error(line));
        }
        let since_ms = args.since.map(|since| instant_of(since, session.ctx));
        let names = if args.no_names {
            Names::default()
        } else {
            names(session, args, spec, &tasks)?
        };
        let allows_color = crate::tty::allows_color();
        let is_dim = session.ctx.settings.interactive && allows_color;
        let is_terminal = std::io::stdout().is_terminal();
        let format = Format {
            names,
            is_json: session.ctx.json,
            is_terminal,
            is_colored: is_terminal && allows_color,
            shows_times: args.timestamps,
        };
        let instance_ids: BTreeSet<u32> = tasks.iter().filter_map(instance_of).collect();
        let mut reader = Self {
            args,
            spec,
            tasks: BTreeMap::new(),
            seen: BTreeSet::new(),
            since_ms: since_ms.transpose()?,
            is_active: false,
            next_poll: session.ctx.time().now() + timeouts::LOG_POLL_INTERVAL,
            quiet_since: None,
            has_new_output: true,
            round: 0,
            is_incomplete: false,
            has_reported_missing_times: false,
            missing: BTreeMap::new(),
            printer: Printer::new(format, instance_ids.len(), is_dim),
        };
        reader.note_tasks(&tasks);
        reader.keep_wanted(&tasks);
        if reader.tasks.is_empty() && !(args.follow && reader.is_active) {
            return Err(no_logs(session, spec, &tasks));
        }
        if args.history
            && let Some(gaps) = history::gaps(session, key, &tasks)
        {
            reader
                .printer
                .note(session.ctx, &format!("{gaps}; {RETENTION}"));
        }
        reader.report_waiting(session.ctx, &tasks);
        Ok(reader)
    }

    /// Polls for new and terminated tasks.
    fn poll_tasks(&mut self, session: &mut Session<'_, '_>) -> Outcome<()> {
        let time = session.ctx.time();
        let began = time.now();
        let InstanceSpec { key, instances } = self.spec;
        let tasks = session.tasks(key, &[], instances.as_ref())?;
        self.note_tasks(&tasks);
        let now = time.now();
        self.next_poll =
            now + (now.since(began) * POLL_COST_FACTOR).max(timeouts::LOG_POLL_INTERVAL);
        self.report_terminated(session.ctx);
        Ok(())
    }

    fn note_tasks(&mut self, tasks: &[ScheduledTask]) {
        self.is_active = tasks.iter().any(is_active);
        for task in tasks {
            let Some((name, followed)) = followed(task) else {
                continue;
            };
            if self.seen.insert(name.1.clone()) {
                self.tasks.insert(name, followed);
            } else if let Some(known) = self.tasks.get_mut(&name) {
                known.end = followed.end;
            }
        }
    }

    /// Keeps only the requested tasks of the initial set, and sets their start positions.
    fn keep_wanted(&mut self, tasks: &[ScheduledTask]) {
        // After a failed update with `overlap`, the active task is not the newest.
        let active = self.tasks.iter().filter(|(_, it)| it.end.is_none());
        let latest: BTreeMap<u32, (i64, String)> = self
            .tasks
            .iter()
            .chain(active)
            .map(|(name, it)| (it.instance, name.clone()))
            .collect();
        let is_recent = |id: &str| {
            let of = tasks.iter().find(|it| id_of(it) == id);
            let last = of
                .and_then(|it| it.task_events.last())
                .map(|it| it.timestamp);
            self.since_ms
                .is_some_and(|since| last.is_some_and(|last| last >= since))
        };
        self.tasks.retain(|name, it| {
            let is_current = it.end.is_none() || latest.get(&it.instance) == Some(name);
            self.args.history || is_current || is_recent(&name.1)
        });
        let last_lines = match self.args.tail {
            Some(Lines::All) => None,
            Some(Lines::Last(lines)) => Some(lines),
            None if self.args.follow && self.since_ms.is_none() => Some(LINES_BEFORE),
            None => None,
        };
        for task in self.tasks.values_mut() {
            task.from.begin = LogStart {
                last_lines,
                since_ms: self.since_ms,
            };
        }
    }

    /// Reports the instances that have no log yet.
    fn report_waiting(&mut self, ctx: &mut Context<'_>, tasks: &[ScheduledTask]) {
        let waits = |it: &&ScheduledTask| is_active(it) && followed(it).is_none();
        let waiting: BTreeSet<u32> = tasks.iter().filter(waits).filter_map(instance_of).collect();
        if !waiting.is_empty() {
            let text = format!("not scheduled yet: {}", name_instances(&waiting));
            self.printer.note(ctx, &text);
        }
    }

    /// Fetches the next chunk of output. Returns whether there may be more.
    fn advance(&mut self, session: &mut Session<'_, '_>) -> Outcome<bool> {
        let time = session.ctx.time();
        let query = self.query(time.now());
        if query.tasks.is_empty() {
            if !self.args.follow || self.has_ended(session.ctx) {
                return Ok(false);
            }
            time.sleep(timeouts::LOG_POLL_INTERVAL / 4);
        } else {
            let mut bytes = 0;
            for log in fetch_logs(session, self.spec, query)? {
                bytes += log.parts.iter().map(|it| it.bytes.len()).sum::<usize>();
                if !self.print_log(session.ctx, log) {
                    return Ok(false);
                }
            }
            self.has_new_output = bytes > 0;
            if self.args.follow && (1..SMALL_BYTES).contains(&bytes) {
                time.sleep(timeouts::LOG_BATCH_DELAY);
            }
        }
        if self.args.follow {
            self.printer.preview_due(time.now());
            if !self.printer.flush(session.ctx) {
                return Ok(false);
            }
            self.report_missing(session.ctx);
            if time.now() >= self.next_poll {
                self.poll_tasks(session)?;
            }
        }
        Ok(true)
    }

    /// Reports the instances that have no log. A large job may have many, usually for the same reason.
    fn report_missing(&mut self, ctx: &mut Context<'_>) {
        for (reason, without) in std::mem::take(&mut self.missing) {
            let text = describe_missing(&without, self.tasks.len(), &reason);
            self.printer.note(ctx, &text);
        }
    }

    /// Builds the next query: each instance's unfinished tasks up to the first terminal one, least recently read first.
    /// Without `--follow`, tasks are read one at a time.
    fn query(&mut self, now: Instant) -> LogQuery {
        self.round += 1;
        let mut busy = BTreeSet::new();
        let mut due: Vec<&FollowedTask> = Vec::new();
        for task in self.tasks.values().filter(|it| !it.is_over) {
            if busy.contains(&task.instance) {
                continue;
            }
            // An instance's later tasks wait for this log, unless its task is active or its host stays unreachable.
            if task.end.is_some()
                && task
                    .unreachable
                    .is_none_or(|(since, _)| now.since(since) < timeouts::LOG_PREDECESSOR)
            {
                busy.insert(task.instance);
            }
            if task.unreachable.is_none_or(|(_, again)| now >= again) {
                due.push(task);
            }
        }
        if self.args.follow {
            due.sort_by_key(|task| (task.round, task.instance));
        } else {
            due.sort_by_key(|task| task.instance);
            due.truncate(1);
        }
        let until_preview = self.printer.deadline().map(|at| at.since(now).as_millis());
        let wait_ms = until_preview.map_or(timeouts::LOG_WAIT_MS, |ms| {
            ms.clamp(1, timeouts::LOG_WAIT_MS.into()) as u32
        });
        LogQuery {
            tasks: due.into_iter().map(|it| it.from.clone()).collect(),
            process: self.args.process.clone(),
            output: match (self.args.stdout, self.args.stderr) {
                (true, false) => Some(Output::Stdout),
                (false, true) => Some(Output::Stderr),
                (true, true) | (false, false) => None,
            },
            one_by_one: !self.args.follow,
            wait_ms: if self.args.follow { wait_ms } else { 0 },
            bytes_max: LOG_BYTES_MAX,
            options: LogOptions {
                partial_lines: true,
                times: self.args.timestamps,
            },
        }
    }

    /// Prints the output of one task. Returns false if stdout is closed.
    fn print_log(&mut self, ctx: &mut Context<'_>, log: TaskLog) -> bool {
        let now = ctx.time().now();
        let Some(task) = self.tasks.values_mut().find(|it| it.from.task == log.task) else {
            return true;
        };
        task.round = self.round;
        let name = format!("instance {} on {}", task.instance, task.host);
        if let LogState::Unreachable(reason) = log.state {
            if !self.args.follow {
                task.is_over = true;
                self.is_incomplete = true;
                self.printer
                    .note(ctx, &format!("the log of {name} is unavailable: {reason}"));
            }
            let since = task.unreachable.map_or(now, |(since, _)| since);
            task.unreachable = Some((since, now + timeouts::LOG_POLL_INTERVAL));
            return true;
        }
        task.unreachable = None;
        // The requested start applies only to the first response. A log that appears later is new, so all of it is
        // shown.
        task.from.begin = LogStart::default();
        let has_bytes = log.parts.iter().any(|part| !part.bytes.is_empty());
        let is_caught_up = log.parts.last().is_some_and(|it| it.details.is_caught_up);
        for part in log.parts {
            if part.is_torn {
                let text = format!("{name}: part of its log was removed before it was read");
                self.printer.note(ctx, &text);
            }
            let lacks_times = !part.bytes.is_empty() && part.details.time_at(0).is_none();
            if self.args.timestamps && lacks_times && !self.has_reported_missing_times {
                self.has_reported_missing_times = true;
                self.printer.note(ctx, &format!("{name}: {NO_TIMES}"));
            }
            self.printer.push(task.instance, &log.task, &part, now);
            let is_same =
                |it: &LogPosition| it.process == part.end.process && it.output == part.end.output;
            task.from.positions.retain(|it| !is_same(it));
            task.from.positions.push(part.end);
        }
        match log.state {
            LogState::Ended => task.is_over = true,
            LogState::Missing(reason) => {
                task.is_over = true;
                self.is_incomplete = true;
                let without = (task.instance, task.host.clone());
                self.missing.entry(reason).or_default().push(without);
            }
            LogState::Absent | LogState::Unreachable(_) | LogState::Open => {
                // An empty response alone would not end the log of a task that keeps writing.
                task.is_over = !self.args.follow && (is_caught_up || !has_bytes);
            }
        }
        if task.is_over {
            self.printer.finish(Some(&log.task));
        }
        let is_open = self.printer.flush(ctx);
        self.report_terminated(ctx);
        is_open
    }

    /// Reports the terminal state of tasks whose logs have been read completely.
    fn report_terminated(&mut self, ctx: &mut Context<'_>) {
        let due = |it: &&mut FollowedTask| it.is_over && !it.is_reported;
        for task in self.tasks.values_mut().filter(due) {
            if let Some(end) = &task.end {
                let text = format!("instance {} on {}: {end}", task.instance, task.host);
                self.printer.note(ctx, &text);
                task.is_reported = true;
            }
        }
    }

    /// Returns whether no more output can arrive: the job has finished, and the wait for unreachable hosts has expired.
    fn has_ended(&mut self, ctx: &mut Context<'_>) -> bool {
        let now = ctx.time().now();
        if self.is_active {
            self.quiet_since = None;
            return false;
        }
        let quiet = now.since(*self.quiet_since.get_or_insert(now));
        let left = self.tasks.values().filter(|it| !it.is_over);
        let left: Vec<String> = left
            .map(|it| format!("{} on {}", it.instance, it.host))
            .collect();
        if left.is_empty() {
            return quiet >= timeouts::LOG_IDLE;
        }
        if quiet < timeouts::LOG_UNREACHABLE {
            return false;
        }
        self.is_incomplete = true;
        let text = format!("these logs are incomplete: {}", left.join(", "));
        self.printer.note(ctx, &text);
        true
    }
}

/// Describes the tasks without a log, given by instance and host. Other tasks of their instances may have one.
fn describe_missing(without: &[(u32, String)], total: usize, reason: &str) -> String {
    let place = match without {
        [(instance, host)] => format!("instance {instance} on {host}"),
        several => {
            let instances: BTreeSet<u32> = several.iter().map(|it| it.0).collect();
            name_instances(&instances)
        }
    };
    if total == 1 {
        return format!("{place} has no log: {reason}");
    }
    format!(
        "the output of {} of {total} tasks is missing ({place}): {reason}",
        without.len()
    )
}

/// Explains why no task has a log. Expired tasks may leave no trace, so it cannot claim that none has run.
fn no_logs(
    session: &mut Session<'_, '_>,
    spec: &InstanceSpec,
    tasks: &[ScheduledTask],
) -> CommandError {
    let InstanceSpec { key, instances } = spec;
    let reason = if tasks.iter().any(is_active) {
        format!("its tasks are not scheduled yet; see 'aurora status {key}'")
    } else if let Some(wanted) = instances {
        let wanted = name_instances(wanted);
        format!(
            "{wanted} never ran, or the tasks have expired. Instances are numbered from 0; omit the \
             number to read all of them"
        )
    } else if let Some(gaps) = history::gaps(session, key, tasks) {
        format!("{gaps}; {RETENTION}")
    } else {
        format!("it has not run, or its tasks have expired; {RETENTION}")
    };
    CommandError::parameter(format!("No logs for {key}: {reason}"))
}

/// Returns the sort key and initial state for a task that has been assigned to a host.
fn followed(task: &ScheduledTask) -> Option<((i64, String), FollowedTask)> {
    let id = task.assigned_task.as_ref()?.task_id.clone()?;
    let host = host_of(task)?.to_owned();
    let end = (!is_active(task)).then(|| {
        let status = task
            .status
            .map_or_else(String::new, |it| it.name().to_owned());
        let message = task.task_events.last().and_then(|it| it.message.as_deref());
        match message.filter(|it| !it.is_empty()) {
            Some(message) => format!("{status}: {message}"),
            None => status,
        }
    });
    let followed = FollowedTask {
        instance: instance_of(task)?,
        host,
        from: TaskPosition {
            task: id.clone(),
            positions: Vec::new(),
            begin: LogStart::default(),
        },
        is_over: false,
        end,
        is_reported: false,
        unreachable: None,
        round: 0,
    };
    let created_at = task.task_events.first().map_or(0, |it| it.timestamp);
    Some(((created_at, id), followed))
}

/// Returns the line prefix components, omitting those that can have only one value.
fn names(
    session: &mut Session<'_, '_>,
    args: &TaskLogs,
    spec: &InstanceSpec,
    tasks: &[ScheduledTask],
) -> Outcome<Names> {
    let instances: BTreeSet<u32> = tasks.iter().filter_map(instance_of).collect();
    let is_one = spec.instances.as_ref().is_some_and(|it| it.len() == 1);
    let widest = instances.last().map_or(1, |it| it.to_string().len());
    let mut names = Names {
        instance_width: if is_one { 0 } else { widest },
        processes: BTreeSet::new(),
    };
    if args.process.is_some() {
        return Ok(names);
    }
    let query = TaskQuery {
        limit: 1,
        ..task_query(&spec.key.job, &[], spec.instances.as_ref())
    };
    let found = session.tasks_with_configs(&spec.key, query)?;
    let processes: BTreeSet<String> = found.iter().flat_map(processes).collect();
    if processes.len() != 1 {
        names.processes = processes;
    }
    Ok(names)
}

/// Returns the names of a task's processes.
fn processes(task: &ScheduledTask) -> Vec<String> {
    let config = config_of(task);
    let runtime = config.and_then(|it| it.runtime.as_ref());
    if runtime.is_some_and(|it| it.image_process.is_some()) {
        return vec![aurora_model::ImageProcess::NAME.to_owned()];
    }
    let executor = config.and_then(|it| it.executor_config.as_ref());
    let data = executor.and_then(|it| it.data.as_deref());
    let processes = JobData::parse(data.unwrap_or_default()).into_processes();
    processes.map(|process| process.name).collect()
}

/// Converts `--since` to milliseconds since the epoch.
pub(super) fn instant_of(since: Since, ctx: &Context<'_>) -> Outcome<i64> {
    match since {
        Since::Ago(span) => {
            let span = i64::try_from(span.as_millis()).unwrap_or(i64::MAX);
            Ok(ctx.time().wall().as_ms().saturating_sub(span))
        }
        Since::At(at) => {
            let zoned = at.to_zoned_datetime(ctx.settings.zone.clone());
            let zoned = zoned.map_err(|error| CommandError::parameter(error.to_string()))?;
            Ok(zoned.timestamp().as_millisecond())
        }
        Since::Instant(at) => Ok(at.as_millisecond()),
    }
}

fn fetch_logs(
    session: &mut Session<'_, '_>,
    key: &InstanceSpec,
    query: LogQuery,
) -> Outcome<Vec<TaskLog>> {
    match session.call_tasks(&key.key.cluster, &TaskCall::Logs(query))? {
        TaskResponse::Logs(logs) => Ok(logs),
        TaskResponse::Unreachable(reason) | TaskResponse::Rejected(reason) => {
            Err(CommandError::api(reason))
        }
        TaskResponse::Command(_)
        | TaskResponse::FoundV2(_)
        | TaskResponse::Found(_)
        | TaskResponse::Inspected(_)
        | TaskResponse::Observed(_) => {
            let message = "The scheduler sent an unexpected response";
            Err(CommandError::unknown(message))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evicted_runs_of_one_instance_are_counted() {
        let without = vec![(0, "a".to_owned()); 3];
        assert_eq!(
            describe_missing(&without, 5, "evicted"),
            "the output of 3 of 5 tasks is missing (instance 0): evicted"
        );
        assert_eq!(
            describe_missing(&without[..1], 1, "evicted"),
            "instance 0 on a has no log: evicted"
        );
    }
}
