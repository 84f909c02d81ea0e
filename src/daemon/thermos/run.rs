//! Runs a task from a job file on this host, without a scheduler or agent.

use super::args::{CommandLine, RunOptions};
use crate::daemon::signals;
use crate::daemon::timeouts;
use aurora_agent::host::{StandaloneRun, StandaloneTask};
use aurora_agent::observe::report::Tasks;
use aurora_base::clock;
use aurora_base::terminal;
use aurora_client::jobfile::{self, JobFile, LoadRequest, LoadedJob, LoadedKey, Loader};
use aurora_model::{
    Container, ExecutorSetup, JobKey, LaunchOrder, MilliCpus, Resources, TaskId, TaskState,
};
use aurora_thrift::api::{Resource, TaskConfig};
use nix::unistd::{Uid, User};
use serde_json::{Value, json};
use std::io::Write;
use std::path::PathBuf;

/// The default name of a `simplerun` task.
const SIMPLE: &str = "simple";

fn text(error: impl ToString) -> String {
    error.to_string()
}

/// The user of `--user`, or else the current one.
fn user(options: &RunOptions) -> Result<String, String> {
    if let Some(user) = &options.user {
        return Ok(user.clone());
    }
    let uid = Uid::effective();
    let user = User::from_uid(uid).map_err(text)?;
    user.map(|it| it.name)
        .ok_or_else(|| format!("no user with UID {uid} on this host"))
}

fn request(file: &str, options: &RunOptions) -> Result<LoadRequest, String> {
    Ok(LoadRequest {
        file: PathBuf::from(file),
        bindings: options.bindings.clone(),
        select: None,
        read_json: options.is_json,
        user: user(options)?,
    })
}

/// Selects one job of the file by its name, its key or the name of its task.
fn select_job(
    file: &JobFile,
    user: &str,
    requested: Option<&String>,
    err: &mut dyn Write,
) -> Result<LoadedJob, String> {
    let keys = file.keys();
    let names: Vec<&str> = keys.iter().map(|key| key.name.as_str()).collect();
    let names = names.join(", ");
    if requested.is_none() && keys.len() > 1 {
        let reason = "Multiple tasks in config but no task name specified!";
        return Err(format!("{reason} Use --task to select one of {names}"));
    }
    let has_name =
        |key: &&LoadedKey| Some(&key.name) == requested || Some(&key.to_string()) == requested;
    // Errors in other jobs are irrelevant.
    let select = keys.iter().find(has_name);
    let loaded = file.load(select, user).map_err(text)?;
    for warning in loaded.warnings() {
        log_line(err, " WARN", &warning);
    }
    let is_selected = |job: &LoadedJob| {
        let task = job.job["task"]["name"].as_str();
        select.is_some() || requested.is_none_or(|requested| task == Some(requested))
    };
    let found = loaded.jobs.into_iter().find(is_selected);
    found.ok_or_else(|| {
        format!(
            "Could not find task {}! The file defines {names}",
            requested.map_or("", |it| it)
        )
    })
}

fn job_of_file(line: &CommandLine, err: &mut dyn Write) -> Result<LoadedJob, String> {
    let [_, file] = line.words.as_slice() else {
        let given = &line.words[1..];
        return Err(format!(
            "Should specify precisely one config, instead got: {}",
            if given.is_empty() {
                "none".to_owned()
            } else {
                given.join(" ")
            }
        ));
    };
    let request = request(file, &line.runs)?;
    let file = jobfile::read_tasks(&request, &mut Loader::default()).map_err(text)?;
    select_job(&file, &request.user, line.runs.task.as_ref(), err)
}

fn log_line(err: &mut dyn Write, level: &str, what: &str) {
    // A closed stderr must not stop the task.
    writeln!(err, "{level}] {what}").unwrap_or_default();
}

