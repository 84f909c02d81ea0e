//! Opens local files and HTTP resources.

use super::error::Cause;
use crate::timeouts;
use aurora_executor::confined::{Root, as_user};
use aurora_net::web::Web;
use aurora_protocol::order::Identity;
use rustix::fs::{PROC_SUPER_MAGIC, fstatfs};
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;
use std::time::Duration;

/// An open file or response body.
pub(super) struct Source {
    pub(super) reader: Box<dyn Read>,
    /// The length, if known in advance.
    pub(super) length: Option<u64>,
    /// Whether truncation of the response can be detected.
    pub(super) is_bounded: bool,
}

pub(super) fn open_uri(uri: &str, identity: &Identity, limit: Duration) -> Result<Source, Cause> {
    if let Some(path) = local_path(uri) {
        let file = open_local(Path::new(path), identity)?;
        return Ok(Source {
            length: Some(file.metadata()?.len()),
            is_bounded: true,
            reader: Box::new(file),
        });
    }
    if !is_remote(uri) {
        return Err(Cause::UnknownScheme);
    }
    let config = ureq::Agent::config_builder()
        .http_status_as_error(false)
        .timeout_connect(Some(timeouts::FETCH_CONNECT))
        .timeout_recv_response(Some(timeouts::FETCH_RESPONSE))
        .timeout_per_read(Some(timeouts::FETCH_IDLE))
        .timeout_global(Some(limit))
        .user_agent("aurora-agent");
    let response = Web::from_env().agent(config).get(uri).call();
    let response = response.map_err(|error| Cause::Http(Box::new(error)))?;
    if !response.status().is_success() {
        return Err(Cause::Status(response.status().as_u16()));
    }
    let header = |name: &str| response.headers().get(name)?.to_str().ok();
    let length = header("content-length").and_then(|it| it.trim().parse().ok());
    let is_chunked = header("transfer-encoding").is_some_and(|it| it.contains("chunked"));
    Ok(Source {
        length: length.filter(|_| !is_chunked),
        is_bounded: is_chunked || length.is_some(),
        reader: Box::new(response.into_body().into_reader()),
    })
}

/// Whether the URI is HTTP or HTTPS.
pub(super) fn is_remote(uri: &str) -> bool {
    let lower = uri.get(..8).unwrap_or(uri).to_ascii_lowercase();
    lower.starts_with("http://") || lower.starts_with("https://")
}

fn local_path(uri: &str) -> Option<&str> {
    let path = uri.strip_prefix("file://").unwrap_or(uri);
    path.starts_with('/').then_some(path)
}

/// Opens a local file as the task's user.
fn open_local(path: &Path, identity: &Identity) -> Result<File, Cause> {
    let file = match as_user(identity, || Root::system()?.open_file(path)) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            return Err(Cause::NotReadable);
        }
        opened => opened?,
    };
    // A process can read its own /proc entries under any user, and this process is the agent.
    if fstatfs(&file).map_err(io::Error::from)?.f_type == PROC_SUPER_MAGIC {
        return Err(io::Error::other("files in /proc cannot be fetched").into());
    }
    Ok(file)
}
