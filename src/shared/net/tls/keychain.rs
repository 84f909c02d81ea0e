//! The trust settings of macOS. Its CA file lacks the roots that a user or an employer has added to a keychain.
//!
//! The system's `security` program evaluates them. Linking the Security framework instead would need Apple's SDK.

use aurora_base::base64;
use futures_rustls::pki_types::CertificateDer;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::{fs, io};

/// Returns the path of `security`, on a system that has keychains.
pub(crate) fn program() -> Option<&'static Path> {
    cfg!(target_os = "macos").then_some(Path::new("/usr/bin/security"))
}

/// Returns whether the system trusts a chain for `host`. The server's certificate comes first.
pub(super) fn is_trusted<'a>(
    program: &Path,
    chain: impl Iterator<Item = &'a CertificateDer<'a>>,
    host: &str,
) -> io::Result<bool> {
    let directory = tempfile::Builder::new()
        .permissions(fs::Permissions::from_mode(0o700))
        .tempdir()?;
    let mut command = Command::new(program);
    // With -L, it downloads nothing from the addresses in a certificate.
    command.args(["verify-cert", "-L", "-p", "ssl", "-n", host]);
    for (index, certificate) in chain.enumerate() {
        let path = directory.path().join(format!("{index}.pem"));
        // The program guesses the format, and DER could embed the PEM text of another certificate.
        fs::write(&path, pem(certificate))?;
        command.arg("-c").arg(path);
    }
    Ok(command.output()?.status.success())
}

fn pem(der: &[u8]) -> String {
    let lines = Vec::from_iter(der.chunks(48).map(base64::encode)).join("\n");
    format!("-----BEGIN CERTIFICATE-----\n{lines}\n-----END CERTIFICATE-----\n")
}
