//! The input of the checks.

use crate::jobfile::{LoadedJob, Source};
use crate::task::runtime;
use aurora_model::RuntimeConfig;
use aurora_thrift::api::{Container, JobConfiguration, TaskConfig};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;

/// A job in the long form.
pub(super) struct Job<'a> {
    pub config: &'a JobConfiguration,
    /// The task of `config`, or that task as the scheduler has completed it.
    pub task: &'a TaskConfig,
    pub runtime: RuntimeConfig,
    pub fields: ExecutorFields,
    pub source: &'a Source,
}

/// The fields that a configuration has only in the executor's data.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct ExecutorFields {
    pub announce: Option<Announce>,
    pub executor_config: Executor,
    pub task: Task,
    pub task_links: BTreeMap<String, String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Announce {
    pub primary_port: String,
    pub portmap: BTreeMap<String, String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Executor {
    pub name: String,
    pub data: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Task {
    pub processes: Vec<Process>,
    pub user: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Process {
    pub cmdline: String,
    pub resources: Option<IgnoredAny>,
}

impl<'a> Job<'a> {
    pub(super) fn loaded(job: &'a LoadedJob) -> Option<Self> {
        Some(Self::completed(job, job.config.task_config.as_ref()?))
    }

    /// `task` is the job's task as the scheduler has completed it.
    pub(super) fn completed(job: &'a LoadedJob, task: &'a TaskConfig) -> Self {
        Self {
            config: &job.config,
            task,
            runtime: runtime(task),
            fields: ExecutorFields::deserialize(&job.job).unwrap_or_default(),
            source: &job.source,
        }
    }

    /// The scheduler does not store how a job was written, so the deployed job gets the `source` of the new one.
    pub(super) fn deployed(config: &'a JobConfiguration, source: &'a Source) -> Option<Self> {
        let task = config.task_config.as_ref()?;
        let fields = executor_data(task).and_then(|data| serde_json::from_str(data).ok());
        Some(Self {
            config,
            task,
            runtime: runtime(task),
            fields: fields.unwrap_or_default(),
            source,
        })
    }

    pub(super) fn is_cron(&self) -> bool {
        self.config.cron_schedule.is_some()
    }

    pub(super) fn has_image(&self) -> bool {
        match &self.task.container {
            Some(Container::Docker(_)) => true,
            Some(Container::Mesos(mesos)) => mesos.image.is_some(),
            None => false,
        }
    }

    /// Whether the job has an image and no processes.
    pub(super) fn runs_as_built(&self) -> bool {
        self.runtime.image_process.is_some()
    }

    /// Returns the job's `command`, if that is a string.
    pub(super) fn shell_command(&self) -> Option<&str> {
        if !self.source.has_string_command {
            return None;
        }
        match &self.runtime.image_process {
            Some(process) => process.command.first().map(String::as_str),
            None => self.first_cmdline(),
        }
    }

    pub(super) fn first_cmdline(&self) -> Option<&str> {
        Some(&self.fields.task.processes.first()?.cmdline)
    }

    /// Returns the names in `env`, including those of secrets.
    pub(super) fn variables(&self) -> Vec<&str> {
        let mut names = Vec::new();
        names.extend(self.runtime.env.keys().map(String::as_str));
        names.extend(self.runtime.secrets.keys().map(String::as_str));
        for file in &self.runtime.secret_files {
            names.extend(file.variable.as_deref());
        }
        names
    }

    /// Returns the `to` of each `Files`, and the path of each secret file.
    pub(super) fn destinations(&self) -> Vec<&str> {
        let mut paths = Vec::from_iter(self.source.upload_destinations.iter().map(String::as_str));
        for file in &self.runtime.secret_files {
            paths.push(&file.path);
        }
        paths
    }
}

pub(super) fn executor_data(task: &TaskConfig) -> Option<&str> {
    task.executor_config.as_ref()?.data.as_deref()
}

pub(super) fn commands_differ(old: &Job<'_>, new: &Job<'_>) -> bool {
    let commands = |job: &Job<'_>| {
        let mut commands = Vec::new();
        for process in &job.fields.task.processes {
            commands.push(process.cmdline.clone());
        }
        if let Some(process) = &job.runtime.image_process {
            commands.extend(process.entrypoint.iter().flatten().cloned());
            commands.extend(process.command.iter().cloned());
        }
        commands
    };
    commands(old) != commands(new)
}

/// Whether a command, a template or a variable that could pass a port to the task has changed.
pub(super) fn port_uses_differ(old: &Job<'_>, new: &Job<'_>) -> bool {
    let variables = |job: &Job<'_>| {
        let mut env = job.runtime.env.clone();
        env.retain(|_, value| value.contains("thermos.ports["));
        env
    };
    let templates = |job: &Job<'_>| {
        let rendered = job.runtime.files.iter().filter(|bundle| bundle.is_rendered);
        Vec::from_iter(rendered.map(|bundle| bundle.digest.clone()))
    };
    commands_differ(old, new)
        || variables(old) != variables(new)
        || templates(old) != templates(new)
}

pub(super) fn notify_url_differs(old: &Job<'_>, new: &Job<'_>) -> bool {
    old.task.notify != new.task.notify
}

/// Whether the data directories or the secret files differ.
pub(super) fn private_files_differ(old: &Job<'_>, new: &Job<'_>) -> bool {
    let secret_paths = |job: &Job<'_>| {
        let files = job.runtime.secret_files.iter();
        Vec::from_iter(files.map(|file| file.path.clone()))
    };
    old.runtime.data != new.runtime.data || secret_paths(old) != secret_paths(new)
}
