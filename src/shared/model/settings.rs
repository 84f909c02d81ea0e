//! Cluster settings: flags whose values are stored in the log. The daemons' flag tables have their types and defaults.

use aurora_base::tagged_struct;
use std::collections::BTreeMap;
use std::fmt;

/// The flags that can be settings. A daemon must apply each of them without a restart.
pub const NAMES: &[&str] = &[
    "acme_ca_file",
    "acme_email",
    "acme_server",
    "allow_burst",
    "allow_container_volumes",
    "allow_docker_parameters",
    "allow_gpu_resource",
    "allow_key_access_tasks",
    "allow_paths",
    "allow_privileged_ports",
    "allow_public_networks",
    "allow_root_tasks",
    "allowed_container_types",
    "allowed_job_environments",
    "cgroup_cpu_quota",
    "cgroup_pids",
    "close_task_ports",
    "cron_timezone",
    "docker_config",
    "docker_image_user",
    "edge_certificates_file",
    "enable_mesos_fetcher",
    "image_read_only",
    "image_store_size",
    "insecure_registries",
    "max_files_size",
    "max_role_storage",
    "max_sla_duration_secs",
    "max_tasks_per_job",
    "max_update_instance_failures",
    "min_required_instances_for_sla_check",
    "notify_allowed_addresses",
    "notify_format",
    "notify_url",
    "private_image_networks",
    "registry_ca_file",
    "registry_mirrors",
    "require_docker_use_executor",
    "require_isolation",
    "rotate_task_logs",
    "sla_aware_kill_non_prod",
    "task_nofile",
    "task_nproc",
];

/// Maximum size of a value, in bytes.
pub fn bytes_max(name: &str) -> usize {
    if is_file(name) { 256 << 10 } else { 16 << 10 }
}

/// Whether the flag names a file. The setting then holds the file's content.
pub fn is_file(name: &str) -> bool {
    matches!(
        name,
        "acme_ca_file" | "docker_config" | "edge_certificates_file" | "registry_ca_file"
    )
}

/// Whether the value is stored encrypted, and never shown.
pub fn is_credential(name: &str) -> bool {
    matches!(
        name,
        "docker_config" | "edge_certificates_file" | "notify_url"
    )
}

/// Whether a setting's value may appear in a message.
pub fn is_printable(name: &str) -> bool {
    NAMES.contains(&name) && !is_file(name) && !is_credential(name)
}

/// Decrypted settings. `Debug` prints only their names.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct SettingValues {
    pub by_name: BTreeMap<String, String>,
}

impl fmt::Debug for SettingValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.by_name.keys()).finish()
    }
}

/// The flags of one daemon that take precedence over settings, with canonical values and without secrets.
pub type OwnFlags = BTreeMap<String, String>;

tagged_struct!(SettingValues { 0 by_name });
