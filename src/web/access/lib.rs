//! Authentication, authorization and auditing for every route, page and API method.
//!
//! [`Access::identify`] authenticates the [`Caller`] of a request. A [`Requirement`] is the permission that the request
//! needs, and [`Access::allow`] checks the caller against it. No other code makes access decisions. [`AuditLog`]
//! records the requested changes.
//!
//! This crate must not depend on Thrift, routes or the cluster state.
#![forbid(unsafe_code)]

mod audit;
mod auth_cache;
mod authenticate;
mod caller;
mod catalog;
mod file;
#[cfg(any(test, feature = "testing"))]
pub mod fixture;
mod forwarded;
mod ini;
mod local_users;
mod password;
mod permission;
mod program;
mod reads;
mod security_file;
#[cfg(test)]
mod tests;
mod timeouts;

pub use audit::{AuditError, AuditLog, AuditTarget, Entry};
pub use caller::{Caller, Claim};
pub use file::{FileDefect, check_security_file};
pub use forwarded::{Forwarded, Identity};
pub use password::hash_password;

use aurora_base::stats;
use aurora_model::{JobKey, ReadPolicy};
use aurora_net::gssapi::{self, Acceptor, ServerKey};
use aurora_net::http1::Response;
use aurora_net::rt::{self, Shutdown};
use auth_cache::{CredentialCache, RateLimiter};
use file::FileRealm;
use futures_lite::FutureExt;
use local_users::LocalUsers;
use program::ProgramRealm;
use smol::lock::Semaphore;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use thiserror::Error;

/// Why access control could not be set up.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error(transparent)]
    File(#[from] aurora_base::config_file::LoadError),
    #[error("security realm {}: {}", .0.display(), .1)]
    Program(PathBuf, std::io::Error),
    #[error("failed to open the audit log: {0}")]
    Audit(AuditError),
    #[error(transparent)]
    Kerberos(#[from] gssapi::KerberosError),
}

/// Maximum number of concurrent password checks. Each hash uses one CPU and up to a gigabyte of memory.
const CONCURRENT_CHECKS_MAX: usize = 2;

/// Upstream's metric for requests that lack the required permission.
const FAILURES: &str = "shiro_authorization_failures";

/// Upstream's metric for mutations that do not specify their job.
pub const BAD_REQUESTS: &str = "shiro_bad_requests";

/// The permission that a request requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requirement<'a> {
    /// No permission. Used for health checks.
    Nothing,
    /// Read metrics, endpoints, and the states of jobs and hosts.
    Read,
    /// Read the daemon's flags, threads and other internals. Requires authentication unless reads are public.
    Internals,
    /// Read a job's configuration and event messages. Unless reads are public, requires the permission to deploy the
    /// job or to read its output.
    Config(&'a JobKey),
    /// Read a job's output and sandboxes. Unless they are public, requires the permission
    /// `thrift.AuroraSchedulerManager:taskOutput:ROLE:ENVIRONMENT:NAME`.
    Output(&'a JobKey),
    /// Change a job. Requires the permission `thrift.AuroraSchedulerManager:METHOD:ROLE:ENVIRONMENT:NAME`.
    Job {
        /// The API method, or the task operation `taskExec` or `taskCopy`.
        method: &'static str,
        job: &'a JobKey,
    },
    /// Manage data shared by all jobs of a role and environment. Requires the permission
    /// `thrift.AuroraSchedulerManager:METHOD:ROLE:ENVIRONMENT:*`; a permission for individual jobs is not sufficient.
    Environment {
        /// The API method.
        method: &'static str,
        role: &'a str,
        environment: &'a str,
    },
    /// Administer the cluster. Requires the permission `thrift.AuroraAdmin:METHOD`.
    Admin {
        /// The API method.
        method: &'static str,
    },
}

impl Requirement<'_> {
    fn is_read(self) -> bool {
        matches!(
            self,
            Self::Read | Self::Internals | Self::Config(_) | Self::Output(_)
        )
    }
}

/// The reason why access was denied.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum AccessError {
    /// The credentials are missing or invalid.
    #[error("authentication failed: credentials are missing or invalid")]
    Unauthenticated,
    /// The user lacks a permission. The message names both.
    #[error("{0}")]
    Forbidden(String),
    /// The credentials do not use the expected scheme.
    #[error("{0}")]
    Malformed(gssapi::NegotiateError),
    /// The client has made too many failed authentication attempts.
    #[error("too many failed authentication attempts; retry in {} seconds", .0.as_secs().max(1))]
    Throttled(Duration),
    /// A realm program failed, and no other realm accepted the request.
    #[error("the realm program is unavailable, so access cannot be checked; see the server's log")]
    Unavailable,
}

