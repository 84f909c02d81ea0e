//! Registry credentials in Docker's `config.json`, its older `.dockercfg`, and Podman's `auth.json`.

use crate::helper;
use crate::reference::{DOCKER_HUB, Reference, canonical_registry};
use crate::transport::printable;
use aurora_base::address::UrlParts;
use aurora_base::base64;
use serde_json::{Value, json};
use std::fmt;

#[derive(Debug, thiserror::Error)]
pub enum CredentialError {
    /// The file is unreadable or malformed. The message names it.
    #[error("{0}")]
    File(String),
    #[error("'auth' of {0} is not USER:PASSWORD in base64")]
    InvalidAuth(String),
    #[error(
        "expected credentials in 'auths', or 'credHelpers'; those in a 'credsStore' are not part of the file"
    )]
    Empty,
    #[error("{0} is not in PATH")]
    HelperMissing(String),
    #[error("{0} failed: {1}")]
    HelperFailed(String, std::io::Error),
}

/// The name under which `docker login` stores credentials for Docker Hub.
const DOCKER_HUB_SERVER: &str = "https://index.docker.io/v1/";

/// Credentials for a registry. `Display` describes them without the secret.
#[derive(Clone, PartialEq, Eq)]
pub enum Credentials {
    /// An OAuth refresh token for the registry's token server.
    IdentityToken(String),
    /// A user name and password.
    Password {
        /// The user name.
        user: String,
        /// The password, or an access token in its place.
        password: String,
    },
    /// A bearer token for the registry itself.
    RegistryToken(String),
}

impl Credentials {
    /// Returns the fields of Docker's `X-Registry-Auth` header.
    pub fn to_json(&self, registry: &str) -> Value {
        let mut json = match self {
            Self::IdentityToken(token) => json!({"identitytoken": token}),
            Self::Password { user, password } => json!({"username": user, "password": password}),
            Self::RegistryToken(token) => json!({"registrytoken": token}),
        };
        json["serveraddress"] = registry.into();
        json
    }
}

impl fmt::Display for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::IdentityToken(_) => f.write_str("the identity token"),
            Self::Password { user, .. } => write!(f, "the password of '{}'", printable(user)),
            Self::RegistryToken(_) => f.write_str("the registry token"),
        }
    }
}

/// The credentials that a configuration file provides for one image.
#[derive(Clone, Default)]
pub struct CredentialSource {
    /// Credentials stored in the file itself.
    pub stored: Option<Credentials>,
    /// The name of a credential helper, and the server to look up.
    helper: Option<(String, String)>,
}

impl CredentialSource {
    /// Finds the entries for an image, without running a helper.
    ///
    /// # Errors
    ///
    /// Fails if the image's entry is malformed.
    pub fn find(image: &Reference, file: &Value) -> Result<Self, CredentialError> {
        // `.dockercfg` has the registries at its top level.
        let entry = best_match(image, file.get("auths").unwrap_or(file));
        let parse = |(key, entry)| {
            let invalid = || CredentialError::InvalidAuth(printable(key));
            parse_entry(entry).ok_or_else(invalid)
        };
        let server = match entry {
            _ if image.registry == DOCKER_HUB => DOCKER_HUB_SERVER,
            // Helpers find credentials under the name that was used to log in.
            Some((key, _)) => key,
            None => &image.registry,
        };
        let helper = best_match(image, &file["credHelpers"]);
        let (server, name) = match helper {
            Some((key, name)) if image.registry != DOCKER_HUB => (key, name),
            Some((_, name)) => (server, name),
            None => (server, &file["credsStore"]),
        };
        let name = name.as_str().filter(|it| !it.is_empty());
        Ok(Self {
            stored: entry.map(parse).transpose()?.flatten(),
            helper: name.map(|name| (name.to_owned(), server.to_owned())),
        })
    }

    /// Checks that a configuration file is usable on other hosts.
    ///
    /// # Errors
    ///
    /// Fails if an entry is malformed, or there are no credentials.
    pub fn check_portable(file: &Value) -> Result<(), CredentialError> {
        let mut has_credentials = file["credHelpers"]
            .as_object()
            .is_some_and(|it| !it.is_empty());
        for (key, entry) in file
            .get("auths")
            .unwrap_or(file)
            .as_object()
            .into_iter()
            .flatten()
        {
            let invalid = || CredentialError::InvalidAuth(printable(key));
            has_credentials |= parse_entry(entry).ok_or_else(invalid)?.is_some();
        }
        has_credentials.then_some(()).ok_or(CredentialError::Empty)
    }

    /// Drops the helper, for a file that is not trusted to specify executables.
    #[must_use]
    pub fn without_helper(self) -> Self {
        Self {
            helper: None,
            ..self
        }
    }

