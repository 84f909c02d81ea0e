"""Steps on a fresh server with only root and no sudo."""

import json
import re

from hosts import CURL_AS_ROOT, PROJECT, documented, shell, wait_for

EXAMPLE = "/usr/share/doc/aurora-tools/examples/hello_world.aurora"
STOP_ORDER_JOBS = """
def job(name, seconds, last_request='curl -sf localhost:5433', **fields):
  command = "trap 'sleep %d; %s && echo %s >> /srv/stopped; exit' TERM; " % (seconds, last_request, name)
  command += 'python3 -m http.server $PORT & wait' if 'expose' in fields else 'sleep infinity & wait'
  return Service(role='nobody', name=name, command=command, paths=['/srv/stopped'], **fields,
                 update_config=UpdateConfig(watch_secs=1))
jobs = [job('db', 0, 'true', data=Data('db'), expose=Expose('sql', 5433)),
        job('site', 2, data=Data('uploads'), expose=8009), job('worker', 3)]
"""


def running_task(cluster):
    [task] = wait_for("the job", lambda: cluster.tasks("hello_world", "RUNNING"))
    return task


def readme_commands_work_for_root(cluster):
    host = cluster.network.add_host("one")
    host.path("/usr/bin/sudo").unlink()
    # The log gets its own disk, mounted before the installation.
    host.path("/disks/log/lost+found").mkdir(parents=True)
    host.write("/etc/fstab", "/disks/log /var/lib/aurora/scheduler/db none bind\n")
    host.boot()
    host.run("mkdir target; mv /srv/packages/current target/packages")
    host.run(documented("README.md", "apt install").replace("sudo ", ""))
    # Later steps stop the daemons.
    host.run("monit summary; monit unmonitor aurora-scheduler; systemctl disable --now monit")
    example = "local/nobody/devel/hello_world /usr/share/doc/aurora-tools/examples/hello_world.aurora"
    host.run(f"runuser -u nobody -- aurora job create --wait-until=RUNNING {example}")
    wait_for("its output", lambda: "Hello world" in host.run("aurora task logs local/nobody/devel/hello_world"))


def privileged_roles_are_rejected_with_the_reason(cluster):
    [host] = cluster.hosts
    # A busy agent answers late.
    agent = host.main_pid("aurora-agent")
    host.run(f"kill -STOP {agent}; systemd-run sh -c 'sleep 5; kill -CONT {agent}'")
    for role, options in ("root", ""), ("aurora", "--wait-until=RUNNING"):
        key = f"local/{role}/devel/hello_world"
        result = host.attempt(f"USER={role} aurora job create {options} {key} {EXAMPLE}")
        assert result.returncode != 0 and "succeeded" not in result.stdout and "set allow_" in result.stderr, result
        host.run(f"aurora job killall --no-batching {key}")


def rejection_ends_the_wait_for_a_pending_task(cluster):
    [host], key = cluster.hosts, "local/root/devel/hello_world"
    host.set_flags("agent", "small", "-resources=cpus:0.1\n")
    host.run("systemctl restart aurora-agent")
    cluster.wait_for_members()
    host.run(f"(aurora job create --wait-until=RUNNING {key} {EXAMPLE} || echo failed) > created 2>&1 &")
    wait_for("the reason", lambda: host.run("grep 'Waiting.*Insufficient' created"))
    host.run("rm /etc/aurora/agent.d/small.flags; systemctl restart aurora-agent")
    wait_for("the rejection", lambda: host.run("grep -x failed created && grep allow_root_tasks created"))
    host.run(f"aurora job killall --no-batching {key}")


def stopping_the_units_keeps_tasks(cluster):
    [host] = cluster.hosts
    executor = host.run("pgrep aurora-executor")
    host.run("systemctl stop aurora-tasks aurora-agent")
    # As on distributions whose init scripts are not redirected to systemd.
    host.run("SYSTEMCTL_SKIP_REDIRECT=1 /etc/init.d/aurora-agent start")
    assert host.run("systemctl is-active aurora-agent") == "active"
    cluster.wait_for_members()
    assert host.run("pgrep aurora-executor") == executor


def reboot_notifies_the_local_scheduler(cluster):
    [host] = cluster.hosts
    task = running_task(cluster)
    # Without an agent after the boot, the scheduler knows only what it stored during the shutdown.
    host.run("systemctl disable aurora-agent")
    host.shut_down()
    host.boot()
    assert task in cluster.tasks("hello_world", "KILLED")
    assert "shutting down" in host.run(f"{CURL_AS_ROOT}/structdump/task/{task}")
    host.run("systemctl enable --now aurora-agent")
    assert running_task(cluster) != task


def reboot_stops_tasks_of_a_stopped_agent(cluster):
    [host] = cluster.hosts
    task = running_task(cluster)
    host.write("/srv/order.aurora", STOP_ORDER_JOBS)
    host.run("install -m 666 /dev/null /srv/stopped; aurora deploy --yes /srv/order.aurora")
    host.run("systemctl stop aurora-agent")
    host.shut_down()
    assert host.path("/srv/stopped").read_text() == "worker\nsite\ndb\n"
    host.boot()
    host.run("aurora remove --yes /srv/order.aurora")
    assert "Stopping the tasks on this host: 4," in host.run("journalctl -u aurora-tasks")
    wait_for("a replacement", lambda: running_task(cluster) != task)


