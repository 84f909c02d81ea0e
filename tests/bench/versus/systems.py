"""The systems under comparison, behind one interface.

Only addresses and directories are configured. Capacities are detected, and every timing setting has its default.
"""

import json
import os
import subprocess
import tempfile
import time
import urllib.request
from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import processes

USER = "nobody"
PACKAGING = Path(__file__).resolve().parents[3] / "packaging"


def wait_until(condition: Callable[[], object], what: str, timeout: float = 120) -> None:
    """Polls less often as time passes, which costs little CPU and adds at most 2 ms or 2 percent."""
    began = time.monotonic()
    while not condition():
        elapsed = time.monotonic() - began
        if elapsed > timeout:
            raise TimeoutError(f"{what}: timed out after {timeout:.0f} s")
        time.sleep(min(0.1, max(0.002, elapsed / 50)))


def http_get(url: str) -> str:
    """The body of a successful response, or else nothing."""
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=2) as response:
            return str(response.read().decode())
    except OSError:
        return ""


@dataclass(frozen=True)
class Job:
    """One version of a service. Each of its processes creates a file in `pid_dir` that is named after its PID."""

    name: str
    instances: int
    pid_dir: Path
    is_server: bool
    # If its tasks have PID namespaces: the host's PID for each file, or 0 if the process had already exited.
    host_pids: dict[str, int] | None

    def started_count(self) -> int:
        return len(os.listdir(self.pid_dir))

    def pids(self) -> list[int]:
        pids = {name: int(name.partition(".")[0]) for name in os.listdir(self.pid_dir)}
        if self.host_pids is None:
            return list(pids.values())
        if unknown := set(pids).difference(self.host_pids):
            found = processes.nested_pids()
            self.host_pids.update({name: (found.get(pids[name]) or [0]).pop() for name in unknown})
        return list(self.host_pids.values())

    def live_pids(self) -> list[int]:
        return [pid for pid in self.pids() if processes.is_alive(pid)]

    def is_running(self) -> bool:
        return self.started_count() >= self.instances and len(self.live_pids()) >= self.instances

    def is_stopped(self) -> bool:
        return not any(map(processes.is_alive, self.pids()))

    def ports(self) -> list[int]:
        texts = (processes.read(self.pid_dir / str(pid)) for pid in self.live_pids())
        return [int(text) for text in texts if text]

    def command(self) -> list[str]:
        """Runs in the system's directory, or in a copy of its `app`."""
        if self.is_server:
            return ["/usr/bin/python3", "app/server.py"]
        return ["/bin/sh", str(self.pid_dir.parent / "sleep.sh"), str(self.pid_dir)]


