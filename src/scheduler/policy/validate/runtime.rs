//! Validates a task's [`RuntimeConfig`] and the stop signals of its processes.

use super::{Invalid, Rules, image_process, reject};
use crate::temporary::EXECUTOR;
use aurora_model::job_data::JobData;
use aurora_model::{
    Bundle, Constraint, ConstraintKind, Container, ExposedPort, PartitionPolicy, RuntimeConfig,
    SlaPolicy, TaskConfig, edge, is_identifier, workdir,
};
use std::collections::BTreeSet;
use std::path::Path;

const VARIABLES_MAX: usize = 1_000;
const VARIABLE_NAME_MAX: usize = 255;
/// Half of the Linux limit for one variable, which leaves room for references to expand.
const VALUE_BYTES_MAX: usize = 64 << 10;
const ENV_BYTES_MAX: usize = 256 << 10;
/// Applies to each of `files`, `data` and `expose`.
pub(super) const ITEMS_MAX: usize = 64;
const DOMAINS_MAX: usize = 100;
/// With the longest names, they still fit into one message to the forwarder.
const EXPOSE_USERS_MAX: usize = 32;
const DATA_NAME_MAX: usize = 64;
pub(super) const PATH_BYTES_MAX: usize = 1_024;
/// The whole stop sequence must fit into the default `-transient_task_state_timeout`.
const DRAIN_SECS_MAX: u32 = 120;

impl Rules {
    /// Derives `has_stop_signal` and validates the rest.
    pub(super) fn populate_runtime(&self, config: &mut TaskConfig) -> Result<(), Invalid> {
        let executor = config.executor.as_ref();
        let executor = executor.filter(|it| it.name.as_deref() == Some(EXECUTOR));
        let Some(executor) = executor else {
            if config.runtime.is_empty() {
                return Ok(());
            }
            if config.runtime.is_isolated() {
                return reject(format!("isolate=True requires {EXECUTOR}."));
            }
            if !config.runtime.blocked.is_empty() {
                return reject(format!("network_allow=[] requires {EXECUTOR}."));
            }
            if config.runtime.has_clean_workdir {
                return reject(format!("clean_workdir=True requires {EXECUTOR}."));
            }
            if config.runtime.is_per_host {
                return reject(format!("instances='per-host' requires {EXECUTOR}."));
            }
            return reject(format!(
                "env, files, data, expose, timeout_secs, stop_timeout_secs and stop_signal require {EXECUTOR}; \
                 other executors ignore them."
            ));
        };
        let data = executor.data.as_deref().unwrap_or_default();
        config.runtime.has_stop_signal = check_stop_signals(data)?;
        image_process::populate(&config.container, &mut config.runtime, data)?;
        if config.is_service && config.runtime.timeout_secs > 0 {
            return reject(
                "timeout_secs applies to batch and cron jobs; remove it from this service.",
            );
        }
        if config.runtime.stop_timeout_secs > RuntimeConfig::STOP_TIMEOUT_SECS_MAX {
            return reject(format!(
                "stop_timeout_secs must be at most {}.",
                RuntimeConfig::STOP_TIMEOUT_SECS_MAX
            ));
        }
        if self.is_mesos {
            check_for_mesos(&config.runtime)?;
        }
        if config.runtime.has_private_network() && !config.container.has_image() {
            return reject("network='private' requires an image.");
        }
        // The edge may always burst, because it has no job file in which an operator could set limits.
        let allows_burst = self.allow_burst || edge::is_edge(&config.job);
        if !allows_burst && config.runtime.burst != aurora_model::Burst::default() {
            return Err(Invalid::lifted_by(
                "allow_burst",
                true,
                "This cluster requires resource limits. Set cpu, ram and disk on the job, and no burst.",
            ));
        }
        check_env(&config.runtime)?;
        check_files(&config.runtime.files, &config.runtime)?;
        check_destinations(config)?;
        super::job_build::check(&config.runtime, data)?;
        super::isolation::check(config)?;
        check_data(config)?;
        super::kept_workdir::check(config)?;
        super::kept_paths::check(&config.runtime)?;
        check_backup(config)?;
        check_domains(&config.runtime)?;
        check_expose(config)
    }
}

