//! Problems and the state of their notifications, stored so that a new leader neither repeats nor omits a message.

use aurora_base::clock::Timestamp;
use aurora_base::{tagged_enum, tagged_struct};
use aurora_model::{NotifyFormat, NotifyUrl, Problem, ProblemKind, Subject};

/// A problem that is open or was resolved recently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alert {
    /// The problem, as of the last change of this record.
    pub problem: Problem,
    /// Time of resolution; `None` while the problem is open.
    pub resolved: Option<Timestamp>,
    /// Number of times that it has recurred soon after being resolved.
    pub recurrences: u32,
    /// The job's destination. Kept here because the job may be gone before the last message is sent.
    pub job_url: Option<NotifyUrl>,
    /// The format for `job_url`.
    pub job_format: Option<NotifyFormat>,
    /// The last message that the cluster's destination received.
    pub sent_to_cluster: Option<AlertStatus>,
    /// The last message that the job's destination received.
    pub sent_to_job: Option<AlertStatus>,
}

impl Alert {
    /// Returns the lowest feature level at which an alert of this kind can be stored.
    pub fn level_of(kind: ProblemKind) -> u32 {
        let subject = Subject::Cluster;
        crate::stored::required_level(&[crate::Op::RemoveAlert { kind, subject }])
    }

    /// Whether the alert is a note, which is only sent once to receivers. The API does not list notes as problems.
    pub fn is_note(&self) -> bool {
        self.problem.severity == aurora_model::Severity::Note
    }
}

/// The status that a notification reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlertStatus {
    /// The problem has started.
    Firing,
    /// The problem has cleared.
    Resolved,
}

impl AlertStatus {
    /// Returns the name used in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Firing => "firing",
            Self::Resolved => "resolved",
        }
    }
}

tagged_struct! {
    Alert { 0 problem, 1 resolved, 2 recurrences, 3 job_url, 4 sent_to_cluster, 5 sent_to_job, 6 job_format since 6 }
}
tagged_enum!(AlertStatus { 0 Firing, 1 Resolved });
