//! The shares of roles and root in the calls to an agent.

use crate::access_tests::command;
use crate::fixture::{TestRoutes, cluster, request, site_with, unpack};
use aurora_middleware::state::TaskPeers;
use aurora_middleware::tasks::CallPools;
use aurora_model::AgentId;
use aurora_net::http1::{Handler, Method, Peer};
use aurora_net::rt;
use aurora_protocol::task_calls::{TaskCall, TaskResponse, Work};
use futures_lite::future::Boxed;
use std::sync::Arc;
use std::time::Duration;

struct FullAgent {
    is_old: bool,
}

impl TaskPeers for FullAgent {
    fn call(&self, _: AgentId, call: Vec<u8>, _: Duration) -> Boxed<std::io::Result<Vec<u8>>> {
        let response = match TaskCall::decode(&call).unwrap() {
            TaskCall::RootCommand(_) if self.is_old => TaskResponse::Rejected("unknown".into()),
            TaskCall::RootCommand(_) => TaskResponse::Unreachable("admitted".into()),
            _ => TaskResponse::Rejected("full".into()),
        };
        Box::pin(async move { Ok(response.encode()) })
    }
}

fn send(site: &TestRoutes, uid: Option<u32>, call: &TaskCall) -> (u16, String, String) {
    let mut request = request(Method::Post, "/tasks", &[], &call.encode());
    request.peer = Peer {
        uid,
        ..Peer::default()
    };
    unpack(rt::block_on(site.adapter.handle(request)))
}

#[test]
fn only_root_falls_back_to_its_share_of_commands() {
    for (is_old, uid, expected) in [
        (false, Some(0), "admitted"),
        (false, None, "full"),
        (true, Some(0), "full"),
    ] {
        let site = site_with(cluster(), |it| it.tasks = Arc::new(FullAgent { is_old }));
        let call = command(Work::Run(Vec::new()));
        let body = send(&site, uid, &call).2;
        assert!(body.ends_with(expected), "{body}");
        let TaskCall::Command(call) = call else {
            unreachable!()
        };
        assert_eq!(send(&site, uid, &TaskCall::RootCommand(call)).0, 400);
    }
}

#[test]
fn pending_calls_of_one_role_block_no_other_role_or_host() {
    let (pools, [one, two]) = (CallPools::default(), ["one", "two"].map(AgentId::new));
    let held = Vec::from_iter(std::iter::from_fn(|| pools.take(&one, "a").ok()));
    assert_eq!(held.len(), 256);
    assert!(pools.take(&one, "b").is_ok() && pools.take(&two, "a").is_ok());
    let full = pools.take(&one, "a").unwrap_err();
    assert!(full.explain("a", "calls").contains("share is 32"));
}
