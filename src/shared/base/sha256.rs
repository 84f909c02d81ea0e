//! SHA-256 digests.
//!
//! Every upload and image layer is hashed several times. `ring` has vector code for processors without SHA
//! instructions, and uses those of ARM; `sha2` has neither.

use ring::digest::{Context, SHA256};
use std::{fmt, io};

/// A running hash.
pub struct Sha256(Context);

impl Sha256 {
    /// Starts a hash with `bytes`.
    pub fn of(bytes: impl AsRef<[u8]>) -> Self {
        let mut hash = Self::default();
        hash.update(bytes);
        hash
    }

    /// Appends `bytes` to the input.
    pub fn update(&mut self, bytes: impl AsRef<[u8]>) {
        self.0.update(bytes.as_ref());
    }

    /// Returns the digest of the input so far.
    pub fn digest(&self) -> [u8; 32] {
        let mut digest = [0; 32];
        digest.copy_from_slice(self.0.clone().finish().as_ref());
        digest
    }

    /// Returns the digest in lowercase hexadecimal.
    pub fn hex(&self) -> String {
        hex::encode(self.digest())
    }
}

impl Default for Sha256 {
    fn default() -> Self {
        Self(Context::new(&SHA256))
    }
}

impl fmt::Debug for Sha256 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sha256").finish_non_exhaustive()
    }
}

impl io::Write for Sha256 {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input_in_pieces_has_the_digest_of_fips_180() {
        let mut hash = Sha256::of("a");
        hash.update("b");
        io::copy(&mut &b"c"[..], &mut hash).unwrap();
        let expected = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(hash.hex(), expected);
    }
}
