"""Continuous load on the example application, through every host's exposed port."""

import contextlib
import http.client
import os
import threading
import time
import uuid

from hosts import wait_for

PORT = 8000
IS_LONG = os.environ.get("AURORA_LONG") == "1"
# An order opens a database connection, which takes far more processor time than a page. With a load that saturates the
# machine, every other step is slow too.
REQUESTS_PER_ORDER = 2 if IS_LONG else 20
# Of all clients together.
REQUESTS_PER_SEC_MAX = 120 if IS_LONG else 60


class Client(threading.Thread):
    """Reads the home page and places orders. It never retries."""

    def __init__(self, host, keep_alive, orders, is_local=False):
        super().__init__(daemon=True)
        self.host, self.keep_alive, self.orders, self.is_local = host, keep_alive, orders, is_local
        self.connection = http.client.HTTPConnection("localhost" if is_local else host.address, PORT, timeout=60)
        self.done = threading.Event()
        self.pause = 0.05
        self.requests, self.reused, self.failures = 0, 0, []

    def send(self):
        is_order = self.orders is not None and self.requests % REQUESTS_PER_ORDER == 1
        order = uuid.uuid4().hex if is_order else None
        self.reused += self.connection.sock is not None
        self.connection.request(*(("POST", "/orders", order) if order else ("GET", "/")))
        response = self.connection.getresponse()
        body = response.read()
        assert response.status == (201 if order else 200), (response.status, body)
        if order:
            self.orders.add(order)

    def run(self):
        if self.is_local:
            self.host.enter_network()
        while not self.done.wait(self.pause):
            started = time.monotonic()
            try:
                self.send()
            except Exception as error:
                self.failures.append(
                    f"{time.strftime('%T')} {self.host.name} keep-alive={self.keep_alive}, request {self.requests} "
                    f"after {time.monotonic() - started:.1f} s: {error!r}"
                )
                self.connection.close()
            self.requests += 1
            if not self.keep_alive:
                self.connection.close()
        self.connection.close()


def load(cluster, hosts=None, has_orders=True, is_local=False):
    """No request may fail while the block runs, with or without keep-alive. Yields the clients."""
    hosts = hosts or cluster.hosts
    orders = cluster.orders if has_orders else None
    return running([Client(host, keep_alive, orders, is_local) for host in hosts for keep_alive in (False, True)])


@contextlib.contextmanager
def running(clients):
    def wait_for_requests(count):
        goals = [(it, it.requests + count) for it in clients]
        wait_for("the load", lambda: all(it.requests > goal for it, goal in goals), interval=0.1)

    for client in clients:
        client.pause = max(client.pause, len(clients) / REQUESTS_PER_SEC_MAX)
        client.start()
    try:
        # Both waits include an order of each client.
        wait_for_requests(5)
        yield clients
        wait_for_requests(max(5, REQUESTS_PER_ORDER))
    finally:
        for client in clients:
            client.done.set()
        for client in clients:
            client.join()
    failures = [failure for client in clients for failure in client.failures]
    assert not failures, f"{len(failures)} of {sum(it.requests for it in clients)} requests failed: {failures[:5]}"
