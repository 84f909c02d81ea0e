"""The jobs of each stage."""

import functools
import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import build
from jobs import CORES, Job
from results import LONG_ONLY

WORK = Path("target/tests")
PORTABLE = str(WORK / "portable")
PREVIOUS = WORK / "previous"
PYTHON = [sys.executable, "-B", "-u"]
# Its own network and /run, so that neither fixed ports nor sockets collide.
ISOLATE = [
    *("unshare", "--net", "--mount", "sh", "-c"),
    *('ip link set lo up && mount -t tmpfs -o mode=755 run /run && exec "$@"', "sh"),
]
# 101 is the status of a failed Rust test.
MUST_FAIL = ["sh", "-c", '"$@"; [ $? = 101 ] || { echo "it is listed as different, but did not fail"; exit 1; }', "sh"]
# Their unit tests use neither the network nor the real clock.
PURE_CRATES = {f"aurora_{it}" for it in ("engine", "model", "paxos", "policy", "protocol", "storage", "thrift")}


class Unavailable(Exception):
    """The reason why a stage cannot run on this host."""


def is_long() -> bool:
    return os.environ["AURORA_LONG"] == "1"


def succeeds(*command: str) -> bool:
    return bool(shutil.which(command[0])) and subprocess.run(command, capture_output=True).returncode == 0


@functools.cache
def can_isolate() -> bool:
    return succeeds(*ISOLATE, "true")


def isolated(job: Job, has_fixed_ports: bool = True) -> Job:
    """Gives a job its own network. Without privileges, jobs with fixed ports take turns instead."""
    if can_isolate():
        job.command[:0] = ISOLATE
    else:
        job.is_exclusive = has_fixed_ports
    return job


def require(*programs: str) -> None:
    for program in programs:
        if not shutil.which(program):
            raise Unavailable(f"{program} is not installed")


def require_download(path: Path, what: str) -> None:
    if not path.exists():
        raise Unavailable(f"needs --install to download {what}")


def skipped(stage: str, name: str, reason: str) -> Job:
    return Job(stage, name, ["echo", f"skipped: {name}: {reason}"])


@functools.cache
def programs() -> Job:
    return Job("build", "static executor", ["sh", "tests/runner/programs"])


@functools.cache
def release_programs() -> Job:
    """The optimized binaries, as `packaging/build` packages them."""
    return Job("build", "release programs", ["packaging/build", "programs"])


def packaged_programs() -> tuple[Job, str]:
    """Returns the job that builds the binaries for the packages, and their directory."""
    if is_long():
        return release_programs(), os.path.abspath("target/packages/programs")
    return programs(), os.path.abspath(WORK / "programs")


def client_environment() -> list[str]:
    """That of a user of the packages. The developer's CA bundle and Python would slow down every command."""
    command = ["env", "-u", "REQUESTS_CA_BUNDLE", "-u", "CURL_CA_BUNDLE"]
    if "AURORA_PYTHON" not in os.environ and os.path.exists("/usr/bin/python3"):
        command.append("AURORA_PYTHON=/usr/bin/python3")
    return command


def rust_tests(stage: str, program: build.Artifact) -> Iterator[Job]:
    """Each test is a process, so that it has its own duration and its own place in the queue."""
    os.environ["AURORA_TEST_CLIENT"] = build.find("bin", "aurora-cli").path
    listing = subprocess.check_output([program.path, "--list", "--format=terse"], text=True)
    environment = [] if program.is_unit_test else client_environment()
    prefix = "" if program.name == stage else f"{program.name}::"
    for name in (line.removesuffix(": test") for line in listing.splitlines()):
        command = [*environment, program.path, "--exact", name, "--nocapture", "--quiet"]
        yield Job(stage, prefix + name, command, "libtest", program.directory, timeout_secs=900)


def formatting() -> Iterator[Job]:
    if not succeeds("cargo", "fmt", "--version"):
        raise Unavailable("rustfmt is not installed")
    yield Job("format", "rustfmt", ["cargo", "fmt", "--all", "--check"], is_background=True)


def has_clippy() -> bool:
    return succeeds("clippy-driver", "--version")


