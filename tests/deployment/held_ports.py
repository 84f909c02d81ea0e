"""A step that restarts the scheduler in every way, while another user waits for its ports."""

from hosts import wait_for

UNIT = "aurora-scheduler"
# Exits as soon as it can listen on one of the ports.
LISTENER = """
import contextlib, itertools, socket, sys, time
for port, is_shared in itertools.cycle(itertools.product(sys.argv[1:], (0, 1))):
    with socket.socket() as server, contextlib.suppress(OSError):
        server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, is_shared)
        server.bind(("127.0.0.1", int(port)))
        server.listen()
        break
    time.sleep(0.005)
"""


def check_free(host, port):
    host.run(f"timeout 30 python3 /srv/listener.py {port}")


def ports_are_held_until_the_scheduler_is_stopped(cluster):
    [host] = cluster.hosts
    configuration = host.path(f"/etc/default/{UNIT}")
    original = configuration.read_text()
    host.write("/srv/listener.py", LISTENER)
    host.run("systemd-run --unit=listener --uid=nobody python3 /srv/listener.py 8081 8083")
    host.run(f"/etc/init.d/{UNIT} restart; apt install /srv/packages/next/*.deb")

    # After this crash, every start fails. Connections must be refused (status 7) instead of hanging.
    configuration.write_text(original + "HTTP_PORT=invalid\n")
    host.run(f"kill -KILL {host.main_pid(UNIT)}")
    wait_for("a failed start", lambda: host.run(f"systemctl show --value -p Result {UNIT}") == "exit-code")
    host.run("test -S /run/aurora/scheduler.sock")
    for target in "localhost:8081", "localhost:8083", "--unix-socket /run/aurora/scheduler.sock localhost":
        assert host.attempt(f"curl -m 10 {target}").returncode == 7, target
    configuration.write_text(original + "LIBPROCESS_IP=127.0.0.1\n")
    host.run(f"systemctl restart {UNIT}; systemctl is-active listener; systemctl stop listener")

    configuration.write_text(original)
    host.set_flags("scheduler", "port", "-http_port=8091\n")
    host.run(f"systemctl restart {UNIT}; curl -f localhost:8091/health")
    check_free(host, 8081)
    assert host.run(f"systemctl show --value -p NFileDescriptorStore {UNIT}") == "2"
    host.run(f"systemctl stop {UNIT}")
    for port in 8083, 8091:
        check_free(host, port)
    host.set_flags("scheduler", "port", "")
    host.run(f"systemctl start {UNIT}")
    cluster.wait_for_members()
