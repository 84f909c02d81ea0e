//! Uploads of `Files`: `HEAD` and `PUT /bundles/ROLE/ENVIRONMENT/NAME/DIGEST`. Clients can list, but not download.

use aurora_access::{Entry, Requirement};
use aurora_middleware::response::plain;
use aurora_middleware::state::Shared;
use aurora_middleware::{access, extensions, path};
use aurora_model::JobKey;
use aurora_scheduler::bundles::{BundleError, BundleId, Bundles};
use tide::{Request, Response};

/// Method name used in permissions and in the audit log.
const METHOD: &str = "uploadFiles";
/// Lets a client reject oversized files before it reads them.
const LIMIT_HEADER: &str = "X-Aurora-Bundle-Limit";

pub(super) async fn head(request: Request<Shared>) -> tide::Result {
    let (bundles, _, id) = match authorize(&request).await {
        Ok(authorized) => authorized,
        Err(rejected) => return Ok(rejected),
    };
    let is_durable = bundles.is_durable(&id).await;
    let mut response = Response::new(if is_durable { 200 } else { 404 });
    response.insert_header(LIMIT_HEADER, bundles.bytes_max().to_string());
    Ok(response)
}

pub(super) async fn put(request: Request<Shared>) -> tide::Result {
    let (bundles, job, id) = match authorize(&request).await {
        Ok(authorized) => authorized,
        Err(rejected) => return Ok(rejected),
    };
    let incoming = extensions::incoming(&request);
    let Some(body) = &incoming.upload else {
        return Ok(plain(411, "uploads require a Content-Length header\n"));
    };
    let caller = access::caller(&request);
    let tables = (!caller.is_root()).then(|| request.state().config.source.tables());
    let (status, code, message) = match bundles.upload(&id, body, tables).await {
        Ok(()) => (201, "OK", String::new()),
        Err(error) => (status_of(&error), "ERROR", error.to_string()),
    };
    let mut entry = Entry::new(&caller, METHOD, Some(job.to_string()), (code, &message));
    entry.subject = format!("{} ({} bytes)", id.digest(), body.length());
    request.state().config.access.audit.record(entry).await;
    Ok(plain(status, format!("{message}\n")))
}

pub(super) async fn entries(request: Request<Shared>) -> tide::Result {
    let (bundles, job, id) = match authorize(&request).await {
        Ok(authorized) => authorized,
        Err(rejected) => return Ok(rejected),
    };
    // The caller is authorized for one job, but bundles are stored per role, so check that this job uses the bundle.
    let record = request.state().config.source.tables().job_record(&job);
    let is_used = record.is_some_and(|record| {
        let versions = record.versions().iter();
        versions
            .flat_map(|it| it.job.task.runtime.bundles())
            .any(|it| it.digest == id.digest())
    });
    if !is_used {
        return Ok(plain(404, format!("no version of {job} has these files\n")));
    }
    Ok(match bundles.list(&id).await {
        Ok(listing) => tide::Body::from_json(&listing)?.into(),
        Err(error @ BundleError::Missing) => plain(404, format!("{error}\n")),
        Err(error) => plain(status_of(&error), format!("{error}\n")),
    })
}

pub(super) fn status_of(error: &BundleError) -> u16 {
    match error {
        BundleError::Mismatch | BundleError::Transfer(_) => 400,
        BundleError::TooLarge { .. } => 413,
        BundleError::Disk(..) => 500,
        BundleError::Missing | BundleError::Unavailable(_) => 503,
        BundleError::NoSpace { .. } | BundleError::OverShare(_) => 507,
    }
}

/// Validates the path and checks the permission. Only rejections are audited here.
async fn authorize(request: &Request<Shared>) -> Result<(&Bundles, JobKey, BundleId), Response> {
    let part = |name| path::parameter(request, name).unwrap_or_default();
    let job = JobKey::new(&part("role"), &part("environment"), &part("job"));
    let job = job.map_err(|error| plain(400, format!("{error}\n")))?;
    let malformed = || plain(400, "the digest must be SHA-256 in lowercase hexadecimal\n");
    let id = BundleId::new(job.role(), &part("digest")).ok_or_else(malformed)?;
    let config = &request.state().config;
    let need = Requirement::Job {
        method: METHOD,
        job: &job,
    };
    let caller = access::caller(request);
    if let Err(rejection) = config.access.allow(&caller, need).await {
        let mut entry = Entry::rejected(&caller, METHOD, &rejection);
        entry.job = Some(job.to_string());
        id.digest().clone_into(&mut entry.subject);
        config.access.audit.record(entry).await;
        return Err(access::rejection_response(&config.access, &rejection));
    }
    let unsupported = || plain(501, "this scheduler does not store files\n");
    Ok((config.bundles.as_ref().ok_or_else(unsupported)?, job, id))
}