fn check_domains(runtime: &RuntimeConfig) -> Result<(), Invalid> {
    check_count("domain", runtime.domains.len(), DOMAINS_MAX)?;
    if let Some(name) = runtime.domains.iter().find(|it| !edge::is_domain(it)) {
        return reject(format!(
            "The domain {} is not a host name such as 'shop.example.com'. Omit https://, ports and paths, list each \
             name instead of a wildcard, and write an international name in its xn-- form.",
            quoted(name)
        ));
    }
    if !runtime.domains.is_empty() && runtime.domain_port().is_none() {
        return reject("domain needs an HTTP port. Add expose=8000, or http=True to an Expose.");
    }
    let is_host_local = runtime.is_per_host
        && runtime
            .targets()
            .any(|it| Some(it) == runtime.domain_port());
    if !runtime.domains.is_empty() && is_host_local {
        return reject(
            "With domain, the port of a per-host job must differ from its target, so that every host reaches it.",
        );
    }
    Ok(())
}

fn check_backup(config: &TaskConfig) -> Result<(), Invalid> {
    let runtime = &config.runtime;
    let has_one_directory = runtime.backed_up().is_some() && runtime.data.len() == 1;
    if runtime.backup.is_some()
        && !(has_one_directory && runtime.is_isolated() && config.container.is_plain())
    {
        return reject(
            "A backup job must be isolated, and have one shared directory and no volumes.",
        );
    }
    Ok(())
}

/// Gives a per-host job the limit and the partition policy that keep one instance on each host.
pub(super) fn populate_per_host(config: &mut TaskConfig) -> Result<(), Invalid> {
    if !config.runtime.is_per_host {
        return Ok(());
    }
    let limit = Constraint {
        name: "host".to_owned(),
        kind: ConstraintKind::Limit(1),
    };
    let is_other_limit =
        |it: &Constraint| matches!(it.kind, ConstraintKind::Limit(_)) && *it != limit;
    let counts_instances = |it: &SlaPolicy| !matches!(it, SlaPolicy::Coordinator { .. });
    let conflict = if !config.is_service {
        "a batch or cron job"
    } else if config.constraints.iter().any(is_other_limit) {
        "a limit constraint"
    } else if config.partition_policy.is_some_and(|it| it.reschedule) {
        "a PartitionPolicy that reschedules"
    } else if config.sla_policy.iter().any(counts_instances) {
        "a CountSlaPolicy or PercentageSlaPolicy"
    } else {
        config.constraints.insert(limit);
        config.partition_policy = Some(PartitionPolicy {
            reschedule: false,
            delay_secs: 0,
        });
        return Ok(());
    };
    reject(format!(
        "instances='per-host' runs a service on every host that satisfies its constraints, and cannot be used with \
         {conflict}."
    ))
}

/// Returns whether any process has a stop signal.
fn check_stop_signals(data: &str) -> Result<bool, Invalid> {
    if !data.contains("\"stop_signal\"") {
        return Ok(false);
    }
    let processes = JobData::parse(data).into_processes();
    let signals: Vec<_> = processes.filter_map(|it| it.stop_signal).collect();
    let known = RuntimeConfig::STOP_SIGNALS;
    match signals.iter().find(|it| !known.contains(&it.as_str())) {
        None => Ok(!signals.is_empty()),
        Some(signal) => reject(format!(
            "stop_signal {} must be one of {}.",
            quoted(signal),
            known.join(", ")
        )),
    }
}

fn check_for_mesos(runtime: &RuntimeConfig) -> Result<(), Invalid> {
    let (what, reason) = if runtime.has_secrets() {
        (
            "Secret",
            "its master and agents would store and show the value",
        )
    } else if !runtime.files.is_empty() {
        (
            "Files",
            "its agents cannot download files from the scheduler",
        )
    } else if !runtime.data.is_empty() {
        ("Data", "its agents do not keep data directories")
    } else if !runtime.expose.is_empty() {
        ("Expose", "its agents do not run the forwarder")
    } else if runtime.has_private_network() {
        ("network='private'", "its agents do not run the forwarder")
    } else if runtime.is_per_host {
        ("instances='per-host'", "its offers do not show all hosts")
    } else if runtime.image_process.is_some() {
        (
            "A job without processes",
            "its agents do not pass the image's configuration to the executor",
        )
    } else if runtime.has_build() {
        ("Build", "its agents do not keep the results")
    } else if runtime.burst != aurora_model::Burst::default() {
        return reject(
            "A resource without a limit is not supported on Mesos: its agents enforce every reservation. \
             Set cpu, ram and disk on the job, and no burst.",
        );
    } else if runtime.is_isolated() {
        return reject("isolate=True is not supported on Mesos. Set isolate=False.");
    } else if runtime.has_clean_workdir {
        return reject("clean_workdir=True is not supported on Mesos. Set clean_workdir=False.");
    } else {
        return Ok(());
    };
    reject(format!(
        "{what} is not supported on Mesos: {reason}. Remove it, or use a cluster with Aurora's own agents."
    ))
}

