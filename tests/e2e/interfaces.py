"""Lists the commands, options, routes, API types, JSON fields and metrics of an `aurora` binary.

    interfaces.py check PROGRAM     fails if PROGRAM lacks a name in tests/fixtures/interfaces.txt
    interfaces.py add PROGRAM       adds the names of a release to that file; run it as root

The names come from the help texts and from a cluster that runs one scenario, so the same code works for every release.
`aurora-executor` must be next to PROGRAM. After extending the scenario, add the earlier releases again.
"""

import http.client
import json
import os
import re
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

REPOSITORY = Path(__file__).resolve().parents[2]
FIXTURE = REPOSITORY / "tests/fixtures/interfaces.txt"
HEADER = "# The interfaces of all releases. `tests/e2e/interfaces.py add` extends this list.\n"
TIMEOUT_SECS = 60
# Long enough for every periodic metric to appear.
RECORDING_SECS = 15

# An unprivileged account that all distributions have.
ROLE = "games"
SCOPE = f"local/{ROLE}/devel"
HOST = "127.0.0.1"
TASK_ID = re.compile(rf"{ROLE}[-_]devel[-_]\w+?[-_]\d+([-_][0-9a-f]{{4,12}}){{5}}")
# The keys of /state: agent IDs, and job keys with a digest.
GENERATED_KEY = re.compile(r"[\w/]+(-[0-9a-f]{4,12})+|\d+")

JOBS = f"""
def job(name, cmdline, cpu=0.1, **fields):
  task = Task(processes=[Process(name='main', cmdline=cmdline)], resources=Resources(cpu=cpu, ram=16*MB, disk=16*MB))
  return Job(cluster='local', role='{ROLE}', environment='devel', name=name, task=task, **fields)

serve = 'echo {{{{thermos.ports[http]}}}} | tee port; exec sleep 600 # {{{{version}}}}'
jobs = [
  job('web', serve, service=True, announce=Announcer(), update_config=UpdateConfig(watch_secs=0),
      health_check_config=HealthCheckConfig(health_checker=HealthCheckerConfig(shell=ShellHealthChecker(
        shell_command='true')), initial_interval_secs=1, interval_secs=1, timeout_secs=60),
      lifecycle=LifecycleConfig(http=HttpLifecycleConfig(port='none'))),
  job('huge', 'true # {{{{version}}}}', cpu=1000, service=True),
  job('failing', 'false'),
  job('nightly', 'true', cron_schedule='0 3 1 1 *'),
]
"""
# Releases before 0.5.0 cannot load this file.
STATEFUL_JOBS = f"""
jobs = [Service(
  cluster='local', role='{ROLE}', environment='devel', name='store', data=[Data('files')], env={{'KEY': Secret('key')}},
  update_config=UpdateConfig(watch_secs=0),
  task=Task(processes=[Process(name='main', cmdline='exec sleep 600')],
            resources=Resources(cpu=0.1, ram=16*MB, disk=16*MB)))]
"""
# Releases before 0.7.0 cannot load this file. No host has room for the job, so it needs neither isolation nor Caddy.
SITE_JOBS = f"""jobs = [Service(cluster='local', role='{ROLE}', environment='devel', name='site', command='true',
                cpu=1000, expose=EXPOSED_PORT, domain='site.example.com')]
"""

