//! Scheduler calls: retries, timeouts and error reporting.
//!
//! Read-only calls are always retried. Mutating calls carry a request ID. A scheduler that deduplicates these IDs
//! applies each change once and indicates so in its responses; such calls are retried too. With any other scheduler,
//! they are retried only if they were definitely not received.

use crate::context::Context;
use crate::exit::{CommandError, Exit, Outcome};
use crate::timeouts;
use aurora_base::rng::Rng;
use aurora_base::secret::hide;
use aurora_thrift::api::{Response, ResponseCode, ResponseResult};
use aurora_thrift::service::{NoArguments, Request, Scope};
use indicatif::ProgressBar;
use std::cell::Cell;
use std::fs::File;
use std::io;
use std::time::Duration;
use thiserror::Error;

const FILES_UPLOAD: &str = "the upload of Files";

/// Error returned when a call gets no response.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TransportError {
    /// No connection was established, so the call was not executed.
    #[error("{0}")]
    NotSent(String),
    /// The host name does not exist, so the call was not executed.
    #[error("{0}")]
    UnknownHost(String),
    /// A scheduler responded without executing the call: there is no leader, or it is overloaded.
    #[error("{0}")]
    Unavailable(String),
    /// The call may have been executed.
    #[error("{0}")]
    Broken(String),
    /// The scheduler is older than this client and does not have the method.
    #[error("unknown method")]
    UnknownMethod,
    /// Authentication or authorization failed.
    #[error("{0}")]
    Denied(String),
    /// The response is not from a scheduler, or a retry would fail in the same way.
    #[error("{0}")]
    Refused(String),
    /// The server has no such route.
    #[error("{0}")]
    NotFound(String),
    /// The server's certificate could not be verified.
    #[error("{0}")]
    Certificate(String),
    /// ssh could not connect to any host of an `ssh://` address.
    #[error("{0}")]
    Ssh(String),
}

impl TransportError {
    /// Returns whether a retry, even at another scheduler, would fail in the same way.
    pub(crate) fn is_permanent(&self) -> bool {
        matches!(
            self,
            Self::Denied(_)
                | Self::Refused(_)
                | Self::NotFound(_)
                | Self::Certificate(_)
                | Self::Ssh(_)
        )
    }
}

/// A scheduler's reply.
#[derive(Clone, Debug)]
pub struct Reply {
    /// The decoded response.
    pub response: Response,
    /// Whether the scheduler deduplicates request IDs.
    pub keeps_ids: bool,
    /// Whether the scheduler's log is initialized; `None` from upstream's schedulers.
    pub is_initialized: Option<bool>,
}

/// A scheduler's response to a query for a bundle.
#[derive(Clone, Copy, Debug)]
pub struct BundleStatus {
    /// Whether the bundle is durably stored.
    pub is_stored: bool,
    /// The size limit of a bundle, in bytes.
    pub limit: Option<u64>,
}

/// A request body that is streamed from a file.
pub struct Upload<'a> {
    /// The file that contains the body. Each attempt reads from `offset`.
    pub file: &'a File,
    /// The position of the body in the file.
    pub offset: u64,
    /// Size in bytes.
    pub size: u64,
    /// Counts the bytes sent.
    pub progress: ProgressBar,
}

/// A response body that is streamed into a file.
pub struct Download<'a> {
    /// The destination, which each attempt overwrites.
    pub file: &'a File,
    /// Counts the bytes received.
    pub progress: ProgressBar,
    /// Set if the file cannot be written, which aborts the download without a retry.
    pub write_error: Cell<Option<io::Error>>,
}

/// Sends individual requests to a scheduler.
pub trait Transport {
    /// Sends `request` once.
    ///
    /// # Errors
    ///
    /// Fails if no response is received.
    fn exchange(&mut self, request: &Request, id: Option<&str>) -> Result<Reply, TransportError>;

    /// Sends a task call once and returns the response; see [`aurora_protocol::task_calls`] for the encoding.
    ///
    /// # Errors
    ///
    /// Fails if no response is received.
    fn call_tasks(&mut self, _call: &[u8]) -> Result<Vec<u8>, TransportError> {
        let reason = "task calls are not supported".to_owned();
        Err(TransportError::Refused(reason))
    }