pub(super) fn check_env(runtime: &RuntimeConfig) -> Result<(), Invalid> {
    let paths = || runtime.secret_files.iter().flat_map(|it| &it.variable);
    let names = || {
        runtime
            .env
            .keys()
            .chain(runtime.secrets.keys())
            .chain(paths())
    };
    check_count("variables in env", names().count(), VARIABLES_MAX)?;
    check_unique("env variable", names())?;
    if let Some(name) = names().find(|name| !is_variable_name(name)) {
        return reject(format!(
            "env variable {} must have 1 to {VARIABLE_NAME_MAX} ASCII letters, digits or '_', and not start \
             with a digit.",
            quoted(name)
        ));
    }
    for (name, value) in &runtime.env {
        if value.contains('\0') {
            return reject(format!(
                "The value of env variable {name} must not contain NUL."
            ));
        }
        check_count(
            &format!("bytes in env variable {name}"),
            value.len(),
            VALUE_BYTES_MAX,
        )?;
    }
    let size = runtime
        .env
        .iter()
        .map(|(name, value)| name.len() + value.len());
    check_count("bytes in env", size.sum(), ENV_BYTES_MAX)?;
    let named = runtime.named_secrets.iter().map(|it| &it.name);
    check_count("secrets in files and values", named.len(), VARIABLES_MAX)?;
    check_unique("Secret", named)?;
    match runtime.secret_refs().find(|it| !is_identifier(&it.name)) {
        None => Ok(()),
        Some(secret) => reject(format!(
            "Secret name {} must have 1 to 255 ASCII letters, digits, '_', '-' or '.'.",
            quoted(&secret.name)
        )),
    }
}

fn is_variable_name(name: &str) -> bool {
    name.len() <= VARIABLE_NAME_MAX
        && name.starts_with(|c: char| !c.is_ascii_digit())
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_')
}

/// Checks the `files` of `runtime`, or the input files of one of its builds.
pub(super) fn check_files(files: &[Bundle], runtime: &RuntimeConfig) -> Result<(), Invalid> {
    // Every agent that supports `clean_workdir` also supports uploads in several parts.
    let uploads = if runtime.has_clean_workdir {
        Vec::from_iter(Bundle::uploads(files))
    } else {
        Vec::from_iter(files.chunks(1))
    };
    check_count("Files", uploads.len(), ITEMS_MAX)?;
    for parts in &uploads {
        check_count("parts of one Files", parts.len(), Bundle::PARTS_MAX)?;
        if parts.len() > 1 {
            check_unique("Part of Files", parts.iter().map(|it| &it.digest))?;
        }
    }
    for Bundle { path, digest, .. } in files {
        if path != "." && !is_relative_path(path) {
            return reject(format!(
                "Files path {} must be relative to the sandbox, with at most {PATH_BYTES_MAX} bytes and no '..' \
                 or control characters.",
                quoted(path)
            ));
        }
        if !Bundle::is_digest(digest) {
            return reject(format!(
                "The digest of Files {} must be 64 lowercase hexadecimal digits.",
                quoted(path)
            ));
        }
    }
    check_unique("Files path", uploads.iter().map(|parts| &parts[0].path))
}

