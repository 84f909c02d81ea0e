"""Booted Debian hosts on a private bridge. The test process is on that bridge too, as the outside world."""

import ctypes
import os
import subprocess
import time
from pathlib import Path

PROJECT = Path(__file__).resolve().parents[2]
RELEASES = Path(os.environ.get("AURORA_RELEASES", PROJECT / "target/releases"))
NAMES = ["one", "two", "three"]
ALL_NAMES = [*NAMES, "four", "laptop", "five"]
CURL_AS_ROOT = "curl -s --unix-socket /run/aurora/scheduler.sock http://localhost"
ENVIRONMENT = ["PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", "USER=root", "DEBIAN_FRONTEND=noninteractive"]


def shell(command, cwd=None):
    result = subprocess.run(["sh", "-ec", command], cwd=cwd, capture_output=True, errors="replace")
    assert result.returncode == 0, f"{command}\n{result.stderr}"
    return result.stdout.strip()


def wait_for(what, condition, timeout=180, interval=None):
    """Polls until `condition` returns a true value without failing, and returns that value."""
    started = time.monotonic()
    while True:
        try:
            last = condition()
            if last:
                return last
        except (AssertionError, OSError) as error:
            last = error
        elapsed = time.monotonic() - started
        assert elapsed < timeout, f"timed out waiting for {what}: {last}"
        # Most conditions start processes or open TLS connections, so a long wait polls less often.
        time.sleep(interval or min(0.5 + elapsed / 10, 2))


def wait_for_switch(read, expected):
    """A deploy can return just before the forwarders switch. Unlike `wait_for`, this tolerates no error of `read`."""
    deadline = time.monotonic() + 30
    while (found := read()) != expected:
        assert time.monotonic() < deadline, f"expected {expected}, found {found}"
        time.sleep(0.2)


def documented(page, text):
    """Returns the first code block of a Markdown page that contains `text`."""
    blocks = (PROJECT / page).read_text().split("```")[1::2]
    block = next(block for block in blocks if text in block)
    return "".join(line.strip() + "\n" for line in block.splitlines()[1:])


class Network:
    def __init__(self, work, name, layers=()):
        self.work, self.name = work, name
        # The read-only layers of each root disk, topmost first.
        self.layers = ["packages", *layers, "image"]
        # The disks of its hosts and servers.
        self.directory = work / "hosts" / name
        self.addresses = {host: f"10.81.0.{index}" for index, host in enumerate(ALL_NAMES, 1)}
        self.hosts, self.members = [], []
        # The test's own address, and the processes that serve the hosts from there.
        self.outside, self.servers = "10.81.0.254", []
        shell(f"ip link add br-{name} up type bridge; ip address add {self.outside}/24 dev br-{name}")

    def start_server(self, name, command):
        """Returns the path of the server's log."""
        path = self.work / "logs" / f"{self.name}-{name}.server"
        with path.open("w") as log:
            self.servers.append(subprocess.Popen(command, stdout=log, stderr=log))
        return path

    def stop_servers(self):
        for server in self.servers:
            server.kill()
            server.wait()

    def add_host(self, name, is_member=True):
        host = Host(self, name)
        self.hosts.append(host)
        if is_member:
            self.members.append(host)
        return host


