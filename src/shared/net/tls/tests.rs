//! Tests with certificates from openssl: valid ones, and the errors for invalid ones.

use super::*;
use aurora_testkit::{TempDir, require_program, temp_dir};
use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

pub(crate) const RSA: &[&str] = &["-newkey", "rsa:2048"];
const P384: &[&str] = &["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:secp384r1"];

/// A directory with a CA and the certificates that it has issued.
pub(crate) struct TestCa(TempDir);

impl TestCa {
    pub(crate) fn new() -> Self {
        Self(temp_dir("tls"))
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn issue(&self, name: &str, key: &[&str]) -> TlsFiles {
        let script = aurora_testkit::repository().join("tests/fixtures/tls/issue.sh");
        let mut command = Command::new("sh");
        command.arg(script).arg(self.0.path()).arg(name).args(key);
        let made = command.stdin(Stdio::null()).output().unwrap();
        assert!(made.status.success(), "{made:?}");
        TlsFiles {
            certificate: self.path(&format!("{name}.pem")),
            key: self.path(&format!("{name}.key")),
        }
    }

    pub(super) fn openssl(&self, args: &str) {
        let mut command = Command::new("openssl");
        command.args(args.split(' ')).current_dir(self.0.path());
        let done = command.stdin(Stdio::null()).output().unwrap();
        assert!(done.status.success(), "{done:?}");
    }
}

fn current_certificate(tls: &ServerTls) -> Vec<u8> {
    tls.inner.current.0.read().cert[0].to_vec()
}

#[test]
fn only_valid_renewed_certificate_is_loaded() {
    if require_program("openssl").is_none() {
        return;
    }
    let authority = TestCa::new();
    let (one, two) = (authority.issue("one", RSA), authority.issue("two", P384));
    let tls = ServerTls::load(one.clone()).unwrap();
    assert!(tls.is_valid_for("localhost") && tls.is_valid_for("127.0.0.1"));
    assert!(!tls.is_valid_for("other") && !tls.is_valid_for("127.0.0.99"));
    let first = current_certificate(&tls);
    let left = tls.inner.renewal.lock().expires.unwrap().as_second() - clock::wall().as_ms() / 1000;
    assert!((29 * 86_400..=30 * 86_400).contains(&left), "{left}");
    // Simulate the moment between the two writes of a renewal.
    fs::copy(&two.certificate, &one.certificate).unwrap();
    tls.reload();
    assert_eq!(current_certificate(&tls), first);
    let fault = |tls: &ServerTls| tls.inner.renewal.lock().fault.clone();
    assert!(
        matches!(fault(&tls), Some((_, false))),
        "the change must not be reported yet"
    );
    tls.reload();
    let (text, is_told) = fault(&tls).unwrap();
    assert!(is_told && text.contains("does not belong to"), "{text}");
    assert_eq!(current_certificate(&tls), first);
    fs::copy(&two.key, &one.key).unwrap();
    tls.reload();
    assert_ne!(current_certificate(&tls), first);
    assert_eq!(fault(&tls), None);
    fs::remove_file(&one.key).unwrap();
    let second = current_certificate(&tls);
    tls.reload();
    assert!(fault(&tls).unwrap().0.starts_with("cannot read "));
    assert_eq!(current_certificate(&tls), second);
}

#[test]
fn invalid_files_produce_descriptive_errors() {
    if require_program("openssl").is_none() {
        return;
    }
    let authority = TestCa::new();
    let (one, two) = (authority.issue("one", RSA), authority.issue("two", P384));
    authority.openssl("pkey -in one.key -aes256 -passout pass:x -out locked.key");
    authority.openssl("genpkey -algorithm ec -pkeyopt ec_paramgen_curve:secp521r1 -out odd.key");
    let backwards = [
        fs::read(authority.path("middle.pem")),
        fs::read(&one.certificate),
    ];
    fs::write(
        authority.path("backwards.pem"),
        backwards.map(Result::unwrap).concat(),
    )
    .unwrap();
    fs::write(
        authority.path("cut.pem"),
        &fs::read(&one.certificate).unwrap()[..300],
    )
    .unwrap();
    for (certificate, key, part) in [
        ("one.pem", "two.key", "does not belong to the certificate"),
        ("backwards.pem", "one.key", "belongs to certificate 2 of"),
        ("one.pem", "locked.key", "needs a passphrase"),
        ("one.pem", "odd.key", "ECDSA on P-256"),
        ("one.key", "one.key", "has no certificate"),
        ("one.pem", "one.pem", "has no private key"),
        ("cut.pem", "one.key", "is not valid PEM"),
        ("none.pem", "one.key", "none.pem: No such file"),
    ] {
        let files = TlsFiles {
            certificate: authority.path(certificate),
            key: authority.path(key),
        };
        let error = ServerTls::load(files).unwrap_err().to_string();
        assert!(
            error.contains(part) && !error.contains('\n'),
            "{part}: {error}"
        );
    }
    assert!(ServerTls::load(two).is_ok());
}
