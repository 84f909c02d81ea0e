//! Job files, `aurora deploy` and the commands that change jobs.

pub(crate) mod application;
pub(crate) mod build_steps;
pub(crate) mod build_transfers;
pub(crate) mod builds;
pub(crate) mod clean_workdir;
pub(crate) mod command_line;
pub(crate) mod cron;
pub(crate) mod examples;
pub(crate) mod init;
pub(crate) mod job_files;
pub(crate) mod job_versions;
pub(crate) mod per_host;
pub(crate) mod plans;
pub(crate) mod releases;
pub(crate) mod remedies;
pub(crate) mod reporting;
pub(crate) mod retention;
pub(crate) mod reverts;
pub(crate) mod short_form;
pub(crate) mod stored_jobs;
pub(crate) mod switch;
pub(crate) mod undo;
pub(crate) mod update_settings;
pub(crate) mod updates;
pub(crate) mod verbs;
pub(crate) mod warnings;
