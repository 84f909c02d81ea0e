//! Named bugs that a special build of the simulator can enable.
//!
//! The simulator must detect each of them, which shows that its checks are effective. In all other builds the compiler
//! removes the injection points.

/// Whether the injected bug `name` is enabled.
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

    /// Enables one injected bug on this thread, or none.
    pub fn set(name: Option<&'static str>) {
        ACTIVE.set(name);
    }

    /// Whether the injected bug `name` is enabled.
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

    /// Returns the names of all injection points reached on this thread while no bug was enabled.
    pub fn checked_names() -> Vec<String> {
        CHECKED.with_borrow(|checked| checked.iter().cloned().collect())
    }
}
