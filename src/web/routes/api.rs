//! The Thrift API: `/api` and `/apibeta`.

use aurora_access::Caller;
use aurora_api::ApiReply;
use aurora_middleware::access;
use aurora_middleware::api_service::ApiCall;
use aurora_middleware::extensions;
use aurora_middleware::extensions::{CloseConnection, Repeatable};
use aurora_middleware::response::redirect;
use aurora_middleware::state::Shared;
use tide::{Request, Response};

pub(super) async fn thrift(request: Request<Shared>) -> tide::Result {
    let incoming = extensions::incoming(&request);
    let caller = caller_of(&request, &incoming);
    let call = call_of(&caller, &incoming);
    let app = request.state();
    let mut response = to_response(app, app.config.api.serve(call).await);
    // Thrift has one code for all transient errors, but waiting does not fix an uninitialized log.
    let is_initialized = app.config.source.view().replica != "EMPTY";
    response.insert_header("X-Aurora-Log-Initialized", is_initialized.to_string());
    add_cors_headers(&mut response, app);
    Ok(response)
}

/// Handles a CORS preflight request for `/api`.
pub(super) async fn options(request: Request<Shared>) -> tide::Result {
    let mut response = Response::new(200);
    response.insert_header("Allow", "GET, HEAD, POST, OPTIONS");
    add_cors_headers(&mut response, request.state());
    Ok(response)
}

/// Adds the CORS headers for the origin in `-enable_cors_for`.
fn add_cors_headers(response: &mut Response, app: &Shared) {
    if let Some(origin) = &app.config.cors_origin {
        response.insert_header("Access-Control-Allow-Origin", origin);
        response.insert_header(
            "Access-Control-Allow-Methods",
            "DELETE,GET,HEAD,OPTIONS,POST,PUT",
        );
        response.insert_header(
            "Access-Control-Allow-Headers",
            "Accept,Content-Type,Origin,X-Requested-With",
        );
    }
}

/// Redirects `GET /apibeta` to the list of methods.
pub(super) async fn to_help(_: Request<Shared>) -> tide::Result {
    Ok(redirect(303, "/apihelp/index.html"))
}

pub(super) async fn json(request: Request<Shared>) -> tide::Result {
    let incoming = extensions::incoming(&request);
    let method = aurora_middleware::path::parameter(&request, "method")?;
    let caller = caller_of(&request, &incoming);
    let app = request.state();
    let call = call_of(&caller, &incoming);
    let reply = app.config.api.serve_json(&method, call).await;
    Ok(to_response(app, reply))
}

fn caller_of(request: &Request<Shared>, incoming: &extensions::Incoming) -> Caller {
    let mut caller = access::caller(request);
    caller.user_agent = incoming.headers.first("user-agent").map(str::to_owned);
    caller
}

fn call_of<'a>(caller: &'a Caller, incoming: &'a extensions::Incoming) -> ApiCall<'a> {
    let headers = &incoming.headers;
    let mut accepts = headers.all("accept");
    ApiCall {
        caller,
        content_type: headers.first("content-type"),
        accept: accepts.next().filter(|_| accepts.next().is_none()),
        request_id: headers.first("x-aurora-request-id"),
        body: &incoming.body,
    }
}

fn to_response(app: &Shared, reply: ApiReply) -> Response {
    let mut response = Response::new(reply.status);
    if reply.close {
        response.insert_ext(CloseConnection);
        return response;
    }
    if reply.is_read {
        response.insert_ext(Repeatable(true));
    }
    if reply.status == 503 {
        response.insert_header("retry-after", "1");
    }
    aurora_middleware::stream::set_body(&mut response, reply.body, reply.rest);
    response.insert_header("content-type", reply.content_type);
    access::challenge(&app.config.access, &mut response);
    // Signals that clients may retry an interrupted change with the same request ID.
    response.insert_header("X-Aurora-Request-Id", "kept");
    response
}
