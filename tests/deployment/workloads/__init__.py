"""Third-party software, which an ordinary user deploys from the installed examples or with `aurora init`."""

import os
import shutil
from collections.abc import Sequence
from typing import NamedTuple

import images
import recovery

from . import builds, databases, django, download, every_host, gitea, guides, isolated, one_host, user, wagtail


class Workload(NamedTuple):
    steps: list
    # The parts of download.py that its hosts' disks include, and those that it serves to them.
    layers: Sequence[str] = ()
    packages: Sequence[str] = ()
    has_images: bool = False


WORKLOADS = {
    "guides": Workload(guides.STEPS, ["installers"], ["libraries"], has_images=True),
    "django": Workload(django.STEPS, ["venv"], ["django"], has_images=True),
    "builds": Workload(builds.STEPS, ["installers"], ["libraries"]),
    "dumps": Workload(databases.STEPS, ["databases", "conda-databases"], has_images=True),
    "express": Workload(builds.WORKSPACES, ["servers"], ["workspaces"]),
    "nextjs": Workload(builds.NEXTJS, ["servers"], ["nextjs"]),
    "wagtail": Workload(wagtail.STEPS, ["venv"], ["wagtail"], has_images=True),
    "node-red": Workload(one_host.NODE_RED, ["servers"], ["node-red"]),
    "tomcat": Workload(one_host.TOMCAT, ["servers"]),
    "registry": Workload(one_host.REGISTRY, ["servers"]),
    "nginx": Workload(one_host.NGINX, has_images=True),
    "gitea": Workload(gitea.STEPS, ["gitea", "servers"]),
    "mqtt": Workload(isolated.STEPS, has_images=True),
    "etcd3": Workload(every_host.ETCD),
    "exporter": Workload(every_host.EXPORTER, ["servers"]),
    "dnsmasq": Workload(every_host.DNSMASQ, ["servers"]),
    "caddy": Workload(every_host.CADDY),
}
SCENARIOS = {name: [*it.steps, user.doctor_finds_no_problem] for name, it in WORKLOADS.items()}
SCENARIOS["guides"].append(guides.aurora_is_uninstalled)


def layers(name):
    return [f"downloads/{part}" for part in WORKLOADS[name].layers] if name in WORKLOADS else []


def missing_requirement(name):
    workload = WORKLOADS[name]
    if name not in ("guides", "builds") and os.environ.get("AURORA_LONG") != "1":
        return "long mode only"
    if workload.has_images and not images.is_available():
        return "no docker-registry, or no images in $AURORA_TEST_IMAGES"
    if name == "guides" and not (recovery.is_available() and shutil.which("pebble")):
        return "no pebble, no restic, or no SeaweedFS from conda-forge"
    missing = [part for part in (*workload.layers, *workload.packages) if not download.is_current(part)]
    if {"gitea", "valkey"} & set(missing) and not shutil.which("micromamba"):
        return "micromamba is not installed; it downloads Gitea and Valkey from conda-forge"
    return f"needs --install to download {', '.join(missing)}" if missing else None
