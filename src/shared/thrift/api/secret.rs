//! Arguments and results of the methods for secrets.

use super::JobKey;
use crate::catalog::TypeDoc;
use crate::describe::thrift_struct;
use crate::value::{Input, Kind, Output, Read, Value};
use std::fmt;

/// The reason why an environment variable cannot hold a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.as_str())]
pub enum InvalidSecret {
    Nul,
    TooLarge,
}

impl InvalidSecret {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Nul => {
                "The value contains a NUL byte, which an environment variable cannot hold. Encode it with base64."
            }
            Self::TooLarge => "The value is larger than the limit of 64 KiB.",
        }
    }
}

/// A string that `Debug` does not print.
#[derive(Clone, PartialEq, Eq)]
pub struct SecretText(pub String);

impl SecretText {
    /// Maximum length of a value, in bytes. Linux limits an environment variable to twice that.
    pub const BYTES_MAX: usize = 64 << 10;

    /// Checks that the string is a valid environment variable value.
    ///
    /// # Errors
    ///
    /// The error contains no part of the value.
    pub fn check(&self) -> Result<(), InvalidSecret> {
        if self.0.len() > Self::BYTES_MAX {
            Err(InvalidSecret::TooLarge)
        } else if self.0.contains('\0') {
            Err(InvalidSecret::Nul)
        } else {
            Ok(())
        }
    }
}

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(aurora_base::secret::HIDDEN)
    }
}

impl Value for SecretText {
    const DOC: TypeDoc = String::DOC;
    const KIND: Kind = String::KIND;

    fn write(&self, out: &mut dyn Output) {
        self.0.write(out);
    }

    fn read(input: &mut dyn Input) -> Read<Self> {
        String::read(input).map(Self)
    }

    #[cfg(test)]
    fn sample(rng: &mut aurora_base::rng::Rng) -> Self {
        Self(String::sample(rng))
    }
}

thrift_struct! {
    /// Identifies a secret.
    SecretKey {
        1 role "role": opt String,
        2 environment "environment": opt String,
        3 name "name": opt String,
    }

    /// The current version of a secret, without its value. Outdated jobs still use an earlier version.
    SecretSummary {
        1 key "key": opt SecretKey,
        2 version "version": plain i64,
        3 updated_ms "updatedMs": plain i64,
        4 user "user": opt String,
        5 is_readable "isReadable": plain bool,
        6 jobs "jobs": list JobKey,
        7 outdated_jobs "outdatedJobs": list JobKey,
    }

    /// The arguments of `setSecret`.
    SetSecret {
        1 key "key": opt SecretKey,
        2 value "value": opt SecretText,
        // Replaces `value` in a dry run. It is not a flag, so that a lost field cannot store the value.
        3 dry_run_value "dryRunValue": opt SecretText,
    }

    /// The arguments of `removeSecret`.
    RemoveSecret {
        1 key "key": opt SecretKey,
    }

    /// The arguments of `listSecrets`. Both are optional filters.
    ListSecrets {
        1 role "role": opt String,
        2 environment "environment": opt String,
    }

    /// The secret that was set. It is unchanged if it already had that value.
    SetSecretResult {
        1 secret "secret": opt SecretSummary,
        2 is_changed "isChanged": plain bool,
    }

    /// The secrets that the caller may list.
    ListSecretsResult {
        1 secrets "secrets": list SecretSummary,
    }
}
