//! The rule by which roles share a bounded pool.
//!
//! Any role may use all of the pool's common part. Beyond it is a reserve, which is open only to roles that hold no
//! more than a share. The last share is root's.

use crate::sync::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The role, and the user, that keeps the last share.
pub const ROOT: &str = "root";

/// Number of shares in a reserve.
const SHARES: u64 = 8;

/// The size of a pool.
#[derive(Clone, Copy, Debug)]
pub struct Capacity {
    /// The part that one role may fill.
    pub common: u64,
    /// The part that is divided into shares.
    pub reserve: u64,
}

impl Capacity {
    /// Creates a capacity whose reserve is as large as its common part.
    pub const fn new(common: u64) -> Self {
        let reserve = common;
        Self { common, reserve }
    }

    /// The amount that a role may hold although the common part is full.
    pub const fn share(self) -> u64 {
        self.reserve.div_ceil(SHARES)
    }

    /// Whether `role` may hold `held` while all roles together hold `used`.
    pub fn allows(self, role: &str, held: u64, used: u64) -> bool {
        let kept = if role == ROOT { 0 } else { self.share() };
        used <= self.common || held <= self.share() && used + kept <= self.common + self.reserve
    }

    /// Admits one more item of `role`, given the role of each item in the pool.
    ///
    /// # Errors
    ///
    /// Fails if the item does not fit.
    pub fn admit<'a>(self, role: &str, items: impl Iterator<Item = &'a str>) -> Result<(), Full> {
        let count = |(held, used), it| (held + u64::from(it == role), used + 1);
        let (held, used) = items.fold((0, 0), count);
        self.admit_counted(role, held, used)
    }

    fn admit_counted(self, role: &str, held: u64, used: u64) -> Result<(), Full> {
        let share = self.share();
        let fits = self.allows(role, held + 1, used + 1);
        fits.then_some(()).ok_or(Full { held, used, share })
    }
}

/// The state of a pool that has rejected an item.
#[derive(Clone, Copy, Debug)]
pub struct Full {
    held: u64,
    used: u64,
    share: u64,
}

impl Full {
    /// Returns the rejection for `owner`. `items` is a plural noun phrase.
    pub fn explain(self, owner: &str, items: &str) -> String {
        let Self { held, used, share } = self;
        format!(
            "too many {items}: {owner} has {held} of {used}, and its share is {share}; end some, or retry later"
        )
    }
}

/// A pool that counts its items by their permits.
#[derive(Debug)]
pub struct Pool {
    capacity: Capacity,
    held: Mutex<BTreeMap<String, u64>>,
}

impl Pool {
    /// Creates an empty pool with [`Capacity::new`].
    pub fn new(common: usize) -> Arc<Self> {
        let (capacity, held) = (Capacity::new(common as u64), Mutex::default());
        Arc::new(Self { capacity, held })
    }

    /// Takes a permit for one item of `role`.
    ///
    /// # Errors
    ///
    /// Fails if the item does not fit.
    pub fn take(self: &Arc<Self>, role: &str) -> Result<Permit, Full> {
        let mut all = self.held.lock();
        let (held, used) = (all.get(role).copied().unwrap_or(0), all.values().sum());
        self.capacity.admit_counted(role, held, used)?;
        all.insert(role.to_owned(), held + 1);
        Ok(Permit(Arc::clone(self), role.to_owned()))
    }
}

/// One item of a [`Pool`]; released on drop.
#[derive(Debug)]
pub struct Permit(Arc<Pool>, String);

impl Drop for Permit {
    fn drop(&mut self) {
        let mut all = self.0.held.lock();
        if let Some((role, held @ 2..)) = all.remove_entry(&self.1) {
            all.insert(role, held - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_role_fills_the_common_part_and_root_keeps_the_last_share() {
        let pool = Pool::new(16);
        let fill = |role| Vec::from_iter(std::iter::from_fn(|| pool.take(role).ok()));
        let held = ["a", "b", "c", "d", "e", "f", "g", "h", "i", ROOT].map(fill);
        let counts = held.each_ref().map(Vec::len);
        assert_eq!(counts, [16, 2, 2, 2, 2, 2, 2, 2, 0, 2]);
        let rejection = pool.take("a").unwrap_err().explain("a", "items");
        assert!(rejection.contains("a has 16 of 32, and its share is 2"));
        drop(held);
        assert!(pool.held.lock().is_empty());
    }
}
