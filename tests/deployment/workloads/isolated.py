"""Mosquitto, which drops root in its image, and Prometheus, which reaches the task ports of other hosts."""

import base64
import hashlib
import shutil

from hosts import wait_for

from . import user

BROKER = """
jobs = [Service(name='broker', image='mosquitto:2', expose=1883,
                files=[Secret('passwords', file='/etc/mosquitto/passwords')])]
"""
MONITORING = """
jobs = [Service(name='target', instances='per-host', expose=8000, announce=Announcer(),
                command='echo value 1 > metrics; exec python3 -m http.server $PORT'),
        Service(name='prometheus', files='prometheus.yml', expose=Expose('http', 9090, check='/-/ready'),
                command='prometheus --config.file=prometheus.yml --web.listen-address=:$PORT --storage.tsdb.path=db')]
"""
SCRAPE = "scrape_configs: [{job_name: tasks, scrape_interval: 1s, http_sd_configs: [{url: 'http://one:8081/http_sd'}]}]"


def mosquitto_reads_its_secret_file(cluster):
    user.install(cluster, None, ["mosquitto:2"])
    user.path(cluster, "broker.aurora").write_text(BROKER)
    salt = b"twelve bytes"
    hashed = "$".join(base64.b64encode(it).decode() for it in (salt, hashlib.sha512(b"right" + salt).digest()))
    user.run(cluster, f"echo 'sensor:$6${hashed}' | aurora secret set passwords; aurora deploy")
    publish = "aurora exec broker -- mosquitto_pub -t topic -m text -u sensor -P"
    user.run(cluster, f"{publish} right")
    assert "not authorised" in user.attempt(cluster, f"{publish} wrong").stderr


def prometheus_scrapes_every_host(cluster):
    # Only the first agent has this as a flag, and doctor warns about hosts that disagree.
    cluster.hosts[0].run(f"aurora setting set insecure_registries {cluster.network.outside}:5000")
    for name in "two", "three":
        user.add_agent(cluster, name)
    for host in cluster.hosts:
        shutil.copy(shutil.which("prometheus"), host.path("/usr/local/bin"))
    user.path(cluster, "monitoring.aurora").write_text(MONITORING)
    user.path(cluster, "prometheus.yml").write_text(SCRAPE)
    user.deploy(cluster, "monitoring.aurora")

    def states():
        return [it["health"] for it in user.get_json(cluster, "/api/v1/targets", 9090)["data"]["activeTargets"]]

    wait_for("all targets", lambda: states() == ["up"] * 3)


STEPS = [mosquitto_reads_its_secret_file, prometheus_scrapes_every_host]
