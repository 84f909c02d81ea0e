//! Finds the master to begin with.

use super::MesosError;
use aurora_base::address::HostPort;
use aurora_base::secret::hide;
use aurora_net::rt;
use aurora_zookeeper::{Ensemble, read_children};
use serde_json::Value;
use std::time::Duration;

/// The beginning of the names of masters' nodes. The lowest number behind it leads.
const MASTERS: &str = "json.info_";
/// How long ZooKeeper may take.
const LIMIT: Duration = Duration::from_secs(10);

/// Returns the `HOST:PORT` in `address`, or that of the master that leads by the ZooKeeper in it.
pub(super) async fn master(address: &str) -> Result<String, MesosError> {
    let Some(place) = address.strip_prefix("zk://") else {
        return Ok(address.to_owned());
    };
    let failed = |why: String| MesosError::Address(format!("{}: {why}", hide(address)));
    // Everybody may read these nodes, so that a login is of no use here.
    let place = place.rsplit_once('@').map_or(place, |(_, place)| place);
    let ensemble =
        Ensemble::parse(place).map_err(|form| failed(format!("expected zk://{form}/PATH")))?;
    let read = rt::unblock(move || read_children(&ensemble, "/", MASTERS, LIMIT));
    let nodes = read.await.map_err(|error| failed(error.to_string()))?;
    let first = nodes.first().and_then(|node| leader(node));
    first.ok_or_else(|| failed("no master leads".to_owned()))
}

/// The address in a master's node.
fn leader(node: &[u8]) -> Option<String> {
    let info: Value = serde_json::from_slice(node).ok()?;
    let port = info["address"]["port"].as_u64()?.try_into().ok()?;
    Some(HostPort::new(info["address"]["ip"].as_str()?, port).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_of_a_master_is_in_its_node() {
        let node = br#"{"address":{"hostname":"h","ip":"10.0.0.1","port":5050},"ip":16777343,"port":5050}"#;
        assert_eq!(leader(node).as_deref(), Some("10.0.0.1:5050"));
        let node = br#"{"address":{"ip":"::1","port":5050}}"#;
        assert_eq!(leader(node).as_deref(), Some("[::1]:5050"));
        assert_eq!(leader(b"{}"), None);
        assert_eq!(leader(b"x"), None);
    }

    #[test]
    fn an_address_without_zookeeper_is_taken_as_it_is_and_no_password_is_shown() {
        let found = rt::block_on(master("10.0.0.1:5050"));
        assert_eq!(found.unwrap(), "10.0.0.1:5050");
        let error = rt::block_on(master("zk://user:secret@:x/mesos")).unwrap_err();
        assert!(!error.to_string().contains("secret"), "{error}");
    }
}
