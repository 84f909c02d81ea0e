//! A member of a server set, in upstream's format.

use crate::Node;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeMap;

/// The name prefix of each member, to which the server appends a sequence number.
pub const PREFIX: &str = "member_";

/// The address of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    /// The host name.
    pub host: String,
    /// The port; zero if there is none.
    pub port: u16,
}

/// A member with its primary endpoint and its named endpoints.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Member {
    /// The primary endpoint.
    pub service_endpoint: Endpoint,
    /// All named endpoints.
    #[serde(default)]
    pub additional_endpoints: BTreeMap<String, Endpoint>,
    /// The instance ID; `None` for a scheduler.
    pub shard: Option<u32>,
}

impl Member {
    /// Encodes the node's data.
    pub fn encode(&self) -> Vec<u8> {
        let mut member = json!({
            "serviceEndpoint": self.service_endpoint,
            "additionalEndpoints": self.additional_endpoints,
            "status": "ALIVE",
        });
        if let Some(shard) = self.shard {
            member["shard"] = shard.into();
        }
        member.to_string().into_bytes()
    }

    /// Returns the node that registers this member in `directory`. See [`Node::replaces_older`].
    pub fn node(&self, directory: String, replaces_older: bool) -> Node {
        Node {
            directory,
            name: PREFIX.to_owned(),
            data: self.encode(),
            replaces_older,
        }
    }

    /// Decodes a node's data. Returns `None` if it is not a member.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_encoding_matches_upstream() {
        let place = Endpoint {
            host: "h".to_owned(),
            port: 8081,
        };
        let mut member = Member {
            service_endpoint: place.clone(),
            additional_endpoints: BTreeMap::from([("http".to_owned(), place)]),
            shard: None,
        };
        let golden = r#"{"serviceEndpoint":{"host":"h","port":8081},"additionalEndpoints":{"http":{"host":"h","port":8081}},"status":"ALIVE"}"#;
        assert_eq!(String::from_utf8(member.encode()).unwrap(), golden);
        assert_eq!(Member::decode(golden.as_bytes()), Some(member.clone()));
        member.shard = Some(3);
        let text = String::from_utf8(member.encode()).unwrap();
        assert!(text.ends_with(r#","status":"ALIVE","shard":3}"#), "{text}");
        assert_eq!(Member::decode(b"x"), None);
    }
}
