//! The traits that connect values to protocols.

use super::catalog::TypeDoc;
use super::error::ThriftError;

#[cfg(test)]
use aurora_base::rng::Rng;

/// The result of a decoding operation.
pub type Read<T> = Result<T, ThriftError>;

/// Maximum nesting depth of collections and structs.
pub(crate) const MAX_DEPTH: usize = 64;

/// The wire types of Thrift, numbered as in the binary protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A boolean.
    Bool = 2,
    /// A signed 8-bit integer.
    Byte = 3,
    /// A 64-bit IEEE 754 number.
    Double = 4,
    /// A signed 16-bit integer.
    I16 = 6,
    /// A signed 32-bit integer, or an enum.
    I32 = 8,
    /// A signed 64-bit integer.
    I64 = 10,
    /// A string or binary value.
    String = 11,
    /// A struct or union.
    Struct = 12,
    Map = 13,
    /// An unordered collection.
    Set = 14,
    /// An ordered collection.
    List = 15,
}

impl Kind {
    /// Returns the type with this number in the binary protocol.
    pub const fn from_number(number: u8) -> Option<Self> {
        Some(match number {
            2 => Self::Bool,
            3 => Self::Byte,
            4 => Self::Double,
            6 => Self::I16,
            8 => Self::I32,
            10 => Self::I64,
            11 => Self::String,
            12 => Self::Struct,
            13 => Self::Map,
            14 => Self::Set,
            15 => Self::List,
            _ => return None,
        })
    }

    /// Returns the name used in error messages.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Bool => "bool",
            Self::Byte => "byte",
            Self::Double => "double",
            Self::I16 => "i16",
            Self::I32 => "i32",
            Self::I64 => "i64",
            Self::String => "string",
            Self::Struct => "struct",
            Self::Map => "map",
            Self::Set => "set",
            Self::List => "list",
        }
    }
}

/// The definition of a field in a struct, argument list or union.
#[derive(Clone, Copy, Debug)]
pub struct FieldInfo {
    pub id: i16,
    /// The name in the IDL.
    pub name: &'static str,
    /// The wire type.
    pub kind: Kind,
}

/// The header of a field in the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FieldHead {
    /// The field ID; `None` for an unknown name (plain JSON only).
    pub id: Option<i16>,
    /// The wire type; `None` if the encoding omits it (plain JSON only).
    pub kind: Option<Kind>,
}

/// An encoder. Writing cannot fail, because the output is in memory.
pub trait Output {
    /// Returns the bytes written so far. They may be taken between any two calls.
    fn buffer(&mut self) -> &mut Vec<u8>;
    /// Starts a struct or union.
    fn struct_begin(&mut self) {}
    fn struct_end(&mut self);
    /// Starts a union; the member that is set follows as a field, if there is one.
    fn union_begin(&mut self) {
        self.struct_begin();
    }
    /// Ends a union. `member` is the name of the member that is set.
    fn union_end(&mut self, _member: Option<&'static str>) {
        self.struct_end();
    }
    /// Starts a field; its value follows.
    fn field_begin(&mut self, id: i16, name: &'static str, kind: Kind);
    fn field_end(&mut self) {}
    /// Starts a list or set ([`Kind::List`], [`Kind::Set`]) of `len` elements.
    fn seq_begin(&mut self, kind: Kind, element: Kind, len: usize);
    /// Called before each element.
    fn seq_element(&mut self) {}
    /// Ends a list or set.
    fn seq_end(&mut self) {}
    /// Starts a map from strings to `len` values.
    fn map_begin(&mut self, value: Kind, len: usize);
    /// Writes a key; its value follows.
    fn map_key(&mut self, key: &str) {
        self.string(key);
    }
    fn map_end(&mut self) {}
    /// Writes a boolean.
    fn bool(&mut self, value: bool);
    /// Writes a 32-bit integer.
    fn i32(&mut self, value: i32);
    /// Writes a 64-bit integer.
    fn i64(&mut self, value: i64);
    /// Writes a double.
    fn double(&mut self, value: f64);
    /// Writes a string.
    fn string(&mut self, value: &str);
    /// Writes an enum member: its value, or its name in plain JSON.
    fn member(&mut self, _name: &'static str, number: i32) {
        self.i32(number);
    }
}

/// A decoder. Every method fails on invalid input, with the offset of the error.
pub trait Input {
    /// Returns the offset of the next byte, for errors.
    fn offset(&self) -> usize;
    /// Enters a struct or union.
    fn struct_begin(&mut self) -> Read<()>;
    /// Returns the next field of the innermost struct, or `None` after leaving the struct.
    fn field_begin(&mut self, fields: &'static [FieldInfo]) -> Read<Option<FieldHead>>;
    /// Called after each field's value.
    fn field_end(&mut self) -> Read<()> {
        Ok(())
    }
    /// Enters a list or set; its elements must be of the kind `element`.
    fn seq_begin(&mut self, element: Kind) -> Read<()>;
    /// Returns true if another element follows, or false after leaving the collection.
    fn seq_next(&mut self) -> Read<bool>;
    /// Enters a map from strings; its values must be of the kind `value`.
    fn map_begin(&mut self, value: Kind) -> Read<()>;
    /// Returns the next key, whose value follows, or `None` after leaving the map.
    fn map_next(&mut self) -> Read<Option<String>>;
    /// Reads a boolean.
    fn bool(&mut self) -> Read<bool>;
    /// Reads a 32-bit integer.
    fn i32(&mut self) -> Read<i32>;
    /// Reads a 64-bit integer.
    fn i64(&mut self) -> Read<i64>;
    fn double(&mut self) -> Read<f64>;
    fn string(&mut self) -> Read<String>;
    /// Reads the value of an enum member. Returns `None` for a name that is not in `members`.
    fn member(&mut self, _members: &'static [(&'static str, i32)]) -> Read<Option<i32>> {
        self.i32().map(Some)
    }
    /// Skips a value.
    fn skip(&mut self, kind: Option<Kind>) -> Read<()>;
    /// Lowers the memory budget to at most `bytes`. It covers the elements of collections, but not the text of strings.
    fn limit_memory(&mut self, bytes: usize);
    /// Charges `bytes` to the memory budget before an allocation. Fails if a small input requires too much memory.
    fn charge(&mut self, bytes: usize) -> Read<()>;
}