class Host:
    def __init__(self, network, name):
        self.name, self.address = name, network.addresses[name]
        self.id = f"{network.name}-{name}"
        self.logs = network.work / "logs"
        self.root = network.directory / name / "root"
        self.system = None
        self.root.mkdir(parents=True)
        layers = ":".join(f"../../../{layer}" for layer in network.layers)
        shell(
            f"""
            mkdir upper work
            # A crash keeps the page cache, so syncs would only cost time.
            mount -t overlay -o volatile,lowerdir={layers},upperdir=upper,workdir=work overlay root
            rm -f root/etc/apt/sources.list root/etc/resolv.conf root/var/lib/dbus/machine-id
            ln -sf /dev/null root/etc/systemd/system/postgresql.service
            ln -sf /dev/null root/etc/systemd/system/caddy.service
            ln -sf /dev/null root/etc/systemd/system/etcd.service
            ln -sf /dev/null root/etc/systemd/system/ssh.service
            ln -sf /dev/null root/etc/systemd/system/nftables.service
            ip netns add {self.id}
            ip link add {self.id} up master br-{network.name} type veth peer name eth0 netns {self.id}
            """,
            cwd=self.root.parent,
        )
        names = "".join(f"{address} {host}\n" for host, address in network.addresses.items())
        self.write("/etc/hosts", "127.0.0.1 localhost\n" + names)
        self.write("/etc/hostname", name + "\n")
        self.write("/etc/machine-id", "")
        self.write("/etc/apt/apt.conf.d/yes", 'APT::Get::Assume-Yes "true";\n')
        # The host configures its own address, so it really loses the network at shutdown.
        self.write("/etc/network/interfaces", f"auto eth0\niface eth0 inet static\naddress {self.address}/24\n")

    def path(self, path):
        """A file on the host's root disk, also while the host is down."""
        return self.root / path.lstrip("/")

    def write(self, path, text):
        self.path(path).parent.mkdir(parents=True, exist_ok=True)
        self.path(path).write_text(text)

    def add_disk(self, path):
        """Backs a directory with the real file system: the root is an overlay, which cannot hold containers."""
        self.path(path).mkdir(parents=True)
        shell(f"mkdir disk; mount --bind disk '{self.path(path)}'", cwd=self.root.parent)

    def append(self, path, text):
        self.write(path, self.path(path).read_text() + text)

    def set_flags(self, daemon, name, lines):
        self.write(f"/etc/aurora/{daemon}.d/{name}.flags", lines)

    def boot(self):
        shell(f"ip link set {self.id} up")
        command = ["nsenter", f"--net=/run/netns/{self.id}", "sh", PROJECT / "tests/packages/boot.sh", self.root]
        with open(self.logs / f"{self.id}.console", "a") as console:
            self.system = subprocess.Popen(command, stdout=console, stderr=console)
        self.init = wait_for("systemd", lambda: shell(f"pgrep -x systemd -P $(pgrep -P {self.system.pid})"))
        wait_for("the boot", lambda: self.run("systemctl is-system-running --wait || :") in ("running", "degraded"))
        group = Path(f"/proc/{self.init}/cgroup").read_text().split("0::/")[1].strip()
        self.cgroup = Path(shell("findmnt -fn -o TARGET -t cgroup2"), group).parent

    def freeze(self):
        """Stops all processes until the crash. Unlike a command on the host, it is quick on a busy machine too."""
        (self.cgroup / "cgroup.freeze").write_text("1")

    def shut_down(self):
        # The shutdown may kill the command before it returns.
        self.attempt("systemctl poweroff")
        self.system.wait(timeout=300)

    def crash(self):
        """Like a power cut: its peers get no reset for their connections."""
        shell(f"ip link set {self.id} down")
        self.system.terminate()
        self.system.wait()
        shell(f"ip -n {self.id} address flush dev eth0")

    def attempt(self, script, user=None):
        """Runs a shell script as root, or in a login shell of `user`."""
        command = ["runuser", "-l", user, "-c", f"set -e; {script}"] if user else ["sh", "-ec", f"cd; {script}"]
        try:
            result = subprocess.run(
                ["nsenter", "--all", "--target", self.init, "env", "-i", *ENVIRONMENT, *command],
                stdin=subprocess.DEVNULL, capture_output=True, errors="replace", timeout=300,
            )
        except subprocess.TimeoutExpired as error:
            raise RuntimeError(f"{self.name}: timed out: {script}\n{error.stdout}\n{error.stderr}") from None
        with open(self.logs / f"{self.id}.commands", "a") as log:
            log.write(f"{time.strftime('%T')} {user or 'root'}$ {script}\n{result.stdout}{result.stderr}")
        return result

    def run(self, script, user=None):
        result = self.attempt(script, user)
        assert result.returncode == 0, f"{self.name}: {script}\n{result.stdout}{result.stderr}"
        return result.stdout.strip()

    def enter_network(self):
        """Moves the calling thread into the host's network, where it reaches ports that are not public."""
        with open(f"/run/netns/{self.id}") as namespace:
            assert ctypes.CDLL(None).setns(namespace.fileno(), 0) == 0

    def main_pid(self, unit):
        return int(self.run(f"systemctl show --value -p MainPID {unit}"))

    def destroy(self):
        if self.system and self.system.poll() is None:
            self.system.terminate()
            self.system.wait()
        with open(self.logs / f"{self.id}.journal", "w") as journal:
            subprocess.run(["chroot", self.root, "journalctl", "-D/var/log/journal"], stdout=journal, stderr=journal)
