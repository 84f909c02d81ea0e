"""Sends one request after another to a web service, and records who replies."""

import http.client
import threading
import time
from collections.abc import Callable
from itertools import pairwise

INTERVAL_SECS = 0.01


def request(port: int) -> str | None:
    """Returns the body, nothing if the request fails, or None if the port refuses the connection."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=5)
    try:
        connection.request("GET", "/work")
        response = connection.getresponse()
        return response.read().decode() if response.status == 200 else ""
    except ConnectionRefusedError:
        return None
    except (OSError, http.client.HTTPException):
        return ""
    finally:
        connection.close()


class Load(threading.Thread):
    """Acts as an ideal load balancer over `ports`: it knows a new one at once, and skips those that are closed."""

    def __init__(self, ports: Callable[[], list[int]]) -> None:
        super().__init__(daemon=True)
        self.ports = ports
        self.is_done = threading.Event()
        self.failures = 0
        # The time, version and PID of each reply.
        self.replies: list[tuple[float, str, str]] = []

    def run(self) -> None:
        turn = 0
        while not self.is_done.wait(INTERVAL_SECS):
            ports, turn = self.ports(), turn + 1
            bodies = (request(ports[(turn + it) % len(ports)]) for it in range(len(ports)))
            if body := next((it for it in bodies if it is not None), ""):
                version, pid = body.split()
                self.replies.append((time.monotonic(), version, pid))
            else:
                self.failures += 1

    def longest_pause(self) -> float:
        """A request that is held instead of refused shows only here."""
        return max(later[0] - earlier[0] for earlier, later in pairwise(self.replies))

    def switched_at(self, version: str, instances: int) -> float | None:
        """Returns the time from which all instances had served `version`, and no other version replied."""
        first: dict[str, float] = {}
        last_other = 0.0
        for at, served, pid in list(self.replies):
            if served == version:
                first.setdefault(pid, at)
            else:
                last_other = at
        return max(last_other, *first.values()) if len(first) >= instances else None
