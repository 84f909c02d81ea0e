//! Authorizes requests by the agent's own flags and by the scheduler's read policy, whichever is stricter.

use super::Inner;
use super::target::Target;
use super::tasks;
use crate::{read_policy, session};
use aurora_access::{Access, AccessError, Claim, Requirement};
use aurora_model::{JobKey, ReadPolicy};
use aurora_net::http1::{Request, Response};
use aurora_net::network::{PublicNetworks, is_public};
use aurora_net::rt;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The kind of information that a route exposes.
enum Content {
    /// Read by monitoring systems, even if only the scheduler has authentication.
    Metrics,
    States,
    Internals,
    /// The configuration, output or files of these tasks.
    Tasks(Vec<String>),
}

/// Classifies a route; `None` for the health check.
fn content(target: &Target) -> Option<Content> {
    let parts: Vec<&str> = target.parts.iter().map(String::as_str).collect();
    let listed = |ids: &str| {
        let ids = ids.split(',').take(super::route::IDS_MAX);
        Content::Tasks(ids.map(str::to_owned).collect())
    };
    Some(match parts.as_slice() {
        ["health"] => return None,
        [
            "metrics" | "vars" | "vars.json" | "assets" | "favicon.ico",
            ..,
        ] => Content::Metrics,
        [] | ["main", ..] | ["j", "task_ids" | "task_id_count", ..] => Content::States,
        ["j", "task", ids] => listed(ids),
        ["j", _] => listed(target.query("task_id").unwrap_or_default()),
        ["j", _, id, ..] | [_, id, ..] => Content::Tasks(vec![(*id).to_owned()]),
        [_] => Content::Internals,
    })
}

/// Returns the response for an unauthorized request, or `None` if it is authorized. Sets `final_token` after Kerberos
/// authentication.
pub(super) async fn rejection(
    access: &Access,
    inner: &Arc<Inner>,
    request: &Request,
    final_token: &mut Option<String>,
) -> Option<Response> {
    // The route handler rejects a malformed path.
    let content = content(&Target::parse(request.path(), request.query())?)?;
    let claim = Claim {
        peer: request.peer,
        authorization: request.headers.first("authorization"),
        path: request.path(),
        ..Claim::default()
    };
    match check(access, inner, claim, content, final_token).await {
        Ok(true) => None,
        Ok(false) => Some(Response::text(404, "no such task\n")),
        Err(rejection) => Some(access.reject(&rejection)),
    }
}

/// Returns `false` if the request names a task whose job is unknown, so that it cannot be authorized.
async fn check(
    access: &Access,
    inner: &Arc<Inner>,
    claim: Claim<'_>,
    content: Content,
    final_token: &mut Option<String>,
) -> Result<bool, AccessError> {
    if claim.peer.address.is_some_and(|it| is_public(it.ip())) {
        access.admit(claim, &public_networks(inner).await).await?;
    }
    let caller = access.identify(claim).await?;
    final_token.clone_from(&caller.final_token);
    let policy = schedulers_policy(inner).await.max(access.output_policy());
    let allow = |need| access.allow_under(policy, &caller, need);
    let ids = match content {
        _ if policy == ReadPolicy::Public => return Ok(true),
        Content::Metrics => {
            return access
                .allow(&caller, Requirement::Read)
                .await
                .map(|()| true);
        }
        Content::States => return allow(Requirement::Read).await.map(|()| true),
        Content::Internals => return allow(Requirement::Internals).await.map(|()| true),
        Content::Tasks(ids) => ids,
    };
    allow(Requirement::Internals).await?;
    let inner = Arc::clone(inner);
    let find = move || ids.iter().map(|id| job_of(&inner, id)).collect();
    let jobs: Option<BTreeSet<JobKey>> = rt::unblock(find).await;
    for job in jobs.iter().flatten() {
        let need = Requirement::Output(job);
        access.allow_under(policy, &caller, need).await?;
    }
    Ok(jobs.is_some())
}

async fn public_networks(inner: &Arc<Inner>) -> PublicNetworks {
    let reader = Arc::clone(inner);
    let stored = rt::unblock(move || session::public_networks(&reader.work_dir())).await;
    match stored {
        Some(networks) => networks,
        None if inner.session.is_some() => PublicNetworks::Only(Vec::new()),
        // The observer of a Mesos agent never learns the setting.
        None => PublicNetworks::All,
    }
}

async fn schedulers_policy(inner: &Arc<Inner>) -> ReadPolicy {
    if let Some(session) = &inner.session {
        return session.read_policy.get();
    }
    let inner = Arc::clone(inner);
    rt::unblock(move || read_policy::load(&inner.work_dir())).await
}

/// The job of a task on this host.
fn job_of(inner: &Inner, id: &str) -> Option<JobKey> {
    let order = tasks::one(&inner.work_dir(), id)?.order;
    let name = order
        .runtime
        .temporary
        .as_ref()
        .map_or(&order.job, |it| &it.of);
    JobKey::new(&order.role, &order.environment, name).ok()
}
