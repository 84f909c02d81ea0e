//! The macros that define the API types once for all encodings.
//!
//! A field is written as `ID rust_name "idlName": SHAPE Type`, with the shapes of [`super::shape`].

/// The Rust type of a field.
macro_rules! shape_type {
    (plain $ty:ty) => { $ty };
    (opt $ty:ty) => { Option<$ty> };
    (list $ty:ty) => { Vec<$ty> };
    (set $ty:ty) => { Vec<$ty> };
    (map $ty:ty) => { std::collections::BTreeMap<String, $ty> };
}

/// The wire type of a field.
macro_rules! shape_kind {
    (plain $ty:ty) => {
        <$ty as crate::value::Value>::KIND
    };
    (opt $ty:ty) => {
        <$ty as crate::value::Value>::KIND
    };
    (list $ty:ty) => {
        crate::value::Kind::List
    };
    (set $ty:ty) => {
        crate::value::Kind::Set
    };
    (map $ty:ty) => {
        crate::value::Kind::Map
    };
}

/// The collection kind of a field.
macro_rules! shape_doc {
    (plain) => {
        None
    };
    (opt) => {
        None
    };
    (list) => {
        Some(crate::catalog::Collection::List)
    };
    (set) => {
        Some(crate::catalog::Collection::Set)
    };
    (map) => {
        Some(crate::catalog::Collection::Map)
    };
}

/// The default value of a field.
macro_rules! shape_default {
    () => {
        Default::default()
    };
    ($default:expr) => {
        $default
    };
}

/// A random value of a field, for tests. A field with a default is never unset, since it would be read back as the
/// default.
#[cfg(test)]
macro_rules! shape_sample {
    ($shape:ident $ty:ty, $rng:ident) => {
        crate::shape::$shape::sample::<$ty>($rng)
    };
    (opt $ty:ty, $rng:ident, $default:expr) => {
        Some(<$ty as crate::value::Value>::sample($rng))
    };
}

/// Defines structs.
macro_rules! thrift_struct {
    ($(
        $(#[$meta:meta])*
        $name:ident { $(
            $id:literal $field:ident $idl:literal : $shape:ident $ty:ty $(= $default:expr)?
        ),* $(,)? }
    )+) => { $(
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq)]
        pub struct $name { $(
            #[doc = concat!("Field ", $id, ", `", $idl, "`.")]
            pub $field: crate::describe::shape_type!($shape $ty),
        )* }

        impl Default for $name {
            fn default() -> Self {
                Self { $( $field: crate::describe::shape_default!($($default)?), )* }
            }
        }

        impl crate::value::Value for $name {
            const DOC: crate::catalog::TypeDoc =
                crate::catalog::TypeDoc::Struct(&crate::catalog::StructDoc {
                    rust_name: stringify!($name),
                    is_union: false,
                    fields: &[ $( crate::catalog::FieldDoc {
                        id: $id,
                        name: $idl,
                        collection: crate::describe::shape_doc!($shape),
                        of: <$ty as crate::value::Value>::DOC,
                    }, )* ],
                });
            const KIND: crate::value::Kind = crate::value::Kind::Struct;

            fn write(&self, out: &mut dyn crate::value::Output) {
                out.struct_begin();
                $( crate::shape::$shape::write(&self.$field, $id, $idl, out); )*
                out.struct_end();
            }

            fn read(
                input: &mut dyn crate::value::Input,
            ) -> crate::value::Read<Self> {
                const FIELDS: &[crate::value::FieldInfo] = &[ $(
                    crate::value::FieldInfo {
                        id: $id,
                        name: $idl,
                        kind: crate::describe::shape_kind!($shape $ty),
                    },
                )* ];
                let mut value = Self::default();
                input.struct_begin()?;
                while let Some(field) = crate::value::next_field(input, FIELDS)? {
                    match field.id {
                        $( $id => {
                            value.$field = crate::shape::$shape::read::<$ty>(input)
                                .map_err(|error| error.in_field($idl))?;
                        } )*
                        other => unreachable!("field {other} is not in FIELDS"),
                    }
                    input.field_end()?;
                }
                Ok(value)
            }

            #[cfg(test)]
            fn sample(rng: &mut aurora_base::rng::Rng) -> Self {
                Self { $( $field: crate::describe::shape_sample!(
                    $shape $ty, rng $(, $default)?
                ), )* }
            }
        }
    )+ };
}

