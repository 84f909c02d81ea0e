//! `aurora data`.

use crate::args::{DataList, DataRemove};
use crate::convert;
use crate::exit::{CommandError, Exit, Outcome};
use crate::key::{ClusterJob, PartialKey};
use crate::names::InstanceName;
use crate::names::default_cluster;
use crate::plan::current::{data_directories, job_of};
use crate::session::Session;
use crate::timeouts;
use crate::transport::scheduler::Retry;
use aurora_base::{clock, format, terminal};
use aurora_model::JobKey;
use aurora_thrift::api::{DataCopy, DataStatus, DataUsage, ListData, RemoveData};
use aurora_thrift::service::Request;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::IsTerminal;

pub(super) fn text(value: &Option<String>) -> &str {
    value.as_deref().unwrap_or_default()
}

fn full_key(cluster: &str, directory: &DataStatus) -> String {
    let job = job_of(directory).map(|job| format!("{cluster}/{job}"));
    job.unwrap_or_default()
}

fn age(at: i64) -> String {
    format::duration(clock::wall().since(clock::Timestamp(at)))
}

/// Generations start again after a restore, so they alone do not tell which copy is newer.
fn currency(copy: &DataCopy) -> String {
    let changed = copy
        .changed_ms
        .map(|at| format!(", changed {} ago", age(at)));
    format!(
        "generation {}{}",
        copy.generation,
        changed.unwrap_or_default()
    )
}

fn backup_cell(directory: &DataStatus) -> String {
    let last = match directory.backup_timestamp_ms {
        Some(at) => format!("{} ago", age(at)),
        None if directory.needs_backup == Some(true) => "none".to_owned(),
        None => "-".to_owned(),
    };
    let has_problem = directory.backup_job.is_some() && directory.backup_fault.is_some();
    if has_problem {
        format!("{last}, see doctor")
    } else if directory.is_backup_changed == Some(true) {
        format!("{last}, with earlier settings")
    } else {
        last
    }
}

fn table(cluster: &str, directories: &[DataStatus]) -> String {
    let row = |it: &DataStatus| {
        let mut state = match it.usage {
            Some(DataUsage::InUse) => "in use",
            Some(DataUsage::Idle) if !it.shared_by.is_empty() => "in use",
            Some(DataUsage::Idle) | None => "idle",
            Some(DataUsage::Undeclared) => "no longer declared",
            Some(DataUsage::Removing) => "removing",
        }
        .to_owned();
        if !it.shared_by.is_empty() {
            state.push_str(&format!(", shared with {}", it.shared_by.join(" and ")));
        }
        if !it.is_host_connected {
            state.push_str(", host not connected");
        }
        if let Some(error) = &it.removal_error {
            state.push_str(&format!(", removal failed: {error}"));
        }
        if let Some(copy) = it.copy.as_ref().filter(|_| !it.other_copies.is_empty()) {
            state.push_str(&format!(", {}", currency(copy)));
        }
        if let Some(fault) = &it.fault {
            state.push_str(&format!(", unusable: {fault}"));
        }
        let line = |host: &Option<String>, state: String, copy: Option<&DataCopy>| {
            let size = copy
                .and_then(|it| it.size_bytes)
                .map(|it| format::bytes(it.cast_unsigned()));
            let path = copy.and_then(|it| it.path.clone());
            let instance = format!("{}/{}", full_key(cluster, it), it.instance);
            let [size, path] = [size, path].map(|it| it.unwrap_or_else(|| "-".to_owned()));
            [
                instance,
                text(&it.name).into(),
                text(host).into(),
                state,
                size,
                path,
                if *host == it.host {
                    backup_cell(it)
                } else {
                    "-".to_owned()
                },
            ]
        };
        let mut lines = vec![line(&it.host, state, it.copy.as_ref())];
        for copy in &it.other_copies {
            let mut state = format!("other copy, {}", currency(copy));
            if it.has_current_copy != Some(true) {
                state.push_str(", keep: may be the only current one");
            } else if copy.is_replaced == Some(true) {
                state.push_str(", may have changes that exist nowhere else");
            }
            lines.push(line(&copy.host, state, Some(copy)));
        }
        lines
    };
    let head = [
        "INSTANCE", "NAME", "HOST", "STATE", "SIZE", "PATH", "BACKUP",
    ]
    .map(str::to_owned);
    let rows: Vec<_> = [head]
        .into_iter()
        .chain(directories.iter().flat_map(row))
        .map(|row| row.map(|cell| terminal::escape_line(&cell)))
        .collect();
    format::table(&rows).join("\n")
}

