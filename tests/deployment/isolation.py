"""What a task can do on a scheduler's host, where its user has a login session and passwordless sudo."""

from hosts import wait_for

# Each succeeds in a task without isolation. The manual's table has the same rows.
ACTIONS = {
    "deploy": "aurora deploy other.aurora",
    "secret": "aurora deploy secret.aurora; aurora logs secret | grep swordfish",
    "data": "rm /var/lib/aurora/data/shop/prod/store/0/files/precious",
    "ssh": "mkdir -p /home/shop/.ssh; touch /home/shop/.ssh/planted",
    "root": "aurora deploy root.aurora; aurora logs root | grep uid=0",
    "processes": "pkill -0 -f '^sleep 6001'",
    "socket": "test -S /run/aurora/scheduler.sock",
    "session": "test -S /run/user/$(id -u)/systemd/private",
}
JOBS = {
    "store": "service=True, data='files', command='touch {{data[files]}}/precious; exec sleep 6001'",
    "other": "command='true'",
    "secret": "command='echo $WORD', env={'WORD': Secret('word')}",
    "root": "command='sudo id', setuid=True, isolate=False",
    "isolated": "command='sh actions', files='.'",
    "plain": "command='sh actions', files='.', isolate=False",
}
TOP = "/home/shop/isolation"


def isolated_task_cannot_do_what_a_plain_one_can(cluster):
    host = cluster.follower()
    host.write("/etc/sudoers.d/shop", "shop ALL=(ALL) NOPASSWD: ALL\n")
    for name, fields in JOBS.items():
        job = f"Job(name='{name}', constraints={{'host': '{host.name}'}}, {fields})"
        host.write(f"{TOP}/{name}.aurora", f"jobs = [{job}]\n")
    lines = (f"({script}) && echo {name}:allowed || echo {name}:denied\n" for name, script in ACTIONS.items())
    host.write(f"{TOP}/actions", "".join(lines))
    host.run(f"chown -R shop: {TOP}; loginctl enable-linger shop")
    host.run(f"cd {TOP}; echo swordfish | aurora secret set word; aurora deploy store.aurora", "shop")
    wait_for("the store", lambda: host.run("pgrep -f '^sleep 6001'"))
    for name, verdict in ("isolated", "denied"), ("plain", "allowed"):
        output = host.run(f"cd {TOP}; aurora deploy {name}.aurora; aurora logs {name}", "shop")
        assert all(f"{action}:{verdict}" in output for action in ACTIONS), output
    host.run("rm /etc/sudoers.d/shop")


def isolated_task_outlives_its_agent(cluster):
    before = cluster.tasks("store", "RUNNING")
    [host] = (it for it in cluster.hosts for task in before.values() if it.name == task["assignedTask"]["slaveHost"])
    host.run("aurora exec store -- touch /tmp/kept", "shop")
    host.run("systemctl restart aurora-agent")
    wait_for("the agent", lambda: host.attempt("aurora exec store -- test -e /tmp/kept", "shop").returncode == 0)
    assert set(cluster.tasks("store", "RUNNING")) == set(before) and not host.path("/tmp/kept").exists()
    host.run("aurora stop store", "shop")
