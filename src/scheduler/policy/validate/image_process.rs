//! Validates a job that has an image and no processes.

use super::{Invalid, reject};
use aurora_model::job_data::JobData;
use aurora_model::{Container, ImageProcess, RuntimeConfig};

const WORDS_MAX: usize = 1_000;
const WORD_BYTES_MAX: usize = 64 << 10;
const COMMAND_BYTES_MAX: usize = 256 << 10;
const NAME_BYTES_MAX: usize = 1_024;

/// Marks a job with an image and an empty list of processes, and validates its overrides.
pub(super) fn populate(
    container: &Container,
    runtime: &mut RuntimeConfig,
    data: &str,
) -> Result<(), Invalid> {
    let has_image = container.has_image();
    if !has_image && runtime.image_process.is_none() {
        return Ok(());
    }
    if has_image && has_empty_process_list(data) {
        runtime.image_process.get_or_insert_default();
    }
    let Some(process) = &runtime.image_process else {
        return Ok(());
    };
    if !has_image || !JobData::parse(data).task.processes.is_empty() {
        return reject(
            "entrypoint, command, user, workdir, stop_signal and init of a job require an image and no processes.",
        );
    }
    if container.is_docker() && process.init == Some(false) {
        return reject(
            "init=False is not available with a Docker engine; use image='NAME' instead of Docker(...).",
        );
    }
    check(process)
}

fn has_empty_process_list(data: &str) -> bool {
    let job: serde_json::Value = serde_json::from_str(data).unwrap_or_default();
    job["task"]["processes"]
        .as_array()
        .is_some_and(Vec::is_empty)
}

fn check(process: &ImageProcess) -> Result<(), Invalid> {
    let words = || process.entrypoint.iter().flatten().chain(&process.command);
    if words().count() > WORDS_MAX
        || words().map(String::len).sum::<usize>() > COMMAND_BYTES_MAX
        || words().any(|it| it.len() > WORD_BYTES_MAX || it.contains('\0'))
    {
        return reject(format!(
            "entrypoint and command are limited to {WORDS_MAX} arguments, {COMMAND_BYTES_MAX} bytes in total and \
             {WORD_BYTES_MAX} bytes per argument, and must not contain NUL."
        ));
    }
    let is_name =
        |text: &str| (1..=NAME_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control);
    let is_user = |text: &str| text.split(':').count() <= 2 && text.split(':').all(is_name);
    if !process.user.as_deref().is_none_or(is_user) {
        return reject("user must be USER or USER:GROUP, each a name in the image or a number.");
    }
    let is_directory = |path: &str| path.starts_with('/') && is_name(path);
    if !process.workdir.as_deref().is_none_or(is_directory) {
        return reject(format!(
            "workdir must be an absolute path with at most {NAME_BYTES_MAX} bytes and no control characters."
        ));
    }
    let known = RuntimeConfig::STOP_SIGNALS;
    if !process
        .stop_signal
        .as_deref()
        .is_none_or(|it| known.contains(&it))
    {
        return reject(format!("stop_signal must be one of {}.", known.join(", ")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::{JobKey, TaskConfig};

    const NO_PROCESSES: &str = r#"{"task": {"processes": []}}"#;

    fn populate(config: &mut TaskConfig, data: &str) -> Result<(), Invalid> {
        super::populate(&config.container, &mut config.runtime, data)
    }

    fn config(process: Option<ImageProcess>) -> TaskConfig {
        let mut config = TaskConfig::empty(JobKey::new("r", "e", "j").unwrap());
        let (image, parameters) = ("nginx".to_owned(), Vec::new());
        config.container = Container::Docker { image, parameters };
        config.runtime.image_process = process;
        config
    }

    #[test]
    fn only_image_without_processes_gets_image_process() {
        let with_process = r#"{"task": {"processes": [{"name": "a", "cmdline": "b"}]}}"#;
        for (data, is_marked) in [(NO_PROCESSES, true), (with_process, false), ("", false)] {
            let mut config = config(None);
            populate(&mut config, data).unwrap();
            assert_eq!(config.runtime.image_process.is_some(), is_marked, "{data}");
        }
        let mut marked = config(Some(ImageProcess::default()));
        assert!(populate(&mut marked, with_process).is_err());
        marked.container = Container::default();
        assert!(populate(&mut marked, NO_PROCESSES).is_err());
    }

    #[test]
    fn invalid_overrides_are_rejected_by_name() {
        type Change = fn(&mut ImageProcess);
        let cases: [(&str, Change); 7] = [
            ("init=False", |it| it.init = Some(false)),
            ("NUL", |it| it.command = vec!["\0".into()]),
            ("arguments", |it| {
                it.command = vec![String::new(); WORDS_MAX + 1]
            }),
            ("user", |it| it.user = Some("a:".into())),
            ("user", |it| it.user = Some("a:b:c".into())),
            ("workdir", |it| it.workdir = Some("app".into())),
            ("stop_signal", |it| it.stop_signal = Some("STOP".into())),
        ];
        for (name, change) in cases {
            let mut process = ImageProcess::default();
            change(&mut process);
            let error = populate(&mut config(Some(process)), NO_PROCESSES).unwrap_err();
            assert!(error.message.contains(name), "{error}");
        }
    }
}
