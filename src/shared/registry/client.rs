//! Requests for one image, with retries and mirrors.

use crate::blob::BlobReader;
use crate::endpoint::{Endpoint, Request};
use crate::manifest::digest_of;
use crate::platform::Platforms;
use crate::reference::{DOCKER_HUB, DOCKER_HUB_API, is_digest};
use crate::retry::Retry;
use crate::transport::{DOCUMENT_BYTES_MAX, Response, Transport, header, printable, read_document};
use crate::{
    Blob, CredentialError, Credentials, Manifest, Reference, RegistryError, RegistryOptions,
};
use aurora_base::address::{HostPort, UrlParts, is_loopback};
use aurora_base::sha256::Sha256;
use serde_json::Value;
use std::io::Read;
use ureq::http::Method;

/// Limit on the nesting of image indexes.
const INDEX_DEPTH_MAX: usize = 4;

/// Returns the credentials for an image. For a mirror, the reference names the mirror as its registry.
pub type CredentialLookup<'a> =
    dyn Fn(&Reference) -> Result<Option<Credentials>, CredentialError> + 'a;

/// A client for the servers that host one image.
pub struct Registry<'a> {
    image: &'a Reference,
    transport: Transport,
    /// The mirrors, then the image's own registry.
    endpoints: Vec<Endpoint<'a>>,
    /// The endpoint that responded last, which is tried first.
    current: usize,
    pub(crate) is_cancelled: &'a dyn Fn() -> bool,
}

impl<'a> Registry<'a> {
    /// Creates a client for `image`.
    pub fn new(
        image: &'a Reference,
        options: &RegistryOptions,
        credentials: &'a CredentialLookup<'a>,
    ) -> Self {
        let host = match image.registry.as_str() {
            DOCKER_HUB => DOCKER_HUB_API,
            host => host,
        };
        let schemes: &[&str] = if HostPort::parse(host).is_some_and(|it| is_loopback(it.host)) {
            &["http", "https"]
        } else if options.is_insecure(host) {
            &["https", "http"]
        } else {
            &["https"]
        };
        let urls = Vec::from_iter(schemes.iter().map(|it| format!("{it}://{host}")));
        Self::at(&urls, image, options, credentials)
    }

    /// Like [`Registry::new`], but uses the first of `urls` that responds. `urls` must not be empty.
    pub fn at(
        urls: &[String],
        image: &'a Reference,
        options: &RegistryOptions,
        credentials: &'a CredentialLookup<'a>,
    ) -> Self {
        let mirror = |url: &str| {
            let parts = UrlParts::split(url);
            // A mirror may serve another registry below a project, as in `/v2/hub`.
            let project = parts.rest.strip_prefix("/v2/").unwrap_or_default();
            let path = format!("{}/{}", project.trim_end_matches('/'), image.path);
            let mirrored = Reference {
                registry: parts.authority.to_owned(),
                path: path.trim_start_matches('/').to_owned(),
                version: image.version.clone(),
            };
            let root = url.strip_suffix(project).unwrap_or(url);
            Endpoint::new(&[root.to_owned()], mirrored, credentials)
        };
        let mirrors = options.mirrors_of(&image.registry).map(mirror);
        let origin = Endpoint::new(urls, image.clone(), credentials);
        Self {
            image,
            transport: Transport::new(options),
            endpoints: mirrors.chain([origin]).collect(),
            current: 0,
            is_cancelled: &|| false,
        }
    }

    /// Stops downloads and retries once `is_cancelled` returns true.
    #[must_use]
    pub fn cancel_when(self, is_cancelled: &'a dyn Fn() -> bool) -> Self {
        Self {
            is_cancelled,
            ..self
        }
    }

    pub(crate) fn new_retry(&self) -> Retry {
        Retry::new(self.transport.options.is_interactive)
    }

    pub(crate) fn server(&self) -> &str {
        self.endpoints[self.current].name()
    }

    /// Stops using the mirror that responded last. Returns false if it was the image's own registry.
    pub fn drop_mirror(&mut self) -> bool {
        let is_mirror = self.current + 1 < self.endpoints.len();
        if is_mirror {
            self.endpoints.remove(self.current);
        }
        is_mirror
    }

    /// Sends a request to each endpoint until `accept` succeeds, and retries transient failures.
    pub(crate) fn request<T>(
        &mut self,
        request: &Request<'_>,
        retry: &mut Retry,
        accept: &dyn Fn(Response, &str) -> Result<T, RegistryError>,
    ) -> Result<T, RegistryError> {
        loop {
            let mut errors = Vec::new();
            for at in (self.current..self.endpoints.len()).chain(0..self.current) {
                let endpoint = &mut self.endpoints[at];
                let response = endpoint.send(&self.transport, request);
                match response.and_then(|it| accept(it, endpoint.name())) {
                    Ok(accepted) => {
                        self.current = at;
                        return Ok(accepted);
                    }
                    Err(error) => {
                        log::info!("{}: {}: {error}", self.image, endpoint.name());
                        errors.push((at, error));
                    }
                }
            }
            let delays = errors.iter().filter_map(|(_, error)| error.retry_delay());
            match delays.min() {
                Some(delay) if retry.wait(delay, self.is_cancelled)? => {}
                _ => return Err(self.combine(errors)),
            }
        }
    }

