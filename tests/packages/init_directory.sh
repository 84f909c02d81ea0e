#!/bin/sh
# Upgrades from the RPMs of 0.5.0, which had their init scripts in /etc/init.d, with and without chkconfig. Run it as
# root:
#
#     tests/packages/init_directory.sh BASE.tar PROGRAMS PACKAGES
#
# BASE.tar is the tree from tests/packages/run.sh, and PACKAGES has the RPMs that it built from PROGRAMS.
set -u
[ $$ = 1 ] || exec unshare --mount --pid --net --fork --kill-child --mount-proc sh "$0" "$@"
cd "$(dirname "$0")/../.." || exit 2
. tests/packages/check.sh
. tests/packages/versions.sh
. tests/runner/skip.sh
base=$1 programs=$2 packages=$3
old_commit=aea4e6bc
work=$PWD/target/tests/packages/init-directory
root=$work/tree
log=$work/log
output=$work/output
services="aurora-scheduler aurora-agent"

# --- the paths in the packages

# On RHEL or Fedora these are symlinks, or directories whose contents need another package.
foreign='^/(bin|sbin|lib|lib64|usr/sbin|usr/tmp|var/run|var/lock|var/mail|etc/init\.d|etc/rc[0-6]?\.d|etc/ssl/certs)(/|$)'
has_own_paths_only() { ! rpm -qpl "$packages"/*-"$first"-1.*.rpm | grep -E "$foreign"; }
check "rpm: no file is below a symlink of the distribution" has_own_paths_only

# --- the older packages and chkconfig

git cat-file -e $old_commit 2>/dev/null || skip_script "rpm: upgrade from 0.5.0" "the clone lacks commit $old_commit"
rm -rf "$work"
mkdir -p "$work/source" "$root"
build_old() {
    git archive $old_commit packaging systemd LICENSE README.md Cargo.toml | tar -x -C "$work/source" &&
        "$work/source/packaging/build" rpm --from "$programs" --out "$work/old" --version 0.0.5 > "$log"
}
must "rpm: packages with the layout and scriptlets of 0.5.0" build_old
cat > "$work/chkconfig.spec" <<'END'
Name: chkconfig
Version: 1
Release: 1
Summary: Has the paths of the real chkconfig
License: Apache-2.0
BuildArch: noarch
%description
Has the paths of the real chkconfig.
%install
mkdir -p %{buildroot}/etc/rc.d/init.d
ln -s rc.d/init.d %{buildroot}/etc/init.d
install -D /dev/null %{buildroot}/usr/sbin/chkconfig
%files
/etc/init.d
/etc/rc.d
/usr/sbin/chkconfig
END
rpmbuild -bb --define "_topdir $work/chkconfig" "$work/chkconfig.spec" >> "$log" 2>&1 || die "rpm: a chkconfig package"

# --- the host

tar -C "$root" -xf "$base" --exclude='./dev/*'
rm -r "$root/etc/init.d"
ip link set lo up
mount -t proc proc "$root/proc"
mount --rbind /dev "$root/dev"
mount -t tmpfs tmpfs "$root/run"
printf '127.0.0.1 localhost %s\n' "$(uname -n)" > "$root/etc/hosts"

at() { chroot "$root" /usr/bin/env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin "$@" >> "$log" 2>&1; }
pid_of() { cat "$root/run/$1.pid" 2>/dev/null; }
# rpm succeeds even if a scriptlet fails.
with_rpm() {
    rpm --root "$root" --nodeps "$@" > "$output" 2>&1
    status=$?
    cat "$output" >> "$log"
    [ $status = 0 ] && ! grep -i 'scriptlet failed' "$output"
}
upgrade() { with_rpm -U "$packages"/*-"$first"-1.*.rpm; }
install_old() { with_rpm -i "$work"/old/*.rpm; }
remove() { with_rpm -e aurora aurora-tools aurora-scheduler aurora-executor; }
install_chkconfig() { with_rpm -i "$work"/chkconfig/RPMS/noarch/*.rpm; }
not() { ! "$@"; }
# has_scripts DIRECTORY: the scripts there report that the daemons are running.
has_scripts() {
    for service in $services; do at "$1/$service" status || return 1; done
}
start() {
    for service in $services; do at "$1/$service" start || return 1; done
}
reports_new_path() { grep -q '/etc/init.d/aurora-agent is now /usr/lib/aurora/init.d/aurora-agent' "$output"; }
# has_programs DIRECTORY: the programs of the monit recipes there exist.
has_programs() {
    sed -n 's/.* program = "\([^ ]*\) .*/\1/p' "$root$1"/* > "$work/programs"
    [ -s "$work/programs" ] && at xargs -n 1 test -x < "$work/programs"
}
has_no_links() { [ -z "$(find "$root/etc" -path '*/init.d/aurora-*')" ]; }

