//! Reads typed values from JSON and records the path of every invalid field.
//!
//! serde's derive does not fit here: null means absent, template references turn numbers into strings, and one invalid
//! field must not hide the others.

use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;
use thiserror::Error;

/// Longer durations are clamped to a year.
const SECONDS_MAX: f64 = 366.0 * 86_400.0;

/// An invalid field of the executor data.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{}: {problem}", path.trim_start_matches('.'))]
pub struct FieldError {
    /// The path of the field, such as `.task.processes[0].name`.
    pub path: String,
    problem: &'static str,
}

/// A value or an error message.
pub(super) type Parsed<T> = Result<T, &'static str>;

pub(super) trait FromJson: Default {
    /// Reads `value`, which is null for an absent field. Errors of nested fields go to `errors`.
    fn read(value: &Value, errors: &mut Vec<FieldError>) -> Parsed<Self>;
}

/// Reads a member or list item at the path segment `step`. Returns `default` if it is absent or invalid.
pub(super) fn child<T: FromJson>(
    value: &Value,
    step: std::fmt::Arguments<'_>,
    default: Option<T>,
    errors: &mut Vec<FieldError>,
) -> T {
    let start = errors.len();
    let child = match default {
        Some(default) if value.is_null() => default,
        _ => T::read(value, errors).unwrap_or_else(|problem| {
            let problem = if value.is_null() {
                "is missing"
            } else {
                problem
            };
            let path = String::new();
            errors.push(FieldError { path, problem });
            default.unwrap_or_default()
        }),
    };
    for error in &mut errors[start..] {
        error.path = format!("{step}{}", error.path);
    }
    child
}

/// Declares structs that are read from JSON objects. A field is `name: Type`, with `as "key"` if its key differs and
/// `= default` if it is optional. An `Option` or a nested struct needs no default.
macro_rules! objects {
    ($($(#[$doc:meta])* $name:ident {
        $($(#[$field_doc:meta])* $field:ident $(as $key:literal)?: $type:ty $(= $default:expr)?,)*
    })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct $name {
            $($(#[$field_doc])* pub $field: $type,)*
        }

        impl FromJson for $name {
            fn read(value: &Value, errors: &mut Vec<FieldError>) -> Parsed<Self> {
                if !value.is_object() && !value.is_null() {
                    return Err("must be an object");
                }
                Ok(Self {$($field: {
                    let key = [$($key,)? stringify!($field)][0];
                    child(&value[key], format_args!(".{key}"), None$(.or(Some($default)))?, errors)
                },)*})
            }
        }

        impl Default for $name {
            fn default() -> Self {
                Self::read(&Value::Null, &mut Vec::new()).expect("null reads as an empty object")
            }
        }
    )*};
}
pub(super) use objects;

/// A positive integer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Positive(pub u64);

/// Reads a number, which may be a string: template references are replaced as text.
fn number(value: &Value) -> Option<f64> {
    value
        .as_f64()
        .or_else(|| value.as_str()?.trim().parse().ok())
}

impl FromJson for u32 {
    fn read(value: &Value, _: &mut Vec<FieldError>) -> Parsed<Self> {
        let valid = |n: &f64| n.fract() == 0.0 && (0.0..=f64::from(Self::MAX)).contains(n);
        let count = number(value).filter(valid).map(|n| n as Self);
        count.ok_or("must be a non-negative integer")
    }
}

impl FromJson for Positive {
    fn read(value: &Value, _: &mut Vec<FieldError>) -> Parsed<Self> {
        let valid = |n: &f64| n.fract() == 0.0 && (1.0..=1e18).contains(n);
        let size = number(value).filter(valid).map(|n| Self(n as u64));
        size.ok_or("must be a positive integer")
    }
}

impl FromJson for Duration {
    fn read(value: &Value, _: &mut Vec<FieldError>) -> Parsed<Self> {
        let seconds = number(value).filter(|n| *n >= 0.0);
        let duration = seconds.map(|n| Self::from_secs_f64(n.min(SECONDS_MAX)));
        duration.ok_or("must be a non-negative number of seconds")
    }
}

impl FromJson for bool {
    fn read(value: &Value, _: &mut Vec<FieldError>) -> Parsed<Self> {
        match value {
            Value::Bool(flag) => Ok(*flag),
            Value::Number(number) => Ok(number.as_f64() != Some(0.0)),
            Value::String(text) if text.eq_ignore_ascii_case("true") => Ok(true),
            Value::String(text) if text.eq_ignore_ascii_case("false") => Ok(false),
            _ => Err("must be true or false"),
        }
    }
}

impl FromJson for String {
    fn read(value: &Value, _: &mut Vec<FieldError>) -> Parsed<Self> {
        match value {
            Value::String(text) => Ok(text.clone()),
            Value::Number(number) => Ok(number.to_string()),
            _ => Err("must be a string"),
        }
    }
}

impl FromJson for Value {
    fn read(value: &Value, _: &mut Vec<FieldError>) -> Parsed<Self> {
        Ok(value.clone())
    }
}

impl<T: FromJson> FromJson for Option<T> {
    fn read(value: &Value, errors: &mut Vec<FieldError>) -> Parsed<Self> {
        (!value.is_null())
            .then(|| T::read(value, errors))
            .transpose()
    }
}

impl<T: FromJson> FromJson for Vec<T> {
    fn read(value: &Value, errors: &mut Vec<FieldError>) -> Parsed<Self> {
        let items = value.as_array().ok_or("must be a list")?;
        let read = |(at, item)| child(item, format_args!("[{at}]"), None, errors);
        Ok(items.iter().enumerate().map(read).collect())
    }
}

impl<T: FromJson> FromJson for BTreeMap<String, T> {
    fn read(value: &Value, errors: &mut Vec<FieldError>) -> Parsed<Self> {
        let members = value.as_object().ok_or("must be an object")?;
        let read = |(key, member): (&String, _)| {
            (
                key.clone(),
                child(member, format_args!(".{key}"), None, errors),
            )
        };
        Ok(members.iter().map(read).collect())
    }
}
