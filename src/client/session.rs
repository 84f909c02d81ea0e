//! The state of a command: clusters, scheduler connections, web UI links and job files.

use super::clusters::{Cluster, ClusterError, Clusters};
use super::context::{Context, Settings};
use super::convert;
use super::defaults::KeyDefaults;
use super::exit::{CommandError, Exit, Outcome};
use super::files::{self, ArchiveCache};
use super::hooks::Hooks;
use super::images;
use super::jobfile::{self, JobFile, LoadError, LoadRequest, LoadResponse, LoadedJob, LoadedKey};
use super::key::{Binding, ClusterJob};
use super::temporary::TemporaryTask;
use super::transport::scheduler;
use super::transport::scheduler::{COMMAND_FAILURE, Retry, Scheduler, Transport};
use crate::warnings;
use aurora_base::rng::Rng;
use aurora_base::secret::hide;
use aurora_model::JobKey;
use aurora_model::tier::Tier;
use aurora_protocol::task_calls::{TaskCall, TaskResponse};
use aurora_thrift::api::{
    ACTIVE_STATES, Response, ResponseResult, ScheduleStatus, ScheduleStatusResult, ScheduledTask,
    TaskQuery, TierConfig,
};
use aurora_thrift::service::{GetTasksStatus, GetTasksWithoutConfigs, NoArguments, Request};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

impl From<ClusterError> for CommandError {
    fn from(error: ClusterError) -> Self {
        Self::new(Exit::InvalidConfiguration, error.to_string())
    }
}

/// A function that connects to the scheduler at an address.
pub type Connect<'c> = &'c dyn Fn(&str, &Settings) -> Box<dyn Transport>;

/// A running command.
pub struct Session<'w, 'a> {
    /// Streams, clock and settings.
    pub ctx: &'w mut Context<'a>,
    /// Hooks of the job file and of plug-ins.
    pub hooks: Hooks,
    /// The `Files` that this command has packed.
    pub(crate) archives: ArchiveCache,
    clusters: Clusters,
    connect: Connect<'w>,
    open: BTreeMap<String, Scheduler>,
    rng: Rng,
}

/// A job file and how to read it.
#[derive(Clone, Debug)]
pub(crate) struct JobSource<'s> {
    pub file: &'s Path,
    /// Bindings for references in the file.
    pub bind: &'s [Binding],
    /// Whether the file is JSON.
    pub read_json: bool,
}

impl<'s> JobSource<'s> {
    pub(crate) fn new(file: &'s Path, bind: &'s [Binding], read_json: bool) -> Self {
        Self {
            file,
            bind,
            read_json,
        }
    }
}

impl<'w, 'a> Session<'w, 'a> {
    /// Reads the cluster files.
    ///
    /// # Errors
    ///
    /// Fails with status 3 if a cluster file is invalid.
    pub fn start(ctx: &'w mut Context<'a>, connect: Connect<'w>, rng: Rng) -> Outcome<Self> {
        let clusters = Clusters::load(&ctx.settings.cluster_files)?;
        Ok(Self {
            ctx,
            hooks: Hooks::default(),
            archives: ArchiveCache::default(),
            clusters,
            connect,
            open: BTreeMap::new(),
            rng,
        })
    }

    /// Returns the cluster called `name`.
    ///
    /// # Errors
    ///
    /// Fails with status 3 if the cluster is unknown.
    pub fn cluster(&self, name: &str) -> Outcome<&Cluster> {
        Ok(self.clusters.get(name)?)
    }

    pub(crate) fn cluster_names(&self) -> Vec<String> {
        self.clusters.all().map(|c| c.name.clone()).collect()
    }

    /// Returns the name of the only cluster: see [`Clusters::sole`].
    pub(crate) fn sole_cluster(&self) -> Option<String> {
        self.clusters
            .sole(crate::transport::local::has_scheduler)
            .map(|it| it.name.clone())
    }

    /// Calls the scheduler of `cluster`.
    ///
    /// # Errors
    ///
    /// Fails if the cluster is unknown (status 3) or there is no response; see [`Scheduler::call`].
    pub fn call(&mut self, cluster: &str, request: &Request, repeat: Retry) -> Outcome<Response> {
        let (scheduler, ctx) = self.connect(cluster)?;
        scheduler.call(ctx, request, repeat)
    }