def lint() -> Iterator[Job]:
    if has_clippy():
        yield Job("lint", "clippy", [*PYTHON, "tests/runner/build.py", "warnings"])
    else:
        yield skipped("lint", "clippy", "clippy is not installed")
    python = str(WORK / "lint-python/bin/python3")
    if succeeds(python, "-c", "import ruff, mypy"):
        yield Job("lint", "ruff", [python, "-m", "ruff", "check", "--quiet"])
        yield Job("lint", "mypy", [python, "-m", "mypy", "--no-error-summary"], is_background=True)
    else:
        yield skipped("lint", "ruff and mypy", "needs --install to download them")


def unit() -> Iterator[Job]:
    # As in the simulators, the default seed is fixed, so that a failure belongs to the change that caused it.
    os.environ.setdefault(*(("PROPTEST_CASES", "50000") if is_long() else ("PROPTEST_RNG_SEED", "1")))
    for program in build.artifacts():
        if program.is_unit_test and program.name in PURE_CRATES:
            yield from (replace(job, is_background=True) for job in rust_tests("unit", program))
        elif program.is_unit_test:
            for job in rust_tests("unit", program):
                # Another process could take a port that a test has found free. The log's tests even reuse theirs.
                yield isolated(job, has_fixed_ports=program.name == "aurora_replog")


def integration() -> Iterator[Job]:
    for program in build.artifacts():
        if program.kind == "test" and not program.is_unit_test and program.name not in build.STAGE_TESTS:
            for job in rust_tests("integration", program):
                job.is_background = program.name.startswith("sim")
                yield isolated(job, has_fixed_ports=False)


def loader() -> Iterator[Job]:
    os.environ["AURORA_FINISH_JOBFILE"] = build.find("example", "finish-jobfile").path
    yield Job("loader", "job files", [*PYTHON, "-m", "unittest", "discover", "-v", "-s", "tests/loader"], "lines")


def e2e() -> Iterator[Job]:
    # Without the earlier releases, the upgrade tests build them, which needs the network.
    has_releases = Path(os.environ.get("AURORA_RELEASES", "target/releases"), "8173d58").is_dir()
    for job in rust_tests("e2e", build.find("test", "e2e")):
        yield isolated(job) if has_releases else replace(job, is_exclusive=True)


def previous() -> Iterator[Job]:
    """The previous release's own tests of its manual, with the new programs."""
    if not (PREVIOUS / "e2e").exists():
        raise Unavailable("the tests of the previous release were not built")
    lines = Path("tests/runner/previous-differences").read_text().splitlines()
    differing = {it for it in lines if it and not it.startswith(("#", " "))}
    program = replace(build.find("test", "e2e"), path=os.path.abspath(PREVIOUS / "e2e"), directory=PREVIOUS)
    releases = os.path.abspath(os.environ.get("AURORA_RELEASES", "target/releases"))
    for job in rust_tests("previous", program):
        job.name = job.name.removeprefix("e2e::")
        if job.name in differing:
            job.command, job.reports = [*MUST_FAIL, *job.command], "status"
        if job.name.startswith("manual::"):
            job.command[:0] = ["env", f"AURORA_RELEASES={releases}"]
            yield isolated(job)


def mesos() -> Iterator[Job]:
    require_download(Path(os.environ.get("MESOS_BUILD", "target/mesos/build")), "Mesos")
    for job in map(isolated, rust_tests("mesos", build.find("test", "mesos"))):
        job.command[:0] = ["env", f"AURORA_TEST_EXECUTOR={WORK.resolve()}/programs/aurora-executor"]
        job.after = [programs()]
        yield job


def static() -> Iterator[Job]:
    """The statically linked executor, which must run inside any root file system."""
    require("readelf")
    yield Job("static", "executor", ["sh", "tests/agent/static.sh"], after=[programs()])


def mistakes() -> Iterator[Job]:
    """The simulator must find every injected bug. A separate target directory keeps them out of all other builds."""
    variables = ["RUSTFLAGS=--cfg inject_bugs", "CARGO_TARGET_DIR=target/inject-bugs"]
    test = ["cargo", "test", "--quiet", "-p", "aurora-sim", "--test", "sim", "injected_bug", "--", "--nocapture"]
    yield Job("mistakes", "injected bugs", ["env", *variables, *test], "libtest", is_background=True)


