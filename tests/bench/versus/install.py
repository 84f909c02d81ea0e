"""Installs the peers, unless an earlier run has."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

# The last series of Nomad under an open-source license.
NOMAD = "nomad=1.6.3"
# The last series of Compose that builds images without a plugin that Debian 12 lacks.
COMPOSE = "docker-compose=2.40.1"
SUPERVISOR = "supervisor==4.3.0"


def conda(directory: Path, package: str) -> Path:
    """Returns the program that has the name of its package."""
    name = package.partition("=")[0]
    if not (directory / name).exists():
        if not shutil.which("micromamba"):
            sys.exit(f"{name} is not installed: install micromamba, pass its path, or leave it out of --systems")
        channel = ["--override-channels", "--channel", "conda-forge"]
        create = ["micromamba", "create", "--quiet", "--yes", "--prefix", str(directory / name)]
        subprocess.run([*create, *channel, package], check=True)
    return next(it for it in (directory / name).rglob(name) if it.is_file())


def docker_engine(directory: Path) -> None:
    """Adds an engine to PATH. Debian's packages are only unpacked, because installing them would start it."""
    if shutil.which("dockerd"):
        return
    engine = directory / "docker"
    if not (engine / "usr/sbin/dockerd").exists():
        engine.mkdir(parents=True, exist_ok=True)
        unpack = 'apt-get download runc containerd docker.io && for it in *.deb; do dpkg -x "$it" .; done'
        subprocess.run(["sh", "-ec", unpack], cwd=engine, check=True)
    os.environ["PATH"] = f"{engine}/usr/sbin:{engine}/usr/bin:{os.environ['PATH']}"


def supervisord(directory: Path) -> Path:
    environment = directory / "supervisor"
    program = environment / "bin/supervisord"
    if not program.exists():
        # The distribution's Python, which aurora's client uses too.
        subprocess.run(["/usr/bin/python3", "-m", "venv", str(environment)], check=True)
        subprocess.run([str(environment / "bin/pip"), "install", "--quiet", SUPERVISOR], check=True)
    return program
