"""The test suite; tests/run describes its options.

It first builds and installs, side by side, and then runs the tests of all stages from one queue, longest first.
"""

import math
import os
import signal
import sys
import time
from dataclasses import dataclass, field
from pathlib import Path
from shutil import rmtree
from typing import NoReturn

import stages
from jobs import Job, run_all
from results import Results
from stages import PYTHON, WORK

# The durations of an earlier run, which order the queue. To update them, copy target/tests/slow-tests here.
SLOW_TESTS = Path("tests/runner/slow-tests")
# A background job may get little processor time until the others have ended.
BACKGROUND_TIMEOUT_SECS = 3600
LONG_TIMEOUT_SECS = 36000
# Where install.sh unpacks programs.
UNPACKED = ["docker/usr/sbin", "docker/usr/bin", "docker/bin", "nginx/usr/sbin", "ntfy/bin"]


@dataclass
class Options:
    stages: list[str] = field(default_factory=list)
    only: list[str] = field(default_factory=list)
    is_full: bool = False
    minutes: float = math.inf


def usage_error(message: str) -> NoReturn:
    print(f"tests/run: {message}; see --help", file=sys.stderr)
    sys.exit(2)


def parse(arguments: list[str]) -> Options:
    options = Options()
    os.environ.setdefault("AURORA_LONG", "0")
    os.environ["AURORA_INSTALL"] = "0"
    for argument in arguments:
        match argument.partition("="):
            case "--all", "", _:
                options.is_full = True
            case "--install", "", _:
                os.environ["AURORA_INSTALL"] = "1"
            case "long", "", _:
                os.environ["AURORA_LONG"] = "1"
            case "--only", "=", text:
                options.only.append(text)
            case "--minutes", "=", minutes:
                if not minutes.isdecimal():
                    usage_error(f"{argument} is not a whole number of minutes")
                options.minutes = int(minutes)
            case _ if argument in ("tools", "build", *stages.LONG):
                options.stages.append(argument)
            case _:
                usage_error(f"unknown {'option' if argument.startswith('-') else 'stage'} {argument}")
    if not options.stages:
        options.is_full |= stages.is_long()
        options.stages = list(stages.LONG if stages.is_long() else stages.FULL if options.is_full else stages.QUICK)
    options.stages = list(dict.fromkeys(options.stages))
    return options


def prepare(options: Options, results: Results, deadline: float) -> bool:
    """Installs and builds. Returns whether the build succeeded."""

    def run(jobs: list[Job]) -> None:
        for job in run_all(jobs, WORK / "logs", deadline, results.record):
            results.record_not_started(job)

    install = ["sh", "tests/runner/install.sh"]
    downloads = []
    if os.environ["AURORA_INSTALL"] == "1":
        run([Job("tools", "compilers", [*install, "compilers"])])
        downloads = [Job("tools", "packages and downloads", [*install, "tools", *options.stages], "lines")]
    lints = ["--lint"] if "lint" in options.stages and stages.has_clippy() else []
    build = Job("build", "workspace", [*PYTHON, "tests/runner/build.py", *lints])
    needs_build = not set(options.stages) <= stages.WITHOUT_BUILD
    run([build, *downloads] if needs_build else downloads)
    return build.status == 0 or not needs_build


def use_downloads() -> None:
    work = WORK.resolve()
    os.environ["PATH"] = os.pathsep.join([os.environ["PATH"], "/usr/sbin", *(str(work / it) for it in UNPACKED)])
    os.environ.setdefault("AURORA_TEST_IMAGES", str(work / "images"))
    if stages.succeeds(python := str(work / "venv/bin/python3"), "-c", "import thrift, kazoo"):
        os.environ["AURORA_THRIFT_PYTHON"] = python


def select_jobs(options: Options) -> list[Job]:
    """Returns the jobs in the order in which they should start."""
    jobs: list[Job] = []
    for name in (it for it in options.stages if it in stages.LONG):
        try:
            listed = stages.LONG[name]()
            jobs += [job for job in listed if not options.only or any(text in job.title for text in options.only)]
        except stages.Unavailable as reason:
            jobs.append(stages.skipped(name, name, str(reason)))
    known = {title: int(secs) for secs, title in (it.split(" ", 1) for it in SLOW_TESTS.read_text().splitlines())}
    jobs.sort(key=lambda job: -known.get(job.title, 0))
    while preparations := list(dict.fromkeys(it for job in jobs for it in job.after if it not in jobs)):
        jobs[:0] = preparations
    for job in jobs:
        job.is_essential = job.stage in stages.QUICK
        if job.is_background:
            job.timeout_secs = BACKGROUND_TIMEOUT_SECS
        if stages.is_long():
            job.timeout_secs = LONG_TIMEOUT_SECS
    return jobs


def main() -> int:
    options = parse(sys.argv[1:])
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda *_: sys.exit(130))
    rmtree(WORK / "logs", ignore_errors=True)
    WORK.mkdir(parents=True, exist_ok=True)
    results, deadline = Results(WORK), time.monotonic() + options.minutes * 60
    if prepare(options, results, deadline):
        use_downloads()
        jobs = select_jobs(options)
        if options.only and not jobs:
            usage_error(f"no test of these stages matches {' or '.join(options.only)}")
        for job in run_all(jobs, WORK / "logs", deadline, results.record):
            results.record_not_started(job)
    else:
        results.fail("build", "the build did not succeed, so no test ran")
    if options.is_full and os.environ.get("CI") == "true":
        results.fail_unexpected_skips()
    return 0 if results.summarize() else 1


if __name__ == "__main__":
    sys.exit(main())
