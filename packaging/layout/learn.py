#!/usr/bin/env python3
"""Writes idle.ld anew: the functions that a scheduler and an agent run from their start until they are idle.

    CARGO_PROFILE_DIST_STRIP=false packaging/build programs
    packaging/layout/learn.py target/dist/aurora
    touch src/bin/aurora.rs    # Cargo does not see that it has to link again

Needs valgrind and nm. Symbols hold hashes that change with every compiler and version, so each function is written
as a pattern of as few of the names in it as tell it from those that were not run.
"""

import fnmatch
import re
import socket
import subprocess
import sys
import tempfile
import textwrap
import time
from collections import defaultdict
from collections.abc import Iterator
from http.client import HTTPConnection
from pathlib import Path

# Under valgrind: until both have started, and what they do every few seconds was done.
SECONDS = 25
# If its names match more of the other functions, a symbol is written out.
FEW = 1
# In a symbol: a hash or a reference, or else the length of a name.
PIECE = re.compile(r"([sB][0-9A-Za-z]*_)|([1-9][0-9]*)_?|.")


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


def check(port: int, path: str) -> None:
    """Asks as a supervisor would."""
    connection = HTTPConnection("127.0.0.1", port, timeout=SECONDS)
    connection.request("GET", path)
    if connection.getresponse().reason != "OK":
        sys.exit(f"learn.py: {path} does not say OK: see the daemons' lines above")
    connection.close()


def trace(program: str, folder: Path) -> list[set[str]]:
    """The symbols that the scheduler runs, and those that the agent runs."""
    subprocess.run([program, "log", "initialize", f"--path={folder}/db"], check=True)
    http, peer, observer = free_port(), free_port(), free_port()
    ports = [f"-http_port={http}", f"-peer_port={peer}"]
    daemons = {
        "scheduler": ["-cluster_name=idle", f"-native_log_file_path={folder}/db", *ports],
        "agent": [f"-scheduler=127.0.0.1:{peer}", f"-observer_port={observer}", f"-work_dir={folder}/work"],
    }
    valgrind = ["valgrind", "--quiet", "--tool=callgrind", "--demangle=no", "--compress-strings=no"]
    common = ["-ip=127.0.0.1", f"-agent_key_file={folder}/agent.key"]
    running = [
        subprocess.Popen([*valgrind, f"--callgrind-out-file={folder / name}", program, name, *common, *flags])
        for name, flags in daemons.items()
    ]
    try:
        time.sleep(SECONDS)
        for port, path in [(http, "/health"), (http, "/leaderhealth"), (observer, "/health")]:
            check(port, path)
    finally:
        for process in running:
            process.terminate()
            process.wait()
    return [set(re.findall(r"(?m)^c?fn=([^'\n]+)", (folder / name).read_text())) for name in daemons]


def functions(program: str) -> list[set[str]]:
    """The symbols of each function: equal ones were merged, and their section has any of the names."""
    by_address = defaultdict(set)
    for line in subprocess.check_output(["nm", "--defined-only", program], text=True).splitlines():
        address, kind, symbol = line.split()
        if kind in "tT":
            by_address[address].add(symbol)
    return list(by_address.values())


def pieces(symbol: str) -> Iterator[str]:
    """The names in a symbol, each behind its length; the letters between them; and * for what may change."""
    at = 0
    while piece := PIECE.match(symbol, at):
        at = piece.end() + int(piece[2] or 0)
        yield "*" if piece[1] else symbol[piece.start() : at]


def names_in(symbol: str) -> list[str]:
    """Without very short ones and numbers, which also occur within hashes."""
    return [piece for piece in pieces(symbol) if re.search("[A-Za-z]{3}", piece)]


def pattern(symbol: str, others: dict[str, set[str]]) -> str:
    """Leaves out names, common ones first, as long as no more of the other symbols match."""
    if not symbol.startswith("_R"):
        return f".text*.{symbol}"

    def glob(names: list[tuple[int, str]]) -> str:
        return "*" + "*".join(name for _, name in names) + "*"

    def matches(names: list[tuple[int, str]]) -> int:
        return len(fnmatch.filter(set.intersection(*(others[name] for _, name in names)), glob(names)))

    kept = list(enumerate(names_in(symbol)))
    if not kept or (least := matches(kept)) > FEW:
        return ".text*." + re.sub(r"\*+", "*", "".join(pieces(symbol)))
    for one in sorted(kept, key=lambda it: -len(others[it[1]])):
        fewer = [it for it in kept if it != one]
        if fewer and matches(fewer) == least:
            kept = fewer
    return ".text." + glob(kept)


def rule(wanted: set[str], unwanted: set[str]) -> str:
    others = defaultdict(set)
    for symbol in unwanted:
        for name in names_in(symbol):
            others[name].add(symbol)
    patterns = " ".join(sorted({pattern(symbol.partition(".")[0], others) for symbol in wanted}))
    return "*(\n" + textwrap.fill(patterns, 120, break_long_words=False) + "\n)\n"


def main(program: str) -> None:
    known = functions(program)
    if not known:
        sys.exit(f"learn.py: {program} has no symbols: build it with CARGO_PROFILE_DIST_STRIP=false")
    with tempfile.TemporaryDirectory() as folder:
        traces = trace(program, Path(folder))
    scheduler, agent = ({name for names in known if names & run for name in names} for run in traces)
    rest = set.union(*known) - agent
    Path(__file__).with_name("idle.ld").write_text(
        "/* Made by learn.py: what an idle agent runs, then the rest of what an idle scheduler runs. */\n"
        "SECTIONS { .text.idle : {\n"
        + rule(agent, rest)
        + rule(scheduler - agent, rest - scheduler)
        + "} } INSERT BEFORE .text;\n"
    )


if __name__ == "__main__":
    match sys.argv:
        case [_, given]:
            main(given)
        case _:
            sys.exit(__doc__)