/// Checks the paths of secret files, and the `to` of `Files`.
fn check_destinations(config: &TaskConfig) -> Result<(), Invalid> {
    let runtime = &config.runtime;
    let secrets = &runtime.secret_files;
    check_count("secret files", secrets.len(), ITEMS_MAX)?;
    let copies = || runtime.files.iter().flat_map(|it| &it.to);
    if let Some(path) = copies().find(|it| !it.starts_with('/')) {
        return reject(format!(
            "The path {} in the image must be absolute.",
            quoted(path)
        ));
    }
    for path in secrets.iter().map(|it| &it.path).chain(copies()) {
        let problem = if !is_relative_path(path.strip_prefix('/').unwrap_or(path)) {
            format!(
                "must end in a name, with at most {PATH_BYTES_MAX} bytes and no '..' or control characters"
            )
        } else if path.starts_with('/') && !config.container.has_image() {
            "is absolute, which requires an image. Use a path relative to the sandbox".to_owned()
        } else {
            continue;
        };
        return reject(format!("The destination {} {problem}.", quoted(path)));
    }
    for file in secrets {
        // Several variables may name the same file.
        let others = secrets
            .iter()
            .filter(|it| (&it.name, &it.path) != (&file.name, &file.path));
        let uploads = runtime.files.iter().map(|it| &it.path).chain(copies());
        let mut taken = others.map(|it| &it.path).chain(uploads);
        let problem = if taken.any(|it| Path::new(it).starts_with(&file.path)) {
            "would replace another Secret or Files. Choose another path"
        } else if !runtime.named_secrets.iter().any(|it| it.name == file.name) {
            "must name one of the task's named secrets"
        } else {
            continue;
        };
        return reject(format!("The secret file {} {problem}.", quoted(&file.path)));
    }
    check_home_destinations(config)
}

/// Rejects a path in `~/` whose secret would not be in the task's `HOME`.
fn check_home_destinations(config: &TaskConfig) -> Result<(), Invalid> {
    let runtime = &config.runtime;
    let is_in_home = |path| runtime.has_clean_workdir && workdir::below_home(path).is_some();
    if let Some(template) = runtime
        .files
        .iter()
        .find(|it| it.is_rendered && is_in_home(&it.path))
    {
        return reject(format!(
            "The template {} cannot be put into HOME. Give it a path in the working directory, outside any that the \
             program serves.",
            quoted(&template.path)
        ));
    }
    let has_own_home = runtime.image_process.is_some() && !runtime.has_build_steps();
    let mut files = runtime.secret_files.iter();
    if let Some(file) =
        files.find(|it| has_own_home && it.variable.is_none() && is_in_home(&it.path))
    {
        return reject(format!(
            "The secret file {} needs an absolute path, such as /root/NAME, because the image has its own HOME.",
            quoted(&file.path)
        ));
    }
    Ok(())
}

pub(super) fn is_relative_path(path: &str) -> bool {
    path.len() <= PATH_BYTES_MAX
        && !path.contains(char::is_control)
        && path.split('/').all(|part| !matches!(part, "" | "." | ".."))
}

fn check_data(config: &TaskConfig) -> Result<(), Invalid> {
    let data = &config.runtime.data;
    check_count("Data directories", data.len(), ITEMS_MAX)?;
    for directory in data {
        let name = &directory.name;
        if !is_identifier(name) || name.len() > DATA_NAME_MAX || name.starts_with(['.', '-']) {
            let remedy = if name.contains('/') {
                " Write Data('db'), and pass its path to the program as {{data[db]}}. In an image, mount it with \
                 Data('db', path=...)."
            } else {
                ""
            };
            return reject(format!(
                "Data name {} must have 1 to {DATA_NAME_MAX} ASCII letters, digits, '_', '-' or '.', and not \
                 start with '-' or '.'.{remedy}",
                quoted(name)
            ));
        }
        if let Some(owner) = &directory.of {
            if !is_identifier(owner) || owner == config.job.name() {
                return reject(format!(
                    "Data '{name}' has of={}, which must be the name of another job in the same role and environment.",
                    quoted(owner)
                ));
            }
            if config.runtime.is_per_host {
                return reject(format!(
                    "Data '{name}' cannot have 'of' in a job with instances='per-host'."
                ));
            }
        }
        let Some(path) = &directory.path else {
            continue;
        };
        if matches!(config.container, Container::Mesos { image: None, .. }) {
            return reject(format!(
                "Data '{name}' has a path, which requires a container image if it is absolute. Without one, use \
                 {{{{data[{name}]}}}} or a relative path."
            ));
        }
        // Docker separates the parts of a mount with colons.
        if !path.strip_prefix('/').is_some_and(is_relative_path) || path.contains(':') {
            return reject(format!(
                "Data path {} must be an absolute path below '/', with at most {PATH_BYTES_MAX} bytes and no \
                 '..', ':' or control characters.",
                quoted(path)
            ));
        }
    }
    check_unique("Data name", data.iter().map(|it| &it.name))?;
    check_unique("Data path", data.iter().filter_map(|it| it.path.as_ref()))
}

