#!/bin/sh
# The package lifecycle in a chroot, with the real package manager and without systemd:
#
#     tests/packages/life.sh deb|rpm TREE REPOSITORY
#
# TREE is the root of a Debian system with Python, monit and supervisord. REPOSITORY is the output of
# packaging/repo, with the versions in versions.sh. Run it as root in private mount, PID and network
# namespaces, with the loopback interface up.
set -u
family=$1
root=$2
repository=$3
here=$(cd "$(dirname "$0")" && pwd)
. "$here/check.sh"
. "$here/versions.sh"

at() { (into "$@"); }
# The same with exec, for commands that are stopped by PID.
into() {
    exec chroot "$root" /usr/bin/env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LANG=C.UTF-8 \
        DEBIAN_FRONTEND=noninteractive "$@"
}
quietly() { "$@" >> "$log" 2>&1; }
log=$root.log
: > "$log"

mount -t proc proc "$root/proc"
mount --rbind /dev "$root/dev"
mount -t tmpfs tmpfs "$root/run"
mkdir -p "$root/run/lock" "$root/repository"
mount --bind "$repository" "$root/repository"
# Files that a minimal tree lacks.
printf '127.0.0.1 localhost %s\n' "$(uname -n)" > "$root/etc/hosts"

# --- the package managers

