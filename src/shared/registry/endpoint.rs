//! A server that may host an image: its registry or a mirror. Follows redirects and authenticates.

use crate::challenge::Challenge;
use crate::transport::{Response, Transport, Url, detail, read_document, status_error};
use crate::{CredentialError, CredentialLookup, Credentials, Reference, RegistryError};
use aurora_base::address::{UrlParts, is_loopback};
use aurora_base::{base64, percent};
use serde_json::Value;
use std::cell::OnceCell;
use std::collections::BTreeMap;
use ureq::http::Method;

/// Limit on the redirects and challenges of one request.
const HOPS_MAX: usize = 20;
const ACCEPT: &str = "application/vnd.oci.image.index.v1+json, application/vnd.oci.image.manifest.v1+json, \
                              application/vnd.docker.distribution.manifest.list.v2+json, \
                              application/vnd.docker.distribution.manifest.v2+json, */*";

/// A request for part of a repository.
pub(crate) struct Request<'a> {
    pub method: Method,
    /// `manifests` or `blobs`.
    pub kind: &'static str,
    /// A tag or a digest.
    pub version: &'a str,
    /// Offset of the first requested byte.
    pub offset: u64,
}

pub(crate) struct Endpoint<'a> {
    /// The image's name on this server, which selects the credentials.
    image: Reference,
    /// URLs of the repository. There is one per possible scheme, until the server has responded.
    bases: Vec<String>,
    lookup: &'a CredentialLookup<'a>,
    /// Looked up at the first challenge, because that may run a helper program.
    credentials: OnceCell<Result<Option<Credentials>, CredentialError>>,
    /// The `Authorization` header for each origin.
    authorizations: BTreeMap<String, String>,
}

impl<'a> Endpoint<'a> {
    /// Creates an endpoint. `urls` are the same server with each scheme to try.
    pub(crate) fn new(urls: &[String], image: Reference, lookup: &'a CredentialLookup<'a>) -> Self {
        let base = |url: &String| {
            let url = url.trim_end_matches('/');
            let api = if UrlParts::split(url).rest == "/v2" {
                ""
            } else {
                "/v2"
            };
            format!("{url}{api}/{}", image.path)
        };
        Self {
            bases: urls.iter().map(base).collect(),
            image,
            lookup,
            credentials: OnceCell::new(),
            authorizations: BTreeMap::new(),
        }
    }

    pub(crate) fn name(&self) -> &str {
        &self.image.registry
    }

    /// Sends a request and returns the response if it is successful.
    pub(crate) fn send(
        &mut self,
        transport: &Transport,
        request: &Request<'_>,
    ) -> Result<Response, RegistryError> {
        let mut errors = Vec::new();
        for base in self.bases.clone() {
            match self.follow(transport, &base, request) {
                Err(error) if self.bases.len() > 1 => errors.push(error),
                result => return result,
            }
        }
        // The wrong scheme fails as well, and that error would hide the cause.
        errors.sort_by_key(|error| matches!(error, RegistryError::Tls { .. }));
        Err(errors.swap_remove(0))
    }

    fn follow(
        &mut self,
        transport: &Transport,
        base: &str,
        request: &Request<'_>,
    ) -> Result<Response, RegistryError> {
        let home = Url::parse(&format!("{base}/{}/{}", request.kind, request.version))?;
        let range = format!("bytes={}-", request.offset);
        let (mut url, mut is_authenticated) = (home.clone(), false);
        for _ in 0..HOPS_MAX {
            let mut headers = vec![("accept", ACCEPT)];
            let authorization = self.authorizations.get(&url.origin());
            headers.extend(authorization.map(|it| ("authorization", it.as_str())));
            headers.extend((request.offset > 0).then_some(("range", range.as_str())));
            let response = transport.send(&request.method, &url, &headers, None)?;
            let status = response.status().as_u16();
            // TLS servers reject plain HTTP with status 400.
            if status != 400 {
                self.bases.retain(|it| it == base);
            }
            if let Some(target) = url.redirect(&response)? {
                // A manifest fetched by tag has no digest that would reveal tampering in transit.
                if !request.version.contains(':') {
                    check_tls(transport, &home, &target, "redirects to")?;
                }
                (url, is_authenticated) = (target, false);
                continue;
            }
            let is_own =
                url.host().eq_ignore_ascii_case(home.host()) && url.is_tls() >= home.is_tls();
            if status == 401 && !is_authenticated {
                is_authenticated = true;
                if let Some(header) = self.authenticate(transport, &home, &response, is_own)? {
                    self.authorizations.insert(url.origin(), header);
                    continue;
                }
            }
            return match status {
                200 | 206 => Ok(response),
                401 | 403 if is_own => Err(self.denied(response)),
                404 if is_own => Err(RegistryError::Missing {
                    what: match request.kind {
                        "blobs" => format!("blob {}", request.version),
                        _ => "image".to_owned(),
                    },
                    detail: detail(response),
                }),
                _ => Err(status_error(response, url.origin())),
            };
        }
        let message = format!("{} redirects in a loop", home.origin());
        Err(RegistryError::Invalid(message))
    }

