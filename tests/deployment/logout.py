"""Steps that check that tasks keep their IPC objects, which systemd-logind deletes after an ordinary user's logout.

They run on the single host of `tutorial.install_one_host`.
"""

import json
import time

import setup
import tutorial
from hosts import documented, wait_for

# One object of each kind that logind deletes. A POSIX semaphore is a file in /dev/shm.
CREATE_OBJECTS = "ipcmk -M 4096 -S 1 -Q; touch /dev/shm/$USER /dev/mqueue/$USER"
OBJECT_COUNT = 5
# While it stops, it checks its shared memory for longer than logind needs to stop a user.
HOLDER = f"""
main = Process(name='main', cmdline='''
  {CREATE_OBJECTS}
  trap 'sleep 3; ls /dev/shm > /home/holder/at-shutdown; exit' TERM
  touch /home/holder/started
  while sleep 0.2; do :; done''')
jobs = [Service(cluster='local', role='holder', environment='prod', name='holder',
                update_config=UpdateConfig(watch_secs=0),
                task=Task(processes=[main], resources=Resources(cpu=0.1, ram=32*MB, disk=16*MB)))]
"""


def object_count(host, user):
    return int(host.run(f"(ipcs; ls -l /dev/shm /dev/mqueue) | grep -cw {user} || :"))


def lingering_users(host):
    return set(host.run("ls /var/lib/systemd/linger").split())


def has_session(host, user):
    return user in host.run("loginctl list-sessions --no-legend").split()


def jobs_at_risk(host):
    problems = json.loads(host.attempt("aurora doctor --json").stdout)["problems"]
    return {it["subject"] for it in problems if it["kind"] == "shared_memory_at_risk"}


def tutorial_is_deployed_through_ssh(cluster):
    [host] = cluster.hosts
    host.run(documented(tutorial.PAGE, "useradd").splitlines()[-1])
    host.run("useradd --create-home developer")
    # As on a laptop, the host's own clusters are not configured.
    host.run("echo 'export AURORA_CONFIG_ROOT=/nonexistent' >> .profile", "developer")
    setup.enable_ssh_access(host, "developer", host)
    copy, deploy = (documented(tutorial.PAGE, text) for text in ("cp -r", "aurora secret set"))
    # An isolated task has its own IPC objects.
    share = "sed -i 's/^base = Job(/&isolate=False, /' shop.aurora"
    host.run(f"{copy}{tutorial.SHORTEN_WATCH}\n{share}\n{deploy}", "developer")
    assert host.run("ssh shop@one 'echo $XDG_SESSION_ID'", "developer"), "sshd must open logind sessions"
    wait_for("the logout", lambda: not has_session(host, "shop"))
    cluster.logged_out_at = time.monotonic()


def user_without_tasks_loses_its_objects(cluster):
    [host] = cluster.hosts
    assert host.run(f"{{ {CREATE_OBJECTS}; }} >&2; echo $XDG_SESSION_ID", "developer"), "no logind session"
    wait_for("logind to delete the objects", lambda: object_count(host, "developer") == 0)


def launch_does_not_depend_on_logind(cluster):
    [host] = cluster.hosts
    host.run("useradd --create-home holder")
    host.write("/root/holder.aurora", HOLDER)
    host.run("systemctl kill --signal=STOP systemd-logind")
    host.run("aurora deploy holder.aurora")
    wait_for("the task", host.path("/home/holder/started").exists)
    assert "holder" in lingering_users(host)
    host.run("systemctl kill --signal=CONT systemd-logind")
    host.run("true", "holder")


def database_accepts_connections_a_minute_after_the_logout(cluster):
    [host] = cluster.hosts
    time.sleep(max(0, cluster.logged_out_at + 60 - time.monotonic()))
    assert not has_session(host, "shop")
    assert host.run("PGPASSWORD=$(cat ~developer/shop/password) psql -h localhost -U shop -Atc 'SELECT 1'") == "1"
    assert object_count(host, "holder") == OBJECT_COUNT
    assert lingering_users(host) == {"shop", "holder"}
    assert not jobs_at_risk(host)


def disabled_lingering_is_restored(cluster):
    [host] = cluster.hosts
    # Without a session, logind would delete the objects immediately.
    session = host.run("sleep 600 > /dev/null 2>&1 & echo $!", "shop")
    host.run("loginctl disable-linger shop")
    wait_for("the repair", lambda: "shop" in lingering_users(host))
    wait_for("the warning", lambda: host.run("journalctl -u aurora-agent | grep 'user shop was not lingering'"))
    wait_for("the problem", lambda: "shop/prod/web" in jobs_at_risk(host))
    assert jobs_at_risk(host) == {"shop/prod/db", "shop/prod/web", "shop/prod/worker"}
    host.run("aurora job stop worker; aurora job start worker", "shop")
    wait_for("the restarted job to clear", lambda: jobs_at_risk(host) == {"shop/prod/db", "shop/prod/web"})
    host.run("systemctl restart aurora-agent")
    cluster.wait_for_members()
    host.run("aurora job stop web; aurora job start web", "shop")
    wait_for("the remaining problem", lambda: jobs_at_risk(host) == {"shop/prod/db"})
    host.run("systemctl stop aurora-agent; loginctl disable-linger shop; systemctl start aurora-agent")
    wait_for("the recovered tasks", lambda: "shop" in lingering_users(host))
    wait_for("the new problems", lambda: len(jobs_at_risk(host)) == 3)
    host.run(f"kill {session}")
    cluster.wait_for_members()


def change_of_the_policy_is_followed(cluster):
    [host] = cluster.hosts
    policy = "/etc/systemd/logind.conf.d/keep.conf"
    host.write(policy, "[Login]\nRemoveIPC=no\n")
    host.run("systemctl restart systemd-logind")
    # If logind responds late, the agent makes the user linger again.
    restart = "loginctl disable-linger shop; aurora job stop db; aurora job start db"
    wait_for("a task without lingering", lambda: host.run(restart) is not None and "shop" not in lingering_users(host))
    wait_for("the new task to clear", lambda: "shop/prod/db" not in jobs_at_risk(host))
    # The agent requests the setting again when the seats change, and gets no response for two checks.
    host.run("systemctl kill --signal=STOP systemd-logind; touch /run/systemd/seats; sleep 10")
    host.run("systemctl kill --signal=CONT systemd-logind")
    assert "shop" not in lingering_users(host) and "shop/prod/db" not in jobs_at_risk(host)
    host.run(f"rm {policy}; systemctl restart systemd-logind")
    wait_for("the repair", lambda: "shop" in lingering_users(host), timeout=120)
    wait_for("the problem", lambda: "shop/prod/db" in jobs_at_risk(host))


def objects_remain_while_tasks_stop_at_shutdown(cluster):
    [host] = cluster.hosts
    # Otherwise D-Bus or logind often stops before logind can delete anything.
    order = "[Unit]\nAfter=systemd-logind.service dbus.service\n"
    host.write("/etc/systemd/system/aurora-tasks.service.d/logind.conf", order)
    host.run("systemctl daemon-reload")
    host.shut_down()
    assert "holder" in host.path("/home/holder/at-shutdown").read_text().split()
    host.boot()
    cluster.wait_for_members()


def purge_disables_only_the_lingering_that_the_agent_enabled(cluster):
    [host] = cluster.hosts
    host.run("loginctl enable-linger developer; apt purge 'aurora*'")
    assert lingering_users(host) == {"developer"}