    /// Sends a task call to `cluster`.
    ///
    /// # Errors
    ///
    /// See [`Session::call`].
    pub(crate) fn call_tasks(&mut self, cluster: &str, call: &TaskCall) -> Outcome<TaskResponse> {
        let (scheduler, ctx) = self.connect(cluster)?;
        let response = scheduler.call_tasks(ctx, &call.encode())?;
        let response = TaskResponse::decode(&response);
        response.map_err(|error| CommandError::unknown(format!("The scheduler sent {error}")))
    }

    /// Sends a GET request to the scheduler of `cluster`.
    ///
    /// # Errors
    ///
    /// See [`Session::call`].
    pub(crate) fn read_page(&mut self, cluster: &str, path: &str) -> Outcome<Vec<u8>> {
        let (scheduler, ctx) = self.connect(cluster)?;
        scheduler.read_page(ctx, path)
    }

    /// Returns the URL of the last request to `cluster`, after redirects.
    pub(crate) fn last_url(&self, cluster: &str) -> Option<&str> {
        self.open.get(cluster)?.last_url()
    }

    /// Returns the scheduler URI and settings of `cluster`, for opening additional connections.
    ///
    /// # Errors
    ///
    /// Fails with status 3 if the cluster is unknown.
    pub fn address(&self, cluster: &str) -> Outcome<(String, Settings)> {
        let found = self.cluster(cluster)?;
        Ok((found.scheduler_uri()?, found.settings(&self.ctx.settings)?))
    }

    /// Returns a new connection to the scheduler at `uri`.
    pub(crate) fn connect_to(&mut self, uri: String, settings: &Settings) -> Scheduler {
        let transport = (self.connect)(&uri, settings);
        Scheduler::new(transport, uri, Rng::from_seed(self.rng.next_u64()))
    }

    /// Sends all further calls for `cluster` to this scheduler.
    pub(crate) fn set_connection(&mut self, cluster: &str, scheduler: Scheduler) {
        self.open.insert(cluster.to_owned(), scheduler);
    }

    /// Returns the connection to the scheduler of `cluster`.
    pub(crate) fn connect(&mut self, cluster: &str) -> Outcome<(&mut Scheduler, &mut Context<'a>)> {
        if !self.open.contains_key(cluster) {
            let (uri, settings) = self.address(cluster)?;
            let scheduler = self.connect_to(uri, &settings);
            self.open.insert(cluster.to_owned(), scheduler);
        }
        let scheduler = self
            .open
            .get_mut(cluster)
            .expect("the connection was just inserted");
        Ok((scheduler, self.ctx))
    }

    /// Calls the scheduler of `cluster` and requires an OK response.
    ///
    /// # Errors
    ///
    /// See [`Session::call`]. Any other response fails with [`Exit::Api`] and a message under `heading`.
    pub(crate) fn call_ok(
        &mut self,
        cluster: &str,
        request: &Request,
        repeat: Retry,
        heading: &str,
    ) -> Outcome<Option<ResponseResult>> {
        let response = self.call(cluster, request, repeat)?;
        scheduler::expect_ok(self.ctx, response, heading)
    }

    /// Sends a read-only request. Returns `None` if the response holds no result of type `T`.
    pub(crate) fn query<T: TryFrom<ResponseResult>>(
        &mut self,
        cluster: &str,
        request: &Request,
    ) -> Outcome<Option<T>> {
        let result = self.call_ok(cluster, request, Retry::Always, COMMAND_FAILURE)?;
        Ok(result.and_then(|result| result.try_into().ok()))
    }

    /// Returns the tasks of a job without their executor data. An empty `statuses` means all states.
    ///
    /// # Errors
    ///
    /// Fails if there is no response, or if it is not OK.
    pub fn tasks(
        &mut self,
        key: &ClusterJob,
        statuses: &[ScheduleStatus],
        instances: Option<&BTreeSet<u32>>,
    ) -> Outcome<Vec<ScheduledTask>> {
        self.query_tasks(key, task_query(&key.job, statuses, instances))
    }

    /// Returns the job's tasks in any state.
    pub(crate) fn all_tasks(&mut self, key: &ClusterJob) -> Outcome<Vec<ScheduledTask>> {
        self.tasks(key, &[], None)
    }

