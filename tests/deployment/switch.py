"""Broken releases of Puma and gunicorn on three hosts, with the file that `aurora init` writes."""

import socket
from concurrent.futures import ThreadPoolExecutor

from cluster import request
from hosts import shell, wait_for, wait_for_switch
from load import PORT, load

PUMA = {
    "Procfile": "web: puma --workers 2 --bind tcp://127.0.0.1:$PORT\n",
    "config.ru": """
view_status = 200
run lambda { |env|
  if env['HTTP_UPGRADE'] == 'websocket'
    socket = env['rack.hijack'].call
    socket.write("HTTP/1.1 101 Switching Protocols\\r\\nUpgrade: websocket\\r\\nConnection: Upgrade\\r\\n\\r\\n")
    Thread.new { socket.each_line { socket.write("first\\n") } }
    [-1, {}, []]
  else
    [env['PATH_INFO'] == '/view' ? view_status : 200, {}, ['first']]
  end
}
""",
}

GUNICORN = {
    "Procfile": "web: gunicorn --bind 127.0.0.1:$PORT app:app\n",
    "app.py": """
def app(environ, start_response):
    body = b'home' if environ['PATH_INFO'] == '/' else b'works'
    start_response('200 OK', [('Content-Length', str(len(body)))])
    return [body]
""",
}


def project(cluster, name, files, port):
    """Deploys three instances, and returns a function that runs a command in the project's directory."""
    client = cluster.project_host = cluster.follower()
    for path, text in files.items():
        client.write(f"/home/shop/{name}/{path}", text)
    client.run(f"chown -R shop: /home/shop/{name}")
    fields = f"name='{name}', instances=3, health_check_config=HealthCheckConfig(ready_timeout_secs=40),"
    expose = f"expose=Expose('http', {port}, public=True, http=True)"
    edit = f"/data=Data/d; s/name='[a-z-]*web',/{fields}/; s/expose=[0-9]*/{expose}/"
    client.run(f'cd {name}; aurora init; sed -i "{edit}" {name}.aurora; aurora deploy', "shop")
    return lambda script: client.attempt(f"cd {name}; {script}", "shop")


def replies(cluster, port, path):
    return {request(host.address, port, path) for host in cluster.hosts for _ in range(3)}


def puma_with_a_syntax_error_leaves_the_old_release(cluster):
    cluster.puma = project(cluster, "ruby", PUMA, PORT)
    before = set(cluster.tasks("ruby", "RUNNING"))
    with load(cluster, has_orders=False):
        result = cluster.puma("echo 'def (' >> config.ru; aurora deploy --timeout 10s")
    assert result.returncode != 0 and "The update was rolled back" in result.stderr, result
    assert replies(cluster, PORT, "/") == {(200, "first")}
    assert set(cluster.tasks("ruby", "RUNNING")) == before
    cluster.puma("sed -i '$d' config.ru")


def gunicorn_with_a_view_that_raises_is_rolled_back(cluster):
    port = PORT + 1
    run = cluster.gunicorn = project(cluster, "python", GUNICORN, port)
    before = set(cluster.tasks("python", "RUNNING"))
    traffic = f"(while sleep 0.05; do curl -s -o /dev/null localhost:{port}/view; done) & trap 'kill $!' EXIT; sleep 2"
    result = run(f"{traffic}; sed -i \"s/b'works'/1 \\/ 0/\" app.py; aurora deploy")
    assert result.returncode == 4 and "the new version failed" in result.stderr, result
    assert "ZeroDivisionError" in result.stderr, result
    wait_for_switch(lambda: replies(cluster, port, "/view"), {(200, "works")})
    assert set(cluster.tasks("python", "RUNNING")) == before


