//! The observer: a web UI and JSON API for the tasks on this host, read from the work directory.
//!
//! It needs only the files, not a running agent, and is read-only. Unless reads require authentication, it exposes
//! every sandbox to anyone who can reach its port, as upstream does, but nothing outside the sandboxes.
//!
//! - `tasks` reads orders and checkpoints; `usage` measures the tasks' processes on request.
//! - `mesos_root` finds the tasks of a Mesos agent, which has a different layout.
//! - `sandbox` opens files, confined to a sandbox, and `files` merges its layers.
//! - `report` describes tasks as text, for the `thermos` command.
//! - `threads` reports on the observer's own process.
//! - `follow` reads a log across its rotations, and `log_page` displays it.
//! - `scheduler_url` determines the URL of the scheduler's web UI.
//! - `authorize` checks permissions.
//! - `relay` serves the pages of one task to the scheduler's UI.
//! - `target` parses requests, `route` handles them, and `json` and `pages` render the responses.

mod authorize;
mod files;
mod follow;
mod json;
mod log_page;
mod mesos_root;
mod pages;
mod relay;
pub mod report;
mod route;
pub(crate) mod sandbox;
mod scheduler_url;
mod target;
mod tasks;
mod threads;
mod usage;

use super::session::SessionStatus;
use crate::files::subdirectories;
use crate::timeouts;
use aurora_access::Access;
use aurora_net::http1::{
    Handler, HandlerOutcome, Limits, Listeners, Request, Response, serve as serve_http,
};
use aurora_net::rt::{self, Shutdown};
pub(crate) use relay::Relay;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use usage::Meter;

/// The observer's request handler. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Observer {
    inner: Arc<Inner>,
    access: Arc<Access>,
}

#[derive(Debug)]
struct Inner {
    root: TaskRoot,
    hostname: String,
    /// The agent's session; `None` for a standalone observer.
    session: Option<SessionStatus>,
    meter: Meter,
}

#[derive(Debug)]
enum TaskRoot {
    /// This directory or a descendant, which may be created later.
    Below(PathBuf),
    WorkDir(PathBuf),
}

impl Inner {
    /// Returns the current work directory.
    fn work_dir(&self) -> PathBuf {
        match &self.root {
            TaskRoot::WorkDir(path) => path.clone(),
            TaskRoot::Below(root) => find_work_dir(root, DEPTH_MAX).unwrap_or_else(|| root.clone()),
        }
    }
}

/// Maximum depth of the search for a work directory.
const DEPTH_MAX: u32 = 3;

/// Finds the first directory that looks like an agent's work directory.
fn find_work_dir(root: &Path, depth: u32) -> Option<PathBuf> {
    let is_own = root.join("agent_id").is_file() && root.join("tasks").is_dir();
    if is_own || mesos_root::is_work_dir(root) {
        return Some(root.to_owned());
    }
    if depth == 0 {
        return None;
    }
    let mut below: Vec<PathBuf> = subdirectories(root).collect();
    below.sort();
    below.iter().find_map(|path| find_work_dir(path, depth - 1))
}

impl Observer {
    /// Creates the observer of a running agent, whose tasks are in `work_dir`.
    pub fn new(work_dir: PathBuf, hostname: String, session: SessionStatus) -> Self {
        Self::at(TaskRoot::WorkDir(work_dir), hostname, Some(session))
    }

    /// Creates a standalone observer. `root` is a work directory or one of its ancestors.
    pub fn standalone(root: PathBuf, hostname: String) -> Self {
        Self::at(TaskRoot::Below(root), hostname, None)
    }

    fn at(root: TaskRoot, hostname: String, session: Option<SessionStatus>) -> Self {
        Self {
            inner: Arc::new(Inner {
                root,
                hostname,
                session,
                meter: Meter::default(),
            }),
            access: Arc::default(),
        }
    }

    /// Authorizes requests with `access`. By default, all requests are allowed.
    #[must_use]
    pub fn with_access(self, access: Arc<Access>) -> Self {
        Self { access, ..self }
    }
}

impl Handler for Observer {
    async fn handle(&self, request: Request) -> HandlerOutcome {
        let (inner, mut final_token) = (Arc::clone(&self.inner), None);
        let rejection =
            authorize::rejection(&self.access, &inner, &request, &mut final_token).await;
        let mut response = match rejection {
            Some(rejection) => rejection,
            // Reading files blocks, so use the blocking pool.
            None => rt::unblock(move || route::respond(&inner, &request)).await,
        };
        if let Some(token) = final_token {
            response = response.with("www-authenticate", token);
        }
        add_security_headers(response).into()
    }

    fn is_probe(&self, path: &str) -> bool {
        path.trim_end_matches('/') == "/health"
    }
}

/// Adds headers that prevent a browser from executing content written by a task.
fn add_security_headers(response: Response) -> Response {
    response
        .with(
            "content-security-policy",
            "default-src 'self'; frame-ancestors 'self'",
        )
        .with("x-content-type-options", "nosniff")
        .with("cache-control", "no-store")
}

/// Serves the observer until `shutdown`.
pub async fn serve(listeners: impl Into<Listeners>, observer: Observer, shutdown: Shutdown) {
    let limits = Limits {
        connections_max: 256,
        body_bytes_max: 64 * 1024,
        bodies_bytes_max: 4 << 20,
        drain_timeout: timeouts::OBSERVER_DRAIN,
        ..Limits::default()
    };
    let following = Arc::clone(&observer.access).follow(shutdown.clone());
    rt::spawn("security file", following).detach();
    if let Err(error) = serve_http(listeners, Arc::new(observer), limits, shutdown).await {
        log::error!("the observer's HTTP server failed: {error}");
    }
}

#[cfg(test)]
mod tests;
