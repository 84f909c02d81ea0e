"""The test suite; tests/run describes its options.

It first builds and installs, side by side, and then runs the tests of all stages from one queue, longest first.
"""

import math
import os
import resource
import signal
import sys
import time
from dataclasses import dataclass, field
from pathlib import Path
from shutil import rmtree
from typing import NoReturn

import stages
from build import progress as build_progress
from jobs import Job, Run, run_all
from progress import Progress, source_version
from results import LONG_ONLY, NO_ADVISORIES, Results
from stages import PYTHON, WORK

# The durations of an earlier run, which order the queue. To update them, copy target/tests/slow-tests here.
SLOW_TESTS = Path("tests/runner/slow-tests")
# A background job may get little processor time until the others have ended.
BACKGROUND_TIMEOUT_SECS = 3600
LONG_TIMEOUT_SECS = 36000
# Where install.sh unpacks programs.
UNPACKED = ["docker/usr/sbin", "docker/usr/bin", "docker/bin", "nginx/usr/sbin", "ntfy/bin", "cargo-deny/bin"]


@dataclass
class Options:
    stages: list[str] = field(default_factory=list)
    only: list[str] = field(default_factory=list)
    is_full: bool = False
    is_release_check: bool = False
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
            case "--release-check", "", _:
                options.is_release_check = True
                os.environ["AURORA_LONG"] = "1"
            case "--only", "=", text:
                options.only.append(text)
            case "--minutes", "=", minutes:
                if not minutes.isdecimal():
                    usage_error(f"{argument} is not a whole number of minutes")
                options.minutes = int(minutes)
            case _ if argument in ("tools", "build", *stages.RELEASE):
                options.stages.append(argument)
            case _:
                usage_error(f"unknown {'option' if argument.startswith('-') else 'stage'} {argument}")
    # Somebody who selects tests may want to reproduce a failure of the full suite, and so needs all seeds.
    is_quick = not (options.is_full or options.stages or options.only)
    os.environ["AURORA_QUICK"] = "1" if is_quick else "0"
    if not options.stages and options.is_release_check:
        options.stages = list(stages.RELEASE)
    if not options.stages:
        options.is_full |= stages.is_long()
        options.stages = list(stages.LONG if stages.is_long() else stages.FULL if options.is_full else stages.QUICK)
    options.stages = list(dict.fromkeys(options.stages))
    return options


def prepare(options: Options, results: Results, deadline: float) -> bool:
    """Installs and builds. Returns whether the build succeeded."""

    def run(jobs: list[Job]) -> None:
        for job in run_all(queue(jobs), WORK / "logs", deadline, results.record):
            results.record_not_started(job)

    install = ["sh", "tests/runner/install.sh"]
    downloads = []
    if os.environ["AURORA_INSTALL"] == "1":
        run([Job("tools", "compilers", [*install, "compilers"])])
        downloads = [Job("tools", "packages and downloads", [*install, "tools", *options.stages], "lines")]
    mode = []
    if "lint" in options.stages and stages.has_clippy():
        mode = ["--lint"]
    elif set(options.stages) <= set(stages.QUICK):
        mode = ["--quick"]
    build = Job("build", "workspace", [*PYTHON, "tests/runner/build.py", *mode], progress=build_progress)
    needs_build = not set(options.stages) <= stages.WITHOUT_BUILD
    builds = [build] if needs_build else []
    if "previous" in options.stages:
        builds.append(Job("build", "previous release", ["sh", "tests/runner/previous-release"], after=[build]))
    run([*builds, *downloads])
    return build.status == 0 or not needs_build


def use_downloads() -> None:
    work = WORK.resolve()
    os.environ["PATH"] = os.pathsep.join([os.environ["PATH"], "/usr/sbin", *(str(work / it) for it in UNPACKED)])
    os.environ.setdefault("AURORA_SOCKET_IO", str(work / "socket-io/node_modules"))
    os.environ.setdefault("AURORA_TEST_IMAGES", str(work / "images"))
    if stages.succeeds(python := str(work / "venv/bin/python3"), "-c", "import thrift, kazoo"):
        os.environ["AURORA_THRIFT_PYTHON"] = python


