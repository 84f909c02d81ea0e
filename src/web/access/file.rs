//! Users and permissions from the security file, which is reloaded when it changes.

use super::password::Password;
use super::security_file::SecurityFile;
use aurora_base::config_file;
use aurora_base::sync::{Mutex, RwLock};
use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Identifies a version of the file by its timestamps, inode and length.
type FileVersion = (i64, i64, i64, i64, u64, u64);

fn stamp(file: &Metadata) -> FileVersion {
    (
        file.mtime(),
        file.mtime_nsec(),
        file.ctime(),
        file.ctime_nsec(),
        file.ino(),
        file.len(),
    )
}

/// A mistake in the security file of a running daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileDefect {
    /// Some permissions or roles grant nothing.
    Ineffective,
    /// The last reload failed.
    Invalid,
}

#[derive(Debug)]
pub(super) struct FileRealm {
    path: PathBuf,
    content: RwLock<Arc<SecurityFile>>,
    /// The last version read, whether valid or not. `None` if the file was unreadable.
    seen: Mutex<Option<FileVersion>>,
    defect: Mutex<Option<FileDefect>>,
}

impl FileRealm {
    /// Reads the file. Blocks.
    ///
    /// # Errors
    ///
    /// If the file is unreadable or invalid.
    pub(super) fn open(path: &Path) -> Result<Self, config_file::LoadError> {
        let seen = fs::metadata(path).ok().as_ref().map(stamp);
        let (content, defect) = read(path)?;
        Ok(Self {
            path: path.to_owned(),
            content: RwLock::new(Arc::new(content)),
            seen: Mutex::new(seen),
            defect: Mutex::new(defect),
        })
    }

    /// Reloads the file if it has changed, and returns whether the rules were replaced. If the file is invalid, the
    /// previous rules stay in effect. Blocks.
    pub(super) fn reload_if_changed(&self) -> bool {
        let now = fs::metadata(&self.path).ok().as_ref().map(stamp);
        {
            let mut seen = self.seen.lock();
            if *seen == now {
                return false;
            }
            *seen = now;
        }
        match read(&self.path) {
            Ok((content, defect)) => {
                log::info!("reloaded {}", self.path.display());
                *self.content.write() = Arc::new(content);
                *self.defect.lock() = defect;
                true
            }
            Err(error) => {
                log::error!("{error}; keeping the previous rules");
                *self.defect.lock() = Some(FileDefect::Invalid);
                false
            }
        }
    }

    pub(super) fn defect(&self) -> Option<FileDefect> {
        *self.defect.lock()
    }

    pub(super) fn content(&self) -> Arc<SecurityFile> {
        Arc::clone(&self.content.read())
    }

    /// Verifies the password of `user`. Can take a second, and takes equally long for unknown users.
    pub(super) fn verify(&self, user: &str, password: &str) -> bool {
        let content = self.content();
        match content.password(user) {
            Some(Password::None) | None => {
                if let Some(decoy) = content.decoy() {
                    decoy.verify(password);
                }
                false
            }
            Some(right) => right.verify(password),
        }
    }
}

/// Reads a security file and returns the warnings that a daemon would log, each starting with the path. Blocks.
///
/// # Errors
///
/// If the file is unreadable or invalid.
pub fn check_security_file(path: &Path) -> Result<Vec<String>, config_file::LoadError> {
    let content = config_file::load(path, SecurityFile::parse)?;
    Ok(warnings(path, &content))
}

fn warnings(path: &Path, content: &SecurityFile) -> Vec<String> {
    let mut all = content.ineffective_entries();
    let is_public = fs::metadata(path).is_ok_and(|it| it.mode() & 0o004 != 0);
    if is_public && content.has_plain_passwords() {
        let text = "the file is world-readable and contains plaintext passwords; give it the daemon's group and \
                    the mode 0640, or use hashes (aurora-scheduler hash-password)";
        all.push(text.to_owned());
    }
    Vec::from_iter(all.iter().map(|it| format!("{}: {it}", path.display())))
}

fn read(path: &Path) -> Result<(SecurityFile, Option<FileDefect>), config_file::LoadError> {
    let content = config_file::load(path, SecurityFile::parse)?;
    for warning in warnings(path, &content) {
        log::warn!("{warning}");
    }
    let defect = (!content.ineffective_entries().is_empty()).then_some(FileDefect::Ineffective);
    Ok((content, defect))
}

#[cfg(test)]
mod tests {
    use super::super::password::tests::COMPARED;
    use super::*;
    use aurora_testkit::temp_dir;

    /// Replaces the file atomically, as editors do.
    fn replace(path: &Path, text: &str) {
        let new = path.with_extension("new");
        fs::write(&new, text).unwrap();
        fs::rename(&new, path).unwrap();
    }

    #[test]
    fn changed_file_is_reloaded_unless_invalid() {
        let temp = temp_dir("security");
        let path = temp.path().join("security.ini");
        assert!(FileRealm::open(&path).is_err());
        replace(&path, "[users]\nsally = apple");
        let realm = FileRealm::open(&path).unwrap();
        assert!(realm.verify("sally", "apple") && !realm.reload_if_changed());
        replace(&path, "[users]\nsally = pear");
        assert!(realm.reload_if_changed());
        assert!(realm.verify("sally", "pear") && !realm.verify("sally", "apple"));
        replace(&path, "[users\nsally = plum");
        assert!(!realm.reload_if_changed() && realm.verify("sally", "pear"));
        fs::remove_file(&path).unwrap();
        assert!(!realm.reload_if_changed() && realm.verify("sally", "pear"));
        replace(&path, "[users]\nsally = plum");
        assert!(realm.reload_if_changed() && realm.verify("sally", "plum"));
    }

    /// Otherwise response times would reveal which users exist.
    #[test]
    fn unknown_user_takes_as_long_as_known_user() {
        let temp = temp_dir("security");
        let path = temp.path().join("security.ini");
        replace(&path, "[users]\nsally = apple\nkerberos = _");
        let realm = FileRealm::open(&path).unwrap();
        for user in ["sally", "nobody", "kerberos"] {
            let before = COMPARED.get();
            assert!(!realm.verify(user, "pear"));
            assert_eq!(COMPARED.get() - before, 1, "{user}");
        }
        assert!(!realm.verify("nobody", "apple") && !realm.verify("kerberos", "_"));
    }
}
