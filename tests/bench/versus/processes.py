"""Measures and kills the processes of the benchmark's PID namespace."""

import contextlib
import os
import signal
import time
from collections.abc import Iterable
from pathlib import Path

CGROUPS = Path("/sys/fs/cgroup")


def read(path: str | Path) -> str:
    """The text of a file; empty if its process has exited."""
    try:
        return Path(path).read_text()
    except OSError:
        return ""


def is_alive(pid: int) -> bool:
    state = read(f"/proc/{pid}/stat").rpartition(") ")[2][:1]
    return state not in ("", "Z", "X")


def all_pids() -> set[int]:
    """All live processes except the benchmark's own two."""
    pids = {int(name) for name in os.listdir("/proc") if name.isdigit()}
    return set(filter(is_alive, pids - {1, os.getpid()}))


def nested_pids() -> dict[int, list[int]]:
    """The processes in nested PID namespaces, by the PIDs that they have there."""
    found: dict[int, list[int]] = {}
    for name in filter(str.isdigit, os.listdir("/proc")):
        ids = read(f"/proc/{name}/status").partition("NSpid:")[2].partition("\n")[0].split()
        if len(ids) > 1:
            found.setdefault(int(ids[-1]), []).append(int(name))
    return found


def kernel_kb() -> float:
    """The kernel's memory in use on the whole host, after it has dropped its caches of names and inodes."""
    os.sync()
    Path("/proc/sys/vm/drop_caches").write_text("2")
    time.sleep(2)
    slabs = (line.split() for line in read("/proc/slabinfo").splitlines()[2:])
    others = (line.split() for line in read("/proc/meminfo").splitlines())
    others_kb = sum(int(it[1]) for it in others if it[0] in ("Percpu:", "VmallocUsed:", "PageTables:"))
    return others_kb + sum(int(it[1]) * int(it[3]) for it in slabs) / 1024


def executable(pid: int) -> Path | None:
    try:
        return Path(f"/proc/{pid}/exe").readlink()
    except OSError:
        return None


def cpu_seconds(pids: Iterable[int]) -> dict[int, float]:
    """The CPU time of each process, including threads that have exited."""
    times = {}
    for pid in pids:
        # The clock ID that clock_getcpuclockid(3) returns. /proc only has a resolution of 10 ms.
        with contextlib.suppress(OSError):
            times[pid] = time.clock_gettime((~pid << 3) | 2)
    return times


def cpu_seconds_since(before: dict[int, float]) -> float:
    return sum(seconds - before[pid] for pid, seconds in cpu_seconds(before).items())


def pss_mb(pids: Iterable[int]) -> float:
    lines = (line for pid in pids for line in read(f"/proc/{pid}/smaps_rollup").splitlines())
    return sum(int(line.split()[1]) for line in lines if line.startswith("Pss:")) / 1024


def nomad_freezers(pids: Iterable[int]) -> set[Path]:
    """With cgroup v1, Nomad creates freezer groups outside its configured parent."""
    entries = (line.split(":", 2) for pid in pids for line in read(f"/proc/{pid}/cgroup").splitlines())
    paths = (path for _, controller, path in entries if controller == "freezer" and path.startswith("/nomad/"))
    return {CGROUPS / "freezer" / path.lstrip("/") for path in paths}


def kill_all() -> None:
    if os.getppid() != 1:
        raise RuntimeError("not in the benchmark's PID namespace")
    freezers: set[Path] = set()
    deadline = time.monotonic() + 30
    while (pids := all_pids()) and time.monotonic() < deadline:
        freezers |= nomad_freezers(pids)
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        # A frozen process does not receive the signal.
        for group in freezers:
            with contextlib.suppress(OSError):
                (group / "freezer.state").write_text("THAWED")
        time.sleep(0.2)
    for group in freezers:
        with contextlib.suppress(OSError):
            group.rmdir()


def remove_cgroups(prefix: str) -> None:
    """Removes the empty cgroups below the roots whose names start with `prefix`."""
    for root in [*CGROUPS.glob(f"{prefix}-*"), *CGROUPS.glob(f"*/{prefix}-*")]:
        for path, _, _ in os.walk(root, topdown=False):
            with contextlib.suppress(OSError):
                os.rmdir(path)
