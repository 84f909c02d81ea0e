//! Reader state: the open structs and collections, and the memory budget.

use crate::error::ThriftError;
use crate::value::{Kind, MAX_DEPTH, Read};

/// The base memory budget for any input.
const FREE_BYTES: usize = 1 << 20;
/// The additional memory budget per byte of input.
const BYTES_PER_INPUT_BYTE: usize = 32;

/// A stack of open structs and collections with its limits.
pub(crate) struct Frames<F> {
    open: Vec<F>,
    left_to_charge: usize,
}

impl<F> Frames<F> {
    /// Creates the stack for an input of `len` bytes.
    pub(crate) fn new(len: usize) -> Self {
        Self {
            open: Vec::new(),
            left_to_charge: len
                .saturating_mul(BYTES_PER_INPUT_BYTE)
                .saturating_add(FREE_BYTES),
        }
    }

    /// Enters a struct or collection.
    pub(crate) fn push(&mut self, offset: usize, frame: F) -> Read<()> {
        if self.open.len() >= MAX_DEPTH {
            return Err(ThriftError::new(
                offset,
                format!("nesting deeper than {MAX_DEPTH} levels"),
            ));
        }
        self.open.push(frame);
        Ok(())
    }

    /// Returns the innermost frame.
    ///
    /// # Panics
    ///
    /// If no frame is open.
    pub(crate) fn top(&mut self) -> &mut F {
        self.open.last_mut().expect("a frame is open")
    }

    /// Leaves the innermost struct or collection.
    pub(crate) fn pop(&mut self) {
        self.open.pop();
    }

    /// Returns the nesting depth.
    pub(crate) fn depth(&self) -> usize {
        self.open.len()
    }

    /// Lowers the memory budget to at most `bytes`.
    pub(crate) fn limit_memory(&mut self, bytes: usize) {
        self.left_to_charge = self.left_to_charge.min(bytes);
    }

    /// Charges `bytes` to the memory budget.
    pub(crate) fn charge(&mut self, offset: usize, bytes: usize) -> Read<()> {
        match self.left_to_charge.checked_sub(bytes) {
            Some(left) => {
                self.left_to_charge = left;
                Ok(())
            }
            None => Err(ThriftError::new(
                offset,
                "lists with this many elements need too much memory",
            )),
        }
    }
}

/// Rejects elements of an unexpected type. `offset` is the collection's offset.
pub(crate) fn same_kind(offset: usize, expected: Kind, found: Kind) -> Read<()> {
    if expected == found {
        return Ok(());
    }
    let (expected, found) = (expected.name(), found.name());
    Err(ThriftError::new(
        offset,
        format!("expected elements of type {expected}, found {found}"),
    ))
}
