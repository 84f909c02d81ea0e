#!/bin/sh
# Tests the init scripts' functions with a stand-in for a daemon. monit.rs runs it as root, in a new PID namespace.
#
#     init_functions.sh DIRECTORY
set -eux
[ $$ = 1 ]
cp packaging/init.d/functions "$1"
# The stop, the wait after SIGKILL and the start must fit into the 30 seconds that monit allows by default.
[ $(($(sed -n 's/^STOP_SECONDS=//p' packaging/init.d/aurora-scheduler) + 5 + 2)) -lt 30 ]
cd "$1"
chmod a+rx . functions
export NAME=daemon DESC=Daemon PROGRAM=/none PIDFILE=pid LOGFILE=log STOP_SECONDS=60

await() {
    for _ in $(seq 600); do
        if "$@"; then return; fi
        sleep 0.05
    done
    return 1
}
# The argument is the handler of SIGTERM.
start() {
    rm -f pid
    sh -c "trap '$1' TERM; echo \$\$ > pid; while :; do sleep 0.05; done" &
    daemon=$!
    await test -s pid
}
has_exited() { [ ! -e "/proc/$daemon/exe" ]; }
status_for_user() {
    setpriv --reuid 65534 --regid 65534 --clear-groups sh -c ". ./functions; $1" >&2 && echo 0 || echo $?
}

# An ordinary user is never told that a running daemon is stopped.
[ "$(status_for_user init_status)" = 3 ]
start 'touch graceful; exit'
[ "$(status_for_user init_status)" = 4 ]
[ "$(status_for_user init_try_restart)" = 4 ]

# A suspended daemon stops gracefully.
kill -STOP $daemon
sh -c '. ./functions; init_stop'
[ -e graceful ]

# A hung daemon is killed even if a supervisor kills the script first.
start 'touch signaled'
STOP_SECONDS=1 setsid sh -c '. ./functions; init_stop' &
await test -e signaled
kill -KILL -$! || :
await has_exited
[ "$(grep -c SIGKILL log)" = 1 ]