    /// Returns the helper's credentials, or else the stored ones.
    ///
    /// # Errors
    ///
    /// Fails if the helper fails and the file has no credentials.
    pub fn resolve(&self) -> Result<Option<Credentials>, CredentialError> {
        let helper = self.helper.as_ref();
        match helper.map(|(name, server)| helper::get(name, server)) {
            Some(Ok(Some(credentials))) => Ok(Some(credentials)),
            Some(Err(error)) if self.stored.is_none() => Err(error),
            _ => Ok(self.stored.clone()),
        }
    }
}

/// Returns the entry whose key is the longest prefix of the image's repository.
fn best_match<'a>(image: &Reference, entries: &'a Value) -> Option<(&'a str, &'a Value)> {
    let length = |key: &str| {
        let parts = UrlParts::split(key);
        // The path of a URL is that of the API, as in `https://index.docker.io/v1/`.
        let path = match parts.rest.trim_matches('/') {
            "v1" | "v2" => "",
            path => path,
        };
        let rest = image.path.strip_prefix(path);
        let is_prefix =
            path.is_empty() || rest.is_some_and(|it| it.is_empty() || it.starts_with('/'));
        let is_host = canonical_registry(parts.authority).eq_ignore_ascii_case(&image.registry);
        match (is_host, is_prefix) {
            (true, true) => Some(path.len() + 1),
            // Docker ignores the path of a key with a scheme.
            (true, false) if parts.scheme.is_some() => Some(0),
            _ => None,
        }
    };
    let entries = entries.as_object()?.iter().rev();
    let matches = entries.filter_map(|(key, entry)| Some((length(key)?, key.as_str(), entry)));
    let (_, key, entry) = matches.max_by_key(|(length, ..)| *length)?;
    Some((key, entry))
}

/// Returns `None` for a malformed entry, and `Some(None)` for an empty one.
fn parse_entry(entry: &Value) -> Option<Option<Credentials>> {
    let field = |name: &str| entry[name].as_str().filter(|it| !it.is_empty());
    let password = |user: &str, password: &str| Credentials::Password {
        user: user.to_owned(),
        // Docker pads some passwords with zeros.
        password: password.trim_end_matches('\0').to_owned(),
    };
    Some(if let Some(token) = field("registrytoken") {
        Some(Credentials::RegistryToken(token.to_owned()))
    } else if let Some(token) = field("identitytoken") {
        Some(Credentials::IdentityToken(token.to_owned()))
    } else if let Some((user, secret)) = field("username").zip(field("password")) {
        Some(password(user, secret))
    } else if let Some(auth) = field("auth") {
        let pair = String::from_utf8(base64::decode(auth)?).ok()?;
        let (user, secret) = pair.split_once(':')?;
        Some(password(user, secret))
    } else {
        None
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(image: &str, file: &Value) -> CredentialSource {
        CredentialSource::find(&Reference::parse(image).unwrap(), file).unwrap()
    }

    #[test]
    fn most_specific_entry_applies() {
        let user = |name| json!({"username": name, "password": "p"});
        let file = json!({"auths": {
            "https://index.docker.io/v1/": {"auth": "aHViOnB3"},
            "r.example/team": user("team"),
            "r.example": user("all"),
            "r.example/team/app": {"auth": "dTo=", "identitytoken": "t"},
            "s.example/team": user("other"),
            "t.example": {},
        }});
        for (image, expected) in [
            ("nginx", "the password of 'hub'"),
            ("r.example/a", "the password of 'all'"),
            ("r.example/teamwork/a", "the password of 'all'"),
            ("r.example/team/a", "the password of 'team'"),
            ("r.example/team/app", "the identity token"),
            ("r.example:5000/a", ""),
            ("s.example/a", ""),
            ("t.example/a", ""),
        ] {
            let found = find(image, &file).stored.map(|it| it.to_string());
            assert_eq!(found.unwrap_or_default(), expected, "{image}");
        }
        let old = json!({"r.example": user("u")});
        assert!(find("r.example/a", &old).stored.is_some());
        let broken = json!({"r.example": {"auth": "?"}});
        assert!(
            CredentialSource::find(&Reference::parse("r.example/a").unwrap(), &broken).is_err()
        );
    }

    #[test]
    fn registry_helper_overrides_credential_store() {
        let file = json!({"credsStore": "pass", "credHelpers": {"r.example": "ecr"}});
        let helper = |image| find(image, &file).helper.unwrap();
        assert_eq!(helper("r.example/a"), ("ecr".into(), "r.example".into()));
        assert_eq!(helper("nginx"), ("pass".into(), DOCKER_HUB_SERVER.into()));
    }
}
