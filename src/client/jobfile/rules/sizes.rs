//! Size limits that no scheduler flag can raise.

use super::node::ValidationError;
use crate::jobfile::AURORA_EXECUTOR;
use aurora_model::ExecutorConfig;
use serde_json::Value;

/// A command is one argument of `sh -c`. Linux limits that to 32 pages of 4 KiB, including the final NUL
/// (`MAX_ARG_STRLEN`).
const COMMAND_BYTES_MAX: usize = 32 * 4096 - 1;

/// Checks the sizes of a rendered job's commands and executor data.
pub(super) fn check(job: &Value, data: &str) -> Result<(), ValidationError> {
    let field = if job["executor_config"]["name"] == AURORA_EXECUTOR {
        let processes = job["task"]["processes"].as_array().into_iter().flatten();
        for (at, process) in processes.enumerate() {
            check_command(
                &format!(".task.processes[{at}].cmdline"),
                &process["cmdline"],
            )?;
        }
        check_command(
            ".health_check_config.health_checker.shell.shell_command",
            &job["health_check_config"]["health_checker"]["shell"]["shell_command"],
        )?;
        ".task"
    } else {
        ".executor_config.data"
    };
    let (size, limit) = (data.len(), ExecutorConfig::DATA_BYTES_MAX);
    if size > limit {
        let message = format!(
            "the executor data is {size} bytes, and the limit is {limit}; move scripts and data into files"
        );
        return Err(ValidationError::new(field, message));
    }
    Ok(())
}

pub(super) fn check_command(field: &str, command: &Value) -> Result<(), ValidationError> {
    let size = command.as_str().map_or(0, str::len);
    if size > COMMAND_BYTES_MAX {
        let message = format!(
            "the command is {size} bytes, and the Linux limit is {COMMAND_BYTES_MAX}; move the script into a file"
        );
        return Err(ValidationError::new(field, message));
    }
    Ok(())
}
