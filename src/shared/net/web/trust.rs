//! The trusted CAs, read from the same locations as OpenSSL uses.

use crate::tls::keychain;
use aurora_base::config_file;
use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use ureq::tls::{PemItem, parse_pem};

#[derive(Debug, thiserror::Error)]
#[error("certificates in {}: {reason}", .path.display())]
pub struct UnusableCertificates {
    path: PathBuf,
    reason: String,
}

/// The CA bundle paths of common distributions. The last is also that of macOS.
const SYSTEM: [&str; 5] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// The source of the trusted CAs. It is not read until a connection needs it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Trust {
    /// Only the CAs in one file or directory.
    Only(PathBuf),
    /// The system's CAs, and those that the environment adds.
    System {
        /// `SSL_CERT_FILE`
        file: Option<PathBuf>,
        /// `SSL_CERT_DIR`
        directories: Vec<PathBuf>,
        /// The system CA bundle, including CAs added by the administrator.
        store: Option<PathBuf>,
    },
}

impl Trust {
    pub(crate) fn new(variable: &dyn Fn(&str) -> Option<String>) -> Self {
        let directories = variable("SSL_CERT_DIR").unwrap_or_default();
        Self::System {
            file: variable("SSL_CERT_FILE").map(PathBuf::from),
            directories: std::env::split_paths(&directories)
                .filter(|it| !it.as_os_str().is_empty())
                .collect(),
            store: SYSTEM.iter().map(PathBuf::from).find(|it| it.is_file()),
        }
    }

    /// As in OpenSSL, each variable replaces one half of the system store: its file or its directory. Both halves hold
    /// the same CAs, so the store applies unless both are replaced.
    fn includes_system(&self) -> bool {
        matches!(self, Self::System { file, directories, .. } if file.is_none() || directories.is_empty())
    }

    /// Returns the program that consults the keychains, which are part of the system store.
    pub(crate) fn keychain(&self) -> Option<&'static Path> {
        keychain::program().filter(|_| self.includes_system())
    }

    /// Reads the certificates, as DER.
    ///
    /// # Errors
    ///
    /// If a specified file is unreadable or contains no certificate.
    pub(crate) fn read(&self) -> Result<BTreeSet<Vec<u8>>, UnusableCertificates> {
        let mut found = BTreeSet::new();
        match self {
            Self::Only(path) => add(path, &mut found)?,
            Self::System {
                file,
                directories,
                store,
            } => {
                for path in file.iter().chain(directories) {
                    add(path, &mut found)?;
                }
                if self.includes_system() {
                    store.as_ref().map_or(Ok(()), |it| add(it, &mut found))?;
                }
            }
        }
        Ok(found)
    }
}

/// Adds the certificates of a file, or of all files in a directory.
fn add(path: &Path, found: &mut BTreeSet<Vec<u8>>) -> Result<(), UnusableCertificates> {
    let named = |reason: String| UnusableCertificates {
        path: path.to_owned(),
        reason,
    };
    let files = if path.is_dir() {
        files_in(path).map_err(|error| named(error.to_string()))?
    } else {
        vec![path.to_owned()]
    };
    let mut count = 0;
    for file in &files {
        let pem = match config_file::read_lossy(file) {
            Ok(pem) => pem,
            // Ignore a dangling link among the many files of a directory.
            Err(_) if path != file => continue,
            Err(error) => return Err(named(error.to_string())),
        };
        for item in parse_pem(pem.as_bytes()) {
            match item {
                Ok(PemItem::Certificate(certificate)) => {
                    count += 1;
                    found.insert(certificate.der().to_owned());
                }
                Ok(_) => {}
                Err(_) if path != file => {}
                Err(_) => return Err(named("the file is not valid PEM".to_owned())),
            }
        }
    }
    match count {
        0 => Err(named("none found".to_owned())),
        _ => Ok(()),
    }
}

fn files_in(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(directory)?;
    let paths = entries.map(|entry| entry.map(|it| it.path()));
    let paths: Vec<PathBuf> = paths.collect::<io::Result<_>>()?;
    Ok(paths.into_iter().filter(|it| it.is_file()).collect())
}
