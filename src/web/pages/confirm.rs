//! Changes made in the web UI. Each has two steps: a confirmation page that states the effect, and the submission of
//! its form.

use super::layout::{Context, Page, frame, not_found};
use aurora_access::Requirement;
use aurora_base::rng::Rng;
use aurora_middleware::access::{caller, challenge};
use aurora_middleware::api_service::ApiCall;
use aurora_middleware::extensions;
use aurora_middleware::extensions::Incoming;
use aurora_middleware::path;
use aurora_middleware::response::redirect;
use aurora_middleware::state::Shared;
use aurora_net::rt;
use aurora_storage::Tables;
use maud::{Markup, html};
use serde_json::Value;
use tide::{Request, Response};

/// The CSRF cookie, whose value the form repeats. Other sites can neither read it nor cause it to be sent.
const COOKIE: &str = "aurora-form";

pub(super) struct ActionNames {
    /// The value of the parameter `do`.
    pub query: &'static str,
    /// The label of the button.
    pub title: &'static str,
    /// The API method.
    pub method: &'static str,
}

/// A change that calls one API method.
pub(super) trait Change: Send + Sized + 'static {
    /// Parses the change from a request's path and its query or form. Returns `None` if it is invalid.
    fn parse(request: &Request<Shared>, fields: &str) -> tide::Result<Option<Self>>;

    fn names(&self) -> ActionNames;

    /// Returns the name of the affected object.
    fn subject(&self) -> &str;

    /// Describes the effect of the change.
    fn consequence(&self, context: &Context) -> Markup;

    /// Renders the fields that the user fills in.
    fn inputs(&self, _: &Context) -> Markup {
        html! {}
    }

    /// Returns what is wrong with the fields that the user has filled in.
    fn input_error(&self) -> Option<&'static str> {
        None
    }

    /// Returns the permission required for the method.
    fn requirement(&self) -> Requirement<'_>;

    /// Returns the arguments of the method.
    fn parameters(&self, tables: &Tables) -> Value;

    /// Returns the path of the page that shows the result.
    fn result_path(&self) -> String;

    fn crumbs(&self) -> Vec<(String, Option<String>)>;
}

/// Returns the confirmation page, if the query requests a change.
pub(super) async fn page<C: Change>(request: &Request<Shared>) -> tide::Result<Option<Response>> {
    let query = request.url().query().unwrap_or_default();
    if path::form(query, "do").is_none() {
        return Ok(None);
    }
    let context = Context::new(request);
    let Some(change) = C::parse(request, query)? else {
        return Ok(Some(invalid(&context)));
    };
    // Checked early, so that the browser can authenticate. Nothing is changed yet, so this is not audited.
    let access = &request.state().config.access;
    if let Err(rejection) = access.allow(&caller(request), change.requirement()).await {
        let mut response = failure(
            &context,
            &change,
            rejection.status(),
            &rejection.to_string(),
        );
        challenge(access, &mut response);
        return Ok(Some(response));
    }
    let incoming = extensions::incoming(request);
    let known = cookie(&incoming);
    let secret = known.map_or_else(|| Rng::from_os().uuid().to_string(), str::to_owned);
    let header = format!("{COOKIE}={secret}; Path=/; SameSite=Strict; HttpOnly");
    let mut response =
        rt::unblock(move || frame(&context, &form(&context, &change, &secret))).await;
    if known.is_none() {
        response.insert_header("set-cookie", header);
    }
    Ok(Some(response))
}

fn form(context: &Context, change: &impl Change, secret: &str) -> Page {
    let title = format!("{} {}?", change.names().title, change.subject());
    // The request ID deduplicates a form that is submitted twice.
    let id = Rng::from_os().uuid().to_string();
    let body = html! {
        h1 { (title) }
        (change.consequence(context))
        form.inline #confirm method="post" action=(context.here) data-keep {
            @for name in ["do", "instance", "update", "version"] {
                @if let Some(value) = context.param(name) { input type="hidden" name=(name) value=(value); }
            }
            input type="hidden" name="secret" value=(secret);
            input type="hidden" name="id" value=(id);
            (change.inputs(context))
            button.danger type="submit" { (change.names().title) }
            a.button href=(change.result_path()) { "Cancel" }
        }
    };
    Page::new(title, body).with_crumbs(change.crumbs())
}

fn cookie(incoming: &Incoming) -> Option<&str> {
    let mut pairs = incoming.headers.first("cookie")?.split(';');
    let value = pairs.find_map(|pair| pair.trim().strip_prefix(COOKIE)?.strip_prefix('='));
    value.filter(|value| {
        value.len() >= 32
            && value
                .bytes()
                .all(|b| b.is_ascii_alphanumeric() || b == b'-')
    })
}

/// Whether a form repeats the cookie's secret. The route guard has already checked its origin.
fn has_valid_token(incoming: &Incoming, form: &str) -> bool {
    cookie(incoming).is_some_and(|known| path::form(form, "secret").as_deref() == Some(known))
}

/// Applies the change of a submitted form, and redirects to its result.
pub(super) async fn submit<C: Change>(request: Request<Shared>) -> tide::Result {
    let incoming = extensions::incoming(&request);
    let form = String::from_utf8_lossy(&incoming.body).into_owned();
    let context = Context::at(request.state(), request.url().path());
    let Some(change) = C::parse(&request, &form)? else {
        return Ok(invalid(&context));
    };
    if !has_valid_token(&incoming, &form) {
        let reason = "The form did not come from this scheduler, or cookies are disabled in the browser. Nothing was changed.";
        return Ok(failure(&context, &change, 403, reason));
    }
    if let Some(reason) = change.input_error() {
        return Ok(failure(&context, &change, 400, reason));
    }
    let (caller, config) = (caller(&request), &request.state().config);
    let body = change.parameters(&context.tables).to_string();
    let id = path::form(&form, "id").unwrap_or_default();
    let call = ApiCall {
        caller: &caller,
        content_type: Some("application/json"),
        accept: None,
        request_id: Some(&id),
        body: body.as_bytes(),
    };
    let reply = config.api.serve_json(change.names().method, call).await;
    if reply.close {
        let reason = "The outcome is unknown. Check the current state before retrying.";
        return Ok(failure(&context, &change, 503, reason));
    }
    let result: Value = serde_json::from_slice(&reply.body).unwrap_or_default();
    if result["responseCode"] == "OK" {
        return Ok(redirect(303, &change.result_path()));
    }
    let details = result["details"].as_array().into_iter().flatten();
    let messages: Vec<&str> = details.filter_map(|it| it["message"].as_str()).collect();
    let reason = match messages.join(" ") {
        empty if empty.is_empty() => "The scheduler returned no error message.".to_owned(),
        reason => reason,
    };
    let status = if reply.status == 200 {
        409
    } else {
        reply.status
    };
    let mut response = failure(&context, &change, status, &reason);
    challenge(&config.access, &mut response);
    Ok(response)
}

fn invalid(context: &Context) -> Response {
    let page = not_found("This action is not available.", Vec::new());
    frame(context, &page)
}

fn failure(context: &Context, change: &impl Change, status: u16, reason: &str) -> Response {
    let title = "Action failed".to_owned();
    let page = Page {
        status,
        body: html! {
            h1 { (title) }
            p.lead { (reason) }
            @if status == 403 && !context.caller.is_authenticated() {
                p { "To act as your user, open the web UI with " code { "aurora ui" } "." }
            }
            p { a.button href=(change.result_path()) { "Back" } }
        },
        title,
        crumbs: change.crumbs(),
    };
    frame(context, &page)
}
