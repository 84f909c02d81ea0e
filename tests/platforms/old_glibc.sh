#!/bin/sh
# Runs the packaged binaries with the glibc of CentOS 7 or RHEL 8, their Python, and only their system calls. Run it
# like process_job.sh:
#
#     tests/platforms/old_glibc.sh PACKAGES GLIBC_VERSION KERNEL_VERSION
set -eu
cd "$(dirname "$0")/../.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
chmod 755 "$work"
dpkg-deb -x "$1"/aurora-tools_*_amd64.deb "$work"
# A copy, because the users of tasks may not be able to read the source tree.
mkdir "$work/glibc"
cp -a "target/tests/glibc-$2"/x86_64-conda-linux-gnu/sysroot/lib64/*.so* "$work/glibc"
loader=$work/glibc/ld-linux-x86-64.so.2
# Unlike a wrapper script, this also applies when the agent runs its own binary.
patchelf --set-interpreter "$loader" --force-rpath --set-rpath "$work/glibc" "$work/usr/bin/aurora"
"$loader" --list "$work/usr/bin/aurora" | grep -F "$work/glibc/libc.so.6"
tar -C "$work" --strip-components=1 -xf "$1"/aurora-cli-*-x86_64-unknown-linux-gnu.tar.gz
LD_BIND_NOW=1 "$loader" --library-path "$work/glibc" "$work/bin/aurora" --version
python3 -B tests/platforms/old_kernel.py "$3" env "PATH=$PWD/target/tests/python-3.6/bin:$PATH" \
    sh tests/platforms/process_job.sh "$work/usr/bin" --old-kernel
