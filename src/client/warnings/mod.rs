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
mod ports;
mod table;

#[cfg(test)]
mod tests;

pub use table::TABLE;

pub(crate) use job::Job;

use crate::jobfile::LoadedJob;

/// One kind of warning.
pub struct Warning {
    pub name: &'static str,
    /// What causes it, for the manual. The message itself has the job's values and the remedy.
    pub text: &'static str,
    output: Output,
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

/// A function that returns the messages for a job.
#[derive(Clone, Copy)]
enum Check {
    One(fn(&Job<'_>) -> Option<String>),
    Many(fn(&Job<'_>) -> Vec<String>),
}

impl Warning {
    fn messages(&self, job: &Job<'_>) -> Vec<String> {
        match self.check {
            Check::One(check) => Vec::from_iter(check(job)),
            Check::Many(check) => check(job),
        }
    }
}

/// Returns the lines that a command prints when it loads a job.
pub(crate) fn on_load(loaded: &LoadedJob) -> Vec<String> {
    let Some(job) = Job::loaded(loaded) else {
        return Vec::new();
    };
    let key = &loaded.key;
    let mut lines = Vec::new();
    for warning in TABLE {
        let prefix = match warning.output {
            Output::Sentence => format!("Warning: {key} "),
            Output::AfterKey => format!("{key}: "),
            Output::Plain => String::new(),
            Output::PlanWarning | Output::PlanNote => continue,
        };
        for message in warning.messages(&job) {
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

pub(crate) fn in_plan(job: &Job<'_>) -> PlanLines {
    let mut lines = PlanLines::default();
    for warning in TABLE {
        let list = match warning.output {
            Output::PlanWarning => &mut lines.warnings,
            Output::PlanNote => &mut lines.notes,
            Output::Sentence | Output::AfterKey | Output::Plain => continue,
        };
        list.extend(warning.messages(job));
    }
    lines
}
