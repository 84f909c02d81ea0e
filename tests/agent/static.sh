#!/bin/sh
# Runs the static executor of tests/runner/programs in an empty root directory, and runs tasks with it.
# Usage: sh tests/agent/static.sh [FILTER...], where FILTER selects the tests to run (default: executor::).
set -eu
cd "$(dirname "$0")/../.."
root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
chmod 755 "$root"
cp target/tests/programs/aurora-executor "$root/executor"
if readelf -l "$root/executor" | grep -q INTERP || readelf -d "$root/executor" 2>/dev/null | grep -q NEEDED; then
    echo "the executor needs a loader or shared libraries" >&2
    exit 1
fi
# The error about a missing task directory proves that it starts. As root, run it in an empty root directory.
if [ "$(id -u)" = 0 ] && command -v chroot >/dev/null; then
    output=$(chroot "$root" /executor --task-dir=/none 2>&1 || true)
else
    output=$("$root/executor" --task-dir=/none 2>&1 || true)
fi
case $output in
*"cannot use the task's directory"*) ;;
*) echo "unexpected: $output" >&2 && exit 1 ;;
esac
# Run the task tests with this executor instead of the one that cargo builds.
[ $# -gt 0 ] || set -- executor::
AURORA_TEST_EXECUTOR=$root/executor "$(python3 -B tests/runner/build.py test agent)" --quiet "$@"
echo "static executor: $(stat -c %s "$root/executor") bytes"