# Each line is run with --json, if the release has the command. @NAME is the key of a job. Some fail on
# purpose, to show the fields of an error.
SETUP = """
job create --wait-until=RUNNING @web jobs.aurora --bind version=1
job create @huge jobs.aurora --bind version=1
job create --wait-until=FINISHED @failing jobs.aurora
cron schedule @nightly jobs.aurora
cron start @nightly
update start --wait @web jobs.aurora --bind version=2
update start @huge jobs.aurora --bind version=2
update pause @huge
secret set @key
secret set @unused
secret import games/devel imported.env
deploy --yes stateful.aurora
job create @site site.aurora
backup save backup
"""
READS = f"""
backup verify backup
backup verify-key replica.key
config list jobs.aurora
cron history @nightly
cron show @nightly
data list
deploy --dry-run jobs.aurora web --bind version=3
deploy --dry-run site.aurora
doctor
host list
edge list
setting list --all
init
job diff @web jobs.aurora --bind version=3
job diff @web jobs.aurora --bind version=3 --from @failing
job history @web
job inspect @web jobs.aurora --bind version=3
job inspect --raw @web jobs.aurora --bind version=3
job list local
job plan @web jobs.aurora --bind version=3
job revert --dry-run @web
job status @absent
job status @failing
job status @huge
job status @site
job status @web
job versions @web
log status --peer=PEER --key=replica.key
quota get local/{ROLE}
secret list {SCOPE}
sla get-job-uptime @web
sla get-task-up-count @web
status
task logs @web
update info @nightly
update info @web UPDATE
update list local
update wait @web UPDATE
"""
CHANGES = f"""
task cp @web/0:port copy
update resume @huge
update rollback @huge
update abort @huge
job add @web/0 1
job kill --no-batching @web/1
job restart --watch-secs=1 @web
job scale @web 2
job revert @web
job killall --no-batching @huge
job stop @store
data move @store/0 {HOST}
job start @store
job killall --no-batching @store
data remove --yes @store
secret remove @unused
cron deschedule @nightly
job remove --yes @failing
job remove --yes @site
setting set max_tasks_per_job 200
setting unset max_tasks_per_job
host invite --address={HOST}
host drain --force {HOST}
host activate {HOST}
host rotate-keys
"""
# Client commands that print no JSON of their own, or need more than one host.
NOT_RUN = "backup restore, host join, host remove, job open, run, task exec, task run, task scp, task ssh, ui"
# It needs the packages, so the scenario upgrade-app compares its fields.
NOT_RUN += ", host config"
# These need Caddy, and print the fields of `deploy` and `job remove`.
NOT_RUN += ", edge disable, edge enable"
# These need restic, so the scenario upgrade-web compares the fields of those that have any.
NOT_RUN += ", backup now, backup off, backup setup, backup status, data restore"
# These are short for verbs of `job` and `task`.
NOT_RUN += ", exec, logs, remove, restart, revert, scale, start, stop"
PROGRAMS = ["admin", "agent", "log", "observer", "quickstart", "scheduler", "thermos"]

QUERY = {"query": {"role": ROLE}}
API_READS: dict[str, dict[str, Any]] = {
    "getJobs": {"ownerRole": ROLE},
    "getJobSummary": {"role": ROLE},
    "getJobUpdateDetails": QUERY,
    "getPendingReason": QUERY,
    "getQuota": {"ownerRole": ROLE},
    "getRoleSummary": {},
    "getTasksStatus": QUERY,
    "getTierConfigs": {},
}
OBSERVER_ROUTES = """
/ /health /threads /profile /favicon.ico /vars /vars.json /metrics /main /main/active/0/10 /task/:task /rawtask/:task
/process/:task/main /logs/:task /logs/:task/main/0/stdout /logdata/:task/main/0/stdout /browse/:task /file/:task/port
/filedata/:task/port /follow/:task/port /download/:task/port /j/task_ids /j/task_ids/finished /j/task_id_count
/j/task?task_id=:task /j/task/:task /j/process/:task/main /j/process/:task/main/0 /j/processes?task_id=:task
"""


def fields(value: Any, path: str = "") -> Iterator[str]:
    """Yields the path of every field in a JSON value."""
    if isinstance(value, list):
        for item in value:
            yield from fields(item, f"{path}[]")
    elif isinstance(value, dict):
        for key, item in value.items():
            inner = f"{path}.{'*' if GENERATED_KEY.fullmatch(key) else key}"
            yield inner
            yield from fields(item, inner)


def documents(text: str) -> list[Any]:
    """Parses one JSON document, or one per line. Other text has none."""
    for parts in ([text], text.splitlines()):
        try:
            return [json.loads(part) for part in parts]
        except ValueError:
            continue
    return []


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        return [stack.enter_context(socket.create_server((HOST, 0))).getsockname()[1] for _ in range(count)]


