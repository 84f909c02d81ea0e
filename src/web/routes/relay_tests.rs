//! Task pages and files, relayed from a fake agent.

use super::fixture::{TestRoutes, cluster, site, site_with, unpack};
use aurora_access::fixture::{basic, basic_header};
use aurora_middleware::state::TaskPeers;
use aurora_model::{AgentId, Capability, ObserverPort};
use aurora_net::http1::{Body, HandlerOutcome, Method};
use aurora_net::rt;
use aurora_protocol::observer::{FileChunk, ObserverReply, ObserverRequest, PageContent};
use aurora_protocol::task_calls::{TaskCall, TaskResponse};
use futures_lite::AsyncReadExt;
use futures_lite::future::Boxed;
use std::sync::Arc;
use std::time::Duration;

struct FakeAgent(fn(ObserverRequest) -> ObserverReply);

impl TaskPeers for FakeAgent {
    fn call(&self, _: AgentId, call: Vec<u8>, _: Duration) -> Boxed<std::io::Result<Vec<u8>>> {
        let Ok(TaskCall::Observe(call)) = TaskCall::decode(&call) else {
            panic!("not an observer call");
        };
        let reply = TaskResponse::Observed(self.0(call.request)).encode();
        Box::pin(async { Ok(reply) })
    }
}

fn site_of(agent: fn(ObserverRequest) -> ObserverReply) -> TestRoutes {
    site_with(cluster(), |state| state.tasks = Arc::new(FakeAgent(agent)))
}

fn page_agent(request: ObserverRequest) -> ObserverReply {
    match request {
        ObserverRequest::Identify => ObserverReply::Identity {
            role: "www-data".to_owned(),
            environment: "prod".to_owned(),
            name: "web".to_owned(),
            instance: 7,
        },
        _ => ObserverReply::Page(PageContent {
            title: "<b>".to_owned(),
            html: "<a href=\"/browse/web-0\">files</a>".to_owned(),
            has_tail: true,
        }),
    }
}

#[test]
fn pages_link_to_the_observer_only_for_old_agents() {
    let job = "/scheduler/www-data/prod/web";
    assert!(
        site(cluster())
            .get(job)
            .2
            .contains("http://host-1:1338/logs/web-0")
    );
    let mut source = cluster();
    let mut view = (*source.view).clone();
    let mut agents = view.agents.to_vec();
    agents[0].profile.capabilities = [Capability::ObserverRelay].into_iter().collect();
    view.agents = agents.into();
    source.view = Arc::new(view);
    let site = site(source);
    assert!(site.get(job).2.contains("\"/agents/host-1/logs/web-0\""));
    for path in [job, "/scheduler", "/agents/host-1"] {
        assert!(!site.get(path).2.contains(":1338"), "{path}");
    }
}

#[test]
fn disabled_observer_keeps_sandboxes_private_under_public_reads() {
    for (port, expected) in [(ObserverPort::Default, 200), (ObserverPort::Disabled, 401)] {
        let mut source = cluster();
        let mut view = (*source.view).clone();
        let mut agents = view.agents.to_vec();
        agents[0].profile.observer = port;
        view.agents = agents.into();
        source.view = Arc::new(view);
        let site = site_with(source, |state| {
            state.tasks = Arc::new(FakeAgent(page_agent));
            state.access = basic(false);
        });
        let path = "/agents/host-1/browse/web-0";
        assert_eq!(site.get(path).0, expected);
        let admin = [("Authorization", &*basic_header("sally:apple"))];
        assert_eq!(unpack(site.send(Method::Get, path, &admin, b"")).0, 200);
    }
}

#[test]
fn relayed_page_is_framed_and_cannot_submit_forms() {
    let (status, headers, page) = site_of(page_agent).get("/agents/host-1/task/web-0");
    assert_eq!(status, 200);
    assert!(
        headers.contains("policy: form-action 'none'") && headers.contains("script-src 'self'"),
        "{headers}"
    );
    for part in [
        "\"/agents/host-1/browse/web-0\"",
        "&lt;b&gt;",
        "\"/scheduler/www-data/prod/web/0\"",
    ] {
        assert!(page.contains(part), "{part}: {page}");
    }
    assert!(!page.contains("<form"), "{page}");
}

#[test]
fn known_and_pruned_tasks_require_the_output_permission() {
    let site = site_with(cluster(), |state| {
        state.tasks = Arc::new(FakeAgent(page_agent));
        state.access = basic(true);
    });
    for path in ["/agents/host-1/task/web-0", "/agents/host-1/task/pruned"] {
        let status = |who| {
            unpack(site.send(
                Method::Get,
                path,
                &[("Authorization", &basic_header(who))],
                b"",
            ))
            .0
        };
        assert_eq!(site.get(path).0, 401);
        assert_eq!(status("steve:password"), 403);
        assert_eq!(status("sally:apple"), 200);
    }
}

#[test]
fn error_pages_state_the_cause() {
    let path = "/agents/host-1/logs/web-0";
    for (site, status, text) in [
        (site(cluster()), 503, "Agent unreachable"),
        (site_of(|_| ObserverReply::NoSandbox), 404, "it was removed"),
        (
            site_of(|_| ObserverReply::Redirect("/\r\nset-cookie: a=b".to_owned())),
            502,
            "unexpected",
        ),
    ] {
        let (found, _, page) = site.get(path);
        assert!(found == status && page.contains(text), "{found}: {page}");
    }
}

/// Serves a file of 10 bytes in chunks of 4. `growing` has more by the second read, and `shrinking` has fewer.
fn file_agent(request: ObserverRequest) -> ObserverReply {
    let ObserverRequest::Read { path, offset, .. } = request else {
        return ObserverReply::NotFound;
    };
    let content: &[u8] = match (path.as_str(), offset) {
        ("growing", 1..) => b"0123456789abcdef",
        ("shrinking", 1..) => b"",
        _ => b"0123456789",
    };
    ObserverReply::Chunk(FileChunk {
        inode: 1,
        size: content.len() as u64,
        bytes: content
            .iter()
            .copied()
            .skip(offset as usize)
            .take(4)
            .collect(),
    })
}

#[test]
fn download_is_a_streamed_attachment_and_fails_if_incomplete() {
    let site = site_of(file_agent);
    let download = |name: &str| {
        let path = format!("/agents/host-1/download/web-0/{name}");
        let HandlerOutcome::Reply(response) = site.send(Method::Get, &path, &[], b"") else {
            panic!("no response");
        };
        let Body::Stream(mut stream) = response.body else {
            panic!("not streamed");
        };
        let mut text = String::new();
        let read = rt::block_on(stream.read_to_string(&mut text));
        (format!("{:?}", response.headers), read.ok().map(|_| text))
    };
    let (headers, text) = download("dir/a%22%0A.html");
    assert_eq!(text.as_deref(), Some("0123456789"));
    for part in [
        "attachment; filename=\\\"a__.html",
        "octet-stream",
        "nosniff",
        "sandbox",
    ] {
        assert!(headers.contains(part), "{part}: {headers}");
    }
    assert_eq!(download("growing").1.as_deref(), Some("0123456789"));
    assert_eq!(download("shrinking").1, None);
}