    /// Overrides the default response timeout.
    fn set_response_timeout(&mut self, _timeout: Duration) {}

    /// Returns the URL of the last request, after redirects.
    fn last_url(&self) -> Option<&str> {
        None
    }

    /// Returns whether one of the schedulers is the one that the package has installed on this host.
    fn has_packaged_scheduler(&self) -> bool {
        false
    }

    /// Sends a GET request once. `path` has no leading slash.
    ///
    /// # Errors
    ///
    /// Fails if no response is received.
    fn read_page(&mut self, _path: &str) -> Result<Vec<u8>, TransportError> {
        Err(TransportError::Refused(
            "GET requests are not supported".to_owned(),
        ))
    }

    /// Queries the bundle at `path` once.
    ///
    /// # Errors
    ///
    /// Fails if no response is received.
    fn bundle_status(&mut self, _path: &str) -> Result<BundleStatus, TransportError> {
        Err(TransportError::Refused(
            "file storage is not supported".to_owned(),
        ))
    }

    /// Downloads a backup once. Returns the number of bundles missing from it.
    ///
    /// # Errors
    ///
    /// Fails if the response is missing or incomplete.
    fn download_backup(&mut self, _download: &Download<'_>) -> Result<u64, TransportError> {
        Err(TransportError::Refused(
            "backups are not supported".to_owned(),
        ))
    }

    /// Uploads a bundle or a backup to `path` once.
    ///
    /// # Errors
    ///
    /// Fails if the upload was not stored.
    fn put_bundle(&mut self, _path: &str, _upload: &Upload<'_>) -> Result<(), TransportError> {
        Err(TransportError::Refused(
            "file storage is not supported".to_owned(),
        ))
    }
}

/// Whether to retry a call after the connection was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// Always retry: the call is read-only or idempotent.
    Always,
    /// Retry only if the scheduler deduplicates request IDs.
    ById,
}

/// An error that is worth retrying.
struct TransientError {
    description: String,
    /// Description of what the client does next.
    action: &'static str,
    /// Retry timeout, measured from the first attempt.
    limit: Duration,
}

/// A scheduler client with retries.
pub(crate) struct Scheduler {
    transport: Box<dyn Transport>,
    uri: String,
    rng: Rng,
    keeps_ids: bool,
    /// Whether the scheduler has ever responded.
    has_responded: bool,
    retries: bool,
}

impl Scheduler {
    /// Wraps a transport. `uri` appears in messages.
    pub(crate) fn new(transport: Box<dyn Transport>, uri: String, rng: Rng) -> Self {
        Self {
            transport,
            uri: hide(&uri).into_owned(),
            rng,
            keeps_ids: false,
            has_responded: false,
            retries: true,
        }
    }

    /// Limits every further call to one attempt with this timeout.
    pub(crate) fn without_retries(mut self, timeout: Duration) -> Self {
        self.transport.set_response_timeout(timeout);
        self.retries = false;
        self
    }

    /// Sends a call, retries it as `repeat` allows, and returns the response regardless of its code.
    ///
    /// # Errors
    ///
    /// Fails if there is no response: status 7 (connection lost), 9 (timeout), 20 (not a scheduler) or 30 (denied).
    pub(crate) fn call(
        &mut self,
        ctx: &mut Context<'_>,
        request: &Request,
        repeat: Retry,
    ) -> Outcome<Response> {
        let id = (request.scope() != Scope::Open).then(|| self.rng.uuid());
        self.with_retries(ctx, request.name(), |scheduler| {
            match scheduler.transport.exchange(request, id.as_deref()) {
                Ok(reply) => {
                    scheduler.keeps_ids |= reply.keeps_ids;
                    scheduler.has_responded = true;
                    if reply.response.response_code != Some(ResponseCode::ErrorTransient) {
                        return Ok(Ok(reply.response));
                    }
                    scheduler.not_ready(&reply).map(Err)
                }
                Err(error) => scheduler.classify(request.name(), repeat, error).map(Err),
            }
        })
    }

