#!/bin/sh
# Builds the client's archives for macOS, and inspects the binaries. The options go to packaging/build.
set -eu
cd "$(dirname "$0")/../.."
. tests/runner/toolchain.sh
out=target/tests/macos
rm -rf $out
# Other release builds run at the same time, and Cargo locks its directory.
export CARGO_TARGET_DIR=$out-build
for target in aarch64-apple-darwin x86_64-apple-darwin; do
    packaging/build client --target $target --out $out "$@"
    tar -xOf $out/*-$target.tar.gz --wildcards '*/bin/aurora' > $out/aurora
    python3 -B tests/platforms/macho.py $out/aurora
done