fn check_expose(config: &TaskConfig) -> Result<(), Invalid> {
    let expose = &config.runtime.expose;
    check_count("exposed ports", expose.len(), ITEMS_MAX)?;
    for exposed in expose {
        let name = quoted(&exposed.name);
        if !config.port_names.contains(&exposed.name) {
            return reject(format!("Expose {name} must name one of the task's ports."));
        }
        if exposed.port == 0 {
            return reject(format!("The port of Expose {name} must be 1 to 65535."));
        }
        if exposed.target == Some(0) {
            return reject(format!("The target of Expose {name} must be 1 to 65535."));
        }
        check_users(exposed)?;
        if exposed.drain_secs > DRAIN_SECS_MAX {
            return reject(format!(
                "drain_secs of Expose {name} must be at most {DRAIN_SECS_MAX}."
            ));
        }
        if exposed
            .check
            .as_deref()
            .is_some_and(|it| !is_request_path(it))
        {
            return reject(format!(
                "The check of Expose {name} must be a URL path that starts with '/', with at most \
                 {PATH_BYTES_MAX} ASCII characters and no spaces or control characters."
            ));
        }
    }
    check_unique("Expose name", expose.iter().map(|it| &it.name))?;
    check_unique("Expose target", config.runtime.targets())?;
    for exposed in expose {
        if expose
            .iter()
            .any(|it| it.name != exposed.name && it.target == Some(exposed.port))
        {
            return reject(format!(
                "Port {} is both exposed and the target of another Expose. Choose another port.",
                exposed.port
            ));
        }
    }
    check_unique("Expose port", expose.iter().map(|it| it.port))
}

fn check_users(exposed: &ExposedPort) -> Result<(), Invalid> {
    let name = quoted(&exposed.name);
    let what = format!("users of Expose {name}");
    check_count(&what, exposed.users.len(), EXPOSE_USERS_MAX)?;
    if let Some(user) = exposed.users.iter().find(|it| !is_identifier(it)) {
        return reject(format!(
            "{} in the {what} is not the name or the number of a user. List each user by itself, as in \
             users=['shop', 'www-data'].",
            quoted(user)
        ));
    }
    if !exposed.users.is_empty() && !exposed.is_restricted() {
        return reject(format!(
            "Expose {name} cannot have users, because every user can connect to a port that is public or speaks \
             HTTP. Remove users, or set http=False and remove check and public."
        ));
    }
    Ok(())
}

fn is_request_path(path: &str) -> bool {
    path.starts_with('/')
        && path.len() <= PATH_BYTES_MAX
        && path.bytes().all(|b| b.is_ascii_graphic())
}

pub(super) fn check_count(what: &str, count: usize, limit: usize) -> Result<(), Invalid> {
    if count > limit {
        return reject(format!("There are {count} {what}; the limit is {limit}."));
    }
    Ok(())
}

fn check_unique(what: &str, items: impl Iterator<Item = impl ToString>) -> Result<(), Invalid> {
    let mut seen = BTreeSet::new();
    match items
        .map(|it| it.to_string())
        .find(|it| !seen.insert(it.clone()))
    {
        None => Ok(()),
        Some(item) => reject(format!("{what} {} occurs more than once.", quoted(&item))),
    }
}

