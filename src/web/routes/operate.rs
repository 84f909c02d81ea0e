//! Operator endpoints: shut down or abort the process, and change log levels.

use aurora_middleware::extensions;
use aurora_middleware::path;
use aurora_middleware::response::plain;
use aurora_middleware::response::redirect;
use aurora_middleware::state::Shared;
use log::LevelFilter;
use tide::Request;

/// The name of the root logger, whose prefix is empty.
const ROOT: &str = "root";

pub(super) async fn quit(request: Request<Shared>) -> tide::Result {
    let incoming = extensions::incoming(&request);
    log::warn!("shutdown requested over HTTP by {}", incoming.peer);
    // ORDER: the response is still sent, because shutdown drains open requests.
    request.state().config.operator.quit();
    Ok(plain(200, "Notifying quit listener."))
}

pub(super) async fn abort(request: Request<Shared>) -> tide::Result {
    log::warn!(
        "abort requested over HTTP by {}",
        extensions::incoming(&request).peer
    );
    request.state().config.operator.abort();
    Ok(plain(200, "Aborting."))
}

pub(super) async fn log_levels(request: Request<Shared>) -> tide::Result {
    let app = request.state();
    let mut levels: Vec<(String, String)> = app
        .config
        .log_levels
        .levels()
        .into_iter()
        .map(|(prefix, level)| {
            let name = if prefix.is_empty() {
                ROOT.to_owned()
            } else {
                prefix
            };
            (name, level.to_string())
        })
        .collect();
    levels.sort();
    Ok(aurora_pages::log_levels(app, &levels))
}

pub(super) async fn set_log_level(request: Request<Shared>) -> tide::Result {
    let incoming = extensions::incoming(&request);
    let form = String::from_utf8_lossy(&incoming.body);
    let Some(logger) = path::form(&form, "logger").filter(|name| is_target(name)) else {
        return Ok(plain(
            400,
            "missing or invalid form field `logger`: expected root or a module path\n",
        ));
    };
    let level = parse_level(&path::form(&form, "level").unwrap_or_default());
    let prefix = if logger == ROOT { "" } else { &logger };
    log::warn!(
        "log level of {logger} set to {level:?} over HTTP by {}",
        incoming.peer
    );
    request.state().config.log_levels.set_level(prefix, level);
    Ok(redirect(303, "/logconfig"))
}

/// Returns whether `name` is a plausible log target, so that requests cannot fill the table with arbitrary strings.
fn is_target(name: &str) -> bool {
    let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | ':' | '.' | '-');
    (1..=200).contains(&name.len()) && name.chars().all(good)
}

/// Parses upstream's level names. Returns `None` for INHERIT and unknown names, so that a shorter prefix applies.
fn parse_level(word: &str) -> Option<LevelFilter> {
    if word.eq_ignore_ascii_case("ALL") {
        return Some(LevelFilter::Trace);
    }
    word.parse().ok()
}
