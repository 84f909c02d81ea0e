"""Steps that deploy the example application as the tutorial describes, and operate it under load."""

import re
import shutil
import uuid
from concurrent.futures import ThreadPoolExecutor

import operations
from cluster import request
from hosts import CURL_AS_ROOT, PROJECT, documented, wait_for, wait_for_switch
from load import PORT, load
from monitors import Monitors

PAGE = "packaging/manual/tutorial.md"
EXAMPLE = "/usr/share/doc/aurora-tools/examples/shop"
LEAKS = "output", "probe", "check"
SHORTEN_WATCH = "sed -i \"s/name='worker',/& update_config=UpdateConfig(watch_secs=2),/\" shop.aurora"


def shop(cluster, script):
    """Runs commands as the role's user in its copy of the example, which every host has."""
    return cluster.follower().run(f"cd shop; {script}", "shop")


def edit(cluster, script):
    for host in cluster.hosts:
        host.run(f"cd shop; {script}", "shop")


def check_shown(text, output, words=2):
    """Compares the tutorial's output that contains `text`. Only the first words of a line are the same in every run."""
    actual = [line.split()[:words] for line in output.splitlines()]
    for line in documented(PAGE, text).splitlines():
        assert line == "..." or line.split()[:words] in actual, (line, output)


def write_password(cluster, password):
    """Write the file directly, because the journal records the command line of each login session."""
    cluster.secrets.append(password)
    for host in cluster.hosts:
        host.write("/home/shop/shop/password", password + "\n")


def get(host, path):
    status, text = request(host.address, PORT, path)
    assert status == 200, (status, text)
    return text


def host_of(cluster, job):
    name = min(task["assignedTask"]["slaveHost"] for task in cluster.tasks(job, "RUNNING").values())
    return next(host for host in cluster.hosts if host.name == name)


def check_greeting(cluster, greeting):
    wait_for_switch(lambda: {get(host, "/") for host in cluster.hosts for _ in range(6)}, {f"{greeting}\n"})


def check_orders(cluster):
    """Waits until every host serves, then checks that no acknowledged order is missing."""
    wait_for("the services", lambda: len(cluster.services()) == 4)
    for host in cluster.hosts:
        stored = wait_for("the orders", lambda host=host: get(host, "/orders"))
        assert cluster.orders and not cluster.orders - set(stored.split()), "acknowledged orders are missing"


def install_one_host(cluster):
    host = cluster.network.add_host("one")
    host.boot()
    host.run("cd /srv/packages/current\n" + documented("packaging/manual/install.md", "apt install"))
    cluster.wait_for_members()


def application_runs_under_quickstart(cluster):
    [host] = cluster.hosts
    host.run("useradd --create-home visitor; systemctl stop aurora-agent aurora-scheduler")
    # Isolation without root needs a complete /proc, which a real host has and this container lacks.
    host.run("mkdir -p /run/complete-proc; mount -t proc proc /run/complete-proc")
    host.run("aurora quickstart > quickstart.log 2>&1 & echo $! > quickstart.pid", "visitor")
    wait_for("quickstart", lambda: host.run("grep RUNNING quickstart.log", "visitor"))
    deploy = documented(PAGE, "aurora secret set")
    host.run(f"cp -r {EXAMPLE} .; cd shop; echo trial > password; {SHORTEN_WATCH}\n{deploy}", "visitor")
    assert host.run(f"curl -fsS -d hat localhost:{PORT}/orders") == "ordered"
    host.run("kill $(cat quickstart.pid)", "visitor")
    wait_for("its processes to exit", lambda: host.run("! pgrep -af -u visitor 'aurora|postgres|gunicorn'") == "")
    host.run("systemctl start aurora-scheduler aurora-agent")
    cluster.wait_for_members()


def missing_secret_and_user_are_explained(cluster):
    [host] = cluster.hosts
    deploy = f"aurora deploy {EXAMPLE}/shop.aurora"
    result = host.attempt(deploy)
    assert result.returncode != 0 and "aurora secret set" in result.stderr, result
    host.run("echo unused | aurora secret set local/shop/prod/db")
    result = host.attempt(deploy)
    assert result.returncode != 0 and "useradd" in result.stderr, result
    host.run(documented(PAGE, "useradd").splitlines()[-1])


