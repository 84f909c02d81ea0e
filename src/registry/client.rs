//! The API of an image registry: what an image consists of, and its parts.
//!
//! Everything but a tag is named by the digest of its content, and is checked against it.

use super::credentials::Credentials;
use super::reference::Reference;
use aurora_base::address::is_loopback;
use aurora_base::{base64, percent};
use aurora_net::web::{Web, explain};
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::io::{self, Read};
use std::time::Duration;
use thiserror::Error;
use ureq::Body;
use ureq::http::{Response, Uri};

const CONNECT: Duration = Duration::from_secs(15);
const ANSWER: Duration = Duration::from_secs(60);
const STALL: Duration = Duration::from_secs(60);
/// The most bytes of a manifest, a configuration or a token.
const TEXT_BYTES_MAX: u64 = 4 << 20;
/// Docker's own registry does not answer under the name that images have.
const DOCKER_HUB: (&str, &str) = ("docker.io", "registry-1.docker.io");
const MANIFESTS: &str = "application/vnd.oci.image.index.v1+json, application/vnd.oci.image.manifest.v1+json, \
                         application/vnd.docker.distribution.manifest.list.v2+json, \
                         application/vnd.docker.distribution.manifest.v2+json";

/// Why an image cannot be had.
#[derive(Debug, Error)]
pub enum RegistryError {
    /// The content is another one.
    #[error("the content is not what its digest {0} says")]
    Digest(String),
    /// The answer is not that of a registry, or the image is not for this machine.
    #[error("the registry's answer makes no sense: {0}")]
    Malformed(&'static str),
    /// It is not there, or not for this user.
    #[error("the registry has no such image")]
    Missing,
    /// A login is missing or wrong.
    #[error("the registry refuses access{0}")]
    Refused(&'static str),
    /// The registry cannot be reached.
    #[error("the registry does not answer: {0}")]
    Silent(String),
    /// Another answer.
    #[error("the registry answers with status {0}")]
    Status(u16),
}

/// A part of an image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blob {
    /// The digest of its content.
    pub digest: String,
    /// Its length.
    pub bytes: u64,
    /// Its format.
    pub media_type: String,
}

/// What an image consists of.
#[derive(Debug)]
pub struct Manifest {
    /// Its own digest, which names the image.
    pub digest: String,
    /// How the image is run.
    pub config: Blob,
    /// The lowest first.
    pub layers: Vec<Blob>,
}

/// A registry, asked for one image.
pub struct Registry<'a> {
    agent: ureq::Agent,
    base: String,
    image: &'a Reference,
    login: Option<&'a Credentials>,
    authorization: Option<String>,
}

/// Whether a URL names a loopback host, which may do without TLS. Uses the parser that the request will use.
fn is_local(url: &str) -> bool {
    let uri: Uri = url.parse().unwrap_or_default();
    uri.host().is_some_and(is_loopback)
}

/// Whether the registry at `base` may direct credentials to the token server at `realm`.
fn is_allowed_realm(base: &str, realm: &str) -> bool {
    // Only explicit configuration selects plain HTTP for a remote registry.
    realm.starts_with("https:") || base.starts_with("http:") && (is_local(realm) || !is_local(base))
}

fn digest_of(bytes: &[u8]) -> String {
    to_digest(Sha256::new_with_prefix(bytes))
}

fn to_digest(hash: Sha256) -> String {
    format!("sha256:{}", hex::encode(hash.finalize()))
}

fn read_text(response: Response<Body>) -> Result<Vec<u8>, RegistryError> {
    let mut text = Vec::new();
    let reader = response.into_body().into_reader();
    let read = reader.take(TEXT_BYTES_MAX).read_to_end(&mut text);
    read.map_err(|error| RegistryError::Silent(error.to_string()))?;
    Ok(text)
}

impl<'a> Registry<'a> {
    /// Prepares questions about `image`. Sends nothing yet.
    pub fn new(image: &'a Reference, login: Option<&'a Credentials>) -> Self {
        let host = match image.registry.as_str() {
            name if name == DOCKER_HUB.0 => DOCKER_HUB.1,
            name => name,
        };
        let is_local = is_local(&format!("http://{host}"));
        let scheme = if is_local { "http" } else { "https" };
        Self::at(&format!("{scheme}://{host}"), image, login)
    }

    /// As [`Registry::new`], for a registry that is named by its address.
    pub fn at(address: &str, image: &'a Reference, login: Option<&'a Credentials>) -> Self {
        let config = ureq::Agent::config_builder()
            .http_status_as_error(false)
            .timeout_connect(Some(CONNECT))
            .timeout_recv_response(Some(ANSWER))
            .timeout_per_read(Some(STALL))
            .user_agent("aurora");
        let mut web = Web::from_env();
        web.spare_this_machine();
        Self {
            agent: web.agent(config),
            base: format!("{}/v2/{}", address.trim_end_matches('/'), image.path),
            image,
            login,
            authorization: None,
        }
    }