def select_jobs(options: Options) -> list[Job]:
    jobs: list[Job] = []
    for name in (it for it in options.stages if it in stages.RELEASE):
        try:
            listed = stages.RELEASE[name]()
            jobs += [job for job in listed if not options.only or any(text in job.title for text in options.only)]
        except stages.Unavailable as reason:
            jobs.append(stages.skipped(name, name, str(reason)))
    if options.only and not jobs:
        usage_error(f"no test of these stages matches {' or '.join(options.only)}")
    return jobs


def without_passed(jobs: list[Job], progress: Progress, results: Results) -> list[Job]:
    """Counts the jobs that passed in an earlier run, and returns the others."""
    remaining = [job for job in jobs if not progress.passed.get(job.title)]
    # What they produced may be gone, so preparations run again.
    preparations = {it for job in remaining for it in job.after}
    for job in set(jobs) - set(remaining) - preparations:
        results.stages[job.stage].passed += progress.passed[job.title]
    return remaining


def queue(selected: list[Job]) -> list[Job]:
    """Returns the jobs and their preparations in the order in which they should start."""
    known = {title: int(secs) for secs, title in (it.split(" ", 1) for it in SLOW_TESTS.read_text().splitlines())}
    jobs = sorted(selected, key=lambda job: -known.get(job.title, job.expected_secs))
    while preparations := list(dict.fromkeys(it for job in jobs for it in job.after if it not in jobs)):
        jobs[:0] = preparations
    for job in jobs:
        if job.is_background:
            job.timeout_secs = BACKGROUND_TIMEOUT_SECS
        if stages.is_long():
            job.timeout_secs = LONG_TIMEOUT_SECS
    return jobs


def run_tests(options: Options, results: Results, deadline: float, progress: Progress | None) -> None:
    def record(run: Run) -> None:
        passed = results.record(run)
        if progress:
            progress.record(run.job, passed)

    jobs = select_jobs(options)
    if progress:
        jobs = without_passed(jobs, progress, results)
    for job in run_all(queue(jobs), WORK / "logs", deadline, record):
        results.record_not_started(job)


def raise_open_files_limit() -> None:
    """A login has a soft limit of 1024, which is too low for the tests with hundreds of hosts."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, 16384)), hard))


def main() -> int:
    options = parse(sys.argv[1:])
    is_comparing_builds = options.is_release_check and "packages" in options.stages
    if is_comparing_builds and not stages.succeeds("git", "diff", "--quiet", "HEAD"):
        usage_error("the release check compares the binaries with a build of the last commit: commit your changes")
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda *_: sys.exit(130))
    raise_open_files_limit()
    rmtree(WORK / "logs", ignore_errors=True)
    WORK.mkdir(parents=True, exist_ok=True)
    results, deadline = Results(WORK), time.monotonic() + options.minutes * 60
    progress = Progress(WORK / "release-check" / source_version()) if options.is_release_check else None
    if prepare(options, results, deadline):
        use_downloads()
        run_tests(options, results, deadline, progress)
    else:
        results.fail("build", "the build did not succeed, so no test ran")
    if progress:
        results.fail_skips(NO_ADVISORIES)
        minutes = progress.total_secs / 60
        is_complete = set(stages.RELEASE) <= set(options.stages) and not options.only
        scope = "release check" if is_complete else "part of the release check"
        results.summaries.append(f"{scope} of {progress.path.name}: {minutes:.0f} minutes in all its runs")
    elif options.is_full and os.environ.get("CI") == "true":
        results.fail_skips(LONG_ONLY)
    return 0 if results.summarize() else 1


if __name__ == "__main__":
    sys.exit(main())
