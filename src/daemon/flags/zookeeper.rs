//! Converts the ZooKeeper flags to options.

use super::Values;
use super::shared::address;
use crate::daemon::advertise::Advertisement;
use crate::daemon::exit::Failure;
use crate::daemon::log_group::{KeyFiles, PeerDiscovery};
use crate::daemon::log_tool;
use aurora_base::secret::hide;
use aurora_zookeeper::ensemble::{Expected, check_path};
use aurora_zookeeper::member::PREFIX;
use aurora_zookeeper::{Access, Directory, Ensemble};
use std::path::Path;

fn invalid(flags: &Values, name: &'static str) -> impl Fn(Expected) -> Failure {
    let value = hide(flags.text(name).unwrap_or_default()).into_owned();
    move |expected| Failure::new(format!("-{name}={value}: expected {expected}"))
}

fn ensemble(flags: &Values) -> Result<Option<Ensemble>, Failure> {
    let endpoints = flags.text("zk_endpoints").map(Ensemble::parse);
    endpoints
        .transpose()
        .map_err(invalid(flags, "zk_endpoints"))
}

fn access(flags: &Values) -> Result<Access, Failure> {
    let access = flags
        .text("zk_digest_credentials")
        .map(Access::of_credentials);
    // The value is a secret.
    let invalid = |expected| Failure::new(format!("-zk_digest_credentials: expected {expected}"));
    Ok(access.transpose().map_err(invalid)?.unwrap_or_default())
}

/// The leader's advertisement in ZooKeeper, if configured.
pub(super) fn advertisement(flags: &Values) -> Result<Option<Advertisement>, Failure> {
    if flags.is_on("zk_in_proc") {
        let reason = "-zk_in_proc: there is no embedded ZooKeeper, and none is required. Remove the flag, or list your \
                   servers in -zk_endpoints; clients can use scheduler_uri in clusters.json instead";
        return Err(Failure::new(reason));
    }
    let needs = |one: &str, other: &str| Err(Failure::new(format!("-{one} needs -{other}")));
    let (ensemble, path) = match (ensemble(flags)?, flags.text("serverset_path")) {
        (None, None) => return Ok(None),
        (Some(ensemble), Some(path)) => (ensemble, path),
        (None, Some(_)) => return needs("serverset_path", "zk_endpoints"),
        (Some(_), None) => return needs("zk_endpoints", "serverset_path"),
    };
    check_path(path).map_err(invalid(flags, "serverset_path"))?;
    let chroot = flags.text("zk_chroot_path").unwrap_or("/");
    let ensemble = ensemble.below(chroot);
    Ok(Some(Advertisement {
        directory: Directory {
            ensemble: ensemble.map_err(invalid(flags, "zk_chroot_path"))?,
            access: access(flags)?,
            session_timeout: flags.time("zk_session_timeout"),
            path: path.to_owned(),
            prefix: PREFIX,
        },
        endpoint: flags.required("serverset_endpoint_name")?.to_owned(),
    }))
}

/// The settings of replica discovery through ZooKeeper, if it is used. A single replica does not use it.
pub(super) fn peer_discovery(
    flags: &Values,
    hostname: &str,
    log: &Path,
) -> Result<Option<PeerDiscovery>, Failure> {
    let quorum: usize = flags.count("native_log_quorum_size")?;
    let path = flags.text("native_log_zk_group_path");
    let path = path.filter(|_| quorum > 1 && flags.text("native_log_peers").is_none());
    let Some(path) = path else {
        return Ok(None);
    };
    check_path(path).map_err(invalid(flags, "native_log_zk_group_path"))?;
    let Some(ensemble) = ensemble(flags)? else {
        let reason = "-native_log_zk_group_path needs -zk_endpoints".to_owned();
        return Err(Failure::new(reason));
    };
    let port = flags.count("peer_port")?;
    if port == 0 {
        let reason = "-native_log_zk_group_path needs a fixed port: set -peer_port";
        return Err(Failure::new(reason));
    }
    let is_default = |flag| flags.text(flag).is_none();
    Ok(Some(PeerDiscovery {
        directory: Directory {
            // As in upstream, this path is not below -zk_chroot_path.
            ensemble,
            access: access(flags)?,
            session_timeout: flags.time("zk_session_timeout"),
            path: path.to_owned(),
            prefix: PREFIX,
        },
        size: 2 * quorum - 1,
        hostname: hostname.to_owned(),
        ip: address(flags, "peer_ip")?.filter(|ip| !ip.is_unspecified()),
        port,
        log: log.to_owned(),
        key_files: is_default("replica_key_file").then(|| KeyFiles {
            replica: log_tool::replica_key_beside(log),
            agent: is_default("agent_key_file").then(|| log_tool::agent_key_beside(log)),
        }),
    }))
}