impl AccessError {
    /// Returns the corresponding HTTP status.
    pub const fn status(&self) -> u16 {
        match self {
            Self::Unauthenticated => 401,
            Self::Forbidden(_) => 403,
            Self::Malformed(_) => 400,
            Self::Throttled(_) => 429,
            Self::Unavailable => 503,
        }
    }

    /// Returns the result code for the audit log.
    pub const fn code(&self) -> &'static str {
        match self {
            Self::Unauthenticated | Self::Malformed(_) => "LOGIN_REQUIRED",
            Self::Forbidden(_) => "AUTH_FAILED",
            Self::Throttled(_) => "THROTTLED",
            Self::Unavailable => "REALM_UNAVAILABLE",
        }
    }
}

/// The authentication mechanism.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mechanism {
    /// No authentication: every request is allowed.
    #[default]
    Open,
    /// Only local users can make changes: each to the role with their own name, and root to all roles.
    Local,
    /// HTTP Basic authentication with a user name and password.
    Basic,
    /// SPNEGO authentication with a Kerberos ticket.
    Negotiate,
}

/// A source of users or permissions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RealmSource {
    /// A security file.
    File(PathBuf),
    /// An external program.
    Program(PathBuf),
}

#[derive(Debug)]
enum Realm {
    File(Arc<FileRealm>),
    Program(ProgramRealm),
}

/// The settings of [`Access`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessOptions {
    /// The authentication mechanism.
    pub mechanism: Mechanism,
    /// The sources of users and permissions. It is sufficient for any one of them to authenticate a user or grant a
    /// permission.
    pub realms: Vec<RealmSource>,
    /// Whether users of the local socket control the role of their own name with every mechanism.
    pub local_users_own_roles: bool,
    /// The key that verifies Kerberos tickets, for [`Mechanism::Negotiate`].
    pub kerberos: Option<ServerKey>,
    /// The read policy. Must be public with [`Mechanism::Open`].
    pub read_policy: ReadPolicy,
    /// Whether the operator has chosen public reads, which then include output and files despite authentication.
    pub has_public_output: bool,
    /// Destination of the audit log, in addition to memory.
    pub audit: Option<AuditTarget>,
}

impl AccessOptions {
    /// Returns the policy for the output and files of tasks.
    pub fn output_policy(&self) -> ReadPolicy {
        // COMPAT: upstream's clients read configuration without credentials, but its API has no output or files.
        let has_users = matches!(self.mechanism, Mechanism::Basic | Mechanism::Negotiate);
        if has_users && !self.has_public_output {
            self.read_policy.max(ReadPolicy::Private)
        } else {
            self.read_policy
        }
    }
}

/// The access rules and the audit log. Meant to be shared through an `Arc`.
#[derive(Debug)]
pub struct Access {
    mechanism: Mechanism,
    realms: Vec<Realm>,
    kerberos: Option<Acceptor>,
    read_policy: ReadPolicy,
    output_policy: ReadPolicy,
    local_users: LocalUsers,
    local_users_own_roles: bool,
    credential_cache: CredentialCache,
    /// The results for requests that are between [`Access::preauthenticate`] and [`Access::identify`].
    early_results: CredentialCache<Result<Caller, AccessError>>,
    rate_limiter: RateLimiter,
    checks: Arc<Semaphore>,
    pub audit: AuditLog,
}

impl Default for Access {
    fn default() -> Self {
        Self {
            mechanism: Mechanism::Open,
            realms: Vec::new(),
            kerberos: None,
            read_policy: ReadPolicy::Public,
            output_policy: ReadPolicy::Public,
            local_users: LocalUsers::default(),
            local_users_own_roles: false,
            credential_cache: CredentialCache::default(),
            early_results: CredentialCache::default(),
            rate_limiter: RateLimiter::default(),
            checks: Arc::new(Semaphore::new(CONCURRENT_CHECKS_MAX)),
            audit: AuditLog::default(),
        }
    }
}

impl Access {
    /// Opens the realms and the audit log. Blocks.
    ///
    /// # Errors
    ///
    /// A realm or the audit log cannot be opened.
    pub fn open(options: &AccessOptions) -> Result<Self, OpenError> {
        // Alerts need these metrics to exist before the first such request.
        for name in [FAILURES, BAD_REQUESTS] {
            stats::global().counter(name);
        }
        let realm = |source: &RealmSource| match source {
            RealmSource::File(path) => Ok(Realm::File(Arc::new(FileRealm::open(path)?))),
            RealmSource::Program(path) => ProgramRealm::new(path, None)
                .map(Realm::Program)
                .map_err(|error| OpenError::Program(path.clone(), error)),
        };
        let audit = match &options.audit {
            None => AuditLog::default(),
            Some(target) => AuditLog::open(target).map_err(OpenError::Audit)?,
        };
        let mut realms: Vec<Realm> = options.realms.iter().map(realm).collect::<Result<_, _>>()?;
        // Files come first, so that their users never wait for a program.
        realms.sort_by_key(|realm| matches!(realm, Realm::Program(_)));
        let kerberos = options.kerberos.as_ref().map(Acceptor::open).transpose();
        Ok(Self {
            mechanism: options.mechanism,
            kerberos: kerberos?,
            realms,
            read_policy: options.read_policy,
            output_policy: options.output_policy(),
            local_users_own_roles: options.local_users_own_roles,
            audit,
            ..Self::default()
        })
    }

