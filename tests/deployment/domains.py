"""Domains behind Debian's Caddy. Pebble is the ACME server, and validates through DNS that lists all hosts."""

import base64
import contextlib
import http.client
import json
import socket
import ssl
import time
from concurrent.futures import ThreadPoolExecutor

import grow
import images
import switch
import tutorial
from cluster import request
from hosts import documented, shell, wait_for, wait_for_switch
from load import Client, running
from setup import CERTIFY

PAGE = "packaging/manual/domains.md"
SHOP, BLOG, OTHER = "shop.example.com", "blog.example.com", "other.example.org"
APP = """
import os, time
def app(environ, start_response):
    environ['wsgi.input'].read()
    if environ['PATH_INFO'] == '/crash':
        os.killpg(0, 9)
    if environ['PATH_INFO'] == '/slow':
        time.sleep(8)
    seen = [environ.get(it, '-') for it in ('wsgi.url_scheme', 'HTTP_HOST', 'HTTP_X_FORWARDED_FOR', 'HTTP_X_REAL_IP')]
    status = '200 OK'
    start_response(status, [])
    return [' '.join(['first', *seen]).encode()]
"""
BLOG_JOB = f"""
jobs = [Service(name='blog', files='config.ru', command='puma -b tcp://127.0.0.1:$PORT', expose=8001, domain='{BLOG}',
                constraints={{'host': 'one'}}, update_config=UpdateConfig(watch_secs=1))]
"""
ECHO, MOVED = "echo.example.com", "moved.example.com"
# Responds with the head of the request, which no server has interpreted.
ECHO_JOB = f"""
program = '''
import http.server, os
class Echo(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(self.headers.as_bytes())
http.server.HTTPServer(('127.0.0.1', int(os.environ['PORT'])), Echo).serve_forever()
'''
jobs = [Service(name='echo', command='python3 -c "$PROGRAM"', env={{'PROGRAM': program}}, expose=8005,
                domain='{ECHO}', update_config=UpdateConfig(watch_secs=1))]
"""
# The user `pull` with the password `secret`.
HTPASSWD = "pull:$2y$05$abcdefghijklmnopqrstuuOQiyCxlgf/oeuTqixKmWdcYUh4Hjl0a\n"


class Connection(http.client.HTTPConnection):
    """HTTPS to one host under a name, whose certificate must be trusted."""

    default_port = 443

    def __init__(self, cluster, host, name):
        super().__init__(name, timeout=90)
        self.address, self.trust = host.address, cluster.trust

    def connect(self):
        stream = socket.create_connection((self.address, self.port), self.timeout)
        self.sock = self.trust.wrap_socket(stream, server_hostname=self.host)


def fetch(cluster, host, name, path="/", method="GET", headers=None):
    with contextlib.closing(Connection(cluster, host, name)) as connection:
        connection.request(method, path, headers=headers or {"X-Forwarded-For": "192.0.2.1", "X-Real-IP": "192.0.2.1"})
        response = connection.getresponse()
        return response.status, response.read().decode()


def serial_number(cluster, host, name):
    with contextlib.closing(Connection(cluster, host, name)) as connection:
        connection.connect()
        return connection.sock.getpeercert()["serialNumber"]


def load(cluster, hosts, name):
    clients = [Client(host, keep_alive, None) for host in hosts for keep_alive in (False, True)]
    for client in clients:
        client.connection = Connection(cluster, client.host, name)
    return running(clients)


@contextlib.contextmanager
def websocket(cluster, host):
    """It must stay open while the block runs."""
    connection = Connection(cluster, host, BLOG)
    connection.request("GET", "/", headers={"Connection": "Upgrade", "Upgrade": "websocket"})
    stream = connection.sock.makefile("rwb", buffering=0)
    assert b" 101 " in stream.readline()
    while stream.readline().strip():
        pass
    yield
    assert switch.version_behind(stream) == "first"
    stream.close()
    connection.close()


def point(name, addresses):
    body = json.dumps({"host": name, "addresses": addresses})
    wait_for("DNS", lambda: request("127.0.0.1", 8055, "/add-a", body)[0] == 200)


