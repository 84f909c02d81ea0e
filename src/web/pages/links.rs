//! Construction and parsing of page paths.

use aurora_middleware::path;
use aurora_middleware::path::parameter;
use aurora_middleware::state::Shared;
use aurora_model::{JobKey, UpdateKey};
use tide::Request;

/// Returns the path of a job page.
pub(super) fn job_path(job: &JobKey) -> String {
    format!(
        "{}/{}/{}",
        role_path(job.role()),
        path::encode(job.environment()),
        path::encode(job.name())
    )
}

pub(super) fn role_path(role: &str) -> String {
    format!("/scheduler/{}", path::encode(role))
}

/// Returns the path of a host page, under which its observer's task pages are relayed.
pub fn observer_root(host: &str) -> String {
    format!("/agents/{}", path::encode(host))
}

pub(super) fn update_path(key: &UpdateKey) -> String {
    format!("{}/update/{}", job_path(&key.job), path::encode(&key.id))
}

/// Parses the job key in a request's path.
pub(super) fn job_of(request: &Request<Shared>) -> tide::Result<Result<JobKey, String>> {
    let part = |name| parameter(request, name);
    let key = JobKey::new(&part("role")?, &part("environment")?, &part("job")?);
    Ok(key.map_err(|error| error.to_string()))
}

pub(super) fn crumbs(job: &JobKey, below: Option<String>) -> Vec<(String, Option<String>)> {
    let role = role_path(job.role());
    let environment = format!("{role}/{}", path::encode(job.environment()));
    let mut crumbs = vec![
        ("Jobs".to_owned(), Some("/jobs".to_owned())),
        (job.role().to_owned(), Some(role)),
        (job.environment().to_owned(), Some(environment)),
    ];
    match below {
        Some(below) => {
            crumbs.push((job.name().to_owned(), Some(job_path(job))));
            crumbs.push((below, None));
        }
        None => crumbs.push((job.name().to_owned(), None)),
    }
    crumbs
}
