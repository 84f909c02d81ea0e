//! Runs tasks in the containers of a Docker engine.
//!
//! The executor is the container's init process. It is mounted into the container, as are the task directory, at its
//! host path, and the sandbox, at the path that Mesos uses. As for any task, it runs the processes as the task's user;
//! privilege escalation through the image is disabled.
//!
//! The executor runs as root, while the image's symlinks and volumes can redirect any path that the image can predict.
//! The executor's binary and files are therefore reached through a mount with a random name.
//!
//! A container's name is derived from its task, so a restarted agent finds a container that it was about to start.

use super::engine::{Engine, EngineError};
use super::parameters::{Request, append};
use super::{credentials, docker_disk, docker_user, holds_socket, linkage};
use crate::cgroup::mount_points;
use crate::limits::LimitConfig;
use crate::settings::TaskPolicy;
use aurora_base::percent;
use aurora_base::rng::Rng;
use aurora_base::sync::Live;
use aurora_executor::confinement;
use aurora_executor::engine::{self, EXECUTOR_CAPABILITIES};
use aurora_executor::layout::SandboxLayout;
use aurora_executor::{network, paths, task_files};
use aurora_model::failure_text::IMAGE_PULL;
use aurora_model::{Container, DockerParameter, VolumeMode};
use aurora_net::http1::Method;
use aurora_net::rt;
use aurora_protocol::order::Order;
use aurora_registry::Reference;
use nix::unistd::{Gid, Uid};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use thiserror::Error;

/// File name of the executor in a container.
pub(super) const EXECUTOR: &str = "aurora-executor";
/// File name of the host's dynamic loader in a container, and its option for the library directory.
const LOADER: &str = "ld.so";
const LIBRARY_OPTION: &str = "--library-path";
/// Prefix of the random path of the executor's private mount.
pub(crate) const PRIVATE_PREFIX: &str = "/.aurora-";
/// Exists if SELinux is enabled.
const SELINUX: &str = "/sys/fs/selinux/enforce";
/// Minimum memory limit that an engine accepts.
const MEMORY_MIN: u64 = 6 << 20;

/// An error that prevents a task's container from starting.
#[derive(Debug, Error)]
pub(crate) enum DockerError {
    /// The engine is unavailable; the task may run elsewhere.
    #[error("{0}")]
    Unavailable(EngineError),
    /// The task cannot run as configured.
    #[error("{0}")]
    Invalid(String),
}

impl From<EngineError> for DockerError {
    fn from(error: EngineError) -> Self {
        match error {
            EngineError::Unreachable { .. } => Self::Unavailable(error),
            // The engine is still processing a request from before it or the agent was killed.
            error if error.is_conflict() => Self::Unavailable(error),
            EngineError::Rejected { .. } => Self::Invalid(error.to_string()),
        }
    }
}

/// Parameters for starting a container.
#[derive(Debug)]
pub(crate) struct StartOptions<'a> {
    /// The task directory.
    pub(crate) directory: &'a Path,
    /// The task's order.
    pub(crate) order: &'a Order,
    /// Path of the executor binary.
    pub(crate) executor: &'a Path,
    /// Flags for the executor.
    pub(crate) words: &'a [String],
    /// Limits for all tasks.
    pub(crate) limits: &'a LimitConfig,
    /// Whether the processes run as a user of the image.
    pub(crate) has_image_user: bool,
}

/// A Docker engine that runs tasks.
#[derive(Clone, Debug)]
pub(crate) struct Docker {
    engine: Engine,
    policy: Live<TaskPolicy>,
}

fn parse(image: &str) -> Result<Reference, DockerError> {
    Reference::parse(image).map_err(|error| DockerError::Invalid(error.to_string()))
}

/// The name of a task's container.
pub(crate) fn name_of(task: &str) -> String {
    format!("aurora-{task}")
}

impl Docker {
    /// Creates the client without contacting the engine.
    pub(crate) fn new(policy: Live<TaskPolicy>) -> Self {
        Self {
            engine: Engine::new(policy.get().containers.docker_socket.clone()),
            policy,
        }
    }

    async fn post(&self, target: &str, body: &Value) -> Result<Value, EngineError> {
        self.engine.call(Method::Post, target, Some(body)).await
    }

    async fn inspect(&self, container: &str) -> Result<Value, EngineError> {
        let target = format!("/containers/{}/json", percent::encode(container));
        self.engine.call(Method::Get, &target, None).await
    }

