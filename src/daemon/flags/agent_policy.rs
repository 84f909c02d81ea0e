//! The agent's options that cluster settings can change.

use super::{AGENT_FLAGS, DEFAULT_KEY, Source, Values};
use crate::daemon::exit::Failure;
use crate::daemon::log_tool::REPLICA_KEY;
use aurora_agent::containers::{ContainerConfig, DockerConfig, DockerImageUser};
use aurora_agent::limits::LimitConfig;
use aurora_agent::settings::{EdgeSettings, HostFlags, TaskPolicy};
use aurora_base::address::{HostPort, UrlParts};
use aurora_base::config_file;
use aurora_model::settings::{OwnFlags, SettingValues};
use aurora_net::tls;
use aurora_registry::{CredentialSource, RegistryOptions};
use std::path::{Path, PathBuf};

impl HostFlags for Values {
    fn own(&self) -> OwnFlags {
        self.own_flags()
    }

    fn combine(&self, values: &SettingValues) -> Option<(TaskPolicy, EdgeSettings)> {
        let combined = options(&self.with_settings(values));
        combined
            .inspect_err(|error| log::error!("cannot apply the cluster's settings: {error}"))
            .ok()
    }
}

/// Replaces the paths of PEM files with their contents, which is the form that settings have.
pub(super) fn read_certificates(flags: &Values) -> Result<Values, Failure> {
    let mut flags = flags.clone();
    for name in ["acme_ca_file", "edge_certificates_file", "registry_ca_file"] {
        if let Some(path) = flags.given.remove(name).filter(|it| !it.is_empty()) {
            let content = config_file::read_lossy(path.as_ref());
            let content =
                content.map_err(|error| Failure::new(format!("-{name}: {path}: {error}")))?;
            flags.given.insert(name, content);
        }
    }
    Ok(flags)
}

/// Converts flags that have passed through [`read_certificates`].
pub(super) fn options(flags: &Values) -> Result<(TaskPolicy, EdgeSettings), Failure> {
    let protected_keys = if flags.is_on("allow_key_access_tasks") {
        Vec::new()
    } else {
        key_files(Path::new(
            flags.text("agent_key_file").unwrap_or(DEFAULT_KEY),
        ))?
    };
    let policy = TaskPolicy {
        allow_root_tasks: flags.is_on("allow_root_tasks"),
        protected_keys,
        limits: limits(flags)?,
        containers: containers(flags)?,
    };
    Ok((policy, edge(flags)?))
}

/// Returns how an agent without flags of its own reaches registries.
pub(crate) fn cluster_registries(values: &SettingValues) -> Result<ContainerConfig, Failure> {
    containers(&Values::parse(AGENT_FLAGS, &[])?.with_settings(values))
}

fn edge(flags: &Values) -> Result<EdgeSettings, Failure> {
    let text = |name| flags.text(name).filter(|it| !it.is_empty());
    // The values are inserted into Caddy's configuration, so reject characters that are syntax there.
    let is_word = |it: &str| {
        it.chars()
            .all(|c| c.is_ascii_graphic() && !"\"'`{}\\#<".contains(c))
    };
    let is_url = |it: &str| {
        let UrlParts {
            scheme, authority, ..
        } = UrlParts::split(it);
        scheme == Some("https") && !authority.contains('@') && HostPort::parse(authority).is_some()
    };
    let is_email = |it: &str| {
        it.split_once('@')
            .is_some_and(|(user, host)| !user.is_empty() && !host.is_empty())
    };
    if !text("acme_server").is_none_or(|it| is_word(it) && is_url(it)) {
        let message =
            "-acme_server: expected an https:// URL without a password, spaces, quotes or braces";
        return Err(Failure::new(message));
    }
    if !text("acme_email").is_none_or(|it| is_word(it) && is_email(it)) {
        let message = "-acme_email: expected an email address without spaces, quotes or braces";
        return Err(Failure::new(message));
    }
    authorities(flags, "acme_ca_file")?;
    if let Some(pem) = flags.text("edge_certificates_file") {
        let pairs = tls::split_key_pairs("-edge_certificates_file", pem);
        pairs
            .map_err(|it| Failure::new(format!("{it}; each chain must be followed by its key")))?;
    }
    Ok(EdgeSettings {
        acme_server: text("acme_server").map(str::to_owned),
        acme_ca: text("acme_ca_file").map(str::to_owned),
        acme_email: text("acme_email").map(str::to_owned),
        certificates: text("edge_certificates_file").map(str::to_owned),
    })
}

