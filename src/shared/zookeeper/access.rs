//! ZooKeeper credentials, and the ACLs of the nodes that we create.

use crate::ensemble::Expected;
use aurora_base::base64;
use aurora_base::config_file::{Json, ParseError};
use serde::Deserialize;
use sha1_smol::Sha1;
use std::fmt;

/// ZooKeeper's permission bits: read, write, create, delete and admin.
const READ: i32 = 1;
const ALL: i32 = 31;

/// The credentials of a session.
#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, expecting = "struct Credential")]
pub(crate) struct AuthInfo {
    pub(super) scheme: String,
    pub(super) credential: String,
}

impl fmt::Debug for AuthInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AuthInfo({})", self.scheme)
    }
}

/// An ACL entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Acl {
    pub(super) permissions: i32,
    pub(super) scheme: String,
    pub(super) id: String,
}

impl Acl {
    fn new(permissions: i32, scheme: &str, id: &str) -> Self {
        let (scheme, id) = (scheme.to_owned(), id.to_owned());
        Self {
            permissions,
            scheme,
            id,
        }
    }
}

/// The credentials of a session, and the ACL of its nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Access {
    pub(super) credentials: Vec<AuthInfo>,
    pub(super) acl: Vec<Acl>,
}

impl Default for Access {
    /// No credentials, and an open ACL.
    fn default() -> Self {
        Self {
            credentials: Vec::new(),
            acl: vec![Acl::new(ALL, "world", "anyone")],
        }
    }
}

/// The file of `--announcer-zookeeper-auth-config`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    auth: Vec<AuthInfo>,
    #[serde(default)]
    acl: Vec<Permitted>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Permitted {
    scheme: String,
    credential: String,
    permissions: Permissions,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Permissions {
    read: bool,
    write: bool,
    create: bool,
    delete: bool,
    admin: bool,
}

impl Access {
    /// Parses the scheduler's `user:password`. Its nodes are world-readable, and writable only with these credentials.
    ///
    /// # Errors
    ///
    /// Returns the expected format if there is not exactly one colon.
    pub fn of_credentials(credentials: &str) -> Result<Self, Expected> {
        let (user, password) = credentials.split_once(':').unwrap_or_default();
        if user.is_empty() || password.is_empty() || password.contains(':') {
            return Err(Expected::Credentials);
        }
        Ok(Self {
            credentials: vec![AuthInfo {
                scheme: "digest".to_owned(),
                credential: credentials.to_owned(),
            }],
            acl: vec![Acl::new(ALL, "auth", ""), Acl::new(READ, "world", "anyone")],
        })
    }

    /// Parses the announcer's configuration file. Without an ACL, nodes are open to everyone.
    ///
    /// # Errors
    ///
    /// If the file is invalid.
    pub fn of_file(text: &str) -> Result<Self, ParseError> {
        let json = Json::new(text);
        let file: File = json.parse()?;
        let mut acl = Vec::new();
        for (index, it) in file.acl.into_iter().enumerate() {
            let invalid = || {
                let path = ["acl", &index.to_string(), "credential"];
                json.error(&path, "acl: a digest credential must be USER:PASSWORD")
            };
            let digest = (it.scheme == "digest").then(|| hashed(&it.credential));
            let id = match digest {
                Some(hashed) => hashed.ok_or_else(invalid)?,
                None => it.credential,
            };
            let can = it.permissions;
            let bits = [can.read, can.write, can.create, can.delete, can.admin];
            let bits = bits
                .iter()
                .rev()
                .fold(0, |sum, bit| sum << 1 | i32::from(*bit));
            acl.push(Acl::new(bits, &it.scheme, &id));
        }
        let default = Self::default().acl;
        Ok(Self {
            credentials: file.auth,
            acl: if acl.is_empty() { default } else { acl },
        })
    }
}

/// Returns the digest in which ZooKeeper stores `user:password`.
fn hashed(credential: &str) -> Option<String> {
    let (user, _) = credential.split_once(':')?;
    let digest = Sha1::from(credential).digest().bytes();
    Some(format!("{user}:{}", base64::encode(&digest)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn announcer_file_is_parsed_like_upstream() {
        let access = Access::of_file(
            r#"{"auth": [{"scheme": "digest", "credential": "user:pass"}],
                "acl": [{"scheme": "digest", "credential": "user:pass", "permissions":
                            {"read": true, "write": true, "create": true, "delete": true, "admin": true}},
                        {"scheme": "world", "credential": "anyone", "permissions": {"read": true}},
                        {"scheme": "ip", "credential": "127.0.0.1", "permissions": {"create": true}}]}"#,
        );
        let access = access.unwrap();
        // The value from ZooKeeper's DigestAuthenticationProvider.
        let hashed = "user:smGaoVKd/cQkjm7b88GyorAUz20=";
        let acl = [
            Acl::new(31, "digest", hashed),
            Acl::new(1, "world", "anyone"),
            Acl::new(4, "ip", "127.0.0.1"),
        ];
        assert_eq!(access.acl, acl);
        assert_eq!(access.credentials[0].credential, "user:pass");
        assert!(!format!("{access:?}").contains("pass"));
        assert_eq!(Access::of_file("{}").unwrap(), Access::default());
    }

    #[test]
    fn invalid_files_are_rejected_with_reason() {
        for (text, part) in [
            (r#"{"acls": []}"#, "unknown field `acls`"),
            (
                r#"{"auth": [{"scheme": "digest"}]}"#,
                "missing field `credential`",
            ),
            (
                r#"{"acl": [{"scheme": "digest", "credential": "x", "permissions": {}}]}"#,
                "USER:PASSWORD",
            ),
        ] {
            let error = Access::of_file(text).unwrap_err().message;
            assert!(error.contains(part), "{error}");
        }
        assert!(Access::of_credentials("a:b:c").is_err());
        assert!(Access::of_credentials("ab").is_err());
    }
}
