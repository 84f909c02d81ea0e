//! Read access policy. The scheduler's flags select one for output and files, which agents apply to their observers,
//! and one for the other reads.

use aurora_base::tagged_enum;

/// A read policy. Later variants are stricter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReadPolicy {
    /// Anonymous callers may read everything.
    #[default]
    Public,
    /// Anonymous callers may read health, metrics, endpoints and job states. A job's configuration and output need
    /// a permission.
    Private,
    /// As [`ReadPolicy::Private`], but anonymous callers may read only health checks.
    Authenticated,
}

tagged_enum! {
    ReadPolicy { 0 Public, 1 Private, 2 Authenticated }
}
