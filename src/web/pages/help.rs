//! `/apihelp`: the methods of `/apibeta`.

use super::layout::{Page, render};
use aurora_middleware::state::Shared;
use maud::html;
use tide::Request;

pub async fn methods(request: Request<Shared>) -> tide::Result {
    let build = |_: &_| {
        let body = html! {
            h1 { "Methods" small { (aurora_thrift::Request::METHODS.len()) } }
            p {
                "Call a method with " code { "POST /apibeta/METHOD" } " and an optional JSON object of its parameters by "
                "name. The response is JSON."
            }
            ul { @for method in aurora_thrift::Request::METHODS { li { code { (method) } } } }
        };
        Page::new("Methods", body)
    };
    render(request, build).await
}
