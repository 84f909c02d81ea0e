//! Constructors of responses.

use super::state::Shared;
use tide::Request;
use tide::Response;

const PLAIN: &str = "text/plain; charset=utf-8";

pub fn plain(status: u16, body: impl Into<String>) -> Response {
    uncached(with_body(status, PLAIN, body.into()))
}

/// Builds a response with the given content type and body.
pub fn with_body(status: u16, content_type: &str, body: impl Into<Vec<u8>>) -> Response {
    let mut response = Response::new(status);
    response.set_body(body.into());
    response.insert_header("content-type", content_type);
    response
}

/// Forbids caching of `response`.
pub fn uncached(mut response: Response) -> Response {
    response.insert_header("cache-control", "no-store");
    response
}

/// Builds a redirect with an empty body.
pub fn redirect(status: u16, location: &str) -> Response {
    let mut response = Response::new(status);
    response.insert_header("location", location);
    response
}

/// Builds a JSON response, indented if the query has `pretty=true`.
pub fn json_response(request: &Request<Shared>, value: &serde_json::Value) -> tide::Result {
    let pretty = super::path::query(request, "pretty").as_deref() == Some("true");
    let text = if pretty {
        serde_json::to_string_pretty(value)
    } else {
        serde_json::to_string(value)
    }?;
    Ok(uncached(with_body(200, "application/json", text)))
}