def application_is_deployed(cluster):
    for host in cluster.hosts:
        host.run(documented(PAGE, "cp -r"), "shop")
    write_password(cluster, shop(cluster, "cat password"))
    check_shown("Plan:", shop(cluster, documented(PAGE, "aurora secret set")))
    # No waiting: the deploy has returned, so the application serves.
    check_shown("ordered", shop(cluster, documented(PAGE, "curl -d")), words=1)
    check_greeting(cluster, "Welcome to the shop")
    wait_for("the worker", lambda: "shipped" in get(cluster.hosts[0], "/orders"))
    assert shop(cluster, "aurora status shop").count("\nshop/") == 5
    assert host_of(cluster, "db").run("ps -o user= -C postgres | sort -u") == "shop"


def repeated_deploy_changes_nothing(cluster):
    services, migrations = cluster.services(), set(cluster.tasks("migrate", "FINISHED"))
    shop(cluster, "touch app/*; aurora deploy shop.aurora")
    assert (cluster.services(), set(cluster.tasks("migrate", "FINISHED"))) == (services, migrations)


def deploy_fails_no_request(cluster):
    edit(cluster, SHORTEN_WATCH)
    database = set(cluster.tasks("db", "RUNNING"))
    # By default, an idle connection is closed after 2 seconds. The following steps need real keep-alive.
    edit(cluster, "sed -i 's/--workers 2/--threads 8 --keep-alive 60/' shop.aurora")
    with load(cluster):
        shop(cluster, "aurora deploy shop.aurora web")
    edit(cluster, documented(PAGE, "sed -i").splitlines()[0])
    with load(cluster) as clients:
        check_shown("unchanged", shop(cluster, "aurora deploy shop.aurora"), words=1)
    assert all(client.reused > client.requests / 2 for client in clients if client.keep_alive)
    check_greeting(cluster, "Hello again")
    assert set(cluster.tasks("db", "RUNNING")) == database


def broken_deploy_is_rolled_back(cluster):
    edit(cluster, "echo 'import missing_module' >> app/app.py")
    with load(cluster):
        result = cluster.follower().attempt("aurora deploy shop/shop.aurora", "shop")
    assert result.returncode != 0 and "missing_module" in result.stderr, result
    assert len(cluster.tasks("web", "RUNNING")) == 3
    edit(cluster, "sed -i '$d' app/app.py")


def revert_restores_the_code(cluster):
    with load(cluster):
        shop(cluster, documented(PAGE, "aurora revert"))
    check_greeting(cluster, "Welcome to the shop")


def secret_is_rotated(cluster):
    edit(cluster, "cp password old-password")
    write_password(cluster, uuid.uuid4().hex)
    with load(cluster):
        shop(cluster, documented(PAGE, "aurora secret set"))
    for host in cluster.hosts:
        host.run("PGPASSWORD=$(cat shop/password) psql -h localhost -c ''", "shop")
        host.run("! PGPASSWORD=$(cat shop/old-password) psql -h localhost -c ''", "shop")
    assert shop(cluster, "aurora task exec local/shop/prod/web/0 -- psql -Atc 'SELECT user'") == "shop"


def web_host_is_drained(cluster):
    def drain(host):
        leader = cluster.leader()
        output = leader.run(f"aurora_admin sla_host_drain local --hosts={host.name} 2>&1")
        wait_for("the drain", lambda: host.name in cluster.query("/maintenance")["DRAINED"])
        return output

    def activate(*hosts):
        cluster.leader().run(f"aurora_admin host_activate local --hosts={','.join(host.name for host in hosts)}")

    database = host_of(cluster, "db")
    first, second = (host for host in cluster.hosts if host is not database)
    # All three instances on one host is the worst case.
    drain(first)
    cluster.leader().run(f"aurora_admin host_deactivate local --hosts={database.name}")
    with load(cluster):
        shop(cluster, "aurora job restart local/shop/prod/web --watch-secs=1")
        assert {it["assignedTask"]["slaveHost"] for it in cluster.tasks("web", "RUNNING").values()} == {second.name}
        activate(first, database)
        drain(second)
    activate(second)
    # The database waits for its host instead of starting empty on another.
    assert "shop/prod/db" in drain(database)
    wait_for("the reason", lambda: re.search(rf"/db.*(\n .*)+{database.name}", shop(cluster, "aurora status")))
    activate(database)
    check_orders(cluster)
    assert host_of(cluster, "db") is database