fn to_json(cluster: &str, directories: &[DataStatus]) -> Value {
    let copy = |it: &DataCopy| {
        json!({
            "host": it.host, "path": it.path, "size_bytes": it.size_bytes,
            "generation": it.generation, "changed_ms": it.changed_ms,
        })
    };
    let one = |it: &DataStatus| {
        json!({
            "job": full_key(cluster, it),
            "instance": it.instance,
            "name": it.name,
            "host": it.host,
            "host_connected": it.is_host_connected,
            "state": it.usage.map(DataUsage::name),
            "shared_by": it.shared_by,
            "removal_error": it.removal_error,
            "fault": it.fault,
            "needs_backup": it.needs_backup,
            "backup_job": it.backup_job,
            "backup_time_ms": it.backup_timestamp_ms,
            "backup_fault": it.backup_fault,
            "copy": it.copy.as_ref().map(copy),
            "other_copies": Vec::from_iter(it.other_copies.iter().map(copy)),
        })
    };
    directories.iter().map(one).collect()
}

/// Lists data directories.
pub(crate) fn list(session: &mut Session<'_, '_>, args: &DataList) -> Outcome {
    let filter = args.filter.as_deref().unwrap_or("*");
    let first = filter.split('/').next().unwrap_or_default();
    let has_cluster = session.cluster_names().iter().any(|name| name == first);
    let patterns = if has_cluster || filter.split('/').count() > 3 {
        vec![filter.to_owned()]
    } else {
        let cluster = default_cluster(session)?;
        let by_name = (filter == first).then(|| format!("{cluster}/*/*/{filter}"));
        let by_prefix = format!("{cluster}/{filter}");
        [by_prefix].into_iter().chain(by_name).collect()
    };
    let patterns = patterns.iter().map(|it| it.parse::<PartialKey>());
    let patterns = patterns.collect::<Result<Vec<_>, _>>()?;
    let cluster = &patterns[0].cluster;
    let query = ListData {
        job: None,
        hosts: args.host.clone(),
    };
    let mut found = data_directories(session, cluster, query)?;
    found.retain(|it| job_of(it).is_some_and(|job| patterns.iter().any(|it| it.matches(&job))));
    if session.ctx.json {
        session.ctx.print_pretty(&to_json(cluster, &found));
    } else if found.is_empty() {
        session.ctx.print("No data directories.");
    } else {
        session.ctx.print_block(&table(cluster, &found));
    }
    Ok(Exit::Ok)
}

/// The directories selected by a command.
pub(super) struct Selection<'a> {
    pub(super) key: ClusterJob,
    instance: Option<i32>,
    name: Option<&'a String>,
}

impl<'a> Selection<'a> {
    /// Resolves a short name among the jobs with data, which may no longer exist as jobs.
    pub(super) fn resolve(
        session: &mut Session<'_, '_>,
        target: &InstanceName,
        name: Option<&'a String>,
    ) -> Outcome<(Self, Vec<DataStatus>)> {
        let key = target.job.resolve_among(session, |session, cluster| {
            let all = data_directories(session, cluster, ListData::default())?;
            let jobs: BTreeSet<JobKey> = all.iter().filter_map(job_of).collect();
            if !jobs.iter().any(|job| job.name() == target.job.to_string()) {
                return Err(not_found(&target.job));
            }
            Ok(jobs.into_iter().collect())
        })?;
        let selection = Self {
            key,
            instance: target
                .instance
                .map(|it| i32::try_from(it).unwrap_or(i32::MAX)),
            name,
        };
        let found = selection.fetch(session)?;
        if found.is_empty() {
            return Err(not_found(&selection.key));
        }
        Ok((selection, found))
    }

    fn fetch(&self, session: &mut Session<'_, '_>) -> Outcome<Vec<DataStatus>> {
        let query = ListData {
            job: Some(convert::job_key(&self.key.job)),
            ..ListData::default()
        };
        let mut found = data_directories(session, &self.key.cluster, query)?;
        found.retain(|it| {
            self.instance.is_none_or(|instance| instance == it.instance)
                && self.name.is_none_or(|name| name == text(&it.name))
        });
        Ok(found)
    }
}

