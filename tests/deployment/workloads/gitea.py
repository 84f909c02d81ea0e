"""Gitea with SQLite, its nightly backup, and a restore from another machine."""

import setup
from hosts import wait_for

from . import user

SERVER = "http://me:long-password@localhost:3000"


def push(cluster, text):
    commit = "git add .; git -c user.name=Me -c user.email=me@example.test commit -m Edit"
    user.run(cluster, f"cd ~/notes; echo {text} > text; {commit}; git push {SERVER}/me/notes HEAD:main")


def clone(cluster):
    return user.run(cluster, f"cd; rm -rf clone; git clone -q {SERVER}/me/notes clone; cat clone/text")


def rendered_configuration_serves_a_repository(cluster):
    user.install(cluster, "gitea")
    for name in "SECRET_KEY", "INTERNAL_TOKEN", "JWT_SECRET":
        script = f"value=$(gitea generate secret {name}); echo $value | aurora secret set {name} >&2; echo $value"
        cluster.secrets.append(user.run(cluster, script))
    user.deploy(cluster)
    assert cluster.secrets[0] in user.run(cluster, "aurora exec gitea -- cat app.ini")
    account = "--admin --username me --email me@example.test --password long-password"
    user.run(cluster, f"aurora run gitea -- gitea -c ./app.ini admin user create {account}")
    user.run(cluster, f"curl -fsS -d name=notes {SERVER}/api/v1/user/repos; git init -q ~/notes")
    push(cluster, "saved")
    assert clone(cluster) == "saved"


def backup_runs_beside_the_server(cluster):
    server = user.running(cluster, "gitea")
    user.run(cluster, "aurora cron start backup")
    wait_for("the backup", lambda: cluster.tasks("backup", "FINISHED"))
    push(cluster, "later")
    assert user.running(cluster, "gitea") == server


def no_secret_is_on_disk_after_a_stop(cluster):
    [host] = cluster.hosts
    user.run(cluster, "aurora stop gitea")
    user.check_not_on_disk(host, *cluster.secrets)
    assert not host.run(f"grep -rlsF -D skip -e {cluster.secrets[0]} /run /dev/shm || :")


def laptop_restores_the_backup(cluster):
    laptop = user.boot(cluster, "laptop", "aurora-tools_*.deb")
    setup.enable_ssh_access(laptop, "shop", cluster.hosts[0])
    comment = user.path(cluster, "gitea.aurora").read_text().split("To download")[1]
    laptop.run("\n".join(line[1:] for line in comment.splitlines() if line.startswith("#   ")), "shop")
    assert clone(cluster) == "saved"
    push(cluster, "restored")
    assert clone(cluster) == "restored"


STEPS = [
    rendered_configuration_serves_a_repository,
    backup_runs_beside_the_server,
    no_secret_is_on_disk_after_a_stop,
    laptop_restores_the_backup,
]
