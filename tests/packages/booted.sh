#!/bin/sh
# Creates a Debian tree with systemd, our package repository and tests/packages/guest.sh:
#
#     tests/packages/booted.sh BASE.tar REPOSITORY TREE
#
# BASE.tar is the tree from tests/packages/run.sh; systemd's dependencies are added to it once, from Debian's packages.
set -u
cd "$(dirname "$0")/../.." || exit 2
base=$1
repository=$2
tree=$3
work=$PWD/target/tests/packages
booted=$work/systemd.tar
rm -rf "$tree"
mkdir -p "$tree"
if [ ! -s "$booted" ]; then
    tar -C "$tree" -xf "$base" --exclude='./dev/*'
    unshare --mount --pid --fork sh -c '
        mount --rbind /dev "$1/dev" && mount -t proc proc "$1/proc" && cp -L /etc/resolv.conf "$1/etc/"
        exec chroot "$1" env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin DEBIAN_FRONTEND=noninteractive sh -ec "
            apt-get -o Acquire::Languages=none update
            apt-get install -y --no-install-recommends systemd systemd-sysv dbus curl sudo
            apt-get purge -y monit supervisor
            apt-get clean
            rm -rf /var/lib/apt/lists/* /usr/share/locale/* /etc/resolv.conf"' sh "$tree" \
        > "$work/systemd.log" 2>&1 || { tail -n 5 "$work/systemd.log"; exit 1; }
    tar -C "$tree" --one-file-system --exclude='./dev/*' --exclude='./proc/*' -cf "$booted.new" . &&
        mv "$booted.new" "$booted"
else
    tar -C "$tree" -xf "$booted"
fi

mkdir -p "$tree/test" "$tree/repository"
cp tests/packages/check.sh tests/packages/guest.sh "$tree/test"
. tests/packages/versions.sh
echo "first=$first second=$second" > "$tree/test/versions.sh"
cp -a "$repository/apt" "$repository/aurora.sources" "$tree/repository"
rm -f "$tree/etc/machine-id"
: > "$tree/etc/machine-id"
echo aurora > "$tree/etc/hostname"
printf '127.0.0.1 localhost aurora\n' > "$tree/etc/hosts"
