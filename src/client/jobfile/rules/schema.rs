//! The schema of jobs, read from `loader/schema.json`; `loader/schema.py` explains its format.

use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The type of an attribute.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    /// A string; numbers are converted.
    String,
    Integer,
    /// A floating-point number.
    Number,
    Boolean,
    /// One of a fixed set of strings.
    Enum(&'static [String]),
    /// A homogeneous list.
    List(&'static Kind),
    /// A map from strings to values of one kind.
    Map(&'static Kind),
    /// The given scalar, or the given struct or list.
    ScalarOr(&'static Kind, &'static Kind),
    /// One value of this kind, or a list of them.
    OneOrList(&'static Kind),
    Struct(&'static Schema),
    /// The first of these structs that matches.
    Choice(&'static [&'static Schema]),
}

#[derive(Debug)]
pub(super) struct Schema {
    /// Name used in error messages.
    pub name: String,
    /// Attributes in declaration order.
    pub fields: Vec<Field>,
}

/// An attribute.
#[derive(Debug)]
pub(super) struct Field {
    /// Attribute name.
    pub name: String,
    /// Attribute type.
    pub kind: Kind,
    /// Whether the attribute is required.
    pub required: bool,
    /// Whether the attribute is an extension to Apache Aurora. References never resolve to extensions.
    pub is_extension: bool,
    pub default: Option<Value>,
}

impl Schema {
    /// Returns whether the attribute exists.
    pub(super) fn has(&self, name: &str) -> bool {
        self.fields.iter().any(|field| field.name == name)
    }

    /// Returns whether the attribute exists and is an extension.
    pub(super) fn is_extension(&self, name: &str) -> bool {
        let mut fields = self.fields.iter();
        fields.any(|field| field.is_extension && field.name == name)
    }
}

type KindsByName<'a> = BTreeMap<&'a str, Kind>;

pub(super) fn job() -> &'static Schema {
    SCHEMAS.0
}

pub(super) fn process() -> &'static Schema {
    SCHEMAS.1
}

static SCHEMAS: LazyLock<(&Schema, &Schema)> = LazyLock::new(|| {
    let text = include_str!("../../loader/schema.json");
    let table: Map<String, Value> = serde_json::from_str(text).expect("the schema is valid JSON");
    read(&table).expect("the schema defines types before use, including Job")
});

fn read(table: &Map<String, Value>) -> Option<(&'static Schema, &'static Schema)> {
    let mut known = KindsByName::from([
        ("Boolean", Kind::Boolean),
        ("Float", Kind::Number),
        ("Integer", Kind::Integer),
        ("String", Kind::String),
    ]);
    for (name, members) in table {
        let made = match members {
            Value::Array(words) => {
                let words = words.iter().map(|word| Some(word.as_str()?.to_owned()));
                Kind::Enum(leak(words.collect::<Option<Vec<_>>>()?))
            }
            _ => {
                let fields = members.as_object()?.iter();
                let fields = fields.map(|(name, declared)| field(name, declared, &known));
                Kind::Struct(leak(Schema {
                    name: name.clone(),
                    fields: fields.collect::<Option<_>>()?,
                }))
            }
        };
        known.insert(name, made);
    }
    structure(known.get("Job")?).zip(structure(known.get("Process")?))
}

fn field(name: &str, declared: &Value, known: &KindsByName<'_>) -> Option<Field> {
    let (words, default) = match declared {
        Value::Array(pair) => (pair.first()?.as_str()?, Some(pair.get(1)?.clone())),
        _ => (declared.as_str()?, None),
    };
    let extension = words.strip_prefix("extension ");
    let words = extension.unwrap_or(words);
    let required = words.strip_prefix("required ");
    Some(Field {
        name: name.to_owned(),
        kind: kind(required.unwrap_or(words), known)?,
        required: required.is_some(),
        is_extension: extension.is_some(),
        default,
    })
}

fn kind(words: &str, known: &KindsByName<'_>) -> Option<Kind> {
    if let Some(item) = words.strip_prefix('[') {
        return Some(Kind::List(leak(kind(item.strip_suffix(']')?, known)?)));
    }
    if let Some(item) = words.strip_prefix('{') {
        return Some(Kind::Map(leak(kind(item.strip_suffix('}')?, known)?)));
    }
    if let Some((scalar @ ("String" | "Boolean"), name)) = words.split_once(" | ") {
        return Some(Kind::ScalarOr(
            leak(kind(scalar, known)?),
            leak(kind(name, known)?),
        ));
    }
    if let Some(item) = words.strip_suffix("...") {
        return Some(Kind::OneOrList(leak(kind(item, known)?)));
    }
    if words.contains(" | ") {
        let names = words.split(" | ");
        let all = names.map(|name| structure(known.get(name)?));
        return Some(Kind::Choice(leak(all.collect::<Option<Vec<_>>>()?)));
    }
    known.get(words).copied()
}

fn structure(kind: &Kind) -> Option<&'static Schema> {
    match kind {
        Kind::Struct(schema) => Some(*schema),
        _ => None,
    }
}

/// Leaks a value: the schema is built once, and its parts refer to each other.
fn leak<T>(value: T) -> &'static T {
    Box::leak(Box::new(value))
}
