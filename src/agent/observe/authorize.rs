//! Who may see which page: the same rules as the scheduler's.

use super::Inner;
use super::target::Target;
use super::tasks;
use aurora_access::{Access, AccessError, Claim, Requirement};
use aurora_model::JobKey;
use aurora_net::http1::{Request, Response};
use aurora_net::rt;
use std::sync::Arc;

/// Pages that are not about one task, by the first part of their paths. Every other one shows what a task's processes
/// print, or its files.
const ABOUT_ALL: [&str; 8] = [
    "main",
    "j",
    "vars",
    "vars.json",
    "threads",
    "profile",
    "assets",
    "favicon.ico",
];

/// The answer to those who may not see what they ask for. Sets `final_token` after Kerberos authentication.
pub(super) async fn refusal(
    access: &Access,
    inner: &Arc<Inner>,
    request: &Request,
    final_token: &mut Option<String>,
) -> Option<Response> {
    if access.is_open() {
        return None;
    }
    // A path that makes no sense is refused by its route.
    let target = Target::parse(request.path(), request.query())?;
    let first = target.parts.first().map_or("main", String::as_str);
    if first == "health" {
        return None;
    }
    let claim = Claim {
        peer: request.peer,
        authorization: request.headers.first("authorization"),
        acts_for: None,
        path: request.path(),
    };
    let task = target.parts.get(1).filter(|_| !ABOUT_ALL.contains(&first));
    let refusal = check(access, inner, claim, task, final_token).await.err()?;
    Some(access.refuse(&refusal))
}

async fn check(
    access: &Access,
    inner: &Arc<Inner>,
    claim: Claim<'_>,
    task: Option<&String>,
    final_token: &mut Option<String>,
) -> Result<(), AccessError> {
    let caller = access.identify(claim).await?;
    final_token.clone_from(&caller.final_token);
    access.allow(&caller, Requirement::Read).await?;
    if let Some(id) = task {
        let (inner, id) = (Arc::clone(inner), id.clone());
        if let Some(job) = rt::unblock(move || job_of(&inner, &id)).await {
            access.allow(&caller, Requirement::Output(&job)).await?;
        }
    }
    Ok(())
}

/// The job of a task of this machine.
fn job_of(inner: &Inner, id: &str) -> Option<JobKey> {
    let order = tasks::one(&inner.work_dir(), id)?.order;
    JobKey::new(&order.role, &order.environment, &order.job).ok()
}
