//! The interface through which routes call the Thrift services.

use aurora_access::Caller;
use aurora_api::{Api, ApiReply};
use std::pin::Pin;

/// A boxed future, for traits that are used as objects.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// An incoming call.
#[derive(Clone, Copy, Debug)]
pub struct ApiCall<'a> {
    /// Who calls.
    pub caller: &'a Caller,
    /// The Content-Type header.
    pub content_type: Option<&'a str>,
    /// The Accept header; `None` also when there is more than one.
    pub accept: Option<&'a str>,
    /// The X-Aurora-Request-Id header.
    pub request_id: Option<&'a str>,
    /// The whole body.
    pub body: &'a [u8],
}

/// The Thrift services, as far as HTTP is concerned.
pub trait ApiService: Send + Sync + 'static {
    /// Answers a Thrift message in any of its encodings.
    fn serve<'a>(&'a self, call: ApiCall<'a>) -> BoxFuture<'a, ApiReply>;

    /// Answers a method called by name, with its parameters as a JSON object.
    fn serve_json<'a>(&'a self, method: &'a str, call: ApiCall<'a>) -> BoxFuture<'a, ApiReply>;
}

impl ApiService for Api {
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