    /// Sends a read-only call without retries.
    pub(crate) fn call_once(
        &mut self,
        request: &Request,
        timeout: Duration,
    ) -> Result<Response, TransportError> {
        self.transport.set_response_timeout(timeout);
        Ok(self.transport.exchange(request, None)?.response)
    }

    /// Sends a task call, retrying until there is a response. Task calls are idempotent.
    ///
    /// # Errors
    ///
    /// See [`Scheduler::call`].
    pub(crate) fn call_tasks(&mut self, ctx: &mut Context<'_>, call: &[u8]) -> Outcome<Vec<u8>> {
        const METHOD: &str = "a task call";
        self.with_retries(ctx, METHOD, |scheduler| {
            match scheduler.transport.call_tasks(call) {
                Ok(response) => {
                    scheduler.has_responded = true;
                    Ok(Ok(response))
                }
                Err(error) => scheduler.classify(METHOD, Retry::Always, error).map(Err),
            }
        })
    }

    /// Sends a GET request, with retries.
    ///
    /// # Errors
    ///
    /// See [`Scheduler::call`].
    pub(crate) fn read_page(&mut self, ctx: &mut Context<'_>, path: &str) -> Outcome<Vec<u8>> {
        self.with_retries(ctx, path, |scheduler| {
            match scheduler.transport.read_page(path) {
                Ok(page) => Ok(Ok(page)),
                Err(error) => scheduler.classify(path, Retry::Always, error).map(Err),
            }
        })
    }

    /// Sends a GET request without retries.
    pub(crate) fn read_page_once(&mut self, path: &str) -> Result<Vec<u8>, TransportError> {
        self.transport.read_page(path)
    }

    /// Like [`Scheduler::read_page`], for a page that upstream's scheduler lacks.
    pub(crate) fn read_optional_page(
        &mut self,
        ctx: &mut Context<'_>,
        path: &str,
    ) -> Outcome<Option<Vec<u8>>> {
        self.with_retries(ctx, path, |scheduler| {
            match scheduler.transport.read_page(path) {
                Ok(page) => Ok(Ok(Some(page))),
                Err(TransportError::NotFound(_)) => Ok(Ok(None)),
                Err(error) => scheduler.classify(path, Retry::Always, error).map(Err),
            }
        })
    }

    /// Returns the bundle size limit, if the scheduler reports it on the first attempt.
    pub(crate) fn bundle_limit(&mut self, path: &str) -> Option<u64> {
        self.transport.bundle_status(path).ok()?.limit
    }

    /// Queries the bundle at `path`.
    pub(crate) fn bundle_status(
        &mut self,
        ctx: &mut Context<'_>,
        path: &str,
    ) -> Outcome<BundleStatus> {
        self.transfer(ctx, FILES_UPLOAD, |transport| transport.bundle_status(path))
    }

    /// Uploads a bundle to `path`.
    pub(crate) fn put_bundle(
        &mut self,
        ctx: &mut Context<'_>,
        path: &str,
        upload: &Upload<'_>,
    ) -> Outcome<()> {
        self.transfer(ctx, FILES_UPLOAD, |transport| {
            transport.put_bundle(path, upload)
        })
    }

    /// Downloads a backup. Returns the number of bundles missing from it.
    pub(crate) fn download_backup(
        &mut self,
        ctx: &mut Context<'_>,
        download: &Download<'_>,
    ) -> Outcome<u64> {
        self.transfer(ctx, "the download of a backup", |transport| {
            transport.download_backup(download)
        })
    }

    /// Uploads a backup, which can then be staged under `name`.
    pub(crate) fn upload_backup(
        &mut self,
        ctx: &mut Context<'_>,
        name: &str,
        upload: &Upload<'_>,
    ) -> Outcome<()> {
        self.transfer(ctx, "the upload of a backup", |transport| {
            transport.put_bundle(&format!("backup/{name}"), upload)
        })
    }

