"""Runs jobs from one queue, as many at a time as the processors allow.

Most of the slow tests wait for timers, and how much they compute in between depends on the host. The number of
concurrent jobs therefore follows the measured spare processor time.
"""

import os
import re
import select
import signal
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal, NamedTuple

CORES = len(os.sched_getaffinity(0))
SLOTS_MAX = min(6 * CORES, 24)
# One more job starts above the first share of spare time; below the second, a job that ends is not replaced.
SPARE_HIGH, SPARE_LOW = 0.22, 0.08
SAMPLE_SECS = 2
PROGRESS_SECS = 30
# With automatic process groups, the priority of a process counts only within its session.
LOW_PRIORITY = ["sh", "-c", '{ echo 19 > /proc/self/autogroup; } 2>/dev/null; exec nice -n 19 "$@"', "sh"]
# A passed check of a script, or a passed test of Python's unittest.
PASSED_LINE = re.compile(r"^ok (.*)|^\S+ \((\S+)\).* \.\.\. ok$")


@dataclass(eq=False)
class Job:
    """One process: a test, a script with several checks, or a preparation."""

    stage: str
    name: str
    command: list[str]
    # How its results are counted: by its exit status, from its `ok` lines, or from the summaries of Rust tests.
    reports: Literal["status", "lines", "libtest"] = "status"
    directory: Path = Path()
    timeout_secs: int = 1800
    # It orders the queue if slow-tests, which comes from a run without the long mode, lacks the job.
    expected_secs: int = 0
    # It only computes and has no timeouts, so it gets the processor time that the other jobs leave.
    is_background: bool = False
    # It uses fixed ports, so only one such job runs at a time.
    is_exclusive: bool = False
    # It waits while this many jobs of its stage are running.
    stage_slots: int = SLOTS_MAX
    # It starts when these have succeeded.
    after: list["Job"] = field(default_factory=list)
    # Says how far it has come.
    progress: Callable[[], str] | None = None
    status: int | None = None

    @property
    def title(self) -> str:
        return f"{self.stage}: {self.name}"


class Run:
    """A job that has started."""

    def __init__(self, job: Job, logs: Path, timeout_secs: float) -> None:
        self.job, self.timeout_secs = job, timeout_secs
        self.log = logs / job.stage / (re.sub(r"\W+", "-", job.name)[:200] + ".log")
        self.log.parent.mkdir(parents=True, exist_ok=True)
        self.started = self.ended = self._last_check = time.monotonic()
        self.cpu_secs = 0.0
        # The name and duration of each check that a script has passed.
        self.checks: list[tuple[str, float]] = []
        self._position = 0
        priority = LOW_PRIORITY if job.is_background else []
        # A file instead of a pipe, which a daemon that outlives its test would keep open.
        with self.log.open("wb") as output:
            self.process = subprocess.Popen(
                [*priority, "timeout", "-k", "30", f"{timeout_secs:.0f}", *job.command],
                cwd=job.directory,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                # Linux shares the processors among sessions. In a common one, all tests together would get no more
                # than each daemon or task that has detached.
                start_new_session=True,
            )
        self._exit_event = os.pidfd_open(self.process.pid)

    def fileno(self) -> int:
        """A descriptor that becomes readable when the process exits."""
        return self._exit_event

    def read_checks(self) -> None:
        if self.job.reports != "lines":
            return
        with self.log.open("rb") as log:
            log.seek(self._position)
            for line in log:
                if not line.endswith(b"\n"):
                    break
                self._position += len(line)
                if passed := PASSED_LINE.match(line.decode(errors="replace")):
                    now = time.monotonic()
                    self.checks.append((passed[1] or passed[2], now - self._last_check))
                    self._last_check = now

    def reap(self) -> None:
        _, status, usage = os.wait4(self.process.pid, 0)
        os.close(self._exit_event)
        self.job.status = self.process.returncode = os.waitstatus_to_exitcode(status)
        self.ended, self.cpu_secs = time.monotonic(), usage.ru_utime + usage.ru_stime
        self.read_checks()

    @property
    def has_timed_out(self) -> bool:
        return self.job.status != 0 and self.ended - self.started >= round(self.timeout_secs)


class Ticks(NamedTuple):
    """The processor time of the whole host since its boot."""

    background: int
    idle: int
    stolen: int
    total: int

    @staticmethod
    def read() -> "Ticks":
        with open("/proc/stat") as stat:
            ticks = [int(it) for it in stat.readline().split()[1:9]]
        _, nice, _, idle, iowait, _, _, steal = ticks
        return Ticks(nice, idle + iowait, steal, sum(ticks))

    def share(self, before: "Ticks", kind: Literal["background", "idle", "stolen"]) -> float:
        return int(getattr(self, kind) - getattr(before, kind)) / max(self.total - before.total, 1)


class Slots:
    """How many jobs may run at a time, not counting those in the background."""

    def __init__(self) -> None:
        self.count = CORES
        self._spare = 0.0
        self._sampled, self._ticks = time.monotonic(), Ticks.read()

    def adjust(self, running: int) -> None:
        if time.monotonic() - self._sampled < SAMPLE_SECS:
            return
        before, self._ticks, self._sampled = self._ticks, Ticks.read(), time.monotonic()
        spare = self._ticks.share(before, "background") + self._ticks.share(before, "idle")
        # A short pause of all running jobs must not admit many more.
        self._spare = (self._spare + spare) / 2
        if min(spare, self._spare) > SPARE_HIGH:
            self.count = min(max(CORES, running + 1), SLOTS_MAX)
        elif self._spare < SPARE_LOW:
            self.count = max(CORES, min(self.count, running - 1))


def print_progress(running: list[Run], waiting: int) -> None:
    details = [run.job.progress() for run in running if run.job.progress]
    print("        ", "; ".join(details) or f"{len(running)} jobs are running, and {waiting} are waiting")


def run_all(jobs: list[Job], logs: Path, deadline: float, finished: Callable[[Run], object]) -> list[Job]:
    """Starts the jobs in order, and stops them at the deadline. Returns those that did not start."""
    foreground, background = [it for it in jobs if not it.is_background], [it for it in jobs if it.is_background]
    slots = Slots()
    running: list[Run] = []
    printed = time.monotonic()

    def may_start(job: Job) -> bool:
        return (
            # A timeout of 0 would mean none.
            time.monotonic() < deadline - 2
            and all(it.status == 0 for it in job.after)
            and sum(run.job.stage == job.stage for run in running) < job.stage_slots
            and not (job.is_exclusive and any(run.job.is_exclusive for run in running))
        )

    try:
        while True:
            for waiting, is_background, limit in (foreground, False, slots.count), (background, True, CORES):
                for _ in range(limit - sum(run.job.is_background == is_background for run in running)):
                    if job := next(filter(may_start, waiting), None):
                        waiting.remove(job)
                        running.append(Run(job, logs, min(job.timeout_secs, deadline - time.monotonic())))
            if not running:
                return foreground + background
            exited = select.select(running, [], [], 0.2)[0]
            slots.adjust(sum(not run.job.is_background for run in running))
            for run in exited:
                running.remove(run)
                run.reap()
                finished(run)
            for run in running:
                run.read_checks()
            if time.monotonic() - printed >= PROGRESS_SECS:
                printed = time.monotonic()
                print_progress(running, len(foreground) + len(background))
    finally:
        # timeout passes the signal on to the job's process group.
        for run in running:
            run.process.send_signal(signal.SIGTERM)
        for run in running:
            run.process.wait()