    fn credentials(&self) -> Option<&Credentials> {
        let found = self.credentials.get_or_init(|| (self.lookup)(&self.image));
        // A public image needs no credentials, so a failed lookup matters only once access is denied.
        found.as_ref().ok()?.as_ref()
    }

    fn denied(&self, response: Response) -> RegistryError {
        let name = self.name();
        let credentials = match self.credentials.get() {
            Some(Ok(Some(credentials))) => format!("with {credentials} for {name}"),
            Some(Err(error)) => format!("without credentials: {error}"),
            Some(Ok(None)) | None => {
                format!("without credentials for {name}: the image is private or does not exist")
            }
        };
        RegistryError::Denied {
            credentials,
            detail: detail(response),
        }
    }

    /// Returns the `Authorization` header for a challenge. Only the registry's own host gets its credentials.
    fn authenticate(
        &self,
        transport: &Transport,
        home: &Url,
        response: &Response,
        is_own: bool,
    ) -> Result<Option<String>, RegistryError> {
        let headers = response.headers().get_all("www-authenticate").into_iter();
        let headers = headers.filter_map(|it| it.to_str().ok());
        let challenges: Vec<_> = headers.flat_map(Challenge::parse).collect();
        let offered = |scheme| challenges.iter().find(|it| it.scheme == scheme);
        let credentials = is_own.then(|| self.credentials()).flatten();
        if let Some(Credentials::RegistryToken(token)) = credentials {
            return Ok(Some(format!("Bearer {token}")));
        }
        if let Some(challenge) = offered("bearer") {
            let token = self.fetch_token(transport, home, challenge, credentials)?;
            return Ok(Some(format!("Bearer {token}")));
        }
        if offered("basic").is_some() {
            return Ok(credentials.and_then(basic));
        }
        match challenges.first() {
            Some(other) => Err(RegistryError::Invalid(format!(
                "the registry requires the unsupported authentication scheme '{:.40}'",
                other.scheme
            ))),
            None => Ok(self
                .authorizations
                .get(&home.origin())
                .filter(|_| is_own)
                .cloned()),
        }
    }

