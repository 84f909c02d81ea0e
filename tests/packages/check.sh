# shellcheck shell=sh
# Functions sourced by the scripts in this directory.
# Each check prints `ok NAME` or `FAILED: NAME`; `die` aborts a script that cannot continue.

say() { printf -- '-- %s\n' "$*"; }
pass() { printf 'ok %s\n' "$1"; }
fail() {
    printf 'FAILED: %s\n' "$1"
    failed=$((${failed:-0} + 1))
}
die() {
    fail "$*"
    exit 1
}

# check NAME COMMAND...: one check that passes or fails as a whole.
check() {
    check_name=$1
    shift
    if "$@"; then pass "$check_name"; else fail "$check_name"; fi
}

# must NAME COMMAND...: a check that aborts the script if it fails.
must() {
    check_name=$1
    shift
    if "$@"; then pass "$check_name"; else die "$check_name"; fi
}

# until_ok SECONDS COMMAND...: retries until the command succeeds.
until_ok() {
    end=$(($(date +%s) + $1))
    attempts=0
    shift
    until "$@"; do
        [ "$(date +%s)" -lt "$end" ] || return 1
        # Each attempt starts several processes, so a long wait polls less often.
        attempts=$((attempts + 1))
        if [ $attempts -le 15 ]; then sleep 0.2; else sleep 1; fi
    done
}