    /// Like [`Session::tasks`], but returns the tasks of all instances, and those of the job's builds and runs.
    pub(crate) fn tasks_and_temporary(
        &mut self,
        key: &ClusterJob,
        statuses: &[ScheduleStatus],
    ) -> Outcome<(Vec<ScheduledTask>, Vec<TemporaryTask>)> {
        let mut query = task_query(&key.job, statuses, None);
        query.with_temporary = Some(true);
        let mut tasks = self.query_tasks(key, query)?;
        let temporary = TemporaryTask::among(key, &tasks);
        tasks.retain(|it| TemporaryTask::new(key, it).is_none());
        Ok((tasks, temporary))
    }

    fn query_tasks(&mut self, key: &ClusterJob, query: TaskQuery) -> Outcome<Vec<ScheduledTask>> {
        let request = Request::GetTasksWithoutConfigs(Box::new(GetTasksWithoutConfigs {
            query: Some(query),
        }));
        let found: ScheduleStatusResult = self.query(&key.cluster, &request)?.unwrap_or_default();
        Ok(found.tasks)
    }

    /// Returns the matching tasks, including their executor data.
    pub(crate) fn tasks_with_configs(
        &mut self,
        key: &ClusterJob,
        query: TaskQuery,
    ) -> Outcome<Vec<ScheduledTask>> {
        let request = Request::GetTasksStatus(Box::new(GetTasksStatus { query: Some(query) }));
        let found: ScheduleStatusResult = self.query(&key.cluster, &request)?.unwrap_or_default();
        Ok(found.tasks)
    }

    /// Returns the active tasks of a job.
    ///
    /// # Errors
    ///
    /// See [`Session::tasks`]; a rejection has status 10.
    pub(crate) fn active_tasks(&mut self, key: &ClusterJob) -> Outcome<Vec<ScheduledTask>> {
        self.tasks(key, ACTIVE_STATES, None)
    }

    /// Returns the web UI URL of the scheduler, a role, an environment or a job.
    ///
    /// # Errors
    ///
    /// Fails with status 3 if the cluster is unknown or has no address.
    pub fn page(&self, cluster: &str, path: &[&str]) -> Outcome<String> {
        let mut url = hide(&self.cluster(cluster)?.display_uri()?).into_owned();
        url.push_str("scheduler");
        for part in path {
            url.push('/');
            url.push_str(part);
        }
        Ok(url)
    }

    /// Returns the web UI URL of a job.
    ///
    /// # Errors
    ///
    /// See [`Session::page`].
    pub(crate) fn job_page(&self, key: &ClusterJob) -> Outcome<String> {
        let job = &key.job;
        self.page(&key.cluster, &[job.role(), job.environment(), job.name()])
    }

    /// Opens the job's page in a browser if `wanted` is set.
    ///
    /// # Errors
    ///
    /// See [`Session::page`].
    pub(crate) fn open_job_page(&mut self, key: &ClusterJob, wanted: bool) -> Outcome<()> {
        if wanted {
            let url = self.job_page(key)?;
            self.open_browser(&url);
        }
        Ok(())
    }

    /// Opens `url` in a browser, or prints it if no browser can be started.
    pub(crate) fn open_browser(&mut self, url: &str) {
        let own = self.ctx.settings.browser.clone();
        let default = if cfg!(target_os = "macos") {
            "open"
        } else {
            "xdg-open"
        };
        let browser = own.unwrap_or_else(|| default.to_owned());
        let started = Command::new(&browser)
            .arg(url)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
        if let Err(error) = started {
            self.ctx.warn(&format!(
                "cannot start browser {browser} ({error}); open {url} manually"
            ));
        }
    }

    /// Loads a job from its file without contacting the scheduler.
    ///
    /// # Errors
    ///
    /// Fails with status 3 if the file or the job is invalid, or with status 1 on a fatal rule violation.
    pub(crate) fn read_job(
        &mut self,
        key: &ClusterJob,
        source: &JobSource<'_>,
    ) -> Outcome<LoadedJob> {
        let mut job = self.read_unpacked_job(key, source)?;
        let printed = warnings::lines_on_load(&job, None);
        files::pack(self, source.file, &mut job)?;
        // Only packing reads the templates, which decide whether a port is used.
        for warning in warnings::lines_on_load(&job, None) {
            if !printed.contains(&warning) {
                self.ctx.warn(&warning);
            }
        }
        Ok(job)
    }

