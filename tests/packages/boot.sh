#!/bin/sh
# Boots a Debian tree with systemd in its own namespaces, and returns when that system has shut down:
#
#     unshare --net tests/packages/boot.sh TREE
#
# The caller provides the network namespace. SIGTERM kills the system.
set -u

# Executes the tree's init. It must not change the host's clock or /proc/sys.
become_init() {
    mount --make-rprivate / && mount --rbind "$1" "$1" && cd "$1" || exit 1
    mount -t proc proc proc && mount --bind proc/sys proc/sys && mount -o remount,bind,ro proc/sys || exit 1
    # The network's settings belong to the system's own namespace.
    mount --bind proc/sys/net proc/sys/net && mount -o remount,bind,rw proc/sys/net || exit 1
    mount --bind /dev/null proc/sysrq-trigger
    mount -t sysfs -o ro sysfs sys && mount -t cgroup2 cgroup2 sys/fs/cgroup || exit 1
    mount -t tmpfs -o mode=755 tmpfs dev && mkdir dev/pts dev/shm || exit 1
    for device in null zero full random urandom tty; do
        : > "dev/$device" && mount --bind "/dev/$device" "dev/$device" || exit 1
    done
    ln -s /proc/self/fd dev/fd
    ln -s /proc/self/fd/0 dev/stdin
    ln -s /proc/self/fd/1 dev/stdout
    ln -s /proc/self/fd/2 dev/stderr
    mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
    ln -s pts/ptmx dev/ptmx
    mount -t tmpfs tmpfs run && mkdir run/lock old || exit 1
    # Each boot has its own ID, as on a real host.
    cat /proc/sys/kernel/random/uuid > run/boot_id && mount --bind run/boot_id proc/sys/kernel/random/boot_id || exit 1
    hostname "$(cat etc/hostname)"
    ip link set lo up
    pivot_root . old && cd / && umount -l /old && rmdir /old || exit 1
    exec setpriv --bounding-set -sys_time,-sys_module,-sys_rawio,-sys_boot,-syslog \
        env -i container=other PATH=/usr/sbin:/usr/bin:/sbin:/bin /lib/systemd/systemd --unit=multi-user.target
}
if [ "$1" = --init ]; then become_init "$2"; fi

tree=$1
mask() { [ -c "$tree/etc/systemd/$1" ] || ln -sf /dev/null "$tree/etc/systemd/$1"; }
# Mask the units that manage the host itself.
for unit in systemd-modules-load systemd-sysctl systemd-binfmt systemd-random-seed systemd-udevd systemd-udev-trigger; do
    mask "system/$unit.service"
done
for unit in dev-hugepages.mount proc-sys-fs-binfmt_misc.automount sys-fs-fuse-connections.mount sys-kernel-config.mount \
    sys-kernel-debug.mount sys-kernel-tracing.mount systemd-udevd-control.socket systemd-udevd-kernel.socket; do
    mask "system/$unit"
done
# Each installation reloads systemd several times, and these generators have nothing to do in a container.
mkdir -p "$tree/etc/systemd/system-generators"
for name in cryptsetup debug getty gpt-auto hibernate-resume integritysetup rc-local run system-update veritysetup; do
    mask "system-generators/systemd-$name-generator"
done
mask system-generators/postgresql-generator

cgroups=$(findmnt -n -o TARGET -t cgroup2 | head -n 1)
[ -n "$cgroups" ] || { echo "no cgroup2 file system is mounted" >&2; exit 1; }
cgroup=$(mktemp -d "$cgroups/aurora-boot-XXXXXX") && chmod 0755 "$cgroup" || exit 1
remove_cgroup() {
    for _ in $(seq 50); do
        find "$cgroup" -depth -type d -exec rmdir {} + 2>/dev/null && return
        sleep 0.1
    done
}
trap remove_cgroup EXIT
sh -c 'echo $$ > "$1/cgroup.procs" && shift && exec "$@"' sh "$cgroup" \
    unshare --mount --pid --uts --ipc --cgroup --fork --kill-child sh "$0" --init "$tree" < /dev/null &
trap 'kill -KILL $!' INT TERM
wait