fn not_found(job: &impl std::fmt::Display) -> CommandError {
    CommandError::parameter(format!(
        "Job {job} has no such data. List the directories with 'aurora data list'. For shared data, name its owner."
    ))
}

pub(super) fn confirm(session: &mut Session<'_, '_>, prompt: &str, done: &str) -> Outcome<()> {
    if session.ctx.json || !std::io::stdin().is_terminal() {
        return Err(CommandError::unconfirmed(done));
    }
    if session.ctx.confirm(prompt) == Some(true) {
        return Ok(());
    }
    Err(CommandError::failure(format!("Nothing was {done}")))
}

/// Removes data directories, and waits until their hosts have deleted them.
pub(crate) fn remove(session: &mut Session<'_, '_>, args: &DataRemove) -> Outcome {
    let (selection, found) = Selection::resolve(session, &args.target, args.name.as_ref())?;
    let cluster = &selection.key.cluster;
    // The scheduler rejects removal of a directory in use, so there is nothing to confirm.
    let is_in_use = found
        .iter()
        .any(|it| it.usage == Some(DataUsage::InUse) || !it.shared_by.is_empty());
    if !args.yes {
        if is_in_use {
            let listed = table(cluster, &found);
            return Err(CommandError::api(format!(
                "The data is in use. Stop the jobs that use it first with 'aurora job stop'.\n{listed}"
            )));
        }
        let prompt = if args.forget {
            "Forget these directories? Their instances will start with empty ones."
        } else {
            "Delete these directories and all their contents?"
        };
        confirm(
            session,
            &format!("{}\n{prompt}", table(cluster, &found)),
            "removed",
        )?;
    }
    // List the instances explicitly, so that one that appeared during the prompt is not included.
    let instances: BTreeSet<i32> = found.iter().map(|it| it.instance).collect();
    let names: BTreeSet<String> = found.iter().filter_map(|it| it.name.clone()).collect();
    let request = Request::RemoveData(Box::new(RemoveData {
        job: Some(convert::job_key(&selection.key.job)),
        instances: instances.into_iter().collect(),
        names: names.into_iter().collect(),
        forget: args.forget,
    }));
    let heading = "Cannot remove the data:";
    session.call_ok(cluster, &request, Retry::ById, heading)?;
    let left = wait_for_removal(session, &selection)?;
    let is_left = |it: &DataStatus| {
        let mut left = left.iter();
        left.any(|other| (other.instance, &other.name) == (it.instance, &it.name))
    };
    let removed: Vec<_> = found.into_iter().filter(|it| !is_left(it)).collect();
    let verb = if args.forget { "Forgot" } else { "Deleted" };
    for it in &removed {
        let (key, name, host) = (&selection.key, text(&it.name), text(&it.host));
        let line = format!("{verb} '{name}' of {key}/{} on {host}", it.instance);
        session.ctx.print(&line);
    }
    session.ctx.report("removed", to_json(cluster, &removed));
    session.ctx.report("remaining", to_json(cluster, &left));
    if left.is_empty() {
        return Ok(Exit::Ok);
    }
    let mut message = format!("Not deleted yet:\n{}", table(cluster, &left));
    if left.iter().any(|it| it.usage == Some(DataUsage::Removing)) {
        message.push_str(
            "\nThe deletion stays queued until the host confirms it, and the instance cannot start until then. If the \
             host is permanently gone, repeat the command with --forget.",
        );
    }
    Err(CommandError::failure(message))
}

/// Waits for the connected hosts. Returns the directories that are still queued, or whose deletion failed.
fn wait_for_removal(
    session: &mut Session<'_, '_>,
    selection: &Selection<'_>,
) -> Outcome<Vec<DataStatus>> {
    let time = session.ctx.time();
    let deadline = time.now() + timeouts::DATA_REMOVE;
    let is_queued = |it: &DataStatus| it.usage == Some(DataUsage::Removing);
    loop {
        let mut left = selection.fetch(session)?;
        left.retain(|it| is_queued(it) || it.removal_error.is_some());
        if time.now() >= deadline || !left.iter().any(|it| is_queued(it) && it.is_host_connected) {
            return Ok(left);
        }
        time.sleep(timeouts::DATA_POLL_INTERVAL);
    }
}
