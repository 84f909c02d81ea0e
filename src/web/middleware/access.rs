//! Authentication and authorization of requests. Each entry in the route table has a [`RouteGuard`].

use super::extensions::Repeatable;
use super::response;
use super::state::Shared;
use super::{extensions, origin, path};
use aurora_access::{Access, AccessError, Caller, Claim, Entry, Requirement};
use tide::{Endpoint, Request, Response};

/// Header that names the user on whose behalf a request is sent.
const ACTS_FOR: &str = "x-aurora-act-for";

/// Access requirement of a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RouteGuard {
    /// No requirement. Used for health checks and static assets.
    Public,
    /// Requires read permission.
    Read,
    /// Requires permission to read internal state.
    Internals,
    /// Requires the permission for this admin method.
    Operate(&'static str),
    /// The endpoint authorizes the request with [`require`] or `Api::call`, because the job or method depends on the
    /// request.
    PerRequest,
}

/// Runs `endpoint` if the request passes the origin check, authentication and the route's requirement. The endpoint
/// obtains the caller from [`caller`].
pub async fn guard(
    mut request: Request<Shared>,
    guard: RouteGuard,
    endpoint: &dyn Endpoint<Shared>,
) -> tide::Result {
    if let Err(rejection_response) = check_origin(&request).await {
        return Ok(rejection_response);
    }
    let need = match guard {
        RouteGuard::Public => return endpoint.call(request).await,
        RouteGuard::Read => Requirement::Read,
        RouteGuard::Internals => Requirement::Internals,
        RouteGuard::Operate(method) => Requirement::Admin { method },
        RouteGuard::PerRequest => Requirement::Nothing,
    };
    let mut caller = match identify(&request).await {
        Ok(caller) => caller,
        Err(rejection_response) => return Ok(rejection_response),
    };
    // A browser sends credentials only after a challenge.
    let access = &request.state().config.access;
    if matches!(guard, RouteGuard::Read)
        && path::query(&request, "login").is_some()
        && let Err(rejection) = access.require_authentication(&caller)
    {
        return Ok(rejection_response(access, &rejection));
    }
    let identified = caller.clone();
    let final_token = caller.final_token.take();
    request.set_ext(caller);
    let mut response = match require(&request, need, |_| {}).await {
        Ok(()) => endpoint.call(request).await.unwrap_or_else(Response::from),
        Err(rejection_response) => rejection_response,
    };
    if let Some(token) = final_token {
        response.insert_header("www-authenticate", token);
    }
    // On operator routes even a GET has an effect and is audited, so the adapter must not run it twice.
    if matches!(guard, RouteGuard::Operate(_)) {
        response.insert_ext(Repeatable(false));
    }
    response.insert_ext(identified);
    Ok(response)
}

async fn check_origin(request: &Request<Shared>) -> Result<(), Response> {
    let (incoming, config) = (extensions::incoming(request), &request.state().config);
    if origin::is_allowed(&incoming, config.cors_origin.as_deref()) {
        return Ok(());
    }
    let origin = incoming.headers.first("origin").unwrap_or("unknown");
    let rejection = AccessError::Forbidden(format!(
        "cross-site requests are not allowed (origin: {origin})"
    ));
    let mut entry = Entry::rejected(&caller(request), "checkOrigin", &rejection);
    incoming.path().clone_into(&mut entry.subject);
    config.access.audit.record(entry).await;
    Err(rejection_response(&config.access, &rejection))
}

/// Authorizes the caller for `need`. A change is recorded in the audit log, with the details that `describe` adds.
///
/// # Errors
///
/// The response to an unauthorized caller.
pub async fn require(
    request: &Request<Shared>,
    need: Requirement<'_>,
    describe: impl FnOnce(&mut Entry),
) -> Result<(), Response> {
    let (access, caller) = (&request.state().config.access, caller(request));
    let allowed = access.allow(&caller, need).await;
    let changed = match need {
        Requirement::Nothing
        | Requirement::Read
        | Requirement::Internals
        | Requirement::Config(_)
        | Requirement::Output(_) => None,
        Requirement::Job { method, job } => Some((method, Some(job.to_string()))),
        Requirement::Admin { method } | Requirement::Environment { method, .. } => {
            Some((method, None))
        }
    };
    if let Some((method, job)) = changed {
        let mut entry = match &allowed {
            Ok(()) => Entry::new(&caller, method, job, ("OK", "")),
            Err(rejection) => Entry {
                job,
                ..Entry::rejected(&caller, method, rejection)
            },
        };
        describe(&mut entry);
        access.audit.record(entry).await;
    }
    allowed.map_err(|rejection| rejection_response(access, &rejection))
}

/// Returns the caller that [`guard`] authenticated.
pub fn caller(request: &Request<Shared>) -> Caller {
    let known = request.ext::<Caller>().cloned();
    let anonymous = || Caller::anonymous(extensions::incoming(request).peer);
    known.unwrap_or_else(|| anonymous().through(request.ext()))
}

/// Reports the caller's user, which is null if changes need no authentication and the request has none.
pub async fn whoami(request: Request<Shared>) -> tide::Result {
    let (access, caller) = (&request.state().config.access, caller(&request));
    if let Err(rejection) = access.require_authentication(&caller) {
        return Ok(rejection_response(access, &rejection));
    }
    let body = serde_json::json!({"user": caller.is_authenticated().then(|| caller.name())});
    Ok(response::uncached(response::with_body(
        200,
        "application/json",
        body.to_string(),
    )))
}

async fn identify(request: &Request<Shared>) -> Result<Caller, Response> {
    // Set if the adapter repeats the request, because Kerberos accepts a token only once.
    if let Some(caller) = request.ext::<Caller>() {
        return Ok(caller.clone());
    }
    let incoming = extensions::incoming(request);
    let access = &request.state().config.access;
    let claim = Claim {
        peer: incoming.peer,
        authorization: incoming.headers.first("authorization"),
        acts_for: incoming.headers.first(ACTS_FOR),
        path: incoming.path(),
        forwarded: request.ext(),
    };
    let caller = access.identify(claim).await;
    caller.map_err(|rejection| rejection_response(access, &rejection))
}

pub fn rejection_response(access: &Access, rejection: &AccessError) -> Response {
    let mut response = response::plain(rejection.status(), format!("{rejection}\n"));
    challenge(access, &mut response);
    if let AccessError::Throttled(wait) = rejection {
        response.insert_header("retry-after", wait.as_secs().max(1).to_string());
    }
    response
}

/// Adds the authentication challenge to a 401 response.
pub fn challenge(access: &Access, response: &mut Response) {
    if u16::from(response.status()) == 401
        && let Some(challenge) = access.challenge()
    {
        response.insert_header("www-authenticate", challenge);
    }
}
