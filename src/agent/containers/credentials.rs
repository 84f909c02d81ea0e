//! The files in which agents find the logins of registries.

use aurora_base::config_file::{self, Json};
use aurora_base::missing::MissingOk;
use aurora_registry::{Credentials, Reference};
use nix::libc;
use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Where Mesos looks for a task's own file, in its sandbox.
const OWN_FILE: &str = ".dockercfg";
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Finds the login for an image: in a file that was fetched into the sandbox, or in the agent's own.
///
/// # Errors
///
/// The agent's own file cannot be read, or is not JSON.
pub(super) fn find(
    image: &Reference,
    sandbox: &Path,
    own: Option<&Path>,
) -> Result<Option<Credentials>, String> {
    // A link in the sandbox may lead to somebody else's file.
    let fetched = aurora_executor::confined::open_as_owner(sandbox, Path::new(OWN_FILE));
    let fetched = read(fetched).unwrap_or_default();
    if let Some(login) = fetched.and_then(|text| Credentials::find(image, &text)) {
        return Ok(Some(login));
    }
    let Some(path) = own else {
        return Ok(None);
    };
    let wrong = |why: String| format!("-docker_config={}: {why}", path.display());
    let text = read(open(path)).map_err(|error| wrong(error.to_string()))?;
    let text = text.ok_or_else(|| wrong("no such file".to_owned()))?;
    let json = Json::new(&text);
    let syntax = json.parse::<serde::de::IgnoredAny>();
    // An empty file is a placeholder without logins.
    if !text.trim().is_empty() {
        syntax.map_err(|error| wrong(error.to_string()))?;
    }
    Ok(Credentials::find(image, json.as_str()))
}

fn open(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    // A pipe must not hold up the agent.
    options.read(true).custom_flags(libc::O_NONBLOCK).open(path)
}

/// Reads a small plain file; none if there is none.
fn read(opened: io::Result<File>) -> io::Result<Option<String>> {
    let Some(file) = opened.missing_ok()? else {
        return Ok(None);
    };
    if !file.metadata()?.is_file() {
        return Err(io::Error::other("it is not a file"));
    }
    config_file::read_from(file.take(FILE_BYTES_MAX)).map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agent_file_may_have_a_bom_and_errors_name_the_line() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("config.json");
        let user = |text: &str| {
            std::fs::write(&path, text).unwrap();
            let login = find(
                &Reference::parse("r.example/a").unwrap(),
                dir.path(),
                Some(&path),
            );
            login.map(|login| login.unwrap().user)
        };
        assert_eq!(
            user("\u{feff}{\"r.example\": {\"auth\": \"aHViOnB3\"}}\r\n").unwrap(),
            "hub"
        );
        let error = user("{\nauths}").unwrap_err();
        assert!(error.contains("config.json: line 2"), "{error}");
    }
}
