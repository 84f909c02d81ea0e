//! Macros that implement [`Tagged`](super::Tagged) from a list of numbered fields or variants.

/// Numbers the fields of structs: `Job { 0 name, 1 owner, 2 timeout since 3 }`.
///
/// `Job shared { .. }` sets [`Tagged::IS_SHARED`](crate::tagged::Tagged::IS_SHARED). `Job optional { .. }` makes
/// the default its [empty value](crate::tagged::Tagged::empty).
#[macro_export]
macro_rules! tagged_struct {
    ($($name:ident $($marker:ident)? { $($number:literal $field:ident $(since $since:literal)?),+ $(,)? })+) => { $(
        impl $crate::tagged::Tagged for $name {
            $($crate::tagged_struct!(@$marker);)?

            fn encode(&self, out: &mut $crate::tagged::Encoder) {
                let Self { $($field),+ } = self;
                $crate::tagged_struct!(@encode out, $($number $field $($since)?),+);
            }

            fn decode(
                input: &mut $crate::tagged::Decoder<'_>,
            ) -> Result<Self, $crate::tagged::DecodeError> {
                Ok($crate::tagged_struct!(@decode input, $name, (Self), $($number $field),+))
            }
        }
    )+ };
    (@shared) => { const IS_SHARED: bool = true; };
    (@optional) => {
        fn empty() -> Option<Self> {
            Some(Self::default())
        }

        fn is_empty_value(&self) -> bool {
            *self == Self::default()
        }
    };
    (@encode $out:ident, $($number:literal $field:ident $($since:literal)?),+) => {{
        let mut mask = 0_u64;
        $(if !$crate::tagged::Tagged::is_empty_value($field) $(&& $out.admit($since))? {
            mask |= 1 << $number;
        })+
        let start = $out.begin(mask);
        $(if mask & (1 << $number) != 0 {
            $crate::tagged::Tagged::encode($field, $out);
        })+
        $out.end(start);
    }};
    (@decode $input:ident, $name:ident, ($($path:tt)+), $($number:literal $field:ident),+) => {{
        let known = const { $crate::tagged::field_mask(&[$($number),+]) };
        let fields = $input.begin(stringify!($name), known)?;
        let value = $($path)+ { $($field: $input.field(&fields, $number)?),+ };
        $input.end(&fields)?;
        value
    }};
}

/// Numbers the variants of enums: `Shape { 0 Point, 1 Circle(radius), 2 Line { 0 from, 1 to } since 3 }`.
///
/// A variant cannot be omitted: check the level before using a new one. Only a variant in braces can gain fields.
#[macro_export]
macro_rules! tagged_enum {
    ($($name:ident { $(
        $tag:literal $variant:ident
        $(($inner:ident))?
        $({ $($number:literal $field:ident $(since $since:literal)?),+ $(,)? })?
        $(since $level:literal)?
    ),+ $(,)? })+) => { $(
        impl $crate::tagged::Tagged for $name {
            fn encode(&self, out: &mut $crate::tagged::Encoder) {
                match self { $(
                    Self::$variant $(($inner))? $({ $($field),+ })? => {
                        $(out.admit($level);)?
                        out.scalar::<u32>(&$tag);
                        $($crate::tagged::Tagged::encode($inner, out);)?
                        $($crate::tagged_struct!(@encode out, $($number $field $($since)?),+);)?
                    }
                )+ }
            }

            #[deny(unreachable_patterns)]
            fn decode(
                input: &mut $crate::tagged::Decoder<'_>,
            ) -> Result<Self, $crate::tagged::DecodeError> {
                Ok(match input.varint::<u32>()? {
                    $($tag => $crate::tagged_enum!(
                        @decode input, $name, $variant $(($inner))? $({ $($number $field),+ })?
                    ),)+
                    _ => return Err($crate::tagged::DecodeError::Unknown(stringify!($name))),
                })
            }
        }
    )+ };
    (@decode $input:ident, $name:ident, $variant:ident) => { Self::$variant };
    (@decode $input:ident, $name:ident, $variant:ident ($inner:ident)) => {
        Self::$variant($crate::tagged::Tagged::decode($input)?)
    };
    (@decode $input:ident, $name:ident, $variant:ident { $($number:literal $field:ident),+ }) => {
        $crate::tagged_struct!(@decode $input, $name, (Self::$variant), $($number $field),+)
    };
}

/// Encodes tuple structs as their only field.
#[macro_export]
macro_rules! tagged_newtype {
    ($($name:ident),+) => { $(
        impl $crate::tagged::Tagged for $name {
            #[inline]
            fn encode(&self, out: &mut $crate::tagged::Encoder) {
                $crate::tagged::Tagged::encode(&self.0, out);
            }

            #[inline]
            fn decode(
                input: &mut $crate::tagged::Decoder<'_>,
            ) -> Result<Self, $crate::tagged::DecodeError> {
                $crate::tagged::Tagged::decode(input).map(Self)
            }

            fn empty() -> Option<Self> {
                $crate::tagged::Tagged::empty().map(Self)
            }

            #[inline]
            fn is_empty_value(&self) -> bool {
                $crate::tagged::Tagged::is_empty_value(&self.0)
            }
        }
    )+ };
}
