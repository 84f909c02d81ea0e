//! `/apihelp`: the methods of `/apibeta`.

use super::super::state::Shared;
use super::layout::{Page, render};
use maud::html;
use tide::Request;

pub(crate) async fn methods(request: Request<Shared>) -> tide::Result {
    let build = |_: &_| {
        let body = html! {
            h1 { "Methods" small { (aurora_thrift::Request::METHODS.len()) } }
            p {
                "Each takes " code { "POST /apibeta/METHOD" } " with a JSON object of its parameters by "
                "name, or nothing, and answers with a response as JSON."
            }
            ul { @for method in aurora_thrift::Request::METHODS { li { code { (method) } } } }
        };
        Page::new("Methods", body)
    };
    render(request, build).await
}
