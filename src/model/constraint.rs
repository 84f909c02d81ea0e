//! Demands of tasks on the machines that they run on.

use aurora_base::{tagged_enum, tagged_struct};
use std::collections::BTreeSet;

/// A demand on one attribute of the machine.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Constraint {
    /// The attribute's name.
    pub name: String,
    /// The demand on its value.
    pub kind: ConstraintKind,
}

/// The kinds of demand.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConstraintKind {
    /// At most this many tasks of the job on machines with the same value.
    Limit(i32),
    /// One of the values must be (or, negated, none may be) among the machine's.
    Value {
        /// Whether none of the values may be there.
        negated: bool,
        /// The values.
        values: BTreeSet<String>,
    },
}

tagged_struct!(Constraint { 0 name, 1 kind });
tagged_enum!(ConstraintKind { 0 Limit(limit), 1 Value { 0 negated, 1 values } });