    fn send(
        &self,
        address: &str,
        authorization: Option<&str>,
    ) -> Result<Response<Body>, RegistryError> {
        let mut request = self.agent.get(address).header("accept", MANIFESTS);
        if let Some(authorization) = authorization {
            request = request.header("authorization", authorization);
        }
        let response = request.call();
        response.map_err(|error| RegistryError::Silent(explain(&error, None)))
    }

    /// Asks, and logs in if the registry wants that.
    fn get(&mut self, address: &str) -> Result<Response<Body>, RegistryError> {
        let mut response = self.send(address, self.authorization.as_deref())?;
        if response.status().as_u16() == 401 {
            let header = response.headers().get("www-authenticate");
            let wanted = header.and_then(|it| it.to_str().ok()).unwrap_or_default();
            let authorization = self.authorize(wanted)?;
            response = self.send(address, Some(&authorization))?;
            self.authorization = Some(authorization);
        }
        match response.status().as_u16() {
            200 => Ok(response),
            401 | 403 if self.login.is_some() => Err(RegistryError::Refused(" with this login")),
            401 | 403 => Err(RegistryError::Refused(", and there is no login for it")),
            404 => Err(RegistryError::Missing),
            status => Err(RegistryError::Status(status)),
        }
    }

    fn basic(&self) -> Option<String> {
        let login = self.login?;
        Some(base64::basic_auth(&login.user, &login.password))
    }

    /// Does what a registry asks for: sends the login itself, or changes it for a token.
    fn authorize(&self, wanted: &str) -> Result<String, RegistryError> {
        let (scheme, rest) = wanted.split_once(' ').unwrap_or((wanted, ""));
        let refused = RegistryError::Refused(", and there is no login for it");
        if scheme.eq_ignore_ascii_case("basic") {
            return self.basic().ok_or(refused);
        }
        if !scheme.eq_ignore_ascii_case("bearer") {
            return Err(RegistryError::Malformed("it asks for an unknown login"));
        }
        let value = |name: &str| {
            let start = rest.find(&format!("{name}=\""))? + name.len() + 2;
            rest[start..].split('"').next()
        };
        let realm = value("realm").ok_or(RegistryError::Malformed("it names no token server"))?;
        if !is_allowed_realm(&self.base, realm) {
            return Err(RegistryError::Malformed("its token server has no TLS"));
        }
        let sign = if realm.contains('?') { '&' } else { '?' };
        let service = percent::encode(value("service").unwrap_or_default());
        let path = &self.image.path;
        let address = format!("{realm}{sign}service={service}&scope=repository:{path}:pull");
        let response = self.send(&address, self.basic().as_deref())?;
        if !response.status().is_success() {
            return Err(RegistryError::Refused(" with this login"));
        }
        let answer: Value = serde_json::from_slice(&read_text(response)?).unwrap_or_default();
        let token = answer.get("token").or_else(|| answer.get("access_token"));
        let token = token.and_then(Value::as_str);
        let token = token.ok_or(RegistryError::Malformed("its token server gives no token"))?;
        Ok(format!("Bearer {token}"))
    }

    /// The digest that the image's tag stands for now.
    ///
    /// # Errors
    ///
    /// [`RegistryError`]
    pub fn digest(&mut self) -> Result<String, RegistryError> {
        let address = format!("{}/manifests/{}", self.base, self.image.version);
        Ok(digest_of(&read_text(self.get(&address)?)?))
    }

    /// What the image consists of on this kind of machine.
    ///
    /// # Errors
    ///
    /// [`RegistryError`]
    pub fn manifest(&mut self) -> Result<Manifest, RegistryError> {
        let mut version = self.image.version.clone();
        // A list of images for several kinds of machines leads to the image itself.
        for _ in 0..2 {
            let address = format!("{}/manifests/{version}", self.base);
            let text = read_text(self.get(&address)?)?;
            let digest = digest_of(&text);
            if version.contains(':') && version != digest {
                return Err(RegistryError::Digest(version));
            }
            let value = serde_json::from_slice(&text);
            let value: Value = value.map_err(|_| RegistryError::Malformed("it is not JSON"))?;
            match value.get("manifests").and_then(Value::as_array) {
                Some(all) => version = choose(all)?,
                None => return read_manifest(digest, &value),
            }
        }
        Err(RegistryError::Malformed(
            "a list of images leads to another list",
        ))
    }

    /// A small part as a whole.
    ///
    /// # Errors
    ///
    /// [`RegistryError`]
    pub fn text(&mut self, part: &Blob) -> Result<Vec<u8>, RegistryError> {
        let address = format!("{}/blobs/{}", self.base, part.digest);
        let text = read_text(self.get(&address)?)?;
        if digest_of(&text) != part.digest {
            return Err(RegistryError::Digest(part.digest.clone()));
        }
        Ok(text)
    }

