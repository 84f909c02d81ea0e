#!/bin/sh
# Runs a process job with every feature that an old system must support. Run it as root, in its own network and mount
# namespaces:
#
#     tests/platforms/process_job.sh PROGRAMS [--old-kernel | --linux-5.10]
#
# PROGRAMS is a directory with aurora and aurora-executor. With an option, the host must report that it runs no images.
# --old-kernel is one before Linux 5.6.
set -u
. "$(dirname "$0")/../packages/check.sh"
work=$(mktemp -d)
chmod 755 "$work"
install -D -t "$work/bin" "$1/aurora" "$1/aurora-executor" && cd "$work" || exit 2
export PATH="$work/bin:$PATH" HOME="$work" AURORA_CONFIG_ROOT="$work"
data=$work/agent-data/games/prod/web/0/state
TIMEOUT_SECS=300

clean_up() {
    [ "${failed:-0}" = 0 ] || tail -n 30 output ./*.log
    # The daemons, the forwarder, and the task after a failure.
    cd / && find /proc/[0-9]*/exe /proc/[0-9]*/cwd -maxdepth 0 -lname "$work/*" 2>/dev/null | cut -d / -f 3 |
        xargs -r sh -c 'kill -KILL "$@"' sh 2>/dev/null
    wait
    umount -l "$data" 2>/dev/null
    rm -rf "$work"
    exit "${failed:-0}"
}
trap clean_up EXIT
trap 'die interrupted' INT TERM

prints() {
    pattern=$1
    shift
    "$@" > output 2>&1 < /dev/null
    grep -q -e "$pattern" output
}
eventually() { until_ok $TIMEOUT_SECS prints "$@"; }
quietly() { "$@" > output 2>&1; }
fetch() { curl --silent --noproxy '*' --max-time 60 "http://127.0.0.1:$1"; }
start_daemons() {
    set -- -ip=127.0.0.1 -hostname=127.0.0.1 "-agent_key_file=$work/agent.key" -exit_with_parent=true
    aurora scheduler "$@" -cluster_name=local "-native_log_file_path=$work/db" 2>> scheduler.log &
    scheduler=$!
    aurora agent "$@" -scheduler=127.0.0.1:8083 "-work_dir=$work/agent" \
        '-resources=cpus:8;mem:8192;disk:8192;ports:[31000-32000]' 2>> agent.log &
    agent=$!
    eventually 'is in state' aurora admin host_status local --hosts=127.0.0.1
}

echo '[{"name": "local", "scheduler_uri": "http://127.0.0.1:8081"}]' > clusters.json
mkdir site conf
echo uploaded > site/index.html
echo 'file:{{secret[word]}}' > conf/word
cat > web.aurora <<'END'
serve = """
echo start >> {{data[state]}}/starts
echo serving
cd site && exec /usr/bin/python3 -m http.server --bind 127.0.0.1 $PORT"""
jobs = [Service(role='games', name='web', command=serve, expose=8000, data=[Data('state')], env={'WORD': Secret('word')},
                files=[Files('site'), Files('conf', render=True)], update_config=UpdateConfig(watch_secs=0),
                isolate=False)]
END
printf sesame > word

must "the log is initialized" quietly aurora log initialize "--path=$work/db"
must "the daemons start" start_daemons
must "a secret is stored" quietly aurora secret set local/games/prod/word < word
must "a job is deployed" quietly aurora deploy web.aurora < /dev/null
must "its exposed port serves an uploaded file" eventually uploaded fetch 8000
must "its log is readable" eventually serving aurora task logs web
must "a command sees the secret" prints '^both$' aurora task exec web/0 -- \
    sh -c 'grep -qx file:sesame conf/word && [ "$WORD" = sesame ] && echo both'
must "a directory is copied out of the task" quietly aurora task cp web/0:site copy
must "the copy is complete" cmp site/index.html copy/index.html
if [ -n "${2:-}" ]; then
    needs='Images and volumes need Linux 5.12'
    [ "$2" != --old-kernel ] || needs="$needs.*Linux 5.6"
    must "doctor names what needs a newer kernel" eventually "$needs" aurora doctor
fi

kill -KILL "$scheduler" "$agent"
wait
must "the daemons restart" start_daemons
must "the agent recovers the task" eventually '^1 ' aurora task exec web/0 -- wc -l "$data/starts"
must "its port still works" eventually uploaded fetch 8000

# Within one file system, so that the device number does not reveal the mount.
mount --bind "$data" "$data" || die "a bind mount"
must "the job stops" quietly aurora job stop web
must "the job starts again" quietly aurora job start web
must "its data is kept" eventually '^2 ' wc -l "$data/starts"
must "the job is removed" quietly aurora remove web --yes
must "a mounted data directory is recognized" eventually 'it is a mount point' aurora data remove local/games/prod/web --yes
