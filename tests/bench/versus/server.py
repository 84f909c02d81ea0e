"""The web service: it replies with its version and PID, and finishes its requests after SIGTERM.

It listens on $PORT, or on any free port, and then writes that port to a file in PID_DIR that is named after its PID.
"""

import os
import signal
import threading
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import TCPServer

# Each version has its own directory. This is the line that the benchmark edits.
PID_DIR = Path("")
# The status of the page that clients request. A broken release still answers other paths.
WORK_STATUS = 200


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        body = f"{PID_DIR.name} {os.getpid()}".encode()
        self.send_response(WORK_STATUS if self.path == "/work" else 200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


if __name__ == "__main__":
    with TCPServer(("127.0.0.1", int(os.environ.get("PORT", "0"))), Handler) as server:
        signal.signal(signal.SIGTERM, lambda *_: threading.Thread(target=server.shutdown).start())
        (PID_DIR / str(os.getpid())).write_text(str(server.server_address[1]))
        server.serve_forever(poll_interval=0.02)
