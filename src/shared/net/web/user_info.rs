//! Credentials in URLs, which `ureq` would send without decoding their percent escapes.

use aurora_base::{base64, percent};
use ureq::http::header::AUTHORIZATION;
use ureq::http::{self, HeaderValue, Request, Response, Uri};
use ureq::middleware::MiddlewareNext;
use ureq::{Body, Error, SendBody};

/// Moves the credentials of the URL to a header, unless the request has other credentials.
pub(super) fn move_to_header(
    mut request: Request<SendBody<'_>>,
    next: MiddlewareNext<'_>,
) -> Result<Response<Body>, Error> {
    if let Some((uri, authorization)) = split(request.uri())? {
        // If the URL kept its credentials, a relative redirect would inherit them still percent-encoded.
        *request.uri_mut() = uri;
        let headers = request.headers_mut();
        headers.entry(AUTHORIZATION).or_insert(authorization);
    }
    next.handle(request)
}

/// Returns the URL without its credentials, and their header. Returns `None` if it has none.
fn split(uri: &Uri) -> Result<Option<(Uri, HeaderValue)>, http::Error> {
    let authority = uri.authority().map_or("", |it| it.as_str());
    let Some((user_info, address)) = authority.rsplit_once('@') else {
        return Ok(None);
    };
    let mut login = percent::decode_user_info(user_info);
    if !user_info.contains(':') {
        login.push(b':');
    }
    let mut authorization = HeaderValue::try_from(format!("Basic {}", base64::encode(&login)))?;
    authorization.set_sensitive(true);
    let mut parts = uri.clone().into_parts();
    parts.authority = Some(address.parse()?);
    Ok(Some((Uri::from_parts(parts)?, authorization)))
}
