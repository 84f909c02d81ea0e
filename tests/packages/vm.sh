#!/bin/sh
# Boots a Debian system with systemd in qemu, from memory, and runs tests/packages/guest.sh in it:
#
#     tests/packages/vm.sh BASE.tar REPOSITORY
#
# BASE.tar is the tree of tests/packages/run.sh. Prints the checks, or `skipped: NAME: REASON`.
set -u
cd "$(dirname "$0")/../.." || exit 2
base=$1
repository=$2
work=$PWD/target/tests/packages
limit=${AURORA_VM_LIMIT:-3000}
. tests/runner/skip.sh

[ "$(id -u)" = 0 ] || skip_script "a virtual machine" "not root"
[ "$(uname -m)" = x86_64 ] || skip_script "a virtual machine" "only written for x86_64"
for tool in qemu-system-x86_64 cpio dpkg-deb; do
    command -v "$tool" >/dev/null 2>&1 || skip_script "a virtual machine" "no $tool"
done

# Reuse the kernel of the other guest, if it exists.
kernel() {
    for found in target/tests/vm/kernel/boot/vmlinuz-* "$work"/kernel/boot/vmlinuz-*; do
        [ -f "$found" ] && { printf '%s\n' "$found"; return; }
    done
    package=$(apt-cache depends linux-image-cloud-amd64 2>/dev/null |
        awk '/Depends: linux-image-/ { print $2; exit }')
    [ -n "$package" ] || return 1
    rm -rf "$work/kernel" "$work/download"
    mkdir -p "$work/kernel" "$work/download"
    (cd "$work/download" && apt-get download "$package") > "$work/kernel.log" 2>&1 || return 1
    dpkg-deb --fsys-tarfile "$work"/download/linux-image-*.deb |
        tar -xf - -C "$work/kernel" --wildcards './boot/vmlinuz-*' || return 1
    rm -rf "$work/download"
    ls "$work"/kernel/boot/vmlinuz-*
}
vmlinuz=$(kernel) || skip_script "a virtual machine" "no kernel: linux-image-cloud-amd64 cannot be downloaded"

tree=$work/tree-vm
sh tests/packages/booted.sh "$base" "$repository" "$tree" || skip_script "a virtual machine" "systemd cannot be installed"
cat > "$tree/etc/systemd/system/aurora-test.service" <<'END'
[Unit]
Description=The test
After=basic.target
[Service]
ExecStart=/bin/sh /test/guest.sh
ExecStopPost=/bin/sh -c 'echo "guest: done" && sleep 1 && echo b > /proc/sysrq-trigger'
StandardOutput=file:/dev/ttyS0
StandardError=file:/dev/ttyS0
END
mkdir -p "$tree/etc/systemd/system/multi-user.target.wants"
ln -s ../aurora-test.service "$tree/etc/systemd/system/multi-user.target.wants/aurora-test.service"
(cd "$tree" && find . -xdev | cpio --quiet -o -H newc) > "$work/initrd"
rm -rf "$tree"

how=$(sh tests/vm/acceleration "$vmlinuz")
echo "guest: $how"
# shellcheck disable=SC2086
timeout "$limit" qemu-system-x86_64 $how -m 3072 -nodefaults -no-reboot -display none -serial stdio \
    -kernel "$vmlinuz" -initrd "$work/initrd" \
    -append "console=ttyS0 rdinit=/sbin/init quiet panic=-1 norandmaps systemd.show_status=0 loglevel=1" \
    < /dev/null > "$work/vm.log" 2>&1
rm -f "$work/initrd"
tr -d '\r' < "$work/vm.log" | grep -a -E '^(ok|FAILED:|booted:|its cgroup|[<>] )'
grep -a -q 'guest: done' "$work/vm.log" || {
    echo "FAILED: a booted systemd: the guest did not come to its end"
    tail -n 40 "$work/vm.log"
    exit 1
}
if grep -a -q '^FAILED' "$work/vm.log"; then tail -n 70 "$work/vm.log"; exit 1; fi
