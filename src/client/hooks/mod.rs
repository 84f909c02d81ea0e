//! Hooks around scheduler API calls, and plug-ins around commands. Both are written in Python and run in the loader,
//! together with the job file.

pub(crate) mod arguments;
pub(crate) mod changes;

use super::args::long_form;
use super::context::{Context, Settings};
use super::exit::{CommandError, Exit, Outcome};
use super::hooks::changes::HookChanges;
use super::jobfile::{LoadError, LoadedJob, Loader};
use super::key::ClusterJob;
use super::render::to_json;
use super::session::Session;
use super::transport::scheduler::{Retry, expect_ok};
use aurora_base::argv::{Arity, Flag};
use aurora_thrift::api::{Response, ResponseCode};
use aurora_thrift::service::Request;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::path::{Path, PathBuf};

/// The loader and the state of its hooks.
#[derive(Default)]
pub struct Hooks {
    /// Runs job files and hooks.
    pub loader: Loader,
    skipped: Vec<String>,
    /// Whether any plug-ins are loaded.
    has_plugins: bool,
    /// Whether plug-ins define hooks that apply to all jobs.
    global: bool,
    job: Option<HookedJob>,
}

/// The job passed to hooks.
#[derive(Clone)]
struct HookedJob {
    job: LoadedJob,
    file: PathBuf,
    is_json: bool,
    enabled: bool,
}

/// An API call, described with upstream's method and argument names.
pub(crate) struct HookedCall {
    /// Method name.
    pub method: &'static str,
    /// Arguments other than `config`.
    pub values: Value,
}

impl HookedCall {
    /// Creates a call whose first argument is a job key. `more` holds the remaining arguments.
    pub(crate) fn on_job(method: &'static str, key: &ClusterJob, more: Value) -> Self {
        let job = &key.job;
        let key = [&*key.cluster, job.role(), job.environment(), job.name()];
        let mut values = json!({ "job_key": key });
        if let (Value::Object(values), Value::Object(more)) = (&mut values, more) {
            values.extend(more);
        }
        Self { method, values }
    }
}

/// The outcome of the hooks for one event.
#[derive(Default, Deserialize)]
struct HookResults {
    /// Names of the hooks that vetoed the call.
    objections: Vec<String>,
    changes: Option<HookChanges>,
}

/// A command line after processing by plug-ins.
#[derive(Default)]
pub(crate) struct Dispatched {
    /// The command line.
    pub args: Vec<String>,
    /// Options that plug-ins add to every command.
    pub options: Vec<Flag>,
}

/// The loader's response to a plug-in request.
#[derive(Deserialize)]
struct PluginResponse {
    end: Option<i64>,
    said: Option<String>,
    printed: Option<String>,
    #[serde(default)]
    args: Vec<String>,
    #[serde(default)]
    options: Vec<AddedOption>,
    #[serde(default)]
    hooks: Vec<String>,
}

#[derive(Deserialize)]
struct AddedOption {
    name: String,
    short: Option<char>,
    switch: bool,
}

/// Returns the plug-in files, `plugins/*.py` next to each cluster file, sorted by name.
fn plugin_files(settings: &Settings) -> Vec<PathBuf> {
    let dirs = settings
        .cluster_files
        .iter()
        .filter_map(|file| file.parent());
    let mut files = Vec::new();
    for dir in dirs {
        let entries = std::fs::read_dir(dir.join("plugins"));
        let paths = entries
            .into_iter()
            .flatten()
            .flatten()
            .map(|one| one.path());
        let mut own: Vec<_> = paths
            .filter(|path| path.extension().is_some_and(|end| end == "py"))
            .collect();
        own.sort();
        files.append(&mut own);
    }
    files
}

fn plugin_error(error: &LoadError) -> CommandError {
    let message = format!("Error in a plug-in: {error}");
    CommandError::configuration(message)
}

/// Aborts the command if a plug-in requested it.
fn check_abort(ctx: &mut Context<'_>, around: &PluginResponse) -> Outcome<()> {
    if let Some(text) = &around.printed {
        ctx.print_block(text);
    }
    match around.end {
        None => Ok(()),
        Some(code) => {
            let exit = Exit::Child(u8::try_from(code).unwrap_or(1));
            Err(CommandError::new(
                exit,
                around.said.clone().unwrap_or_default(),
            ))
        }
    }
}

