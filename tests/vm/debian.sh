# shellcheck shell=sh
# Functions for the scripts that boot a release of Debian in qemu. They keep their files in $work.
. tests/packages/check.sh
tree=$work/tree
rm -rf "$work"
mkdir -p "$work"

# bootstrap SUITE OPTION...: creates $tree with these options of mmdebstrap, and extracts its kernel to $work/kernel.
bootstrap() {
    suite=$1
    shift
    cat > "$work/download" <<'END'
apt-get download "$(apt-cache depends linux-image-cloud-amd64 | awk '/Depends:/ { print $2 }')"
dpkg-deb --extract linux-image-*.deb /kernel
rm linux-image-*.deb
END
    # Only the main suite of this host's mirror: the others disappear at a release's end of life.
    mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1)
    mmdebstrap --variant=minbase --dpkgopt=force-unsafe-io --include=systemd-sysv,python3,curl \
        --customize-hook="chroot \"\$1\" env -u APT_CONFIG sh -e < '$work/download'" "$@" "$suite" "$tree" "$mirror" &&
        mv "$tree/kernel" "$work" && mv "$work"/kernel/boot/vmlinuz-* "$work/vmlinuz" &&
        echo aurora > "$tree/etc/hostname" &&
        echo '127.0.0.1 localhost aurora' > "$tree/etc/hosts"
}

# add_test < SCRIPT: the guest runs it after its boot. It must print `guest: passed`.
add_test() {
    cp --parents tests/packages/check.sh "$tree"
    cat > "$tree/tests/run"
    cat > "$tree/etc/systemd/system/aurora-test.service" <<'END'
[Unit]
Requires=multi-user.target
After=multi-user.target
[Service]
ExecStart=/bin/sh /tests/run
ExecStopPost=/bin/sh -c 'journalctl -n 30; sleep 1; echo b > /proc/sysrq-trigger'
StandardOutput=file:/dev/ttyS0
END
}

# boot KERNEL_ARGUMENTS QEMU_OPTION...: runs the test, and prints its output.
boot() {
    arguments="$1 panic=-1 norandmaps mitigations=off systemd.unit=aurora-test.service"
    shift
    # shellcheck disable=SC2046
    timeout "${AURORA_VM_LIMIT:-1500}" qemu-system-x86_64 $(sh tests/vm/acceleration "$work/vmlinuz") -m 4096 \
        -nodefaults -no-reboot -display none -serial "file:$work/guest.log" -kernel "$work/vmlinuz" \
        -append "$arguments" "$@"
    tr -d '\r' < "$work/guest.log"
    must "the guest passes" grep -aq '^guest: passed' "$work/guest.log"
}