    fn fetch_token(
        &self,
        transport: &Transport,
        home: &Url,
        challenge: &Challenge,
        credentials: Option<&Credentials>,
    ) -> Result<String, RegistryError> {
        let invalid = |message: &str| RegistryError::Invalid(message.to_owned());
        let realm = challenge.parameter("realm");
        let realm = realm.ok_or_else(|| invalid("the registry did not specify a token server"))?;
        let own_scope = format!("repository:{}:pull", self.image.path);
        let scope = challenge.parameter("scope").filter(|it| !it.is_empty());
        let scope = scope.unwrap_or(&own_scope);
        let service = challenge.parameter("service").map(|it| ("service", it));
        let mut fields = Vec::from_iter(service);
        let (method, mut url, form) = if let Some(Credentials::IdentityToken(token)) = credentials {
            fields.extend([
                ("scope", scope),
                ("grant_type", "refresh_token"),
                ("client_id", "aurora"),
                ("refresh_token", token),
            ]);
            (Method::POST, Url::parse(realm)?, Some(encode(&fields)))
        } else {
            fields.extend(scope.split(' ').map(|it| ("scope", it)));
            let separator = if realm.contains('?') { '&' } else { '?' };
            let url = format!("{realm}{separator}{}", encode(&fields));
            (Method::GET, Url::parse(&url)?, None)
        };
        let (origin, authorization) = (url.origin(), credentials.and_then(basic));
        for _ in 0..HOPS_MAX {
            check_tls(transport, home, &url, "uses the token server")?;
            let is_own = url.origin() == origin;
            let header = authorization.as_deref().filter(|_| is_own);
            let headers = Vec::from_iter(header.map(|it| ("authorization", it)));
            let response = transport.send(&method, &url, &headers, form.as_deref())?;
            match url.redirect(&response)? {
                // The form holds the identity token.
                Some(target) if form.is_none() || target.origin() == origin => url = target,
                _ => return self.read_token(response, &url, form.is_some()),
            }
        }
        Err(invalid("the registry's token server redirects in a loop"))
    }

    fn read_token(
        &self,
        response: Response,
        url: &Url,
        is_oauth: bool,
    ) -> Result<String, RegistryError> {
        let server = format!("the token server {}", url.origin());
        match response.status().as_u16() {
            200..300 => {}
            401 | 403 => return Err(self.denied(response)),
            // OAuth reports an expired refresh token with this status.
            400 if is_oauth => return Err(self.denied(response)),
            _ => return Err(status_error(response, server)),
        }
        let json: Value =
            serde_json::from_slice(&read_document(response, &server)?).unwrap_or_default();
        let field = |name| json[name].as_str().filter(|it: &&str| !it.is_empty());
        let token = field("token").or_else(|| field("access_token"));
        let missing = || RegistryError::Invalid(format!("{server} returned no token"));
        token.map(str::to_owned).ok_or_else(missing)
    }
}

fn basic(credentials: &Credentials) -> Option<String> {
    match credentials {
        Credentials::Password { user, password } => Some(base64::basic_auth(user, password)),
        Credentials::IdentityToken(_) | Credentials::RegistryToken(_) => None,
    }
}

fn encode(fields: &[(&str, &str)]) -> String {
    // These two are legal in a query, and some token servers do not decode them.
    let value = |text| {
        percent::encode(text)
            .replace("%3A", ":")
            .replace("%2F", "/")
    };
    let pairs = fields
        .iter()
        .map(|(name, text)| format!("{name}={}", value(text)));
    pairs.collect::<Vec<_>>().join("&")
}

/// Rejects plain HTTP to `target` unless the registry at `home` is configured as insecure.
fn check_tls(
    transport: &Transport,
    home: &Url,
    target: &Url,
    relation: &str,
) -> Result<(), RegistryError> {
    let is_insecure = |url: &Url| transport.options.is_insecure(url.authority());
    let is_allowed = if is_loopback(home.host()) {
        is_insecure(target)
    } else {
        !home.is_tls() || is_insecure(home)
    };
    if target.is_tls() || is_allowed {
        return Ok(());
    }
    let message = format!(
        "the registry {relation} {}, which does not use TLS",
        target.origin()
    );
    Err(RegistryError::Invalid(message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RegistryOptions;

    #[test]
    fn token_server_cannot_downgrade_to_plain_http() {
        let transport = Transport::new(&RegistryOptions::default());
        for (home, realm, is_allowed) in [
            ("https://r.example", "https://t.example", true),
            ("https://r.example", "http://t.example", false),
            ("https://r.example", "http://127.0.0.1", false),
            ("http://127.0.0.1:5000", "http://localhost:5001/token", true),
            ("http://127.0.0.1:5000", "http://127.example.com", false),
            ("http://r.example", "http://r.example/token", true),
        ] {
            let urls = [home, realm].map(|it| Url::parse(it).unwrap());
            let checked = check_tls(&transport, &urls[0], &urls[1], "uses");
            assert_eq!(checked.is_ok(), is_allowed, "{home} {realm}");
        }
    }
}
