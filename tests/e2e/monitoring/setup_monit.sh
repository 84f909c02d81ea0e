#!/bin/sh
# Tests setup-monit with real monit and a real mail receiver. monit.rs runs it in new network, mount and PID namespaces.
set -eux
[ $$ = 1 ]
PATH=/usr/sbin:/usr/bin:/sbin:/bin
ip link set lo up
mount -t tmpfs run /run
for directory in /etc /usr/bin /usr/share /var/lib /var/log; do
    mkdir -p "/run/upper$directory" "/run/work$directory"
    mount -t overlay overlay $directory \
        -o "lowerdir=$directory,upperdir=/run/upper$directory,workdir=/run/work$directory"
done
trap 'tail -n 40 /run/output /run/mail /var/log/monit.log' EXIT
rm -rf /usr/share/aurora /usr/bin/aurora /etc/monit/conf.d/* /etc/monit/conf-enabled/* /var/lib/monit/*
mkdir /usr/share/aurora
cp -r packaging/monit /usr/share/aurora
printf '127.0.0.1 localhost %s\n' "$(uname -n)" >/etc/hosts

# Other tests cover the real daemons and the real doctor.
for name in aurora-agent aurora-scheduler; do
    ln -sf /bin/true /etc/init.d/$name
    sed -i '/if failed port/d' /usr/share/aurora/monit/$name
    echo $$ >/run/$name.pid
done
doctor_reports() {
    printf '#!/bin/sh\necho %s\nexit %s\n' "$2" "$1" >/usr/bin/aurora.new
    chmod +x /usr/bin/aurora.new
    mv /usr/bin/aurora.new /usr/bin/aurora
}
await() {
    for _ in $(seq 300); do
        if "$@"; then return; fi
        sleep 0.3
    done
    return 1
}
setup() { packaging/bin/setup-monit "$@" >/run/output 2>&1; }
printed() { grep -q "$1" /run/output; }
mailed() { await grep -q "$1" /run/mail; }
has_state() { monit -B summary "$1" | grep -q "$2"; }
is_listening() { ss -Hltn "sport = $1" | grep -q .; }
receive_on() {
    PYTHONUNBUFFERED=1 aiosmtpd -n -l "127.0.0.1:$1" >/run/mail &
    receiver=$!
    await is_listening "$1"
}

# Debian's configuration, with monit already running.
doctor_reports 0 OK
echo 'set daemon 1' >>/etc/monit/monitrc
monit
await test -s /run/monit.pid
if monit summary || setup 'not an address'; then exit 1; fi
setup
printed 'mails its alerts to nobody'
await has_state aurora-scheduler OK
[ "$(stat -c %a /run/monit.sock)" = 600 ]
monit unmonitor aurora-scheduler
await has_state aurora-scheduler 'Not monitored'
setup ops@example.com
printed 'this host has no mail server'
receive_on 25
echo '# edited' >>/etc/monit/conf.d/aurora-agent
setup
printed 'Alerts go to ops@example.com,'
grep -q edited /etc/monit/conf.d/aurora-agent
mailed 'To: ops@example.com'
doctor_reports 1 'WARNING: first'
mailed 'failed (1) -- WARNING: first'
await has_state aurora-doctor 'Status failed'
doctor_reports 2 'CRITICAL: second'
mailed 'failed (2) -- CRITICAL: second'
doctor_reports 0 OK
mailed 'succeeded (0) -- OK'
monit quit
await test ! -e /run/monit.pid
kill $receiver

# Fedora's paths, with monit stopped, and an operator's own interface, mail server, recipient and check.
rm -r /etc/monit
cat >/etc/monitrc <<END
set daemon 1
set log /var/log/monit.log
set idfile /run/monit.id
set statefile /run/monit.state
set httpd port 2812 allow admin:monit
set mailserver 127.0.0.1 port 2525
set alert own@example.com
check process own-agent with pidfile /run/aurora-agent.pid
END
chmod 600 /etc/monitrc
if setup ops@example.com; then exit 1; fi
printed "add 'include /etc/monit.d/"
[ -z "$(ls /etc/monit.d)" ]
echo 'include /etc/monit.d/*' >>/etc/monitrc
receive_on 2525
setup ops@example.com
printed 'default password'
[ "$(grep -v '^#' /etc/monit.d/aurora-settings)" = 'set alert ops@example.com' ]
[ ! -e /etc/monit.d/aurora-agent ]
mailed 'To: own@example.com'
mailed 'To: ops@example.com'
await has_state aurora-scheduler OK
monit unmonitor aurora-scheduler
await has_state aurora-scheduler 'Not monitored'
