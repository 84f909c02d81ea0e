//! Warns if a cron job cannot find its program. No deploy runs it, so the failure would come only at its first run.

use super::{Job, isolation};
use std::path::Path;

const INTERPRETERS: [&str; 10] = [
    "bash", "bun", "node", "nodejs", "perl", "php", "python", "ruby", "sh", "zsh",
];
const SCRIPT_SUFFIXES: [&str; 6] = [".js", ".php", ".pl", ".py", ".rb", ".sh"];

fn is_interpreter(program: &str) -> bool {
    let name = program.rsplit('/').next().unwrap_or(program);
    INTERPRETERS.contains(&name.trim_end_matches(|it: char| it.is_ascii_digit() || it == '.'))
}

/// Returns the first program of a shell command, and its first argument, which may be empty. An interpreter's options
/// are skipped. Later commands are ignored, because the first may change the directory or create their files.
fn invocation(command: &str) -> Option<[&str; 2]> {
    let first = command
        .trim_start()
        .split([';', '&', '|', '>', '\n'])
        .next()?;
    let mut words = first
        .split_whitespace()
        .map(|it| it.trim_matches(['"', '\'']));
    let program = words.find(|it| !it.contains('=') && !["env", "exec"].contains(it))?;
    let argument = words.find(|it| !(is_interpreter(program) && it.starts_with('-')));
    Some([program, argument.unwrap_or_default()])
}

/// Warns if a string `command` runs a file of the project without uploading it.
pub(super) fn missing_upload(job: &Job<'_>) -> Option<String> {
    let has_files =
        job.source.has_files || !job.runtime.files.is_empty() || job.runtime.has_build();
    if !job.is_cron() || job.has_image() || has_files {
        return None;
    }
    let [program, argument] = invocation(job.shell_command()?)?;
    let is_script = SCRIPT_SUFFIXES.iter().any(|it| argument.ends_with(it));
    let is_relative = !argument.starts_with(['/', '~', '$', '{']);
    let script = if program.starts_with("./") {
        program
    } else if is_interpreter(program) && is_script && is_relative {
        argument
    } else {
        return None;
    };
    Some(format!(
        "runs {script}, but uploads no files. Add files='.' to it."
    ))
}

/// Warns if the first process of an isolated job needs a path that it does not see.
pub(super) fn hidden_path(job: &Job<'_>) -> Option<String> {
    // The agent provides the program of a backup.
    if !job.is_cron() || job.runtime.backup.is_some() {
        return None;
    }
    let view = isolation::effective_isolation(job)?;
    let words = invocation(job.first_cmdline()?)?;
    let is_home_empty = !job.runtime.has_build() && job.runtime.data.is_empty();
    let is_hidden = |it: &str| it.starts_with('/') && it != "/" && !view.shows(Path::new(it));
    let path = words
        .into_iter()
        .find(|it| it.starts_with("~/") && is_home_empty || is_hidden(it))?;
    Some(format!(
        "an isolated task will not see {path}. Upload it with files='.' and use a relative path, or add its \
         directory to `paths`"
    ))
}

#[cfg(test)]
mod tests {
    use crate::warnings::tests::warns;
    use serde_json::json;

    #[test]
    fn both_warnings_find_the_script() {
        for (command, lacks_upload, is_hidden) in [
            ("python3 -u a.py", true, false),
            ("python3 -u /home/a/a.py", false, true),
            ("A=1 exec /usr/bin/python3.13 a.py; date", true, false),
            ("./report>log", true, false),
            ("cd /home/a && python3 a.py", false, true),
            ("python3 '/usr/lib/a.py'", false, false),
            ("python3 -m report a.py", false, false),
            ("curl example.com/wp-cron.php", false, false),
            ("grep -c /api/ log", false, false),
        ] {
            let job = json!({"cron_schedule": "0 3 * * *", "command": command});
            assert_eq!(warns("cron-without-files", &job), lacks_upload, "{command}");
            assert_eq!(warns("hidden-cron-path", &job), is_hidden, "{command}");
        }
    }
}