def use_pebble(cluster):
    network = cluster.network
    address, base = network.outside, network.directory / "pebble"
    shell(f"{CERTIFY} -subj /CN=pebble -addext subjectAltName=IP:{address} -keyout '{base}.key' -out '{base}.pem'")
    config = {"listenAddress": f"{address}:14000", "managementListenAddress": f"{address}:15000", "httpPort": 80}
    config |= {"certificate": f"{base}.pem", "privateKey": f"{base}.key", "tlsPort": 443}
    base.write_text(json.dumps({"pebble": config}))
    unused = ["-http01=", "-https01=", "-tlsalpn01=", "-defaultIPv4=", "-defaultIPv6="]
    network.start_server("dns", ["pebble-challtestsrv", *unused])
    command = ["env", "PEBBLE_VA_NOSLEEP=1", "PEBBLE_WFE_NONCEREJECT=0", "pebble", "-dnsserver=127.0.0.1:8053"]
    network.start_server("pebble", [*command, f"-config={base}"])
    tls = ssl.create_default_context(cafile=f"{base}.pem")
    root = wait_for("Pebble", lambda: request(address, 15000, "/roots/0", tls=tls)[1])
    cluster.trust = ssl.create_default_context(cadata=root)
    point(SHOP, [host.address for host in reversed(cluster.hosts)])
    point(BLOG, [host.address for host in cluster.hosts])
    host = cluster.follower()
    host.write("/root/ca.pem", base.with_suffix(".pem").read_text())
    host.run(f"aurora setting set acme_server https://{address}:14000/dir; aurora setting set acme_ca_file ca.pem")


def tutorial_adds_https(cluster):
    [host] = cluster.hosts
    use_pebble(cluster)
    page = "packaging/manual/tutorial.md"
    host.run(documented(page, "edge enable"))
    tutorial.check_shown("https://", tutorial.shop(cluster, documented(page, "domain=")))
    assert fetch(cluster, host, SHOP, "/up") == (200, "ok\n")


def new_host(cluster, name):
    host = cluster.network.add_host(name, is_member=False)
    host.add_disk("/var/lib/aurora")
    host.boot()
    host.run("apt install /srv/packages/current/*.deb; useradd --create-home shop; useradd --create-home blog")
    return host


def three_hosts_join(cluster):
    one, *others = (new_host(cluster, name) for name in ("one", "two", "three"))
    one.run("aurora-log initialize --path=/var/lib/aurora/scheduler/db; systemctl restart aurora-scheduler")
    cluster.hosts.append(one)
    cluster.wait_for_members()
    for host in others:
        grow.join(cluster, host, one)
    grow.wait_for_three_voters(cluster)
    use_pebble(cluster)
    cluster.desk = others[0]


def write(cluster, user, name, text):
    cluster.desk.write(f"/home/{user}/app/{name}", text)
    cluster.desk.run(f"chown -R {user}: /home/{user}/app")


def deploy(cluster, user, edit=":"):
    return cluster.desk.run(f"cd app; {edit}; aurora deploy 2>&1", user)


def doctor(cluster):
    return cluster.desk.attempt("aurora doctor").stdout


def plan_names_the_missing_edge(cluster):
    write(cluster, "blog", "config.ru", switch.PUMA["config.ru"])
    write(cluster, "blog", "blog.aurora", BLOG_JOB)
    assert "sudo aurora edge enable" in deploy(cluster, "blog")
    wait_for("the problem", lambda: "sudo aurora edge enable" in doctor(cluster))
    result = cluster.desk.attempt("aurora edge enable", "blog")
    assert result.returncode != 0 and "not permitted" in result.stderr, result
    result = cluster.desk.attempt("aurora edge enable --except=tree")
    assert result.returncode != 0 and "three" in result.stderr, result


def every_host_serves_the_domain(cluster):
    assert BLOG in cluster.desk.run(documented(PAGE, "edge enable"))
    for host in cluster.hosts:
        # Before any client has asked for it.
        wait_for("the certificate", lambda host=host: host.run(f"find /var/lib/aurora/agent/edge -name {BLOG}.crt"))
        assert fetch(cluster, host, BLOG) == fetch(cluster, host, BLOG.title()) == (200, "first")
        assert request(host.address, 80, "/")[0] == 308
        ports = shell(f"ip netns exec {host.id} ss -Hltunp | awk '/caddy/ {{print $5}}'")
        assert {it.split(":")[-1] for it in ports.split()} == {"80", "443"}, ports
        assert host.attempt("ls /var/lib/aurora/agent/edge/config", "shop").returncode != 0
    wait_for("the problem to clear", lambda: "[domain" not in doctor(cluster))
    change = f"aurora setting set acme_server https://{cluster.network.outside}:14000/dir"
    cluster.desk.run(change)
    assert "would lose its certificates" in cluster.desk.attempt(f"{change}ectory").stderr


def check_shop(cluster, hosts, version):
    client = cluster.network.outside
    for host in hosts:
        replies = {fetch(cluster, host, SHOP, method="POST") for _ in range(4)}
        assert replies == {(200, f"{version} https {SHOP} {client} {client}")}, replies


