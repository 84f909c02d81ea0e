#!/usr/bin/env python3
"""Measures the daemons' memory and the agent's reports over many short tasks. Needs root; uses private namespaces.

Usage: tests/bench/churn.py PROGRAMS [ROUNDS [TASKS]]

Each round runs a batch job with TASKS instances. The scheduler retains terminal tasks for a few seconds instead of an
hour, so that any growth beyond that window shows. Figures are printed as `figure NAME VALUE UNIT`.
"""

import json
import os
import re
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

JOB = """
jobs = [Job(cluster='bench', role='games', environment='devel', name='short', instances=COUNT,
  task=Task(processes=[Process(name='main', cmdline='true')], resources=Resources(cpu=0.01, ram=8*MB, disk=8*MB),
            finalization_wait=0))]
"""
KEY = "bench/games/devel/short"


def anonymous_mb(process: subprocess.Popen[bytes]) -> float:
    return int(re.findall(r"RssAnon:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text())[0]) / 1024


def measure(aurora: str, rounds: int = 36, tasks: int = 500) -> None:
    def client(*args: str) -> str:
        return subprocess.run([aurora, *args], check=True, capture_output=True, text=True).stdout

    def daemon(flags: str) -> subprocess.Popen[bytes]:
        common = "-hostname=127.0.0.1 -agent_key_file=agent.key"
        with Path("log").open("a") as log:
            return subprocess.Popen([aurora, *flags.split(), *common.split()], stderr=log)

    Path("short.aurora").write_text(JOB.replace("COUNT", str(tasks)))
    Path("clusters.json").write_text(json.dumps([{"name": "bench", "scheduler_uri": "http://127.0.0.1:8081"}]))
    client("log", "initialize", "--path=db")
    daemons = {
        "scheduler": daemon(
            "scheduler -cluster_name=bench -native_log_file_path=db -history_min_retention_threshold=5secs"
            f" -max_tasks_per_job={tasks}"
        ),
        "agent": daemon("agent -scheduler=127.0.0.1:8083 -work_dir=agent -resources=cpus:64;mem:900000;disk:900000"),
    }
    for done in range(tasks, rounds * tasks + 1, tasks):
        client("job", "create", KEY, "short.aurora")
        while '"active": []' not in " ".join(client("job", "status", "--write-json", KEY).split()):
            time.sleep(1)
        print(f"figure sandboxes_after_{done} {len(list(Path('agent/tasks').glob('games-*')))} sandboxes")
        for name, process in daemons.items():
            print(f"figure {name}_after_{done} {anonymous_mb(process):.1f} MB", flush=True)
    with urllib.request.urlopen("http://127.0.0.1:8081/vars.json") as response:
        reports = json.load(response)["scheduler_status_update"]
    print(f"figure reports_per_task {reports / (rounds * tasks):.2f} reports")
    for process in daemons.values():
        process.terminate()
        process.wait()


if __name__ == "__main__":
    if os.getpid() != 1:
        os.execvp("unshare", ["unshare", "--net", "--pid", "--kill-child", "--mount-proc", sys.executable, *sys.argv])
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    program = str(Path(sys.argv[1], "aurora").resolve())
    with tempfile.TemporaryDirectory() as directory:
        os.chmod(directory, 0o755)
        os.chdir(directory)
        os.environ["AURORA_CONFIG_ROOT"] = directory
        measure(program, *map(int, sys.argv[2:]))
