//! Liveness, readiness and leader checks for monitors and load balancers.

use aurora_base::clock::{self, Instant};
use aurora_engine::view::Lifecycle;
use aurora_middleware::response::{plain, uncached, with_body};
use aurora_middleware::state::is_serving;
use aurora_middleware::state::{Leadership, Shared};
use aurora_net::http1;
use std::fmt::Write;
use tide::Request;

/// Whether the scheduler loop is stuck. False before its first iteration.
fn stuck(app: &Shared) -> bool {
    let last_turn = app.config.source.last_turn();
    last_turn != Instant::ZERO
        && clock::now().since(last_turn) > app.config.stuck_after
        && app.config.source.view().lifecycle != Lifecycle::Dead
}

/// Responds `OK` unless the loop is stuck. A monitor must not restart a scheduler that is merely waiting for its log, a
/// leader or agents.
pub(super) async fn health(request: Request<Shared>) -> tide::Result {
    Ok(if stuck(request.state()) {
        plain(503, "SICK\n")
    } else {
        plain(200, "OK\n")
    })
}

/// Fast path for a GET of [`health`] that skips routing, which dominates the cost of such a small response
/// (`cargo bench --bench http`).
pub(super) fn health_fast_path(app: &Shared, request: &http1::Request) -> Option<http1::Response> {
    let path = request.path().trim_end_matches('/');
    if request.method != http1::Method::Get || !["/health", "/livez"].contains(&path) {
        return None;
    }
    let response = if stuck(app) {
        http1::Response::text(503, "SICK\n")
    } else {
        http1::Response::text(200, "OK\n")
    };
    let response = response.with("cache-control", "no-store");
    Some(response.with("x-content-type-options", "nosniff"))
}

/// Reports whether this scheduler accepts work. `?verbose` lists the individual checks.
pub(super) async fn ready(request: Request<Shared>) -> tide::Result {
    let app = request.state();
    let view = app.config.source.view();
    let checks = [
        ("loop", !stuck(app)),
        ("leading", app.leadership() == Leadership::Here),
        ("storage", is_serving(view.lifecycle)),
    ];
    let ready = checks.iter().all(|(_, good)| *good);
    let mut text = String::new();
    if aurora_middleware::path::query(&request, "verbose").is_some() {
        for (name, good) in checks {
            let (mark, word) = if good {
                ('+', "ok")
            } else {
                ('-', "not ready")
            };
            writeln!(text, "[{mark}]{name} {word}")?;
        }
        writeln!(text, "lifecycle {}", view.lifecycle)?;
        writeln!(text, "replica {}", view.replica)?;
    }
    if let Some(obstacle) = &view.obstacle {
        writeln!(text, "{obstacle}")?;
    }
    text.push_str(if ready { "OK\n" } else { "NOT READY\n" });
    Ok(plain(if ready { 200 } else { 503 }, text))
}

/// Reports the leader's URL, which a client does not see if its requests are forwarded.
pub(super) async fn leader(request: Request<Shared>) -> tide::Result {
    let config = &request.state().config;
    let (address, is_self) = match request.state().leadership() {
        Leadership::Here => match &config.members {
            Some(members) => (members.advertised(&config.advertised), true),
            None => (config.advertised.clone(), true),
        },
        Leadership::Other(address) => (address, false),
        Leadership::Nobody => return Ok(plain(503, "no leader is known\n")),
    };
    let url = format!("{}://{address}", config.scheme);
    let self_url = format!("{}://{}", config.scheme, config.advertised);
    let body =
        serde_json::json!({"url": url, "is_self": is_self, "self_url": self_url}).to_string();
    Ok(uncached(with_body(200, "application/json", body)))
}

pub(super) async fn leader_health(request: Request<Shared>) -> tide::Result {
    const HELP: &str = "Status codes:\n200: this scheduler is the leader\n502: no leader is known\n503: another scheduler is the \
         leader\n";
    let (status, message) = match request.state().leadership() {
        Leadership::Here => (200, "This is the leading scheduler."),
        Leadership::Other(_) => (503, "Another instance is the leading scheduler."),
        Leadership::Nobody => (
            502,
            "There is no leading scheduler or the leader is unknown.",
        ),
    };
    Ok(plain(
        status,
        format!("Current status: {message}\n\n{HELP}"),
    ))
}
