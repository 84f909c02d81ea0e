# shellcheck shell=sh disable=SC2034
# How a test script reports a skipped test. Rust tests print the same line with aurora_testkit::skip.

# The only reason that CI accepts.
LONG_ONLY="long mode only"

# skip NAME REASON
skip() { printf 'skipped: %s: %s\n' "$1" "$2"; }

# skip_script NAME REASON: skips the rest of the script.
skip_script() {
    skip "$@"
    exit 0
}