def daemons_restart_without_failed_requests(cluster):
    services = cluster.services()
    with load(cluster):
        for host in cluster.hosts:
            host.run("systemctl restart aurora-agent")
            cluster.wait_for_members()
        leader = cluster.leader()
        pid = leader.main_pid("aurora-scheduler")
        leader.run(f"kill -KILL {pid}")
        wait_for("a restart", lambda: leader.main_pid("aurora-scheduler") not in (0, pid))
        cluster.wait_for_members()
    assert cluster.services() == services


def packages_are_upgraded(cluster):
    with load(cluster):
        for host in cluster.hosts:
            host.run("apt install /srv/packages/next/*.deb")
            cluster.wait_for_members()


def daily_commands_work(cluster):
    # The nightly run may have happened during an earlier step.
    earlier = set(cluster.tasks("backup", "FINISHED"))
    shop(cluster, documented(PAGE, "aurora scale"))
    assert len(cluster.tasks("web", "RUNNING")) == 2 and len(cluster.tasks("worker", "RUNNING")) == 1
    shop(cluster, "aurora job scale web 3")
    wait_for("the dump", lambda: set(cluster.tasks("backup", "FINISHED")) - earlier)
    dumps = "".join(host.run("cat $(find /var/lib -path '*dumps/*.sql') /dev/null") for host in cluster.hosts)
    assert min(cluster.orders) in dumps


def copy_with_other_ports_has_its_own_database(cluster):
    """Even with the same password."""
    shop(cluster, "sed 's/5432/5442/; s/8000/8010/' shop.aurora > staging")
    shop(cluster, "aurora secret set shop/staging/db < password")
    shop(cluster, "aurora deploy --environment staging ./staging db migrate web")
    shop(cluster, "curl -fsS -d trial localhost:8010/orders")
    assert shop(cluster, "curl -fsS localhost:8010/orders").startswith("trial")
    assert "trial" not in get(cluster.hosts[0], "/orders")
    shop(cluster, "for job in web migrate db; do aurora remove --yes shop/staging/$job; done")
    shop(cluster, "aurora data remove --yes shop/staging/db")


def failures_quote_no_secret(cluster):
    """Each quote must appear with the mask, which shows that it would have contained the secret."""
    host, monitors = cluster.follower(), Monitors(cluster)
    host.write("/srv/leaks.aurora", (PROJECT / "tests/deployment/jobs/leaks.aurora").read_text())
    host.run(f"echo {monitors.url} | aurora secret set local/shop/prod/chat", "shop")

    def deploy(kind):
        result = host.attempt(f"aurora deploy /srv/leaks.aurora leak-{kind} 2>&1", "shop")
        assert result.returncode != 0 and f"{kind} ***" in result.stdout, result
        return result.stdout

    with ThreadPoolExecutor() as pool:
        quotes = list(pool.map(deploy, LEAKS))
    wait_for("the notification", lambda: "check ***" in str(monitors.messages))
    quotes += [str(monitors.messages), host.run("aurora status 2>&1 || :; aurora doctor 2>&1 || :", "shop")]
    page = f"{CURL_AS_ROOT}/scheduler/shop/prod/leak-output"
    wait_for("the excerpt", lambda: "output ***" in cluster.leader().run(page))
    assert not any(secret in quote for secret in cluster.secrets for quote in quotes), quotes
    assert cluster.secrets[-1] in host.run("aurora task logs --history local/shop/prod/leak-output 2>&1", "shop")
    host.run("aurora job killall --no-batching local/shop/prod/leak-check", "shop")


