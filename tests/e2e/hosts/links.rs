//! Connections between hosts during rotations and removals.

use super::join::{Host, Network};
use aurora_harness::world::wait;

const JOB: &str =
    "jobs = [Service(cluster='local', role='games', environment='prod', name='db',
    expose=Expose('http', 7000, http=False), constraints={'host': 'two'}, command='exec python3 -m http.server $PORT')]";
/// Opens an idle connection, and creates a file when it is closed.
const HOLD: &str = "bash -c 'cat < /dev/tcp/127.0.0.1/7000; touch /run/closed' > /dev/null 2>&1 &";

fn reaches(host: &Host, seconds: u32) -> bool {
    host.run(&format!("curl -fs -m {seconds} 127.0.0.1:7000"))
        .status
        .success()
}

#[test]
fn key_changes_cut_only_the_links_of_a_removed_host() {
    let Some(network) = Network::new() else {
        return;
    };
    let [one, two, three] =
        [("one", 1), ("two", 2), ("three", 3)].map(|(name, at)| network.host(name, at, "deb"));
    one.initialize();
    two.ok(&one.invite(""));
    three.ok(&one.invite(""));
    one.ok(&format!(
        "cd /run; cat > db.aurora <<'END'\n{JOB}\nEND\naurora deploy --yes db.aurora"
    ));
    wait("the port", || reaches(&one, 5) && reaches(&three, 5));
    for host in [&two, &three] {
        host.ok("kill -KILL $(cat /run/aurora-agent.pid)");
    }
    three.ok(HOLD);
    one.prints("aurora host remove three 2>&1", "Not confirmed yet by two:");

    // The next forwarder has never had the key that the other host still has.
    one.ok("kill -KILL $(pgrep -u 65533)");
    wait("a link to the host without an agent", || reaches(&one, 5));
    one.ok(HOLD);
    three.ok("test ! -e /run/closed");

    two.ok("systemctl start aurora-agent");
    wait("the confirmation", || {
        !one.ok("aurora host remove three 2>&1")
            .contains("Not confirmed")
    });
    wait("the removed host's link to close", || {
        three.run("test -e /run/closed").status.success()
    });
    one.ok("aurora host rotate-keys");
    assert!(!reaches(&three, 1));
    assert!(reaches(&one, 30));
    one.ok("test ! -e /run/closed");
}
