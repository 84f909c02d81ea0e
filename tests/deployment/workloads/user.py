"""The hosts of a workload, and the commands of its user."""

import json
import sys

import grow
import images
from hosts import shell

from .download import DOWNLOADS

EXAMPLES = "/usr/share/doc/aurora-tools/examples"
INDEX_PORT = 8088


def boot(cluster, name, packages="*.deb"):
    host = cluster.network.add_host(name, is_member=False)
    host.add_disk("/var/lib/aurora")
    host.boot()
    host.run(f"apt install /srv/packages/current/{packages}; useradd --create-home shop")
    return host


def add_agent(cluster, name):
    host = boot(cluster, name)
    grow.join(cluster, host, cluster.hosts[0], role="")
    return host


def install(cluster, example, image_names=(), agent_flags="", privileged_ports=()):
    """Installs the first host, and gives the user a copy of the example, if any."""
    host = boot(cluster, "one")
    cluster.hosts.append(host)
    if image_names:
        registry = images.start_registry(cluster.network, [name.split(":")[0] for name in image_names])
        for name in image_names:
            add_tag(registry, *name.split(":"))
        agent_flags += " " + images.use_mirror(host, registry)
    host.append("/etc/default/thermos", f'EXTRA_THERMOS_OBSERVER_ARGS="{agent_flags}"\n')
    if privileged_ports:
        flag = "-allow_privileged_ports=" + ",".join(f"shop:{port}" for port in privileged_ports)
        host.append("/etc/default/aurora-scheduler", f'EXTRA_SCHEDULER_ARGS="$EXTRA_SCHEDULER_ARGS {flag}"\n')
    host.run("aurora-log initialize --path=/var/lib/aurora/scheduler/db")
    host.run("systemctl restart aurora-scheduler aurora-agent")
    cluster.wait_for_members()
    host.run(f"cp -r {EXAMPLES}/{example} app" if example else "mkdir app", "shop")
    return host


def add_tag(registry, name, tag):
    url, kind = f"http://{registry}/v2/library/{name}/manifests", "application/vnd.oci.image.manifest.v1+json"
    curl = f"curl -fsS --noproxy '*' -H 'Accept: {kind}' -H 'Content-Type: {kind}'"
    shell(f"{curl} {url}/latest | {curl} -T - {url}/{tag}")


def serve_packages(cluster, part):
    """Makes a download the package index of pip, uv and npm. Returns its URL."""
    address = cluster.network.outside
    server = [sys.executable, "-m", "http.server", "-b", address, "-d", DOWNLOADS / part, str(INDEX_PORT)]
    cluster.network.start_server("index", server)
    url = f"http://{address}:{INDEX_PORT}/"
    for host in cluster.hosts:
        host.write("/etc/pip.conf", f"[global]\nno-index = true\nfind-links = {url}\ntrusted-host = {address}\n")
        host.write("/etc/uv/uv.toml", f'[[index]]\nurl = "{url}"\nformat = "flat"\ndefault = true\n')
        host.write("/etc/npmrc", f"registry={url}\nreplace-registry-host=always\naudit=false\nupdate-notifier=false\n")
        host.run(f"curl -fsS -o /dev/null --retry 10 --retry-connrefused {url}")
    return url


def index_log(cluster):
    """The index's requests, which reveal a build whatever the deploy prints."""
    return (cluster.network.work / "logs" / f"{cluster.network.name}-index.server").read_text()


def run(cluster, script):
    return cluster.hosts[0].run(f"cd app; {script}", "shop")


def attempt(cluster, script):
    return cluster.hosts[0].attempt(f"cd app; {script}", "shop")


def deploy(cluster, options=""):
    return run(cluster, f"aurora deploy {options} 2>&1")


def path(cluster, name):
    return cluster.hosts[0].path(f"/home/shop/app/{name}")


def edit(cluster, name, old, new):
    text = path(cluster, name).read_text()
    assert old in text, (name, old)
    path(cluster, name).write_text(text.replace(old, new))


def get(cluster, target="/", port=8000):
    return cluster.hosts[0].run(f"curl -fsS localhost:{port}{target}")


def get_json(cluster, target, port=8000):
    return json.loads(get(cluster, target, port))


def running(cluster, *jobs):
    return {task for job in jobs for task in cluster.tasks(job, "RUNNING")}


def check_not_on_disk(host, *secrets):
    """Searches from outside the host, where its memory file systems are not mounted."""
    patterns = " ".join(f"-e '{secret}'" for secret in secrets)
    found = shell(f"grep -rlsF -D skip {patterns} upper disk || :", cwd=host.root.parent)
    assert not found, found


def doctor_finds_no_problem(cluster):
    run(cluster, "aurora doctor")
