//! Loads job files and converts their jobs for the API.
//!
//! `.aurora` files are Python. `python3` runs them with the loader in `src/client/loader`, which is embedded here, and
//! returns their jobs in the format of JSON job files. From there on, both formats are processed identically; see
//! `rules`.

mod duplicates;
mod examples;
mod json;
mod lines;
mod loader;
mod python;
mod rules;
mod source;
mod source_map;
mod tiers;

pub use loader::Loader;
pub(crate) use python::EvaluatedJob;
pub use rules::JobFile;
pub(crate) use rules::{backup_job_names, has_image, split_image, templates};
pub(crate) use source::Source;

use crate::files::Archive;
use aurora_model::tier::{Tier, Tiers};
use aurora_thrift::api::{JobConfiguration, JobUpdateSettings};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::sync::Arc;
use thiserror::Error;

pub(crate) const AURORA_EXECUTOR: &str = "AuroraExecutor";

/// The four parts of a job key.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LoadedKey {
    /// Cluster name, as defined in `clusters.json`.
    pub cluster: String,
    pub role: String,
    pub environment: String,
    /// Job name.
    pub name: String,
}

impl LoadedKey {
    /// Stands for a part that the file omits.
    pub(crate) const MISSING: &str = "{MISSING}";
}

impl std::fmt::Display for LoadedKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self {
            cluster,
            role,
            environment,
            name,
        } = self;
        write!(f, "{cluster}/{role}/{environment}/{name}")
    }
}

/// A request to load jobs.
#[derive(Clone, Debug, Deserialize)]
pub struct LoadRequest {
    /// The job file.
    pub file: PathBuf,
    /// `--bind name=value` pairs in command-line order.
    pub bindings: Vec<(String, String)>,
    /// The job to load, or all jobs of the file.
    pub select: Option<LoadedKey>,
    /// `--read-json`.
    pub read_json: bool,
    /// The user running the client; becomes `owner.user`.
    pub user: String,
}

/// The jobs of a file.
#[derive(Clone, Debug)]
pub struct LoadResponse {
    /// Jobs in file order; exactly one if the request selects a job.
    pub jobs: Vec<LoadedJob>,
    /// Messages for stderr about the text of the file.
    pub(crate) file_warnings: Vec<String>,
}

impl LoadResponse {
    /// Returns all messages for stderr, for a command that has no deployed job to compare with.
    pub fn warnings(&self) -> Vec<String> {
        let mut all = self.file_warnings.clone();
        for job in &self.jobs {
            all.extend(crate::warnings::lines_on_load(job, None));
        }
        all
    }
}

/// An error in `update_config`, which only fails the commands that use it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidUpdateConfig(String);

/// One job of a file.
#[derive(Clone, Debug)]
pub struct LoadedJob {
    pub key: LoadedKey,
    /// The complete job with all defaults and sorted keys, as printed by `job inspect --write-json`.
    pub job: Value,
    /// The configuration for the API.
    pub config: JobConfiguration,
    /// The packed `Files`. `Session::load` adds them here and to `config`.
    pub(crate) archives: Vec<Arc<Archive>>,
    /// How the job was written.
    pub(crate) source: Source,
    /// The update settings, or the reason why `update_config` is invalid (exit status 3).
    pub update: Result<JobUpdateSettings, InvalidUpdateConfig>,
    /// The names of the file's hooks, if the job enables them.
    pub hooks: Vec<String>,
    /// Zero-based index of the job in its file.
    pub at: usize,
}

/// Error returned when a job file cannot be loaded.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum LoadError {
    /// Python is not installed.
    #[error(
        "python3 was not found in PATH; .aurora files are Python: install python3 or use --read-json"
    )]
    NoPython,
    /// Python could not be run, was killed, timed out or sent an invalid response.
    #[error("{0}")]
    Python(String),
    /// The file is invalid.
    #[error("{0}")]
    File(FileError),
}

/// Kinds of errors in job files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileErrorKind {
    /// The file cannot be read.
    NotFound,
    /// The file is not valid Python, or not valid JSON.
    Syntax,
    /// The file's own code raised an exception.
    Exception,
    /// No job, or more than one, has the requested key.
    Selection,
    /// A value is missing, invalid or of the wrong type.
    Type,
    /// A `{{reference}}` has no value.
    Unbound,
    /// A rule violation for which upstream's client exits with status 1.
    Fatal,
}

/// An error with its source location.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileError {
    pub kind: FileErrorKind,
    /// Description of the error; may span several lines.
    pub message: String,
    /// File that contains the error.
    pub file: Option<String>,
    /// One-based line number.
    pub line: Option<u32>,
    /// Path of the field, such as `jobs[0].task.resources.cpu`.
    pub field: Option<String>,
    /// `file:line` of each enclosing `include`, innermost first.
    #[serde(default)]
    pub included_from: Vec<String>,
}

