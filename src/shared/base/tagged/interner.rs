//! String interning across the records of a log replay.
//!
//! Each record contains host names, nearly all of which appeared in an earlier record. Without interning, the decoding
//! thread would allocate copies only for the applying thread to compare and free them.

use arcstr::ArcStr;
use foldhash::HashSet;

/// The interner is cleared when it reaches this size. Each host contributes two strings.
const TEXTS_MAX: usize = 50_000;
/// Longer strings are messages, which rarely repeat.
const TEXT_BYTES_MAX: usize = 128;

/// The strings seen in earlier records.
#[derive(Debug, Default)]
pub struct Interner(HashSet<ArcStr>);

impl Interner {
    pub(super) fn accepts(text: &str) -> bool {
        text.len() <= TEXT_BYTES_MAX
    }

    /// Returns a shared copy of `text`.
    pub fn intern(&mut self, text: &str) -> ArcStr {
        if !Self::accepts(text) {
            return text.into();
        }
        if let Some(known) = self.0.get(text) {
            return known.clone();
        }
        if self.0.len() >= TEXTS_MAX {
            self.0.clear();
        }
        let text = ArcStr::from(text);
        self.0.insert(text.clone());
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tagged::{Decoder, Encoder};

    #[test]
    fn repeated_string_is_shared_with_and_without_interner() {
        for length in [1, TEXT_BYTES_MAX + 1] {
            let texts = vec![ArcStr::from("x".repeat(length)); 3];
            let bytes = Encoder::stored(Vec::new(), 2).finish(&texts);
            for interner in [None, Some(&mut Interner::default())] {
                let decoded: Vec<ArcStr> = Decoder::stored(&bytes, interner).finish().unwrap();
                assert_eq!(decoded, texts);
                assert!(decoded.iter().all(|it| ArcStr::ptr_eq(it, &decoded[0])));
            }
        }
    }

    #[test]
    fn short_strings_are_interned_up_to_limit() {
        let mut interner = Interner::default();
        let long = "x".repeat(TEXT_BYTES_MAX + 1);
        assert_eq!(interner.intern(&long), long);
        assert!(interner.0.is_empty());
        for text in (0..=TEXTS_MAX).map(|number| number.to_string()) {
            let first = interner.intern(&text);
            assert!(first == text && ArcStr::ptr_eq(&first, &interner.intern(&text)));
        }
        assert!(interner.0.len() <= TEXTS_MAX);
    }
}