def secrets_appear_nowhere(cluster):
    leader = cluster.leader()
    leader.run("aurora_admin scheduler_backup_now local")
    routes = re.findall(r'"([^":*]+)" => GET ', (PROJECT / "src/web/routes/routes.rs").read_text())
    routes += [f"/scheduler/shop/prod/{job}" for job in ("db", "web", "web/0", "backup")]
    routes += [f"/scheduler/shop/prod/leak-{kind}" for kind in LEAKS]
    pages = [leader.run(f"{CURL_AS_ROOT}{route} || :") for route in routes]
    pages.append(leader.run(f"""{CURL_AS_ROOT}/apibeta/getTasksStatus -d '{{"query": {{}}}}'"""))
    assert len(routes) > 20 and "PGPASSWORD" in pages[-1]
    assert pages[routes.index("/backup")].startswith("aurora backup")
    for host in cluster.hosts:
        for task in cluster.services():
            pages += [request(host.address, 1338, f"/{it}/{task}", tls=cluster.tls)[1] for it in ("task", "rawtask")]
        host.write("/root/patterns", "\n".join(cluster.secrets))
        places = "/var/lib/aurora* /var/log /run /etc /tmp /proc/[0-9]*/cmdline"
        journal = "journalctl -o export | grep -aFf patterns"
        search = "grep -rlsF -D skip --exclude-dir=complete-proc -f patterns"
        found = host.run(f"{search} {places} || :; {journal} || :")
        logs = host.run("realpath -qe /var/lib/aurora/agent/tasks/*-leak-output-*/sandbox/.logs/main/*/stderr || :")
        assert set(found.splitlines()) <= set(logs.splitlines()), found
    assert not any(secret in page for secret in cluster.secrets for page in pages)


def orders_survive_a_reboot(cluster):
    host = host_of(cluster, "db")
    host.shut_down()
    host.boot()
    cluster.wait_for_members()
    check_orders(cluster)
    assert host_of(cluster, "db") is host
    assert "not properly shut down" not in shop(cluster, "aurora task logs local/shop/prod/db 2>&1")


def orders_survive_a_restore(cluster):
    database = host_of(cluster, "db")
    with load(cluster):
        client = cluster.follower()
        assert client.attempt("aurora backup save stolen", "shop").returncode != 0
        client.run(documented("packaging/manual/backup.md", "backup save"))
        operations.replace_scheduler_disks(cluster)
        client.run(documented("packaging/manual/backup.md", "restore cluster").strip() + " --yes")
        cluster.wait_for_members()
    # A restart empties an agent's cache, so the files can only come from the backup.
    for host in cluster.hosts:
        host.run("systemctl restart aurora-agent")
    cluster.wait_for_members()
    shop(cluster, "aurora job stop db; aurora job start db; aurora job stop web; aurora job start web")
    check_orders(cluster)
    assert host_of(cluster, "db") is database


def database_is_backed_up_and_restored(cluster):
    [host] = cluster.hosts
    shutil.copy(shutil.which("restic"), host.path("/usr/bin"))
    host.run(documented(PAGE, "install -d"))
    shop(cluster, documented(PAGE, "RESTIC_REPOSITORY") + documented(PAGE, "secret set backups"))
    assert " ago" in shop(cluster, documented(PAGE, "data list db"))
    check_shown("BACKUP", shop(cluster, documented(PAGE, "data list db")))
    shop(cluster, documented(PAGE, "DELETE FROM"))
    assert host.run(f"curl -fsS localhost:{PORT}/orders") == ""
    output = shop(cluster, documented(PAGE, "data restore"))
    check_shown("Restored", output, words=1)
    assert {"hat", *cluster.orders} <= set(output.split()), output


def purge_keeps_the_data(cluster):
    [host] = cluster.hosts
    host.run("apt purge 'aurora*'")
    assert host.run("find /var/lib -path '*/pg/cluster/PG_VERSION'")