def second_domain_interrupts_nothing(cluster):
    write(cluster, "shop", "app.py", APP)
    job = documented(PAGE, "domain=").replace("instances=3,", "instances=3, constraints={'host': 'limit:2'},")
    # The power cut relies on slow requests that occupy their instances, so that the host stays down for a while.
    job = job.replace("--workers 2 ", "")
    write(cluster, "shop", "shop.aurora", job.replace("wiki.example.com", SHOP))
    with load(cluster, cluster.hosts, BLOG), websocket(cluster, cluster.hosts[1]):
        output = deploy(cluster, "shop")
        assert f"https://{SHOP}" in output and "edge enable" not in output, output
        check_shop(cluster, cluster.hosts, "first")


def visitor_cannot_forge_headers(cluster):
    point(ECHO, [host.address for host in cluster.hosts])
    cluster.desk.write("/srv/echo.aurora", ECHO_JOB)
    cluster.desk.run("aurora deploy /srv/echo.aurora", "blog")
    forged = ["X_Forwarded_For", "x-forwarded_HOST", "X.Real.IP", "X~Forwarded~Proto", "X*Real*IP", "X-Forwarded-Ssl"]
    forged += ["SCRIPT_NAME", "Remote_User", "Content_Length", "Forwarded", "Proxy", "Client-IP", "X-Script-Name"]
    forged += ["True-Client-IP", "true_client_ip"]
    kept = ["Api_key", "X_api_token", "X-Amz-Meta-A.b", "X-Forwarded-User"]
    headers = dict.fromkeys(forged + kept, "chosen")
    status, text = wait_for("the name", lambda: fetch(cluster, cluster.desk, ECHO, headers=headers))
    arrived = [line.split(":")[0] for line in text.splitlines() if "chosen" in line]
    assert (status, sorted(arrived)) == (200, sorted(kept)), text
    for path in ("/.logs/main/0/stdout", "/static/%2Elogs%2fmain/0/stdout", "/a/..//.logs/./main/0/stdout"):
        assert fetch(cluster, cluster.desk, ECHO, path) == (404, ""), path
    assert fetch(cluster, cluster.desk, ECHO, "/app.logs/today")[0] == 200
    cluster.desk.run("aurora remove --yes echo", "blog")


def refused_name_is_a_problem_until_a_request_succeeds(cluster):
    def is_reported():
        return "with status 400" in cluster.desk.attempt("aurora status echo", "blog").stdout

    refusing = ECHO_JOB.replace("(200)", "(400 if self.path == '/' else 200)")
    cluster.desk.write("/srv/echo.aurora", refusing.replace("watch_secs=1", "watch_secs=1, watch_traffic=False"))
    assert "gets status 400" in cluster.desk.run("aurora deploy /srv/echo.aurora 2>&1", "blog")
    wait_for("the problem", is_reported)
    wait_for("the name", lambda: fetch(cluster, cluster.desk, ECHO, "/socket")[0] == 200)
    wait_for("the end of the problem", lambda: not is_reported())
    cluster.desk.run("aurora remove --yes echo", "blog")


def domain_moves_to_another_job_and_back_under_load(cluster):
    def release(jobs):
        base = "Service(command='echo $TEXT > index.html; exec python3 -m http.server $PORT', disposable='index.html',"
        base += " update_config=UpdateConfig(watch_secs=2))"
        cluster.desk.write("/home/shop/move.aurora", f"site = {base}\njobs = [{jobs}]")
        cluster.desk.run("aurora deploy move.aurora", "shop")

    def wait_for_text(text):
        for host in cluster.hosts:
            wait_for(text, lambda host=host: text in str(fetch(cluster, host, MOVED)))

    old = "site(name='old', expose=8012, instances=2, env={'TEXT': 'former'})"
    point(MOVED, [host.address for host in cluster.hosts])
    release(f"{old}(domain='{MOVED}')")
    wait_for_text("former")
    with load(cluster, cluster.hosts, MOVED):
        release(f"{old}, site(name='new', expose=8011, env={{'TEXT': 'latter'}}, domain='{MOVED}')")
        wait_for_text("latter")
        cluster.desk.run("aurora revert move.aurora", "shop")
        wait_for_text("former")
    cluster.desk.run("aurora job remove old; aurora job remove new", "shop")


