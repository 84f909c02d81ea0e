//! Finds duplicate keys in JSON job files.
//!
//! COMPAT: upstream reads them with Python's `json`, where the last value wins, so they are not an error.

use aurora_base::config_file::Json;
use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use std::collections::BTreeSet;
use std::fmt;

/// Returns a warning for each duplicate key, with the line of its first value.
pub(super) fn warnings(file: &str, json: &Json) -> Vec<String> {
    let Duplicates(paths) = json.parse().unwrap_or_default();
    let describe = |path: &Vec<String>| {
        let line = json.line(&Vec::from_iter(path.iter().map(String::as_str)));
        let key = path.last()?;
        Some(format!(
            "{file}:{line}: duplicate key {key:?}; only its last value is used, so remove the others"
        ))
    };
    paths.iter().filter_map(describe).collect()
}

/// The paths of the duplicate keys within a value.
#[derive(Default)]
struct Duplicates(BTreeSet<Vec<String>>);

impl Duplicates {
    fn add_member(&mut self, step: &str, member: Self) {
        for mut path in member.0 {
            path.insert(0, step.to_owned());
            self.0.insert(path);
        }
    }
}

impl<'de> Deserialize<'de> for Duplicates {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(Self::default())
    }
}

macro_rules! accept_scalars {
    ($($method:ident($($value:ty)?)),+) => {
        $(fn $method<E>(self $(, _: $value)?) -> Result<Self, E> { Ok(self) })+
    };
}

impl<'de> Visitor<'de> for Duplicates {
    type Value = Self;

    accept_scalars! { visit_unit(), visit_bool(bool), visit_i64(i64), visit_u64(u64), visit_f64(f64), visit_str(&str) }

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<Self, A::Error> {
        for (index, item) in std::iter::from_fn(|| items.next_element().transpose()).enumerate() {
            self.add_member(&index.to_string(), item?);
        }
        Ok(self)
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut members: A) -> Result<Self, A::Error> {
        let mut seen = BTreeSet::new();
        while let Some((key, member)) = members.next_entry::<String, Self>()? {
            self.add_member(&key, member);
            self.0.extend(seen.replace(key).map(|key| vec![key]));
        }
        Ok(self)
    }
}