    fn read_unpacked_job(
        &mut self,
        key: &ClusterJob,
        source: &JobSource<'_>,
    ) -> Outcome<LoadedJob> {
        let request = self.load_request(source, Some(key));
        let mut file = self.read_file(&request)?;
        let response = self.load_unpacked(&mut file, request.select.as_ref(), &request.user)?;
        for warning in &response.warnings() {
            self.ctx.print_error_block(warning);
        }
        let job = response.jobs.into_iter().next().ok_or_else(|| {
            let file = source.file.display();
            configuration_error(&format!("{file} does not define {key}"))
        })?;
        self.hooks.set_job(&job, source.file, source.read_json);
        Ok(job)
    }

    /// Loads the jobs of a file, packs their `Files`, and resolves the image tags that they reference.
    ///
    /// # Errors
    ///
    /// See [`Session::read_job`].
    pub fn load(&mut self, request: &LoadRequest) -> Outcome<LoadResponse> {
        let mut file = self.read_file(request)?;
        self.load_from(&mut file, request.select.as_ref(), &request.user)
    }

    /// Evaluates a job file: the first half of [`Session::load`].
    pub(crate) fn read_file(&mut self, request: &LoadRequest) -> Outcome<JobFile> {
        let given = request.select.as_ref().map(KeyDefaults::from);
        self.read_file_with(request, given.unwrap_or_default())
    }

    /// Like [`Session::read_file`], with values for the parts of keys that the file omits.
    pub(crate) fn read_file_with(
        &mut self,
        request: &LoadRequest,
        given: KeyDefaults<'_>,
    ) -> Outcome<JobFile> {
        let mut file =
            jobfile::read(request, &mut self.hooks.loader).map_err(|error| load_error(&error))?;
        self.complete_keys(&mut file, request, given)?;
        Ok(file)
    }

    /// Loads one job of an evaluated file, or all: the second half of [`Session::load`].
    pub(crate) fn load_from(
        &mut self,
        file: &mut JobFile,
        select: Option<&LoadedKey>,
        user: &str,
    ) -> Outcome<LoadResponse> {
        let mut loaded = self.load_unpacked(file, select, user)?;
        for job in &mut loaded.jobs {
            files::pack(self, file.path(), job)?;
        }
        Ok(loaded)
    }

    fn load_unpacked(
        &mut self,
        file: &mut JobFile,
        select: Option<&LoadedKey>,
        user: &str,
    ) -> Outcome<LoadResponse> {
        let images = file.images(select);
        for (image, cluster) in images.map_err(|error| load_error(&error))? {
            let cluster = self.cluster(&cluster)?.clone();
            let found = images::resolve(self, &cluster, &image);
            file.bind_image(
                &image,
                &found.map_err(|reason| configuration_error(&reason))?,
            );
        }
        let response = file.load(select, user);
        response.map_err(|error| load_error(&error))
    }

    /// Loads a job for a command that submits it.
    ///
    /// # Errors
    ///
    /// See [`Session::load_job_to_compare`]. Also fails if a default would take something from the deployed job.
    pub(crate) fn load_job(
        &mut self,
        key: &ClusterJob,
        source: &JobSource<'_>,
    ) -> Outcome<LoadedJob> {
        let job = self.load_job_to_compare(key, source)?;
        super::plan::new_defaults::check(self, key, &job)?;
        Ok(job)
    }

    /// Loads a job and fills in its tier from the scheduler's tier configuration.
    ///
    /// # Errors
    ///
    /// See [`Session::read_job`]. Also fails with status 3 if the cluster is unknown or the tiers cannot be fetched.
    pub(crate) fn load_job_to_compare(
        &mut self,
        key: &ClusterJob,
        source: &JobSource<'_>,
    ) -> Outcome<LoadedJob> {
        self.cluster(&key.cluster)?;
        let job = self.read_job(key, source)?;
        let job = self.with_tiers(&key.cluster, job)?;
        self.hooks.set_job(&job, source.file, source.read_json);
        Ok(job)
    }

