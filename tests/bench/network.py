#!/usr/bin/env python3
"""Measures exposed ports and private networks against their references, in one run. Needs root.

Usage: tests/bench/network.py PROGRAMS OLD_PROGRAMS [RUNS [SECONDS]]

Both are directories with aurora and aurora-executor; the second has release 0.5.0. It also needs haproxy, wrk, openssl,
dockerd, docker-registry, iptables and a static busybox. Everything runs in private namespaces, with two hosts on a
veth pair. Figures are medians of interleaved runs, printed as `figure NAME VALUE UNIT`:

  link     a port whose instance is on the other host, relative to two HAProxy processes that tunnel over TLS
  local    a port whose instance is on this host, relative to 0.5.0
  start    from the submission of a cached image with a private network until its command runs, relative to `docker run`
  memory   private memory of the executor and slirp4netns, per running image
"""

import json
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from statistics import median

NEAR, FAR = "10.83.0.1", "10.83.0.2"
ON_FAR = "ip netns exec far"
IMAGE = "127.0.0.1:5000/busybox:1"
LOADS = {"requests": "-c32 URL/", "connections": "-c32 -H 'Connection: close' URL/", "1mib": "-c4 URL/bulk"}
LIMITS = "global\nnbthread 1\nmaxconn 200\n{}\ndefaults\ntimeout connect 5s\ntimeout client 30s\ntimeout server 30s\n"
FILES = {
    "origin.cfg": LIMITS.format("tune.bufsize 1100000")
    + """frontend origin
 mode http
 bind "127.0.0.1:$HTTP"
 bind "127.0.0.1:$DIRECT"
 http-request return status 200 content-type text/plain file bulk if { path /bulk }
 http-request return status 200 content-type text/plain string ok
""",
    "near.cfg": LIMITS.format("")
    + f"listen near\n bind 127.0.0.1:7000\n server far {FAR}:7001 ssl verify required ca-file tls.pem\n",
    "far.cfg": LIMITS.format("") + "listen far\n bind :7001 ssl crt tls.pem\n server origin 127.0.0.1:17002\n",
    "bulk": "x" * (1 << 20),
    "registry.yml": '{"version": 0.1, "storage": {"inmemory": {}}, "http": {"addr": "127.0.0.1:5000"}}',
    "docker.json": '{"deprecated-key-path": "/run/key.json"}',
    "origin.aurora": """
command = 'HTTP={{thermos.ports[http]}} DIRECT=1{{port}} exec /usr/sbin/haproxy -f origin.cfg'
jobs = [Service(cluster='bench', role='games', environment='prod', name='on{{port}}', constraints={'host': '{{on}}'},
  files=[Files('origin.cfg'), Files('bulk')], expose=[Expose('http', '{{port}}', check='/')],
  task=Task(processes=[Process(name='main', cmdline=command)], resources=Resources(cpu=4, ram=256*MB, disk=64*MB)))]
""",
    "image.aurora": f"""
jobs = [Job(cluster='bench', role='games', environment='prod', name='{{{{job}}}}', constraints={{'host': '{NEAR}'}},
  image='{IMAGE}', command=['/busybox', 'sh', '-c', '/busybox adjtimex; /busybox sleep {{{{secs}}}}'],
  task=Task(resources=Resources(cpu=2, ram=64*MB, disk=64*MB)))]
""",
}


