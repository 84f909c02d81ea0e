//! Protection against cross-site request forgery.
//!
//! A page from another origin can make a browser send a POST here with its stored credentials. Another port on the same
//! host also counts as another origin, since any task can listen on one.

use aurora_base::address::UrlParts;
use aurora_net::http1::{Method, Request};

/// Whether a request may reach its route. `cors_origin` is the value of `-enable_cors_for`.
pub(crate) fn is_allowed(request: &Request, cors_origin: Option<&str>) -> bool {
    // `/api` also executes the body of a GET.
    let is_safe = matches!(request.method, Method::Get | Method::Head | Method::Options)
        && request.body.is_empty();
    is_safe || is_same_origin(request) || cors_origin.is_some_and(|it| is_cors_call(request, it))
}

fn is_same_origin(request: &Request) -> bool {
    let header = |name| request.headers.first(name);
    match (header("sec-fetch-site"), header("origin")) {
        // The browser's own classification remains valid behind a proxy that rewrites Host.
        (Some(site), _) => matches!(site, "same-origin" | "none"),
        // Over plain HTTP, browsers send only Origin.
        (None, Some(origin)) => {
            let UrlParts {
                scheme,
                authority,
                rest,
            } = UrlParts::split(origin);
            rest.is_empty()
                && header("host").is_some_and(|host| host.eq_ignore_ascii_case(authority))
                && scheme.is_some_and(|it| it == "https" || !request.peer.tls)
        }
        // Not a browser.
        (None, None) => true,
    }
}

fn is_cors_call(request: &Request, allowed: &str) -> bool {
    let is_allowed = match allowed {
        // As in CORS itself, the wildcard does not cover requests with credentials.
        "*" => request.headers.first("authorization").is_none(),
        origin => request.headers.first("origin") == Some(origin),
    };
    is_allowed && request.path().trim_end_matches('/') == "/api"
}
