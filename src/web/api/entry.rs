//! Request and response encoding: Thrift protocols for `/api`, and plain JSON for `/apibeta`.

use super::decode::{Decoded, ReadArguments};
use super::{Api, Outcome, media, respond};
use aurora_access::{AccessError, Caller};
use aurora_net::http1::Budget;
use aurora_thrift::api::{Response, ResponseCode};
use aurora_thrift::message::{ApplicationException, encode_exception, encode_reply};
use aurora_thrift::protocol::plain_json::{self, PlainJsonInput};
use aurora_thrift::service::Scope;
use aurora_thrift::stream::Chunks;
use aurora_thrift::{Protocol, Request, message};

/// An HTTP response.
#[derive(Debug)]
pub struct ApiReply {
    /// The HTTP status.
    pub status: u16,
    /// The media type of the body.
    pub content_type: &'static str,
    /// The body, or its first chunk.
    pub body: Vec<u8>,
    /// The remaining chunks of a large listing, encoded on demand.
    pub rest: Option<Chunks>,
    /// Whether to close the connection without a response. Set when the outcome of a change is unknown, because any
    /// response could make the caller wrongly retry or abandon it.
    pub close: bool,
    /// Whether the method only reads, so that the call may be repeated.
    pub is_read: bool,
}

impl ApiReply {
    fn new(status: u16, content_type: &'static str, body: Vec<u8>) -> Self {
        Self {
            status,
            content_type,
            body,
            rest: None,
            close: false,
            is_read: false,
        }
    }

    fn text(status: u16, text: String) -> Self {
        Self::new(status, "text/plain", text.into_bytes())
    }

    fn thrift(protocol: Protocol, body: Vec<u8>) -> Self {
        Self::new(200, media::name(protocol), body)
    }

    fn listing(content_type: &'static str, mut chunks: Chunks) -> Self {
        let first = chunks.next().unwrap_or_default();
        Self {
            rest: (!chunks.is_finished()).then_some(chunks),
            ..Self::new(200, content_type, first)
        }
    }

    fn json(status: u16, response: &Response) -> Self {
        Self::new(status, "application/json", plain_json::to_bytes(response))
    }

    /// The response to a caller that must authenticate. It is the same for every encoding, because clients check the
    /// status.
    fn rejected(rejection: &AccessError) -> Self {
        Self::text(rejection.status(), format!("{rejection}\n"))
    }

    fn busy() -> Self {
        Self::text(503, Budget::REJECTION.to_owned())
    }

    fn unknown() -> Self {
        Self {
            close: true,
            ..Self::text(500, String::new())
        }
    }
}

impl Api {
    /// Runs a call. If its outcome is unknown and it has a request id, responds with a transient error: the retry gets
    /// the original response, so nothing is executed twice.
    async fn response(
        &self,
        caller: &Caller,
        request_id: Option<&str>,
        request: Request,
    ) -> Outcome {
        let request_id = request_id.filter(|id| !id.is_empty());
        match self.call(caller, request_id, request).await {
            Outcome::Unknown if request_id.is_some() => Outcome::Response(Box::new(Response {
                server_info: Some(self.server_info()),
                ..*respond::transient("the outcome is not known yet").0
            })),
            outcome => outcome,
        }
    }

