//! Finds the leading master: at a fixed address, or by watching ZooKeeper.

use super::MesosError;
use super::transport::Endpoint;
use aurora_base::config_file;
use aurora_base::secret::hide;
use aurora_base::sync::Mutex;
use aurora_net::rt::Notify;
use aurora_zookeeper::{Access, Directory, Ensemble, Watch, WatchEvent};
use serde_json::Value;
use std::fmt;
use std::sync::Arc;

use crate::timeouts;

#[derive(Debug, thiserror::Error)]
pub enum InvalidMaster {
    /// The text, without credentials, and the expected form.
    #[error("{0}: expected {1}")]
    Text(String, String),
    #[error("{0}: {1}")]
    Unreadable(String, std::io::Error),
    #[error("{0}: expected a file with {1}")]
    Content(String, String),
}

/// The prefix of the masters' nodes. The one with the lowest sequence number leads.
const NODE_PREFIX: &str = "json.info_";
const FORMS: &str = "HOST:PORT, master@HOST:PORT, zk://HOST:PORT,HOST:PORT/PATH or file://PATH";

/// The value of `-mesos_master_address`.
#[derive(Clone, Debug)]
pub enum MasterAddress {
    /// Any master of the cluster; it redirects to the leader.
    Fixed(Endpoint),
    /// The directory in which the masters hold their election.
    ZooKeeper(Directory),
}

impl MasterAddress {
    /// Parses the forms that libmesos accepts. For `file://` it reads the file.
    ///
    /// # Errors
    ///
    /// If the text is malformed or the file is unreadable. The message contains no password.
    pub fn parse(text: &str) -> Result<Self, InvalidMaster> {
        let Some(path) = text.strip_prefix("file://") else {
            return Self::parse_inline(text)
                .map_err(|form| InvalidMaster::Text(hide(text).to_string(), form.to_owned()));
        };
        let content = config_file::read(path.as_ref())
            .map_err(|error| InvalidMaster::Unreadable(path.to_owned(), error))?;
        Self::parse_inline(content.trim())
            .map_err(|form| InvalidMaster::Content(path.to_owned(), form.to_owned()))
    }

    fn parse_inline(text: &str) -> Result<Self, &'static str> {
        let Some(url) = text.strip_prefix("zk://") else {
            let address = text.strip_prefix("master@").unwrap_or(text);
            return Endpoint::parse(address).map(Self::Fixed).ok_or(FORMS);
        };
        let (credentials, servers) = url.rsplit_once('@').unwrap_or(("", url));
        Ok(Self::ZooKeeper(Directory {
            ensemble: Ensemble::parse(servers).map_err(|_| FORMS)?,
            // Mesos makes its nodes world-readable, so credentials are optional.
            access: Access::of_credentials(credentials).unwrap_or_default(),
            session_timeout: timeouts::ZOOKEEPER_SESSION,
            path: "/".to_owned(),
            prefix: NODE_PREFIX,
        }))
    }
}

impl fmt::Display for MasterAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fixed(endpoint) => endpoint.fmt(f),
            Self::ZooKeeper(directory) => write!(f, "zk://{}", directory.ensemble),
        }
    }
}

/// A master, as described by its ZooKeeper node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Master {
    pub(super) endpoint: Endpoint,
    /// Changes when a master restarts at the same address.
    id: String,
}

impl Master {
    fn decode(node: &[u8]) -> Option<Self> {
        let info: Value = serde_json::from_slice(node).ok()?;
        let address = &info["address"];
        let ip = address["ip"].as_str();
        let endpoint = Endpoint {
            host: address["hostname"].as_str().or(ip)?.to_owned(),
            ip: ip.and_then(|ip| ip.parse().ok()),
            port: address["port"].as_u64()?.try_into().ok()?,
        };
        let id = info["id"].as_str().unwrap_or_default().to_owned();
        Some(Self { endpoint, id })
    }
}

/// The leader, or the reason why none is known. `None` until ZooKeeper first responds or fails.
type Leader = Option<Result<Master, String>>;

#[derive(Default)]
struct Latest {
    leader: Mutex<Leader>,
    changed: Notify,
}

/// Tracks the leading master until it is dropped.
pub(super) struct Detector {
    latest: Arc<Latest>,
    _watch: Option<Watch>,
}

