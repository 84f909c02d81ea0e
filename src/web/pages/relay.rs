//! `/agents/HOST/ROUTE/TASK/PATH`: the observer pages of one task, relayed over the agent's call link.
//!
//! This origin can change jobs, and agents and tasks are less trusted than the scheduler. Every status code and header
//! is therefore chosen here, and no task content is served with a type that a browser executes.

use super::RelayedPage;
use crate::timeouts;
use aurora_access::Requirement;
use aurora_middleware::response::{plain, redirect, uncached, with_body};
use aurora_middleware::state::{App, HttpState, Shared};
use aurora_middleware::stream::StreamedBody;
use aurora_middleware::{access, path, tasks};
use aurora_model::{AgentId, InstanceId, JobKey, ObserverPort, ReadPolicy, TaskId};
use aurora_protocol::observer::{FileChunk, ObserverCall, ObserverReply, ObserverRequest};
use aurora_protocol::task_calls::{TaskCall, TaskResponse};
use futures_lite::{StreamExt, stream};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use thiserror::Error;
use tide::{Request, Response};

/// Why a relayed request failed. The text is shown to the user.
#[derive(Debug, Error)]
pub(crate) enum RelayError {
    #[error("The task is unknown to the scheduler, and the host has no connected agent.")]
    UnknownTask,
    #[error("The task has no sandbox on its host: it was removed, or has not been created yet.")]
    NoSandbox,
    #[error("The task has no such process or file. Links that leave the sandbox are not followed.")]
    NotFound,
    #[error("Invalid request: {0}.")]
    Invalid(String),
    #[error("Cannot read the sandbox: {0}. Check the aurora-agent service on the host.")]
    Unreachable(String),
    #[error("The task's agent cannot serve this page: {0}.")]
    Refused(String),
    #[error("The task's agent sent an unexpected reply.")]
    Unexpected,
}

impl RelayError {
    /// Returns the status code and the heading of the error page.
    pub(crate) fn summary(&self) -> (u16, &'static str) {
        match self {
            Self::UnknownTask | Self::NotFound => (404, "Not found"),
            Self::NoSandbox => (404, "No sandbox"),
            Self::Invalid(_) => (400, "Invalid request"),
            Self::Unreachable(_) => (503, "Agent unreachable"),
            Self::Refused(_) | Self::Unexpected => (502, "Page unavailable"),
        }
    }
}

/// The observer of one task.
struct Observer {
    caller: aurora_access::Caller,
    app: Shared,
    agent: AgentId,
    task: String,
}

pub async fn serve(request: Request<Shared>) -> tide::Result {
    let route = path::parameter(&request, "route")?;
    let mut page = RelayedPage {
        host: path::parameter(&request, "host")?,
        task: path::parameter(&request, "task")?,
        instance: None,
    };
    let result = match locate(&request, &page).await {
        Ok((observer, job, instance)) => {
            if let Err(rejected) = authorize(&request, &observer.agent, &job).await {
                return Ok(rejected);
            }
            page.instance = Some((job, instance));
            respond(&request, observer, &route, &page).await
        }
        Err(error) => Err(error),
    };
    Ok(match result {
        Ok(response) => response,
        // A script polls this route and only needs the status.
        Err(error) if route == "follow" => plain(error.summary().0, format!("{error}\n")),
        Err(error) => page.render(&request, Err(error)).await,
    })
}

/// A host whose observer is turned off keeps its sandboxes private, even if reads are public.
pub(crate) fn output_policy(config: &HttpState, agent: &AgentId) -> ReadPolicy {
    let view = config.source.view();
    let mut agents = view.agents.iter().filter(|it| it.agent == *agent);
    let is_off = agents.any(|it| it.profile.observer == ObserverPort::Disabled);
    if is_off && !config.access.is_open() {
        ReadPolicy::Private
    } else {
        ReadPolicy::Public
    }
}

async fn authorize(
    request: &Request<Shared>,
    agent: &AgentId,
    job: &JobKey,
) -> Result<(), Response> {
    let config = &request.state().config;
    let policy = output_policy(config, agent);
    let job = config.source.tables().owning_job(job).clone();
    let (caller, need) = (access::caller(request), Requirement::Output(&job));
    let allowed = config.access.allow_under(policy, &caller, need).await;
    allowed.map_err(|rejection| access::rejection_response(&config.access, &rejection))
}

/// Finds the task's agent and job. A sandbox can outlive the task's history, so the host's agent is the fallback.
async fn locate(
    request: &Request<Shared>,
    page: &RelayedPage,
) -> Result<(Observer, JobKey, InstanceId), RelayError> {
    let app = request.state();
    let observer = |agent| Observer {
        caller: access::caller(request),
        app: Arc::clone(app),
        agent,
        task: page.task.clone(),
    };
    let known = app
        .config
        .source
        .tables()
        .task(&TaskId::new(&page.task))
        .cloned();
    if let Some(task) = known {
        let agent = task.agent.clone().ok_or(RelayError::NoSandbox)?;
        return Ok((observer(agent), task.job().clone(), task.instance));
    }
    let observer = observer(connected_agent(app, &page.host).ok_or(RelayError::UnknownTask)?);
    let ObserverReply::Identity {
        role,
        environment,
        name,
        instance,
    } = observer.call(ObserverRequest::Identify).await?
    else {
        return Err(RelayError::Unexpected);
    };
    let job = JobKey::new(&role, &environment, &name).map_err(|_| RelayError::Unexpected)?;
    Ok((observer, job, instance))
}

