//! The process of a job without processes: the image's configuration with the job's overrides.

use super::confined::Root;
use super::definition;
use super::engine::EngineSpec;
use super::image::ImageConfig;
use super::journal;
use super::root::RootSpec;
use aurora_model::ImageProcess;
use aurora_protocol::order::Order;
use nix::sys::signal::Signal;
use rustix::fs::{FileType, OFlags, fstat};
use std::io;
use std::path::{Path, PathBuf};

/// Programs that only work as process 1.
const INIT_SYSTEMS: [&str; 4] = ["init", "runit-init", "s6-svscan", "systemd"];

/// The command, user and working directory of an image's process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ImageProcessSpec {
    /// The program and its arguments; never empty.
    pub(super) words: Vec<String>,
    /// `USER[:GROUP]`; empty for root.
    pub(super) user: String,
    /// An absolute path, which may not exist yet.
    pub(super) workdir: PathBuf,
    /// The signal that replaces SIGTERM.
    pub(super) stop_signal: Option<Signal>,
    /// Whether the executor is process 1, unless that depends on the image's files.
    init: Option<bool>,
}

impl ImageProcessSpec {
    /// Reads the image's configuration from the task directory, which must be the working directory. Returns `None` for
    /// a job with processes.
    pub(super) fn read(order: &Order) -> io::Result<Option<Self>> {
        let Some(overrides) = definition::image_overrides(order).map_err(io::Error::other)? else {
            return Ok(None);
        };
        let config = match EngineSpec::read(Path::new("."))? {
            Some(engine) => Some(engine.config),
            None => RootSpec::read()?
                .and_then(|it| it.image)
                .map(|it| it.config),
        };
        let config =
            config.ok_or_else(|| io::Error::other("the image's configuration is missing"))?;
        Self::merge(config, overrides).map(Some)
    }

    fn merge(image: ImageConfig, job: ImageProcess) -> io::Result<Self> {
        let command = if job.command.is_empty() && job.entrypoint.is_none() {
            image.command
        } else {
            job.command
        };
        let mut words = job.entrypoint.unwrap_or(image.entrypoint);
        // `--entrypoint ''` clears the entrypoint.
        if words == [""] {
            words.clear();
        }
        words.extend(command);
        if words.is_empty() {
            return Err(io::Error::other(
                "the job has no processes, and neither it nor its image has a command; set the job's `command`",
            ));
        }
        let signal = job.stop_signal.unwrap_or(image.stop_signal);
        let stop_signal = parse_signal(&signal);
        if stop_signal.is_none() && !signal.is_empty() {
            journal::note(format_args!(
                "STOPSIGNAL {signal:?} is not supported; using SIGTERM"
            ));
        }
        let program = words[0].rsplit('/').next().unwrap_or_default();
        let by_program = INIT_SYSTEMS.contains(&program).then_some(false);
        Ok(Self {
            init: job.init.or(by_program),
            words,
            user: job.user.unwrap_or(image.user),
            workdir: Path::new("/").join(job.workdir.unwrap_or(image.working_directory)),
            stop_signal,
        })
    }

    /// Whether the process must be process 1. The image must be the root directory.
    pub(super) fn needs_pid_1(&self) -> bool {
        // Entrypoint scripts of s6-overlay images end with `exec /init`.
        let has_init = || -> io::Result<bool> {
            let root = Root::system()?.one_file_system();
            let mode = fstat(root.open(Path::new("/init"), OFlags::PATH)?)?.st_mode;
            Ok(FileType::from_raw_mode(mode).is_file() && mode & 0o111 != 0)
        };
        self.init
            .map_or_else(|| has_init().unwrap_or(false), |it| !it)
    }
}

/// Parses `SIGQUIT`, `quit` or `3`.
fn parse_signal(text: &str) -> Option<Signal> {
    if let Ok(number) = text.parse::<i32>() {
        return Signal::try_from(number).ok();
    }
    let name = text.to_ascii_uppercase();
    let name = name.strip_prefix("SIG").unwrap_or(&name);
    format!("SIG{name}").parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn overrides_follow_docker_run() {
        let image = ImageConfig {
            entrypoint: words("init"),
            command: words("serve -v"),
            ..ImageConfig::default()
        };
        for (entrypoint, command, expected) in [
            (None, "", Some("init serve -v")),
            (None, "check", Some("init check")),
            (Some(words("sh")), "", Some("sh")),
            (Some(words("sh -c")), "ls", Some("sh -c ls")),
            (Some(Vec::new()), "ls", Some("ls")),
            (Some(vec![String::new()]), "ls", Some("ls")),
            (Some(Vec::new()), "", None),
        ] {
            let job = ImageProcess {
                entrypoint,
                command: words(command),
                ..ImageProcess::default()
            };
            let merged = ImageProcessSpec::merge(image.clone(), job);
            assert_eq!(merged.ok().map(|it| it.words), expected.map(words));
        }
    }

    #[test]
    fn init_follows_the_job_and_then_the_program() {
        for (of_image, of_job, init, expected) in [
            ("/sbin/init", None, None, Some(false)),
            ("/sbin/init", None, Some(true), Some(true)),
            ("/sbin/init", Some("sh"), None, None),
            ("app", Some("s6-svscan /run"), None, Some(false)),
            ("app", None, Some(false), Some(false)),
            ("/bin/dumb-init", None, None, None),
        ] {
            let image = ImageConfig {
                entrypoint: words(of_image),
                ..ImageConfig::default()
            };
            let job = ImageProcess {
                entrypoint: of_job.map(words),
                init,
                ..ImageProcess::default()
            };
            let merged = ImageProcessSpec::merge(image, job).unwrap();
            assert_eq!(merged.init, expected, "{of_image} {of_job:?} {init:?}");
        }
    }

    #[test]
    fn signals_are_names_or_numbers() {
        for text in ["SIGQUIT", "quit", "3"] {
            assert_eq!(parse_signal(text), Some(Signal::SIGQUIT), "{text}");
        }
        for text in ["", "0", "SIGRTMIN+3"] {
            assert_eq!(parse_signal(text), None, "{text}");
        }
    }
}
