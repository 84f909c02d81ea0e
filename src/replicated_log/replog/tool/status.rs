//! `aurora-log status`.

use super::verify::{describe, explain};
use super::{Failure, args};
use crate::OpenError;
use crate::layout::{self, PathContent};
use crate::open::open_disk;
use std::io::Write;

/// Prints the state of the replica in a path. A running replica is not opened; its metrics are at `/vars`.
pub(super) fn run(options: &args::Status, out: &mut dyn Write) -> Result<(), Failure> {
    let path = args::path(options.path.as_ref())?;
    let shown = path.display();
    match layout::inspect(&path) {
        Ok(PathContent::Empty) => {
            writeln!(out, "status      EMPTY")?;
            writeln!(
                out,
                "To create a replica, run: aurora-log initialize --path={shown}"
            )?;
            Ok(())
        }
        Ok(PathContent::Foreign(found)) => Err(Failure(format!(
            "{shown} contains '{found}' and no replica of the log"
        ))),
        Ok(PathContent::NotADirectory) => Err(Failure(format!("{shown} is not a directory"))),
        Ok(PathContent::Replica) => match open_disk(&path) {
            Ok((_disk, recovered)) => {
                let status = recovered.status.name();
                writeln!(out, "status      {status}, not running")?;
                describe(&recovered, out)
            }
            Err(OpenError::InUse { .. }) => {
                writeln!(out, "status      in use by a running process")?;
                writeln!(out, "Its metrics are at the scheduler's /vars.")?;
                Ok(())
            }
            Err(error) => Err(Failure(explain(&error))),
        },
        Err(error) => Err(Failure(format!("{shown}: {error}"))),
    }
}