impl Hooks {
    /// Runs the installed plug-ins, which may modify the command line.
    ///
    /// # Errors
    ///
    /// Fails with status 3 if a plug-in is broken, or with the plug-in's status if it aborts the command.
    pub(crate) fn dispatch(
        &mut self,
        ctx: &mut Context<'_>,
        args: &[String],
    ) -> Outcome<Dispatched> {
        let files = plugin_files(&ctx.settings);
        if files.is_empty() {
            return Ok(Dispatched {
                args: args.to_vec(),
                options: Vec::new(),
            });
        }
        self.has_plugins = true;
        let around =
            self.around(json!({"do": "plug_in", "files": files, "args": long_form(args)}))?;
        check_abort(ctx, &around)?;
        self.global = !around.hooks.is_empty();
        let flag = |option: AddedOption| Flag {
            short: option.short,
            ..Flag::new(
                &option.name,
                if option.switch {
                    Arity::Switch
                } else {
                    Arity::Value
                },
            )
        };
        Ok(Dispatched {
            args: around.args,
            options: around.options.into_iter().map(flag).collect(),
        })
    }

    fn around(&mut self, request: Value) -> Outcome<PluginResponse> {
        let response = self.loader.call(request, None);
        let response = response.map_err(|error| plugin_error(&error))?;
        serde_json::from_value(response)
            .map_err(|error| CommandError::unknown(format!("invalid plug-in response: {error}")))
    }

    fn begin(
        &mut self,
        ctx: &mut Context<'_>,
        path: &[String],
        given: &Map<String, Value>,
        args: &[String],
    ) -> Outcome<()> {
        let skipped = ctx.skip_hooks.as_deref().unwrap_or_default();
        let names = skipped.split(',').map(str::trim);
        self.skipped = names
            .filter(|name| !name.is_empty())
            .map(str::to_owned)
            .collect();
        if !self.has_plugins {
            return Ok(());
        }
        let request = json!({
            "do": "begin",
            "noun": path.first(),
            // A command without a verb, such as `deploy`, is its own verb.
            "verb": path.last(),
            "options": given,
            "args": args,
            "skipped": self.skipped,
        });
        let around = self.around(request)?;
        check_abort(ctx, &around)
    }

    fn finish(&mut self, ctx: &mut Context<'_>, status: u8) {
        if self.has_plugins
            && let Err(error) = self.around(json!({"do": "finish", "result": status}))
        {
            ctx.warn_block(&error.message);
        }
    }

    /// Records the job that the command operates on.
    pub(crate) fn set_job(&mut self, job: &LoadedJob, file: &Path, is_json: bool) {
        let is_skipped = |hook: &String| self.skips(hook);
        self.job = Some(HookedJob {
            job: job.clone(),
            file: file.to_owned(),
            is_json,
            enabled: !job.hooks.iter().all(is_skipped),
        });
    }

    /// Returns whether any hook applies to calls for `job`.
    pub(crate) fn apply_to(&self, job: &LoadedJob) -> bool {
        self.global || !job.hooks.is_empty()
    }

    fn skips(&self, hook: &str) -> bool {
        self.skipped
            .iter()
            .any(|name| name == "all" || name == hook)
    }

    /// Runs the hooks of a call for one event.
    fn run(
        &mut self,
        hooked: &HookedCall,
        event: &str,
        more: Value,
    ) -> Result<HookResults, LoadError> {
        let enabled = self.job.as_ref().is_some_and(|job| job.enabled);
        if !enabled && !self.global {
            return Ok(HookResults::default());
        }
        let mut request = json!({
            "do": "hook",
            "event": event,
            "method": hooked.method,
            "values": hooked.values,
            "enabled": enabled,
            "skipped": self.skipped,
        });
        if let Some(HookedJob { job, is_json, .. }) = &self.job {
            request["converted"] = to_json(&job.config);
            if *is_json {
                request["json"] = job.job.clone();
            } else {
                request["job"] = json!(job.at);
            }
        }
        if let (Value::Object(request), Value::Object(more)) = (&mut request, more) {
            request.extend(more);
        }
        let response = self.loader.call(request, None)?;
        serde_json::from_value(response).map_err(|error| LoadError::Python(error.to_string()))
    }
}

