//! The shapes of fields, which determine how each is represented in memory and when it is written.
//!
//! Only strings, enums, structs and unions can be unset. An unset number has its default value, and an unset collection
//! is empty, as in upstream's server.

/// Bool, number: a plain value, always written; unset is the default.
pub(crate) mod plain {
    use crate::value::{Input, Output, Read, Value};

    /// Writes the field.
    pub(crate) fn write<T: Value>(value: &T, id: i16, name: &'static str, out: &mut dyn Output) {
        out.field_begin(id, name, T::KIND);
        value.write(out);
        out.field_end();
    }

    pub(crate) fn read<T: Value>(input: &mut dyn Input) -> Read<T> {
        T::read(input)
    }

    #[cfg(test)]
    pub(crate) fn sample<T: Value>(rng: &mut aurora_base::rng::Rng) -> T {
        T::sample(rng)
    }
}

/// String, enum, struct, union: `Option`, written if set.
pub(crate) mod opt {
    use crate::value::{Input, Output, Read, Value};

    /// Writes the field if it is set.
    pub(crate) fn write<T: Value>(
        value: &Option<T>,
        id: i16,
        name: &'static str,
        out: &mut dyn Output,
    ) {
        if let Some(value) = value {
            super::plain::write(value, id, name, out);
        }
    }

    pub(crate) fn read<T: Value>(input: &mut dyn Input) -> Read<Option<T>> {
        T::read_optional(input)
    }

    #[cfg(test)]
    pub(crate) fn sample<T: Value>(rng: &mut aurora_base::rng::Rng) -> Option<T> {
        if rng.one_in(3) {
            None
        } else {
            Some(T::sample(rng))
        }
    }
}

fn write_seq<T: crate::value::Value>(
    values: &[T],
    kind: crate::value::Kind,
    (id, name): (i16, &'static str),
    out: &mut dyn crate::value::Output,
) {
    out.field_begin(id, name, kind);
    out.seq_begin(kind, T::KIND, values.len());
    for value in values {
        out.seq_element();
        value.write(out);
    }
    out.seq_end();
    out.field_end();
}

/// List: `Vec`, always written; unset is empty.
pub(crate) mod list {
    use crate::value::{Input, Kind, Output, Read, Value};

    /// Writes the field.
    pub(crate) fn write<T: Value>(values: &[T], id: i16, name: &'static str, out: &mut dyn Output) {
        super::write_seq(values, Kind::List, (id, name), out);
    }

    /// Reads the elements in order.
    pub(crate) fn read<T: Value>(input: &mut dyn Input) -> Read<Vec<T>> {
        input.seq_begin(T::KIND)?;
        let mut values = Vec::new();
        while input.seq_next()? {
            input.charge(size_of::<T>())?;
            let value = T::read(input).map_err(|error| error.in_element(values.len()))?;
            values.push(value);
        }
        Ok(values)
    }

    #[cfg(test)]
    pub(crate) fn sample<T: Value>(rng: &mut aurora_base::rng::Rng) -> Vec<T> {
        let most = if rng.one_in(20) { 20 } else { 3 };
        (0..rng.below(most)).map(|_| T::sample(rng)).collect()
    }
}

/// Set: `Vec` in the order received, always written; unset is empty. May contain duplicates.
pub(crate) mod set {
    use crate::value::{Kind, Output, Value};

    pub(crate) use super::list::read;
    #[cfg(test)]
    pub(crate) use super::list::sample;

    /// Writes the field.
    pub(crate) fn write<T: Value>(values: &[T], id: i16, name: &'static str, out: &mut dyn Output) {
        super::write_seq(values, Kind::Set, (id, name), out);
    }
}

/// Map from strings: `BTreeMap`, always written; unset is empty.
pub(crate) mod map {
    use crate::value::{Input, Kind, Output, Read, Value};
    use std::collections::BTreeMap;

    /// Writes the field.
    pub(crate) fn write<T: Value>(
        values: &BTreeMap<String, T>,
        id: i16,
        name: &'static str,
        out: &mut dyn Output,
    ) {
        out.field_begin(id, name, Kind::Map);
        out.map_begin(T::KIND, values.len());
        for (key, value) in values {
            out.map_key(key);
            value.write(out);
        }
        out.map_end();
        out.field_end();
    }

    /// Reads the entries. For duplicate keys, the last one wins.
    pub(crate) fn read<T: Value>(input: &mut dyn Input) -> Read<BTreeMap<String, T>> {
        input.map_begin(T::KIND)?;
        let mut values = BTreeMap::new();
        let mut index = 0;
        while let Some(key) = input.map_next()? {
            input.charge(size_of::<(String, T)>())?;
            let value = T::read(input).map_err(|error| error.in_element(index))?;
            values.insert(key, value);
            index += 1;
        }
        Ok(values)
    }

    #[cfg(test)]
    pub(crate) fn sample<T: Value>(rng: &mut aurora_base::rng::Rng) -> BTreeMap<String, T> {
        (0..rng.below(4))
            .map(|_| (String::sample(rng), T::sample(rng)))
            .collect()
    }
}