    /// Runs a step of an upload or a download, all of which are safe to retry.
    fn transfer<T>(
        &mut self,
        ctx: &mut Context<'_>,
        method: &str,
        step: impl Fn(&mut dyn Transport) -> Result<T, TransportError>,
    ) -> Outcome<T> {
        self.with_retries(ctx, method, |scheduler| {
            match step(&mut *scheduler.transport) {
                Ok(result) => Ok(Ok(result)),
                Err(TransportError::Refused(reason) | TransportError::NotFound(reason)) => {
                    let message = format!(
                        "The scheduler at {} rejected {method}: {reason}",
                        scheduler.uri
                    );
                    Err(CommandError::api(message))
                }
                Err(error) => {
                    // Retries help during an election, but not if the log was never initialized. Only an API call shows
                    // which of the two makes the scheduler unavailable.
                    let probe = Request::GetRoleSummary(Box::new(NoArguments));
                    if matches!(error, TransportError::Unavailable(_))
                        && let Ok(reply) = scheduler.transport.exchange(&probe, None)
                        && reply.response.response_code == Some(ResponseCode::ErrorTransient)
                    {
                        scheduler.not_ready(&reply)?;
                    }
                    scheduler.classify(method, Retry::Always, error).map(Err)
                }
            }
        })
    }

    /// See [`Transport::last_url`].
    pub(crate) fn last_url(&self) -> Option<&str> {
        self.transport.last_url()
    }

    /// Retries `attempt` until it succeeds, fails permanently or times out.
    fn with_retries<T>(
        &mut self,
        ctx: &mut Context<'_>,
        method: &str,
        mut attempt: impl FnMut(&mut Self) -> Outcome<Result<T, TransientError>>,
    ) -> Outcome<T> {
        let start = ctx.time().now();
        let mut attempts = 0;
        let mut last = String::new();
        loop {
            ctx.debug(&format!("calling {method} at {}", self.uri));
            let transient = match attempt(self)? {
                Ok(response) => return Ok(response),
                Err(transient) => transient,
            };
            let TransientError {
                description,
                action,
                limit,
            } = transient;
            if !self.retries {
                return Err(CommandError::new(Exit::Timeout, description));
            }
            let minutes = limit.as_secs() / 60;
            let waited = ctx.time().now().since(start);
            if waited >= limit {
                let message = format!("{description}; timed out after {minutes} minutes");
                return Err(CommandError::new(Exit::Timeout, message));
            }
            if description == last || ctx.expects_restart && waited < timeouts::EXPECTED_RESTART {
                ctx.debug(&description);
            } else {
                ctx.warn(&format!(
                    "{description}; {action}, for up to {minutes} minutes"
                ));
                last = description;
            }
            let delays = timeouts::CALL_RETRY_DELAYS;
            ctx.time().sleep(delays[attempts.min(delays.len() - 1)]);
            attempts += 1;
        }
    }

    /// Handles a scheduler that defers a call. It may be starting, or only waiting for an agent.
    fn not_ready(&self, reply: &Reply) -> Outcome<TransientError> {
        let (uri, detail) = (&self.uri, details(&reply.response));
        if reply.is_initialized == Some(false) {
            // Only an operator can fix this.
            let message = format!("The scheduler at {uri} cannot serve requests: {detail}");
            return Err(CommandError::api(message));
        }
        Ok(TransientError {
            description: format!("The scheduler at {uri} deferred the request: {detail}"),
            action: "retrying",
            limit: timeouts::CALL_RETRY,
        })
    }

