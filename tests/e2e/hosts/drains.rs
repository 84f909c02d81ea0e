//! Drains to a host on which a service starts, but does not work.

use super::join::Network;
use aurora_harness::world::{text, wait};

/// Without the file `/run/needed`, `/page` fails, while the check still passes.
const SERVER: &str = "import http.server, os
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200 if self.path == '/up' or os.path.exists('/run/needed') else 500)
        self.send_header('Content-Length', '0')
        self.end_headers()
http.server.ThreadingHTTPServer(('127.0.0.1', int(os.environ['PORT'])), Handler).serve_forever()";
const JOB: &str =
    "jobs = [Service(cluster='local', role='games', environment='prod', name='web', isolate=False,
    expose=Expose('http', 7000, check='/up'), files='server.py', command='exec python3 server.py',
    update_config=UpdateConfig(watch_secs=2))]";
const VISIT: &str = "curl -fs -m 5 127.0.0.1:7000/page";

#[test]
fn service_stays_until_its_replacement_serves_the_visitors() {
    let Some(network) = Network::new() else {
        return;
    };
    let [one, two] = [("one", 1), ("two", 2)].map(|(name, at)| network.host(name, at, "deb"));
    one.initialize();
    one.ok(&format!(
        "cd /run; touch needed; cat > server.py <<'END'\n{SERVER}\nEND\ncat > web.aurora <<'END'\n{JOB}\nEND
         aurora deploy --yes web.aurora"
    ));
    two.ok(&one.invite(""));
    wait("the port", || one.run(VISIT).status.success());
    one.ok(&format!(
        "until test -e /run/done; do {VISIT}; sleep 0.2; done > /dev/null 2>&1 &"
    ));
    one.run("aurora host drain one --timeout 1s");
    wait("the rejection", || {
        text(&one.run("aurora doctor")).contains("on two, the new task failed")
    });
    wait("the old task's traffic", || one.run(VISIT).status.success());

    two.ok("touch /run/needed");
    one.prints("aurora host drain one 2>&1", "one is drained");
    one.ok(&format!("touch /run/done; {VISIT}"));
}
