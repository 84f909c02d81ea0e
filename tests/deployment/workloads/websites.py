"""A reader follows the recipes of websites.md, on a host whose edge is running."""

import base64
import contextlib
import json

import domains
from hosts import documented, wait_for

PAGE = "packaging/manual/websites.md"
SITE, WWW, INTRANET = "example.com", "www.example.com", "intranet.example.com"
# Each responds with its name and with what it has learned about the request.
SERVICES = """
seen = '{http.request.uri} {http.request.header.X-Forwarded-For} {http.request.header.X-Forwarded-Proto}'
jobs = [Service(name=name, expose=port, update_config=UpdateConfig(watch_secs=0),
                command=f"caddy respond --listen :$PORT --body '{name} {seen} [{{http.request.header.Authorization}}]'")
        for name, port in [('pages', 8012), ('api', 8013)]]
"""
FILES = {
    **{f"{name}.aurora": documented(PAGE, f"name='{name}'") for name in ("brochure", "www", "gate")},
    "Caddyfile": documented(PAGE, "reverse_proxy"),
    "services.aurora": SERVICES,
}


def deploy(directory):
    """The deploys run concurrently, because each mostly waits for its watch."""
    for name in SITE, WWW, INTRANET:
        domains.point(name, [directory.host.address])
    directory.run("mkdir public; echo Welcome > public/index.html")
    blocks = [documented(PAGE, f"deploy {name}.aurora") for name in ("brochure", "www", "gate")]
    started = [f'({block}) & jobs="$jobs $!"' for block in [*blocks, "aurora deploy services.aurora"]]
    output = directory.run("\n".join(["exec 2>&1; jobs=", *started, "for job in $jobs; do wait $job; done"]))
    assert "WARN" not in output.upper(), output


def get(cluster, name, path, headers=None):
    with contextlib.closing(domains.Connection(cluster, cluster.hosts[0], name)) as connection:
        connection.request("GET", path, headers=headers or {})
        response = connection.getresponse()
        return response.status, response.headers, response.read().decode()


def wait_for_status(cluster, name, status):
    wait_for(f"status {status} from {name}", lambda: get(cluster, name, "/")[0] == status)


def check_static_site(cluster):
    wait_for_status(cluster, SITE, 200)
    assert get(cluster, SITE, "/")[2] == "Welcome\n"


def check_redirect(cluster):
    wait_for_status(cluster, WWW, 307)
    status, headers, _ = get(cluster, WWW, "/a%20b?c=d&e")
    assert (status, headers["Location"]) == (307, "https://example.com/a%20b?c=d&e"), (status, headers)


def check_gate(cluster, directory):
    def basic(login):
        return {"Authorization": "Basic " + base64.b64encode(login.encode()).decode()}

    login = basic(directory.run("cat ~/gate-login"))
    wait_for_status(cluster, INTRANET, 401)
    assert get(cluster, INTRANET, "/")[1]["WWW-Authenticate"] == "Basic"
    for wrong in {}, basic("team:"), {"Authorization": "Basic "}, {"Authorization": "Basic {env.LOGIN}"}:
        for path in "/", "/api", "/api/../x":
            assert get(cluster, INTRANET, path, wrong)[0] == 401, (wrong, path)

    visitor = cluster.network.outside
    private = {"X-Api-Key": "hidden", "Cookie": "a=hidden", "Referer": "https://a.example/?hidden"}
    for path, service in ("/", "pages"), ("/apiary", "pages"), ("/api", "api"), ("/api/orders?token=hidden", "api"):
        body = get(cluster, INTRANET, path, login | private | {"X-Forwarded-For": "192.0.2.1"})[2]
        assert body == f"{service} {path} {visitor} https []", body

    def logged():
        log = directory.run("aurora logs --no-names gate 2>&1")
        assert "hidden" not in log and login["Authorization"] not in log, log
        return [json.loads(line) for line in log.splitlines() if '"/api/orders"' in line]

    [entry] = wait_for("the access log", logged)
    assert entry["status"] == 200 and entry["request"]["headers"]["X-Forwarded-For"] == [visitor], entry