    fn combine(&self, mut errors: Vec<(usize, RegistryError)>) -> RegistryError {
        errors.sort_by_key(|(at, _)| *at);
        let (_, origin) = errors.pop().expect("the origin is always tried");
        if errors.is_empty() {
            return origin;
        }
        let describe = |(at, error): &(usize, RegistryError)| {
            format!("mirror {}: {error}", self.endpoints[*at].name())
        };
        RegistryError::Mirrors {
            origin: Box::new(origin),
            mirrors: errors.iter().map(describe).collect::<Vec<_>>().join("; "),
        }
    }

    /// Resolves the tag to a digest. For a multi-platform image that is the digest of its index.
    ///
    /// # Errors
    ///
    /// See [`RegistryError`].
    pub fn digest(&mut self) -> Result<String, RegistryError> {
        let version = &self.image.version;
        // Docker Hub does not count HEAD requests against its rate limit.
        let request = Request {
            method: Method::HEAD,
            kind: "manifests",
            version,
            offset: 0,
        };
        let digest = self.request(&request, &mut self.new_retry(), &|response, _| {
            let digest = header(&response, "docker-content-digest");
            Ok(digest.filter(|it| is_digest(it)).map(str::to_owned))
        });
        match digest {
            Ok(Some(digest)) => Ok(digest),
            Err(error @ (RegistryError::Connection { .. } | RegistryError::Mirrors { .. })) => {
                Err(error)
            }
            // The header is optional, and only a GET has an error message.
            Ok(None) | Err(_) => Ok(self.fetch_manifest(version)?.0),
        }
    }

    fn fetch_manifest(&mut self, version: &str) -> Result<(String, Value), RegistryError> {
        let request = Request {
            method: Method::GET,
            kind: "manifests",
            version,
            offset: 0,
        };
        self.request(&request, &mut self.new_retry(), &|response, server| {
            let kind = printable(header(&response, "content-type").unwrap_or("no content type"));
            let bytes = read_document(response, server)?;
            let json = serde_json::from_slice(&bytes).ok().filter(Value::is_object);
            let invalid = format!("{server} returned something other than a manifest ({kind})");
            let json = json.ok_or(RegistryError::Invalid(invalid))?;
            let digest = digest_of(&Sha256::of(&bytes));
            if is_digest(version) && version != digest {
                return Err(RegistryError::Digest(version.to_owned()));
            }
            Ok((digest, json))
        })
    }

    /// Fetches the manifest for this host's platform.
    ///
    /// # Errors
    ///
    /// See [`RegistryError`].
    pub fn manifest(&mut self) -> Result<Manifest, RegistryError> {
        let mut version = self.image.version.clone();
        for _ in 0..=INDEX_DEPTH_MAX {
            let (digest, json) = self.fetch_manifest(&version)?;
            let Some(entries) = json["manifests"].as_array() else {
                return Manifest::parse(digest, &json);
            };
            version = Blob::parse(Platforms::of_host().choose(entries)?)?.digest;
        }
        let message = format!("the image's indexes are nested more than {INDEX_DEPTH_MAX} deep");
        Err(RegistryError::Invalid(message))
    }

    /// Fetches the image configuration, and checks that this host can run the image.
    ///
    /// # Errors
    ///
    /// See [`RegistryError`].
    pub fn config(&mut self, manifest: &Manifest) -> Result<Value, RegistryError> {
        let invalid = |reason| RegistryError::Invalid(format!("the image configuration {reason}"));
        if manifest.config.bytes > DOCUMENT_BYTES_MAX {
            return Err(invalid("exceeds the limit of 8 MiB"));
        }
        let mut bytes = Vec::new();
        let mut reader = self.blob(&manifest.config);
        // `finish` returns the cause of a failure.
        drop(reader.read_to_end(&mut bytes));
        match reader.finish() {
            Err(RegistryError::Digest(_)) if self.drop_mirror() => return self.config(manifest),
            result => result?,
        }
        let config = serde_json::from_slice(&bytes).map_err(|_| invalid("is not valid JSON"))?;
        Platforms::of_host().check(&config)?;
        Ok(config)
    }

    /// Streams a blob. Its content is unverified until [`BlobReader::finish`] succeeds.
    pub fn blob<'r>(&'r mut self, blob: &'r Blob) -> BlobReader<'r, 'a> {
        BlobReader::new(self, blob)
    }
}
