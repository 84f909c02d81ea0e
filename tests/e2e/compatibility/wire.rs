//! Writes calls field by field, as the generated code of other clients does. It uses none of our codecs, so that
//! missing, empty and obsolete fields arrive as those clients send them.

use serde_json::{Map, Value, json};

/// A value on the wire.
#[derive(Clone, Debug)]
pub(crate) enum Wire {
    Bool(bool),
    Double(f64),
    I32(i32),
    I64(i64),
    /// A map from strings to strings.
    Map(Vec<(String, String)>),
    Set(Kind, Vec<Wire>),
    Struct(Vec<(i16, Wire)>),
    Text(String),
}

/// The element type of a set, which is encoded even if the set is empty.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    I32,
    Struct,
    Text,
}

pub(crate) fn text(value: impl Into<String>) -> Wire {
    Wire::Text(value.into())
}

pub(crate) fn fields<const N: usize>(fields: [(i16, Wire); N]) -> Wire {
    Wire::Struct(fields.into())
}

pub(crate) fn structs(all: Vec<Wire>) -> Wire {
    Wire::Set(Kind::Struct, all)
}

pub(crate) fn numbers<const N: usize>(all: [i32; N]) -> Wire {
    Wire::Set(Kind::I32, all.map(Wire::I32).into())
}

pub(crate) fn texts(all: &[&str]) -> Wire {
    Wire::Set(Kind::Text, all.iter().map(|it| text(*it)).collect())
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::I32 => "i32",
            Self::Struct => "rec",
            Self::Text => "str",
        }
    }

    fn number(self) -> u8 {
        match self {
            Self::I32 => 8,
            Self::Struct => 12,
            Self::Text => 11,
        }
    }
}

impl Wire {
    fn json(&self) -> (&'static str, Value) {
        match self {
            Self::Bool(value) => ("tf", json!(u8::from(*value))),
            Self::Double(value) => ("dbl", json!(value)),
            Self::I32(value) => ("i32", json!(value)),
            Self::I64(value) => ("i64", json!(value)),
            Self::Map(pairs) => {
                let members: Map<_, _> = pairs.iter().map(|(k, v)| (k.clone(), json!(v))).collect();
                ("map", json!(["str", "str", pairs.len(), members]))
            }
            Self::Set(kind, all) => {
                let mut parts = vec![json!(kind.name()), json!(all.len())];
                parts.extend(all.iter().map(|value| value.json().1));
                ("set", parts.into())
            }
            Self::Struct(fields) => {
                let field = |(id, value): &(i16, Self)| {
                    let (kind, value) = value.json();
                    (id.to_string(), json!({ kind: value }))
                };
                let members: Map<_, _> = fields.iter().map(field).collect();
                ("rec", members.into())
            }
            Self::Text(value) => ("str", json!(value)),
        }
    }

    fn number(&self) -> u8 {
        match self {
            Self::Bool(_) => 2,
            Self::Double(_) => 4,
            Self::I32(_) => 8,
            Self::I64(_) => 10,
            Self::Text(_) => 11,
            Self::Struct(_) => 12,
            Self::Map(_) => 13,
            Self::Set(..) => 14,
        }
    }

    fn binary(&self, out: &mut Vec<u8>) {
        match self {
            Self::Bool(value) => out.push(u8::from(*value)),
            Self::Double(value) => out.extend(value.to_be_bytes()),
            Self::I32(value) => out.extend(value.to_be_bytes()),
            Self::I64(value) => out.extend(value.to_be_bytes()),
            Self::Map(pairs) => {
                out.extend([11, 11]);
                out.extend(length(pairs.len()));
                for (key, value) in pairs {
                    string(key, out);
                    string(value, out);
                }
            }
            Self::Set(kind, all) => {
                out.push(kind.number());
                out.extend(length(all.len()));
                all.iter().for_each(|value| value.binary(out));
            }
            Self::Struct(fields) => {
                for (id, value) in fields {
                    out.push(value.number());
                    out.extend(id.to_be_bytes());
                    value.binary(out);
                }
                out.push(0);
            }
            Self::Text(value) => string(value, out),
        }
    }
}

fn length(length: usize) -> [u8; 4] {
    u32::try_from(length).unwrap().to_be_bytes()
}

fn string(text: &str, out: &mut Vec<u8>) {
    out.extend(length(text.len()));
    out.extend(text.as_bytes());
}

/// Encodes a call in the Thrift JSON protocol.
pub(crate) fn json_call(method: &str, arguments: &Wire) -> Vec<u8> {
    let call = json!([1, method, 1, 3, arguments.json().1]);
    call.to_string().into_bytes()
}

/// Encodes a call in the strict binary protocol.
pub(crate) fn binary_call(method: &str, arguments: &Wire) -> Vec<u8> {
    let mut out = vec![0x80, 1, 0, 1];
    string(method, &mut out);
    out.extend(3_i32.to_be_bytes());
    arguments.binary(&mut out);
    out
}
