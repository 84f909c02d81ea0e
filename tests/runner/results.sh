# shellcheck shell=sh disable=SC2154
# Collects the results of all stages in two files below $work: the counts, and one line for each skipped test.

. tests/runner/skip.sh

counts=$work/counts
skips=$work/skips

reset_results() {
    mkdir -p "$work"
    : > "$counts"
    : > "$skips"
}

# count PASSED FAILED
count() { printf '%s %s\n' "$1" "$2" >> "$counts"; }

fail() {
    printf 'FAILED: %s\n' "$1"
    count 0 1
}

has_failures() { grep -qv ' 0$' "$counts"; }

# skip_stage NAME REASON
skip_stage() { skip "$@" | tee -a "$skips"; }

# check NAME COMMAND...: one test that passes or fails as a whole.
check() {
    check_name=$1
    shift
    if "$@"; then count 1 0; else fail "$check_name"; fi
}

# skips_in LOG: prints the first skip line of each test.
skips_in() { awk -F ': ' '/^skipped: / && !seen[$2]++' "$1"; }

# record NAME LOG STATUS PASSED FAILED: records the result of one test program.
record() {
    passed=$4 failed=$5
    skipped=$(skips_in "$2" | tee -a "$skips" | wc -l)
    # A program that crashes, does not build or finds no tests reports no failure itself.
    if [ "$failed" -eq 0 ] && { [ "$3" -ne 0 ] || [ $((passed + skipped)) -eq 0 ]; }; then
        failed=1
    fi
    printf '%s: %s passed, %s failed, %s skipped\n' "$1" "$passed" "$failed" "$skipped"
    count "$passed" "$failed"
}

# libtest_counts LOG: prints `PASSED FAILED`. libtest counts skipped tests as passed, so they are subtracted.
libtest_counts() {
    awk -v skipped="$(skips_in "$1" | wc -l)" '/^test result:/ { passed += $4; failed += $6 }
        END { print (passed > skipped ? passed - skipped : 0), failed + 0 }' "$1"
}

# record_script NAME LOG STATUS: for scripts that print `ok NAME` or `FAILED: NAME` for each check.
record_script() { record "$@" "$(grep -c '^ok ' "$2")" "$(grep -c '^FAILED: ' "$2")"; }

fail_unexpected_skips() {
    grep -v -e ": $OUT_OF_TIME\$" -e ": $LONG_ONLY\$" "$skips" | while read -r line; do
        fail "must run in CI, but was $line"
    done
    grep -e ": $OUT_OF_TIME\$" -e ": $LONG_ONLY\$" "$skips" > "$skips.new"
    mv "$skips.new" "$skips"
}

# Prints the skipped tests and the totals. Fails if any test failed.
summarize() {
    cat "$skips"
    awk -v skipped="$(wc -l < "$skips")" '{ passed += $1; failed += $2 }
        END { printf "%d passed, %d failed, %d skipped\n", passed, failed, skipped; exit failed > 0 }' "$counts"
}