    /// Handles a Thrift message: `POST` (or `GET`) `/api`, with the Content-Type, Accept and X-Aurora-Request-Id
    /// headers.
    pub async fn serve(
        &self,
        caller: &Caller,
        content_type: Option<&str>,
        accept: Option<&str>,
        request_id: Option<&str>,
        body: &[u8],
    ) -> ApiReply {
        let Some(incoming) = media::incoming(content_type) else {
            let given = content_type.unwrap_or_default();
            return ApiReply::text(415, format!("Unsupported Content-Type: {given}"));
        };
        let decode = |read: ReadArguments<'_>| message::decode_call_with(incoming, body, read);
        let Some(Decoded {
            call,
            rejection,
            _turn,
        }) = self.decode(caller, body.len(), decode).await
        else {
            return ApiReply::busy();
        };
        let call = match call {
            Ok(call) => call,
            Err(error) => return ApiReply::text(500, format!("malformed Thrift: {error}\n")),
        };
        let outgoing = media::outgoing(accept);
        let is_read = call
            .request
            .as_ref()
            .is_some_and(|it| it.scope() == Scope::Open);
        let rejection = match self.respond_if_cut_off(call.request.as_ref()).transpose() {
            Ok(outcome) => outcome.or(rejection),
            // Clients try their next scheduler only after this status.
            Err(reason) => return ApiReply::text(503, reason.to_owned()),
        };
        let outcome = match (rejection, call.request) {
            (Some(rejection), _) => rejection,
            (None, Some(request)) => self.response(caller, request_id, request).await,
            (None, None) => {
                let exception = ApplicationException::unknown_method(&call.method);
                let body = encode_exception(outgoing, &call.method, call.seqid, &exception);
                return ApiReply::thrift(outgoing, body);
            }
        };
        let reply = match outcome {
            Outcome::Listing(response, rows) => {
                let chunks = Chunks::reply(outgoing, &call.method, call.seqid, &response, rows);
                ApiReply::listing(media::name(outgoing), chunks)
            }
            Outcome::Response(response) => {
                let body = encode_reply(outgoing, &call.method, call.seqid, &response);
                ApiReply::thrift(outgoing, body)
            }
            Outcome::Unknown => ApiReply::unknown(),
            Outcome::Rejected(rejection) => ApiReply::rejected(&rejection),
        };
        ApiReply { is_read, ..reply }
    }

    /// Handles a plain JSON call: `POST /apibeta/METHOD` with the X-Aurora-Request-Id header. The body is an object of
    /// named parameters, or empty.
    pub async fn serve_beta(
        &self,
        caller: &Caller,
        method: &str,
        request_id: Option<&str>,
        body: &[u8],
    ) -> ApiReply {
        if !Request::METHODS.contains(&method) {
            let shown: String = method.chars().take(100).collect();
            let message = format!("Method {shown} does not exist.");
            return ApiReply::json(404, &respond::error(message).0);
        }
        let body = body.trim_ascii();
        let body = if body.is_empty() { b"{}" } else { body };
        if let Err(error) = plain_json::check(body) {
            let messages = ["Request must be valid JSON".to_owned(), error.to_string()];
            return ApiReply::json(400, &respond::with(ResponseCode::Error, messages));
        }
        if !body.starts_with(b"{") {
            let message = "Request data must be a JSON object of method parameters.";
            return ApiReply::json(400, &respond::error(message).0);
        }
        let decode = |read: ReadArguments<'_>| read(method, &mut PlainJsonInput::new(body));
        let Some(Decoded {
            call,
            rejection,
            _turn,
        }) = self.decode(caller, body.len(), decode).await
        else {
            return ApiReply::busy();
        };
        let is_read = matches!(&call, Ok(Some(it)) if it.scope() == Scope::Open);
        let outcome = match (rejection, call) {
            (Some(rejection), _) => rejection,
            (None, Ok(Some(request))) => self.response(caller, request_id, request).await,
            (None, Ok(None)) => return ApiReply::json(404, &respond::unsupported(method).0),
            (None, Err(error)) => {
                let message = format!("Failed to parse parameter {}: {error}", error.path());
                return ApiReply::json(400, &respond::error(message).0);
            }
        };
        let reply = match outcome {
            Outcome::Listing(response, rows) => {
                ApiReply::listing("application/json", Chunks::plain_json(&response, rows))
            }
            Outcome::Response(response) => ApiReply::json(200, &response),
            Outcome::Unknown => ApiReply::unknown(),
            Outcome::Rejected(rejection) => ApiReply::rejected(&rejection),
        };
        ApiReply { is_read, ..reply }
    }
}