    /// Fills in the tier of a job, and fits the job to its scheduler.
    pub(crate) fn with_tiers(&mut self, cluster: &str, mut job: LoadedJob) -> Outcome<LoadedJob> {
        let request = Request::GetTierConfigs(Box::new(NoArguments));
        let heading = "Failed to fetch the scheduler's tiers:";
        let tiers = self
            .call_ok(cluster, &request, Retry::Always, heading)
            .map_err(|error| match error.exit {
                Exit::Auth => error,
                _ => configuration_error(&error.message),
            })?;
        if let Some(ResponseResult::GetTierConfigResult(tiers)) = tiers {
            let named: Vec<_> = tiers.tiers.iter().filter_map(named_tier).collect();
            let names = Vec::from_iter(named.iter().map(|(name, _)| *name));
            // The scheduler rejects the job with upstream's message, which lists no tiers.
            if let Some(tier) = job.job["tier"].as_str()
                && !names.contains(&tier)
            {
                let (key, names) = (&job.key, names.join(", "));
                self.ctx.warn(&format!(
                    "{key} has the unknown tier '{tier}'. Omit `tier`, or choose one of: {names}."
                ));
            }
            job.apply_tiers(
                tiers.default_tier_name.as_deref().unwrap_or_default(),
                &named,
            );
            super::plan::support::fit(self, &mut job, &tiers)?;
        }
        Ok(job)
    }

    /// Loads the job file passed to a command, only for its hooks.
    ///
    /// # Errors
    ///
    /// See [`Session::read_job`].
    pub(crate) fn read_hooks(
        &mut self,
        key: &ClusterJob,
        file: Option<&PathBuf>,
        bind: &[Binding],
        read_json: bool,
    ) -> Outcome<()> {
        if let Some(file) = file {
            let source = JobSource::new(file, bind, read_json);
            self.read_unpacked_job(key, &source)?;
        }
        Ok(())
    }

    /// Builds a request to load one job or all jobs of a file.
    pub(crate) fn load_request(
        &self,
        source: &JobSource<'_>,
        key: Option<&ClusterJob>,
    ) -> LoadRequest {
        let pair = |b: &Binding| (b.name.clone(), b.value.clone());
        LoadRequest {
            file: source.file.to_owned(),
            bindings: source.bind.iter().map(pair).collect(),
            select: key.map(|key| LoadedKey {
                cluster: key.cluster.clone(),
                role: key.job.role().to_owned(),
                environment: key.job.environment().to_owned(),
                name: key.job.name().to_owned(),
            }),
            read_json: source.read_json,
            user: self.ctx.settings.user.clone(),
        }
    }
}

fn named_tier(config: &TierConfig) -> Option<(&str, Tier)> {
    let setting = |name| config.settings.get(name);
    let is_set = |name| setting(name).is_some_and(|it| it.eq_ignore_ascii_case("true"));
    let tier = Tier {
        preemptible: is_set("preemptible"),
        revocable: is_set("revocable"),
    };
    Some((config.name.as_deref()?, tier))
}

pub(crate) fn configuration_error(reason: &str) -> CommandError {
    let message = format!("Error loading configuration: {reason}");
    CommandError::configuration(message)
}

pub(crate) fn load_error(error: &LoadError) -> CommandError {
    if error.exit_status() == Exit::Failure.code() {
        return CommandError::new(Exit::Failure, format!("FATAL] {error}"));
    }
    configuration_error(&error.to_string())
}

/// Builds a query for the tasks of one job.
pub(crate) fn task_query(
    job: &JobKey,
    statuses: &[ScheduleStatus],
    instances: Option<&BTreeSet<u32>>,
) -> TaskQuery {
    TaskQuery {
        job_keys: vec![convert::job_key(job)],
        statuses: statuses.to_vec(),
        instance_ids: instances.map(wire_instances).unwrap_or_default(),
        ..TaskQuery::default()
    }
}

/// Converts instances to the API's type. Out-of-range numbers cannot exist and are omitted.
pub(crate) fn wire_instances(instances: &BTreeSet<u32>) -> Vec<i32> {
    instances
        .iter()
        .filter_map(|&i| i32::try_from(i).ok())
        .collect()
}

pub(crate) fn instance_of(task: &ScheduledTask) -> Option<u32> {
    u32::try_from(task.assigned_task.as_ref()?.instance_id).ok()
}

/// Formats instances as a list: `[0, 2]`.
pub(crate) fn show_instances<'i>(instances: impl IntoIterator<Item = &'i u32>) -> String {
    let numbers: Vec<String> = instances.into_iter().map(u32::to_string).collect();
    format!("[{}]", numbers.join(", "))
}