impl std::fmt::Display for FileError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if let Some(file) = &self.file {
            write!(f, "{file}:")?;
            if let Some(line) = self.line {
                write!(f, "{line}:")?;
            }
            write!(f, " ")?;
        }
        if let Some(field) = &self.field {
            write!(f, "{field}: ")?;
        }
        write!(f, "{}", self.message)?;
        for location in &self.included_from {
            write!(f, "\n  included from {location}")?;
        }
        if let Some(example) = examples::for_error(self) {
            write!(f, "\nExample: {example}")?;
        }
        Ok(())
    }
}

impl LoadError {
    fn in_file(kind: FileErrorKind, message: String, file: &str, line: Option<u32>) -> Self {
        Self::File(FileError {
            kind,
            message,
            file: Some(file.to_owned()),
            line,
            field: None,
            included_from: Vec::new(),
        })
    }

    /// Returns the client's exit status: 1 for errors that are fatal in upstream's client, 3 (invalid configuration)
    /// for all others.
    #[must_use]
    pub fn exit_status(&self) -> u8 {
        match self {
            Self::File(error) if error.kind == FileErrorKind::Fatal => 1,
            Self::NoPython | Self::Python(_) | Self::File(_) => 3,
        }
    }
}

impl LoadedJob {
    /// Fills in `tier` and `production` from the scheduler's tiers, in the configuration and in the
    /// executor's data. A job without a tier gets the first one that is not revocable and whose
    /// `preemptible` is the opposite of the job's `production`, or else the default. A job with a
    /// known tier gets that tier's `production`.
    pub(crate) fn apply_tiers(&mut self, default: &str, tiers: &[(&str, Tier)]) {
        let task = self.config.task_config.get_or_insert_default();
        tiers::apply(&mut self.job, task, default, tiers);
    }

    /// Like [`Self::apply_tiers`], using the scheduler's default tiers.
    pub(crate) fn apply_default_tiers(&mut self) {
        let tiers = Tiers::default();
        self.apply_tiers(tiers.default_name(), &Vec::from_iter(tiers.iter()));
    }
}

/// Reads a job file, or runs it if it is Python. Its output goes to stderr. Its hooks can be run for as long as
/// `loader` lives.
///
/// # Errors
///
/// See [`LoadError`], whose message is user-facing.
pub fn read(request: &LoadRequest, loader: &mut Loader) -> Result<JobFile, LoadError> {
    if request.read_json {
        json::read(request, &Value::Null)
    } else {
        python::evaluate(request, loader, &Value::Null)
    }
}

/// Gives each job of the file that was read last the parts of its key that it omits.
pub(crate) fn complete_keys(
    file: &mut JobFile,
    keys: &[LoadedKey],
    request: &LoadRequest,
    loader: &mut Loader,
) -> Result<(), LoadError> {
    if request.read_json {
        file.complete_keys(keys);
    } else if file.keys() != keys {
        python::complete_keys(file, keys, request, loader)?;
    }
    Ok(())
}

/// Returns the job fields used to wrap a standalone task.
fn wrapper_job(request: &LoadRequest) -> Value {
    json!({"cluster": "local", "role": request.user, "environment": "thermos"})
}

/// Reads the tasks of a file in order to run them without a scheduler: the tasks of its jobs, or the tasks that it
/// exports.
///
/// # Errors
///
/// See [`LoadError`].
pub fn read_tasks(request: &LoadRequest, loader: &mut Loader) -> Result<JobFile, LoadError> {
    let around = wrapper_job(request);
    let mut file = if request.read_json {
        json::read(request, &around)?
    } else {
        python::evaluate(request, loader, &around)?
    };
    let mut keys = file.keys();
    for key in &mut keys {
        [key.cluster, key.role, key.environment] =
            rules::KEY_PARTS.map(|it| around[it].as_str().unwrap_or_default().to_owned());
    }
    complete_keys(&mut file, &keys, request, loader)?;
    Ok(file)
}

/// Builds a job file from a single task in the format of JSON job files.
///
/// # Errors
///
/// See [`LoadError`].
pub fn from_task(request: &LoadRequest, task: Value) -> Result<JobFile, LoadError> {
    json::from_task(request, task, &wrapper_job(request))
}

/// Parses the loader's response for an `.aurora` file.
///
/// # Errors
///
/// See [`LoadError`].
pub fn from_response(request: &LoadRequest, response: Value) -> Result<JobFile, LoadError> {
    python::from_response(request, response)
}

/// Loads the jobs of a file.
#[cfg(test)]
pub(crate) fn load(request: &LoadRequest, loader: &mut Loader) -> Result<LoadResponse, LoadError> {
    read(request, loader)?.load(request.select.as_ref(), &request.user)
}

/// Returns the keys of the jobs in a file without validating the jobs.
#[cfg(test)]
pub(crate) fn list(request: &LoadRequest) -> Result<Vec<LoadedKey>, LoadError> {
    Ok(read(request, &mut Loader::default())?.keys())
}

#[cfg(test)]
mod tests;

/// Returns the `Build` of a rendered job, or each of its steps.
pub(crate) fn build_steps(job: &Value) -> &[Value] {
    match &job["build"] {
        Value::Null => &[],
        Value::Array(steps) => steps,
        one => std::slice::from_ref(one),
    }
}