/// Defines unions, in which exactly one member is set. A union declared with `or` also has a variant for unknown
/// members.
macro_rules! thrift_union {
    ($(
        $(#[$meta:meta])*
        $name:ident $( or $unknown:ident )? {
            $( $id:literal $variant:ident $idl:literal : $ty:ty ),* $(,)?
        }
    )+) => { $(
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq)]
        pub enum $name {
            $(
                #[doc = concat!("Field ", $id, ", `", $idl, "`.")]
                $variant($ty),
            )*
            $(
                #[doc = "An unknown member."]
                $unknown,
            )?
        }

        impl crate::value::Value for $name {
            const DOC: crate::catalog::TypeDoc =
                crate::catalog::TypeDoc::Struct(&crate::catalog::StructDoc {
                    rust_name: stringify!($name),
                    is_union: true,
                    fields: &[ $( crate::catalog::FieldDoc {
                        id: $id,
                        name: $idl,
                        collection: None,
                        of: <$ty as crate::value::Value>::DOC,
                    }, )* ],
                });
            const KIND: crate::value::Kind = crate::value::Kind::Struct;

            fn write(&self, out: &mut dyn crate::value::Output) {
                out.union_begin();
                let member = match self {
                    $(
                        Self::$variant(value) => {
                            crate::shape::plain::write(value, $id, $idl, out);
                            Some($idl)
                        }
                    )*
                    $( Self::$unknown => None, )?
                };
                out.union_end(member);
            }

            fn read(
                input: &mut dyn crate::value::Input,
            ) -> crate::value::Read<Self> {
                const FIELDS: &[crate::value::FieldInfo] = &[ $(
                    crate::value::FieldInfo {
                        id: $id,
                        name: $idl,
                        kind: <$ty as crate::value::Value>::KIND,
                    },
                )* ];
                let start = input.offset();
                let mut value = None;
                input.struct_begin()?;
                while let Some(field) = crate::value::next_field(input, FIELDS)? {
                    if value.is_some() {
                        let reason = concat!("several members of union ", stringify!($name));
                        return Err(crate::error::ThriftError::new(start, reason));
                    }
                    value = Some(match field.id {
                        $( $id => crate::value::Value::read(input)
                            .map(Self::$variant)
                            .map_err(|error| error.in_field($idl))?, )*
                        other => unreachable!("field {other} is not in FIELDS"),
                    });
                    input.field_end()?;
                }
                let value = value$( .or(Some(Self::$unknown)) )?;
                value.ok_or_else(|| {
                    let reason = concat!("no known member of union ", stringify!($name));
                    crate::error::ThriftError::new(start, reason)
                })
            }

            #[cfg(test)]
            fn sample(rng: &mut aurora_base::rng::Rng) -> Self {
                let makers: &[fn(&mut aurora_base::rng::Rng) -> Self] = &[ $(
                    |rng| Self::$variant(crate::value::Value::sample(rng)),
                )* ];
                makers[rng.index(makers.len())](rng)
            }
        }
    )+ };
}

/// Defines enums with their names and values.
macro_rules! thrift_enum {
    ($(
        $(#[$meta:meta])*
        $name:ident { $( $variant:ident $idl:literal = $number:literal ),* $(,)? }
    )+) => { $(
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name { $(
            #[doc = concat!("`", $idl, "`, number ", $number, ".")]
            $variant = $number,
        )* }

        impl $name {
            /// All members, in IDL order.
            pub const ALL: &[Self] = &[ $( Self::$variant, )* ];

            const MEMBERS: &[(&str, i32)] = &[ $( ($idl, $number), )* ];

            /// Returns the value on the wire.
            pub const fn number(self) -> i32 {
                self as i32
            }

            /// Returns the name in the IDL.
            pub const fn name(self) -> &'static str {
                match self { $( Self::$variant => $idl, )* }
            }

            /// Returns the member with this value.
            pub const fn from_number(number: i32) -> Option<Self> {
                match number {
                    $( $number => Some(Self::$variant), )*
                    _ => None,
                }
            }

            /// Returns the member with this IDL name.
            pub fn from_name(name: &str) -> Option<Self> {
                match name {
                    $( $idl => Some(Self::$variant), )*
                    _ => None,
                }
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(self.name())
            }
        }

        impl crate::value::Value for $name {
            const DOC: crate::catalog::TypeDoc =
                crate::catalog::TypeDoc::Enum(&crate::catalog::EnumDoc {
                    name: stringify!($name),
                    members: Self::MEMBERS,
                });
            const KIND: crate::value::Kind = crate::value::Kind::I32;

            fn write(&self, out: &mut dyn crate::value::Output) {
                out.member(self.name(), self.number());
            }

            fn read(
                input: &mut dyn crate::value::Input,
            ) -> crate::value::Read<Self> {
                let offset = input.offset();
                <Self as crate::value::Value>::read_optional(input)?.ok_or_else(|| {
                    let reason = concat!("unknown member of enum ", stringify!($name));
                    crate::error::ThriftError::new(offset, reason)
                })
            }

            fn read_optional(
                input: &mut dyn crate::value::Input,
            ) -> crate::value::Read<Option<Self>> {
                Ok(input.member(Self::MEMBERS)?.and_then(Self::from_number))
            }

            #[cfg(test)]
            fn sample(rng: &mut aurora_base::rng::Rng) -> Self {
                Self::ALL[rng.index(Self::ALL.len())]
            }
        }
    )+ };
}

#[cfg(test)]
pub(crate) use shape_sample;
pub(crate) use {
    shape_default, shape_doc, shape_kind, shape_type, thrift_enum, thrift_struct, thrift_union,
};
