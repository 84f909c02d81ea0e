"""The four places that show a problem: `aurora doctor`, the overview page, a webhook and a real Prometheus."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlencode

from cluster import request
from hosts import CURL_AS_ROOT, wait_for

PROMETHEUS_PORT, WEBHOOK_PORT = 9090, 8065


class Monitors:
    def __init__(self, cluster):
        self.cluster, self.address = cluster, cluster.network.outside
        self.url = f"http://{self.address}:{WEBHOOK_PORT}"
        # The path and body of every notification.
        self.messages = messages = []

        class Webhook(BaseHTTPRequestHandler):
            def do_POST(self):
                messages.append((self.path, json.loads(self.rfile.read(int(self.headers["Content-Length"])))))
                self.send_response(204)
                self.end_headers()

            def log_message(self, *args):
                pass

        server = ThreadingHTTPServer((self.address, WEBHOOK_PORT), Webhook)
        threading.Thread(target=server.serve_forever, daemon=True).start()

    def start_prometheus(self, host):
        """Scrapes only `host`, with the rules that its package installed."""
        directory = self.cluster.network.directory / "prometheus"
        directory.mkdir()
        scrape = {
            "job_name": "aurora",
            "scheme": "https",
            "tls_config": {"ca_file": str(host.path("/etc/aurora/ca.pem"))},
            "static_configs": [{"targets": [f"{host.address}:8081"]}],
        }
        config = {
            "global": {"scrape_interval": "4s", "evaluation_interval": "2s"},
            "rule_files": [str(host.path("/usr/share/aurora/prometheus/aurora.rules.yml"))],
            "scrape_configs": [scrape],
        }
        (directory / "config").write_text(json.dumps(config))
        flags = [f"--storage.tsdb.path={directory}", f"--web.listen-address={self.address}:{PROMETHEUS_PORT}"]
        self.cluster.network.start_server("prometheus", ["prometheus", f"--config.file={directory}/config", *flags])

    def query(self, expression):
        status, text = request(self.address, PROMETHEUS_PORT, "/api/v1/query?" + urlencode({"query": expression}))
        assert status == 200, text
        return json.loads(text)["data"]["result"]

    def doctor(self, host):
        result = host.attempt("aurora doctor --json", "shop")
        report = json.loads(result.stdout)
        assert result.returncode == ["ok", "warning", "critical"].index(report["status"]), result
        assert all(problem["remedy"] for problem in report["problems"]), report
        return report["problems"]

    def statuses(self, kind, subject, path="/cluster"):
        return [it["status"] for to, it in self.messages if (to, it["kind"], it["subject"]) == (path, kind, subject)]

    def expect(self, host, problems, are_present):
        """Waits until all four places agree. Each problem is a pair of kind and subject."""

        def agree():
            listed = {(it["kind"], it["subject"]) for it in self.doctor(host)}
            page = host.run(f"{CURL_AS_ROOT}/scheduler | grep -o 'data-kind=[^ ]*' || :")
            alerts = [it["metric"] for it in self.query('ALERTS{alertstate="firing"}')]
            firing = {(it["alertname"], it.get("subject", "")) for it in alerts}
            for kind, subject in problems:
                places = {
                    "doctor": (kind, subject) in listed,
                    "page": f'data-kind="{kind}"' in page,
                    "rule": ("Aurora" + kind.title().replace("_", ""), subject) in firing,
                    "webhook": self.statuses(kind, subject)[-1:] == ["firing"],
                }
                assert set(places.values()) == {are_present}, (kind, places, listed, self.statuses(kind, subject))
            return True

        wait_for("the problems" if are_present else "the problems to clear", agree, timeout=300, interval=2)
        for problem in problems:
            statuses = self.statuses(*problem)
            assert statuses == (["firing"] if are_present else ["firing", "resolved"]), (problem, statuses)