    /// The configuration of an image, if the engine has it.
    pub(crate) async fn image_config(&self, image: &str) -> Result<Option<Value>, DockerError> {
        parse(image)?;
        let target = format!("/images/{}/json", percent::encode(image));
        match self.engine.call(Method::Get, &target, None).await {
            Ok(found) => Ok(Some(found["Config"].clone())),
            Err(error) if error.is_missing() => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Pulls an image. `on_progress` receives the downloaded and the total number of bytes.
    pub(crate) async fn pull(
        &self,
        image: &str,
        sandbox: &Path,
        on_progress: impl FnMut(u64, u64),
    ) -> Result<(), DockerError> {
        let reference = parse(image)?;
        let config = &self.policy.get().containers;
        let source = credentials::find(&reference, sandbox, config.docker_config.as_ref());
        let source = source.map_err(DockerError::Invalid)?;
        // A public image needs no credentials, so a failed helper matters only if the pull fails.
        let (auth, hint) = match rt::unblock(move || source.resolve()).await {
            Ok(auth) => (auth, String::new()),
            Err(error) => (None, format!("; {error}")),
        };
        let pulled = self
            .engine
            .pull(&reference, auth.as_ref(), on_progress)
            .await;
        pulled.map_err(|error| match error {
            EngineError::Unreachable { .. } => DockerError::Unavailable(error),
            EngineError::Rejected { message, .. } => {
                DockerError::Invalid(format!("{IMAGE_PULL} '{image}': {message}{hint}"))
            }
        })
    }

    /// Creates and starts the container. Succeeds if it was already started before an agent restart.
    pub(crate) async fn start(&self, start: &StartOptions<'_>) -> Result<(), DockerError> {
        let Container::Docker { image, parameters } = &start.order.container else {
            return Err(DockerError::Invalid(
                "the task specifies no Docker image".to_owned(),
            ));
        };
        if start.has_image_user {
            let protected = docker_user::protect(start.directory);
            let directory = start.directory.display();
            protected.map_err(|error| DockerError::Invalid(format!("{directory}: {error}")))?;
        }
        let request = self.request(start, image, parameters)?;
        let name = name_of(&start.order.task);
        let create = format!("/containers/create?name={}", percent::encode(&name));
        let mut created = self.post(&create, &request).await;
        if created.as_ref().is_err_and(EngineError::is_conflict) {
            if self.is_running(&name).await? {
                return Ok(());
            }
            self.remove(&name).await?;
            created = self.post(&create, &request).await;
        }
        created?;
        let target = format!("/containers/{}/start", percent::encode(&name));
        self.engine.call(Method::Post, &target, None).await?;
        Ok(())
    }

    /// Counts a running container's writable layer toward the disk limit of the task in `directory`.
    pub(crate) async fn track_disk(&self, order: &Order, directory: &Path) -> std::io::Result<()> {
        let container = self
            .inspect(&name_of(&order.task))
            .await
            .map_err(std::io::Error::other)?;
        docker_disk::link(directory, order, &container, &self.engine)
    }

    /// Whether the container exists and is running.
    pub(crate) async fn is_running(&self, name: &str) -> Result<bool, EngineError> {
        match self.inspect(name).await {
            Ok(found) => Ok(found.pointer("/State/Running") == Some(&Value::Bool(true))),
            Err(error) if error.is_missing() => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Starts another instance of the executor binary in a container. Returns the engine's exec ID.
    pub(super) async fn execute(
        &self,
        name: &str,
        words: &[String],
        environment: &[String],
    ) -> Result<String, EngineError> {
        let container = self.inspect(name).await?;
        let command = [
            &loader_in(&container),
            &[executor_in(&container)][..],
            words,
        ]
        .concat();
        let request = json!({"Cmd": command, "Env": environment});
        let target = format!("/containers/{}/exec", percent::encode(name));
        let created = self.post(&target, &request).await?;
        let id = created["Id"].as_str().unwrap_or_default();
        let target = format!("/exec/{}/start", percent::encode(id));
        self.post(&target, &json!({"Detach": true})).await?;
        Ok(id.to_owned())
    }

    /// Returns the exit status of an exec instance, if it has exited.
    pub(super) async fn exec_status(&self, program: &str) -> Result<Option<i64>, EngineError> {
        let target = format!("/exec/{}/json", percent::encode(program));
        let found = self.engine.call(Method::Get, &target, None).await?;
        let is_running = found.get("Running") == Some(&Value::Bool(true));
        let status = found.get("ExitCode").and_then(Value::as_i64);
        Ok(status.filter(|_| !is_running))
    }

    /// Kills and removes a container, if it exists.
    pub(crate) async fn remove(&self, name: &str) -> Result<(), EngineError> {
        let target = format!("/containers/{}?force=true&v=true", percent::encode(name));
        match self.engine.call(Method::Delete, &target, None).await {
            Ok(_) => Ok(()),
            Err(error) if error.is_missing() => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn request(
        &self,
        start: &StartOptions<'_>,
        image: &str,
        parameters: &[DockerParameter],
    ) -> Result<Value, DockerError> {
        let mut request = Request::default();
        for DockerParameter { name, value } in parameters {
            let taken = request.add(name, value);
            taken.ok_or_else(|| {
                let text = format!("Docker parameter {name}={value} is invalid.");
                DockerError::Invalid(text)
            })?;
        }
        let Request {
            mut container,
            mut host,
        } = request;
        add_security(&mut host, start);
        let overrides = start.order.runtime.image_process.as_ref();
        if let Some(workdir) = overrides.and_then(|it| it.workdir.as_ref()) {
            // So that the engine creates it.
            container.insert("WorkingDir".to_owned(), json!(workdir));
        }
        if start.order.runtime.has_private_network() {
            host.insert("NetworkMode".to_owned(), json!("bridge"));
            let name = network::host_name(start.order);
            container.entry("Hostname").or_insert(json!(name));
        }
        if let secs @ 1.. = start.order.runtime.stop_timeout_secs {
            // Applies when the engine itself stops the container, such as before its restart.
            container.entry("StopTimeout").or_insert(json!(secs));
        }
        if let Some(memory) = host.get("Memory").cloned() {
            // The default is the task's own limit, which the engine rejects if it is lower.
            host.entry("MemorySwap").or_insert(memory);
        }
        let private = PathBuf::from(format!("{PRIVATE_PREFIX}{}", Rng::from_os().uuid()));
        host.insert("Mounts".to_owned(), mounts(start, &private));
        let mut entrypoint = vec![entrypoint(start, &private)];
        if start.order.wrapper.is_none() {
            entrypoint.splice(..0, add_libraries(&mut host, start.executor, &private));
        }
        self.reject_socket_mounts(&host)?;
        for (name, value) in defaults(start) {
            host.entry(name).or_insert(value);
        }
        let directory = start.directory.display();
        let mut environment = vec![
            format!("{}=1", paths::ENGINE_VARIABLE),
            format!("{}={directory}", paths::TASK_DIR_VARIABLE),
            format!("{}={}", paths::PRIVATE_DIR_VARIABLE, private.display()),
            // Overrides the image's value: root writes to the files that it lists.
            format!("{}=", paths::CGROUP_FILES_VARIABLE),
        ];
        environment.extend(limits(start));
        if start.order.wrapper.is_some() {
            let wrapper_dir = start.directory.join(paths::WRAPPER);
            let named = |name: &str| format!("{name}={}", wrapper_dir.display());
            environment.extend(["HOME", "MESOS_DIRECTORY", "MESOS_SANDBOX"].map(named));
        }
        append(&mut container, "Env", environment);
        let mut words = start.words.to_vec();
        words.push(format!("--task-dir={directory}"));
        let own = [
            ("Image", json!(image)),
            ("Entrypoint", json!(entrypoint)),
            // The engine would run the image's HEALTHCHECK as the container's user, which is root.
            ("Healthcheck", json!({"Test": ["NONE"]})),
            ("Cmd", json!(words)),
            (
                "User",
                json!(format!("{}:{}", Uid::effective(), Gid::effective())),
            ),
            ("HostConfig", Value::Object(host)),
        ];
        container.extend(own.map(|(name, value)| (name.to_owned(), value)));
        Ok(Value::Object(container))
    }

    /// Rejects mounts that would expose the engine's socket to the task.
    fn reject_socket_mounts(&self, host: &Map<String, Value>) -> Result<(), DockerError> {
        let list = |name: &str| {
            host.get(name)
                .and_then(Value::as_array)
                .into_iter()
                .flatten()
        };
        let binds = list("Binds").filter_map(|it| it.as_str()?.split(':').next());
        let mounts = list("Mounts").filter_map(|it| it.get("Source")?.as_str());
        for path in binds.chain(mounts).filter(|path| path.starts_with('/')) {
            if holds_socket(Path::new(path), &self.engine.socket) {
                return Err(DockerError::Invalid(format!(
                    "{path} cannot be mounted: it contains the Docker engine's socket."
                )));
            }
        }
        Ok(())
    }
}

/// Adds the capabilities, the security options and the tmpfs for secret files to those of the job's parameters.
fn add_security(host: &mut Map<String, Value>, start: &StartOptions<'_>) {
    if task_files::needs_memory(start.order) {
        let options = format!("exec,{}", task_files::MOUNT_OPTIONS);
        host.entry("Tmpfs").or_insert(json!({}))[task_files::IMAGE_MOUNT] = options.into();
    }
    if host.contains_key("CapDrop") {
        append(host, "CapAdd", EXECUTOR_CAPABILITIES);
    }
    if start.has_image_user {
        // Root could capture the host's traffic, and put devices into the sandbox, where the agent opens files.
        let is_added = |name: &&str| {
            let mut added = engine::parameters(start.order, "cap-add").map(str::to_ascii_uppercase);
            added.any(|it| it == "ALL" || it.ends_with(name))
        };
        let dropped = ["MKNOD", "NET_RAW"].into_iter().filter(|it| !is_added(it));
        append(host, "CapDrop", dropped);
    }
    let has_option = |prefix: &str| {
        engine::parameters(start.order, "security-opt").any(|it| it.starts_with(prefix))
    };
    if host.get("Privileged") != Some(&Value::Bool(true)) && !has_option("no-new-privileges") {
        append(host, "SecurityOpt", ["no-new-privileges"]);
    }
    if Path::new(SELINUX).exists() && !has_option("label") {
        // SELinux labeling would deny the container access to the task directory, which the agent and the observer also
        // use.
        append(host, "SecurityOpt", ["label=disable"]);
    }
}

/// Returns the container's entrypoint. Logs a warning if it would run code from the image as root.
fn entrypoint(start: &StartOptions<'_>, private: &Path) -> PathBuf {
    let wrapper = start.order.wrapper.as_deref().map(Path::new);
    let mut programs = wrapper.into_iter().chain([start.executor]);
    if let Some(program) = programs.find(|it| !linkage::is_static(it)) {
        log::warn!(
            "task {}: {} is not a static executable, so the image's interpreter or libraries run with the agent's \
             privileges; use the packaged executor without a wrapper script unless all images are trusted",
            start.order.task,
            program.display()
        );
    }
    match wrapper.and_then(Path::file_name) {
        Some(name) => private.join(paths::WRAPPER).join(name),
        None => private.join(EXECUTOR),
    }
}

/// Mounts the host's libraries for a dynamically linked executor, because an image may have none. Returns the arguments
/// that precede the executor.
fn add_libraries(host: &mut Map<String, Value>, executor: &Path, private: &Path) -> Vec<PathBuf> {
    let Some(libraries) = linkage::Libraries::of(executor) else {
        return Vec::new();
    };
    let directory = private.with_extension("lib");
    let all = libraries
        .named
        .into_iter()
        .chain([(LOADER.to_owned(), libraries.loader)]);
    let mount = |(name, path): (String, PathBuf)| json!({"Type": "bind", "Source": path, "Target": directory.join(name), "ReadOnly": true});
    append(host, "Mounts", all.map(mount));
    vec![directory.join(LOADER), LIBRARY_OPTION.into(), directory]
}

/// The arguments that precede the executor in an inspected container.
fn loader_in(container: &Value) -> Vec<String> {
    let words = container["Config"]["Entrypoint"]
        .as_array()
        .into_iter()
        .flatten();
    let words: Vec<String> = words.filter_map(Value::as_str).map(str::to_owned).collect();
    match &words[..] {
        [prefix @ .., _] if prefix.get(1).is_some_and(|it| it == LIBRARY_OPTION) => prefix.to_vec(),
        _ => Vec::new(),
    }
}

/// The executor's path in an inspected container. Older releases mounted it in `/`.
fn executor_in(container: &Value) -> String {
    let mounts = container["Mounts"].as_array().into_iter().flatten();
    // An image can declare volumes, but no bind mounts.
    let binds = mounts.filter(|mount| mount["Type"] == "bind");
    let mut paths = binds.filter_map(|mount| mount["Destination"].as_str());
    let path = paths.find(|it| it.starts_with(PRIVATE_PREFIX) && it.ends_with(EXECUTOR));
    path.map_or_else(|| format!("/{EXECUTOR}"), str::to_owned)
}

/// The mount points below a directory of the host, relative to it. The engine resolves them by name, so those
/// that a job might redirect are omitted.
fn submounts(directory: &Path) -> Vec<PathBuf> {
    let real = directory
        .canonicalize()
        .unwrap_or_else(|_| directory.to_owned());
    let mountinfo = fs::read("/proc/self/mountinfo").unwrap_or_default();
    let is_protected = |parent: &Path| {
        let parent = real.join(parent).symlink_metadata();
        parent.is_ok_and(|it| it.uid() == 0 && it.mode() & 0o022 == 0)
    };
    mount_points(&String::from_utf8_lossy(&mountinfo))
        .filter_map(|point| Some(point.strip_prefix(&real).ok()?.to_owned()))
        .filter(|below| {
            below
                .parent()
                .is_some_and(|it| it.ancestors().all(is_protected))
        })
        .filter(|below| real.join(below).exists())
        .collect()
}

fn mounts(start: &StartOptions<'_>, private: &Path) -> Value {
    let mount = |outside: &Path, inside: &Path, is_read_only: bool| {
        json!({
            "Type": "bind",
            "Source": outside,
            "Target": inside,
            "ReadOnly": is_read_only,
            // Before version 25, Docker would leave the submounts writable. They are listed separately instead.
            "BindOptions": {"NonRecursive": is_read_only},
        })
    };
    let directory = start.directory;
    let sandbox = directory.join(paths::SANDBOX);
    let mut all = vec![
        mount(
            &sandbox,
            SandboxLayout::of(start.order).image_alias(),
            false,
        ),
        mount(directory, private, start.has_image_user),
        mount(start.executor, &private.join(EXECUTOR), true),
    ];
    if start.has_image_user {
        all.push(mount(&sandbox, &sandbox, false));
        let writable = docker_user::writable_entries();
        all.extend(writable.map(|it| mount(&directory.join(it), &private.join(it), false)));
        if start.order.wrapper.is_some() {
            let wrapper = directory.join(paths::WRAPPER);
            all.push(mount(&wrapper, &wrapper, false));
        }
    } else {
        all.push(mount(directory, directory, false));
    }
    let mut volumes = BTreeMap::new();
    for volume in &start.order.mounts {
        let (outside, inside) = (
            Path::new(&volume.host_path),
            Path::new(&volume.container_path),
        );
        let is_read_only = volume.mode == VolumeMode::ReadOnly;
        volumes.insert(inside.to_owned(), mount(outside, inside, is_read_only));
        if is_read_only {
            for below in submounts(outside) {
                let submount = mount(&outside.join(&below), &inside.join(&below), true);
                volumes.entry(inside.join(below)).or_insert(submount);
            }
        }
    }
    all.extend(volumes.into_values());
    Value::Array(all)
}

/// Returns the limits that the executor applies itself, because an engine may be unable to raise its own.
fn limits(start: &StartOptions<'_>) -> Option<String> {
    let mut limits = start.limits.process_limits();
    for parameter in engine::parameters(start.order, "ulimit") {
        match parameter.split('=').next() {
            Some("core") => limits.allows_core_dumps = true,
            Some("nofile") => limits.open_files = None,
            Some("nproc") => limits.processes_of_user = None,
            Some(_) | None => {}
        }
    }
    let variables = confinement::to_environment(&[], &limits);
    let (name, value) = variables
        .into_iter()
        .find(|it| it.0 == paths::LIMITS_VARIABLE)?;
    Some(format!("{name}={}", value.display()))
}

/// Returns the engine settings that apply unless the job has a parameter for them: the limits of any task.
fn defaults(start: &StartOptions<'_>) -> Vec<(&'static str, Value)> {
    let (order, limits) = (start.order, start.limits);
    let mut all = vec![
        ("NetworkMode", json!("host")),
        ("UsernsMode", json!("host")),
        ("LogConfig", json!({"Type": "none"})),
        (
            "CpuShares",
            json!(crate::cgroup::cpu_shares(order.cpus_milli)),
        ),
    ];
    if limits.is_cpu_capped && !order.runtime.burst.cpu {
        all.push(("NanoCpus", json!(order.cpus_milli * 1_000_000)));
    }
    if let Ok(ram @ 1..) = u64::try_from(order.ram_mb)
        && !order.runtime.burst.ram
    {
        let memory = (ram << 20).saturating_add(limits.executor_memory);
        all.push(("Memory", json!(memory.max(MEMORY_MIN))));
        all.push(("MemorySwap", json!(memory.max(MEMORY_MIN))));
    }
    if limits.pids > 0 {
        all.push(("PidsLimit", json!(limits.pids)));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn executor_is_found_in_old_and_new_containers_but_not_in_image_volumes() {
        for path in ["/aurora-executor", "/.aurora-1/aurora-executor"] {
            let container = json!({"Mounts": [
                {"Type": "volume", "Destination": "/.aurora-0/aurora-executor"},
                {"Type": "bind", "Destination": path},
            ]});
            assert_eq!(executor_in(&container), path);
        }
    }
}
