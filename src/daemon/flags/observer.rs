//! The flags of `thermos_observer` and their conversion to options.

use super::Values;
use super::access::{access, open};
use super::shared::{listen_address, log_level, system_hostname, tls};
use crate::daemon::exit::Failure;
use aurora_access::Access;
use aurora_net::tls::ServerTls;
use log::LevelFilter;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

table! {
    /// The flags of `thermos_observer`, by name.
    OBSERVER_FLAGS
    agent_api_url: Text = "", ignored("disk usage is measured in the sandbox"),
        "URL at which the Mesos agent reports disk usage";
    disable_task_resource_collection: Bool = "false", ignored("resource usage is measured on demand"),
        "Disable the collection of task resource usage";
    disk_usage_json_path: Text = "", ignored("disk usage is measured in the sandbox"),
        "Path of the disk usage in the response of -agent_api_url";
    enable_mesos_disk_collector: Bool = "false", ignored("disk usage is measured in the sandbox"),
        "Read disk usage from the Mesos agent";
    executor_id_json_path: Text = "", ignored("disk usage is measured in the sandbox"),
        "Path of the executor ID in the response of -agent_api_url";
    http_authentication_mechanism: Text = "NONE", supported,
        "Authentication for the observer: NONE, BASIC or NEGOTIATE (Kerberos)";
    ip: Text = "", supported,
        "IP address to listen on; default: all addresses";
    kerberos_server_keytab: Text = "", supported,
        "Keytab with the observer's Kerberos key";
    kerberos_server_principal: Text = "", supported,
        "Kerberos principal of the observer, as HTTP/HOST@REALM";
    log_level: Text = "INFO", supported,
        "Log level: OFF, ERROR, WARN, INFO, DEBUG or TRACE";
    log_to_disk: Text = "", ignored("logs are written to stderr"),
        "Level of the log files";
    log_to_stderr: Text = "", ignored("use -log_level instead"),
        "Level and format of the log on stderr";
    mesos_root: Text = "/var/lib/aurora/agent", supported,
        "Work directory of the agent, or a parent of it";
    polling_interval_secs: Text = "5", ignored("checkpoints are read on demand"),
        "Interval between scans for new tasks";
    port: Int = "1338", supported,
        "Port to listen on; 0 for any free port";
    require_login_to_read: Bool = "false", supported,
        "Require authentication for reads; task output then also requires a permission for the job";
    shiro_ini_path: Text = "", supported,
        "File of users and roles, in the same format as the scheduler's";
    shiro_realm_modules: Text = "INI_AUTHNZ", supported,
        "Authentication and authorization realms, as for the scheduler";
    task_disk_collection_interval_secs: Text = "60", ignored("resource usage is measured on demand"),
        "Interval between disk usage samples";
    task_process_collection_interval_secs: Text = "20", ignored("resource usage is measured on demand"),
        "Interval between process samples";
    tls_certificate_file: Text = "", supported,
        "PEM certificate chain for HTTPS, server certificate first; reloaded when it changes";
    tls_key_file: Text = "", supported,
        "PEM private key of -tls_certificate_file";
}

/// The validated settings of the observer.
pub(crate) struct ObserverPlan {
    /// The directory below which tasks are.
    pub root: PathBuf,
    pub address: SocketAddr,
    pub hostname: String,
    pub log_level: LevelFilter,
    pub tls: Option<ServerTls>,
    pub access: Arc<Access>,
}

impl ObserverPlan {
    /// Reads the flags.
    ///
    /// # Errors
    ///
    /// Fails on the first invalid flag.
    pub(crate) fn new(flags: &Values) -> Result<Self, Failure> {
        let log_level = log_level(flags)?;
        let root = std::path::absolute(flags.required("mesos_root")?)?;
        let ip = listen_address(flags)?;
        Ok(Self {
            root,
            address: SocketAddr::new(ip, flags.count("port")?),
            hostname: system_hostname()?,
            log_level,
            tls: tls(flags)?,
            access: open(&access(flags)?)?,
        })
    }
}
