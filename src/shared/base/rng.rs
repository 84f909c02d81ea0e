//! Seeded randomness: the only source of random numbers and new IDs.

use std::time::Duration;

/// A small, fast generator (xoshiro256++) whose output depends only on the seed.
///
/// Not cryptographically secure: use [`secret_bytes`] for keys.
#[derive(Clone, Debug)]
pub struct Rng {
    state: [u64; 4],
}

impl Rng {
    /// Creates a generator from a seed.
    pub fn from_seed(seed: u64) -> Self {
        // SplitMix64, the seeding recommended by the authors of xoshiro.
        let mut z = seed;
        let mut next = || {
            z = z.wrapping_add(0x9e37_79b9_7f4a_7c15);
            let mut x = z;
            x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            x ^ (x >> 31)
        };
        Self {
            state: [next(), next(), next(), next()],
        }
    }

    /// Creates a generator seeded by the operating system.
    pub fn from_os() -> Self {
        let mut seed = [0; 8];
        secret_bytes(&mut seed);
        Self::from_seed(u64::from_le_bytes(seed))
    }

    /// Returns the next 64 random bits.
    pub fn next_u64(&mut self) -> u64 {
        let s = &mut self.state;
        let result = s[0].wrapping_add(s[3]).rotate_left(23).wrapping_add(s[0]);
        let t = s[1] << 17;
        s[2] ^= s[0];
        s[3] ^= s[1];
        s[1] ^= s[2];
        s[0] ^= s[3];
        s[2] ^= t;
        s[3] = s[3].rotate_left(45);
        result
    }

    /// Returns a number below `bound`, or zero if `bound` is zero.
    pub fn below(&mut self, bound: u64) -> u64 {
        let wide = u128::from(self.next_u64()) * u128::from(bound);
        u64::try_from(wide >> 64).unwrap_or(0)
    }

    /// Returns an index below `len`, or zero if `len` is zero.
    pub fn index(&mut self, len: usize) -> usize {
        usize::try_from(self.below(len as u64)).unwrap_or(0)
    }

    /// Returns a number in `[0, 1)`.
    pub fn unit(&mut self) -> f64 {
        (self.next_u64() >> 11) as f64 / (1u64 << 53) as f64
    }

    /// Returns `true` with probability `1/n`.
    pub fn one_in(&mut self, n: u64) -> bool {
        self.below(n) == 0
    }

    /// Returns a duration in `[low, high)`.
    pub fn duration(&mut self, low: Duration, high: Duration) -> Duration {
        low + high.saturating_sub(low).mul_f64(self.unit())
    }

    /// Returns a random (version 4) UUID in hyphenated form.
    pub fn uuid(&mut self) -> String {
        let mut text = String::with_capacity(36);
        self.push_uuid(&mut text);
        text
    }

    /// Appends [`Rng::uuid`] to `text`.
    pub fn push_uuid(&mut self, text: &mut String) {
        let high = (self.next_u64() & !0xf000) | 0x4000;
        let low = (self.next_u64() & !(0xc000 << 48)) | (0x8000 << 48);
        // `format!` is several times slower, and every task needs a UUID.
        for (half, hyphens) in [(high, [8, 12]), (low, [0, 4])] {
            for digit in 0..16 {
                if hyphens.contains(&digit) {
                    text.push('-');
                }
                let value = usize::from((half >> (60 - 4 * digit)) as u8 & 15);
                text.push(char::from(b"0123456789abcdef"[value]));
            }
        }
    }
}

/// Fills `out` with cryptographically secure random bytes from the operating system.
///
/// # Panics
///
/// If no entropy source is available, since there is no safe fallback.
pub fn secret_bytes(out: &mut [u8]) {
    use std::io::Read;
    std::fs::File::open("/dev/urandom")
        .and_then(|mut file| file.read_exact(out))
        .expect("read /dev/urandom");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn same_seed_yields_same_sequence() {
        let (mut a, mut b) = (Rng::from_seed(7), Rng::from_seed(7));
        for _ in 0..100 {
            assert_eq!(a.next_u64(), b.next_u64());
        }
        assert_ne!(Rng::from_seed(7).next_u64(), Rng::from_seed(8).next_u64());
    }

    #[test]
    fn indexes_cover_range_and_stay_in_bounds() {
        let mut rng = Rng::from_seed(1);
        let mut seen = [false; 5];
        for _ in 0..200 {
            seen[rng.index(5)] = true;
        }
        assert!(seen.iter().all(|s| *s));
        assert_eq!(rng.below(0), 0);
    }

    #[test]
    fn uuids_have_version_and_variant() {
        let uuid = Rng::from_seed(3).uuid();
        assert_eq!(uuid.len(), 36);
        assert_eq!(&uuid[14..15], "4");
        assert!("89ab".contains(&uuid[19..20]));
        let hyphens: Vec<usize> = uuid.match_indices('-').map(|(at, _)| at).collect();
        assert_eq!(hyphens, [8, 13, 18, 23]);
    }
}