@functools.cache
def portable_packages() -> Job:
    options = f"--portable --target x86_64-unknown-linux-gnu --out {PORTABLE}"
    script = f". tests/runner/toolchain.sh && rm -rf {PORTABLE} && packaging/build deb client {options}"
    # In the default directory, it would hold Cargo's lock at a low priority while the release programs wait.
    command = ["env", f"CARGO_TARGET_DIR={PORTABLE}-build", "sh", "-c", script]
    return Job("build", "portable packages", command, is_background=True)


def with_toolchain(job: Job, *downloads: str) -> Job:
    """Skips a job unless the cross compiler and these other downloads exist."""
    if all((WORK / it).exists() for it in ("cross/zig", *downloads)):
        return job
    return skipped(job.stage, job.name, "needs --install to download the cross toolchain and old C libraries")


def can_run_old_linux() -> bool:
    return os.uname().machine == "x86_64" and can_isolate()


def platform_script(name: str, *arguments: str) -> list[str]:
    return ["sh", f"tests/platforms/{name}.sh", *arguments]


def client_platforms() -> Iterator[Job]:
    client = build.find("bin", "aurora-cli").path
    archive = platform_script("client_archive", os.path.dirname(client))
    yield Job("platforms", "client archive", archive, "lines", is_background=True)
    check = Job("platforms", "macOS type check", platform_script("check_macos"), is_background=True)
    yield with_toolchain(check)
    link = platform_script("link_macos", "--help-from", client)
    yield with_toolchain(Job("platforms", "macOS archives", link, expected_secs=2000, is_background=True))


def platforms() -> Iterator[Job]:
    """Older Linux, and in the long mode the client's archives and macOS."""
    if is_long():
        yield from client_platforms()
    if not can_run_old_linux():
        yield skipped("platforms", "older Linux", "needs root on x86-64")
        return
    for kernel, glibc in ("3.10", "2.17"), ("4.18", "2.28"):
        scenario = platform_script("process_job", str(WORK / "programs"), "--old-kernel")
        command = [*PYTHON, "tests/platforms/old_kernel.py", kernel, *scenario]
        yield isolated(Job("platforms", f"system calls of Linux {kernel}", command, "lines", after=[programs()]))
        if is_long():
            command = platform_script("old_glibc", PORTABLE, glibc, kernel)
            job = isolated(Job("platforms", f"glibc {glibc}", command, "lines", after=[portable_packages()]))
            yield with_toolchain(job, f"glibc-{glibc}", "python-3.6")


def vm() -> Iterator[Job]:
    """The agent's tests in a virtual machine that has only cgroup v2, and the packages on other releases of Debian."""
    require_download(WORK / "vm/kernel", "a kernel")
    yield Job("vm", "cgroup v2", ["sh", "tests/vm/run"], "libtest")
    if is_long() and can_run_old_linux():
        job = Job("vm", "Debian 11", ["sh", "tests/vm/debian11", PORTABLE], "lines", after=[portable_packages()])
        yield with_toolchain(job)
        command = ["sh", "tests/vm/debian13", str(WORK / "deployment/packages/srv/packages/current")]
        yield Job("vm", "Debian 13", command, "lines", after=[host_packages()])
    elif is_long():
        yield skipped("vm", "Debian 11 and 13", "needs root on x86-64")


def web() -> Iterator[Job]:
    """The web UI in Chromium."""
    modules = WORK.resolve() / "web/node_modules"
    require_download(modules / "html-validate", "npm packages")
    require("node", "chromium", "openssl", "nginx")
    variables = [f"AURORA_NODE_MODULES={modules}", f"AURORA_WEB_CLUSTER={build.find('example', 'web-cluster').path}"]
    command = ["env", *variables, "node", "tests/web/stories.mjs"]
    # Chromium needs a whole processor, so it slows down more than other tests on a busy host.
    yield isolated(Job("web", "stories", command, "lines", timeout_secs=3000))


