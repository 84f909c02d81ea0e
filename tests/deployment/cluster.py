"""The schedulers and the application, as a client outside the hosts sees them."""

import contextlib
import http.client
import itertools
import json
import threading
import uuid

from hosts import wait_for


def request(address, port, path, body=None, tls=None):
    """Sends a GET, or a POST if there is a body. Returns the status and the response body."""
    if tls:
        connection = http.client.HTTPSConnection(address, port, timeout=30, context=tls)
    else:
        connection = http.client.HTTPConnection(address, port, timeout=30)
    with contextlib.closing(connection):
        connection.request("GET" if body is None else "POST", path, body, {"Content-Type": "application/json"})
        response = connection.getresponse()
        return response.status, response.read().decode(errors="replace")


class Cluster:
    def __init__(self, network):
        self.network = network
        self.hosts = network.members
        # Set when TLS and authentication are enabled.
        self.tls = None
        # Every order that the application has acknowledged.
        self.orders = set()
        # Every value that its secret has had.
        self.secrets = []
        self.last_leader = None

    def request(self, host, path, body=None):
        return request(host.address, 8081, path, body, self.tls)

    def leader(self):
        def leads(host):
            with contextlib.suppress(OSError):
                return host.system.poll() is None and self.request(host, "/readyz")[0] == 200

        candidates = sorted(self.hosts, key=lambda it: it is not self.last_leader)
        self.last_leader = wait_for("a leader", lambda: next(filter(leads, candidates), None))
        return self.last_leader

    def follower(self):
        """A host that does not lead, unless there is only one."""
        leader = self.leader()
        return next((host for host in self.hosts if host is not leader), leader)

    def client(self, command, user):
        return self.follower().run(command, user)

    def query(self, path, body=None):
        def attempt():
            status, text = self.request(self.leader(), path, body)
            assert status == 200 and "ERROR_TRANSIENT" not in text, f"{status} {text}"
            return json.loads(text)

        return wait_for(path, attempt)

    def tasks(self, job, *statuses):
        """Returns the job's tasks in these states, by ID."""
        query = json.dumps({"query": {"jobName": job, "statuses": statuses}})
        tasks = self.query("/apibeta/getTasksWithoutConfigs", query)["result"]["scheduleStatusResult"]["tasks"]
        return {task["assignedTask"]["taskId"]: task for task in tasks}

    def services(self):
        return {*self.tasks("db", "RUNNING"), *self.tasks("web", "RUNNING")}

    def web_endpoints(self):
        endpoints = self.query("/endpoints")["jobs"].get("shop/prod/web", [])
        return [(self.network.addresses[endpoint["host"]], endpoint["port"]) for endpoint in endpoints]

    def place_order(self, endpoint):
        order = uuid.uuid4().hex
        response = request(*endpoint, "/orders", order)
        assert response == (200, "ok"), response
        self.orders.add(order)

    def select(self, table):
        status, text = request(*self.web_endpoints()[0], f"/{table}")
        assert status == 200, text
        return text.splitlines()

    def wait_until_serving(self):
        """Waits until all three web instances store orders, then checks that no order was lost."""

        def is_serving():
            endpoints = self.web_endpoints()
            for endpoint in endpoints:
                self.place_order(endpoint)
            return len(endpoints) == 3 and len(self.services()) == 4

        wait_for("the application", is_serving)
        assert not self.orders - set(self.select("orders")), "acknowledged orders are missing"

    def wait_for_members(self):
        """Waits until every scheduler knows the leader and every agent is connected."""

        def has_joined(host):
            metrics = request(host.address, 1338, "/vars", tls=self.tls)[1]
            return "agent_connected 1" in metrics and self.request(host, "/leaderhealth")[0] in (200, 503)

        wait_for("all schedulers and agents", lambda: all(map(has_joined, self.hosts)))

    @contextlib.contextmanager
    def undisturbed(self):
        """Places orders while the block runs. No request may fail, and no service task may be replaced."""
        services, endpoints, orders = self.services(), itertools.cycle(self.web_endpoints()), len(self.orders)
        done, failures = threading.Event(), []

        def load():
            while not done.wait(0.2):
                try:
                    self.place_order(next(endpoints))
                except Exception as error:
                    failures.append(error)

        thread = threading.Thread(target=load, daemon=True)
        thread.start()
        try:
            yield
            self.wait_for_members()
            wait_for("the load", lambda: failures or len(self.orders) > orders + 3)
        finally:
            done.set()
            thread.join()
        assert not failures, f"{len(failures)} requests failed, the first with {failures[0]!r}"
        self.wait_until_serving()
        assert self.services() == services, "tasks were replaced"