class System(ABC):
    name: str
    isolates = False

    def __init__(self, program: Path, work_dir: Path) -> None:
        self.program = program.resolve()
        self.cgroup = f"{work_dir.name}-{self.name}"
        self.directory = Path(tempfile.mkdtemp(prefix=self.name, dir=work_dir))
        self.directory.chmod(0o755)
        self.job_count = 0
        # Tasks with PID namespaces can have equal PIDs, but differ in their directories.
        self.write("sleep.sh", 'task=${PWD%/*}; : > "$1/$$.${task##*/}"\nexec sleep 100000\n')
        (self.directory / "app").mkdir()
        self.environment = {
            "PATH": "/usr/bin:/bin:/usr/sbin:/sbin",
            "LANG": "C.UTF-8",
            "HOME": str(self.directory),
            "AURORA_CONFIG_ROOT": str(self.directory),
            "CHECKPOINT_DISABLE": "1",
        }

    def write(self, name: str, text: str) -> str:
        path = self.directory / name
        path.write_text(text)
        return str(path)

    def spawn(self, command: list[str]) -> "subprocess.Popen[bytes]":
        with (self.directory / "log").open("a") as log:
            return subprocess.Popen(
                command, env=self.environment, cwd=self.directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def check(self, child: "subprocess.Popen[bytes]") -> None:
        """Waits for a command, which must succeed."""
        if child.wait() != 0:
            log = processes.read(self.directory / "log")[-2000:]
            raise RuntimeError(f"{child.args!r} exited with status {child.returncode}; the log ends with:\n{log}")

    def run(self, command: list[str], condition: Callable[[], bool] | None = None, timeout: float = 120) -> float:
        """Returns the seconds from the start of a command until `condition` holds, or else until it exits."""
        began = time.monotonic()
        child = self.spawn(command)
        if condition:
            wait_until(lambda: condition() or child.poll(), " ".join(command), timeout)
        else:
            child.wait()
        seconds = time.monotonic() - began
        self.check(child)
        return seconds

    def new_job(self, instances: int, *, is_server: bool = False, name: str | None = None, status: int = 200) -> Job:
        self.job_count += 1
        pid_dir = self.directory / f"pids{self.job_count}"
        pid_dir.mkdir()
        pid_dir.chmod(0o777)
        if is_server:
            source = Path(__file__).with_name("server.py").read_text()
            source = source.replace("WORK_STATUS = 200", f"WORK_STATUS = {status}")
            self.write("app/server.py", source.replace('Path("")', f'Path("{pid_dir}")'))
        return Job(name or f"job{self.job_count}", instances, pid_dir, is_server, {} if self.isolates else None)

    def start(self, job: Job) -> float:
        return self.run(self.start_command(job), job.is_running, timeout=120 + job.instances / 5)

    def stop(self, job: Job) -> float:
        return self.run(self.stop_command(job), job.is_stopped)

    @abstractmethod
    def boot(self) -> None:
        """Starts the daemons and waits until they accept jobs."""

    @abstractmethod
    def own_pids(self) -> set[int]:
        """Its daemons, executors and loggers, without the tasks."""

    @abstractmethod
    def start_command(self, job: Job) -> list[str]: ...

    @abstractmethod
    def stop_command(self, job: Job) -> list[str]: ...

    @abstractmethod
    def status_command(self, job: Job) -> list[str]: ...

    def update_command(self, job: Job) -> list[str]:
        return self.start_command(job)

    def is_healthy(self, job: Job) -> bool:
        return job.is_running()

    def ports(self, versions: list[Job]) -> list[int]:
        """The ports at which clients reach a service."""
        return [port for job in versions for port in job.ports()]


class Aurora(System):
    name = "aurora"
    isolates = True
    PORT = 8000
    URL = "http://127.0.0.1:8081"
    # The `build` of a web service.
    build = ""
    # Its `data`.
    data = ""

    def boot(self) -> None:
        self.write("clusters.json", json.dumps([{"name": "local", "scheduler_uri": self.URL}]))
        program, log = str(self.program), self.directory / "db"
        address = ["-ip=127.0.0.1", "-hostname=127.0.0.1"]
        self.run([program, "log", "initialize", f"--path={log}"])
        flags = ["-cluster_name=local", f"-native_log_file_path={log}", f"-audit_log={self.directory}/audit", *address]
        Path("/run/aurora").mkdir(exist_ok=True)
        flags += subprocess.check_output([PACKAGING / "bin/package-flags", *flags], text=True).split()
        self.spawn([program, "scheduler", *flags])
        wait_until(lambda: http_get(f"{self.URL}/leaderhealth"), "aurora's scheduler")
        agent = [
            f"-work_dir={self.directory}/agent",
            f"-agent_key_file={self.directory}/agent.key",
            f"-cgroup_root={self.cgroup}",
            f"-docker_socket={self.directory.parent}/none",
        ]
        self.spawn([program, "agent", *agent, *address])
        wait_until(lambda: self.spawn([program, "admin", "host_status", "local", "--hosts=127.0.0.1"]).wait() == 0
                   and "is in state" in processes.read(self.directory / "log"), "aurora's agent")

    def own_pids(self) -> set[int]:
        programs = {pid: processes.executable(pid) for pid in processes.all_pids()}
        names = (self.program.name, "aurora-executor")
        return {pid for pid, path in programs.items() if path and path.name in names}

    def start_command(self, job: Job) -> list[str]:
        fields = f"name={job.name!r}, role={USER!r}, command={' '.join(job.command())!r}, instances={job.instances}"
        fields += f", paths='{self.directory}'" if self.isolates else ", isolate=False"
        if job.is_server:
            fields += f", files='app', expose={self.PORT}"
        if self.build:
            fields += f", build={self.build}"
        if self.data:
            fields += f", data={self.data}"
        text = f"jobs = [Service({fields})]"
        return [str(self.program), "deploy", self.write(f"{job.name}.aurora", text)]

    def stop_command(self, job: Job) -> list[str]:
        return [str(self.program), "stop", job.name]

    def status_command(self, job: Job) -> list[str]:
        return [str(self.program), "status", job.name]

    def ports(self, versions: list[Job]) -> list[int]:
        return [self.PORT]


class Supervisord(System):
    name = "supervisord"

    def boot(self) -> None:
        # Each program takes five descriptors, so 200 exceed the usual limit.
        text = f"""
[supervisord]
childlogdir={self.directory}
minfds=16384
[unix_http_server]
file={self.directory}/socket
[rpcinterface:supervisor]
supervisor.rpcinterface_factory=supervisor.rpcinterface:make_main_rpcinterface
[supervisorctl]
serverurl=unix://{self.directory}/socket
[include]
files={self.directory}/*.ini
"""
        config = self.write("supervisord.conf", text)
        self.client = [str(self.program.with_name("supervisorctl")), "-c", config]
        self.daemon = self.spawn([str(self.program), "--nodaemon", "-c", config])
        wait_until((self.directory / "supervisord.pid").exists, "supervisord")

    def own_pids(self) -> set[int]:
        return {self.daemon.pid}

    def start_command(self, job: Job) -> list[str]:
        text = f"""
[program:{job.name}]
command={" ".join(job.command())}
directory={self.directory}
user={USER}
numprocs={job.instances}
process_name=%(process_num)d
"""
        self.write(f"{job.name}.ini", text)
        return [*self.client, "update", job.name]

    def stop_command(self, job: Job) -> list[str]:
        return [*self.client, "stop", f"{job.name}:*"]

    def status_command(self, job: Job) -> list[str]:
        return [*self.client, "status", f"{job.name}:*"]

    def update_command(self, job: Job) -> list[str]:
        return [*self.client, "restart", f"{job.name}:*"]

    def stop(self, job: Job) -> float:
        seconds = super().stop(job)
        # Stopped programs would slow down its main loop in later runs.
        (self.directory / f"{job.name}.ini").unlink()
        self.run([*self.client, "remove", job.name])
        return seconds


class Nomad(System):
    name = "nomad"
    URL = "http://127.0.0.1:4646"

    def boot(self) -> None:
        # By default Nomad probes cloud metadata services, Consul, Vault, Docker and an update server.
        options = {
            "fingerprint.denylist": "env_aws,env_gce,env_azure,env_digitalocean,consul,vault",
            "driver.allowlist": "raw_exec",
        }
        config = {
            "data_dir": f"{self.directory}/data",
            "bind_addr": "127.0.0.1",
            "advertise": dict.fromkeys(["http", "rpc", "serf"], "127.0.0.1"),
            "disable_update_check": True,
            "server": {"enabled": True, "bootstrap_expect": 1},
            "client": {
                "enabled": True,
                "network_interface": "lo",
                "cgroup_parent": f"{self.cgroup}.slice",
                "options": options,
            },
            "consul": dict.fromkeys(["auto_advertise", "server_auto_join", "client_auto_join"], False),
            "vault": {"enabled": False},
        }
        plugins = f"""
plugin "raw_exec" {{ config {{ enabled = true }} }}
plugin "docker" {{ config {{ endpoint = "unix://{self.directory}/none" }} }}
"""
        files = [self.write("agent.json", json.dumps(config)), self.write("plugins.hcl", plugins)]
        self.spawn([str(self.program), "agent", *(f"-config={file}" for file in files)])
        wait_until(lambda: '"Status":"ready"' in http_get(f"{self.URL}/v1/nodes"), "Nomad")

    def own_pids(self) -> set[int]:
        return {pid for pid in processes.all_pids() if processes.executable(pid) == self.program}

    def start_command(self, job: Job) -> list[str]:
        command, *arguments = job.command()
        arguments = [str(self.directory / it) for it in arguments]
        # A check has no default interval and timeout, so it gets aurora's.
        service = """
    network {
      port "http" {}
    }
    service {
      provider = "nomad"
      port = "http"
      check {
        type = "http"
        path = "/health"
        interval = "10s"
        timeout = "1s"
      }
    }"""
        text = f"""
job "{job.name}" {{
  group "main" {{
    count = {job.instances}{service if job.is_server else ""}
    ephemeral_disk {{ size = 10 }}
    task "main" {{
      driver = "raw_exec"
      user = "{USER}"
      # The version makes an edit of the program a change of the job.
      env {{
        PORT = "{"${NOMAD_PORT_http}" if job.is_server else ""}"
        VERSION = "{job.pid_dir.name}"
      }}
      config {{
        command = "{command}"
        args = {json.dumps(arguments)}
      }}
      logs {{
        max_files = 2
        max_file_size = 1
      }}
      resources {{
        cpu = 10
        memory = 32
      }}
    }}
  }}
}}
"""
        return [str(self.program), "job", "run", "-detach", self.write(f"{job.name}.nomad", text)]

    def stop_command(self, job: Job) -> list[str]:
        return [str(self.program), "job", "stop", "-detach", job.name]

    def status_command(self, job: Job) -> list[str]:
        return [str(self.program), "job", "status", job.name]

    def is_healthy(self, job: Job) -> bool:
        return '"Status":"successful"' in http_get(f"{self.URL}/v1/job/{job.name}/deployment")


class Compose(System):
    """Its containers share the host's network and PIDs, which saves it the time for bridges and port mappings."""

    name = "compose"
    ENGINE = ("dockerd", "containerd", "containerd-shim-runc-v2")

    def boot(self) -> None:
        socket = f"unix://{self.directory}/docker.sock"
        self.environment |= {"DOCKER_HOST": socket, "PATH": os.environ["PATH"]}
        directories = [f"--data-root={self.directory}/data", f"--exec-root={self.directory}/exec"]
        network = ["--bridge=none", "--iptables=false"]
        self.spawn(["dockerd", f"--host={socket}", f"--cgroup-parent=/{self.cgroup}", *directories, *network])
        wait_until(lambda: self.spawn(["docker", "version"]).wait() == 0, "the Docker engine")
        # The base image only has links into the host's /usr, so that all systems run the same programs.
        links = "mkdir base && ln -s usr/bin usr/lib usr/lib64 base && tar -C base -c . | docker import - base"
        self.run(["sh", "-c", links])
        self.write("app/Dockerfile", "FROM base\nCOPY server.py /app/\n")

    def own_pids(self) -> set[int]:
        programs = {pid: processes.executable(pid) for pid in processes.all_pids()}
        return {pid for pid, path in programs.items() if path and path.name in self.ENGINE}

    def command(self, job: Job, *arguments: str) -> list[str]:
        return [str(self.program), f"--project-name={job.name}", f"--file={job.name}.yaml", *arguments]

    def start_command(self, job: Job) -> list[str]:
        service = {
            **({"build": "app"} if job.is_server else {"image": "base"}),
            "command": job.command(),
            "user": "65534",
            "network_mode": "host",
            "pid": "host",
            "restart": "always",
            "volumes": ["/usr:/usr:ro", f"{self.directory}:{self.directory}"],
            "deploy": {"replicas": job.instances},
        }
        self.write(f"{job.name}.yaml", json.dumps({"services": {"main": service}}))
        return self.command(job, "up", "--detach", "--build")

    def stop_command(self, job: Job) -> list[str]:
        return self.command(job, "stop")

    def status_command(self, job: Job) -> list[str]:
        return self.command(job, "ps")