def request(port: int, method: str, path: str, body: str | None = None) -> tuple[int, str, str]:
    """Returns the status, the Allow header and the body. The status is 0 if nothing listens."""
    connection = http.client.HTTPConnection(HOST, port, timeout=TIMEOUT_SECS)
    try:
        connection.request(method, path, body, {"Content-Type": "application/json"} if body else {})
        response = connection.getresponse()
        return response.status, response.getheader("Allow", ""), response.read().decode(errors="replace")
    except ConnectionRefusedError:
        return 0, "", ""
    finally:
        connection.close()


def wait(seconds: float, is_done: Callable[[], bool]) -> bool:
    deadline = time.monotonic() + seconds
    while not is_done():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.1)
    return True


class Collector:
    """Runs one binary and gathers the names that it shows."""

    def __init__(self, program: Path, directory: Path, released: set[str]) -> None:
        self.program = program
        self.directory = directory
        self.released = released
        self.names: set[str] = set()
        self.failures: dict[str, str] = {}
        self.http_port, self.peer_port, self.observer_port, self.exposed_port = free_ports(4)
        self.update = ""

    def add(self, name: str) -> None:
        self.names.add(TASK_ID.sub("TASK", name))

    def add_json(self, source: str, text: str) -> None:
        for document in documents(text):
            for path in fields(document):
                self.add(f"json {source} {path}")

    def run(self, *args: str) -> subprocess.CompletedProcess[str]:
        home = str(self.directory)
        env = {"PATH": "/usr/local/bin:/usr/bin:/bin", "HOME": home, "AURORA_CONFIG_ROOT": home, "LOGNAME": ROLE}
        env["AURORA_SCHEDULER_SOCKET"] = f"{home}/socket"
        line = [str(self.program), *args]
        # The input is the value of a secret.
        return subprocess.run(line, input="x", capture_output=True, text=True, cwd=home, env=env, timeout=TIMEOUT_SECS)

    def read_help(self, path: list[str], parent_help: str = "") -> None:
        result = self.run(*path, "--help")
        if result.returncode != 0:
            return
        command = " ".join(["aurora", *path])
        self.add(f"command {command}")
        # thermos prints the same help for all its commands.
        if result.stdout == parent_help:
            return
        for spellings in re.findall(r"^  (-[\w-]+(?:, -[\w-]+)*)", result.stdout, re.MULTILINE):
            for option in spellings.split(", "):
                self.add(f"option {command} {option}")
        for alias in re.findall(r"\((?:alias:|also) (--[\w-]+)\)", result.stdout):
            self.add(f"option {command} {alias}")
        listed = "".join(re.findall(r"^(?:C|[\w ]+ c)ommands:\n((?:.+\n)+)", result.stdout, re.MULTILINE))
        # The help of 0.1.0 does not list the other programs.
        for name in {*re.findall(r"^  (\w[\w-]*)", listed, re.MULTILINE), *([] if path else PROGRAMS)}:
            self.read_help([*path, name], result.stdout)

    def command_of(self, line: str) -> str | None:
        candidates = (" ".join(line.split()[:count]) for count in (2, 1))
        return next((it for it in candidates if it in self.leaf_commands()), None)

    def leaf_commands(self) -> set[str]:
        commands = {it.removeprefix("command aurora ") for it in self.names if it.startswith("command aurora ")}
        return commands - {it.rpartition(" ")[0] for it in commands}

    def run_commands(self, lines: str) -> None:
        for line in filter(None, lines.splitlines()):
            command = self.command_of(line)
            # A release without domains would print an error, whose fields later releases do not.
            if command is None or ("site" in line and "command aurora edge" not in self.names):
                continue
            text = line.replace("@", f"{SCOPE}/").replace("UPDATE", self.update)
            args = text.replace("PEER", f"{HOST}:{self.peer_port}").split()
            args += [it for it in ("--json", "--write-json") if f"option aurora {command} {it}" in self.names][:1]
            result = self.run(*args)
            self.add_json(f"aurora {command}", result.stdout)
            if result.returncode != 0:
                self.failures[line] = f"status {result.returncode}: {result.stderr.strip()}"

    def read_response(self, daemon: str, route: str, text: str) -> None:
        if route in ("/vars", "/vars.json"):
            for name in json.loads(text) if route == "/vars.json" else re.findall(r"^\S+", text, re.MULTILINE):
                self.add(f"metric {daemon} {route} {name}")
        elif route.startswith("/metrics"):
            for name, labels in re.findall(r"^(\w+)(\{.*\})?", text, re.MULTILINE):
                self.add(f"metric {daemon} {route} {name}")
                for label in re.findall(r'[{,](\w+)="', labels):
                    self.add(f"metric {daemon} {route} {name} {label}")
        else:
            self.add_json(f"{daemon} {route}", text)

    def read_routes(self, task: str) -> None:
        # A unit test keeps this page equal to the route table.
        manual = (REPOSITORY / "packaging/manual/http-routes.md").read_text()
        rows = re.findall(r"^\| [A-Z, ]+ \| (`/.*?) \|", manual, re.MULTILINE)
        routes = {it for row in rows for it in re.findall(r"`(.*?)`", row) if "VERSION" not in it}
        routes |= {it.split()[3] for it in self.released if it.startswith("route scheduler ")}
        values = {"role": ROLE, "environment": "devel", "job": "web", "instance": "0", "task": task, "host": HOST}
        # Some metrics exist only after a response of another route.
        for route in sorted(routes, key=lambda it: (it.startswith(("/metrics", "/vars")), it)):
            path = re.sub(r"[:*](\w+)", lambda it: values.get(it[1], "x"), route)
            # No route accepts this method, so the response lists the others without running them.
            methods = re.findall(r"\w+", request(self.http_port, "PATCH", path)[1])
            for method in methods:
                self.add(f"route scheduler {method} {route}")
            if "GET" in methods and route != "/backup":
                self.read_response("scheduler", route, request(self.http_port, "GET", path)[2])
        self.add_json("scheduler /graphdata", request(self.http_port, "GET", "/graphdata?metrics=jvm_uptime_secs")[2])
        for route in OBSERVER_ROUTES.split():
            status, _, text = request(self.observer_port, "GET", route.replace(":task", task))
            if 200 <= status < 400:
                self.add(f"route agent GET {route}")
                self.read_response("agent", route, text)

    def call(self, method: str, arguments: dict[str, Any]) -> str:
        return request(self.http_port, "POST", f"/apibeta/{method}", json.dumps(arguments))[2]

    def read_api(self) -> None:
        """Reads the documentation that is generated from the Thrift types: every method, field and enum member."""
        page = request(self.http_port, "GET", "/apiclient/api.html")[2]
        for name, body in re.findall(r'<h[23] id="(\w+)">(.*?)(?=<h[23]|\Z)', page, re.DOTALL):
            for item in re.findall(r"<li>(.*?)</li>", body):
                member, _, arguments = re.sub("<.*?>", "", item).removesuffix(")").partition("(")
                self.add(f"api {name} {member}")
                for argument in filter(None, arguments.split(", ")):
                    self.add(f"api {name} {member} {argument}")

    def observe(self) -> None:
        """Runs everything that changes nothing."""
        running = self.call("getTasksStatus", {"query": {"jobName": "web", "statuses": ["RUNNING"]}})
        task = TASK_ID.search(running)
        updates = self.call("getJobUpdateSummaries", {"jobUpdateQuery": {"updateStatuses": ["ROLLED_FORWARD"]}})
        self.update = "".join(re.findall(r'"name":"web"},"id":"(.*?)"', updates))
        for method, arguments in API_READS.items():
            self.add_json(f"scheduler /apibeta/{method}", self.call(method, arguments))
        self.run_commands(READS)
        self.read_routes(task[0] if task else "x")

    @contextmanager
    def daemon(self, name: str, *flags: str) -> Iterator[None]:
        common = [f"-hostname={HOST}", f"-ip={HOST}", f"-agent_key_file={self.directory}/agent.key"]
        with (self.directory / f"{name}.log").open("w") as log:
            process = subprocess.Popen([self.program, name, *common, "-exit_with_parent=true", *flags], stderr=log)
        try:
            yield
        finally:
            process.terminate()
            process.wait()

    @contextmanager
    def cluster(self) -> Iterator[None]:
        clusters = [{"name": "local", "scheduler_uri": f"http://{HOST}:{self.http_port}"}]
        (self.directory / "clusters.json").write_text(json.dumps(clusters))
        (self.directory / "jobs.aurora").write_text(JOBS)
        (self.directory / "imported.env").write_text("A=x\n")
        (self.directory / "stateful.aurora").write_text(STATEFUL_JOBS)
        (self.directory / "site.aurora").write_text(SITE_JOBS.replace("EXPOSED_PORT", str(self.exposed_port)))
        self.run("log", "initialize", "--path=db").check_returncode()
        periods = ["async_slot_stat_update_interval", "async_task_stat_update_interval", "sla_stat_refresh_interval"]
        has_socket = "option aurora scheduler -local_socket" in self.names
        scheduler = self.daemon(
            "scheduler",
            "-cluster_name=local",
            f"-http_port={self.http_port}",
            f"-peer_port={self.peer_port}",
            f"-native_log_file_path={self.directory}/db",
            f"-backup_dir={self.directory}/backups",
            # `setting set` lists the hosts whose flag overrides the setting.
            "-max_tasks_per_job=100",
            *(f"-{name}=1secs" for name in periods),
            *([f"-local_socket={self.directory}/socket"] if has_socket else []),
        )
        agent = self.daemon(
            "agent",
            f"-observer_port={self.observer_port}",
            f"-scheduler={HOST}:{self.peer_port}",
            f"-work_dir={self.directory}/agent",
            "-resources=cpus:8;mem:1024;disk:1024",
            "-kill_tasks_on_exit=true",
        )
        with scheduler, agent:
            if not wait(TIMEOUT_SECS, lambda: "hostname" in request(self.http_port, "GET", "/offers")[2]):
                logs = "".join(it.read_text() for it in self.directory.glob("*.log"))
                sys.exit(f"the cluster did not start:\n{logs}")
            self.run("admin", "set_quota", "local", ROLE, "1", "1GB", "1GB").check_returncode()
            yield

    def collect(self, is_recording: bool) -> None:
        self.read_help([])
        # The scenario's changes come last, so their output cannot be awaited.
        later = tuple(f"json aurora {self.command_of(it)} " for it in CHANGES.splitlines())
        awaited = {it for it in self.released if not it.startswith(later)}

        def is_complete() -> bool:
            self.observe()
            return not is_recording and awaited <= self.names

        with self.cluster():
            self.read_api()
            self.run_commands(SETUP)
            wait(RECORDING_SECS if is_recording else TIMEOUT_SECS, is_complete)
            self.run_commands(CHANGES)

    def commands_without_scenario(self) -> set[str]:
        covered = {self.command_of(it) for it in (SETUP + READS + CHANGES).splitlines()} | set(NOT_RUN.split(", "))
        return {it for it in self.leaf_commands() if it.split()[0] not in PROGRAMS and it not in covered}


