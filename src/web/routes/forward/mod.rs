//! Forwarding of requests from a follower to the leader, over the peer port with the replica key.
//!
//! A link carries one exchange at a time, and is reused:
//!
//! ```text
//! follower                               leader
//!    Request (head, caller)   ─────▶
//!                             ◀─────     Ready | NotLeader
//!    Data (the body)          ─────▶     the request runs from here on
//!                             ◀─────     Continue, when an upload is first read
//!    Data ... | Disconnected  ─────▶
//!                             ◀─────     Response, Data ..., End | Hangup | NotLeader
//! ```
//!
//! The leader runs nothing before the body arrives. Until then any request can be retried, so a stale link or a leader
//! that is already frozen never makes its outcome unknown. The leader never forwards, so there are no loops. It runs
//! the same routes as for direct requests, which keeps reads linearizable and request IDs deduplicated.

mod follower;
mod leader;
mod link;
#[cfg(test)]
mod tests;

pub(super) use follower::Follower;
pub(super) use leader::serve;

use super::routes;
use aurora_middleware::state::ForwardOptions;
use aurora_net::http1::{Method, Request};

/// `/api` also executes the body of a GET.
pub(super) fn is_read(request: &Request) -> bool {
    matches!(request.method, Method::Get | Method::Head | Method::Options)
        && request.body.is_empty()
}

fn is_browser(request: &Request) -> bool {
    let header = |name| request.headers.first(name);
    // Over plain HTTP, requests from browser scripts have neither of the first two headers.
    header("sec-fetch-site").is_some()
        || header("accept").is_some_and(|it| it.contains("text/html"))
        || header("user-agent").is_some_and(|it| it.starts_with("Mozilla/"))
}

/// Whether a follower forwards `request`.
fn applies_to(options: &ForwardOptions, request: &Request) -> bool {
    let path = request.path();
    // Pages served by a leader of a different version refer to that version's assets.
    let is_foreign_asset = path.starts_with("/assets/")
        && ![aurora_pages::STYLE_PATH, aurora_pages::SCRIPT_PATH].contains(&path);
    let is_task_page = path
        .strip_prefix("/agents/")
        .is_some_and(|rest| rest.trim_end_matches('/').contains('/'));
    let is_local = request.peer.address.is_none();
    (routes::is_leader_only(path) || is_foreign_asset)
        && request.headers.first("bypass-leader-redirect").is_none()
        && (options.includes_api_clients || is_local || is_task_page || is_browser(request))
}
