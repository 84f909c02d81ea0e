//! Join tokens: the pre-shared keys of [`Protocol::Join`](crate::Protocol::Join).
//!
//! A token is a public ID and a secret derived from the ID and a cluster key. Every scheduler can therefore
//! authenticate it, and no secret is stored.

use super::keys::{KEY_BYTES, KeyKind, SecretKey};
use std::fmt;
use std::str::FromStr;
use thiserror::Error;

const SECRET_BYTES: usize = 16;

/// A join token. `Display` prints the secret, `Debug` does not.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    id: u64,
    secret: [u8; SECRET_BYTES],
}

impl Token {
    /// Derives the token with this ID from a cluster key.
    pub fn derive(key: &SecretKey, id: u64) -> Self {
        let mut secret = [0; SECRET_BYTES];
        secret.copy_from_slice(&key.derive(&format!("join token {id:016x}"))[..SECRET_BYTES]);
        Self { id, secret }
    }

    /// Returns the pre-shared key for the handshake.
    pub fn key(&self) -> SecretKey {
        let mut bytes = [0; KEY_BYTES];
        bytes[..SECRET_BYTES].copy_from_slice(&self.secret);
        SecretKey::from_bytes(KeyKind::Token, bytes).with_id(self.id)
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}.{}", self.id, hex::encode(self.secret))
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Token({:016x})", self.id)
    }
}

/// The error for an invalid token. The message omits the input, because it may contain most of a real token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("malformed token: expected 16 and 32 hexadecimal digits separated by a dot")]
pub struct MalformedToken;

impl FromStr for Token {
    type Err = MalformedToken;

    fn from_str(text: &str) -> Result<Self, MalformedToken> {
        let (id_digits, secret_digits) = text.trim().split_once('.').ok_or(MalformedToken)?;
        let (mut id, mut secret) = ([0; 8], [0; SECRET_BYTES]);
        hex::decode_to_slice(id_digits, &mut id).map_err(|_| MalformedToken)?;
        hex::decode_to_slice(secret_digits, &mut secret).map_err(|_| MalformedToken)?;
        let id = u64::from_be_bytes(id);
        Ok(Self { id, secret })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(key: u8, id: u64) -> Token {
        Token::derive(&SecretKey::from_bytes(KeyKind::Replica, [key; 32]), id)
    }

    #[test]
    fn secret_depends_on_key_and_id() {
        assert_eq!(token(1, 7), token(1, 7));
        assert_ne!(token(1, 7).secret, token(2, 7).secret);
        assert_ne!(token(1, 7).secret, token(1, 8).secret);
    }

    #[test]
    fn only_complete_token_parses() {
        let text = token(1, 7).to_string();
        assert_eq!(format!(" {text}\r\n").parse(), Ok(token(1, 7)));
        for bad in ["", ".", &text[1..], &text[..48], &format!("{text}00")] {
            assert_eq!(bad.parse::<Token>(), Err(MalformedToken), "{bad}");
        }
        assert_eq!(format!("{:?}", token(1, 7)), "Token(0000000000000007)");
    }
}
