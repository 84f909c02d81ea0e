//! Exit statuses, and the error that carries one.

use thiserror::Error;

/// The client's exit statuses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// Success.
    Ok,
    /// A job fails validation, or the client cannot run in this environment.
    Failure,
    /// The command line is invalid.
    Usage,
    /// A job file or the cluster file cannot be used.
    InvalidConfiguration,
    /// The command failed, possibly after partial success.
    CommandFailure,
    /// The command is not available.
    InvalidCommand,
    /// There is no such job, instance or value.
    InvalidParameter,
    /// The connection was lost during a call that is not safe to repeat.
    Network,
    /// The command timed out.
    Timeout,
    /// The scheduler rejected the request.
    Api,
    /// An unexpected error.
    Unknown,
    /// Authentication or authorization failed.
    Auth,
    /// The exit status of a child process or hook.
    Child(u8),
}

impl Exit {
    /// Returns the status as a number.
    pub const fn code(self) -> u8 {
        match self {
            Self::Ok => 0,
            Self::Failure => 1,
            Self::Usage => 2,
            Self::InvalidConfiguration => 3,
            Self::CommandFailure => 4,
            Self::InvalidCommand => 5,
            Self::InvalidParameter => 6,
            Self::Network => 7,
            Self::Timeout => 9,
            Self::Api => 10,
            Self::Unknown => 20,
            Self::Auth => 30,
            Self::Child(status) => status,
        }
    }
}

/// The error that a command failed with.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{message}")]
pub struct CommandError {
    /// The exit status.
    pub exit: Exit,
    /// The message for stderr; empty if the error was already reported. Its newlines are kept, so text from a job
    /// needs [`escape_line`](aurora_base::terminal::escape_line).
    pub message: String,
    /// The message without its heading, if the scheduler rejected the request.
    pub rejection: Option<String>,
    /// Whether the user lacks a login or a permission. As in upstream, the status is not always [`Exit::Auth`] then.
    pub is_denied: bool,
    /// Whether the scheduler has no such method, as with Apache Aurora's.
    pub lacks_method: bool,
}

impl CommandError {
    /// Creates an error from an exit status and a message.
    pub fn new(exit: Exit, message: impl Into<String>) -> Self {
        Self {
            exit,
            message: message.into(),
            rejection: None,
            is_denied: exit == Exit::Auth,
            lacks_method: false,
        }
    }

    /// Appends a remedy if the error has the status `exit`.
    pub(crate) fn advise(mut self, exit: Exit, remedy: &str) -> Self {
        if self.exit == exit {
            self.message.extend(["\n", remedy]);
        }
        self
    }

    /// Replaces the status if the error is a rejection by the scheduler.
    pub(crate) fn rejected_as(mut self, exit: Exit) -> Self {
        if self.rejection.is_some() {
            self.exit = exit;
        }
        self
    }

    /// An invalid parameter: status 6.
    pub(crate) fn parameter(message: impl Into<String>) -> Self {
        Self::new(Exit::InvalidParameter, message)
    }

    /// An invalid command line: status 2.
    pub(crate) fn usage(message: impl Into<String>) -> Self {
        Self::new(Exit::Usage, message)
    }

    /// The command needs a confirmation and cannot prompt for it.
    pub(crate) fn unconfirmed(done: &str) -> Self {
        Self::usage(format!("Nothing was {done}: confirm with --yes"))
    }

    /// The command was valid, but failed.
    pub(crate) fn failure(message: impl Into<String>) -> Self {
        Self::new(Exit::CommandFailure, message)
    }

    pub(crate) fn unknown(message: impl Into<String>) -> Self {
        Self::new(Exit::Unknown, message)
    }

    pub(crate) fn network(message: impl Into<String>) -> Self {
        Self::new(Exit::Network, message)
    }

    pub(crate) fn configuration(message: impl Into<String>) -> Self {
        Self::new(Exit::InvalidConfiguration, message)
    }

    pub(crate) fn api(message: impl Into<String>) -> Self {
        Self::new(Exit::Api, message)
    }

    /// The scheduler's response lacks `what`.
    pub(crate) fn missing(what: &str) -> Self {
        Self::unknown(format!("the scheduler's response has no {what}"))
    }
}

/// The result of a command, or of one of its steps.
pub(crate) type Outcome<T = Exit> = Result<T, CommandError>;
