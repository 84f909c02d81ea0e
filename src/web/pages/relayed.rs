//! The layout around a page that an agent rendered.

use super::layout::{Context, Page, asset, frame};
use super::links::{crumbs, job_path, observer_root};
use crate::relay::RelayError;
use aurora_middleware::path::encode;
use aurora_middleware::proxy::prefix_links;
use aurora_middleware::state::Shared;
use aurora_model::{InstanceId, JobKey};
use aurora_net::rt;
use aurora_protocol::observer::PageContent;
use maud::{PreEscaped, html};
use tide::{Request, Response};

/// The path of the script that follows a file.
pub const TAIL_PATH: &str = concat!("/assets/tail-", env!("CARGO_PKG_VERSION"), ".js");

pub async fn tail(_: Request<Shared>) -> tide::Result {
    Ok(asset(aurora_assets::TAIL, "text/javascript; charset=utf-8"))
}

/// The task that a relayed page belongs to.
#[derive(Clone)]
pub struct RelayedPage {
    pub(crate) host: String,
    pub(crate) task: String,
    /// Set once the caller is authorized for the job.
    pub(crate) instance: Option<(JobKey, InstanceId)>,
}

impl RelayedPage {
    /// Renders the agent's content, or an error page.
    pub(crate) async fn render(
        &self,
        request: &Request<Shared>,
        content: Result<PageContent, RelayError>,
    ) -> Response {
        let (this, mut context) = (self.clone(), Context::new(request));
        context.has_search = false;
        let mut response = rt::unblock(move || {
            let page = match content {
                Ok(content) => this.content_page(&content),
                Err(error) => this.error_page(&context, &error),
            };
            frame(&context, &page.with_crumbs(this.crumbs()))
        })
        .await;
        // The policy of all pages already blocks foreign scripts. This one also stops a compromised agent from
        // adding a form that posts with the user's credentials.
        response.insert_header("content-security-policy", "form-action 'none'");
        response
    }

    fn content_page(&self, content: &PageContent) -> Page {
        let body = html! {
            h1 { (content.title) small { "on " a href=(observer_root(&self.host)) { (self.host) } } }
            (PreEscaped(prefix_links(&content.html, &observer_root(&self.host))))
            @if content.has_tail { script src=(TAIL_PATH) defer {} }
        };
        Page::new(&content.title, body)
    }

    fn error_page(&self, context: &Context, error: &RelayError) -> Page {
        let (status, title) = error.summary();
        let observer = context.observer_url(&self.host, &format!("/task/{}", encode(&self.task)));
        let body = html! {
            div.empty-state {
                h1 { (title) }
                p { (error) }
                p { "Host " (context.host_link(&self.host)) }
                // The host comes from the URL, so link only to one that is known.
                @if let Some(link) = observer && context.view.agents.iter().any(|it| it.host == self.host) {
                    p { a href=(link) { "Open the task in its host's observer" } }
                }
            }
        };
        Page {
            status,
            ..Page::new(title, body)
        }
    }

    fn crumbs(&self) -> Vec<(String, Option<String>)> {
        let Some((job, instance)) = &self.instance else {
            return Vec::new();
        };
        let mut crumbs = crumbs(job, Some(String::new()));
        crumbs.pop();
        let task = format!("{}/task/{}", observer_root(&self.host), encode(&self.task));
        crumbs.extend([
            (
                instance.to_string(),
                Some(format!("{}/{instance}", job_path(job))),
            ),
            ("task".to_owned(), Some(task)),
        ]);
        crumbs
    }
}
