//! Leader discovery through ZooKeeper, for clusters that set `zk`.

use super::http::HttpTransport;
use super::local;
use super::scheduler::{BundleStatus, Download, Reply, Transport, TransportError, Upload};
use crate::context::Settings;
use crate::timeouts;
use aurora_base::address::HostPort;
use aurora_thrift::service::Request;
use aurora_zookeeper::member::{Member, PREFIX};
use aurora_zookeeper::{Ensemble, read_children};
use std::time::Duration;

/// URI scheme of a ZooKeeper location.
pub(crate) const SCHEME: &str = "zk://";

/// Creates a transport for `uri`, which may be a ZooKeeper location.
pub(crate) fn transport(uri: &str, settings: &Settings) -> Box<dyn Transport> {
    match uri.strip_prefix(SCHEME) {
        None => Box::new(HttpTransport::new(uri, settings)),
        Some(location) => Box::new(ZooKeeperTransport {
            location: location.to_owned(),
            settings: settings.clone(),
            response_timeout: None,
            found: None,
        }),
    }
}

/// Returns the URL of the web UI. Falls back to the ZooKeeper location if no leader is found.
pub(crate) fn web_ui_url(uri: String) -> String {
    let found = uri.strip_prefix(SCHEME).map(find);
    match found {
        None => uri,
        Some(found) => found.unwrap_or_else(|_| format!("{uri}/")),
    }
}

/// Returns the leader's URL with a trailing slash.
pub(crate) fn find(location: &str) -> Result<String, String> {
    let ensemble =
        Ensemble::parse(location).map_err(|expected| format!("zk: expected {expected}"))?;
    let members = read_children(&ensemble, "/", PREFIX, timeouts::ZOOKEEPER_LOOKUP)
        .map_err(|error| error.to_string())?;
    // A new leader removes the entry of its predecessor, so the first one is current.
    let leader = members.iter().find_map(|member| Member::decode(member));
    let leader =
        leader.ok_or_else(|| format!("no leader is registered in ZooKeeper at {ensemble}"))?;
    let named = &leader.additional_endpoints;
    let (scheme, endpoint) = match (named.get("https"), named.get("http")) {
        (Some(endpoint), _) => ("https", endpoint),
        (None, Some(endpoint)) => ("http", endpoint),
        (None, None) => ("http", &leader.service_endpoint),
    };
    let address = HostPort::new(&endpoint.host, endpoint.port);
    Ok(format!("{scheme}://{address}/"))
}

/// Returns the leader's URL. If this host's scheduler follows that leader, returns a list with the local scheduler's
/// URL first, so that the local socket identifies the Unix user.
pub(crate) fn find_schedulers(location: &str, settings: &Settings) -> Result<String, String> {
    let leader = find(location)?;
    Ok(
        match local::url_if_leader_is(&leader, &settings.scheduler_socket) {
            Some(own) if own != leader => format!("{own},{leader}"),
            Some(_) | None => leader,
        },
    )
}

/// A transport to the current leader, which is looked up again after a transient error.
struct ZooKeeperTransport {
    location: String,
    settings: Settings,
    response_timeout: Option<Duration>,
    found: Option<HttpTransport>,
}

impl ZooKeeperTransport {
    fn with_leader<T>(
        &mut self,
        call: impl FnOnce(&mut HttpTransport) -> Result<T, TransportError>,
    ) -> Result<T, TransportError> {
        let found = match &mut self.found {
            Some(found) => found,
            None => {
                let uri = find_schedulers(&self.location, &self.settings);
                let uri = uri.map_err(TransportError::NotSent)?;
                self.found.insert(HttpTransport::new(&uri, &self.settings))
            }
        };
        if let Some(timeout) = self.response_timeout {
            found.set_response_timeout(timeout);
        }
        let reply = call(found);
        if reply.as_ref().is_err_and(|error| !error.is_permanent()) {
            self.found = None;
        }
        reply
    }
}

// A default method would silently disable its feature on clusters that use ZooKeeper.
#[deny(clippy::missing_trait_methods)]
impl Transport for ZooKeeperTransport {
    fn exchange(&mut self, request: &Request, id: Option<&str>) -> Result<Reply, TransportError> {
        self.with_leader(|found| found.exchange(request, id))
    }

    fn call_tasks(&mut self, call: &[u8]) -> Result<Vec<u8>, TransportError> {
        self.with_leader(|found| found.call_tasks(call))
    }

    fn set_response_timeout(&mut self, timeout: Duration) {
        self.response_timeout = Some(timeout);
    }

    fn last_url(&self) -> Option<&str> {
        self.found.as_ref()?.last_url()
    }

    fn has_packaged_scheduler(&self) -> bool {
        self.found
            .as_ref()
            .is_some_and(|it| it.has_packaged_scheduler())
    }

    fn read_page(&mut self, path: &str) -> Result<Vec<u8>, TransportError> {
        self.with_leader(|found| found.read_page(path))
    }

    fn bundle_status(&mut self, path: &str) -> Result<BundleStatus, TransportError> {
        self.with_leader(|found| found.bundle_status(path))
    }

    fn download_backup(&mut self, download: &Download<'_>) -> Result<u64, TransportError> {
        self.with_leader(|found| found.download_backup(download))
    }

    fn put_bundle(&mut self, path: &str, upload: &Upload<'_>) -> Result<(), TransportError> {
        self.with_leader(|found| found.put_bundle(path, upload))
    }
}
