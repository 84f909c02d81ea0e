//! Decoding errors and their locations.

use std::fmt;

/// A decoding error, with its byte offset and field path.
#[derive(Clone, PartialEq, Eq)]
pub struct ThriftError(Box<Inner>);

#[derive(Clone, PartialEq, Eq)]
struct Inner {
    offset: usize,
    reason: String,
    /// Innermost first; reversed for display.
    path: Vec<Segment>,
}

#[derive(Clone, PartialEq, Eq)]
enum Segment {
    Field(&'static str),
    Index(usize),
}

impl ThriftError {
    /// Creates an error. `reason` is a fragment such as `string is not UTF-8`, and `offset` is a byte offset in the
    /// input.
    pub fn new(offset: usize, reason: impl Into<String>) -> Self {
        Self(Box::new(Inner {
            offset,
            reason: reason.into(),
            path: Vec::new(),
        }))
    }

    /// Prepends the field `name` to the error's path.
    #[must_use]
    pub(crate) fn in_field(mut self, name: &'static str) -> Self {
        self.0.path.push(Segment::Field(name));
        self
    }

    /// Prepends the collection element `index` to the error's path.
    #[must_use]
    pub(crate) fn in_element(mut self, index: usize) -> Self {
        self.0.path.push(Segment::Index(index));
        self
    }

    /// Returns the byte offset of the error.
    pub fn offset(&self) -> usize {
        self.0.offset
    }

    /// Returns the reason, without its location.
    pub fn reason(&self) -> &str {
        &self.0.reason
    }

    /// Returns the path of the field with the error, such as `description.taskConfig.resources[2]`. It is empty at the
    /// top level.
    pub fn path(&self) -> String {
        let mut path = String::new();
        for segment in self.0.path.iter().rev() {
            match segment {
                Segment::Field(name) => {
                    if !path.is_empty() {
                        path.push('.');
                    }
                    path.push_str(name);
                }
                Segment::Index(index) => path.push_str(&format!("[{index}]")),
            }
        }
        path
    }
}

impl fmt::Display for ThriftError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at byte {}", self.0.reason, self.0.offset)?;
        let path = self.path();
        if path.is_empty() {
            Ok(())
        } else {
            write!(f, " in {path}")
        }
    }
}

impl fmt::Debug for ThriftError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ThriftError({self})")
    }
}

impl std::error::Error for ThriftError {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_reports_offset_and_field_path() {
        let error = ThriftError::new(17, "string is not UTF-8")
            .in_field("values")
            .in_element(2)
            .in_field("constraints");
        assert_eq!(
            error.to_string(),
            "string is not UTF-8 at byte 17 in constraints[2].values"
        );
        assert_eq!(ThriftError::new(0, "empty").to_string(), "empty at byte 0");
    }
}
