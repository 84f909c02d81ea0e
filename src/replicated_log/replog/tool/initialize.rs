//! `aurora-log initialize`.

use super::{Failure, args};
use crate::layout;
use aurora_base::rng::Rng;
use aurora_net::rt;
use std::time::Duration;

/// Initializes the replica. Prints nothing on success.
pub(super) fn run(options: args::Initialize) -> Result<(), Failure> {
    let path = args::path(options.path.as_ref())?;
    let work = move || {
        let made = layout::initialize(&path, &mut Rng::from_os());
        made.map_err(|error| Failure(error.to_string()))
    };
    // The replica appears atomically, so a timeout leaves either no replica or a complete one.
    within(
        args::timeout(options.timeout.as_ref())?,
        "initialize the log",
        work,
    )
}

/// Runs blocking work with an optional timeout.
pub(super) fn within<T: Send + 'static>(
    limit: Option<Duration>,
    doing: &str,
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    let Some(limit) = limit else {
        return work();
    };
    let done = rt::block_on(rt::timeout(limit, rt::unblock(work)));
    done.unwrap_or_else(|_| Err(Failure(format!("Timed out while trying to {doing}"))))
}
