//! Job file rules, shared by JSON and Python.
//!
//! A job is first matched against the schema (`node`). Its references are then resolved and its values coerced to their
//! types (`render`). Finally, it is validated and converted.

mod backup;
mod checks;
mod convert;
mod equivalents;
mod image;
mod isolation;
mod kind;
mod node;
mod ports;
mod pyjson;
mod refs;
mod render;
mod runtime;
mod schema;
mod secrets;
mod short;
mod sizes;
mod source;
pub(crate) mod templates;
mod update;

#[cfg(test)]
mod tests;

pub(crate) use backup::backup_job_names;
pub(crate) use image::{has_image, split as split_image};
pub(super) use node::ValidationError;
pub(super) use render::Binding;

use super::source::OmittedFields;
use super::source_map::SourceMap;
use super::{FileError, FileErrorKind, LoadError, LoadResponse, LoadedJob, LoadedKey};
use aurora_model::RuntimeConfig;
use aurora_model::job_data::{JobData, predecessors};
use kind::JobKind;
use node::Node;
use render::{Renderer, UnboundRef};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;

/// The parts of a key that have defaults.
pub(super) const KEY_PARTS: [&str; 3] = ["cluster", "role", "environment"];

/// A job as written in its file.
#[derive(Debug)]
pub(super) struct RawJob {
    /// Name used in errors: `Job` or `jobs[0]`.
    pub root: String,
    /// The attributes; null clears an attribute.
    pub value: Value,
    /// Source locations of the attributes.
    pub source_map: SourceMap,
    /// An error reported by the loader.
    pub problem: Option<ValidationError>,
    /// Whether `value` has parts of its key that the file omits.
    pub omits_key: bool,
    /// The `edition` of its file, or null.
    pub edition: Value,
}

#[derive(Debug)]
struct Job {
    at: usize,
    root: String,
    node: Node,
    /// Whether `instances` is 'per-host', for which `node` has the default number.
    is_per_host: bool,
    kind: JobKind,
    omitted: OmittedFields,
    source_map: SourceMap,
    problem: Option<ValidationError>,
}

impl Job {
    /// Formats the file, line and path of a field.
    fn field_location(&self, field: &str) -> String {
        match self.source_map.of(field) {
            Some((file, line)) => format!("{file}:{line}: {}{field}", self.root),
            None => format!("{}{field}", self.root),
        }
    }

    /// Formats a field error on one line.
    fn describe(&self, error: &ValidationError) -> String {
        format!("{}: {}", self.field_location(&error.field), error.message)
    }
}

/// A parsed job file whose jobs are not fully validated yet.
#[derive(Debug)]
pub struct JobFile {
    name: String,
    jobs: Vec<Job>,
    bindings: Vec<Binding>,
    /// Warnings about the file as a whole.
    pub(super) warnings: Vec<String>,
    /// Names of the file's hooks.
    pub(super) hooks: Vec<String>,
    /// The value of the file-level `application`, which need not be a valid name.
    pub(crate) application: Option<String>,
    /// Whether a job leaves part of its key to the defaults, which all projects of a user share.
    pub(crate) omits_keys: bool,
    /// Whether a job is in the default environment because neither it nor the command names one.
    pub(crate) has_default_environment: bool,
    /// The jobs whose role is the caller's because neither they nor the command name one.
    pub(crate) with_default_role: Vec<LoadedKey>,
    /// Error message to use if there are no jobs.
    pub(super) empty_message: &'static str,
}

impl JobFile {
    /// Matches the jobs of a file against the schema. `bindings` are not applied yet; the first binding of a name wins.
    pub(super) fn shape(
        name: &str,
        given: impl IntoIterator<Item = RawJob>,
        bindings: Vec<Binding>,
    ) -> Result<Self, LoadError> {
        let mut file = Self {
            name: name.to_owned(),
            jobs: Vec::new(),
            bindings,
            warnings: Vec::new(),
            hooks: Vec::new(),
            application: None,
            omits_keys: false,
            has_default_environment: false,
            with_default_role: Vec::new(),
            empty_message: "`jobs` is empty; list a job in it, or run 'aurora remove JOB' to remove a deployed one",
        };
        let mut backups = Vec::new();
        for job in given {
            backups.extend(file.add(job)?);
        }
        // ORDER: generated backup jobs come last, because the loader identifies the file's own jobs by position.
        for job in backups {
            file.add(job)?;
        }
        for job in &file.jobs {
            checks::check_basics(&job.node)
                .map_err(|error| file.load_error(FileErrorKind::Type, job, error))?;
        }
        Ok(file)
    }

