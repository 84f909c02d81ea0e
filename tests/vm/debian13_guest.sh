#!/bin/sh
# Runs in the guest of tests/vm/debian13: the README's installation and first example, monit, and DelegateSubgroup.
set -u
. /tests/packages/check.sh
export HOME=/root LANG=C.UTF-8 DEBIAN_FRONTEND=noninteractive
trap '[ "${failed:-0}" = 0 ] || { aurora doctor; monit -B status; tail -n 20 /var/log/monit.log; }' EXIT

# block FILE TEXT: prints the first code block that contains TEXT.
block() {
    awk -v wanted="$2" '/^```/ { if (inside && index(text, wanted)) { printf "%s", text; found = 1; exit }
        inside = !inside; text = ""; next } inside { text = text $0 "\n" } END { exit !found }' "$1"
}
# On a terminal, apt would fill the log with its progress.
run_block() { commands=$(block "$@") && bash -o pipefail -c 'sh -exc "$0" 2>&1 | cat' "$commands"; }
as_alice() { runuser -l alice -c "$1"; }
main_pid() { systemctl show --value -p MainPID "$1"; }

say "Linux $(uname -r), $(systemctl --version | head -n 1)"
must "only cgroup v2 is mounted" [ "$(findmnt -n -t cgroup,cgroup2 -o FSTYPE)" = cgroup2 ]

# --- the README

cd /clone || exit
echo 'APT::Get::Assume-Yes "true";' > /etc/apt/apt.conf.d/yes
must "the README's installation" run_block README.md 'apt install'
useradd --create-home --shell /bin/bash alice
block README.md "name='welcome'" > /home/alice/welcome.aurora
example=$(block README.md 'aurora deploy welcome' | sed -n 's/^\$ //p')
check "the README's first example" as_alice "set -e; { $example; } > output 2>&1"
cat /home/alice/output
check "it warns about nothing" sh -c '! grep -i warning /home/alice/output'
must "its last command prints the page" [ "$(tail -n 1 /home/alice/output)" = Hello ]
serves() { [ "$(curl -s --max-time 10 localhost:8008)" = Hello ]; }

# --- limits

cgroups() { for pid in $(pgrep -u alice -f '^python3 -m http.server'); do cut -d : -f 3 "/proc/$pid/cgroup"; done; }
are_limited() {
    [ "$(cgroups | sort -u | wc -l)" = 2 ] || return
    for cgroup in $(cgroups); do grep -qx '[0-9]*' "/sys/fs/cgroup$cgroup/pids.max" || return; done
}
check "each instance has a cgroup that limits its processes" are_limited
echo "jobs = [Job(name='hog', ram='32MB', command='tail /dev/zero')]" > /home/alice/hog.aurora
as_alice 'aurora deploy hog.aurora --yes'
is_killed() { dmesg | grep -q 'oom_memcg=/aurora/.*-hog-'; }
check "the kernel enforces a task's memory limit" until_ok 60 is_killed
must "its job is removed" as_alice 'aurora remove hog --yes'

# --- monit, in Debian's restricted unit

say "monit: $(systemctl show -p CapabilityBoundingSet monit)"
echo 'set daemon 10' > /etc/monit/conf.d/cycle
monit reload
are_ok() { [ "$(monit -B summary | grep -Ec '^ aurora-(agent|scheduler|doctor) +OK ')" = 3 ]; }
check "monit's three checks are OK" until_ok 180 are_ok
for daemon in aurora-scheduler aurora-agent; do
    systemctl stop $daemon
    check "monit starts $daemon" until_ok 180 systemctl -q is-active $daemon
    before=$(main_pid $daemon)
    is_new() { [ "$(main_pid $daemon)" != "$before" ] && systemctl -q is-active $daemon; }
    monit restart $daemon
    check "monit restarts $daemon" until_ok 180 is_new
done
echo -no_such_flag=1 > /etc/aurora/agent.d/mistake.flags
check "monit reports a problem that doctor finds" until_ok 180 grep -q no_such_flag /var/log/monit.log
rm /etc/aurora/agent.d/mistake.flags
check "monit's checks are OK again" until_ok 180 are_ok
systemctl stop monit

# --- one limit for all tasks, without a reboot

unit=/system.slice/aurora-agent.service
before=$(cgroups)
must "the manual's steps for one limit" run_block install.md DelegateSubgroup
check "running tasks continue" [ "$(cgroups)" = "$before" ]
is_logged() { journalctl -u aurora-agent | grep -q 'outside the limits.*: 2$'; }
check "the agent says that they are outside the limit" until_ok 60 is_logged
must "a restart of the job" as_alice 'aurora restart welcome'
are_in_unit() { [ "$(cgroups | grep -c "^$unit/")" = 2 ] && are_limited; }
check "its tasks are in the agent's unit" are_in_unit
check "the unit has the limit" grep -qx '[0-9]*' /sys/fs/cgroup$unit/memory.max
before=$(cgroups)
check "the agent restarts in that unit" systemctl restart aurora-agent
check "doctor finds no problem" until_ok 120 aurora doctor
check "the tasks are the same" [ "$(cgroups)" = "$before" ]
check "they serve" serves

[ "${failed:-0}" = 0 ] && echo 'guest: passed'
