//! The warnings about a job in a job file.
//!
//! Each is a row of [`TABLE`], with a function of the typed job. Warnings about the text of a file, about its uploads
//! and about the state of a cluster need other input, and stay with the code that reads it.

mod command;
mod cron;
mod data;
mod database;
mod fields;
mod file_server;
mod isolation;
mod job;
mod network;
mod permissions;
mod ports;
mod shutdown;
mod table;

#[cfg(test)]
mod tests;

pub use table::TABLE;

use crate::jobfile::LoadedJob;
use aurora_thrift::api::{JobConfiguration, TaskConfig};
use job::Job;

/// One kind of warning.
pub struct Warning {
    pub name: &'static str,
    /// What causes it, for the manual. The message itself has the job's values and the remedy.
    pub text: &'static str,
    output: Output,
    repeat: Repeat,
    check: Check,
}

/// Where a message appears, and in which form.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Output {
    /// `Warning: KEY MESSAGE` on stderr, from every command that loads the job.
    Sentence,
    /// `KEY: MESSAGE`, likewise.
    AfterKey,
    /// The message alone, likewise.
    Plain,
    /// A warning in the plan. Its check sees the job as the scheduler has completed it.
    PlanWarning,
    /// A note in the plan, likewise.
    PlanNote,
}

/// Whether a deploy prints a message that the deployed job has too.
#[derive(Clone, Copy)]
enum Repeat {
    /// For warnings about losing data.
    Always,
    /// Never. The message has the value of the field, or any value causes it.
    Once,
    /// If the field differs between the two jobs, although the message does not.
    OnChange(fn(&Job<'_>, &Job<'_>) -> bool),
}

/// A function that returns the messages for a job.
#[derive(Clone, Copy)]
enum Check {
    One(fn(&Job<'_>) -> Option<String>),
    Many(fn(&Job<'_>) -> Vec<String>),
}

impl Warning {
    pub fn is_about_losing_data(&self) -> bool {
        matches!(self.repeat, Repeat::Always)
    }

    /// Whether only a plan has it, because it needs the scheduler.
    pub fn needs_plan(&self) -> bool {
        matches!(self.output, Output::PlanWarning | Output::PlanNote)
    }

    fn messages(&self, job: &Job<'_>) -> Vec<String> {
        match self.check {
            Check::One(check) => Vec::from_iter(check(job)),
            Check::Many(check) => check(job),
        }
    }

    /// Returns the messages for `job`, without those that an earlier deploy has printed.
    fn new_messages(&self, job: &Job<'_>, deployed: Option<&Job<'_>>) -> Vec<String> {
        let mut messages = self.messages(job);
        let Some(deployed) = deployed else {
            return messages;
        };
        let is_repeated = match self.repeat {
            Repeat::Always => true,
            Repeat::Once => false,
            Repeat::OnChange(differs) => differs(deployed, job),
        };
        if !is_repeated {
            let known = self.messages(deployed);
            messages.retain(|message| !known.contains(message));
        }
        messages
    }
}

/// Returns the lines for stderr about a loaded job. Without a `deployed` job to compare with, it returns all of them.
pub(crate) fn lines_on_load(
    loaded: &LoadedJob,
    deployed: Option<&JobConfiguration>,
) -> Vec<String> {
    let Some(job) = Job::loaded(loaded) else {
        return Vec::new();
    };
    let deployed = deployed.and_then(|config| Job::deployed(config, &loaded.source));
    let key = &loaded.key;
    let mut lines = Vec::new();
    for warning in TABLE {
        let prefix = match warning.output {
            Output::Sentence => format!("Warning: {key} "),
            Output::AfterKey => format!("{key}: "),
            Output::Plain => String::new(),
            Output::PlanWarning | Output::PlanNote => continue,
        };
        for message in warning.new_messages(&job, deployed.as_ref()) {
            lines.push(format!("{prefix}{message}"));
        }
    }
    lines
}

/// The lines of a plan about one job.
#[derive(Default)]
pub(crate) struct PlanLines {
    pub warnings: Vec<String>,
    pub notes: Vec<String>,
}

/// `completed` is the job's task as the scheduler has completed it.
pub(crate) fn lines_in_plan(
    loaded: &LoadedJob,
    completed: &TaskConfig,
    deployed: Option<&JobConfiguration>,
) -> PlanLines {
    let job = Job::completed(loaded, completed);
    let deployed = deployed.and_then(|config| Job::deployed(config, &loaded.source));
    let mut lines = PlanLines::default();
    for warning in TABLE {
        let list = match warning.output {
            Output::PlanWarning => &mut lines.warnings,
            Output::PlanNote => &mut lines.notes,
            Output::Sentence | Output::AfterKey | Output::Plain => continue,
        };
        list.extend(warning.new_messages(&job, deployed.as_ref()));
    }
    lines
}
