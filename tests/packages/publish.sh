# shellcheck shell=sh disable=SC2154
# Checks that the packages in $out are fit to publish. Sourced by inspect.sh.

names_commit() {
    "$programs/aurora" --version | grep -qx "aurora $first ($(printf '%.8s' "${AURORA_COMMIT:-$(git rev-parse HEAD)}"))"
}
# Programs from elsewhere may have another commit.
[ -n "$is_prebuilt" ] || check "--version names the commit" names_commit

has_notices() {
    for text in '^fjall [0-9.]*: MIT OR Apache-2.0$' '^GNU C Library [0-9.]*, linked statically' \
        'GNU LESSER GENERAL PUBLIC LICENSE' 'Copyright .* The Fuchsia Authors' 'Mozilla Public License Version 2.0'; do
        grep -q "$text" "$work/notices" || { echo "missing: $text"; return 1; }
    done
    ! grep -q '^proptest ' "$work/notices"
}
case $kinds in *deb*)
    dpkg-deb --fsys-tarfile "$out"/aurora-tools_"$first"_*.deb |
        tar -xO ./usr/share/doc/aurora-tools/THIRD-PARTY-NOTICES > "$work/notices"
    check "the deb has the notices of the linked crates and the C library" has_notices ;;
esac
case $kinds in *rpm*)
    rpm2archive -n - < "$(echo "$out"/aurora-tools-"$first"-1.*.rpm)" |
        tar -xO ./usr/share/licenses/aurora-tools/THIRD-PARTY-NOTICES > "$work/notices"
    check "the RPM has them too" has_notices
    has_shared_scripts() {
        rpm -qp --scripts "$out"/aurora-scheduler-"$first"-1.*.rpm > "$work/scriptlets" &&
            ! grep -hvxF -f "$work/scriptlets" packaging/bin/refuse-old-daemons packaging/bin/close-old-defaults
    }
    check "the RPM's scriptlets include the shared scripts" has_shared_scripts ;;
esac

# Two consecutive commits with the same version in Cargo.toml.
later_commit_is_an_upgrade() (
    clone=$work/clone
    rm -rf "$clone" && mkdir -p "$clone/small" && cp -a Cargo.toml LICENSE README.md debian packaging systemd "$clone" &&
        cd "$clone" && git init -q || exit 1
    # Stand-ins keep this fast: only the version of the packages matters.
    cp /bin/true small/aurora && cp /bin/true small/aurora-executor && cp "$work/notices" small/THIRD-PARTY-NOTICES
    printf '#!/bin/sh\nexec cp -r "%s/." "$2"\n' "$generated" > packaging/generate
    for build in 1 2; do
        git -c user.name=test -c user.email=test@aurora.invalid commit -q --allow-empty -m "Build $build" &&
            packaging/build deb rpm --from small --any-executor > /dev/null || exit 1
        set -- "$@" "$(dpkg-deb -W --showformat '${Version}' target/packages/aurora_*.deb)" \
            "$(rpm -qp --qf '%{VERSION}-%{RELEASE}' target/packages/aurora-tools-*.rpm)"
    done
    [ "$(find target/packages -name '*.deb' -o -name '*.rpm' | wc -l)" = 8 ] &&
        dpkg --compare-versions "$1" lt "$3" && dpkg --compare-versions "$3" lt "${first%.*}.999" &&
        [ "$(rpm --eval "%{lua:print(rpm.vercmp('$2', '$4'))}")" = -1 ]
)
if [ "$long" != 1 ]; then
    skip "the order of two commits' versions" "$LONG_ONLY"
elif [ "$kinds" = " deb rpm" ]; then
    check "apt and dnf see a later commit as an upgrade" later_commit_is_an_upgrade
fi

# The firewalls are only unpacked, and read the profiles without changing any rule.
firewalls_read_the_profiles() {
    tree=$work/firewalls
    [ -x "$tree/usr/sbin/ufw" ] || {
        rm -rf "$tree"
        mmdebstrap --quiet --variant=extract --include=ufw,firewalld,netbase \
            "$(. /etc/os-release && echo "${VERSION_CODENAME:-bookworm}")" "$tree"
    } || return 1
    dpkg-deb --fsys-tarfile "$out"/aurora-tools_"$first"_*.deb | tar -x -C "$tree" ./etc/ufw ./usr/lib/firewalld
    # What base-files and the maintainer scripts of iptables and ufw would do.
    mkdir -p "$tree/run"
    ln -sf iptables-legacy "$tree/usr/sbin/iptables"
    cp "$tree"/usr/share/ufw/ufw.conf "$tree"/usr/share/ufw/*.rules "$tree/etc/ufw"
    for pair in aurora:8081 aurora-cluster:8083 aurora-cluster:31000.32000 aurora-observer:1338; do
        for query in "ufw app info" "firewall-offline-cmd --info-service"; do
            # The tree has no bytecode until the first query writes it.
            # shellcheck disable=SC2086
            env -u PYTHONDONTWRITEBYTECODE unshare --net chroot "$tree" $query "${pair%:*}" > "$work/profile" 2>&1 &&
                grep -q "${pair#*:}" "$work/profile" || { cat "$work/profile"; return 1; }
        done
    done
}
if [ "$(id -u)" != 0 ] || lacks mmdebstrap || lacks dh || [ "${AURORA_INSTALL:-1}" != 1 ]; then
    skip "firewall profiles" "needs root, debhelper, mmdebstrap and --install"
else
    check "ufw and firewalld read the profiles" firewalls_read_the_profiles
fi
