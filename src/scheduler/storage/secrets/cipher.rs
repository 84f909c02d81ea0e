//! Encryption of secret values: ChaCha20-Poly1305, with the secret's identity and version as associated data.
//!
//! A sealed value is the nonce, then the encrypted value padded with NUL bytes, then the tag.

use super::{SecretId, StoredSecret};
use aurora_base::sync::Mutex;
use aurora_model::SecretValue;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use std::fmt;

/// Values are padded to a multiple of this, to hide the length of passwords.
const BLOCK_BYTES: usize = 256;

/// Encrypts and decrypts the secrets of a cluster. It seals with its first key, and opens with any.
pub struct SecretCipher(Mutex<Vec<Entry>>);

struct Entry {
    bytes: [u8; 32],
    /// The fingerprint under which a rotation can select it.
    name: Option<String>,
}

fn aead(key: &[u8; 32]) -> LessSafeKey {
    LessSafeKey::new(
        UnboundKey::new(&CHACHA20_POLY1305, key).expect("the key has the right length"),
    )
}

fn seal_with(key: &[u8; 32], aad: Aad<String>, value: &[u8], nonce: [u8; NONCE_LEN]) -> Vec<u8> {
    let mut body = value.to_vec();
    body.resize(value.len().next_multiple_of(BLOCK_BYTES), 0);
    let unique = Nonce::assume_unique_for_key(nonce);
    let sealed = aead(key).seal_in_place_append_tag(unique, aad, &mut body);
    sealed.expect("values are far below the cipher's limit");
    [nonce.as_slice(), &body].concat()
}

impl SecretCipher {
    /// The label with which the key is derived from the replica key. Changing it makes all secrets unreadable.
    pub const KEY_LABEL: &str = "aurora secrets 1";

    /// Creates a cipher from a derived key.
    pub fn new(key: &[u8; 32]) -> Self {
        let (bytes, name) = (*key, None);
        Self(Mutex::new(vec![Entry { bytes, name }]))
    }

    /// Adds a derived key. Only one with a `name` can be the target of [`reseal`](Self::reseal).
    pub fn add(&self, bytes: [u8; 32], name: Option<String>) {
        let mut entries = self.0.lock();
        match entries.iter_mut().find(|it| it.bytes == bytes) {
            Some(entry) => entry.name = name.or(entry.name.take()),
            None => entries.push(Entry { bytes, name }),
        }
    }

    /// Encrypts a value without NUL bytes. `nonce` must be random.
    pub fn seal(
        &self,
        id: &SecretId,
        version: u64,
        value: &[u8],
        nonce: [u8; NONCE_LEN],
    ) -> Vec<u8> {
        seal_with(&self.0.lock()[0].bytes, aad(id, version), value, nonce)
    }

    /// Encrypts a secret with the key of this name. Returns `None` if either key is missing.
    pub fn reseal(&self, secret: &StoredSecret, name: &str) -> Option<StoredSecret> {
        let (value, entries) = (self.open(secret)?, self.0.lock());
        let key = entries.iter().find(|it| it.name.as_deref() == Some(name))?;
        // Reusing the nonce is safe, because it has only ever encrypted this same value.
        let (nonce, aad) = (
            *secret.sealed.first_chunk()?,
            aad(&secret.id, secret.version),
        );
        let sealed = seal_with(&key.bytes, aad, &value.0, nonce);
        Some(StoredSecret {
            sealed,
            ..secret.clone()
        })
    }

    /// Decrypts a secret. Returns `None` if it was encrypted with another key, or altered.
    pub fn open(&self, secret: &StoredSecret) -> Option<SecretValue> {
        let (nonce, body) = secret.sealed.split_first_chunk()?;
        self.0.lock().iter().rev().find_map(|key| {
            let (nonce, mut body) = (Nonce::assume_unique_for_key(*nonce), body.to_vec());
            let aad = aad(&secret.id, secret.version);
            let padded = aead(&key.bytes).open_in_place(nonce, aad, &mut body).ok()?;
            let value = padded.split(|byte| *byte == 0).next()?;
            Some(SecretValue(value.to_vec()))
        })
    }
}

/// Unambiguous, because identifiers contain no slash.
fn aad(id: &SecretId, version: u64) -> Aad<String> {
    let (role, environment, name) = (&id.role, &id.environment, &id.name);
    Aad::from(format!("{role}/{environment}/{name}/{version}"))
}

impl fmt::Debug for SecretCipher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretCipher")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(value: &[u8]) -> StoredSecret {
        let id = SecretId::new("shop", "prod", "db");
        StoredSecret {
            sealed: SecretCipher::new(&[1; 32]).seal(&id, 3, value, [2; NONCE_LEN]),
            id,
            version: 3,
            at: Default::default(),
            user: String::new(),
        }
    }

    #[test]
    fn values_round_trip_and_short_ones_have_equal_lengths() {
        let cipher = SecretCipher::new(&[1; 32]);
        for length in [1, 255, 256, 257] {
            let value = vec![b'x'; length];
            assert_eq!(cipher.open(&stored(&value)), Some(SecretValue(value)));
        }
        assert_eq!(stored(b"a").sealed.len(), stored(&[b'a'; 200]).sealed.len());
    }

    #[test]
    fn decryption_needs_the_same_key_identity_version_and_bytes() {
        assert_eq!(SecretCipher::new(&[9; 32]).open(&stored(b"pw")), None);
        let changes: [fn(&mut StoredSecret); 6] = [
            |it| it.id.role.push('x'),
            |it| it.id.environment.push('x'),
            |it| it.id.name.push('x'),
            |it| it.version += 1,
            |it| it.sealed[20] ^= 1,
            |it| it.sealed.truncate(5),
        ];
        for change in changes {
            let mut secret = stored(b"pw");
            change(&mut secret);
            assert_eq!(SecretCipher::new(&[1; 32]).open(&secret), None);
        }
    }
}