@functools.cache
def host_packages() -> Job:
    builder, directory = packaged_programs()
    command = ["sh", "tests/deployment/prepare", "packages", directory]
    return Job("build", "deployment packages", command, after=[builder, programs()])


def scenarios(stage: str) -> Iterator[Job]:
    if os.geteuid() != 0:
        raise Unavailable("not root")
    require_download(WORK / "deployment/image.contents", "a Debian image")
    require("dh", "ip", "openssl", "pgrep")
    if not succeeds("unshare", "--mount", "--pid", "--net", "--fork", "findmnt", "-t", "cgroup2"):
        raise Unavailable("needs namespaces and a cgroup2 file system")
    for name in subprocess.check_output([*PYTHON, "tests/deployment/main.py", stage], text=True).split():
        command = ["sh", "tests/deployment/run", name]
        # Scenarios begin with long waits, so the spare time would admit more than can later run without starving.
        yield Job(stage, name, command, "lines", after=[host_packages()], stage_slots=2 * CORES)


def deployment() -> Iterator[Job]:
    """A real application on booted Debian hosts, installed from the packages."""
    return scenarios("deployment")


def workloads() -> Iterator[Job]:
    """Third-party software on such hosts: the guides and builds, and in the long mode all others."""
    return scenarios("workloads")


def packages() -> Iterator[Job]:
    builder, _ = packaged_programs()
    script = ["sh", "tests/packages/run.sh"]
    built = Job("packages", "build", [*script, "build"], "lines", after=[builder])
    for part in "inspect", "deb", "systemd":
        yield Job("packages", part, [*script, part], "lines", is_background=part == "inspect", after=[built])
    if not is_long():
        yield skipped("packages", "RPM and arm64 packages", LONG_ONLY)
        return
    yield Job("packages", "rpm", [*script, "rpm"], "lines", after=[built])
    # One job for each release build, so that a continued release check repeats none that has passed.
    yield Job("packages", "srpm", [*script, "srpm"], "lines", expected_secs=2000, is_background=True, after=[builder])
    arm64 = ["sh", "tests/packages/arm64.sh"]
    cross_built = Job("packages", "arm64 build", [*arm64, "build"], "lines", is_background=True)
    yield Job("packages", "arm64", [*arm64, "run"], "lines", after=[cross_built])


def quickstart() -> Iterator[Job]:
    command = ["cargo", "run", "--quiet", "--profile", "unoptimized", "--", "quickstart", "--once"]
    yield Job("quickstart", "first command of the README", command, is_exclusive=True)


def fuzz() -> Iterator[Job]:
    """The parsers that read from the network before authentication, under libFuzzer."""
    if not shutil.which("cargo-fuzz"):
        require_download(WORK / "cargo-fuzz/bin/cargo-fuzz", "cargo-fuzz")
    require("c++")
    script = [*PYTHON, "tests/fuzz/run.py"]
    fuzzer = Job("build", "fuzzer", [*script, "build"])
    for name in subprocess.check_output([*script, "list"], text=True).split():
        yield Job("fuzz", name, [*script, name], after=[fuzzer], stage_slots=max(CORES // 2, 1))


def audit() -> Iterator[Job]:
    """Known vulnerabilities of the dependencies."""
    require("cargo-deny")
    yield Job("audit", "advisories", ["sh", "tests/runner/audit"])


def runner() -> Iterator[Job]:
    yield Job("runner", "suite", [*PYTHON, "-m", "unittest", "discover", "-v", "-s", "tests/runner"], "lines")


Stage = Callable[[], Iterator[Job]]
QUICK: dict[str, Stage] = {"format": formatting} | {it.__name__: it for it in (unit, integration, loader, runner)}
FULL = QUICK | {
    it.__name__: it for it in (lint, e2e, web, mesos, static, deployment, workloads, packages, platforms, vm)
}
LONG = FULL | {"mistakes": mistakes, "quickstart": quickstart, "fuzz": fuzz}
RELEASE = LONG | {"previous": previous, "audit": audit}
WITHOUT_BUILD = {"tools", "format", "runner", "audit", "mistakes", "quickstart", "fuzz"}