/// Converts a response to the format that hooks expect.
fn reply(response: &Response) -> Value {
    let mut value = to_json(response);
    value["responseCode"] = json!(response.response_code.map(ResponseCode::number));
    value
}

impl Session<'_, '_> {
    /// Runs a command between the plug-ins' pre- and post-execution callbacks. `path` is the noun and verb, and `given`
    /// maps option and argument names to values.
    ///
    /// # Errors
    ///
    /// Fails if the command fails or a plug-in aborts it.
    pub(crate) fn around(
        &mut self,
        path: &[String],
        mut given: Map<String, Value>,
        args: &[String],
        command: impl FnOnce(&mut Self) -> Outcome,
    ) -> Outcome {
        let mut args = long_form(args);
        if self.hooks.has_plugins {
            arguments::expand_job(self, path, &mut given, &mut args)?;
        }
        self.hooks.begin(self.ctx, path, &given, &args)?;
        let outcome = command(self);
        let exit = match &outcome {
            Ok(exit) => exit,
            Err(error) => &error.exit,
        };
        self.hooks.finish(self.ctx, exit.code());
        outcome
    }

    /// Calls the scheduler with hooks and requires an OK response.
    ///
    /// # Errors
    ///
    /// See [`Session::hooked`] and [`Session::call_ok`].
    pub(crate) fn call_hooked_ok(
        &mut self,
        cluster: &str,
        request: &Request,
        repeat: Retry,
        heading: &str,
        hooked: &HookedCall,
    ) -> Outcome<()> {
        let response = self.call_hooked(cluster, &mut request.clone(), repeat, hooked)?;
        expect_ok(self.ctx, response, heading).map(|_| ())
    }

    /// Calls the scheduler with hooks. Changes made by `pre_` hooks are applied to the job in `request`.
    ///
    /// # Errors
    ///
    /// See [`Session::hooked`]. Also fails if the changed job is invalid.
    pub(crate) fn call_hooked(
        &mut self,
        cluster: &str,
        request: &mut Request,
        repeat: Retry,
        hooked: &HookedCall,
    ) -> Outcome<Response> {
        let changes = self.run_pre_hooks(hooked)?;
        self.run_then_report(hooked, |session| {
            if let Some(changes) = changes
                && let Some(HookedJob { job, file, .. }) = session.hooks.job.clone()
            {
                changes.apply(session, (&job, &file), request)?;
            }
            session.call(cluster, request, repeat)
        })
    }

    /// Runs `work`, an API call, with its hooks in upstream's order: pre hooks can veto the call, and post hooks
    /// receive its result.
    ///
    /// # Errors
    ///
    /// Fails if a hook vetoes the call (status 1) or the call fails.
    pub(crate) fn hooked(
        &mut self,
        hooked: &HookedCall,
        work: impl FnOnce(&mut Self) -> Outcome<Response>,
    ) -> Outcome<Response> {
        self.run_pre_hooks(hooked)?;
        self.run_then_report(hooked, work)
    }

    fn run_pre_hooks(&mut self, hooked: &HookedCall) -> Outcome<Option<HookChanges>> {
        let method = hooked.method;
        let results = self.hooks.run(hooked, "pre", json!({}));
        let HookResults {
            objections,
            changes,
        } = results.map_err(|error| {
            let message = format!("Failed to run the hooks of {method}: {error}");
            CommandError::new(Exit::Failure, message)
        })?;
        if !objections.is_empty() {
            let message = format!(
                "Pre hooks stopped call to {method}: {}",
                objections.join(", ")
            );
            return Err(CommandError::new(Exit::Failure, message));
        }
        Ok(changes)
    }

    /// Runs `work`, then the `post_` or `err_` hooks.
    fn run_then_report(
        &mut self,
        hooked: &HookedCall,
        work: impl FnOnce(&mut Self) -> Outcome<Response>,
    ) -> Outcome<Response> {
        let method = hooked.method;
        let result = work(self);
        let (event, more) = match &result {
            Ok(response) if response.response_code == Some(ResponseCode::Ok) => {
                ("post", json!({"reply": reply(response)}))
            }
            Ok(response) => ("err", json!({"reply": reply(response)})),
            Err(error) => ("err", json!({"lost": error.message})),
        };
        if let Err(error) = self.hooks.run(hooked, event, more) {
            let text = format!("Failed to run the hooks after {method}: {error}");
            self.ctx.warn_block(&text);
        }
        result
    }
}
