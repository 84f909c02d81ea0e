//! Limits what one role stores in the tables, which every scheduler keeps in memory.

use crate::command::{Command, SecretCommand, UpdateCommand};
use crate::step::Step;
use aurora_base::format;
use aurora_storage::{Reply, Tables};

/// A secret counts as at least this large, which bounds their number.
const SECRET_BYTES_MIN: usize = 4 << 10;

/// Rejects a command that has grown the secrets or the job versions of its role beyond the limit.
pub(crate) fn check(step: &Step<'_>, before: &Tables, command: &Command) -> Result<(), Reply> {
    let tables = [before, &step.tables];
    let job = match command {
        Command::CreateJob { job, .. } | Command::ScheduleCronJob { job, .. } => &job.key,
        Command::Update(UpdateCommand::Start { request, .. }) => &request.config.job,
        Command::Secret(SecretCommand::Set(secret)) => {
            let (role, exists) = (&secret.id.role, secret.version > 1);
            let sizes = tables.map(|it| secret_bytes(it, role));
            return check_growth(step, role, "secret", exists, sizes);
        }
        _ => return Ok(()),
    };
    let (role, exists) = (job.role(), before.job_record(job).is_some());
    let sizes = tables.map(|it| it.version_bytes(role));
    check_growth(step, role, "job", exists, sizes)
}

fn secret_bytes(tables: &Tables, role: &str) -> u64 {
    let all = tables.secrets().all().chain(tables.secrets().superseded());
    let own = all.filter(|it| it.id.role == role);
    own.map(|it| it.sealed.len().max(SECRET_BYTES_MIN) as u64)
        .sum()
}

fn check_growth(
    step: &Step<'_>,
    role: &str,
    noun: &str,
    exists: bool,
    [before, after]: [u64; 2],
) -> Result<(), Reply> {
    let share = step.context.options.max_role_storage;
    // An existing job or secret may use twice the share, so that a role at its limit can still fix or rotate it.
    if after <= before.max(share.saturating_mul(if exists { 2 } else { 1 })) {
        return Ok(());
    }
    let (after, share) = (format::bytes(after), format::bytes(share));
    let delay = if noun == "job" {
        " and wait until their tasks are pruned"
    } else {
        ""
    };
    Err(Reply::invalid(format!(
        "The {noun} versions of role {role} would take {after}, and its share is {share}. Remove unused {noun}s \
         with 'aurora {noun} remove'{delay}, or run: sudo aurora setting set max_role_storage SIZE"
    )))
}
