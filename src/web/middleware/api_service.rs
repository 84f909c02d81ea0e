//! The interface through which routes call the Thrift services.

use aurora_access::Caller;
use aurora_api::{Api, ApiReply};
use std::pin::Pin;

/// A boxed future, for traits that are used as objects.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// An incoming call.
#[derive(Clone, Copy, Debug)]
pub struct ApiCall<'a> {
    /// Identity of the caller.
    pub caller: &'a Caller,
    /// The Content-Type header.
    pub content_type: Option<&'a str>,
    /// The Accept header; `None` also when there is more than one.
    pub accept: Option<&'a str>,
    /// The X-Aurora-Request-Id header.
    pub request_id: Option<&'a str>,
    /// The complete request body.
    pub body: &'a [u8],
}

/// The Thrift services as seen by the HTTP layer.
pub trait ApiService: Send + Sync + 'static {
    /// Handles a Thrift message in any supported encoding.
    fn serve<'a>(&'a self, call: ApiCall<'a>) -> BoxFuture<'a, ApiReply>;

    /// Handles a call to the named method, whose parameters are a JSON object.
    fn serve_json<'a>(&'a self, method: &'a str, call: ApiCall<'a>) -> BoxFuture<'a, ApiReply>;

    /// Returns the API itself, for pages that show its plans. A test double has none.
    fn planner(&self) -> Option<&Api> {
        None
    }
}

impl ApiService for Api {
    fn planner(&self) -> Option<&Api> {
        Some(self)
    }

    fn serve<'a>(&'a self, call: ApiCall<'a>) -> BoxFuture<'a, ApiReply> {
        Box::pin(Self::serve(
            self,
            call.caller,
            call.content_type,
            call.accept,
            call.request_id,
            call.body,
        ))
    }

    fn serve_json<'a>(&'a self, method: &'a str, call: ApiCall<'a>) -> BoxFuture<'a, ApiReply> {
        Box::pin(self.serve_beta(call.caller, method, call.request_id, call.body))
    }
}
