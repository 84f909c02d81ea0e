//! The configurations of temporary tasks, which are derived from that of a job.
//!
//! Like a command of `task exec`, such a task reserves nothing but its ports, so it neither waits for capacity nor
//! takes any from a deploy.

use aurora_model::{
    Build, Burst, DataDirectory, ExecutorConfig, Incoming, IncomingStep, JobKey, Resources,
    RuntimeConfig, TaskConfig, TaskKind, Temporary,
};

pub use crate::timeouts::BUILD_HOST_GRACE;

/// The only executor that implements a [`RuntimeConfig`], and so can run a temporary task.
pub const EXECUTOR: &str = "AuroraExecutor";

/// A server that has just loaded a dump may have to write all of it when it stops.
pub const FLUSH_TIMEOUT_SECS: u32 = 600;

/// Returns the job that a temporary task belongs to, or `None` for any other task.
pub fn parent(config: &TaskConfig) -> Option<JobKey> {
    config.job.sibling(&config.runtime.temporary.as_ref()?.of)
}

/// Returns the name prefix of a job's build and probe tasks, or of its other temporary tasks.
pub fn name_prefix(job: &JobKey, is_build: bool) -> String {
    let kind = if is_build { "build" } else { "run" };
    format!("{:.40}-{kind}-", job.name())
}

/// Whether two configurations of a job use the same result of a `Build`.
pub fn has_same_build(a: &TaskConfig, b: &TaskConfig) -> bool {
    let user = |it: &TaskConfig| it.runtime.image_process.as_ref().map(|it| it.user.clone());
    let (one, other) = (&a.runtime, &b.runtime);
    // COMPAT: a changed secret invalidates only build steps. A `Build` that runs on each host keeps its result.
    if one.has_build_steps() && one.build_secrets() != other.build_secrets() {
        return false;
    }
    one.build == other.build
        && one.build_steps == other.build_steps
        && one.rebuild_id == other.rebuild_id
        && one.isolation == other.isolation
        && one.has_clean_workdir == other.has_clean_workdir
        && one.build_files() == other.build_files()
        && user(a) == user(b)
        && a.container.without_published_ports() == b.container.without_published_ports()
}

/// Returns what a task reserves on its host, and the number of executors whose overhead is added to that.
#[inline]
pub fn reservation(config: &TaskConfig) -> (Resources, u32) {
    if config.runtime.temporary.is_none() {
        return (config.resources, config.executor.is_some().into());
    }
    let ports = Resources {
        ports: config.resources.ports,
        ..Resources::default()
    };
    (ports, 0)
}

