//! The result of `getProblems`, and the destination of a job's notifications.

use crate::describe::{thrift_struct, thrift_union};

thrift_union! {
    /// A URL, or the name of the secret that holds it.
    NotifyUrl {
        1 Url "url": String,
        2 Secret "secret": String,
    }
}

thrift_struct! {
    /// A problem with the cluster, a host or a job. Kinds are strings, so that older clients can display new ones.
    Problem {
        1 kind "kind": opt String,
        2 severity "severity": opt String,
        3 subject_type "subjectType": opt String,
        4 subject "subject": opt String,
        5 summary "summary": opt String,
        6 detail "detail": opt String,
        7 remedy "remedy": opt String,
        8 since_ms "sinceMs": plain i64,
    }

    /// The current problems, most severe first.
    GetProblemsResult {
        1 problems "problems": list Problem,
        2 notes "notes": list Problem,
    }
}
