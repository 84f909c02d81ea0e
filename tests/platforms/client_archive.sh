#!/bin/sh
# Usage: sh tests/platforms/client_archive.sh DIRECTORY
#
# Packages the aurora-cli in DIRECTORY, and checks the archive and the formula.
set -u
cd "$(dirname "$0")/../.." || exit 2
. tests/packages/check.sh
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
install -s "$1/aurora-cli" "$work" || exit 2
build() { packaging/build client --from "$work" --url 'https://example.org/a b/' "$@"; }
rejects() {
    reason=$1
    shift
    ! build --out "$work/rejected" "$@" 2> "$work/error" && grep -q -e "$reason" "$work/error"
}

must "the archive is built" build --out "$work/first"
umask 077
build --out "$work/second"
check "it is reproducible" diff -r "$work/first" "$work/second"
check "a newer glibc symbol fails a portable build" rejects '@GLIBC_2' --portable
check "a binary for another system is rejected" rejects 'not built for' --target aarch64-apple-darwin
check "there are no packages for macOS" rejects 'only the client' deb --target aarch64-apple-darwin

cd "$work" && archive=$(echo first/*.tar.gz) && tar --strip-components=1 -xf "$archive" || exit 2
check "the formula has its URL" grep -qF "url \"https://example.org/a%20b/${archive#*/}\"" first/aurora-cli.rb
check "the formula has its digest" grep -qF "sha256 \"$(sha256sum < "$archive" | cut -c 1-64)\"" first/aurora-cli.rb
check "aurora_admin runs" sh -c 'bin/aurora_admin --help | grep -q host_drain'
# mentions FILE TEXT ABSENT
mentions() { grep -q "$2" "share/$1" && ! grep "$3" "share/$1"; }
check "the man page has only the client" mentions man/man1/aurora.1 '^.SS aurora deploy' 'aurora quickstart'
for file in bash-completion/completions/aurora_admin zsh/site-functions/_aurora fish/vendor_completions.d/aurora.fish; do
    check "$file has only the client" mentions $file host_drain thermos_observer
done
check "the notices have only the client's crates" mentions doc/aurora-cli/THIRD-PARTY-NOTICES '^rustls ' '^fjall \|^GNU C'
exit "${failed:-0}"
