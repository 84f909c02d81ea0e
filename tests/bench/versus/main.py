#!/usr/bin/env python3
"""Compares aurora with supervisord, Nomad and Docker Compose, all with default timing, in one run. Needs root.

The systems run in private network, PID and mount namespaces with only a loopback interface, so nothing reaches another
host or outlives the run. Figures are printed as `figure NAME VALUE UNIT` and written to target/bench/versus.json.

Rows:
  idle     CPU and memory without tasks and with --tasks
  start    start, status and stop of one task and of --tasks
  crash    restart after a first and a second SIGKILL
  edit     from a one-line edit of a web service under load until all --instances serve it, and failed requests
  broken   failed requests until the old version serves again, after a release that answers 500; aurora only
  scale    start time and memory at each of --sizes; aurora only, and not run by default
  uploads  an unchanged deploy, an edit and the agent's disk use with 20 MB and 200 MB of files; likewise
  kept     the pause in an edit and a restart with 200 MB of files, with Data at "." and at another path; likewise
  builds   an edit without a build, with 400 MB of dependencies, and with 20 MB of files too; likewise
  isolate  time and memory per task, with and without isolation; likewise
"""

import argparse
import json
import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import install
import processes
import rows
from systems import Aurora, Compose, Nomad, Supervisord, System

REPOSITORY = Path(__file__).resolve().parents[3]
SYSTEMS: dict[str, type[System]] = {kind.name: kind for kind in (Aurora, Supervisord, Nomad, Compose)}
ROWS = ["idle", "start", "edit", "broken", "crash", "scale", "uploads", "kept", "builds", "isolate"]
AURORA_ROWS = {"scale", "uploads", "kept", "builds", "isolate"}


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--program", type=Path, default=Path("/usr/bin/aurora"), help="aurora, with aurora-executor installed for it")
    add("--supervisord", type=Path, help=f"default: installs {install.SUPERVISOR} from PyPI")
    add("--nomad", type=Path, help=f"default: installs {install.NOMAD} from conda-forge with micromamba")
    add("--compose", type=Path, help=f"default: installs {install.COMPOSE} from conda-forge with micromamba")
    add("--systems", default=",".join(SYSTEMS), help="default: %(default)s")
    add("--rows", default="idle,start,edit,broken,crash", help="default: %(default)s")
    add("--tasks", type=int, default=200, help="default: %(default)s")
    add("--sizes", default="50,100,200,400", help="tasks of the row scale; default: %(default)s")
    add("--runs", type=int, default=5, help="samples of each median; default: %(default)s")
    add("--idle-secs", type=float, default=60, help="window for idle CPU; default: %(default)s")
    add("--instances", type=int, default=3, help="instances of the web service; default: %(default)s")
    add("--json", type=Path, default=REPOSITORY / "target/bench/versus.json")
    add("--work-dir", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    options.systems, options.rows = options.systems.split(","), options.rows.split(",")
    for given, known in ((options.systems, list(SYSTEMS)), (options.rows, ROWS)):
        if unknown := set(given) - set(known):
            parser.error(f"unknown: {', '.join(sorted(unknown))}; choose from {', '.join(known)}")
    if set(options.rows) <= AURORA_ROWS:
        options.systems = [Aurora.name]
    if min(options.tasks, options.runs) < 1 or options.instances < 2:
        parser.error("--tasks and --runs must be at least 1, and --instances at least 2")
    return options


def measure(options: argparse.Namespace) -> None:
    programs = {**vars(options), Aurora.name: options.program}
    report = rows.Report()
    try:
        if set(options.rows) - AURORA_ROWS:
            systems = [SYSTEMS[name](programs[name], options.work_dir) for name in options.systems]
            for system in systems:
                system.boot()
            if "idle" in options.rows:
                rows.idle(report, systems, options.tasks, options.idle_secs)
            if "start" in options.rows:
                rows.start(report, systems, 1, options.runs)
                rows.start(report, systems, options.tasks, options.runs)
            if "edit" in options.rows:
                rows.edit(report, systems, options.instances, options.runs)
            if "broken" in options.rows and Aurora.name in options.systems:
                aurora = systems[options.systems.index(Aurora.name)]
                rows.broken_release(report, aurora, options.instances, options.runs)
            if "crash" in options.rows:
                rows.crashes(report, systems, options.runs)
            processes.kill_all()
        if "scale" in options.rows:
            sizes = sorted(int(size) for size in options.sizes.split(","))
            rows.scale(report, lambda: Aurora(options.program, options.work_dir), sizes, options.runs)
        if "uploads" in options.rows:
            rows.uploads(report, lambda: Aurora(options.program, options.work_dir), options.instances, options.runs)
        if "kept" in options.rows:
            rows.kept(report, Aurora(options.program, options.work_dir), options.runs)
        if "isolate" in options.rows:
            rows.isolation(report, Aurora(options.program, options.work_dir), options.tasks, options.runs)
        if "builds" in options.rows:
            rows.builds(report, lambda: Aurora(options.program, options.work_dir), options.instances, options.runs)
    finally:
        processes.kill_all()
        options.json.parent.mkdir(parents=True, exist_ok=True)
        options.json.write_text(json.dumps(report.figures, indent=2) + "\n")


def run_as_init(options: argparse.Namespace) -> int:
    """Prepares the namespaces, and reaps orphans while a child measures."""
    interfaces = [line.split(":")[0].strip() for line in Path("/proc/net/dev").read_text().splitlines()[2:]]
    if os.getpid() != 1 or "lo" not in interfaces or len(Path("/proc/net/route").read_text().splitlines()) > 1:
        sys.exit("--work-dir is internal: the benchmark must run in namespaces of its own")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    # Hides the sockets of this host's scheduler and container engine.
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run"], check=True)
    child = os.fork()
    if child == 0:
        measure(options)
        return 0
    while True:
        pid, status = os.wait()
        if pid == child:
            return os.waitstatus_to_exitcode(status)


def run_in_namespaces(options: argparse.Namespace) -> int:
    if os.geteuid() != 0:
        sys.exit("This benchmark needs root, for namespaces and cgroups.")
    if Aurora.name in options.systems and not options.program.is_file():
        sys.exit(f"{options.program} does not exist: install the package, or pass --program")
    peers = REPOSITORY / "target/bench/peers"
    arguments = sys.argv[1:]
    if Supervisord.name in options.systems and not options.supervisord:
        arguments.append(f"--supervisord={install.supervisord(peers)}")
    if Nomad.name in options.systems and not options.nomad:
        arguments.append(f"--nomad={install.conda(peers, install.NOMAD)}")
    if Compose.name in options.systems:
        install.docker_engine(peers)
        if not options.compose:
            arguments.append(f"--compose={install.conda(peers, install.COMPOSE)}")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    with tempfile.TemporaryDirectory(prefix="versus", ignore_cleanup_errors=True) as work_dir:
        os.chmod(work_dir, 0o755)
        unshare = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child"]
        try:
            command = [*unshare, sys.executable, "-B", __file__, *arguments, f"--work-dir={work_dir}"]
            return subprocess.run(command, check=False).returncode
        finally:
            processes.remove_cgroups(Path(work_dir).name)


def main() -> int:
    os.umask(0o022)
    options = parse_arguments()
    return run_as_init(options) if options.work_dir else run_in_namespaces(options)


if __name__ == "__main__":
    sys.exit(main())
