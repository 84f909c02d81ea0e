"""Compiles the workspace once for all stages, and finds what was built.

Usage: python3 tests/runner/build.py [--lint]   builds; --lint adds the benchmarks, and compiles with Clippy
       python3 tests/runner/build.py warnings   prints the warnings of the last build, and fails if there are any
       python3 tests/runner/build.py KIND NAME  prints the path of a `test`, `bin`, `example` or `lib` of the last build

Any other selection of packages or targets would change the enabled features, and compile many crates again.
"""

import json
import os
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
MESSAGES = ROOT / "target/tests/build.json"
# The long simulations spend far more time in these crates than it takes to optimize them. Debug assertions stay on.
SIMULATED_CRATES = ["base", "engine", "model", "policy", "storage", "validator"]


@dataclass
class Artifact:
    kind: str
    name: str
    path: str
    # The directory of its package, in which Cargo would run it.
    directory: Path
    is_unit_test: bool


def build(with_lints: bool) -> int:
    # A separate Clippy run would compile every dependency again. The cap leaves its findings to the lint stage.
    lints = {"RUSTC_WORKSPACE_WRAPPER": "clippy-driver", "CLIPPY_ARGS": "--cap-lints=warn"} if with_lints else {}
    targets = ["--all-targets"] if with_lints else ["--bins", "--tests", "--examples"]
    command = ["cargo", "build", "--workspace", "--locked", "--quiet", "--message-format=json", *targets]
    if os.environ.get("AURORA_LONG") == "1":
        command += [f"--config=profile.dev.package.aurora-{name}.opt-level=2" for name in SIMULATED_CRATES]
    MESSAGES.parent.mkdir(parents=True, exist_ok=True)
    with MESSAGES.open("w") as output:
        status = subprocess.call(command, cwd=ROOT, stdout=output, env={**os.environ, **lints})
    print(*diagnostics("error"), sep="", end="")
    return status


def progress() -> str:
    """The last line may be incomplete, so this does not parse the messages."""
    count = MESSAGES.read_bytes().count(b'"reason":"compiler-artifact"') if MESSAGES.exists() else 0
    return f"building: {count} libraries and programs are compiled"


def messages(reason: str) -> list[dict[str, Any]]:
    with MESSAGES.open() as lines:
        return [it for it in map(json.loads, lines) if it["reason"] == reason]


def diagnostics(level: str) -> list[str]:
    found = (it["message"] for it in messages("compiler-message"))
    # A library and its unit tests report the same ones.
    return list(dict.fromkeys(it["rendered"] for it in found if it["level"].startswith(level)))


def artifacts() -> list[Artifact]:
    found = []
    for it in messages("compiler-artifact"):
        kind, name = it["target"]["kind"][0], it["target"]["name"]
        is_unit_test = it["profile"]["test"] and kind in ("lib", "bin")
        if it["package_id"].startswith("path+") and kind != "custom-build":
            directory = Path(it["manifest_path"]).parent
            path = it["executable"] or it["filenames"][0]
            found.append(Artifact("test" if is_unit_test else kind, name, path, directory, is_unit_test))
    return found


def find(kind: str, name: str) -> Artifact:
    [found] = (it for it in artifacts() if (it.kind, it.name) == (kind, name))
    return found


if __name__ == "__main__":
    match sys.argv[1:]:
        case [] | ["--lint"] as options:
            sys.exit(build(bool(options)))
        case ["warnings"]:
            sys.exit("".join(diagnostics("warning")) or 0)
        case [kind, name]:
            print(find(kind, name).path)
        case _:
            sys.exit(__doc__)
