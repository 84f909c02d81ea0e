"""A step that sends concurrent anonymous requests of the maximum size to the packaged schedulers."""

import contextlib
import re
import socket
from concurrent.futures import ThreadPoolExecutor

from hosts import PROJECT

CLIENTS = 64
BODY_BYTES = 8 << 20
PEAK_KB_MAX = 250_000
# A request to /tasks for the logs of 2,000,000 tasks with empty IDs. tests/e2e has the worst body for each route.
BODY = (b"\0\0\x80\x89\x7a" + bytes(8_000_000) + b"\0\0\0\0\x01").ljust(BODY_BYTES, b"\0")


def routes():
    """Yields the method and an example path of each route in the manual that takes a body."""
    page = (PROJECT / "packaging/manual/http-routes.md").read_text()
    for method, paths in re.findall(r"^\| [A-Z, ]*?(POST|PUT)[A-Z, ]* \| (`.*?`) \|", page, re.M):
        for path in paths.replace("`", "").split(", "):
            path = path.replace(":method", "createJob").replace(":digest", "0" * 64).replace(":instance", "0")
            yield method, re.sub(r"[:*]", "", path)


def send(cluster, host, method, path):
    """Returns the status, or None if the scheduler closed the connection before the body was complete."""
    head = f"{method} {path} HTTP/1.1\r\nHost: {host.name}\r\nContent-Length: {BODY_BYTES}\r\n\r\n"
    plain = socket.create_connection((host.address, 8081), timeout=120)
    with cluster.tls.wrap_socket(plain, server_hostname=host.name) as connection:
        with contextlib.suppress(OSError):
            connection.sendall(head.encode())
            connection.sendall(BODY)
        with contextlib.suppress(OSError, IndexError):
            return int(connection.recv(64).split()[1])
    return None


def anonymous_requests_take_bounded_memory(cluster):
    pids = {host: host.main_pid("aurora-scheduler") for host in cluster.hosts}
    assert len(list(routes())) >= 12
    for host in cluster.leader(), cluster.follower():
        for route in routes():
            with ThreadPoolExecutor(CLIENTS) as pool:
                requests = [pool.submit(send, cluster, host, *route) for _ in range(CLIENTS)]
            statuses = {it.result() for it in requests} - {None}
            assert statuses and min(statuses) >= 300, (host.name, route, statuses)
    for host, pid in pids.items():
        assert host.main_pid("aurora-scheduler") == pid, f"the scheduler on {host.name} was restarted"
        peak = int(host.run(f"grep VmHWM /proc/{pid}/status").split()[1])
        print(f"peak memory of the scheduler on {host.name}: {peak} kB")
        assert peak < PEAK_KB_MAX
