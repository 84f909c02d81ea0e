//! Off-host backups, for operators: `GET /backup` downloads a new one, and `PUT /backup/NAME` uploads one that
//! `stageRecovery` can then read.

use super::bundles;
use aurora_access::Entry;
use aurora_middleware::response::plain;
use aurora_middleware::state::Shared;
use aurora_middleware::stream::StreamedBody;
use aurora_middleware::{access, extensions, path};
use aurora_scheduler::backups::UploadError;
use tide::{Request, Response};

/// Header with the number of bundles missing from a download.
const MISSING_HEADER: &str = "X-Aurora-Missing-Files";

/// Method names used in permissions and in the audit log.
pub(super) const DOWNLOAD: &str = "downloadBackup";
pub(super) const UPLOAD: &str = "uploadBackup";

pub(super) async fn download(request: Request<Shared>) -> tide::Result {
    let Some(source) = &request.state().config.backups else {
        return Ok(unsupported());
    };
    let tables = match source.scheduler.read().await {
        Ok(tables) => tables,
        Err(error) => return Ok(fail(&request, DOWNLOAD, 503, error.to_string()).await),
    };
    // A script would replace a complete backup with an incomplete one. The client checks for that, and sends this.
    let allows_incomplete = path::query(&request, "wrap").as_deref() == Some("false");
    let export = match source.backups.export(tables, allows_incomplete).await {
        Ok(export) => export,
        Err(error) => return Ok(fail(&request, DOWNLOAD, 409, error.to_string()).await),
    };
    let mut response = Response::new(200);
    response.insert_header("content-type", "application/octet-stream");
    response.insert_header("cache-control", "no-store");
    response.insert_header(MISSING_HEADER, export.missing_count.to_string());
    response.insert_ext(StreamedBody::new(export.into_stream()));
    Ok(response)
}

pub(super) async fn upload(request: Request<Shared>) -> tide::Result {
    let Some(source) = &request.state().config.backups else {
        return Ok(unsupported());
    };
    let incoming = extensions::incoming(&request);
    let Some(body) = &incoming.upload else {
        return Ok(plain(411, "uploads require a Content-Length header\n"));
    };
    let name = path::parameter(&request, "name").unwrap_or_default();
    Ok(match source.backups.receive(&name, body).await {
        Ok(()) => Response::new(201),
        Err(error) => fail(&request, UPLOAD, status_of(&error), error.to_string()).await,
    })
}

fn status_of(error: &UploadError) -> u16 {
    match error {
        UploadError::Invalid(_) | UploadError::Name => 400,
        UploadError::Staged(_) => 409,
        UploadError::Store(error) => match bundles::status_of(error) {
            // Clients retry status 500, which would not fix the disk.
            500 => 507,
            status => status,
        },
    }
}

fn unsupported() -> Response {
    plain(501, "backups are not enabled on this scheduler\n")
}

/// Audits a failure. The route's guard has recorded only that the request was permitted.
async fn fail(
    request: &Request<Shared>,
    method: &'static str,
    status: u16,
    message: String,
) -> Response {
    let entry = Entry::new(&access::caller(request), method, None, ("ERROR", &message));
    request.state().config.access.audit.record(entry).await;
    plain(status, format!("{message}\n"))
}