/// Truncates and escapes user input for a message.
pub(super) fn quoted(text: &str) -> String {
    let shown: String = text.chars().take(80).collect();
    format!("'{}'", shown.escape_debug())
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::{DataDirectory, ExecutorConfig, JobKey, SecretRef};

    type Change = fn(&mut RuntimeConfig);

    fn executor(name: &str, signal: &str) -> Option<ExecutorConfig> {
        let process = format!(r#"{{"name": "a", "cmdline": "b", "stop_signal": {signal}}}"#);
        Some(ExecutorConfig {
            name: Some(name.to_owned()),
            data: Some(format!(r#"{{"task": {{"processes": [{process}]}}}}"#)),
        })
    }

    /// A valid task that uses every field.
    fn task() -> TaskConfig {
        let secret = SecretRef {
            name: "db".into(),
            version: 0,
        };
        let runtime = RuntimeConfig {
            env: [("_A1".into(), "line\n\u{e9}".into())].into(),
            secrets: [("PASSWORD".into(), secret)].into(),
            files: vec![Bundle {
                path: "conf/a b".into(),
                digest: "a".repeat(64),
                size: 1,
                ..Bundle::default()
            }],
            data: vec![DataDirectory {
                name: "pg".into(),
                path: Some("/var/pg".into()),
                of: None,
                link: None,
            }],
            expose: vec![ExposedPort {
                name: "http".into(),
                port: 80,
                is_public: true,
                check: Some("/up?deep=1".into()),
                uses_proxy_protocol: false,
                users: Vec::new(),
                drain_secs: DRAIN_SECS_MAX,
                target: None,
                is_http: false,
            }],
            timeout_secs: 1,
            has_stop_signal: false,
            image_process: None,
            stop_timeout_secs: RuntimeConfig::STOP_TIMEOUT_SECS_MAX,
            network: None,
            ..RuntimeConfig::default()
        };
        TaskConfig {
            runtime,
            is_service: false,
            port_names: ["http".into(), "admin".into()].into(),
            container: Container::Docker {
                image: "a".into(),
                parameters: Vec::new(),
            },
            executor: executor(EXECUTOR, "\"INT\""),
            ..aurora_testkit::tasks::minimal_config(JobKey::new("www", "prod", "web").unwrap())
        }
    }

    fn validate(
        is_mesos: bool,
        change: impl FnOnce(&mut TaskConfig),
    ) -> Result<RuntimeConfig, String> {
        let mut task = task();
        change(&mut task);
        let rules = Rules {
            is_mesos,
            ..Rules::default()
        };
        rules
            .populate_runtime(&mut task)
            .map_err(|error| error.message)?;
        Ok(task.runtime)
    }

    #[track_caller]
    fn assert_rejected(expected: &str, change: impl FnOnce(&mut TaskConfig)) {
        let message = validate(false, change).expect_err(expected);
        assert!(message.contains(expected), "{expected}: {message}");
        assert!(!message.contains(char::is_control), "{message}");
    }

    #[test]
    fn cluster_can_require_limits() {
        let rules = Rules {
            allow_burst: false,
            ..Rules::default()
        };
        let mut task = task();
        assert!(rules.populate_runtime(&mut task).is_ok());
        task.runtime.burst.disk = true;
        assert!(rules.populate_runtime(&mut task).is_err());
        assert!(Rules::default().populate_runtime(&mut task).is_ok());
    }

    #[test]
    fn only_a_restricted_port_has_users() {
        let with_users = |users: &[&str], is_public, is_http| {
            validate(false, |it| {
                let exposed = &mut it.runtime.expose[0];
                exposed.users = users.iter().map(|it| (*it).to_owned()).collect();
                (exposed.check, exposed.is_public, exposed.is_http) = (None, is_public, is_http);
            })
        };
        assert!(with_users(&["www-data", "999"], false, false).is_ok());
        for (users, is_public, is_http, expected) in [
            (&["shop"][..], true, false, "cannot have users"),
            (&["shop"], false, true, "cannot have users"),
            (&["shop, blog"], false, false, "each user by itself"),
            (&["*"], false, false, "not the name"),
            (&["shop"; 33], false, false, "the limit is 32"),
        ] {
            let message = with_users(users, is_public, is_http).unwrap_err();
            assert!(message.contains(expected), "{message}");
        }
    }

    #[test]
    fn target_of_a_web_server_opens_a_port_but_its_name_does_not() {
        let mut exposed = validate(false, |_| {}).unwrap().expose.remove(0);
        (exposed.check, exposed.is_public, exposed.is_http) = (None, false, false);
        exposed.name = "http".to_owned();
        for (target, users, expected) in [
            (Some(80), None, false),
            (Some(8080), None, false),
            (Some(80), Some("shop"), true),
            (Some(6379), None, true),
            (None, None, true),
        ] {
            (exposed.target, exposed.users) = (target, Vec::from_iter(users.map(str::to_owned)));
            assert_eq!(exposed.is_restricted(), expected, "{exposed:?}");
        }
    }

    #[test]
    fn has_stop_signal_follows_the_executor_data() {
        assert!(validate(false, |_| {}).unwrap().has_stop_signal);
        let without = validate(false, |it| {
            it.runtime.has_stop_signal = true;
            it.executor = executor(EXECUTOR, "null");
        });
        assert!(!without.unwrap().has_stop_signal);
        assert_rejected("'STOP' must be one of", |it| {
            it.executor = executor(EXECUTOR, "\"STOP\"")
        });
    }

    #[test]
    fn invalid_names_and_paths_are_rejected() {
        for name in ["", "1A", "A=B", "A\n", "\u{e9}", &"A".repeat(256)] {
            assert_rejected("env variable '", |it| {
                it.runtime.env = [(name.into(), String::new())].into()
            });
        }
        for path in ["", "/a", "..", "a/../b", "a//b", "a\0", &"a".repeat(1025)] {
            assert_rejected("Files path", |it| it.runtime.files[0].path = path.into());
        }
        for name in ["", "..", "a/b", "-a", &"a".repeat(65)] {
            assert_rejected("Data name", |it| it.runtime.data[0].name = name.into());
        }
        assert_rejected("{{data[db]}}", |it| it.runtime.data[0].name = "/srv".into());
        for path in ["/", "a", "/a/..", "/a:ro"] {
            assert_rejected("Data path", |it| {
                it.runtime.data[0].path = Some(path.into())
            });
        }
        for path in ["", "up", "/a b", "/a\r\nHost: b"] {
            assert_rejected("URL path", |it| {
                it.runtime.expose[0].check = Some(path.into())
            });
        }
    }

    #[test]
    fn limits_and_duplicates_are_rejected() {
        fn variables(count: usize, size: usize) -> std::collections::BTreeMap<String, String> {
            (0..count)
                .map(|it| (format!("V{it}"), "x".repeat(size)))
                .collect()
        }
        let cases: &[(&str, Change)] = &[
            ("1001 variables", |it| it.env = variables(1000, 0)),
            ("65537 bytes in env variable V0", |it| {
                it.env = variables(1, 65_537)
            }),
            ("bytes in env;", |it| it.env = variables(4, 65_536)),
            ("NUL", |it| it.env = [("A".into(), "\0".into())].into()),
            ("'PASSWORD' occurs", |it| {
                it.env = [("PASSWORD".into(), String::new())].into()
            }),
            ("Secret name", |it| {
                it.secrets.get_mut("PASSWORD").unwrap().name = "a/b".into()
            }),
            ("digest", |it| it.files[0].digest = "../a".into()),
            ("65 Files", |it| it.files = vec![it.files[0].clone(); 65]),
            ("'conf/a b' occurs", |it| it.files.push(it.files[0].clone())),
            ("'pg' occurs", |it| it.data.push(it.data[0].clone())),
            ("'http' occurs", |it| it.expose.push(it.expose[0].clone())),
            ("'80' occurs", |it| {
                it.expose.push(it.expose[0].clone());
                it.expose[1].name = "admin".into();
            }),
            ("task's ports", |it| it.expose[0].name = "other".into()),
            ("1 to 65535", |it| it.expose[0].port = 0),
            ("drain_secs", |it| it.expose[0].drain_secs += 1),
            ("stop_timeout_secs", |it| it.stop_timeout_secs += 1),
        ];
        for (expected, change) in cases {
            assert_rejected(expected, |it| change(&mut it.runtime));
        }
    }

    #[test]
    fn fields_must_fit_the_task() {
        assert_rejected("timeout_secs applies", |it| it.is_service = true);
        assert_rejected("use {{data[pg]}}", |it| it.container = Container::default());
        assert_rejected("require AuroraExecutor", |it| {
            it.executor = executor("other", "null")
        });
        assert_rejected("require AuroraExecutor", |it| it.executor = None);
    }

    #[test]
    fn mesos_accepts_only_env_timeout_and_stop_signal() {
        let removals: [(&str, Change); 4] = [
            ("Secret", |it| it.secrets.clear()),
            ("Files", |it| it.files.clear()),
            ("Data", |it| it.data.clear()),
            ("Expose", |it| it.expose.clear()),
        ];
        let mut runtime = task().runtime;
        for (name, remove) in removals {
            let message = validate(true, |it| it.runtime = runtime.clone()).unwrap_err();
            assert!(
                message.starts_with(&format!("{name} is not supported on Mesos: ")),
                "{message}"
            );
            remove(&mut runtime);
        }
        validate(true, |it| it.runtime = runtime).unwrap();
    }
}
