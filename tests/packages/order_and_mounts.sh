#!/bin/sh
# Installs the package files one at a time, in the order of Apache Aurora's manual, and purges them from a host whose
# directories are mount points. No daemon starts. Run it as root:
#
#     tests/packages/order_and_mounts.sh deb|rpm BASE.tar PACKAGES STUBS
#
# tests/packages/run.sh creates the last three.
set -u
[ $$ = 1 ] || exec unshare --mount --pid --net --fork --kill-child --mount-proc sh "$0" "$@"
cd "$(dirname "$0")/../.." || exit 2
. tests/packages/check.sh
. tests/packages/versions.sh
family=$1 base=$2 packages=$3 stubs=$4
root=$PWD/target/tests/packages/order-$family
output=$root.output
state=$root/var/lib/aurora

mkdir -p "$root" && mount -t tmpfs -o mode=0755 tmpfs "$root" || die "$family: a file system for the tree"
tar -C "$root" -xf "$base" --exclude='./dev/*'
mkdir -p "$root/packages" "$root/srv/volume"
mount -t proc proc "$root/proc"
mount --rbind /dev "$root/dev"
mount --bind "$packages" "$root/packages"
printf '#!/bin/sh\nexit 101\n' > "$root/usr/sbin/policy-rc.d"
printf '#!/bin/sh\nexec "$@"\n' > "$root/usr/bin/sudo"
chmod 0755 "$root/usr/sbin/policy-rc.d" "$root/usr/bin/sudo"

at() {
    chroot "$root" /usr/bin/env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin DEBIAN_FRONTEND=noninteractive \
        sh -c "cd /packages && $1" > "$output" 2>&1 < /dev/null
}
succeeds() { "$@" || { cat "$output"; return 1; }; }
printed() { succeeds grep -q "$1" "$output"; }
run_printed() { printed "$1" && succeeds at "$(grep -o "$1.*" "$output" | uniq)"; }
mount_disk() { mkdir -p "$1" && mount -t tmpfs -o mode=0755 tmpfs "$1"; }
mount_disks() {
    for directory in scheduler scheduler/db scheduler/backups agent data ../../log/aurora; do
        mount_disk "$state/$directory" && touch "$state/$directory/.file"
    done
    mkdir -p "$state/agent/tasks/t/a 1"
    touch "$root/srv/volume/file" "$state/agent/tasks/t/stdout"
    mount --bind "$root/srv/volume" "$state/agent/tasks/t/a 1"
}
only_foreign_files_remain() {
    left=$(find "$state" "$root/var/log/aurora" -type f -printf '%P\n' | sort | paste -sd ,)
    [ "$left" = "agent/tasks/t/a 1/file,data/.file,scheduler/backups/.file" ] || { echo "$left"; return 1; }
}

mount_disk "$state"
if [ "$family" = deb ]; then
    add() { at "dpkg -i aurora-$1_${first}_*.deb"; }
    purge() { succeeds at "apt-get purge -y aurora-scheduler aurora-executor aurora-tools"; }
    is_set_up() { at "dpkg -s aurora-scheduler aurora-executor" && [ "$(grep -c 'ok installed' "$output")" = 2 ]; }
    has_no_advice() { ! grep 'To finish' "$output"; }
    for package in scheduler executor; do
        add $package
        check "deb: the $package alone prints a command" printed 'sudo dpkg --unpack aurora-tools_'
    done
    check "deb: that command succeeds" run_printed 'sudo dpkg --unpack'
    check "deb: and sets up both services" is_set_up
    check "deb: purge with /var/lib/aurora as a mount point" purge
    check "deb: that disk is empty" test -z "$(ls -A "$state")"
    for package in scheduler executor tools; do add $package; done
    check "deb: the tools, installed last, print a command" run_printed 'sudo dpkg --configure'
    check "deb: which sets up both services" is_set_up
    must "deb: all files at once" succeeds at "dpkg -i aurora-*_${second}_*.deb"
    check "deb: they need no further command" has_no_advice
    mount_disks
    check "deb: purge with mount points below /var/lib/aurora" purge
else
    with_dnf() {
        dnf --installroot="$root" --setopt=reposdir="$root/none" --releasever=1 -y "$@" > "$output" 2>&1
    }
    must "rpm: the base packages" succeeds with_dnf install "$stubs"/*.rpm
    for package in scheduler executor; do
        with_dnf install "$packages/aurora-$package-$first"-1.*.rpm
        check "rpm: the $package alone prints the remedy" printed 'aurora-tools(add-its-rpm-file-to-this-command)'
    done
    must "rpm: the remedy works" succeeds with_dnf install "$packages"/aurora-*-"$first"-1.*.rpm
    mount_disks
    must "rpm: remove with mount points" succeeds with_dnf remove aurora-scheduler aurora-executor aurora-tools
    check "rpm: the printed cleanup with mount points" run_printed 'sudo sh /var/lib/aurora/agent/'
fi
check "$family: the output names a mount that was kept" printed 'scheduler/backups is a mount point'
check "$family: only job data and foreign mounts remain" only_foreign_files_remain
[ "${failed:-0}" = 0 ]
