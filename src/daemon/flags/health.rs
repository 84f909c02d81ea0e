//! The flags of the health monitor.

use super::Values;
use crate::daemon::exit::Failure;
use aurora_model::{NotifyFormat, NotifyUrl};
use std::net::SocketAddr;
use std::time::Duration;

/// The settings of the health monitor.
#[derive(Clone, PartialEq)]
pub(crate) struct HealthOptions {
    /// Receives all notifications. The URL is a secret.
    pub notify_url: Option<String>,
    /// The format for `notify_url`, if one is specified.
    pub notify_format: Option<NotifyFormat>,
    /// Restricted addresses that the URLs of jobs may use.
    pub allowed_addresses: Vec<SocketAddr>,
    /// The longest interval between two automatic backups.
    pub backup_interval: Duration,
}

impl std::fmt::Debug for HealthOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HealthOptions").finish_non_exhaustive()
    }
}

pub(super) fn options(flags: &Values) -> Result<HealthOptions, Failure> {
    let url = flags.text("notify_url");
    let checked = url.map(NotifyUrl::check).transpose();
    checked.map_err(|rule| Failure::new(format!("-notify_url {rule}")))?;
    let format = flags
        .text("notify_format")
        .map(NotifyFormat::parse)
        .transpose();
    let parse = |entry: &str| {
        let message = || format!("-notify_allowed_addresses: '{entry}' is not IP:PORT");
        entry.parse().map_err(|_| Failure::new(message()))
    };
    let allowed = flags.list("notify_allowed_addresses").map(parse);
    Ok(HealthOptions {
        notify_url: url.map(str::to_owned),
        notify_format: format.map_err(|rule| Failure::new(format!("-notify_format {rule}")))?,
        allowed_addresses: allowed.collect::<Result<_, _>>()?,
        // A backup interval of 0 means the snapshot interval. The sum also allows for a restart, which resets the
        // timer.
        backup_interval: flags
            .time("backup_interval")
            .saturating_add(flags.time("dlog_snapshot_interval")),
    })
}

pub(super) fn format_warning(flags: &Values) -> Option<String> {
    let url = flags
        .text("notify_url")
        .filter(|_| flags.text("notify_format").is_none())?;
    let name = NotifyFormat::suggest(url)?.name();
    Some(format!(
        "the service at -notify_url expects the format {name}; set it with -notify_format"
    ))
}
