//! The address, password and credentials of a repository.

use crate::Error;
use aurora_model::BackupFault;
use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Restic's environment variables, and two of our own for SFTP.
#[derive(Clone, PartialEq, Eq)]
pub struct Repository(BTreeMap<String, String>);

impl std::fmt::Debug for Repository {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(aurora_base::secret::HIDDEN)
    }
}

impl Repository {
    pub const ADDRESS: &str = "RESTIC_REPOSITORY";
    pub const PASSWORD: &str = "RESTIC_PASSWORD";
    /// The text of a private key without a passphrase.
    pub const SSH_KEY: &str = "SSH_KEY";
    /// The server's lines of `known_hosts`.
    pub const SSH_KNOWN_HOSTS: &str = "SSH_KNOWN_HOSTS";

    /// # Errors
    ///
    /// The address or the password is missing.
    pub fn new(mut variables: BTreeMap<String, String>) -> Result<Self, Error> {
        // To restic, an empty variable is an unset one. The same holds for those of SFTP.
        variables.retain(|_, value| !value.is_empty());
        for name in [Self::ADDRESS, Self::PASSWORD] {
            if !variables.contains_key(name) {
                return Err(Error::new(
                    BackupFault::Settings,
                    format!("{name} is missing"),
                ));
            }
        }
        Ok(Self(variables))
    }

    /// Reads the text of a `.env` file.
    ///
    /// # Errors
    ///
    /// It is invalid or incomplete.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let file = aurora_env_file::parse_repository(text.trim_start_matches('\u{feff}'));
        let file = file.map_err(|error| Error::new(BackupFault::Settings, error.to_string()))?;
        Self::new(
            file.variables
                .iter()
                .map(|it| (it.name.clone(), it.value.0.clone()))
                .collect(),
        )
    }

    /// Reads the output of [`Self::to_json`].
    ///
    /// # Errors
    ///
    /// It is invalid or incomplete.
    pub fn from_json(json: &[u8]) -> Result<Self, Error> {
        let invalid = |_| Error::new(BackupFault::Settings, "expected a JSON object of strings");
        Self::new(serde_json::from_slice(json).map_err(invalid)?)
    }

    pub fn to_json(&self) -> String {
        serde_json::to_string(&self.0).expect("strings serialize")
    }

    pub fn variables(&self) -> &BTreeMap<String, String> {
        &self.0
    }

    /// May contain a password.
    pub fn address(&self) -> &str {
        &self.0[Self::ADDRESS]
    }

    /// The directory of a repository in the file system.
    pub fn local_path(&self) -> Option<&Path> {
        let address = self.address();
        match address.split_once(':') {
            Some(("local", path)) => Some(Path::new(path)),
            Some((scheme, _)) if !scheme.contains('/') => None,
            _ => Some(Path::new(address)),
        }
    }

    fn ssh_destination(&self) -> Option<String> {
        let rest = self.address().strip_prefix("sftp:")?;
        match rest.strip_prefix("//") {
            Some(url) => Some(format!("ssh://{}", url.split('/').next()?)),
            None => Some(rest.split(':').next()?.to_owned()),
        }
    }

    /// Stores the files for ssh in a private directory, and returns restic's option to use them.
    pub(crate) fn ssh_option(&self, directory: &Path) -> io::Result<Option<String>> {
        let Some(destination) = self
            .ssh_destination()
            .filter(|_| self.0.contains_key(Self::SSH_KEY))
        else {
            return Ok(None);
        };
        let mut command =
            "ssh -F /dev/null -oBatchMode=yes -oConnectTimeout=30 -oServerAliveInterval=30"
                .to_owned();
        for (name, option) in [
            (Self::SSH_KEY, "IdentityFile"),
            (Self::SSH_KNOWN_HOSTS, "UserKnownHostsFile"),
        ] {
            if let Some(text) = self.0.get(name) {
                let path = directory.join(name);
                let mut file = OpenOptions::new()
                    .write(true)
                    .create(true)
                    .truncate(true)
                    .mode(0o600)
                    .open(&path)?;
                writeln!(file, "{}", text.trim())?;
                command.push_str(&format!(" -o{option}={}", path.display()));
            }
        }
        Ok(Some(format!(
            "--option=sftp.command={command} -s -- {destination} sftp"
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_classified() {
        for (address, path, ssh) in [
            ("/mnt/a:b", Some("/mnt/a:b"), None),
            ("local:copies", Some("copies"), None),
            ("s3:https://example.com/bucket", None, None),
            ("sftp:me@example.com:/srv", None, Some("me@example.com")),
            ("sftp://me@[::1]:23//srv", None, Some("ssh://me@[::1]:23")),
        ] {
            let found =
                Repository::parse(&format!("RESTIC_REPOSITORY={address}\r\nRESTIC_PASSWORD=x"))
                    .unwrap();
            assert_eq!(
                (found.local_path(), found.ssh_destination().as_deref()),
                (path.map(Path::new), ssh)
            );
        }
        assert_eq!(
            Repository::parse("RESTIC_REPOSITORY=/a").unwrap_err().fault,
            BackupFault::Settings
        );
    }
}