impl Detector {
    pub(super) fn start(address: &MasterAddress) -> std::io::Result<Self> {
        let latest = Arc::<Latest>::default();
        let watch = match address {
            MasterAddress::Fixed(endpoint) => {
                let (endpoint, id) = (endpoint.clone(), String::new());
                *latest.leader.lock() = Some(Ok(Master { endpoint, id }));
                None
            }
            MasterAddress::ZooKeeper(directory) => {
                let (latest, name) = (Arc::clone(&latest), address.to_string());
                let report = move |event| {
                    apply_event(&mut latest.leader.lock(), event, &name);
                    latest.changed.notify_all();
                };
                Some(Watch::start(directory.clone(), report)?)
            }
        };
        Ok(Self {
            latest,
            _watch: watch,
        })
    }

    /// Returns the master to subscribe to.
    pub(super) async fn leader(&self) -> Result<Master, MesosError> {
        let leader = self.wait_for(Leader::clone).await;
        leader.map_err(MesosError::Address)
    }

    /// Waits until a master other than `current` is the leader. The mere absence of a leader does not end a working
    /// subscription.
    pub(super) async fn elected_after(&self, current: Option<&Master>) -> MesosError {
        let successor = |leader: &Leader| leader.clone()?.ok().filter(|it| Some(it) != current);
        MesosError::NewLeader(self.wait_for(successor).await.endpoint)
    }

    async fn wait_for<T>(&self, select: impl Fn(&Leader) -> Option<T>) -> T {
        loop {
            let changed = self.latest.changed.listen();
            if let Some(value) = select(&self.latest.leader.lock()) {
                return value;
            }
            changed.await;
        }
    }
}

fn apply_event(leader: &mut Leader, event: WatchEvent, address: &str) {
    let found = match event {
        WatchEvent::Children(nodes) => {
            let master = nodes.first().and_then(|node| Master::decode(node));
            master.ok_or_else(|| "no master is elected".to_owned())
        }
        // The last known master remains the best guess while ZooKeeper is unreachable.
        WatchEvent::Error(_) if matches!(leader, Some(Ok(_))) => return,
        WatchEvent::Error(reason) => Err(format!("cannot read ZooKeeper: {reason}")),
        WatchEvent::Missing(path) => Err(format!(
            "ZooKeeper has no node {path}; the path must match --zk of the masters"
        )),
        WatchEvent::State(_) => return,
    };
    *leader = Some(found.map_err(|reason| format!("{address}: {reason}")));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn master_node_is_decoded() {
        let address =
            |node: &str| Master::decode(node.as_bytes()).map(|it| it.endpoint.to_string());
        let node = r#"{"address":{"hostname":"h","ip":"10.0.0.1","port":5050},"ip":16777343}"#;
        assert_eq!(address(node).unwrap(), "10.0.0.1:5050");
        let node = r#"{"address":{"ip":"::1","port":5050}}"#;
        assert_eq!(address(node).unwrap(), "[::1]:5050");
        assert_eq!((address("{}"), address("x")), (None, None));
    }

    #[test]
    fn all_address_forms_are_parsed() {
        let temp = aurora_testkit::temp_dir("master-address");
        let file = temp.path().join("zk");
        std::fs::write(&file, "zk://user:secret@a:1,b/mesos\n").unwrap();
        for (text, shown) in [
            ("10.0.0.1:5050", "10.0.0.1:5050"),
            ("master@leader.mesos:5050", "leader.mesos:5050"),
            ("master@[::1]:5050", "[::1]:5050"),
            (
                &format!("file://{}", file.display()),
                "zk://a:1,b:2181/mesos",
            ),
        ] {
            assert_eq!(MasterAddress::parse(text).unwrap().to_string(), shown);
        }
        for text in [
            "host",
            "https://host:5050",
            "file:///missing",
            "zk://user:secret@:x/mesos",
        ] {
            let error = MasterAddress::parse(text).unwrap_err().to_string();
            assert!(!error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn zookeeper_outage_keeps_last_leader() {
        let node = br#"{"address":{"ip":"::1","port":5050}}"#.to_vec();
        let mut leader = None;
        apply_event(&mut leader, WatchEvent::Children(vec![node]), "zk");
        apply_event(&mut leader, WatchEvent::Error("refused".to_owned()), "zk");
        assert!(matches!(leader, Some(Ok(_))));
        apply_event(&mut leader, WatchEvent::Children(Vec::new()), "zk");
        assert!(matches!(leader, Some(Err(_))));
    }
}
