"""A web server. Usage: server.py DIRECTORY VERSION

The part of VERSION before a dot selects its behavior. Like Uvicorn, it closes its port on SIGTERM, and then waits for
its responses to end.
"""

import fcntl
import http.server
import itertools
import os
import signal
import sys
import threading
import time
from pathlib import Path

directory, version = Path(sys.argv[1]), sys.argv[2]
behavior, _, argument = version.partition(".")[0].partition("-")
numbers = itertools.count(1)
FIXED_STATUSES = {"/bug": 500, "/limited": 429, "/maintenance": 503, "/wp-login.php": 404}


def has_database():
    """The database accepts one process."""
    try:
        fcntl.flock(database, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def is_in_maintenance(path, is_visitor):
    return path != "/up" and (directory / "down").exists() or is_visitor and (directory / "domain-down").exists()


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def is_broken(self):
        if self.path == "/":
            return behavior == "pages" and argument == "all"
        return {
            "flaky": lambda: next(numbers) % int(argument) == 0,
            "route": lambda: self.path.startswith("/cart"),
            "instance": lambda: os.environ["INSTANCE"] == "0",
            "secret": lambda: os.environ["PASSWORD"] != "right",
            "pages": lambda: True,
            "posts": lambda: self.command == "POST",
            "pooled": lambda: not has_database(),
        }.get(behavior, lambda: (directory / "outage").exists())()

    def status(self):
        is_visitor = self.headers["Host"].endswith(".example.com") and self.headers["X-Forwarded-Proto"] == "https"
        if behavior == "localhost" and is_visitor or argument in ("all", "domain") and not is_visitor:
            return 400
        if behavior == "limited":
            return 503 if next(numbers) <= 5 else 429
        if self.path == "/up" and (directory / "limit").exists():
            return 429
        if behavior == "unavailable" and self.path != "/up" or is_in_maintenance(self.path, is_visitor):
            return 503
        if behavior == "busy" and self.path != "/":
            return 503
        if behavior == "root" and self.path == "/":
            return int(argument)
        if self.path in FIXED_STATUSES:
            return FIXED_STATUSES[self.path]
        statuses = {"missing": 200 if self.path == "/up" else 404, "circle": 301, "away": 302}
        return 500 if self.is_broken() else statuses.get(behavior, 200)

    def begin(self, status, **headers):
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name.replace("_", "-"), value)
        self.end_headers()

    def trickle(self, seconds):
        for _ in seconds:
            self.wfile.write(b"x" * 1000)
            time.sleep(1)

    def do_GET(self):
        if self.path == "/events":
            self.begin(200, Content_Type="text/event-stream; charset=utf-8")
            return self.trickle(itertools.count())
        if self.path == "/socket":
            self.begin(101, Upgrade="websocket", Connection="Upgrade")
            return self.trickle(itertools.count())
        if self.path == "/download":
            self.begin(200, Content_Length="30000", Connection=self.headers["Connection"] or "keep-alive")
            return self.trickle(range(30))
        while behavior == "hangs" and self.path != "/" or (directory / "deadlock").exists():
            time.sleep(0.5)
        time.sleep({"/poll": 25, "/report": 3}.get(self.path, 0.3 if behavior == "slow" else 0))
        status = self.status()
        location = f"https://{self.headers['Host']}{self.path}" if behavior == "circle" else "/login"
        if behavior == "away":
            location = "http://localhost:3000/"
        if behavior == "port" and self.path == "/":
            status, location = 302, f"http://{self.headers['Host'].split(':')[0]}:{self.server.server_port}/app"
        if behavior == "session" and self.headers["Cookie"] != "seen=1":
            return self.begin(302, Location=self.path, Set_Cookie="seen=1; Path=/; HttpOnly", Content_Length="0")
        self.close_connection |= behavior == "truncated"
        missing = behavior == "truncated" and self.path != "/"
        self.begin(status, Location=location, Content_Length=str(len(version) + missing))
        return self.wfile.write(version.encode())

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.do_GET()

    def log_message(self, *_):
        pass


class Server(http.server.ThreadingHTTPServer):
    daemon_threads = behavior == "hangs"
    request_queue_size = 512

    def handle_error(self, *_):
        pass


def leak():
    time.sleep(int(argument))
    held = [b"x" * (8 << 20) for _ in range(16)]
    time.sleep(600 * len(held))


database = (directory / "database").open("w")
if behavior == "late":
    time.sleep(20)
if behavior == "crashes":
    threading.Timer(int(argument), os._exit, [1]).start()
if behavior == "leaks":
    threading.Thread(target=leak, daemon=True).start()
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
try:
    with Server(("127.0.0.1", int(os.environ["PORT"])), Handler) as server:
        server.serve_forever()
finally:
    if behavior == "saves":
        time.sleep(5)
        (directory / "saved").touch()