    /// Adds a job, and returns its backup jobs.
    fn add(&mut self, mut given: RawJob) -> Result<Vec<RawJob>, LoadError> {
        let (at, name) = (self.jobs.len(), &self.name);
        self.omits_keys |= given.omits_key || KEY_PARTS.iter().any(|it| given.value[it].is_null());
        if at == 0 && kind::is_other_variable(&given.edition) {
            self.warnings
                .push(format!("Warning: {name}: {}", kind::IGNORED));
        }
        let kind = JobKind::of(&given.value, &given.edition)
            .map_err(|message| LoadError::in_file(FileErrorKind::Type, message, name, None))?;
        let omitted = source::omitted_fields(&given.value);
        let expanded = short::apply_defaults(&mut given.value, kind);
        runtime::apply_exposed_defaults(&mut given.value);
        let is_per_host = given.value["instances"] == RuntimeConfig::PER_HOST;
        if is_per_host {
            given.value["instances"] = 1.into();
        }
        let mut job = Job {
            is_per_host,
            kind,
            omitted,
            at,
            root: given.root,
            node: Node::List(Vec::new()),
            source_map: given.source_map,
            problem: given.problem,
        };
        job.node = expanded
            .and_then(|()| image::apply_defaults(&mut given.value))
            .and_then(|()| Node::shape(&given.value, schema::Kind::Struct(schema::job())))
            .map_err(|error| self.load_error(FileErrorKind::Type, &job, error))?;
        let backups = match given.value.get("data") {
            Some(_) => backup::derive(&given.value, &self.key_of(&job), &job.source_map),
            None => Vec::new(),
        };
        self.jobs.push(job);
        Ok(backups)
    }

    /// Adds the loader's warnings about likely mistakes, unless the file has a job of Apache Aurora.
    pub(super) fn warn_about_mistakes(&mut self, mistakes: &[String]) {
        if self.jobs.iter().all(|it| it.kind == JobKind::Aurora) {
            self.warnings
                .extend(mistakes.iter().map(|it| format!("Warning: {it}")));
        }
    }

    /// Returns the path that the file was read from.
    pub(crate) fn path(&self) -> &Path {
        Path::new(&self.name)
    }

    #[must_use]
    pub fn keys(&self) -> Vec<LoadedKey> {
        self.jobs.iter().map(|job| self.key_of(job)).collect()
    }

    /// Sets the parts of each job's key that it omits.
    pub(super) fn complete_keys(&mut self, keys: &[LoadedKey]) {
        for (job, key) in self.jobs.iter_mut().zip(keys) {
            let Node::Struct(_, members) = &mut job.node else {
                continue;
            };
            for (name, value) in
                KEY_PARTS
                    .into_iter()
                    .zip([&key.cluster, &key.role, &key.environment])
            {
                let leaf = Node::Leaf(schema::Kind::String, value.as_str().into());
                members.entry(name).or_insert(leaf);
            }
        }
    }

    /// Validates and converts the job with the key `select`, or all jobs. `user` becomes their owner.
    ///
    /// # Errors
    ///
    /// See [`LoadError`].
    pub fn load(&self, select: Option<&LoadedKey>, user: &str) -> Result<LoadResponse, LoadError> {
        if self.jobs.is_empty() {
            return Err(self.selection(self.empty_message.to_owned()));
        }
        let mut response = LoadResponse {
            jobs: Vec::new(),
            file_warnings: self.warnings.clone(),
        };
        for job in self.chosen(select)? {
            let mut loaded = self.convert(job, user, &mut response.file_warnings)?;
            backup::place_dump(&mut loaded, self.siblings(job));
            response.jobs.push(loaded);
        }
        Ok(response)
    }