def request_crashes_only_one_instance(cluster):
    before = set(cluster.tasks("wiki", "RUNNING"))
    assert fetch(cluster, cluster.desk, SHOP, "/crash?token=hush", headers={"X-Api-Key": "hush"})[0] == 502
    command = "aurora logs aurora-edge/prod/https"
    log = wait_for("the entry", lambda: '"status":502' in (it := cluster.desk.run(command)) and it)
    assert SHOP in log and "hush" not in log and "/crash" not in log, log
    after = wait_for("the replacement", lambda: len(it := set(cluster.tasks("wiki", "RUNNING"))) == 3 and it - before)
    assert len(after) == 1 and len(cluster.tasks("wiki", "FAILED")) == 1


def role_cannot_take_the_name_of_another(cluster):
    def rejection(name):
        script = f"cd app; sed 's/{SHOP}/{name}/' shop.aurora > ../taken.aurora; aurora deploy ../taken.aurora"
        result = cluster.desk.attempt(script, "shop")
        assert result.returncode != 0, result
        return result.stderr

    assert f"Domain {BLOG} is already used by job blog/prod/blog" in rejection(BLOG.upper() + ".")
    assert "wildcard" in rejection("*.example.com")
    cluster.desk.run("aurora stop blog", "blog")
    assert "keeps its domains against other roles" in rejection(BLOG)
    host = cluster.hosts[2]
    wait_for("the route to end", lambda: fetch(cluster, host, BLOG)[0] == 503)
    wait_for("the port to close", lambda: not host.run("ss -Hltn sport = 8001"))
    program = "python3 -m http.server --bind 127.0.0.1 8001"
    host.run("systemctl stop aurora-agent")
    assert "Address already in use" in host.attempt(f"timeout 20 {program}", "shop").stderr
    host.run("systemctl start aurora-agent")
    # A program that takes the port after its release must not become public under the name.
    cluster.desk.run("aurora remove --yes blog", "blog")
    wait_for("the release", lambda: host.run(f"timeout 1 {program} || test $? = 124") is not None)
    host.run(f"systemd-run --unit=private {program}")
    wait_for("the program", lambda: host.run("curl -fsS localhost:8001"))
    deploy(cluster, "blog")
    assert fetch(cluster, host, BLOG)[0] == 503
    host.run("systemctl stop private")
    cluster.desk.run("aurora stop blog; aurora start blog", "blog")
    wait_for("the port", lambda: fetch(cluster, host, BLOG) == (200, "first"))


def deploy_fails_no_request_and_a_broken_one_is_rolled_back(cluster):
    def versions():
        return {fetch(cluster, host, SHOP)[1].partition(" ")[0] for host in cluster.hosts}

    with load(cluster, cluster.hosts, SHOP):
        deploy(cluster, "shop", "sed -i s/first/second/ app.py; sed -i s/8004/8002/ shop.aurora")
        wait_for_switch(versions, {"second"})
    check_shop(cluster, cluster.hosts, "second")
    write(cluster, "shop", "app.py", APP.replace("'200 OK'", "'200 OK' if environ['PATH_INFO'] == '/' else '500 Bug'"))
    with ThreadPoolExecutor() as pool:
        broken = pool.submit(cluster.desk.attempt, "cd app; aurora deploy", "shop")
        wait_for("the verdict", lambda: fetch(cluster, cluster.desk, SHOP, "/cart") and broken.done(), interval=0.05)
    assert "rolled back" in broken.result().stderr, broken.result()
    wait_for_switch(versions, {"second"})
    check_shop(cluster, cluster.hosts, "second")


def failed_certificate_is_reported_until_one_is_supplied(cluster):
    point(OTHER, [cluster.network.outside])
    deploy(cluster, "blog", f"sed -i \"s/'{BLOG}'/[&, '{OTHER}']/\" blog.aurora")
    reason = f"{cluster.network.outside}:80: connect: connection refused"
    report = wait_for("the reason", lambda: reason in (it := doctor(cluster)) and it)
    assert f"blog/prod/blog has no valid certificate for {OTHER}" in report, report
    assert "degraded" in cluster.desk.attempt("aurora status", "blog").stdout
    names = "-subj /CN=own -addext 'subjectAltName=DNS:*.example.org'"
    past = "LD_PRELOAD=$(echo /usr/lib/*/faketime/libfaketime.so.1) FAKETIME=-60d"
    cluster.desk.run(f"{past} {CERTIFY} {names} -keyout key.pem -out chain.pem")
    assert "has expired" in cluster.desk.attempt(documented(PAGE, "setting set")).stderr
    shell(f"{CERTIFY} {names} -keyout key.pem -out chain.pem", cwd=cluster.desk.path("/root"))
    cluster.trust.load_verify_locations(cluster.desk.path("/root/chain.pem"))
    cluster.desk.run(documented(PAGE, "setting set"))
    wait_for("the reload", lambda: {fetch(cluster, host, OTHER) for host in cluster.hosts} == {(200, "first")})
    deploy(cluster, "blog", f"sed -i s/{OTHER}/www.example.org/ blog.aurora")
    moved = f"sed 's/name=.blog/&2/; s/8001/8003/; s/{BLOG}/{OTHER}/; s/www/www2/' blog.aurora > ../moved.aurora"
    cluster.desk.run(f"cd app; {moved}; cp config.ru ..; aurora deploy --dry-run ../moved.aurora", "blog")


