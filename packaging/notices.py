"""Prints the license notices of everything that is linked into the binaries.

Usage, from the top of the source tree: python3 packaging/notices.py [--client] [TARGET]

It fails if a crate needs a license that the packages do not declare.
"""

from __future__ import annotations

import json
import re
import subprocess
import sys
import textwrap
from collections import defaultdict
from pathlib import Path
from typing import Any

SPEC = Path("packaging/rpm/aurora.spec")
LICENSE_FILE = re.compile(r"(un)?licen[cs]e|copying|copyright|notice", re.IGNORECASE)
INTRODUCTION = """\
Third-party notices
===================

aurora is licensed under Apache-2.0. Its binaries contain the components below, which keep their own licenses.

Rust standard library
    MIT OR Apache-2.0; Unicode-3.0 for its character tables. Copyright The Rust Project Contributors.
    Source: https://github.com/rust-lang/rust

Runtime libraries of Zig and LLVM, in binaries that Zig linked
    MIT, Copyright (c) Zig contributors; Apache-2.0 WITH LLVM-exception. Source: https://ziglang.org/

{executor}The crates below are unmodified. The source of each is at https://crates.io/crates/NAME/VERSION.
"""
EXECUTOR = """\
GNU C Library {glibc}, linked statically into aurora-executor
    LGPL-2.1-or-later, whose text is at the end of this file. Copyright Free Software Foundation, Inc., and others.
    Source: https://www.gnu.org/software/libc/, and the glibc source package of the distribution that built this
    package. You may modify the library and relink aurora-executor: `packaging/build programs` in aurora's
    source does that.

GCC runtime library, linked statically into aurora-executor
    GPL-3.0-or-later WITH GCC-exception-3.1. Copyright Free Software Foundation, Inc. Source: https://gcc.gnu.org/

"""


def output(*command: str) -> str:
    return subprocess.check_output(command, text=True)


def linked_crates(package: str, target: str) -> list[dict[str, Any]]:
    options = ["--locked", "--quiet"]
    # Unlike the metadata, the tree omits the features and crates of tests and macros.
    edges = [f"--package={package}", "--edges=normal,no-proc-macro", "--prefix=none", f"--target={target}"]
    linked = {tuple(line.split()[:2]) for line in output("cargo", "tree", *options, *edges).splitlines()}
    metadata = output("cargo", "metadata", *options, "--format-version=1", f"--filter-platform={target}")
    crates = [it for it in json.loads(metadata)["packages"] if it["source"]]
    crates = [it for it in crates if (it["name"], "v" + it["version"]) in linked]
    return sorted(crates, key=lambda it: (it["name"], it["version"]))


def is_declared(expression: str, declared: set[str]) -> bool:
    """Whether the declared licenses satisfy an SPDX expression. Older crates write OR as a slash."""
    while group := re.search(r"\(([^()]*)\)", expression):
        expression = expression.replace(group[0], "Apache-2.0" if is_declared(group[1], declared) else "undeclared")
    choices = re.split(" OR |/", expression)
    return any(all(it.strip().rstrip("+") in declared for it in choice.split(" AND ")) for choice in choices)


def license_texts(crate: dict[str, Any]) -> list[str]:
    root = Path(crate["manifest_path"]).parent
    files = sorted(it for it in root.rglob("*") if it.is_file() and LICENSE_FILE.match(it.name))
    texts = [it.read_text("utf-8", "replace") for it in files if it.suffix != ".rs"]
    if texts:
        return texts
    if is_declared(crate["license"], {"Apache-2.0"}):
        return [Path("LICENSE").read_text("utf-8")]
    if is_declared(crate["license"], {"0BSD"}):
        # It requires no notice.
        return []
    if is_declared(crate["license"], {"MIT"}):
        authors = ", ".join(crate["authors"]) or f"the authors of {crate['name']}"
        return [f"Copyright (c) {authors}. Licensed under the MIT license, whose text is elsewhere in this file."]
    sys.exit(f"{crate['name']} has no license file; add its notice to {sys.argv[0]}")


def system_text(*paths: str) -> str:
    """Reads the first path that exists; distributions install the same license under different names."""
    for path in map(Path, paths):
        if path.exists():
            return path.read_text("utf-8")
    sys.exit(f"none of these license files exists: {', '.join(paths)}; install your distribution's copy")


def section(title: str, text: str) -> str:
    rule = "-" * 100
    return "\n".join(["", rule, textwrap.fill(title, 100, break_on_hyphens=False), rule, "", text.strip("\n"), ""])


def main() -> None:
    is_client = "--client" in sys.argv
    targets = [it for it in sys.argv[1:] if it != "--client"]
    target = targets[0] if targets else output("rustc", "-vV").split("host: ")[1].split()[0]
    declared = set(re.findall(r"^%global linked_licenses (.*)", SPEC.read_text("utf-8"), re.M)[0].split(" AND "))
    executor = "" if is_client else EXECUTOR.format(glibc=output("getconf", "GNU_LIBC_VERSION").split()[-1])
    parts = [INTRODUCTION.format(executor=executor), "\n"]
    # Compare words, because copies of a license differ in whitespace.
    texts: dict[str, str] = {}
    users: dict[str, list[str]] = defaultdict(list)
    for crate in linked_crates("aurora-client" if is_client else "aurora", target):
        name = f"{crate['name']} {crate['version']}"
        if not is_declared(crate["license"] or "", declared):
            sys.exit(f"{name} needs {crate['license']}: declare it in {SPEC} and debian/copyright, or avoid the crate")
        parts.append(f"{name}: {crate['license']}\n")
        for text in license_texts(crate):
            words = " ".join(text.split())
            texts.setdefault(words, text)
            if name not in users[words]:
                users[words].append(name)
    parts += [section(", ".join(users[words]), text) for words, text in texts.items()]
    if not is_client:
        lgpl = system_text(
            "/usr/share/common-licenses/LGPL-2.1",
            "/usr/share/licenses/glibc/COPYING.LIB",
            "/usr/share/licenses/glibc/COPYING.LESSERv2",
            "/usr/share/licenses/spdx/LGPL-2.1-or-later.txt",
        )
        parts.append(section("GNU C Library", lgpl))
    sys.stdout.buffer.write("".join(parts).encode())


if __name__ == "__main__":
    main()
