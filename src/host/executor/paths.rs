//! File names in a task directory, and environment variables passed to the executor.

/// The order, written by the agent before the executor starts.
pub const ORDER: &str = "order";
/// The checkpoint, written by the executor.
pub const CHECKPOINT: &str = "checkpoint";
/// The latest runs of daemon processes, written by the executor.
pub const RECENT_RUNS: &str = "recent-runs";
/// Whether the running task should get traffic, written by the executor.
pub const READINESS: &str = "readiness";
/// Locked by the executor for its lifetime.
pub const LOCK: &str = "lock";
/// The executor's control socket.
pub const CONTROL: &str = "control";
/// The socket on which the agent serves the task's secrets while the executor starts.
pub const AGENT_SECRETS: &str = "agent-secrets";
/// The socket on which the executor serves the task's secrets, for `task exec`.
pub const EXECUTOR_SECRETS: &str = "executor-secrets";
/// The mount point of the files that contain secrets, or a symlink to their directory.
pub(crate) const SECRET_FILES: &str = "secret-files";
/// The executor's own log.
pub const JOURNAL: &str = "executor.log";
/// The agent's decision that the task has terminated; nothing starts once it exists.
pub const VERDICT: &str = "verdict";
/// Marks that all files have been fetched into the sandbox, and lists the uploaded ones.
pub const FETCHED: &str = "fetched";
/// Identifies the task's Docker container, for as long as one may exist.
pub const CONTAINER: &str = "container";
/// The image's configuration and the user of a Docker task, written by the agent.
pub const ENGINE: &str = "engine";
/// Exists once a `task exec` command has shared the memory limit of a Docker container.
pub const SHARED_MEMORY_LIMIT: &str = "shared-memory-limit";
/// The directory of an executor wrapper and its files.
pub const WRAPPER: &str = "executor";
/// Describes the file system that the executor builds for a task with an image, volumes or isolation.
pub const ROOT: &str = "root";
/// Lists the layers of the sandbox of a task with build steps or shared uploads, written by the agent.
pub const SANDBOX_LAYERS: &str = "sandbox-layers";
/// Lists the directories of the build that are mounted in a kept working directory, each followed by NUL. Written by
/// the agent.
pub const BUILD_DIRECTORIES: &str = "build-directories";
/// The task's writable layer of that file system.
pub const LAYER: &str = "layer";
/// The `/tmp` of an isolated task, in [`LAYER`].
pub const TMP: &str = "tmp";
/// A symlink to the host's PID of an executor that has a PID namespace, written by the executor.
pub(crate) const HOST_PID: &str = "host-pid";
/// Describes the user namespace of an image that runs as built, written by the executor.
pub(crate) const USER_NAMESPACE: &str = "user-namespace";
/// Describes the task's private network, written by the executor.
pub(crate) const NETWORK: &str = "network";
/// The variable rules of that network, written by the executor. The agent removes it before it changes them.
pub(crate) const NETWORK_RULES: &str = "network-ports";
/// What the executor or the agent last wrote to the image's `/etc/resolv.conf`.
pub(crate) const RESOLVER: &str = "resolver";
/// Holds the working directory, `HOME` and the logs: see [`layout`](crate::layout).
pub const SANDBOX: &str = "sandbox";
/// The second path of the sandbox in an image, as in Mesos.
pub const SANDBOX_ALIAS: &str = aurora_model::ImageProcess::SANDBOX;
/// The second path of a sandbox with build steps, without an image.
pub const HOST_SANDBOX_ALIAS: &str = "/aurora-sandbox";
/// The sandbox's own path, for a task that works at a second one.
pub const SANDBOX_VARIABLE: &str = "AURORA_SANDBOX";
/// The directory in the sandbox that holds the output of the processes.
pub const LOGS: &str = ".logs";
/// The subdirectory of [`LOGS`] for shared console output. No process can have this name.
pub const CONSOLE: &str = ".console";

/// The v2 cgroup that the executor must start in; set by the agent.
pub const CGROUP_VARIABLE: &str = "AURORA_CGROUP";
/// The files through which the executor joins its cgroups, one per line; set by the agent.
pub const CGROUP_FILES_VARIABLE: &str = "AURORA_DOORS";
/// The limits that the executor applies to itself, as comma-separated `name=number`; set by the agent.
pub const LIMITS_VARIABLE: &str = "AURORA_LIMITS";
/// The task's memory cgroup; set by the agent.
pub const MEMORY_VARIABLE: &str = "AURORA_MEMORY_CGROUP";
/// Indicates that the executor is the init process of a Docker container; set by the agent.
pub const ENGINE_VARIABLE: &str = "AURORA_ENGINE";
/// A second mount of the task directory in a Docker container, at a path that the image cannot predict or redirect; set
/// by the agent.
pub const PRIVATE_DIR_VARIABLE: &str = "AURORA_PRIVATE_DIR";
/// Internal variables of agent and executor, which tasks never inherit.
pub(crate) const OWN_VARIABLES: [&str; 7] = [
    CGROUP_VARIABLE,
    CGROUP_FILES_VARIABLE,
    ENGINE_VARIABLE,
    LIMITS_VARIABLE,
    MEMORY_VARIABLE,
    PRIVATE_DIR_VARIABLE,
    TASK_DIR_VARIABLE,
];
/// The task directory, as an alternative to `--task-dir`.
pub const TASK_DIR_VARIABLE: &str = "AURORA_TASK_DIR";

/// Name and value of a variable that the agent sets for its executors. glibc's caches of freed blocks would keep most
/// of an executor's heap resident, and can only be disabled this way.
pub const MALLOC_TUNABLES: (&str, &str) = (
    "GLIBC_TUNABLES",
    "glibc.malloc.tcache_count=0:glibc.malloc.mxfast=0",
);
/// A file in the working directory: while it exists, health checks count as passed.
pub const SNOOZE: &str = ".healthchecksnooze";
