"""Runs the fuzz targets under libFuzzer, for `sh tests/run --install long fuzz`.

Usage: python3 tests/fuzz/run.py list          prints the targets
       python3 tests/fuzz/run.py build         builds the fuzzer
       python3 tests/fuzz/run.py TARGET        fuzzes for AURORA_FUZZ_SECONDS (default 60), or until the first finding
       python3 tests/fuzz/run.py TARGET FILE   replays one input

The corpus and the findings of each target are kept in target/fuzz/TARGET.
"""

import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
WORK = ROOT / "target/fuzz"
PACKAGE = ROOT / "tests/fuzz/libfuzzer"
TARGETS = re.findall(r"^    (\w+): .*;$", (ROOT / "tests/fuzz/lib.rs").read_text(), re.M)
LIMITS = ["-rss_limit_mb=1024", "-timeout=20", "-max_len=8192"]


def host() -> str:
    return subprocess.check_output(["rustc", "--print=host-tuple"], text=True).strip()


def build() -> int:
    # Dependencies keep the versions that the product uses.
    shutil.copy(ROOT / "Cargo.lock", PACKAGE)
    # Sanitizers need a nightly compiler, and with cfg(fuzzing) a dependency may skip checks.
    options = ["--dev", "--sanitizer=none", "--no-cfg-fuzzing", f"--target={host()}"]
    path = os.pathsep.join([os.environ["PATH"], str(ROOT / "target/tests/cargo-fuzz/bin")])
    command = ["cargo", "fuzz", "build", *options, f"--fuzz-dir={PACKAGE}", f"--target-dir={WORK / 'build'}"]
    return subprocess.call(command, cwd=ROOT, env={**os.environ, "PATH": path})


def fuzzer(target: str) -> list[str]:
    """Prepares the directory of a target, and returns the command that runs in it."""
    for name in "corpus", "findings":
        (WORK / target / name).mkdir(parents=True, exist_ok=True)
    program = WORK / "build" / host() / "debug/fuzzer"
    return ["env", f"--chdir={WORK / target}", f"AURORA_FUZZ_TARGET={target}", str(program), *LIMITS]


def fuzz(target: str) -> int:
    seconds = os.environ.get("AURORA_FUZZ_SECONDS", "60")
    # libFuzzer would run forever.
    if not seconds.isdecimal() or int(seconds) == 0:
        sys.exit(f"AURORA_FUZZ_SECONDS={seconds} is not a positive whole number")
    findings = WORK / target / "findings"
    options = [f"-max_total_time={seconds}", f"-artifact_prefix={findings}/", "-print_final_stats=1"]
    # Without this, the few large inputs take most of the time.
    options.append("-entropic_scale_per_exec_time=1")
    # Earlier findings run again, so that one that is not fixed keeps failing.
    command = [*fuzzer(target), *options, "corpus", "findings"]
    result = subprocess.run(command, stderr=subprocess.PIPE, text=True, errors="replace")
    print(*(line[:1000] for line in result.stderr.splitlines() if not line.startswith(("#", '"', "\t"))), sep="\n")

    def last(pattern: str) -> str:
        return str(["0", *re.findall(pattern, result.stderr, re.M)][-1])

    executions, edges = last(r"^(?:#|stat::number_of_executed_units: )(\d+)"), last(r" cov: (\d+)")
    memory, count = last(r"(?: rss|peak_rss_mb): +(\d+)"), int(result.returncode != 0)
    print(f"summary: executions {executions}, covered edges {edges}, memory {memory} MiB, findings {count}")
    saved = re.findall(r"Test unit written to (.*)", result.stderr)
    if result.returncode == -signal.SIGSEGV:
        print("segmentation fault, probably a stack overflow")
        saved.append(shutil.copy(WORK / target / "current", findings / "segmentation-fault"))
    for path in saved:
        print(f"to replay the finding: python3 tests/fuzz/run.py {target} {path}")
    return count


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["list"]:
            print(*TARGETS, sep="\n")
        case ["build"]:
            sys.exit(build())
        case [target] if target in TARGETS:
            sys.exit(fuzz(target))
        case [target, file] if target in TARGETS:
            sys.exit(subprocess.call([*fuzzer(target), os.path.abspath(file)]))
        case _:
            sys.exit(__doc__)