    /// Classifies a failed call as transient or permanent, and builds its error message.
    fn classify(
        &mut self,
        method: &str,
        repeat: Retry,
        error: TransportError,
    ) -> Outcome<TransientError> {
        let uri = &self.uri;
        match error {
            TransportError::UnknownHost(reason) if !uri.contains(',') => {
                Err(CommandError::network(format!(
                    "Unknown host in {uri} ({reason}); correct scheduler_uri in clusters.json"
                )))
            }
            TransportError::NotSent(reason) | TransportError::UnknownHost(reason) => {
                Ok(self.not_reached(&reason))
            }
            TransportError::Unavailable(reason) => {
                self.has_responded = true;
                Ok(TransientError {
                    description: format!("The scheduler at {uri} is unavailable: {reason}"),
                    action: "waiting for an election or for capacity",
                    limit: timeouts::CALL_RETRY,
                })
            }
            TransportError::Broken(reason)
                if repeat == Retry::Always || (repeat == Retry::ById && self.keeps_ids) =>
            {
                Ok(TransientError {
                    description: format!("Lost the connection to the scheduler at {uri}: {reason}"),
                    action: "retrying",
                    limit: timeouts::CALL_RETRY,
                })
            }
            TransportError::Broken(reason) => Err(CommandError::network(format!(
                "Lost the connection to the scheduler at {uri} during {method}: {reason}"
            ))),
            TransportError::Denied(reason) => Err(CommandError::new(
                Exit::Auth,
                format!("The scheduler at {uri} rejected {method}: {reason}"),
            )),
            TransportError::UnknownMethod => Err(CommandError {
                lacks_method: true,
                ..CommandError::unknown(format!(
                    "The scheduler at {uri} is too old for this command: it has no method {method}. \
                     Upgrade it to the version of this client."
                ))
            }),
            TransportError::Ssh(reason) => Err(CommandError::network(format!(
                "Cannot reach the scheduler: {reason}"
            ))),
            TransportError::Certificate(reason) => Err(CommandError::unknown(format!(
                "No scheduler found at {uri}: {reason}"
            ))),
            TransportError::Refused(reason) | TransportError::NotFound(reason) => {
                let hint = "check scheduler_uri in clusters.json";
                let message = format!("No scheduler found at {uri}: {reason}; {hint}");
                Err(CommandError::unknown(message))
            }
        }
    }

    /// Handles a call that reached no scheduler.
    fn not_reached(&self, reason: &str) -> TransientError {
        let description = format!("Cannot reach the scheduler at {}: {reason}", self.uri);
        if self.has_responded {
            TransientError {
                description,
                action: "waiting for it to become available",
                limit: timeouts::CALL_RETRY,
            }
        } else if self.transport.has_packaged_scheduler() {
            TransientError {
                description,
                action: "this host's scheduler is restarting, as during an upgrade, or it is stopped. \
                       If this lasts, run 'sudo aurora doctor'. Waiting for it",
                limit: timeouts::FIRST_CONTACT,
            }
        } else {
            TransientError {
                description,
                action: "check that it is running and that scheduler_uri in clusters.json is correct. \
                       On a new server, install the package aurora: aurora-tools starts no scheduler. \
                       Retrying in case it is restarting",
                limit: timeouts::FIRST_CONTACT,
            }
        }
    }
}

/// Joins the messages of a response. Their further lines are indented, because they may quote a job.
pub(crate) fn details(response: &Response) -> String {
    // A rejection is followed by its remedy.
    let separator = match response.response_code {
        Some(ResponseCode::InvalidRequest) => "\n\t",
        _ => ", ",
    };
    let messages = response.details.iter().map(|it| it.message.as_deref());
    let messages: Vec<_> = messages
        .map(|it| it.unwrap_or("Unknown error").replace('\n', "\n\t"))
        .collect();
    messages.join(separator)
}

/// Returns the result of an OK response and logs its messages.
///
/// # Errors
///
/// Any other response fails with [`Exit::Api`] and a message under `heading`.
pub(crate) fn expect_ok(
    ctx: &mut Context<'_>,
    response: Response,
    heading: &str,
) -> Outcome<Option<ResponseResult>> {
    let detail = details(&response);
    match response.response_code {
        Some(ResponseCode::Ok) => {
            if !detail.is_empty() {
                ctx.info(&format!("Response from scheduler: OK (message: {detail})"));
            }
            Ok(response.result)
        }
        code => {
            let detail = if detail.is_empty() {
                "Unknown error"
            } else {
                &detail
            };
            let mut reason = detail.to_owned();
            if code == Some(ResponseCode::JobUpdatingError) {
                reason.push_str(
                    "\nThe job is being updated.\nWait for the update to finish, or abort it with \"aurora update \
                     abort\".",
                );
            }
            Err(CommandError {
                exit: Exit::Api,
                message: format!("{heading}\n\t{reason}"),
                rejection: Some(reason),
                is_denied: code == Some(ResponseCode::AuthFailed),
                lacks_method: false,
            })
        }
    }
}

/// The default heading of error messages.
pub(crate) const COMMAND_FAILURE: &str = "Command failure:";
