"""Remembers what a release check has passed, so that an interrupted one continues."""

import hashlib
import json
import subprocess
import time
from pathlib import Path

from jobs import Job


def source_version() -> str:
    """Identifies the commit together with any uncommitted changes."""
    commit = subprocess.check_output(["git", "rev-parse", "--short=8", "HEAD"], text=True).strip()
    changes = subprocess.check_output(["git", "diff", "--binary", "HEAD"])
    return f"{commit}+{hashlib.sha256(changes).hexdigest()[:8]}" if changes else commit


class Progress:
    """One line for each job that ended, in a file that belongs to one version of the source."""

    def __init__(self, path: Path) -> None:
        self.path = path
        # The number of tests of each job that passed in earlier runs.
        self.passed: dict[str, int] = {}
        self.earlier_secs = 0.0
        self._started = time.monotonic()
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch()
        for line in path.read_text().splitlines():
            try:
                title, count, self.earlier_secs = json.loads(line)
            except ValueError:
                # A power cut can leave half a line.
                continue
            self.passed[title] = count

    @property
    def total_secs(self) -> float:
        return self.earlier_secs + time.monotonic() - self._started

    def record(self, job: Job, passed: int) -> None:
        with self.path.open("a") as file:
            file.write("\n" + json.dumps([job.title, passed, self.total_secs]))