    /// Returns the images whose tags the selected jobs need resolved to digests, mapping name and tag to the cluster of
    /// one such job.
    ///
    /// # Errors
    ///
    /// Fails unless exactly one job has the selected key.
    pub(crate) fn images(
        &self,
        select: Option<&LoadedKey>,
    ) -> Result<BTreeMap<(String, String), String>, LoadError> {
        let mut found = BTreeMap::new();
        if self.jobs.is_empty() {
            return Ok(found);
        }
        for job in self.chosen(select)? {
            let mut renderer = Renderer::new(&self.bindings);
            // Errors in the job are reported when it is loaded.
            if renderer.render(&job.node, &Vec::new(), "").is_ok() {
                let images = renderer.open.iter().filter_map(|it| it.reference.image());
                let cluster = self.key_of(job).cluster;
                found.extend(images.map(|(name, tag)| {
                    let image = (name.to_owned(), tag.to_owned());
                    (image, cluster.clone())
                }));
            }
        }
        Ok(found)
    }

    /// Binds an image from [`JobFile::images`] to its digest reference.
    pub(crate) fn bind_image(&mut self, (name, tag): &(String, String), value: &str) {
        let binding = Binding::new(&format!("docker.image[{name}][{tag}]"), value);
        // The name came from a reference in the file, so it is valid.
        self.bindings.extend(binding);
    }

