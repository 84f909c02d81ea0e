//! Scheduling constraints.

use aurora_base::{tagged_enum, tagged_struct};
use std::collections::BTreeSet;

/// A constraint on one host attribute.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Constraint {
    /// The attribute's name.
    pub name: String,
    /// The condition on its value.
    pub kind: ConstraintKind,
}

/// The condition of a [`Constraint`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConstraintKind {
    /// Maximum number of the job's tasks on hosts with the same value.
    Limit(i32),
    /// The host must have one of the values, or none of them if negated.
    Value {
        /// Whether the match is inverted.
        negated: bool,
        /// The values to match.
        values: BTreeSet<String>,
    },
}

tagged_struct!(Constraint { 0 name, 1 kind });
tagged_enum!(ConstraintKind { 0 Limit(limit), 1 Value { 0 negated, 1 values } });
