#!/bin/sh
# The first process of a test host, in its own namespaces. Installs the packages' files on private overlays.
#
#     join_host.sh REPOSITORY PROGRAM NAME deb|rpm
#
# A deb host gets a stand-in for systemctl, and an rpm host uses the init scripts.
set -eu
packaging=$1/packaging
program=$2
family=$4
hostname "$3"
ip link set lo up
for directory in /run /var/lib /var/log /sys/fs/cgroup; do
    mount -t tmpfs -o mode=0755 tmpfs $directory
done
for name in etc usr; do
    mkdir /run/$name.upper /run/$name.work
    mount -t overlay -o "lowerdir=/$name,upperdir=/run/$name.upper,workdir=/run/$name.work" overlay /$name
done
rm -rf /etc/aurora /usr/lib/aurora /usr/bin/aurora* /etc/resolv.conf /etc/hosts
: > /etc/resolv.conf
sed -i 's/^hosts:.*/hosts: files/' /etc/nsswitch.conf
# Like Debian, a host resolves its own name to a loopback address.
printf '127.0.0.1 localhost\n127.0.1.1 %s\n' "$3" > /etc/hosts
printf '10.0.0.%s %s\n' 1 one 2 two 3 three 4 four | grep -v " $3\$" >> /etc/hosts
getent passwd aurora > /dev/null || useradd --system --user-group aurora

case $family in deb) init=/etc/init.d ;; *) init=/usr/lib/aurora/init.d ;; esac
mkdir -p /etc/aurora/scheduler.d /etc/aurora/agent.d $init /usr/lib/aurora /var/lib/aurora/agent
install -d -m 0750 -o aurora -g aurora /var/lib/aurora/scheduler /var/log/aurora
install -d -o aurora -g aurora /run/aurora
for file in /usr/bin/aurora /usr/lib/aurora/aurora-executor; do
    : > $file
    mount --bind "${program%/*}/${file##*/}" $file
done
ln -s ../lib/aurora/aurora-executor /usr/bin/aurora-executor
install "$packaging"/bin/* /usr/lib/aurora
cp "$packaging/init.d/functions" /usr/lib/aurora/init-functions
cp "$packaging/clusters.json" /etc/aurora
for name in aurora-agent aurora-scheduler; do
    ln -s aurora /usr/bin/$name
    install "$packaging/bin/$name-startup.$family" /usr/bin/$name-startup
    install "$packaging/init.d/$name" $init
done
/usr/lib/aurora/make-keys /var/lib/aurora/scheduler aurora

if [ "$family" = rpm ]; then
    mkdir -p /etc/sysconfig
    cp "$packaging"/sysconfig/* /etc/sysconfig
else
    cp "$packaging"/default/* /etc/default
    mkdir -p /run/systemd/system
    rm -f /usr/bin/systemctl
    cat > /usr/bin/systemctl <<'END'
#!/bin/sh
action=$1
shift
blocks=true
for unit; do
    name=${unit%.service}
    user=$(case $name in aurora-scheduler) echo aurora ;; *) echo root ;; esac)
    case $action:$name in
        *:--no-block) blocks=false ;;
        *:--*) ;;
        is-enabled:*) [ -e "/run/$name.enabled" ] || exit 1 ;;
        enable:*) : > "/run/$name.enabled" ;;
        disable:*) rm -f "/run/$name.enabled" ;;
        stop:*)
            flock -n "/run/$name.lock" true || kill "$(cat "/run/$name.pid")"
            flock "/run/$name.lock" true
            ;;
        start:*)
            exec 9> "/run/$name.lock"
            flock -n 9 || continue
            setsid setpriv --reuid "$user" --regid "$user" --init-groups "/usr/bin/$name-startup" 9>&- \
                < /dev/null >> "/var/log/$name.log" 2>&1 &
            echo $! > "/run/$name.pid"
            # Holds the lock while the daemon runs, which must not pass it on to tasks.
            tail -s 0.02 --pid $! -f /dev/null < /dev/null > /dev/null 2>&1 &
            # The real unit has Type=notify, so a blocking start returns only after the scheduler listens.
            while $blocks && [ "$name" = aurora-scheduler ] && kill -0 $! 2> /dev/null &&
                [ -z "$(ss -Hltn 'sport = :8083')" ]; do
                sleep 0.1
            done
            ;;
    esac
done
if rm "/run/kill-caller-after-$action" 2> /dev/null; then
    kill -KILL $PPID
fi
END
    chmod 0755 /usr/bin/systemctl
fi
echo ready
# Reaps orphans, until the test closes stdin.
exec bash -c 'cat; exit'