def main() -> None:
    if len(sys.argv) != 3 or sys.argv[1] not in ("add", "check"):
        sys.exit(__doc__)
    is_recording = sys.argv[1] == "add"
    released = {it for it in FIXTURE.read_text().splitlines() if not it.startswith("#")}
    if os.geteuid() != 0:
        if is_recording:
            sys.exit("run this as root: only root may invite hosts and change settings")
        privileged = tuple(f"json aurora {it} " for it in ("host invite", "setting set", "setting unset"))
        released = {it for it in released if not it.startswith(privileged)}
    with tempfile.TemporaryDirectory(prefix="aurora-interfaces-") as directory:
        # Tasks run as another user.
        Path(directory).chmod(0o755)
        collector = Collector(Path(sys.argv[2]).resolve(), Path(directory), released)
        collector.collect(is_recording)
    for line, failure in collector.failures.items():
        print(f"note: '{line}' exited with {failure:.200}")
    if is_recording:
        if untested := collector.commands_without_scenario():
            sys.exit(f"add these commands to the scenario or to NOT_RUN: {', '.join(sorted(untested))}")
        FIXTURE.write_text(HEADER + "".join(f"{it}\n" for it in sorted(released | collector.names)))
        print(f"added {len(collector.names - released)} names")
    elif missing := released - collector.names:
        sys.exit("these interfaces of an earlier release are gone; restore them:\n" + "\n".join(sorted(missing)))


if __name__ == "__main__":
    main()
