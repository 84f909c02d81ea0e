//! The flags about ZooKeeper, made into options.

use super::Values;
use crate::daemon::advertise::Advertisement;
use crate::daemon::exit::Failure;
use crate::daemon::log_group::{self, Group, PeerDiscovery};
use aurora_base::secret::hide;
use aurora_zookeeper::ensemble::check_path;
use aurora_zookeeper::{Access, Ensemble};
use std::path::Path;

fn wrong(flags: &Values, name: &'static str) -> impl Fn(&str) -> Failure {
    let value = hide(flags.text(name).unwrap_or_default()).into_owned();
    move |expected| Failure::new(format!("-{name}={value}: expected {expected}"))
}

fn ensemble(flags: &Values) -> Result<Option<Ensemble>, Failure> {
    let endpoints = flags.text("zk_endpoints").map(Ensemble::parse);
    endpoints.transpose().map_err(wrong(flags, "zk_endpoints"))
}

fn access(flags: &Values) -> Result<Access, Failure> {
    let access = flags
        .text("zk_digest_credentials")
        .map(Access::of_credentials);
    // The value is a secret.
    let wrong = |expected| Failure::new(format!("-zk_digest_credentials: expected {expected}"));
    Ok(access.transpose().map_err(wrong)?.unwrap_or_default())
}

/// Where clients find the leader, if there is a ZooKeeper.
pub(super) fn advertisement(flags: &Values) -> Result<Option<Advertisement>, Failure> {
    if flags.is_on("zk_in_proc") {
        let why = "-zk_in_proc: no ZooKeeper is built in, and none is needed. Remove the flag, or name your \
                   servers by -zk_endpoints; clients find this scheduler by scheduler_uri in clusters.json";
        return Err(Failure::new(why.to_owned()));
    }
    let needs = |one: &str, other: &str| Err(Failure::new(format!("-{one} needs -{other}")));
    let (ensemble, path) = match (ensemble(flags)?, flags.text("serverset_path")) {
        (None, None) => return Ok(None),
        (Some(ensemble), Some(path)) => (ensemble, path),
        (None, Some(_)) => return needs("serverset_path", "zk_endpoints"),
        (Some(_), None) => return needs("zk_endpoints", "serverset_path"),
    };
    check_path(path).map_err(wrong(flags, "serverset_path"))?;
    let chroot = flags.text("zk_chroot_path").unwrap_or("/");
    let ensemble = ensemble.below(chroot);
    Ok(Some(Advertisement {
        ensemble: ensemble.map_err(wrong(flags, "zk_chroot_path"))?,
        access: access(flags)?,
        session_timeout: flags.time("zk_session_timeout"),
        path: path.to_owned(),
        endpoint: flags.required("serverset_endpoint_name")?.to_owned(),
    }))
}

/// The log's replicas, if they find each other in ZooKeeper. A lone one has nobody to find.
pub(super) fn log_group(
    flags: &Values,
    own: (&str, u16),
    log: &Path,
) -> Result<Option<Group>, Failure> {
    let quorum: u32 = flags.count("native_log_quorum_size")?;
    let path = flags.text("native_log_zk_group_path");
    let path = path.filter(|_| quorum > 1 && flags.text("native_log_peers").is_none());
    let Some(path) = path else {
        return Ok(None);
    };
    check_path(path).map_err(wrong(flags, "native_log_zk_group_path"))?;
    let Some(ensemble) = ensemble(flags)? else {
        let why = "-native_log_zk_group_path needs -zk_endpoints".to_owned();
        return Err(Failure::new(why));
    };
    let meeting = PeerDiscovery {
        // As upstream has it, this path is not below -zk_chroot_path.
        ensemble,
        access: access(flags)?,
        session_timeout: flags.time("zk_session_timeout"),
        path: path.to_owned(),
    };
    log_group::join(&meeting, own, quorum, log).map(Some)
}
