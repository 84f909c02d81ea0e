//! Serves the observer's task pages and sandbox files to the scheduler, which has authorized the request.

use super::pages::PageRequest;
use super::scheduler_url::SchedulerUrl;
use super::target::Target;
use super::tasks::{self, TaskView};
use super::{Inner, Observer, TaskRoot, follow, route};
use crate::share::WaitingPool;
use aurora_base::share::Permit;
use aurora_net::rt;
use aurora_protocol::observer::{
    CHUNK_BYTES_MAX, FileChunk, ObserverCall, ObserverReply, ObserverRequest, TIMEOUT_MS,
};
use aurora_protocol::task_calls::{MESSAGE_BYTES_MAX, TaskResponse};
use smol::lock::Semaphore;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// Number of concurrent requests before shares apply; this bounds their threads and memory.
const REQUESTS_COMMON: usize = 4;

/// Maximum page size. A message above the link's limit would close the link.
const PAGE_BYTES_MAX: usize = MESSAGE_BYTES_MAX - (64 << 10);

/// Handles relayed requests, even if the observer's port is disabled. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Relay {
    inner: Arc<Inner>,
    lookups: Arc<Semaphore>,
    readers: Arc<WaitingPool>,
}

impl Relay {
    pub(crate) fn new(work_dir: PathBuf) -> Self {
        // Only the page layout shows the host name and the session.
        let observer = Observer::at(TaskRoot::WorkDir(work_dir), String::new(), None);
        Self {
            inner: observer.inner,
            lookups: Arc::new(Semaphore::new(REQUESTS_COMMON)),
            readers: Arc::new(WaitingPool::new(REQUESTS_COMMON)),
        }
    }

    /// Keeps only the role, because many calls may wait and a task's order can be large.
    async fn role_of(&self, task: String) -> String {
        let (_permit, work_dir) = (self.lookups.acquire().await, self.inner.work_dir());
        let role = rt::unblock(move || Some(tasks::one(&work_dir, &task)?.order.role));
        role.await.unwrap_or_default()
    }

    /// Serves a call. The response counts against the concurrency limit until its permit is dropped.
    pub(crate) async fn serve(&self, call: ObserverCall) -> (TaskResponse, Option<Permit>) {
        let serving = async {
            let role = self.role_of(call.task.clone()).await;
            let permit = self.readers.acquire(&role).await;
            let inner = Arc::clone(&self.inner);
            rt::unblock(move || (respond(&inner, call), Some(permit))).await
        };
        // The scheduler closes the link if a call gets no response, and measuring a large sandbox can be slow.
        let response = rt::timeout(Duration::from_millis(TIMEOUT_MS), serving).await;
        let busy = "the agent timed out reading the sandbox";
        response.unwrap_or_else(|_| (TaskResponse::Unreachable(busy.to_owned()), None))
    }
}

fn respond(inner: &Inner, call: ObserverCall) -> TaskResponse {
    let Some(task) = tasks::one(&inner.work_dir(), &call.task) else {
        return TaskResponse::Observed(ObserverReply::NoSandbox);
    };
    let reply = match call.request {
        ObserverRequest::Identify => Some(ObserverReply::Identity {
            role: task.order.role,
            environment: task.order.environment,
            name: task.order.job,
            instance: task.order.instance,
        }),
        ObserverRequest::Get { route, path, query } => {
            Target::parse(&path, Some(&query)).and_then(|target| {
                let scheduler_url = SchedulerUrl::default();
                let rest: Vec<&str> = target.parts.iter().map(String::as_str).collect();
                route::task_reply(
                    &PageRequest {
                        inner,
                        scheduler_url,
                    },
                    &route,
                    &task,
                    &rest,
                    &target,
                )
            })
        }
        ObserverRequest::Read {
            path,
            inode,
            offset,
        } => read(&task, &path, inode, offset).ok(),
    };
    let size = match &reply {
        Some(ObserverReply::Page(page)) => page.html.len(),
        Some(ObserverReply::Json(text)) => text.len(),
        _ => 0,
    };
    if size > PAGE_BYTES_MAX {
        let reason = "the page exceeds 4 MB; use aurora task cp or aurora task exec";
        return TaskResponse::Rejected(reason.to_owned());
    }
    TaskResponse::Observed(reply.unwrap_or(ObserverReply::NotFound))
}

fn read(task: &TaskView, path: &str, inode: Option<u64>, offset: u64) -> io::Result<ObserverReply> {
    let found = task.files().locate(path);
    let file = follow::reopen(&found.tree, &found.path, inode)?;
    Ok(ObserverReply::Chunk(FileChunk {
        inode: file.id,
        size: file.length,
        bytes: file.read(offset, CHUNK_BYTES_MAX)?,
    }))
}