    /// Renders the jobs of the same cluster, role and environment, as far as they are needed.
    fn siblings<'a>(&'a self, job: &'a Job) -> impl Iterator<Item = Value> {
        let scope = |job: &Job| {
            let key = self.key_of(job);
            (key.cluster, key.role, key.environment)
        };
        let siblings = self.jobs.iter().filter(move |it| scope(it) == scope(job));
        siblings.filter_map(|it| {
            Renderer::new(&self.bindings)
                .render(&it.node, &Vec::new(), "")
                .ok()
        })
    }

    fn key_of(&self, job: &Job) -> LoadedKey {
        let part = |name: &str| {
            let Node::Struct(_, members) = &job.node else {
                return String::new();
            };
            let Some(node) = members.get(name) else {
                return LoadedKey::MISSING.to_owned();
            };
            let rendered = Renderer::new(&self.bindings).render(node, &vec![&job.node], "");
            match (&rendered, node) {
                (Ok(value), _) | (Err(_), Node::Leaf(_, value)) => pyjson::text(value),
                (Err(_), _) => String::new(),
            }
        };
        LoadedKey {
            cluster: part("cluster"),
            role: part("role"),
            environment: part("environment"),
            name: part("name"),
        }
    }

    fn chosen(&self, select: Option<&LoadedKey>) -> Result<Vec<&Job>, LoadError> {
        let all = self.jobs.iter();
        let Some(select) = select else {
            return Ok(all.collect());
        };
        let found: Vec<_> = all.filter(|job| self.key_of(job) == *select).collect();
        let message = match found.len() {
            1 => return Ok(found),
            0 => {
                let keys = self.keys();
                let keys: String = keys.iter().map(|key| format!("\n  {key}")).collect();
                format!("no job {select}; the file defines:{keys}")
            }
            count => {
                let lines = found.iter().filter_map(|job| job.source_map.of("."));
                let lines: Vec<_> = lines.map(|(_, line)| format!("line {line}")).collect();
                format!(
                    "{select} occurs {count} times: {}; give each job its own name",
                    lines.join(", ")
                )
            }
        };
        Err(self.selection(message))
    }

    fn convert(
        &self,
        job: &Job,
        user: &str,
        warnings: &mut Vec<String>,
    ) -> Result<LoadedJob, LoadError> {
        let invalid = |error| self.load_error(FileErrorKind::Type, job, error);
        if let Some(problem) = &job.problem {
            return Err(invalid(problem.clone()));
        }
        let mut renderer = Renderer::new(&self.bindings);
        let mut whole = renderer
            .render(&job.node, &Vec::new(), "")
            .map_err(invalid)?;
        if backup::is_backup_job(&whole) {
            renderer.open.retain(|it| !backup::is_command(&it.field));
        }
        runtime::check_references(&whole, &renderer.open)
            .map_err(|error| self.load_error(FileErrorKind::Unbound, job, error))?;
        self.reject_unbound(job, &renderer.open)?;
        if job.is_per_host {
            whole["instances"] = RuntimeConfig::PER_HOST.into();
        }
        checks::check_identifiers(&whole).map_err(invalid)?;
        warnings.extend(renderer.warnings.iter().map(|it| job.describe(it)));
        let key = self.key_of(job);
        let mut source = source::read(&whole, job.kind);
        source.omitted.clone_from(&job.omitted);
        source.notify_location = job.field_location(".notify");
        short::expand(&mut whole).map_err(invalid)?;
        runtime::normalize_stop_signals(&mut whole).map_err(invalid)?;
        image::expand_shorthand(&mut whole).map_err(invalid)?;
        if !image::runs_as_built(&whole) {
            let task = JobData::from_value(&whole).0.task;
            predecessors(&task.processes, &task.orders()).map_err(|error| {
                invalid(ValidationError::new(error.field, error.message).inside(".task"))
            })?;
        }
        let referenced = ports::referenced(&whole, &renderer.open);
        let ends = ports::resolved(&whole["announce"]["portmap"])
            .map_err(|message| invalid(ValidationError::new(".announce.portmap", message)))?;
        let ports = ports::requested(&referenced, &ends);
        let data = convert::executor_data(&whole);
        let runtime = runtime::config(&whole, &renderer.open, &ends).map_err(invalid)?;
        let passed = ports::requested(&ports::passed(&renderer.open), &ends);
        source.passed_ports = passed.into_iter().collect();
        source.referenced_ports = referenced;
        let config =
            convert::config(&whole, &key, user, &ports, &runtime, &data).map_err(invalid)?;
        sizes::check(&whole, &data).map_err(invalid)?;
        checks::check_announce(&whole, &ends).map_err(invalid)?;
        let update = update::settings(&whole["update_config"]).map_err(|error| {
            super::InvalidUpdateConfig(job.describe(&error.inside(".update_config")))
        });
        checks::check_rules(&whole)
            .map_err(|error| self.load_error(FileErrorKind::Fatal, job, error))?;
        let hooks = if whole["enable_hooks"] == true {
            self.hooks.clone()
        } else {
            Vec::new()
        };
        Ok(LoadedJob {
            key,
            at: job.at,
            hooks,
            config,
            archives: Vec::new(),
            source,
            update,
            job: whole,
        })
    }

    /// Rejects references that are unbound now and will not be bound at run time.
    fn reject_unbound(&self, job: &Job, open: &[UnboundRef]) -> Result<(), LoadError> {
        let means = match job.source_map {
            SourceMap::Text { .. } => "--bind",
            SourceMap::Fields(_) => ".bind() or --bind",
        };
        let reject = |open: &UnboundRef| {
            let reference = &open.reference;
            let mut message = format!("{{{{{reference}}}}} has no value; bind it with {means}");
            if reference.to_string().eq_ignore_ascii_case("port") {
                message += ", or write $PORT for the port on which a `command` must listen";
            }
            let error = ValidationError::new(open.field.clone(), message);
            Err(self.load_error(FileErrorKind::Unbound, job, error))
        };
        if let Some(open) = open
            .iter()
            .find(|open| !open.in_text || !open.reference.is_runtime())
        {
            return reject(open);
        }
        if open.is_empty() {
            return Ok(());
        }
        let mut bindings = self.bindings.clone();
        bindings.extend(open.iter().map(|open| Binding {
            name: open.reference.clone(),
            value: "0".to_owned(),
        }));
        let mut renderer = Renderer::new(&bindings);
        renderer
            .render(&job.node, &Vec::new(), "")
            .map_err(|error| self.load_error(FileErrorKind::Type, job, error))?;
        renderer.open.first().map_or(Ok(()), reject)
    }

    fn load_error(&self, kind: FileErrorKind, job: &Job, error: ValidationError) -> LoadError {
        let location = job.source_map.of(&error.field);
        let (file, line) = location.map_or_else(
            || (self.name.clone(), None),
            |(file, line)| (file, Some(line)),
        );
        LoadError::File(FileError {
            kind,
            message: error.message,
            file: Some(file),
            line,
            field: Some(format!("{}{}", job.root, error.field)),
            included_from: Vec::new(),
        })
    }

    fn selection(&self, message: String) -> LoadError {
        LoadError::in_file(FileErrorKind::Selection, message, &self.name, None)
    }
}
