//! The key pair that identifies one daemon. It is created on its machine, and the cluster records the public half.

use super::keys::{self, KEY_BYTES, KeyError, KeyKind, SecretKey};
use snow::Builder;
use snow::params::DHChoice;
use snow::resolvers::{CryptoResolver, DefaultResolver};
use std::path::Path;

/// One-way encryption for a known public key.
const PATTERN: &str = "Noise_N_25519_ChaChaPoly_BLAKE2s";
/// An ephemeral key and a tag.
const OVERHEAD_BYTES: usize = 48;

/// An X25519 key pair.
#[derive(Debug)]
pub struct HostKey {
    private: SecretKey,
    public: [u8; KEY_BYTES],
}

impl From<SecretKey> for HostKey {
    fn from(private: SecretKey) -> Self {
        let curve = DefaultResolver.resolve_dh(&DHChoice::Curve25519);
        let mut curve = curve.expect("X25519 is available, as the handshake uses it");
        curve.set(&private.bytes());
        let mut public = [0; KEY_BYTES];
        public.copy_from_slice(curve.pubkey());
        Self { private, public }
    }
}

impl HostKey {
    /// Reads the key, generating it on first use.
    ///
    /// # Errors
    ///
    /// The file is unusable.
    pub fn open(file: &Path) -> Result<Self, KeyError> {
        if !file.exists() {
            keys::generate_for(file, KeyKind::Host, None)?;
        }
        keys::load(file, KeyKind::Host).map(Self::from)
    }

    /// Returns the public key, in hexadecimal.
    pub fn public(&self) -> String {
        hex::encode(self.public)
    }

    pub(super) fn private(&self) -> [u8; KEY_BYTES] {
        self.private.bytes()
    }

    /// Returns a secret that only this key and the holder of `public` can compute.
    pub fn agree(&self, public: &str) -> Option<SecretKey> {
        let public: [u8; KEY_BYTES] = hex::FromHex::from_hex(public).ok()?;
        let mut curve = DefaultResolver.resolve_dh(&DHChoice::Curve25519)?;
        curve.set(&self.private());
        let mut secret = [0; KEY_BYTES];
        curve.dh(&public, &mut secret).ok()?;
        Some(SecretKey::from_bytes(KeyKind::Host, secret))
    }

    /// Decrypts the result of [`seal`], if it is for this key.
    pub fn unseal(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        let (private, mut plain) = (self.private(), vec![0; sealed.len()]);
        let state = builder()
            .local_private_key(&private)
            .ok()?
            .build_responder();
        let length = state.ok()?.read_message(sealed, &mut plain).ok()?;
        plain.truncate(length);
        Some(plain)
    }
}

/// Encrypts up to 65,000 bytes for the holder of a public key. The result does not identify its sender.
pub fn seal(public: &str, plain: &[u8]) -> Option<Vec<u8>> {
    let public: [u8; KEY_BYTES] = hex::FromHex::from_hex(public).ok()?;
    let state = builder().remote_public_key(&public).ok()?.build_initiator();
    let mut sealed = vec![0; plain.len() + OVERHEAD_BYTES];
    state.ok()?.write_message(plain, &mut sealed).ok()?;
    Some(sealed)
}

fn builder<'a>() -> Builder<'a> {
    Builder::new(PATTERN.parse().expect("the pattern is well formed"))
}