case $family in
deb)
    init_directory=/etc/init.d
    rm -f "$root"/etc/apt/sources.list "$root"/etc/apt/sources.list.d/*
    cp "$repository/aurora.sources" "$root/etc/apt/sources.list.d/"
    # As on a system with an init: services are started by their maintainer scripts.
    printf '#!/bin/sh\nexit 0\n' > "$root/usr/sbin/policy-rc.d"
    chmod 0755 "$root/usr/sbin/policy-rc.d"
    must "apt reads the signed repository" quietly at apt-get update
    install_it() { to_version "$first"; }
    install_second() { to_version "$second"; }
    to_version() {
        quietly at apt-get install -y --no-install-recommends --allow-downgrades "aurora=$1" \
            "aurora-tools=$1" "aurora-scheduler=$1" "aurora-executor=$1"
    }
    remove_it() { quietly at apt-get remove -y aurora aurora-tools aurora-scheduler aurora-executor; }
    purge_it() { quietly at apt-get purge -y aurora aurora-tools aurora-scheduler aurora-executor; }
    has_version() { [ "$(at dpkg-query -W -f '${Version}' aurora-scheduler)" = "$1" ]; }
    ;;
rpm)
    init_directory=/usr/lib/aurora/init.d
    # As on RHEL and Fedora without chkconfig.
    rm -r "$root/etc/init.d"
    # The tree's own libraries and shell, as packages without files.
    mkdir -p "$root/etc/yum.repos.d"
    cp "$repository/aurora.repo" "$root/etc/yum.repos.d/"
    cat > "$root/etc/yum.repos.d/stubs.repo" <<END
[stubs]
name=Stubs
baseurl=file://$repository/../stubs
gpgcheck=0
END
    sed -i "s,/repository/,$repository/," "$root/etc/yum.repos.d/aurora.repo"
    with_dnf() {
        quietly dnf --installroot="$root" --setopt=reposdir="$root/etc/yum.repos.d" \
            --setopt=cachedir="$root.cache" --setopt=install_weak_deps=False --releasever=1 -y "$@"
    }
    install_it() { with_dnf install "aurora-$first"; }
    install_second() { with_dnf install "aurora-$second"; }
    to_version() {
        case $1 in
            "$second") with_dnf upgrade ;;
            *) with_dnf downgrade "aurora-$1" "aurora-tools-$1" "aurora-scheduler-$1" "aurora-executor-$1" ;;
        esac
    }
    remove_it() { with_dnf remove aurora aurora-tools aurora-scheduler aurora-executor; }
    has_version() { rpm --root "$root" -q aurora-scheduler | grep -q -- "-$1-"; }
    ;;
esac

# --- probes

http() { curl -s -o "$root.answer" -w '%{http_code}' --max-time 15 "http://127.0.0.1:8081$1"; }
answers() { [ "$(http "$1")" = "$2" ]; }
init() { at "$init_directory/$1" "$2" >> "$log" 2>&1; }
gives() {
    wanted=$1
    shift
    "$@"
    got=$?
    [ $got = "$wanted" ] || { printf '%s gave %s, not %s\n' "$*" "$got" "$wanted"; return 1; }
}
scheduler_pid() { cat "$root/run/aurora-scheduler.pid"; }
agent_pid() { cat "$root/run/aurora-agent.pid"; }
# Match by executable, as the maintainer scripts do.
executors() {
    for process in /proc/[0-9]*; do
        case $(readlink "$process/exe" 2>/dev/null) in
            *aurora-executor*) echo "${process#/proc/}" ;;
        esac
    done
}
status_of_job() { at runuser -u worker -- aurora job status local/worker/devel/hello_world; }
is_running() { status_of_job 2>> "$log" | grep -q 'status: RUNNING'; }
files() {
    (cd "$root" && find . -xdev \( -path ./proc -o -path ./sys -o -path ./dev -o -path ./run -o -path ./tmp \
        -o -path ./repository -o -path ./var/cache -o -path ./var/lib/apt -o -path ./var/lib/dpkg \
        -o -path ./var/log -o -path ./var/lib/rpm -o -path ./usr/lib/sysimage -o -path ./home \
        -o -path ./var/lib/dnf -o -path ./etc/yum.repos.d -o -path ./root \
        -o -path './etc/*-' -o -path ./etc/.pwd.lock -o -path ./etc/ld.so.cache \
        -o -name __pycache__ \) -prune -o -print |
        LC_ALL=C sort)
}

at useradd --create-home worker || die "a user for tasks"
files > "$root.before"

# --- install

must "$family: install from the repository" install_it
has_version "$first" || die "$family: the installed version"
manual() {
    for program in aurora aurora_admin aurora-admin aurora-agent aurora-agent-startup aurora-executor \
        aurora-log aurora-scheduler aurora-scheduler-startup mesos-log thermos thermos_executor thermos_observer; do
        [ -x "$root/usr/bin/$program" ] || at test -x "/usr/bin/$program" || { echo "no $program"; return 1; }
        if [ "$program" != mesos-log ] && ! ls "$root"/usr/share/man/man*/"$program".* >/dev/null 2>&1; then
            # Debian's minimal trees leave man pages out.
            grep -qs usr/share/man "$root"/etc/dpkg/dpkg.cfg.d/* || { echo "no page of $program"; return 1; }
        fi
    done
}
check "$family: every executable has a man page" manual
key() {
    for kind in agent replica; do
        key=/var/lib/aurora/scheduler/$kind.key
        [ "$(at stat -c '%U %G %a' $key)" = "aurora aurora 640" ] || return 1
    done
}
check "$family: keys are generated with private permissions" key
cp "$root/var/lib/aurora/scheduler/agent.key" "$root.key"

if [ "$family" = rpm ]; then
    check "rpm: /etc/init.d is left to chkconfig" test ! -e "$root/etc/init.d"
    init aurora-scheduler start || die "rpm: start the scheduler"
    init aurora-agent start || die "rpm: start the agent"
fi

# --- uninitialized

must "$family: the scheduler responds before its log is initialized" until_ok 20 answers /health 200
check "$family: and is healthy" grep -q '^OK$' "$root.answer"
check "$family: and does not lead" gives 0 answers /leaderhealth 502
not_ready() {
    curl -s --max-time 15 -X POST -d '{}' http://127.0.0.1:8081/apibeta/getJobs > "$root.answer"
    grep -q 'Storage is not READY' "$root.answer"
}
check "$family: its API reports that storage is not ready" not_ready
empty_log() {
    grep -q 'Replica in EMPTY status' "$root/var/log/aurora/aurora-scheduler.log" &&
        grep -q "run 'sudo aurora-log initialize'" "$root/var/log/aurora/aurora-scheduler.log"
}
check "$family: its log names the command" until_ok 10 empty_log

# --- a new log

as_aurora() { quietly at runuser -u aurora -- "$@"; }
directories() { [ "$(at stat -c '%U %G %a' /var/lib/aurora/scheduler /var/log/aurora)" = "aurora aurora 750
aurora aurora 750" ]; }
check "$family: the scheduler's directories are its own" directories
if [ "$family" = deb ]; then
    check "deb: stop as documented" init aurora-scheduler stop
    check "deb: mkdir as documented" as_aurora mkdir -p /var/lib/aurora/scheduler/db
    must "deb: mesos-log initialize as documented" \
        as_aurora mesos-log initialize --path=/var/lib/aurora/scheduler/db
    must "deb: start as documented" init aurora-scheduler start
else
    must "rpm: initialize as documented" quietly at aurora-log initialize
    must "rpm: and a restart" init aurora-scheduler restart
fi
check "$family: the key is still the same" cmp -s "$root/var/lib/aurora/scheduler/agent.key" "$root.key"
must "$family: it leads" until_ok 30 answers /leaderhealth 200
create() {
    quietly at timeout 60 runuser -u worker -- aurora job create --wait-until=RUNNING local/worker/devel/hello_world \
        /usr/share/doc/aurora-tools/examples/hello_world.aurora
}
if [ "$family" = deb ] && grep -qs usr/share/doc "$root"/etc/dpkg/dpkg.cfg.d/*; then
    die "the tree leaves documents out"
fi
must "$family: the first job, with no file edited" create
must "$family: it is RUNNING" until_ok 60 is_running
task=$(executors)
[ -n "$task" ] || die "$family: the executor of the task"

# --- default permissions

by_port() {
    curl -s --max-time 15 -X POST -d '{}' http://127.0.0.1:8081/apibeta/snapshot > "$root.answer"
    grep -q AUTH_FAILED "$root.answer" && grep -q protected_mode=false "$root.answer"
}
check "$family: a change over the network is rejected with the remedy" by_port
at useradd --create-home stranger || die "a second user"
stranger() { at runuser -u stranger -- aurora job killall --no-batching local/worker/devel/hello_world; }
refuses_stranger() { ! stranger >> "$log" 2>&1 && is_running; }
check "$family: one user cannot kill the job of another" refuses_stranger
noted() { grep '"user":"stranger"' "$root/var/log/aurora/audit.log" | grep -q AUTH_FAILED; }
check "$family: the audit log names the user" until_ok 30 noted
by_root() { at aurora_admin scheduler_snapshot local; }
check "$family: root may do everything" quietly by_root

# --- init scripts

check "$family: status of a running service exits with 0" gives 0 init aurora-scheduler status
check "$family: start of a running service exits with 0" gives 0 init aurora-scheduler start
check "$family: reload is 0" gives 0 init aurora-scheduler reload
check "$family: an unknown action exits with 2" gives 2 init aurora-scheduler frobnicate
check "$family: a missing action exits with 2" gives 2 init aurora-agent ""
as_worker() { at runuser -u worker -- "$@" >> "$log" 2>&1; }
check "$family: stop without root exits with 4" gives 4 as_worker $init_directory/aurora-scheduler stop
before=$(scheduler_pid)
check "$family: restart is 0" gives 0 init aurora-scheduler restart
other_pid() { [ "$(scheduler_pid)" != "$before" ]; }
check "$family: and it is another process" other_pid
check "$family: stop is 0" gives 0 init aurora-agent stop
check "$family: stop of a stopped service exits with 0" gives 0 init aurora-agent stop
check "$family: status of a stopped service exits with 3" gives 3 init aurora-agent status
check "$family: reload of a stopped service exits with 7" gives 7 init aurora-agent reload
check "$family: try-restart of a stopped service exits with 0" gives 0 init aurora-agent try-restart
echo 999999999 > "$root/run/aurora-agent.pid"
check "$family: status of a crashed service exits with 1" gives 1 init aurora-agent status
check "$family: tasks outlive the agent" kill -0 "$task"
check "$family: start is 0" gives 0 init aurora-agent start
must "$family: RUNNING again" until_ok 60 is_running
same_task() { [ "$(executors)" = "$task" ]; }
check "$family: it is the same task" same_task

# --- host shutdown without systemd

check "$family: stop in runlevel 6 is 0" quietly at env RUNLEVEL=6 $init_directory/aurora-agent stop
no_task() { [ -z "$(executors)" ]; }
check "$family: it stops the task" no_task
was_reported() { status_of_job 2>> "$log" | grep -q 'status: KILLED'; }
check "$family: and notifies the scheduler" was_reported
init aurora-agent start
must "$family: a replacement runs after the next start" until_ok 60 is_running
task=$(executors)

# --- a configuration file edited on Windows is preserved

case $family in
    deb) configurations="/etc/default/aurora-scheduler /etc/default/thermos" ;;
    rpm) configurations="/etc/sysconfig/aurora-scheduler /etc/sysconfig/thermos-observer" ;;
esac
configuration=${configurations% *}
for file in $configurations; do
    sed -i '1s/^/\xef\xbb\xbf/; s/$/\r/' "$root$file"
done
echo "no_proxy=example.org" >> "$root${configurations#* }"
check "$family: the scheduler starts with CRLF line endings" gives 0 init aurora-scheduler restart
check "$family: and so does the agent" gives 0 init aurora-agent restart
must "$family: RUNNING with them" until_ok 60 is_running
agent_has() { tr '\0' '\n' < "/proc/$(agent_pid)/environ" | grep -q "^$1\$"; }
check "$family: the agent's environment has the configured variables" agent_has no_proxy=example.org

# --- files of the log

if [ "$family" = deb ]; then
    rotates() {
        quietly at logrotate --force --state /root/logrotate.state /etc/logrotate.d/aurora-scheduler \
            /etc/logrotate.d/aurora-executor || return 1
        [ -s "$root/var/log/aurora/aurora-scheduler.log.1" ] && [ -s "$root/var/log/thermos/aurora-agent.log.1" ]
    }
    check "logrotate accepts both files" rotates
    check "logrotate leaves the audit log alone" noted
    check "the scheduler is unaffected" answers /leaderhealth 200
fi

# --- supervisors, with our recipes

kill_by() { kill "-$1" "$before"; }
supervised() {
    case $1 in
        monit) scheduler_pid ;;
        supervisord) at supervisorctl pid aurora-scheduler ;;
    esac
}
another() {
    pid=$(supervised "$1" 2>/dev/null)
    case $pid in '' | 0 | *[!0-9]*) return 1 ;; esac
    [ "$pid" != "$before" ] && kill -0 "$pid" 2>/dev/null && answers /health 200
}
healthy_checks() {
    [ "$(grep -cs "successfully received: 'HTTP/1" "$root/root/monit.log" || :)" -ge 3 ] 2>/dev/null
}
if [ "$family" = deb ]; then
    say "monit"
    # Faster than in production: a check every second, and no start delay. A stall must not fail a check.
    { printf 'set daemon 1\nset logfile /root/monit.log\nset pidfile /root/monit.pid\n'
        printf 'set statefile /root/monit.state\nset idfile /root/monit.id\n'
        sed '/start program/s/60 seconds/5 seconds/' "$root/usr/share/aurora/monit/aurora-scheduler"
        cat "$root/usr/share/aurora/monit/aurora-agent"; } | sed 's/timeout 2 s/timeout 8 s/' > "$root/root/monitrc"
    chmod 0600 "$root/root/monitrc"
    check "monit accepts both packaged configurations" quietly at sh -c \
        'cat /usr/share/aurora/monit/* > /root/both && chmod 600 /root/both && monit -t -c /root/both'
    into monit -I -v -c /root/monitrc > /dev/null 2>&1 &
    monit=$!
    must "monit runs its checks" until_ok 30 healthy_checks
    before=$(scheduler_pid)
    still() { [ "$(scheduler_pid)" = "$before" ] && ! grep -q 'failed protocol test' "$root/root/monit.log"; }
    check "monit leaves a healthy scheduler alone" still
    kill_by KILL
    check "monit restarts a crashed scheduler" until_ok 60 another monit
    before=$(scheduler_pid)
    earlier=$(wc -l < "$root/root/monit.log")
    kill_by STOP
    check "monit restarts a hung scheduler" until_ok 120 another monit
    # A cycle of Debian's monit takes two minutes.
    few_cycles() {
        sed "1,${earlier}d; /trying to restart/q" "$root/root/monit.log" > "$root.answer"
        grep -c "scheduler' failed protocol test" "$root.answer" | grep -qx '[1-3]'
    }
    check "monit needs three cycles at most" few_cycles
    kill "$monit"
    wait "$monit" 2>/dev/null

    say "supervisord"
    init aurora-scheduler stop
    { printf '[supervisord]\nlogfile=/root/supervisord.log\npidfile=/run/supervisord.pid\nuser=root\n'
        printf '[unix_http_server]\nfile=/run/supervisor.sock\n'
        printf '[supervisorctl]\nserverurl=unix:///run/supervisor.sock\n'
        printf '[rpcinterface:supervisor]\n'
        printf 'supervisor.rpcinterface_factory=supervisor.rpcinterface:make_main_rpcinterface\n'
        printf '[include]\nfiles=/root/supervisor.d/*.conf\n'; } > "$root/etc/supervisor/supervisord.conf"
    mkdir -p "$root/root/supervisor.d"
    sed 's/TICK_60/TICK_5/' "$root/usr/share/aurora/supervisor/aurora-scheduler.conf" \
        > "$root/root/supervisor.d/aurora-scheduler.conf"
    into supervisord -n -c /etc/supervisor/supervisord.conf > "$root.supervisord" 2>&1 &
    supervisord=$!
    before=0
    must "supervisord starts the scheduler" until_ok 30 another supervisord
    before=$(supervised supervisord)
    kill_by KILL
    check "supervisord restarts a crashed scheduler" until_ok 60 another supervisord
    before=$(supervised supervisord)
    kill_by STOP
    # supervisorctl is too expensive to poll for this long.
    is_replaced() { [ ! -e "/proc/$before" ] && another supervisord; }
    check "supervisord restarts a hung scheduler" until_ok 90 is_replaced
    kill "$supervisord"
    wait "$supervisord" 2>/dev/null
    must "start after supervisord" init aurora-scheduler start
    must "RUNNING after supervisors" until_ok 60 is_running
    check "it is still the same task" same_task
fi

# --- upgrade, downgrade

before=$(scheduler_pid)
agent=$(agent_pid)
program_says() { at aurora-scheduler --version | grep -qx "aurora-scheduler $1 (.*)"; }
[ "$family" != deb ] || at sh -c 'mv /etc/aurora/scheduler.d /srv && ln -s /srv/scheduler.d /etc/aurora'
must "$family: upgrade" to_version "$second"
check "$family: it is the new version" has_version "$second"
check "$family: --version agrees" program_says "$second"
restarted() { [ "$(scheduler_pid)" != "$before" ] && [ "$(agent_pid)" != "$agent" ]; }
check "$family: both daemons are new" restarted
must "$family: RUNNING after the upgrade" until_ok 60 is_running
check "$family: it is the same task after the upgrade" same_task
before=$(scheduler_pid)
agent=$(agent_pid)
must "$family: downgrade" to_version "$first"
check "$family: it is the old version" has_version "$first"
check "$family: both daemons are new again" restarted
must "$family: RUNNING after the downgrade" until_ok 60 is_running
check "$family: it is the same task after the downgrade" same_task

# --- the marker files of 0.9.0

# Makes the installed package look like that of 0.9.0.
as_previous_release() { sed -i '/no marker files/d' "$root/usr/share/aurora/private-by-default"; }
# changes_version VERSION COUNT: that many things are reported as closed. Their commands are in $root.commands.
changes_version() {
    earlier=$(wc -l < "$log")
    to_version "$1" || return 1
    sed "1,${earlier}d" "$log" | tr -d '\r' | sed -n '/^Closed: /{n; s/sudo //g; p;}' > "$root.commands"
    [ "$(wc -l < "$root.commands")" = "$2" ]
}
has_flag() { at aurora host config --all | grep -q -e "$1"; }
has_no_markers() { [ "$(at find /etc/aurora -maxdepth 1 -type f)" = /etc/aurora/clusters.json ]; }
is_open() { curl -s --max-time 15 -d '{}' http://127.0.0.1:8081/apibeta/snapshot | grep -q '"responseCode":"OK"'; }
has_settings() { [ "$(at aurora setting list | grep -Ec 'networks +(all|false)|close_task_ports +false')" = "$1" ]; }
restored=/etc/aurora/scheduler.d/restored.flags

as_previous_release
at sh -c 'cd /etc/aurora && touch unprotected public-reads public-networks open-task-ports unrotated-task-logs'
echo "-private_image_networks='false'" | quietly at tee $restored
must "$family: an upgrade reports five things as closed" changes_version "$second" 5
check "$family: it deletes the markers" has_no_markers
check "$family: and their copies" at test ! -s $restored
check "$family: changes are protected" until_ok 30 by_port
check "$family: reads are restricted" until_ok 30 answers /state 403
for flag in allow_public_networks=none close_task_ports=true private_image_networks=true rotate_task_logs=false; do
    check "$family: the scheduler has -$flag" has_flag "-$flag"
done
must "$family: the printed commands succeed" quietly at sh -ec "$(cat "$root.commands")"
check "$family: they open changes" until_ok 30 is_open
check "$family: and reads" until_ok 30 answers /state 200
check "$family: and the networks" has_settings 3
echo "-close_task_ports='false'" | quietly at tee $restored
must "$family: the next version closes nothing" changes_version "$first" 0
check "$family: changes stay open" until_ok 30 is_open
check "$family: a restored flag stays" at test -s $restored

# The remaining cases need only the script.
close_old_defaults() { at sh -ec "init_script=none; $(cat packaging/bin/close-old-defaults)" 2> "$root.answer"; }
reports() {
    close_old_defaults && [ "$(grep -o 'echo -[a-z_]*\|set [a-z_]*' "$root.answer" | sed 's/.*[ -]//' | xargs)" = "$*" ]
}
as_previous_release
at sh -c 'cd /etc/aurora && touch unprotected public-reads public-networks open-task-ports host-networks'
check "$family: markers that flags and settings override are not reported" reports
for name in allow_public_networks close_task_ports private_image_networks; do
    quietly at aurora setting unset $name
done
at sh -c 'cd /etc/aurora/scheduler.d && rm local.flags restored.flags 00-upgrade.flags'
check "$family: an installation of 0.9.0 without markers gets no report" reports
check "$family: and keeps rotating its task logs" has_flag -rotate_task_logs=true
sed -i 's/allow_public_networks//' "$root/usr/share/aurora/private-by-default"
check "$family: an installation of 0.8.0 was open without a marker" reports allow_public_networks
at sh -c 'mkdir /etc/aurora/joined && echo -allow_public_networks=none > /etc/aurora/joined/scheduler.flags'
check "$family: unless a join has closed it" reports
at rm -r /etc/aurora/joined /usr/share/aurora/private-by-default /usr/share/aurora/protected-by-default
check "$family: an installation of 0.1.0 was open in every way" \
    reports protected_mode public_reads allow_public_networks close_task_ports private_image_networks
check "$family: and keeps its task logs" at rm /etc/aurora/scheduler.d/00-upgrade.flags
cp packaging/private-by-default packaging/protected-by-default "$root/usr/share/aurora"

# --- an unreadable configuration

startup() { at runuser -u aurora -- env AURORA_PRINT_FLAGS=1 aurora-scheduler-startup 2>&1 > /dev/null; }
at chmod 0600 "$configuration"
check "$family: an unreadable configuration prevents the start" gives 1 quietly startup
at chmod 0644 "$configuration"

# --- a log that only the newer version reads

# By default, the new version delays writing a format that the old one cannot read.
case $family in
    deb) edit='EXTRA_SCHEDULER_ARGS="-feature_level_delay=0secs"' ;;
    rpm) edit='AURORA_FLAGS+=(-feature_level_delay=0secs)' ;;
esac
cp "$root$configuration" "$root.configuration"
echo "$edit" >> "$root$configuration"
# Debian's package manager leaves an edited file alone, and so does rpm.
must "$family: upgrade again" to_version "$second"
kept() { grep -q feature_level_delay "$root$configuration"; }
check "$family: an edited configuration is kept" kept
level_is() {
    at aurora-log status --peer=127.0.0.1:8083 --json 2>> "$log" | grep -q "\"feature_level\":$1,"
}
check "$family: the log's level rises" until_ok 60 level_is "$second_level"
must "$family: RUNNING with a newer log" until_ok 60 is_running
must "$family: downgrade below the log's level" to_version "$first"
check "$family: the old version is healthy" until_ok 60 answers /health 200
outdated() { http '/readyz?verbose' > /dev/null; grep -q '^replica OUTDATED$' "$root.answer"; }
check "$family: it reports that the log is newer" until_ok 60 outdated
check "$family: and does not lead" answers /leaderhealth 502
says_install() { grep -q 'Install the newer version again' "$root/var/log/aurora/aurora-scheduler.log"; }
check "$family: its log names the remedy" until_ok 10 says_install
check "$family: the task is unaffected" same_task
must "$family: upgrade once more" to_version "$second"
must "$family: RUNNING once more" until_ok 60 is_running
check "$family: it is the same task, after a version that could not read the log" same_task
cp "$root.configuration" "$root$configuration"

# --- remove, install again, purge

must "$family: remove" remove_it
stopped() { ! kill -0 "$(scheduler_pid 2>/dev/null || echo x)" 2>/dev/null && ! answers /health 200; }
check "$family: no port is open" stopped
check "$family: the task keeps running" same_task
check "$family: the data is there" test -d "$root/var/lib/aurora/scheduler/db"
if [ "$family" = deb ]; then
    # Debian also removes the execute permission.
    removed() { quietly at sh /etc/init.d/aurora-scheduler start; }
    check "$family: the init script of a removed package gives 5" gives 5 removed
    check "$family: a symlink to the drop-in files is kept" test -L "$root/etc/aurora/scheduler.d"
    at rmdir /srv/scheduler.d && at rm /etc/aurora/scheduler.d
fi
must "$family: install again" install_second
if [ "$family" = rpm ]; then
    init aurora-scheduler start
    init aurora-agent start
fi
must "$family: RUNNING after all that" until_ok 60 is_running
check "$family: it is the same task after all that" same_task
check "$family: the key is still the same after all that" \
    cmp -s "$root/var/lib/aurora/scheduler/agent.key" "$root.key"

# --- a custom location for the log, its keys and backups

quietly init aurora-scheduler stop
at install -d -o aurora -g aurora -m 0750 /srv/aurora
at cp -a /var/lib/aurora/scheduler/. /srv/aurora
at rm -r /var/lib/aurora/scheduler/db
case $family in
    deb) printf 'LOGDB_FILE_PATH=/srv/aurora/db\nBACKUP_DIR=/srv/aurora/backups\n' >> "$root$configuration" ;;
    rpm) sed -i 's,=/var/lib/aurora/scheduler/,=/srv/aurora/,' "$root$configuration" ;;
esac
must "$family: start with the log elsewhere" init aurora-scheduler start
must "$family: RUNNING with the log elsewhere" until_ok 60 is_running
check "$family: it is the same task with the log elsewhere" same_task

# --- a wrapper that hides the executor, and a task that hides its processes

printf '#!/bin/sh\nexec env -i "$MESOS_SANDBOX/run-it" "$@"\n' > "$root/root/wrapper"
cp "$root/usr/lib/aurora/aurora-executor" "$root/root/run-it"
chmod 0755 "$root/root/wrapper" "$root/root/run-it"
case $family in
    deb) printf 'THERMOS_EXECUTOR_PATH=/root/wrapper\nTHERMOS_EXECUTOR_RESOURCES=/root/run-it\n' ;;
    rpm) printf 'AURORA_FLAGS+=(-thermos_executor_path=/root/wrapper -thermos_executor_resources=/root/run-it)\n' ;;
esac >> "$root$configuration"
init aurora-scheduler restart
must "$family: it leads with a wrapper" until_ok 60 answers /leaderhealth 200
cat > "$root/home/worker/hidden.aurora" <<'END'
hide = Process(name='hide', cmdline='env -i setsid sleep 4242 & exec env -i sleep 4243')
jobs = [Service(cluster='local', role='worker', environment='devel', name='hidden',
                task=Task(processes=[hide], resources=Resources(cpu=0.1, ram=16*MB, disk=16*MB)))]
END
create_hidden() {
    quietly at timeout 60 runuser -u worker -- aurora job create --wait-until=RUNNING local/worker/devel/hidden \
        /home/worker/hidden.aurora
}
must "$family: a job behind the wrapper" create_hidden
sleepers() { grep -lsz '^424[23]$' /proc/[0-9]*/cmdline | wc -l; }
both_sleep() { [ "$(sleepers)" = 2 ]; }
must "$family: its processes" until_ok 30 both_sleep
all_ended() { [ -z "$(executors)" ] && [ "$(sleepers)" = 0 ] && ! pgrep -f run-it; }
ended_by_two() { grep -q '^Stopping the tasks on this host: 2, ' "$log" && grep -q '^All tasks stopped' "$log"; }

