"""Counts the results of finished jobs, and records their durations."""

import re
import time
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

from jobs import Job, Run, Ticks

OUT_OF_TIME = "time budget exhausted"
# As in skip.sh and the test kit.
LONG_ONLY = "long mode only"
# As in the script audit.
NO_ADVISORIES = "the advisory database is not available"
SKIPPED_LINE = re.compile(r"^skipped: (.*?): (.*)$|^\S+ \((\S+)\).* \.\.\. skipped ['\"](.*)['\"]$", re.M)
FAILED_LINE = re.compile(r"^(?:FAILED|FAIL|ERROR): ", re.M)
# libtest writes its summary in pieces, between which a test's threads can still print. This piece is one write.
LIBTEST_SUMMARY = re.compile(r"\. (\d+) passed; (\d+) failed; \d+ ignored; \d+ measured")
# The virtual machine repeats tests as an unprivileged user, and fails on a skip that it does not expect.
GUEST_SKIPS = re.compile(r"^guest: expected skips: (\d+)", re.M)
# A measurement that is printed even if its job passes.
SUMMARY_LINE = re.compile(r"^summary: (.*)", re.M)
# A job that takes this long is printed when it ends, and moved forward in the queue.
SLOW_SECS = 5


@dataclass
class Totals:
    passed: int = 0
    failed: int = 0
    started: float = float("inf")
    ended: float = 0
    secs: float = 0
    cpu_secs: float = 0


def count(run: Run, output: str, skipped: int) -> tuple[int, int]:
    """Returns the numbers of passed and failed tests."""
    if run.job.reports == "lines":
        passed, failed = len(run.checks), len(FAILED_LINE.findall(output))
    elif run.job.reports == "libtest":
        summaries = LIBTEST_SUMMARY.findall(output)
        passed, failed = (sum(int(it[column]) for it in summaries) for column in (0, 1))
        # libtest counts a skipped test as passed.
        passed = max(passed - skipped - sum(map(int, GUEST_SKIPS.findall(output))), 0)
    else:
        passed, failed = int(run.job.status == 0 and not skipped), 0
    # A program that crashes or finds no tests reports no failure itself.
    return passed, failed or int(run.job.status != 0 or passed + skipped == 0)


def print_failure(run: Run, output: str) -> None:
    status = f"timed out after {run.timeout_secs:.0f} s" if run.has_timed_out else f"exit status {run.job.status}"
    lines = [line for line in output.splitlines() if not line.startswith("ok ") and not line.endswith(" ... ok")]
    # In a long output, the cause may be far above the end.
    causes = re.findall(r"^(?:FAILED: |thread .* panicked at).*(?:\n.*){0,3}", "\n".join(lines[:-120]), re.M)
    print(*causes[:15], *lines[-120:], sep="\n")
    print(f"FAILED: {run.job.title}: {status}; see {run.log}")


def cause(output: str) -> str:
    """The start of each failure and the end of the output, for readers who see only the summary."""
    starts = re.findall(r"^(?:FAILED: |thread .* panicked at).*", output, re.M)
    last = [line for line in output.splitlines() if line.strip()][-1:]
    return "".join(f"\n    {line[:400]}" for line in [*starts[:5], *last])


class Results:
    def __init__(self, work: Path) -> None:
        self.work, self.started, self.ticks = work, time.monotonic(), Ticks.read()
        self.stages: dict[str, Totals] = defaultdict(Totals)
        # The reason for each skipped test.
        self.skips: dict[str, str] = {}
        self.failures: list[str] = []
        self.causes: dict[str, str] = {}
        self.summaries: list[str] = []
        self.slow: dict[str, float] = {}
        self.durations = (work / "durations").open("w", buffering=1)
        self.durations.write("seconds\tprocessor seconds\tname\n")

    def record(self, run: Run) -> int:
        """Returns the number of tests that passed, or 0 if any failed or was skipped."""
        job, secs, output = run.job, run.ended - run.started, run.log.read_text(errors="replace")
        totals = self.stages[job.stage]
        totals.started, totals.ended = min(totals.started, run.started), run.ended
        totals.secs += secs
        totals.cpu_secs += run.cpu_secs
        self.durations.write(f"{secs:.2f}\t{run.cpu_secs:.2f}\t{job.title}\n")
        self.durations.writelines(f"{took:.2f}\t\t{job.title}: {name}\n" for name, took in run.checks)
        if run.has_timed_out and run.timeout_secs < job.timeout_secs and not FAILED_LINE.search(output):
            self.skips[f"the rest of {job.title}"] = OUT_OF_TIME
            return 0
        skips = {it[0] or it[2]: it[1] or it[3] for it in reversed(SKIPPED_LINE.findall(output))}
        self.skips |= {f"{job.stage}: {name}": reason for name, reason in skips.items()}
        self.summaries += [f"{job.title}: {it}" for it in SUMMARY_LINE.findall(output)]
        passed, failed = count(run, output, len(skips))
        totals.passed += passed
        totals.failed += failed
        if failed:
            self.failures.append(job.title)
            self.causes[job.title] = cause(output)
            print_failure(run, output)
        elif secs >= SLOW_SECS:
            self.slow[job.title] = secs
            print(f"{run.ended - self.started:5.0f} s  ok {job.title} ({secs:.0f} s)")
        return 0 if failed or skips else passed

    def record_not_started(self, job: Job) -> None:
        failed = [it.title for it in job.after if it.status and it.title in self.failures]
        self.skips[job.title] = f"{failed[0]} failed" if failed else OUT_OF_TIME

    def fail(self, stage: str, message: str) -> None:
        self.failures.append(message)
        self.stages[stage].failed += 1

    def fail_skips(self, accepted: str) -> None:
        """Turns every skip into a failure, unless it has this reason."""
        for name, reason in list(self.skips.items()):
            if reason != accepted:
                del self.skips[name]
                self.fail(name.partition(":")[0], f"{name} must run, but was skipped: {reason}")

    def summarize(self) -> bool:
        """Prints the stages, which overlap in time, and the totals. Returns whether nothing failed."""
        print(f"\n{'stage':12} passed  failed  from (s)  to (s)  sum of its tests (s)  processor (s)")
        for name, it in self.stages.items():
            span = f"{it.started - self.started:9.0f} {it.ended - self.started:7.0f}" if it.ended else " " * 17
            print(f"{name:12} {it.passed:6} {it.failed:7} {span} {it.secs:21.0f} {it.cpu_secs:14.0f}")
        idle, stolen = Ticks.read().share(self.ticks, "idle"), Ticks.read().share(self.ticks, "stolen")
        print(f"processors: {idle:.0%} idle, {stolen:.0%} taken by the hypervisor")
        print(f"total time: {time.monotonic() - self.started:.0f} s\n")
        self.durations.close()
        slowest = sorted(self.slow.items(), key=lambda it: -it[1])
        (self.work / "slow-tests").write_text("".join(f"{secs:.0f} {title}\n" for title, secs in slowest))
        for summary in self.summaries:
            print(summary)
        for name, reason in self.skips.items():
            print(f"skipped: {name}: {reason}")
        for title in self.failures:
            print(f"FAILED: {title}{self.causes.get(title, '')}")
        passed, failed = sum(it.passed for it in self.stages.values()), sum(it.failed for it in self.stages.values())
        print(f"{passed} passed, {failed} failed, {len(self.skips)} skipped")
        return failed == 0
