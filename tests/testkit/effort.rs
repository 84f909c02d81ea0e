//! How much a randomized or exhaustive test does in each suite.

/// Returns `quick` in the quick suite, `long` in the long mode, and otherwise `full`, as in CI and in `cargo test`.
pub fn by_effort<T>(quick: T, full: T, long: T) -> T {
    let is_set = |name| std::env::var(name).is_ok_and(|value| value == "1");
    if is_set("AURORA_LONG") {
        long
    } else if is_set("AURORA_QUICK") {
        quick
    } else {
        full
    }
}