if [ "$family" = deb ]; then
    mkdir -p "$root/var/lib/aurora/data/worker/prod/db/0/pg"
    must "deb: purge" purge_it
    check "deb: purge keeps the data of jobs" test -d "$root/var/lib/aurora/data/worker/prod/db/0/pg"
    rm -r "$root/var/lib/aurora/data"
    rmdir "$root/var/lib/aurora"
    check "deb: purge kills every process of every task" all_ended
    check "deb: the output reports it" ended_by_two
    rm -r "$root/srv/aurora" "$root/root/wrapper" "$root/root/run-it"
    nothing_left() {
        files > "$root.after"
        diff "$root.before" "$root.after"
    }
    check "deb: purge leaves nothing" nothing_left
    no_user() { ! at getent passwd aurora; }
    check "deb: nor the user" no_user
    check "deb: nor a trace in dpkg" gives 1 quietly at sh -c 'dpkg -l | grep aurora'
    # A host with a real Mesos.
    printf '#!/bin/sh\necho a real one\n' > "$root/usr/bin/mesos-log"
    chmod 0755 "$root/usr/bin/mesos-log"
    real() { [ "$(at mesos-log)" = "a real one" ]; }
    must "deb: the programs beside a real Mesos" \
        quietly at apt-get install -y --no-install-recommends "aurora-tools=$first"
    check "deb: its mesos-log stays" real
    check "deb: ours has its other name" quietly at aurora-log initialize --path=/root/other-log
    must "deb: purge beside a real Mesos" quietly at apt-get purge -y aurora-tools
    check "deb: its mesos-log still stays" real
else
    must "rpm: remove again" remove_it
    check "rpm: tasks keep running" both_sleep
    check "rpm: the cleanup command that the removal prints" quietly at sh /var/lib/aurora/agent/end-tasks
    check "rpm: it kills every process of every task" all_ended
    check "rpm: the output reports it" ended_by_two
fi
[ "${failed:-0}" = 0 ]
