//! Encodings of numbers, strings and containers.

use super::{DecodeError, Decoder, Encoder, Tagged};
use crate::clock::Timestamp;
use arcstr::ArcStr;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Limits the capacity reserved for a list before its elements have been decoded.
const PREALLOCATED_MAX: usize = 1_024;

/// Makes the default of a type its empty value.
macro_rules! empty_if {
    (|$value:ident| $is_empty:expr) => {
        fn empty() -> Option<Self> {
            Some(Self::default())
        }

        #[inline]
        fn is_empty_value(&self) -> bool {
            let $value = self;
            $is_empty
        }
    };
}

macro_rules! scalars {
    ($($name:ty),+) => { $(
        impl Tagged for $name {
            #[inline]
            fn encode(&self, out: &mut Encoder) {
                out.scalar(self);
            }

            #[inline]
            fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
                input.scalar()
            }

            empty_if!(|value| *value == Self::default());
        }
    )+ };
}

scalars!(bool, u8, u16, u32, u64, i32, i64, String, Arc<str>);
crate::tagged_newtype!(Timestamp);

impl Tagged for ArcStr {
    fn encode(&self, out: &mut Encoder) {
        out.text(self);
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        input.text()
    }
}

impl<T: Tagged + Send + Sync + 'static> Tagged for Arc<T> {
    fn encode(&self, out: &mut Encoder) {
        if T::IS_SHARED {
            out.shared(self);
        } else {
            T::encode(self, out);
        }
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        if T::IS_SHARED {
            input.shared()
        } else {
            T::decode(input).map(Self::new)
        }
    }
}

impl<T: Tagged> Tagged for Box<T> {
    fn encode(&self, out: &mut Encoder) {
        T::encode(self, out);
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        T::decode(input).map(Self::new)
    }
}

impl<T: Tagged> Tagged for Option<T> {
    fn encode(&self, out: &mut Encoder) {
        out.scalar(&self.is_some());
        if let Some(value) = self {
            value.encode(out);
        }
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let is_some: bool = input.scalar()?;
        is_some.then(|| T::decode(input)).transpose()
    }

    empty_if!(|option| option.is_none());
}

impl<A: Tagged, B: Tagged> Tagged for (A, B) {
    fn encode(&self, out: &mut Encoder) {
        self.0.encode(out);
        self.1.encode(out);
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok((A::decode(input)?, B::decode(input)?))
    }
}

impl<T: Tagged> Tagged for Vec<T> {
    fn encode(&self, out: &mut Encoder) {
        out.scalar(&self.len());
        self.iter().for_each(|value| value.encode(out));
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let count = input.count()?;
        let mut values = Self::with_capacity(count.min(PREALLOCATED_MAX));
        for _ in 0..count {
            values.push(T::decode(input)?);
        }
        Ok(values)
    }

    empty_if!(|list| list.is_empty());
}

impl<T: Tagged + Ord> Tagged for BTreeSet<T> {
    fn encode(&self, out: &mut Encoder) {
        out.scalar(&self.len());
        self.iter().for_each(|value| value.encode(out));
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Vec::decode(input).map(Self::from_iter)
    }

    empty_if!(|set| set.is_empty());
}

impl<K: Tagged + Ord, V: Tagged> Tagged for BTreeMap<K, V> {
    fn encode(&self, out: &mut Encoder) {
        out.scalar(&self.len());
        for (key, value) in self {
            key.encode(out);
            value.encode(out);
        }
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Vec::decode(input).map(Self::from_iter)
    }

    empty_if!(|map| map.is_empty());
}
