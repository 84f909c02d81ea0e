//! `aurora-log verify`.

use super::{Failure, args};
use crate::OpenError;
use crate::layout::{self, PathContent};
use crate::open::open_disk;
use aurora_logstore::disk::Disk;
use aurora_logstore::evidence::EvidenceFile;
use aurora_paxos::{Position, Recovered, Run};
use std::io::Write;
use std::path::Path;

/// Reads and verifies the entire replica, as startup would, and prints the result.
pub(super) fn run(options: &args::Verify, out: &mut dyn Write) -> Result<(), Failure> {
    let path = args::path(options.path.as_ref())?;
    let (_disk, recovered) = stopped_replica(&path)?;
    writeln!(
        out,
        "The replica in {} holds everything it has acknowledged.",
        path.display()
    )?;
    describe(&recovered, out)
}

/// Opens a replica that no scheduler has open.
pub(super) fn stopped_replica(path: &Path) -> Result<(Disk, Recovered), Failure> {
    let shown = path.display();
    let reason = match layout::inspect(path) {
        Ok(PathContent::Replica) => match open_disk(path) {
            Ok(opened) => return Ok(opened),
            Err(error @ OpenError::InUse { .. }) => format!("{error}; stop the scheduler first"),
            Err(error) => explain(&error),
        },
        Ok(PathContent::Empty) => format!(
            "{shown} holds no replica; to create one, run: aurora-log initialize --path={shown}"
        ),
        Ok(PathContent::Foreign(found)) => format!("{shown} contains '{found}' and no replica"),
        Ok(PathContent::NotADirectory) => format!("{shown} is not a directory"),
        Err(error) => format!("{shown}: {error}"),
    };
    Err(Failure(format!("Failed to recover the log: {reason}")))
}

/// Formats an error. A corrupt ensemble member needs a different remedy than a single replica.
pub(super) fn explain(error: &OpenError) -> String {
    if let OpenError::Unproven { path, cause } = error
        && let Ok(file) = EvidenceFile::open(&layout::evidence_path(path))
        && file.newest().is_ok_and(|it| it.members > Some(1))
    {
        return format!(
            "the replica in {} cannot prove that it still holds everything it has acknowledged: \
             {cause}. It is a member of an ensemble: check the disk, then start it with \
             -native_log_peers and it recovers from the other members",
            path.display()
        );
    }
    error.to_string()
}

/// Prints the replica's identity and log positions.
pub(super) fn describe(recovered: &Recovered, out: &mut dyn Write) -> Result<(), Failure> {
    let configuration = &recovered.configuration;
    let end = recovered.accepted.iter().map(Run::last).max();
    writeln!(out, "replica     {}", recovered.me.id)?;
    writeln!(out, "incarnation {}", recovered.me.incarnation.0)?;
    let formed = if recovered.configured > Position::ZERO {
        ""
    } else {
        " (not formed yet)"
    };
    writeln!(out, "cluster     {:032x}{formed}", configuration.cluster)?;
    let members = configuration.members.len();
    writeln!(
        out,
        "members     {members}, quorum {}",
        configuration.quorum
    )?;
    for next in super::read::unlearned_configurations(recovered) {
        let (members, quorum) = (next.members.len(), next.quorum);
        writeln!(
            out,
            "accepted    {members} members, quorum {quorum} (may be chosen)"
        )?;
    }
    writeln!(out, "promised    {}", recovered.promised)?;
    writeln!(out, "first       {}", recovered.first)?;
    writeln!(out, "learned     {}", recovered.learned)?;
    let end = end.map_or(recovered.learned, |end| end.max(recovered.learned));
    writeln!(out, "end         {end}")?;
    Ok(())
}