/// Returns the configuration of the tasks that only run the build of `job`. Without a build, they are probes.
pub fn build_config(job: &TaskConfig, key: &JobKey) -> TaskConfig {
    let mut config = base(job, key, true);
    (config.resources.ports, config.resources.gpus) = (0, 0);
    if config.runtime.kind() == TaskKind::Probe {
        config.runtime.files.clone_from(&job.runtime.files);
        config.fetcher_uris.clone_from(&job.fetcher_uris);
    }
    let process = format!(r#"{{"name":"{}","cmdline":"true"}}"#, Build::PROCESS);
    config.executor = Some(ExecutorConfig {
        name: Some(EXECUTOR.to_owned()),
        data: Some(format!(r#"{{"task":{{"processes":[{process}]}}}}"#)),
    });
    config.runtime.burst = Burst {
        cpu: true,
        ram: true,
        disk: true,
    };
    config
}

/// Returns the configuration of the task that hosts a command of `aurora run`.
pub fn run_config(job: &TaskConfig, key: &JobKey) -> TaskConfig {
    let base = base(job, key, false);
    let mut runtime = RuntimeConfig {
        expose: Vec::new(),
        domains: Default::default(),
        timeout_secs: 0,
        stop_timeout_secs: 0,
        is_per_host: false,
        temporary: base.runtime.temporary.clone(),
        ..job.runtime.clone()
    };
    for directory in &mut runtime.data {
        directory
            .of
            .get_or_insert_with(|| job.job.name().to_owned());
    }
    TaskConfig {
        port_names: job.port_names.clone(),
        fetcher_uris: job.fetcher_uris.clone(),
        // The executor needs the port aliases in the job's configuration, but does not start its processes.
        executor: job.executor.clone(),
        runtime,
        ..base
    }
}

/// Returns the configuration of a task that works on new data directories.
pub fn incoming_config(job: &TaskConfig, key: &JobKey, incoming: &Incoming) -> TaskConfig {
    let mut config = run_config(job, key);
    if let Some(temporary) = &mut config.runtime.temporary {
        temporary.incoming = Some(Box::new(incoming.clone()));
    }
    match incoming.step {
        IncomingStep::Run => {}
        IncomingStep::Serve => {
            // Keep the exposed ports for the readiness check. They get no traffic: a temporary task has no route.
            config.runtime.expose.clone_from(&job.runtime.expose);
            config.runtime.stop_timeout_secs =
                job.runtime.stop_timeout_secs.max(FLUSH_TIMEOUT_SECS);
        }
        // These steps run none of the job's processes, so a missing secret or bundle must not block them.
        IncomingStep::Install | IncomingStep::Move(_) => {
            let RuntimeConfig {
                data,
                temporary,
                image_process,
                ..
            } = config.runtime;
            config.runtime = RuntimeConfig {
                data,
                temporary,
                image_process,
                ..RuntimeConfig::default()
            };
        }
    }
    config
}

/// Returns the configuration of the task that moves the data of `job`, which may have been removed.
pub fn move_config(job: &JobKey, key: &JobKey, incoming: Incoming) -> TaskConfig {
    // The agent copies the data while it prepares the task, so the no-op process of a build task is enough.
    let mut config = build_config(&TaskConfig::empty(job.clone()), key);
    let of = job.name().to_owned();
    let directory = |name: &String| DataDirectory {
        name: name.clone(),
        path: None,
        of: Some(of.clone()),
        link: None,
    };
    config.runtime.data = incoming.filled.iter().map(directory).collect();
    config.runtime.temporary = Some(Temporary {
        of,
        is_build: false,
        targets: Vec::new(),
        incoming: Some(Box::new(incoming)),
    });
    config
}

fn base(job: &TaskConfig, key: &JobKey, is_build: bool) -> TaskConfig {
    let of = job.job.name().to_owned();
    TaskConfig {
        owner: job.owner.clone(),
        max_task_failures: 1,
        tier: job.tier.clone(),
        resources: job.resources,
        container: job.container.without_published_ports(),
        runtime: RuntimeConfig {
            build: job.runtime.build.clone(),
            build_steps: job.runtime.build_steps.clone(),
            rebuild_id: job.runtime.rebuild_id,
            files: job.runtime.build_files(),
            named_secrets: job.runtime.build_secrets(),
            image_process: job.runtime.image_process.clone(),
            network: job.runtime.network,
            isolation: job.runtime.isolation.clone(),
            closes_other_ports: job.runtime.closes_other_ports,
            blocked: job.runtime.blocked,
            has_clean_workdir: job.runtime.has_clean_workdir,
            has_no_new_privileges: job.runtime.has_no_new_privileges,
            temporary: Some(Temporary {
                of,
                is_build,
                targets: job.runtime.job_targets(),
                incoming: None,
            }),
            ..RuntimeConfig::default()
        },
        ..TaskConfig::empty(key.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::AgentId;

    #[test]
    fn each_derived_configuration_has_its_kind() {
        let key = JobKey::new("role", "prod", "helper").unwrap();
        let mut job = TaskConfig::empty(JobKey::new("role", "prod", "db").unwrap());
        assert_eq!(job.runtime.kind(), TaskKind::Regular);
        assert_eq!(build_config(&job, &key).runtime.kind(), TaskKind::Probe);
        job.runtime.build = Some(Build::default());
        assert_eq!(build_config(&job, &key).runtime.kind(), TaskKind::Build);
        job.runtime.backup = Some(Box::default());
        assert_eq!(job.runtime.kind(), TaskKind::Backup);
        assert_eq!(run_config(&job, &key).runtime.kind(), TaskKind::Run);

        let incoming = |step| Incoming {
            id: 1,
            step,
            filled: Vec::new(),
            origins: Default::default(),
            returning: None,
            copy_of: None,
        };
        for (step, kind) in [
            (IncomingStep::Run, TaskKind::RestoreRun),
            (IncomingStep::Serve, TaskKind::RestoreServe),
            (IncomingStep::Install, TaskKind::RestoreInstall),
        ] {
            let config = incoming_config(&job, &key, &incoming(step));
            assert_eq!(config.runtime.kind(), kind);
        }
        let step = IncomingStep::Move(AgentId::new("source"));
        let config = move_config(&job.job, &key, incoming(step));
        assert_eq!(config.runtime.kind(), TaskKind::Move);
    }
}