def use_private_registry(cluster):
    """Serves the storage of an open registry on another port, behind a password."""
    network = cluster.network
    images.start_registry(network, ["nginx"])
    address, directory = f"{network.outside}:5001", network.directory / "registry"
    (directory / "users").write_text(HTPASSWD)
    config = json.loads((directory / "config").read_text())
    config |= {"http": {"addr": address}, "auth": {"htpasswd": {"realm": "test", "path": str(directory / "users")}}}
    (directory / "private").write_text(json.dumps(config))
    network.start_server("private-registry", ["docker-registry", "serve", directory / "private"])
    wait_for("the registry", lambda: request(network.outside, 5001, "/v2/")[0] == 401)
    login = {"auths": {address: {"auth": base64.b64encode(b"pull:secret").decode()}}}
    cluster.desk.write("/root/login", json.dumps(login))
    cluster.desk.run(f"aurora setting set insecure_registries {address}; aurora setting set docker_config login")
    return address


def later_host_pulls_a_private_image_and_serves_both_names(cluster):
    registry, four = use_private_registry(cluster), new_host(cluster, "four")
    four.run("mv /usr/bin/caddy /root")
    install, disable = documented(PAGE, "apt install").splitlines()
    with websocket(cluster, cluster.hosts[2]):
        grow.join(cluster, four, cluster.desk, role="")
        wait_for("the missing Caddy", lambda: install in doctor(cluster))
        assert "https://caddyserver.com/docs/install" in doctor(cluster)
        # Debian's package starts its own service.
        four.run("systemctl stop aurora-agent; mv caddy /usr/bin; systemctl unmask caddy; systemctl start caddy")
        four.run(f"{install}; systemctl start aurora-agent")
        wait_for("the conflict", lambda: "uses port 80 on four" in doctor(cluster))
        four.run(disable)
        name = "nginx.example.org"
        fields = f"expose=Expose('http', 8080, target=80), domain='{name}', constraints={{'host': 'four'}}"
        job = f"jobs = [Service(name='nginx', image='{registry}/library/nginx', {fields})]\n"
        cluster.desk.write("/srv/nginx.aurora", job)
        cluster.desk.run("aurora deploy /srv/nginx.aurora", "shop")
        assert "Welcome to nginx" in fetch(cluster, cluster.hosts[0], name)[1]
        assert wait_for("its edge", lambda: fetch(cluster, four, BLOG)) == (200, "first")
        check_shop(cluster, [four], "second")
    # Any changed setting clears the faults for a moment, so the supplied certificate is only judged now.
    wait_for("no problem with any domain", lambda: "[domain" not in doctor(cluster))


def power_cut_fails_no_request_and_keeps_the_certificates(cluster):
    placed = {it["assignedTask"]["slaveHost"] for it in cluster.tasks("wiki", "RUNNING").values()}
    victim = next(it for it in [cluster.leader(), *cluster.hosts] if it.name in placed)
    others = [it for it in cluster.hosts if it is not victim]
    before = serial_number(cluster, victim, SHOP)
    with load(cluster, others, SHOP), ThreadPoolExecutor(3) as pool:
        # One of these has arrived on the victim, and is still being processed.
        slow = [pool.submit(fetch, cluster, others[0], SHOP, "/slow") for _ in range(3)]
        time.sleep(1)
        victim.crash()
        check_shop(cluster, others, "second")
        victim.boot()
        assert [it.result()[0] for it in slow] == [200] * 3
    assert wait_for("its edge", lambda: serial_number(cluster, victim, SHOP)) == before
    check_shop(cluster, [victim], "second")
    wait_for("its scheduler", lambda: cluster.request(victim, "/leaderhealth")[0] in (200, 503))
    assert "four will stop serving ports 80 and 443" in victim.run("aurora host drain --force four 2>&1")
    victim.run("aurora setting unset edge_certificates_file; aurora edge disable --yes")
    wait_for("the removal of the keys", lambda: victim.run("ls /var/lib/aurora/agent/edge/config") == "")