# --- /etc/init.d is a directory

must "rpm: install 0.5.0" install_old
check "rpm: 0.5.0 blocks chkconfig" not install_chkconfig
must "rpm: start 0.5.0" start /etc/init.d
mkdir "$root/etc/monit.d"
cp "$root"/usr/share/aurora/monit/aurora-agent "$root"/usr/share/aurora/monit/aurora-scheduler "$root/etc/monit.d"
# A long cycle, so that monit acts only when the test wakes it.
printf 'set daemon 3600\nset logfile /root/monit.log\ninclude /etc/monit.d/*\n' > "$root/etc/monitrc"
chmod 0600 "$root/etc/monitrc"
at monit || die "rpm: start monit"
until_ok 30 test -s "$root/run/monit.pid" || die "rpm: the PID of monit"

check "rpm: an upgrade is refused while the daemons of 0.5.0 run" not upgrade
stop=$(sed -n '/^    sudo .* stop$/{s/sudo //g; p; q;}' "$output")
is_intact() {
    [ "$(rpm --root "$root" -qa --qf '%{VERSION} ')" = "0.0.5 0.0.5 0.0.5 0.0.5 " ] && has_scripts /etc/init.d &&
        with_rpm -V aurora-tools aurora-scheduler aurora-executor --nouser --nogroup --nomode
}
check "rpm: they keep running, and their packages are intact" is_intact
must "rpm: the printed command stops them" at sh -ec "$stop"
must "rpm: upgrade from 0.5.0" upgrade
reports_closed() { [ "$(grep -c '^Closed: ' "$output")" = 3 ]; }
check "rpm: the upgrade reports what it has closed" reports_closed
check "rpm: the directory /etc/init.d is gone" test ! -e "$root/etc/init.d"
check "rpm: no script requires chkconfig for systemctl enable" has_no_links
check "rpm: the upgrade reports the new path" reports_new_path
must "rpm: both daemons start" start /usr/lib/aurora/init.d
check "rpm: the packaged monit recipes work" has_programs /usr/share/aurora/monit
check "rpm: copies of the old recipes work" has_programs /etc/monit.d
crashed=$(pid_of aurora-agent)
kill -KILL "$crashed"
signal_monit() { kill "-$1" "$(pid_of monit)"; }
is_replaced() {
    signal_monit USR1
    [ "$(pid_of aurora-agent)" != "$crashed" ] && has_scripts /usr/lib/aurora/init.d
}
check "rpm: the running monit restarts a crashed agent" until_ok 30 is_replaced
signal_monit KILL

# --- /etc/init.d is chkconfig's symlink

must "rpm: chkconfig can be installed" install_chkconfig
check "rpm: chkconfig brings back the old path" has_scripts /etc/init.d
must "rpm: remove with chkconfig" remove
must "rpm: install 0.5.0 with chkconfig" install_old
must "rpm: upgrade with chkconfig" upgrade
check "rpm: the old path works with chkconfig" start /etc/init.d
check "rpm: the upgrade with chkconfig prints no note" not reports_new_path
check "rpm: the files of all packages are intact" with_rpm -V chkconfig aurora-scheduler aurora-executor --nouser \
    --nogroup --nomode
must "rpm: remove chkconfig" with_rpm -e chkconfig
check "rpm: the links go with chkconfig" has_no_links
check "rpm: its removal reports the new path" reports_new_path

# --- /etc/init.d has the script of other software, and systemd is running

must "rpm: remove without chkconfig" remove
mkdir -p "$root/run/systemd/system"
printf '#!/bin/sh\necho "$*" >> /run/systemctl.log\n' > "$root/usr/bin/systemctl"
chmod 0755 "$root/usr/bin/systemctl"
must "rpm: install 0.5.0 without chkconfig" install_old
: > "$root/etc/init.d/other"
must "rpm: upgrade beside another init script" upgrade
check "rpm: the old path works beside another init script" has_scripts /etc/init.d
must "rpm: remove beside another init script" remove
check "rpm: only the other script remains" test "$(ls "$root/etc/init.d")" = other

[ "${failed:-0}" = 0 ] || { say "the end of $log:"; tail -n 40 "$log"; exit 1; }
umount -R -l "$root/dev" "$root/proc" "$root/run" && rm -rf "$work"