fn authorities(flags: &Values, name: &str) -> Result<Vec<Vec<u8>>, Failure> {
    match flags.text(name) {
        None => Ok(Vec::new()),
        Some(pem) if pem.contains("PRIVATE KEY") => Err(Failure::new(format!(
            "-{name} is not kept secret; remove the private key from the file"
        ))),
        Some(pem) => tls::parse_certificates(&format!("-{name}"), pem).map_err(Failure::new),
    }
}

fn docker_config(flags: &Values) -> Result<Option<DockerConfig>, Failure> {
    const NAME: &str = "docker_config";
    if flags.source(NAME) != Some(&Source::Cluster) {
        return Ok(flags.path(NAME)?.map(DockerConfig::File));
    }
    let file = serde_json::from_str(flags.text(NAME).unwrap_or_default());
    let file = file.map_err(|it| Failure::new(format!("-{NAME}: invalid JSON: {it}")))?;
    CredentialSource::check_portable(&file).map_err(|it| Failure::new(format!("-{NAME}: {it}")))?;
    Ok(Some(DockerConfig::Setting(file)))
}

/// The agent's key, that of a packaged scheduler on this host, and the replica key next to each.
fn key_files(own: &Path) -> Result<Vec<PathBuf>, Failure> {
    let named = std::path::absolute(own)?;
    // If the key is a symlink, list its target too: a user who cannot reach the link may still read the target.
    let real = own.canonicalize().unwrap_or_else(|_| named.clone());
    let mut keys = vec![named, real, DEFAULT_KEY.into()];
    keys.dedup();
    let with_replica_key = |key: &PathBuf| [key.clone(), key.with_file_name(REPLICA_KEY)];
    Ok(keys.iter().flat_map(with_replica_key).collect())
}

fn registries(flags: &Values) -> Result<RegistryOptions, Failure> {
    let mut options = RegistryOptions::default();
    for mirror in flags.list("registry_mirrors") {
        let added = options.add_mirror(mirror);
        added.map_err(|reason| Failure::of_flag("registry_mirrors", reason))?;
    }
    for registry in flags.list("insecure_registries") {
        let added = options.add_insecure(registry);
        added.map_err(|reason| Failure::of_flag("insecure_registries", reason))?;
    }
    options.authorities = authorities(flags, "registry_ca_file")?;
    Ok(options)
}

fn containers(flags: &Values) -> Result<ContainerConfig, Failure> {
    let image_user = flags.text("docker_image_user").unwrap_or_default();
    let invalid = || {
        Failure::new(format!(
            "-docker_image_user: expected never, entrypoint or always, got '{image_user}'"
        ))
    };
    Ok(ContainerConfig {
        docker_image_user: DockerImageUser::from_name(image_user).ok_or_else(invalid)?,
        docker_socket: flags.path("docker_socket")?.unwrap_or_default(),
        docker_config: docker_config(flags)?,
        registries: registries(flags)?,
        image_store_dir: flags.path("image_store_dir")?,
        image_store_bytes: flags.size("image_store_size"),
        is_image_read_only: flags.is_on("image_read_only"),
    })
}

fn limits(flags: &Values) -> Result<LimitConfig, Failure> {
    let root = flags.text("cgroup_root").filter(|root| *root != "none");
    let memory_interval = flags.time("memory_check_interval");
    if memory_interval.is_zero() {
        let text = "-memory_check_interval: expected a positive value";
        return Err(Failure::new(text));
    }
    if let Some(root) = root
        && root.split('/').any(|part| part == "..")
    {
        return Err(Failure::new(format!(
            "-cgroup_root={root}: '..' is not allowed"
        )));
    }
    Ok(LimitConfig {
        cgroup_root: root.map(str::to_owned),
        is_cpu_capped: flags.is_on("cgroup_cpu_quota"),
        pids: flags.count("cgroup_pids")?,
        executor_memory: flags.size("executor_ram"),
        open_files: flags.count("task_nofile")?,
        processes_of_user: flags.count("task_nproc")?,
        allows_core_dumps: flags.is_on("task_core_dumps"),
        disk_interval: flags.time("disk_check_interval"),
        memory_interval,
    })
}
