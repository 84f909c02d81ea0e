//! Locates registry credentials.

use aurora_base::config_file::{self, Json};
use aurora_base::missing::MissingOk;
use aurora_registry::{CredentialSource, Reference};
use nix::libc;
use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// The per-task credentials file that Mesos reads from the sandbox.
const TASK_FILE: &str = ".dockercfg";
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The agent's own credentials, in the format of Docker's `config.json`.
#[derive(Clone)]
pub enum DockerConfig {
    /// A file on this host, which is read for each pull.
    File(PathBuf),
    /// The content of the cluster's setting.
    Setting(serde_json::Value),
}

impl std::fmt::Debug for DockerConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("DockerConfig")
    }
}

/// Finds the credentials for an image: in a file that was fetched into the sandbox, or in the agent's own.
///
/// # Errors
///
/// The agent's own file is unreadable or malformed.
pub(super) fn find(
    image: &Reference,
    sandbox: &Path,
    own: Option<&DockerConfig>,
) -> Result<CredentialSource, String> {
    // A link in the sandbox may lead to another user's file.
    let fetched = aurora_executor::confined::open_as_owner(sandbox, Path::new(TASK_FILE));
    let fetched = read(fetched).unwrap_or_default();
    match fetched.and_then(|text| parse(image, &text).ok()) {
        // A job must not choose a program that the agent runs as root.
        Some(source) if source.stored.is_some() => Ok(source.without_helper()),
        _ => of_agent(image, own),
    }
}

/// Finds the credentials for an image in the agent's own file.
pub(super) fn of_agent(
    image: &Reference,
    own: Option<&DockerConfig>,
) -> Result<CredentialSource, String> {
    let path = match own {
        None => return Ok(CredentialSource::default()),
        Some(DockerConfig::Setting(file)) => {
            return CredentialSource::find(image, file).map_err(|it| it.to_string());
        }
        Some(DockerConfig::File(path)) => path,
    };
    let text = read(open(path)).map_err(|error| error.to_string());
    let source = text.and_then(|text| parse(image, &text.ok_or("no such file")?));
    source.map_err(|reason| format!("-docker_config={}: {reason}", path.display()))
}

fn parse(image: &Reference, text: &str) -> Result<CredentialSource, String> {
    // An empty file is a placeholder.
    if text.trim().is_empty() {
        return Ok(CredentialSource::default());
    }
    let file = Json::new(text).parse().map_err(|error| error.to_string())?;
    CredentialSource::find(image, &file).map_err(|it| it.to_string())
}

fn open(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    // Opening a FIFO must not block the agent.
    options.read(true).custom_flags(libc::O_NONBLOCK).open(path)
}

/// Reads a small regular file, or returns `None` if it does not exist.
fn read(opened: io::Result<File>) -> io::Result<Option<String>> {
    let Some(file) = opened.missing_ok()? else {
        return Ok(None);
    };
    if !file.metadata()?.is_file() {
        return Err(io::Error::other("not a regular file"));
    }
    config_file::read_from(file.take(FILE_BYTES_MAX)).map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agent_file_may_have_bom_and_errors_include_the_line() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("config.json");
        let user = |text: &str| {
            std::fs::write(&path, text).unwrap();
            let found = find(
                &Reference::parse("r.example/a").unwrap(),
                dir.path(),
                Some(&DockerConfig::File(path.clone())),
            );
            found.map(|source| source.stored.unwrap().to_string())
        };
        assert_eq!(
            user("\u{feff}{\"r.example\": {\"auth\": \"aHViOnB3\"}}\r\n").unwrap(),
            "the password of 'hub'"
        );
        let error = user("{\nauths}").unwrap_err();
        assert!(error.contains("config.json: line 2"), "{error}");
    }

    #[test]
    fn sandbox_file_cannot_specify_a_credential_helper() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(TASK_FILE), r#"{"credsStore": "absent"}"#).unwrap();
        let source = find(&Reference::parse("r.example/a").unwrap(), dir.path(), None);
        assert!(source.unwrap().resolve().is_ok_and(|it| it.is_none()));
    }
}
