"""Archives the data of a running Gitea. Unlike `gitea dump`, it does not store the secrets of app.ini."""

import sqlite3
import sys
import tarfile
from pathlib import Path

live, archives = map(Path, sys.argv[1:])
# A plain copy of a database in use may be corrupt.
sqlite3.connect(live / "gitea.db", timeout=60).backup(sqlite3.connect("gitea.db"))
with tarfile.open(archives / "partial.tar", "w") as archive:
    archive.add("gitea.db")
    # In reverse order, Git's references precede its objects, so a concurrent push leaves none dangling.
    for path in sorted((live / "data").rglob("*"), reverse=True):
        name = path.relative_to(live)
        if name.parts[1] not in ("indexers", "queues", "tmp"):
            archive.add(path, name, recursive=False)
(archives / "partial.tar").replace(archives / "gitea.tar")