fn connected_agent(app: &App, host: &str) -> Option<AgentId> {
    let view = app.config.source.view();
    let found = view
        .agents
        .iter()
        .find(|it| it.connected && it.host == host);
    found.map(|it| it.agent.clone())
}

async fn respond(
    request: &Request<Shared>,
    observer: Observer,
    route: &str,
    page: &RelayedPage,
) -> Result<Response, RelayError> {
    let path = request.param("path").unwrap_or_default();
    if route == "download" {
        let path = aurora_base::percent::decode(path).ok_or(RelayError::NotFound)?;
        return observer.download(path).await;
    }
    let get = ObserverRequest::Get {
        route: route.to_owned(),
        path: path.to_owned(),
        query: request.url().query().unwrap_or_default().to_owned(),
    };
    match observer.call(get).await? {
        ObserverReply::Page(content) => Ok(page.render(request, Ok(content)).await),
        ObserverReply::Json(text) => Ok(inert(with_body(200, "application/json", text))),
        ObserverReply::Redirect(path) if is_encoded_path(&path) => {
            let root = crate::observer_root(&page.host);
            Ok(redirect(302, &format!("{root}{path}")))
        }
        _ => Err(RelayError::Unexpected),
    }
}

fn is_encoded_path(path: &str) -> bool {
    let is_valid = |c: char| c.is_ascii_alphanumeric() || "/%-._~".contains(c);
    path.starts_with('/') && path.chars().all(is_valid)
}

/// Denies scripts and this origin to a response, even if a browser ignores its content type.
fn inert(mut response: Response) -> Response {
    response.insert_header("content-security-policy", "default-src 'none'; sandbox");
    uncached(response)
}

impl Observer {
    async fn call(&self, request: ObserverRequest) -> Result<ObserverReply, RelayError> {
        let task = self.task.clone();
        let call = TaskCall::Observe(ObserverCall { task, request });
        let agent = self.agent.clone();
        match tasks::call_agent(
            &self.app,
            agent,
            &call,
            timeouts::RELAY_RESPONSE,
            &self.caller,
        )
        .await
        {
            TaskResponse::Observed(ObserverReply::NoSandbox) => Err(RelayError::NoSandbox),
            TaskResponse::Observed(ObserverReply::NotFound) => Err(RelayError::NotFound),
            TaskResponse::Observed(ObserverReply::Invalid(reason)) => {
                Err(RelayError::Invalid(reason))
            }
            TaskResponse::Observed(reply) => Ok(reply),
            TaskResponse::Unreachable(reason) => Err(RelayError::Unreachable(reason)),
            TaskResponse::Rejected(reason) => Err(RelayError::Refused(reason)),
            _ => Err(RelayError::Unexpected),
        }
    }

    async fn read(
        &self,
        path: &str,
        inode: Option<u64>,
        offset: u64,
    ) -> Result<FileChunk, RelayError> {
        let path = path.to_owned();
        match self
            .call(ObserverRequest::Read {
                path,
                inode,
                offset,
            })
            .await?
        {
            ObserverReply::Chunk(chunk) => Ok(chunk),
            _ => Err(RelayError::Unexpected),
        }
    }

    /// Sends a file up to its current size, one chunk at a time.
    async fn download(self, path: String) -> Result<Response, RelayError> {
        let FileChunk { inode, size, bytes } = self.read(&path, None, 0).await?;
        let mut response = Response::new(200);
        let name = path.rsplit('/').next().unwrap_or_default();
        response.insert_header("content-disposition", aurora_assets::attachment(name));
        let offset = bytes.len() as u64;
        if offset >= size {
            response.set_body(bytes);
        } else {
            let rest = stream::try_unfold(
                (self, path, offset),
                move |(this, path, offset)| async move {
                    if offset >= size {
                        return Ok(None);
                    }
                    let chunk = this.next_chunk(&path, inode, offset..size).await?;
                    let next = offset + chunk.len() as u64;
                    Ok(Some((chunk, (this, path, next))))
                },
            );
            response.insert_ext(StreamedBody::new(stream::once(Ok(bytes)).chain(rest)));
        }
        response.insert_header("content-type", "application/octet-stream");
        Ok(inert(response))
    }

    async fn next_chunk(&self, path: &str, inode: u64, rest: Range<u64>) -> io::Result<Vec<u8>> {
        let chunk = self.read(path, Some(inode), rest.start).await;
        let mut bytes = chunk.map_err(io::Error::other)?.bytes;
        if bytes.is_empty() {
            // The file was truncated.
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        bytes.truncate(usize::try_from(rest.end - rest.start).unwrap_or(usize::MAX));
        Ok(bytes)
    }
}
