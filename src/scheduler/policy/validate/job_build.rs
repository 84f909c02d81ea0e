//! Validates a job's [`Build`].

use super::runtime::{ITEMS_MAX, check_count, check_env, check_files, is_relative_path, quoted};
use super::{Invalid, reject};
use aurora_model::job_data::JobData;
use aurora_model::{Build, RuntimeConfig};
use std::path::Path;

const COMMAND_BYTES_MAX: usize = 64 << 10;

/// `data` is that of the job's executor.
pub(super) fn check(runtime: &RuntimeConfig, data: &str) -> Result<(), Invalid> {
    if !runtime.has_build() {
        return Ok(());
    }
    if runtime.build.is_some() && runtime.has_build_steps() {
        return reject("A job cannot have both build and buildSteps.");
    }
    check_count(
        "steps of the build",
        runtime.build_steps.len(),
        Build::STEPS_MAX,
    )?;
    if JobData::parse(data)
        .into_processes()
        .any(|it| it.name == Build::PROCESS)
    {
        return reject("The log of Build is named 'build'; rename the process of that name.");
    }
    runtime.builds().try_for_each(|it| check_build(it, runtime))
}

fn check_build(build: &Build, runtime: &RuntimeConfig) -> Result<(), Invalid> {
    let Build {
        command,
        inputs,
        outputs,
        env,
        ..
    } = build;
    if command.trim().is_empty() || command.contains('\0') {
        return reject("The command of a Build must not be empty or contain NUL.");
    }
    if outputs.is_empty() && !runtime.has_build_steps() {
        return reject("A Build that runs on each host needs an output.");
    }
    check_count(
        "bytes in the command of Build",
        command.len(),
        COMMAND_BYTES_MAX,
    )?;
    check_count("outputs of Build", outputs.len(), ITEMS_MAX)?;
    for (at, output) in outputs.iter().enumerate() {
        let (path, name) = (Path::new(output), quoted(output));
        // An output replaces whatever is at its path, and `.logs` holds the output of the task's processes.
        if !is_relative_path(output) || path.starts_with(".logs") {
            return reject(format!(
                "Build output {name} must be a file or directory in the sandbox, such as '.venv', and not '.logs'."
            ));
        }
        let others = outputs[..at].iter().chain(&outputs[at + 1..]);
        let files = runtime.files.iter().map(|it| &it.path);
        let mut paths = others
            .chain(files)
            .chain(runtime.secret_files.iter().map(|it| &it.path));
        if let Some(inner) = paths.find(|it| Path::new(it).starts_with(path)) {
            return reject(format!(
                "Build output {name} would replace {}; move or remove one of them.",
                quoted(inner)
            ));
        }
    }
    if inputs.iter().any(|it| it.to.is_some() || it.is_rendered) {
        return reject("An input of Build cannot have 'to' or 'render'.");
    }
    check_files(inputs, runtime)?;
    check_env(&RuntimeConfig {
        env: env.clone(),
        ..RuntimeConfig::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inputs_stay_in_the_sandbox() {
        let is_valid = |to: Option<&str>| {
            let input = aurora_model::Bundle {
                path: "a".into(),
                digest: "a".repeat(64),
                to: to.map(str::to_owned),
                ..Default::default()
            };
            let build = Some(Build {
                command: "make".into(),
                inputs: vec![input],
                outputs: vec!["out".into()],
                ..Build::default()
            });
            check(
                &RuntimeConfig {
                    build,
                    ..RuntimeConfig::default()
                },
                "{}",
            )
            .is_ok()
        };
        assert!(is_valid(None) && !is_valid(Some("/srv/a")));
    }

    #[test]
    fn outputs_stay_in_the_sandbox_and_apart() {
        let is_valid = |outputs: &[&str]| {
            let outputs = outputs.iter().map(ToString::to_string).collect();
            let build = Some(Build {
                command: "make".into(),
                outputs,
                ..Build::default()
            });
            check(
                &RuntimeConfig {
                    build,
                    ..RuntimeConfig::default()
                },
                "{}",
            )
            .is_ok()
        };
        assert!(is_valid(&[".venv", "web/dist", "web/dist2"]));
        let invalid: [&[&str]; 7] = [
            &[],
            &["."],
            &["/opt"],
            &["../a"],
            &[".logs/a"],
            &["a", "a"],
            &["a/b", "a"],
        ];
        for outputs in invalid {
            assert!(!is_valid(outputs), "{outputs:?}");
        }
    }
}