    /// Reloads the security file whenever it changes, until `shutdown`.
    pub async fn follow(self: Arc<Self>, shutdown: Shutdown) {
        let files: Vec<Arc<FileRealm>> = self
            .realms
            .iter()
            .filter_map(|realm| match realm {
                Realm::File(file) => Some(Arc::clone(file)),
                Realm::Program(_) => None,
            })
            .collect();
        let following = async {
            while !files.is_empty() {
                rt::sleep(timeouts::SECURITY_FILE_POLL_INTERVAL).await;
                for file in &files {
                    let file = Arc::clone(file);
                    if rt::unblock(move || file.reload_if_changed()).await {
                        self.credential_cache.clear();
                    }
                }
            }
        };
        following.or(shutdown.wait()).await;
    }

    /// Returns what was wrong with the security file when it was last read.
    pub fn file_defect(&self) -> Option<FileDefect> {
        self.realms.iter().find_map(|realm| match realm {
            Realm::File(file) => file.defect(),
            Realm::Program(_) => None,
        })
    }

    /// Returns the `WWW-Authenticate` challenge, if the mechanism has one.
    pub fn challenge(&self) -> Option<&'static str> {
        match self.mechanism {
            Mechanism::Open | Mechanism::Local => None,
            Mechanism::Basic => Some("Basic realm=\"Apache Aurora Scheduler\""),
            Mechanism::Negotiate => Some(gssapi::SCHEME),
        }
    }

    /// Builds the response to a rejected request.
    pub fn reject(&self, rejection: &AccessError) -> Response {
        let response = Response::text(rejection.status(), format!("{rejection}\n"));
        match (rejection, self.challenge()) {
            (AccessError::Unauthenticated, Some(challenge)) => {
                response.with("www-authenticate", challenge)
            }
            (AccessError::Throttled(wait), _) => {
                response.with("retry-after", wait.as_secs().max(1).to_string())
            }
            _ => response,
        }
    }

    /// Whether access control is disabled.
    pub fn is_open(&self) -> bool {
        self.mechanism == Mechanism::Open
    }

    /// Checks that `caller` satisfies `need`.
    ///
    /// # Errors
    ///
    /// The reason for the denial.
    pub async fn allow(&self, caller: &Caller, need: Requirement<'_>) -> Result<(), AccessError> {
        self.allow_under(ReadPolicy::Public, caller, need).await
    }

    /// Like [`Access::allow`], with `policy` if that is stricter than this process's own. An observer without users
    /// of its own denies a restricted read to every caller.
    ///
    /// # Errors
    ///
    /// The reason for the denial.
    pub async fn allow_under(
        &self,
        policy: ReadPolicy,
        caller: &Caller,
        need: Requirement<'_>,
    ) -> Result<(), AccessError> {
        let policy = policy.max(match need {
            Requirement::Output(_) => self.output_policy,
            _ => self.read_policy,
        });
        match need {
            Requirement::Nothing => Ok(()),
            Requirement::Read if policy < ReadPolicy::Authenticated => Ok(()),
            _ if policy == ReadPolicy::Public && (self.is_open() || need.is_read()) => Ok(()),
            Requirement::Read | Requirement::Internals => self.require_reader(caller),
            Requirement::Config(job) => self.allow_config(caller, job).await,
            Requirement::Output(job) => self.allow_output(caller, job).await,
            Requirement::Job { method, job } => {
                let required = job_permission(method, job);
                self.permit(caller, &required, Some(job.role())).await
            }
            Requirement::Environment {
                method,
                role,
                environment,
            } => {
                let required = environment_permission(method, role, environment);
                self.permit(caller, &required, Some(role)).await
            }
            Requirement::Admin { method } => {
                let required = format!("thrift.AuroraAdmin:{method}");
                self.permit(caller, &required, None).await
            }
        }
    }

    /// Rejects unauthenticated callers, unless access control is disabled.
    ///
    /// # Errors
    ///
    /// The reason for the denial, with a remedy.
    pub fn require_authentication(&self, caller: &Caller) -> Result<(), AccessError> {
        match self.mechanism {
            Mechanism::Open => Ok(()),
            _ if caller.is_authenticated() => Ok(()),
            Mechanism::Basic | Mechanism::Negotiate => Err(AccessError::Unauthenticated),
            Mechanism::Local => Err(AccessError::Forbidden(
                "this scheduler only accepts changes from local users through its local socket. To allow remote \
                 changes, set -http_authentication_mechanism=BASIC -shiro_ini_path=FILE to \
                 enable authentication, or -protected_mode=false to disable access control, one flag per line in \
                 /etc/aurora/scheduler.d/local.flags, and restart the scheduler; security.md explains both"
                    .to_owned(),
            )),
        }
    }

    /// Whether `caller` meets [`Requirement::Environment`]. For filtering: a denial does not count as a failure.
    ///
    /// # Errors
    ///
    /// The caller is not authenticated, or a realm is unavailable.
    pub async fn permits_in(
        &self,
        caller: &Caller,
        method: &str,
        (role, environment): (&str, &str),
    ) -> Result<bool, AccessError> {
        let required = environment_permission(method, role, environment);
        Ok(self.is_open() || self.has_permission(caller, &required, Some(role)).await?)
    }

    /// Whether to offer `method` on `job` in the web UI: `caller` is permitted, or can still authenticate. A denial
    /// does not count as a failure.
    pub async fn offers(&self, caller: &Caller, method: &str, job: &JobKey) -> bool {
        if self.is_open() || !caller.is_authenticated() && self.challenge().is_some() {
            return true;
        }
        let required = job_permission(method, job);
        self.has_permission(caller, &required, Some(job.role()))
            .await
            == Ok(true)
    }

    /// Like [`Access::offers`], for an admin method.
    pub async fn offers_admin(&self, caller: &Caller, method: &str) -> bool {
        if self.is_open() || !caller.is_authenticated() && self.challenge().is_some() {
            return true;
        }
        let required = format!("thrift.AuroraAdmin:{method}");
        self.has_permission(caller, &required, None).await == Ok(true)
    }

    async fn has_permission(
        &self,
        caller: &Caller,
        required: &str,
        role: Option<&str>,
    ) -> Result<bool, AccessError> {
        self.require_authentication(caller)?;
        let is_local = self.local_users_own_roles && caller.peer().uid.is_some();
        let owns = (self.mechanism == Mechanism::Local || is_local) && role == Some(caller.name());
        if caller.is_root() || owns {
            return Ok(true);
        }
        let mut failure = Ok(false);
        for realm in &self.realms {
            let permits = match realm {
                Realm::File(file) => Ok(file.content().permits(caller.name(), required)),
                Realm::Program(program) => program.permits(caller.name(), required).await,
            };
            match permits {
                Ok(true) => return Ok(true),
                Ok(false) => {}
                Err(error) => failure = Err(error),
            }
        }
        failure
    }

    /// Requires a permission. `role` is the role of the affected job, if any.
    async fn permit(
        &self,
        caller: &Caller,
        required: &str,
        role: Option<&str>,
    ) -> Result<(), AccessError> {
        if self.has_permission(caller, required, role).await? {
            return Ok(());
        }
        Err(self.deny(caller, required, role))
    }

    fn deny(&self, caller: &Caller, required: &str, role: Option<&str>) -> AccessError {
        stats::global().counter(FAILURES).increment();
        let user = caller.name();
        // COMPAT: upstream has two wordings, and scripts match on them.
        let mut text = if role.is_some() {
            format!("Subject {user} is not permitted to {required}.")
        } else {
            format!("Subject {user} lacks permission {required}")
        };
        if self.mechanism == Mechanism::Local && role.is_none() {
            text.push_str(" (Only root can do this. Run the command with sudo.)");
        } else if self.mechanism == Mechanism::Local {
            text.push_str(" (Local users can only change jobs of the role with their own name; root can change all jobs. \
                 Use your own role, or sudo.)");
        } else if role == Some(user) && caller.peer().uid.is_some() {
            text.push_str(
                " (Authentication is enabled. Grant this permission in the security file, or restart the schedulers \
                 with -local_users_own_roles=true in /etc/aurora/scheduler.d/local.flags so that \
                 local users control the role of their own name.)",
            );
        }
        AccessError::Forbidden(text)
    }
}

fn job_permission(method: &str, job: &JobKey) -> String {
    let (role, environment, name) = (job.role(), job.environment(), job.name());
    format!("thrift.AuroraSchedulerManager:{method}:{role}:{environment}:{name}")
}

fn environment_permission(method: &str, role: &str, environment: &str) -> String {
    format!("thrift.AuroraSchedulerManager:{method}:{role}:{environment}:*")
}

/// Whether `text` is a valid user name. Names are written to logs and tables.
fn is_name(text: &str) -> bool {
    let good = |c: char| !c.is_control() && !c.is_whitespace() && !matches!(c, ':' | ',');
    (1..=255).contains(&text.len()) && text.chars().all(good)
}
