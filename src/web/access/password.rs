//! Passwords in the security file: plaintext, or hashed by `argon2`, `openssl passwd -6` or `htpasswd -B`.

use argon2::Argon2;
use argon2::password_hash::phc::PasswordHash;
use argon2::password_hash::{PasswordHasher, PasswordVerifier};
use aurora_base::sha256::Sha256;
use serde::Deserialize;
use sha_crypt::{PasswordHashRef, ShaCrypt};
use std::fmt;
use subtle::ConstantTimeEq;

/// Memory limit for verifying a hash, in KiB. A mistyped parameter must not exhaust the host's memory.
const ARGON2_KIB_MAX: u32 = 1 << 20;

/// A user's password.
#[derive(Clone, Deserialize, PartialEq, Eq)]
#[serde(try_from = "String")]
pub(super) enum Password {
    /// No password. Nothing matches, and the user must authenticate in another way.
    None,
    Plain(String),
    Argon2(String),
    Bcrypt(String),
    ShaCrypt(String),
}

/// Never prints the password.
impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::None => "None",
            Self::Plain(_) => "Plain",
            Self::Argon2(_) => "Argon2",
            Self::Bcrypt(_) => "Bcrypt",
            Self::ShaCrypt(_) => "ShaCrypt",
        })
    }
}

impl Password {
    /// Parses a password field of the security file.
    ///
    /// # Errors
    ///
    /// Returns a message, which never contains the password.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let is_one_of = |starts: &[&str]| starts.iter().any(|start| text.starts_with(start));
        if text.is_empty() {
            return Err("no password; use _ for a user without one".to_owned());
        }
        if text == "_" {
            return Ok(Self::None);
        }
        if is_one_of(&["$argon2id$", "$argon2i$", "$argon2d$"]) {
            let hash = PasswordHash::new(text).map_err(|error| invalid_hash("Argon2", error))?;
            let cost =
                argon2::Params::try_from(&hash).map_err(|error| invalid_hash("Argon2", error))?;
            if hash.hash.is_none() {
                return Err(invalid_hash("Argon2", "the hash value is missing"));
            }
            if cost.m_cost() > ARGON2_KIB_MAX {
                return Err(invalid_hash(
                    "Argon2",
                    "it requires more than 1 GB of memory",
                ));
            }
            return Ok(Self::Argon2(text.to_owned()));
        }
        if is_one_of(&["$2a$", "$2b$", "$2x$", "$2y$"]) {
            let parts: Result<bcrypt::HashParts, _> = text.parse();
            parts.map_err(|error| invalid_hash("bcrypt", error))?;
            return Ok(Self::Bcrypt(text.to_owned()));
        }
        if is_one_of(&["$5$", "$6$"]) {
            return if is_sha_crypt(text) {
                Ok(Self::ShaCrypt(text.to_owned()))
            } else {
                Err(invalid_hash("SHA-crypt", "a field is missing or truncated"))
            };
        }
        if is_one_of(&["$1$", "$apr1$", "{SHA}", "$y$", "$7$"]) {
            return Err(
                "unsupported hash type; use one that starts with $argon2id$, $6$ or $2b$"
                    .to_owned(),
            );
        }
        Ok(Self::Plain(text.to_owned()))
    }

    /// Whether verification requires computing a hash.
    pub(super) fn is_hashed(&self) -> bool {
        !matches!(self, Self::None | Self::Plain(_))
    }

    /// Verifies `given` against this password. The duration, up to a second for a hash, does not depend on the result.
    pub(super) fn verify(&self, given: &str) -> bool {
        match self {
            Self::None => false,
            Self::Plain(plain) => constant_time_eq(plain.as_bytes(), given.as_bytes()),
            Self::Argon2(hash) => PasswordHash::new(hash).is_ok_and(|hash| {
                let argon2 = Argon2::default();
                argon2.verify_password(given.as_bytes(), &hash).is_ok()
            }),
            Self::Bcrypt(hash) => bcrypt::verify(given, hash).unwrap_or(false),
            Self::ShaCrypt(hash) => PasswordHashRef::new(hash).is_ok_and(|hash| {
                let sha_crypt = ShaCrypt::default();
                sha_crypt.verify_password(given.as_bytes(), hash).is_ok()
            }),
        }
    }
}