    /// A part to read. Whoever has read it must ask [`DigestReader::finish`] if it was the right one.
    ///
    /// # Errors
    ///
    /// [`RegistryError`]
    pub fn blob(&mut self, part: &Blob) -> Result<DigestReader<impl Read + use<>>, RegistryError> {
        let address = format!("{}/blobs/{}", self.base, part.digest);
        Ok(DigestReader {
            reader: self.get(&address)?.into_body().into_reader(),
            hash: Sha256::new(),
        })
    }
}

/// Chooses the image for this kind of machine.
fn choose(all: &[Value]) -> Result<String, RegistryError> {
    let own = match std::env::consts::ARCH {
        "aarch64" => "arm64",
        "x86_64" => "amd64",
        other => other,
    };
    let is_own =
        |it: &&Value| it["platform"]["architecture"] == own && it["platform"]["os"] == "linux";
    let digest = all.iter().find(is_own).and_then(|it| it["digest"].as_str());
    let digest = digest.filter(|it| it.starts_with("sha256:"));
    let none = RegistryError::Malformed("the image is not for this kind of machine");
    digest.map(str::to_owned).ok_or(none)
}

fn read_manifest(digest: String, value: &Value) -> Result<Manifest, RegistryError> {
    let part = |it: &Value| {
        let digest = it.get("digest")?.as_str()?;
        let hex = digest.strip_prefix("sha256:")?;
        // It becomes the name of a directory.
        let is_hex = hex.len() == 64 && hex.bytes().all(|it| it.is_ascii_hexdigit());
        is_hex.then(|| Blob {
            digest: digest.to_owned(),
            bytes: it["size"].as_u64().unwrap_or(0),
            media_type: it["mediaType"].as_str().unwrap_or_default().to_owned(),
        })
    };
    let read = || {
        let layers = value["layers"].as_array()?;
        Some(Manifest {
            config: part(&value["config"])?,
            layers: layers.iter().map(part).collect::<Option<_>>()?,
            digest,
        })
    };
    read().ok_or(RegistryError::Malformed("it is no image that can be run"))
}

/// Reads a part and checks it.
pub struct DigestReader<R> {
    reader: R,
    hash: Sha256,
}

impl<R: Read> Read for DigestReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.reader.read(buffer)?;
        self.hash.update(&buffer[..count]);
        Ok(count)
    }
}

impl<R: Read> DigestReader<R> {
    /// Reads what is left, and checks that all of it was `part`.
    ///
    /// # Errors
    ///
    /// It cannot be read, or is something else.
    pub fn finish(mut self, part: &Blob) -> io::Result<()> {
        io::copy(&mut self, &mut io::sink())?;
        if to_digest(self.hash) == part.digest {
            return Ok(());
        }
        let error = RegistryError::Digest(part.digest.clone());
        Err(io::Error::other(error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_registries_on_this_machine_do_without_tls() {
        for (registry, local) in [
            ("127.0.0.1:5000", true),
            ("localhost", true),
            ("[::1]:5000", true),
            ("r.example:5000", false),
            ("localhost.example", false),
            ("127.9.9.9", true),
            ("[::1]", true),
            ("127.example.com", false),
            ("127.example.com:5000", false),
            ("127.0.0.1.example.com", false),
            ("[::2]:5000", false),
        ] {
            let image = Reference::parse(&format!("{registry}/app")).unwrap();
            let base = Registry::new(&image, None).base;
            assert_eq!(base.starts_with("http:"), local, "{base}");
        }
    }

    #[test]
    fn a_manifest_whose_digests_are_paths_is_refused() {
        let digest = format!("sha256:{}", "0".repeat(64));
        let with = |layer: &str| json!({"config": {"digest": digest}, "layers": [{"digest": layer, "size": 3}]});
        let manifest = read_manifest("d".to_owned(), &with(&digest)).unwrap();
        assert_eq!(manifest.layers[0].bytes, 3);
        for bad in ["sha256:../../etc", "md5:00", ""] {
            assert!(read_manifest("d".to_owned(), &with(bad)).is_err(), "{bad}");
        }
    }

    #[test]
    fn token_server_cannot_downgrade_to_plain_http() {
        for (base, realm, is_allowed) in [
            ("https://r.example", "https://t.example", true),
            ("https://r.example", "http://t.example", false),
            ("https://r.example", "http://127.0.0.1", false),
            ("http://127.0.0.1:5000", "http://localhost:5001/token", true),
            ("http://127.0.0.1:5000", "http://127.example.com", false),
            (
                "http://127.0.0.1:5000",
                "http://localhost:1@t.example",
                false,
            ),
            ("http://r.example", "http://r.example/token", true),
        ] {
            assert_eq!(is_allowed_realm(base, realm), is_allowed, "{base} {realm}");
        }
    }
}