def open_websocket(host):
    stream = socket.create_connection((host.address, PORT), timeout=60).makefile("rwb", buffering=0)
    stream.write(b"GET / HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
    assert b" 101 " in stream.readline()
    while stream.readline().strip():
        pass
    return stream


def version_behind(stream):
    stream.write(b"\n")
    return stream.readline().decode().strip()


def open_websocket_delays_neither_the_switch_nor_the_way_back(cluster):
    """An instance waits two minutes for each connection, so one that is still open has not been waited for."""
    patient = "s/http=True/&, drain_secs=120/; s/switch=True/&, watch_secs=600/"
    release = "s/first/second/; s/view_status = 200/view_status = 500/"
    # Only a request that has succeeded before can fail.
    assert replies(cluster, PORT, "/view") == {(200, "first")}
    old = open_websocket(cluster.hosts[0])
    result = cluster.puma(f"sed -i '{patient}' ruby.aurora; sed -i '{release}' config.ru; aurora deploy --no-watch")
    assert result.returncode == 0, result
    wait_for("the switch", lambda: replies(cluster, PORT, "/") == {(200, "second")}, timeout=30)
    new = open_websocket(cluster.hosts[1])
    assert (version_behind(old), version_behind(new)) == ("first", "second")

    def has_gone_back():
        replies(cluster, PORT, "/view")
        return replies(cluster, PORT, "/") == {(200, "first")}

    wait_for("the way back", has_gone_back, timeout=30, interval=0.1)
    wait_for("the verdict", lambda: "was rolled back" in cluster.puma("aurora status").stdout, timeout=30)
    assert (version_behind(old), version_behind(new)) == ("first", "second")


def deploy_and_cut_off_a_host(cluster, edit, home, meanwhile):
    """Cuts off the host that is neither the leader nor the client once it serves `home`."""
    victim = next(it for it in cluster.hosts if it not in (cluster.leader(), cluster.project_host))
    # Leaves a slow machine time for the cut.
    cluster.gunicorn("sed -i '/watch_secs/! s/switch=True/&, watch_secs=20/' *.aurora")
    with ThreadPoolExecutor() as pool:
        deploy = pool.submit(cluster.gunicorn, f"sed -i {edit} app.py; aurora deploy --timeout 20s")
        wait_for("the switch", lambda: request(victim.address, PORT + 1, "/") == (200, home), interval=0.1)
        victim.run(f"for _ in $(seq 15); do curl -s localhost:{PORT + 1}; sleep 0.1; done")
        shell(f"ip link set {victim.id} down")
        meanwhile(victim)
        return deploy.result()


def requests_on_a_host_that_was_cut_off_still_count(cluster):
    def fail_requests_and_return(host):
        # The failures of a single client would count only once.
        visit = f"curl -s -m 1 --interface 127.0.0.$n 127.0.0.1:{PORT + 1}/view"
        host.attempt(f"timeout 12 sh -c 'for n in $(seq 2 200); do sleep 0.1; {visit}; done'")
        shell(f"ip link set {host.id} up")

    result = deploy_and_cut_off_a_host(cluster, "s/home/bad/", "bad", fail_requests_and_return)
    assert result.returncode == 4 and "the new version failed" in result.stderr, result
    wait_for("the old release", lambda: replies(cluster, PORT + 1, "/view") == {(200, "works")})


def host_that_dies_while_it_builds_is_replaced(cluster):
    client = cluster.follower()
    others = [it for it in cluster.hosts if it is not client]
    command = "touch /var/tmp/building; until test -e /var/tmp/go; do sleep 0.1; done; hostname > builder"
    fields = f"name='built', command='sleep 600', constraints={{'host': '!{client.name}'}}, instances='per-host'"
    fields += ", paths='/var/tmp'"
    client.write("/home/shop/built.aurora", f"jobs = [Service({fields}, build='{command}')]\n")
    with ThreadPoolExecutor() as pool:
        deploy = pool.submit(client.run, "aurora deploy", "shop")
        [victim] = wait_for("the build", lambda: [it for it in others if it.path("/var/tmp/building").exists()])
        victim.crash()
        [survivor] = (it for it in others if it is not victim)
        survivor.write("/var/tmp/go", "")
        wait_for("the second build", survivor.path("/var/tmp/building").exists, timeout=60)
        deploy.result()
    victim.boot()
    wait_for("both instances", lambda: len(cluster.tasks("built", "RUNNING")) == 2)
    assert {client.run(f"aurora exec built/{it} -- cat builder", "shop") for it in (0, 1)} == {survivor.name}
    cluster.wait_for_members()


def rebuild_repeats_the_build_and_stop_ends_a_run(cluster):
    [client] = (it for it in cluster.hosts if it.path("/home/shop/built.aurora").exists())
    for host in cluster.hosts:
        host.write("/var/tmp/go", "")

    def times():
        return {client.run(f"aurora exec built/{it} -- stat -c %y builder", "shop") for it in (0, 1)}

    before = times()
    client.run("aurora deploy --rebuild", "shop")
    [after] = times()
    assert after not in before
    with ThreadPoolExecutor() as pool:
        run = pool.submit(client.attempt, "aurora run built -- sh -c 'touch /var/tmp/running; sleep 600'", "shop")
        wait_for("the command", lambda: any(it.path("/var/tmp/running").exists() for it in cluster.hosts))
        client.run("aurora stop built", "shop")
        assert run.result(timeout=60).returncode != 0


def host_that_stays_down_does_not_roll_back_a_good_release(cluster):
    result = deploy_and_cut_off_a_host(cluster, "'s/bad/good/; s,1 / 0,bytes(),'", "good", lambda host: host.crash())
    assert result.returncode == 0 and "stopped reporting" in result.stdout + result.stderr, result
    assert request(cluster.leader().address, PORT + 1, "/") == (200, "good")
