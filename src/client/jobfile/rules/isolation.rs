//! The job fields that limit what a task can reach.

use super::convert::items;
use super::image::has_image;
use super::node::ValidationError;
use aurora_model::{BlockedTraffic, Isolation};
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Converts `isolate` and `paths`.
pub(super) fn convert(job: &Value) -> Result<Option<Isolation>, ValidationError> {
    let normalize = |path| PathBuf::from_iter(Path::new(path)).display().to_string();
    let paths = items(&job["paths"]).filter_map(Value::as_str);
    let paths = Vec::from_iter(BTreeSet::from_iter(paths.map(normalize)));
    if has_image(job) {
        if job["isolate"] == false {
            return Err(ValidationError::new(
                ".isolate",
                "cannot be False: an image is always isolated",
            ));
        }
        if !paths.is_empty() {
            return Err(ValidationError::new(
                ".paths",
                "cannot be used with an image; use Data or a Volume",
            ));
        }
        return Ok(None);
    }
    if job["isolate"].is_null() && !paths.is_empty() {
        return Err(ValidationError::new(".paths", "needs isolate=True"));
    }
    if job["isolate"] != true {
        return Ok(None);
    }
    if job["setuid"] == true {
        let message = "needs isolate=False, because an isolated task gains no privileges";
        return Err(ValidationError::new(".setuid", message));
    }
    Ok(Some(Isolation { paths }))
}

/// Converts `network_allow`, without which nothing is blocked.
pub(super) fn blocked_traffic(job: &Value) -> Result<BlockedTraffic, ValidationError> {
    if job["network_allow"].is_null() {
        return Ok(BlockedTraffic::default());
    }
    let names = || items(&job["network_allow"]).filter_map(Value::as_str);
    if let Some(name) = names().find(|it| !BlockedTraffic::NAMES.contains(it)) {
        let message = format!("expected 'host' or 'link-local', got '{name}'");
        return Err(ValidationError::new(".network_allow", message));
    }
    if !has_image(job) {
        let message = "needs an image; other tasks use the host's network";
        return Err(ValidationError::new(".network_allow", message));
    }
    let [host, link_local] = BlockedTraffic::NAMES.map(|name| names().all(|it| it != name));
    if job["network"] == "host" && (host || link_local) {
        let message = "needs network='private'; nothing is blocked in the host's network";
        return Err(ValidationError::new(".network_allow", message));
    }
    Ok(BlockedTraffic { host, link_local })
}
