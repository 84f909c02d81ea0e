//! Deliberate mistakes, by name, for one special build of the simulator.
//!
//! The simulator must find each of them: that is how it is known to look where it matters. Every
//! other build has none, and the compiler removes what asks for them.

/// Whether the mistake `name` is being made.
#[cfg(not(inject_bugs))]
#[inline(always)]
pub const fn is_on(_name: &str) -> bool {
    false
}

#[cfg(inject_bugs)]
pub use enabled::{checked_names, is_on, set};

#[cfg(inject_bugs)]
mod enabled {
    use std::cell::{Cell, RefCell};
    use std::collections::BTreeSet;

    thread_local! {
        static ACTIVE: Cell<Option<&'static str>> = const { Cell::new(None) };
        static CHECKED: RefCell<BTreeSet<String>> = const { RefCell::new(BTreeSet::new()) };
    }

    /// Makes one mistake on this thread from here on, or none.
    pub fn set(name: Option<&'static str>) {
        ACTIVE.set(name);
    }

    /// Whether the mistake `name` is being made.
    pub fn is_on(name: &str) -> bool {
        if ACTIVE.get().is_none() {
            CHECKED.with_borrow_mut(|checked| {
                if !checked.contains(name) {
                    checked.insert(name.to_owned());
                }
            });
        }
        ACTIVE.get() == Some(name)
    }

    /// Every mistake that was asked for on this thread while none was made.
    pub fn checked_names() -> Vec<String> {
        CHECKED.with_borrow(|checked| checked.iter().cloned().collect())
    }
}