/// A value that can be represented in every encoding.
pub trait Value: Sized {
    /// Metadata of the type.
    const DOC: TypeDoc;
    /// The wire type.
    const KIND: Kind;

    fn write(&self, out: &mut dyn Output);

    /// Reads a value.
    ///
    /// # Errors
    ///
    /// If the input is not a valid value of this type.
    fn read(input: &mut dyn Input) -> Read<Self>;

    /// Reads the value of an optional field. An unknown enum member counts as unset.
    ///
    /// # Errors
    ///
    /// If the input is not a valid value of this type.
    fn read_optional(input: &mut dyn Input) -> Read<Option<Self>> {
        Self::read(input).map(Some)
    }

    /// Returns a random value, for tests.
    #[cfg(test)]
    fn sample(rng: &mut Rng) -> Self;
}

macro_rules! primitive {
    ($($ty:ty, $kind:ident, $method:ident, $sample:expr;)+) => { $(
        impl Value for $ty {
            const DOC: TypeDoc = TypeDoc::$kind;
            const KIND: Kind = Kind::$kind;

            fn write(&self, out: &mut dyn Output) {
                out.$method(*self);
            }

            fn read(input: &mut dyn Input) -> Read<Self> {
                input.$method()
            }

            #[cfg(test)]
            fn sample(rng: &mut Rng) -> Self {
                let sample: fn(&mut Rng) -> Self = $sample;
                sample(rng)
            }
        }
    )+ };
}

primitive! {
    bool, Bool, bool, |rng| rng.one_in(2);
    i32, I32, i32, |rng| match rng.below(4) {
        0 => [0, -1, i32::MIN, i32::MAX][rng.index(4)],
        1 => i32::try_from(rng.below(300)).unwrap_or(0),
        _ => rng.next_u64() as i32,
    };
    i64, I64, i64, |rng| match rng.below(4) {
        0 => [0, -1, i64::MIN, i64::MAX][rng.index(4)],
        1 => i64::try_from(rng.below(300)).unwrap_or(0),
        _ => rng.next_u64() as i64,
    };
    f64, Double, double, |rng| match rng.below(3) {
        0 => [0.0, -0.0, 1e300, -1.5e-300, f64::MAX, f64::MIN_POSITIVE][rng.index(6)],
        _ => rng.unit() * 1000.0,
    };
}

impl Value for String {
    const DOC: TypeDoc = TypeDoc::String;
    const KIND: Kind = Kind::String;

    fn write(&self, out: &mut dyn Output) {
        out.string(self);
    }

    fn read(input: &mut dyn Input) -> Read<Self> {
        input.string()
    }

    #[cfg(test)]
    fn sample(rng: &mut Rng) -> Self {
        const ALPHABET: [&str; 12] = [
            "a", "Z", "0", "\"", "\\", "\n", "\u{1}", "é", "\u{2028}", "𝄞", "/", "</",
        ];
        (0..rng.below(9))
            .map(|_| ALPHABET[rng.index(ALPHABET.len())])
            .collect()
    }
}

/// Returns the next field that is listed in `fields`, skipping all others.
///
/// # Errors
///
/// If a known field has the wrong wire type. Silently dropping it, as Apache's generated code does, could turn "kill
/// these instances" into "kill all".
pub(crate) fn next_field(
    input: &mut dyn Input,
    fields: &'static [FieldInfo],
) -> Read<Option<&'static FieldInfo>> {
    while let Some(head) = input.field_begin(fields)? {
        let known = fields.iter().find(|field| Some(field.id) == head.id);
        match known {
            Some(field) if head.kind.is_none_or(|kind| kind == field.kind) => {
                return Ok(Some(field));
            }
            Some(field) => {
                let found = head.kind.map_or("nothing", Kind::name);
                let reason = format!("expected {}, found {found}", field.kind.name());
                return Err(ThriftError::new(input.offset(), reason).in_field(field.name));
            }
            None => {
                input.skip(head.kind)?;
                input.field_end()?;
            }
        }
    }
    Ok(None)
}