/// Prints the resolved configuration of a task.
pub(super) fn inspect(
    line: &CommandLine,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> Result<(), String> {
    let job = job_of_file(line, err)?;
    let mut bytes = Vec::new();
    let format = serde_json::ser::PrettyFormatter::with_indent(b"    ");
    let mut serializer = serde_json::Serializer::with_formatter(&mut bytes, format);
    serde::Serialize::serialize(&job.job["task"], &mut serializer).map_err(text)?;
    bytes.push(b'\n');
    let json = String::from_utf8_lossy(&bytes);
    write!(out, "{}", terminal::escape_json(&json)).map_err(text)
}

/// Runs a task of a file.
pub(super) fn run(
    line: &CommandLine,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> Result<(), String> {
    let job = job_of_file(line, err)?;
    run_job(line, &job, out, err)
}

/// Runs a command as a task.
pub(super) fn simplerun(
    line: &CommandLine,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> Result<(), String> {
    let cmdline = line.words[1..].join(" ");
    if cmdline.is_empty() {
        return Err("thermos simplerun: a command is required".to_owned());
    }
    writeln!(out, "Running command: '{cmdline}'").map_err(text)?;
    let name = line.runs.name.as_deref().unwrap_or(SIMPLE);
    let task = json!({"name": name, "processes": [{"name": name, "cmdline": cmdline}]});
    let request = request("command line", &line.runs)?;
    let file = jobfile::from_task(&request, task).map_err(text)?;
    let job = select_job(&file, &request.user, None, err)?;
    run_job(line, &job, out, err)
}

fn run_job(
    line: &CommandLine,
    job: &LoadedJob,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> Result<(), String> {
    let task = StandaloneTask {
        order: order(job, &line.runs)?,
        user: user(&line.runs)?,
        sandbox: line.runs.sandbox.clone(),
    };
    if line.runs.is_daemon {
        writeln!(out, "Daemonizing and starting runner.").map_err(text)?;
    }
    // Before the task starts, so that an interrupt cannot orphan it.
    let signals = signals::listen().map_err(text)?;
    let hostname = nix::unistd::gethostname().map_err(text)?;
    let run = task.start(&line.standalone_root(), &hostname.to_string_lossy());
    let mut run = run.map_err(text)?;
    let id = task.order.task.as_str();
    log_line(
        err,
        " INFO",
        &format!("Task {id} is running in {}", run.sandbox().display()),
    );
    if line.runs.is_daemon {
        return Ok(());
    }
    let (state, reason) = loop {
        if let Some(end) = run.end().map_err(text)? {
            break end;
        }
        if signals.try_recv().is_ok() {
            log_line(err, " INFO", "Got keyboard interrupt, killing job!");
            kill(&run)?;
        }
        std::thread::sleep(timeouts::THERMOS_POLL_INTERVAL);
    };
    let is_success = matches!(state, TaskState::Finished | TaskState::Killed);
    let reason = reason.filter(|_| state != TaskState::Finished);
    let reason = reason.map_or_else(String::new, |reason| format!(": {reason}"));
    let level = if is_success { " INFO" } else { "ERROR" };
    let state = format!("{state:?}").to_uppercase();
    log_line(err, level, &format!("Task {id} is {state}{reason}"));
    Ok(())
}

fn kill(run: &StandaloneRun) -> Result<(), String> {
    match Tasks::at(run.directory()) {
        // The task may have exited in the meantime.
        Some((tasks, id)) => {
            tasks.kill(&id).unwrap_or_default();
            Ok(())
        }
        None => Err(format!("{} no longer exists", run.directory().display())),
    }
}

fn order(job: &LoadedJob, options: &RunOptions) -> Result<LaunchOrder, String> {
    let config = job.config.task_config.clone().unwrap_or_default();
    if config.container != TaskConfig::default().container {
        return Err(format!(
            "{} uses a container, which requires an agent: deploy it as a job",
            job.key
        ));
    }
    let mut runtime =
        aurora_thrift::convert::runtime_config(config.runtime.as_ref()).map_err(text)?;
    // The caller chooses the sandbox, and expects the task to work in it.
    runtime.has_clean_workdir = false;
    // `runtime` has no files yet: the client adds them only when it packs them.
    let has_files = job.job["files"].as_array().is_some_and(|it| !it.is_empty());
    if has_files || runtime.has_secrets() || !runtime.data.is_empty() || !runtime.expose.is_empty()
    {
        return Err(format!(
            "{} uses Secret, Files, Data or Expose, which require a scheduler: use aurora quickstart and aurora deploy",
            job.key
        ));
    }
    if runtime.is_isolated() {
        return Err(format!(
            "{} is isolated, which requires an agent: deploy it as a job, or set isolate=False",
            job.key
        ));
    }
    let executor = config.executor_config.unwrap_or_default();
    let mut resources = Resources::default();
    let mut missing = Vec::new();
    for resource in &config.resources {
        match resource {
            Resource::NumCpus(cores) => resources.cpus = MilliCpus::from_cores(*cores),
            Resource::RamMb(size) => resources.ram_mb = *size,
            Resource::DiskMb(size) => resources.disk_mb = *size,
            Resource::NumGpus(count) => resources.gpus = *count,
            Resource::NamedPort(name) if options.ports.contains_key(name) => {}
            Resource::NamedPort(name) => missing.push(name.as_str()),
        }
    }
    if !missing.is_empty() {
        let missing = missing.join(" ");
        return Err(format!(
            "ERROR!  Unbound ports: {missing} (assign each with -P NAME:PORT)"
        ));
    }
    let key = &job.key;
    Ok(LaunchOrder {
        task: task_id(&job.job["task"], options)?,
        job: JobKey::new(&key.role, &key.environment, &key.name).map_err(text)?,
        instance: 0,
        executor: executor.name.unwrap_or_default(),
        data: executor.data.unwrap_or_default(),
        resources,
        ports: options.ports.clone(),
        metadata: Vec::new(),
        container: Container::default(),
        setup: ExecutorSetup::default(),
        uris: Vec::new(),
        is_revocable: false,
        feature_level: aurora_base::version::feature_level(),
        existing_data: Default::default(),
        seed_task: None,
        round: None,
        data_claims: Default::default(),
        is_secondary: false,
        is_on_trial: false,
        is_outage: false,
        restarts_without_leader: false,
        runtime,
        secret_values: Default::default(),
        named_secret_values: Default::default(),
    })
}

/// The ID from `--task_id`, or one built from the task name and the current time.
fn task_id(task: &Value, options: &RunOptions) -> Result<TaskId, String> {
    if let Some(given) = &options.task_id {
        let id = TaskId::new(given);
        let rule = "letters, digits, - and _";
        return if id.is_path_safe() {
            Ok(id)
        } else {
            Err(format!("--task_id={given}: expected {rule}"))
        };
    }
    let now = jiff::Timestamp::from_millisecond(clock::wall().as_ms()).map_err(text)?;
    let now = now.to_zoned_datetime(jiff::tz::TimeZone::system());
    let name = task["name"].as_str().unwrap_or(SIMPLE);
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    let name = name.replace(|letter| !is_plain(letter), "-");
    Ok(TaskId::new(&format!(
        "{name}-{}",
        now.strftime("%Y%m%d-%H%M%S-%3f")
    )))
}