/// Whether `text` has the form `$KIND$rounds=NUMBER$SALT$HASH`, where the rounds are optional.
fn is_sha_crypt(text: &str) -> bool {
    let length = if text.starts_with("$5$") { 43 } else { 86 };
    let parts: Vec<&str> = text.split('$').collect();
    let hash = match parts[..] {
        [_, _, _, hash] | [_, _, _, _, hash] => hash,
        _ => return false,
    };
    hash.len() == length && PasswordHashRef::new(text).is_ok()
}

fn invalid_hash(kind: &str, reason: impl fmt::Display) -> String {
    format!("invalid {kind} password hash: {reason}")
}

/// Compares in constant time, revealing neither the position of the first difference nor the length of the secret.
pub(super) fn constant_time_eq(secret: &[u8], given: &[u8]) -> bool {
    #[cfg(test)]
    tests::COMPARED.with(|it| it.set(it.get() + 1));
    let [secret, given] = [secret, given].map(|it| Sha256::of(it).digest());
    secret.ct_eq(&given).into()
}

/// Hashes `password` for the security file.
///
/// # Errors
///
/// If the system's random number generator fails.
pub fn hash_password(password: &str) -> Result<String, argon2::password_hash::Error> {
    let argon2 = Argon2::default();
    let hash: Result<PasswordHash, _> = argon2.hash_password(password.as_bytes());
    hash.map(|hash| hash.to_string())
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use std::cell::Cell;

    thread_local! {
        /// Number of constant-time comparisons on this thread.
        pub(crate) static COMPARED: Cell<u32> = const { Cell::new(0) };
    }

    /// Hashes of `apple` from argon2-cffi, `openssl passwd -6`, `openssl passwd -5` and libxcrypt.
    pub(crate) const HASHES: &[&str] = &[
        "$argon2id$v=19$m=64,t=1,p=1$9XAvTduOlzuFqecRc3tzlg$gCVPpPaQl/OS5dXV8ViJ5QSm93fUvi/Ch182mZoAw7s",
        "$6$.hwqZT4io4s51p65$V.uFmMuKirrAwaD6ldJK0X6CRPwVe9A4brQP1osTH/HDOLZS05JODpIgDNsb5fGO.mY5hnl9QvSpRUEMVRFYA1",
        "$5$d01BJMbEU3bFq8iH$OAwSa5B1Y.GZZa//V7baKxBNY/8j9CSwO.bFwKihMJB",
        "$2y$04$abcdefghijklmnopqrstuuLwBkRtDQcZ4ReAFDyf0hFnrZ7TUmPeu",
    ];

    #[test]
    fn plaintext_and_hashed_passwords_verify() {
        let made = hash_password("apple").unwrap();
        assert!(made.starts_with("$argon2id$"), "{made}");
        assert_ne!(made, hash_password("apple").unwrap());
        for text in HASHES.iter().copied().chain(["apple", &made]) {
            let password = Password::parse(text).unwrap();
            assert!(password.verify("apple"), "{text}");
            for wrong in [
                "",
                "Apple",
                "apple ",
                "appl",
                text.strip_prefix('a').unwrap_or(text),
            ] {
                assert!(!password.verify(wrong), "{text} {wrong}");
            }
            assert!(!format!("{password:?}").contains("ppl"), "{password:?}");
        }
        assert!(!Password::parse("_").unwrap().verify("_"));
    }

    #[test]
    fn corrupt_hash_is_not_treated_as_plaintext() {
        for hash in HASHES {
            let invalid_hash = &hash[..hash.len() / 2];
            let error = Password::parse(invalid_hash).unwrap_err();
            assert!(!error.contains(invalid_hash), "{error}");
        }
        for unknown in [
            "",
            "$1$abc$def",
            "$apr1$a$b",
            "{SHA}0DPiKuNIrrVmD8IUCuw1hQxNqZc=",
        ] {
            assert!(Password::parse(unknown).is_err(), "{unknown}");
        }
    }

    /// A comparison that stops at the first difference would leak the length of the matching prefix.
    #[test]
    fn plain_passwords_are_compared_in_constant_time() {
        let before = COMPARED.get();
        let password = Password::parse("apple").unwrap();
        for given in ["apple", "xpple", "applx", ""] {
            password.verify(given);
        }
        assert_eq!(COMPARED.get() - before, 4);
    }
}