def readme_example_works_for_an_ordinary_user(cluster):
    [host] = cluster.hosts
    host.run("useradd --create-home reader")
    host.write("/srv/welcome.aurora", documented("README.md", "jobs = "))
    session = documented("README.md", "$ aurora deploy").splitlines()
    commands = [line.removeprefix("$ ") for line in session if line.startswith("$ ")]
    host.write("/srv/session", "\n".join(["cp /srv/welcome.aurora .", *commands]))
    # A terminal also shows stderr. A dumb one gets no progress display, which leaves nothing behind on others.
    output = host.run("TERM=dumb NO_COLOR=1 script -qec 'sh -e /srv/session' /dev/null", "reader")

    def without_durations(lines):
        return [re.sub(r" \(\d+s\)$", "", line.strip()) for line in lines]

    shown = [line.replace("alice", "reader") for line in session if not line.startswith("$ ")]
    assert without_durations(output.splitlines()) == without_durations(shown), output


def flag_is_set_as_documented(cluster):
    [host] = cluster.hosts
    output = host.run(documented("packaging/manual/configuration.md", "host config").replace("sudo ", ""))
    assert re.search("-backup_interval=30mins +# .*local.flags, line 1", output), output
    cluster.wait_for_members()


def doctor_notes(host):
    return {it["kind"] for it in json.loads(host.attempt("aurora doctor --json").stdout)["notes"]}


def agent_moves_to_another_disk(cluster):
    [host] = cluster.hosts
    command = "cat {{data[d]}}/kept > index.html; exec python3 -m http.server $PORT"
    job = f"Service(name='moved', command='echo x >> {{{{data[d]}}}}/kept; {command}', data=Data('d'), expose=8001)"
    host.write("/srv/moved.aurora", f"jobs = [{job}]")
    host.run("aurora deploy /srv/moved.aurora", "reader")
    identity = host.run("cat /var/lib/aurora/agent/agent_id")
    host.run("aurora host drain one")
    host.set_flags("agent", "disk", "-work_dir=/tmp/agent\n")
    warnings = host.attempt("aurora host config").stdout
    assert all(it in warnings for it in ("would stay behind", "has no job data", "deletes files in /tmp")), warnings
    host.run("rm /etc/aurora/agent.d/disk.flags; mkdir /srv/aurora-agent")
    assert "config_changed" in doctor_notes(host)
    stop, find_mounts, copy, set_aside, start, delete = (
        documented("packaging/manual/install.md", text).replace("sudo ", "")
        for text in ("end-tasks", "/proc/mounts", "wc -l", "none bind", "findmnt", "rm -rf")
    )
    host.run(stop)
    assert host.attempt(find_mounts).stdout == ""
    originals, copies = host.run(copy).split()
    assert originals == copies
    host.run(set_aside)
    assert "aurora-agent]" in host.run(start)
    cluster.wait_for_members()
    host.run("aurora host activate one")
    wait_for("the data of both starts", lambda: host.run("curl -fsS -m 5 localhost:8001") == "x\nx")
    host.run(delete)
    host.shut_down()
    host.boot()
    cluster.wait_for_members()
    assert "config_changed" not in doctor_notes(host)
    assert "/srv/aurora-agent" in host.run(find_mounts)
    host.run("systemctl is-active aurora-agent")
    # As after an interruption before the mount.
    host.run("systemctl stop aurora-agent; /usr/lib/aurora/end-tasks; umount /var/lib/aurora/agent")
    host.run("systemctl start aurora-agent; test /srv/aurora-agent -ef /var/lib/aurora/agent; aurora host config")
    assert host.run("cat /var/lib/aurora/agent/agent_id") == identity


def host_is_restored_on_other_hardware(cluster):
    """Continues with the job of the previous step, which records each start in its data."""
    [host] = cluster.hosts
    starts = wait_for("the job", lambda: host.run("curl -fsS -m 5 localhost:8001"))
    identity = host.run("cat /var/lib/aurora/agent/agent_id")
    host.crash()
    host.write("/etc/machine-id", "")
    shell(f"ip -n {host.id} link set eth0 address 02:00:00:00:00:01")
    host.boot()
    wait_for("its next start", lambda: host.run("curl -fsS -m 5 localhost:8001") == f"{starts}\nx")
    assert host.run("cat /var/lib/aurora/agent/agent_id") != identity
    assert "other copy" not in host.run("aurora data list")


def installed_manual_has_no_broken_links(cluster):
    [host] = cluster.hosts
    manual = host.path("/usr/share/doc/aurora-tools/manual")
    expected = sorted(page.name for page in (PROJECT / "packaging/manual").glob("*.md"))
    assert sorted(page.name for page in manual.iterdir()) == expected
    for page in [*manual.iterdir(), manual.parent / "README.md"]:
        for target in re.findall(r"\]\(([^):#]+)[)#]", page.read_text()):
            assert (page.parent / target).exists(), f"{page.name}: {target}"