def run(command: str) -> str:
    result = subprocess.run(command, shell=True, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        sys.exit(f"{command}\n{result.stdout}{result.stderr}")
    return result.stdout


def start(command: str) -> None:
    subprocess.Popen(f"exec {command} >>log 2>&1", shell=True)


def wait_for(condition: Callable[[], object]) -> None:
    for _ in range(600):
        if condition():
            return
        time.sleep(0.1)
    sys.exit(f"timed out\n{Path('log').read_text()[-2000:]}")


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def figure(name: str, value: float, unit: str) -> None:
    print(f"figure {name} {value:.2f} {unit}", flush=True)


def start_cluster(name: str, programs: str, port: int, flags: str, hosts: dict[str, str]) -> str:
    """Returns the client's command. `hosts` has the command prefix for each agent's address."""
    Path(name).mkdir()
    Path(name, "clusters.json").write_text(json.dumps([{"name": "bench", "scheduler_uri": f"http://{NEAR}:{port}"}]))
    aurora, key = f"{programs}/aurora", f"-agent_key_file={name}/agent.key"
    run(f"{aurora} log initialize --path={name}/db")
    flags += f" -http_port={port} -peer_port={port + 1}"
    start(f"{aurora} scheduler -cluster_name=bench -hostname={NEAR} -native_log_file_path={name}/db {key} {flags}")
    wait_for(lambda: is_listening(port))
    for address, prefix in hosts.items():
        work = f"-work_dir={Path(name, address).absolute()} -cgroup_root=aurora-bench-{name}{address}"
        work += " -resources=cpus:64"
        start(f"{prefix} {aurora} agent -hostname={address} -scheduler={NEAR}:{port + 1} -observer_port=0 {key} {work}")
    client = f"AURORA_CONFIG_ROOT={name} {aurora}"
    wait_for(lambda: len(re.findall(r"\bhealthy", subprocess.getoutput(f"{client} host list"))) == len(hosts))
    return client


def rate(port: int, load: str, seconds: int) -> float:
    output = run(f"wrk -t1 -d{seconds}s " + LOADS[load].replace("URL", f"http://127.0.0.1:{port}"))
    assert "Socket errors" not in output and "Non-2xx" not in output, output
    return float(output.split("Requests/sec:")[1].split()[0])


def compare(name: str, ours: int, reference: int, runs: int, seconds: int) -> None:
    for load in LOADS:
        pairs = [(rate(ours, load, seconds), rate(reference, load, seconds)) for _ in range(runs)]
        figure(f"{name}_{load}_per_s", median(it[0] for it in pairs), "requests/s")
        figure(f"{name}_{load}_relative", median(it[0] / it[1] for it in pairs), "times")


def clock_in(output: str) -> float:
    seconds, micros = re.findall(r"time\.tv_u?sec: *(\d+)", output)
    return int(seconds) + int(micros) / 1e6


def start_image(client: str, job: str, seconds: int = 0) -> float:
    key = f"bench/games/prod/{job}"
    run(f"{client} job create --wait-until=RUNNING --bind job={job} --bind secs={seconds} {key} image.aurora")
    wait_for(lambda: "tv_usec" in run(f"{client} task logs {key}"))
    [status] = json.loads(run(f"{client} job status --write-json {key}"))
    [task] = status["active"] + status["inactive"]
    return clock_in(run(f"{client} task logs {key}")) - float(task["taskEvents"][0]["timestamp"]) / 1000


def start_container() -> float:
    began = time.time()
    return clock_in(run(f"docker run --rm {IMAGE} /busybox adjtimex")) - began


def private_mb(pattern: str, file_in_root: str = "") -> float:
    found = (Path("/proc", pid) for pid in run(f"pgrep -f '{pattern}'").split())
    texts = ((it / "smaps_rollup").read_text() for it in found if (it / "root" / file_in_root).exists())
    return median(int(text.split("Private_Dirty:")[1].split()[0]) / 1024 for text in texts)


def measure_images(client: str, runs: int) -> None:
    start("docker-registry serve registry.yml")
    start(f"dockerd --config-file=docker.json --data-root={Path('docker').absolute()} --cgroup-parent=/aurora-bench")
    wait_for(lambda: is_listening(5000) and subprocess.getstatusoutput("docker version")[0] == 0)
    run(f"cp {shutil.which('busybox')} .; tar c busybox | docker import - {IMAGE}; docker push {IMAGE}")
    pairs = [(start_image(client, f"start{index}"), start_container()) for index in range(2 * runs + 1)][1:]
    figure("start_ms", 1000 * median(it[0] for it in pairs), "ms")
    figure("start_docker_ms", 1000 * median(it[1] for it in pairs), "ms")
    figure("start_relative", median(it[0] / it[1] for it in pairs), "times")
    for index in range(runs):
        start_image(client, f"memory{index}", 600)
    time.sleep(2)
    figure("memory_executor_mb", private_mb("^[^ ]*aurora-executor --task-dir", "busybox"), "MB")
    figure("memory_slirp4netns_mb", private_mb("^slirp4netns"), "MB")


def measure(programs: str, old_programs: str, runs: int = 5, seconds: int = 2) -> None:
    run(
        "mount -t tmpfs -o mode=755 run /run; ip link set lo up; ip netns add far;"
        f"ip link add near up type veth peer name far netns far; ip address add {NEAR}/24 dev near;"
        f"{ON_FAR} sh -c 'ip link set lo up; ip link set far up; ip address add {FAR}/24 dev far';"
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=far -keyout tls.pem -out cert;"
        "cat cert >> tls.pem"
    )
    for name, text in FILES.items():
        Path(name).write_text(text)
    # `ip netns exec` would hide the cgroups.
    on_far = "nsenter --net=/run/netns/far"
    flags = "-close_task_ports=true -private_image_networks=true"
    new = start_cluster("new", programs, 8081, flags, {NEAR: "", FAR: on_far})
    old = start_cluster("old", old_programs, 8091, "", {NEAR: ""})
    for client, port, host in (new, 7002, FAR), (new, 7003, NEAR), (old, 7004, NEAR):
        run(f"{client} deploy --yes --bind port={port} --bind on={host} origin.aurora")
    start("haproxy -f near.cfg")
    start(f"{on_far} haproxy -f far.cfg")
    time.sleep(1)
    compare("link", 7002, 7000, runs, seconds)
    compare("local", 7003, 7004, runs, seconds)
    measure_images(new, runs)


def main() -> None:
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    if os.getpid() == 1:
        os.chdir(sys.argv[1])
        measure(sys.argv[2], sys.argv[3], *map(int, sys.argv[4:]))
        return
    with tempfile.TemporaryDirectory() as work:
        os.chmod(work, 0o755)
        unshare = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child", sys.executable]
        arguments = [work, *map(os.path.abspath, sys.argv[1:3]), *sys.argv[3:]]
        status = subprocess.call([*unshare, os.path.abspath(__file__), *arguments])
    run("find /sys/fs/cgroup -depth -type d -path '*/aurora-bench*' -exec rmdir {} + 2>/dev/null || :")
    sys.exit(status)


if __name__ == "__main__":
    main()
