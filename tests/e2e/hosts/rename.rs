//! A scheduler whose host gets a name that the others cannot resolve.

use super::join::{Host, Network};
use aurora_harness::world::{text, wait};

fn wait_for_output(host: &Host, command: &str, part: &str) {
    wait(part, || text(&host.run(command)).contains(part));
}

fn leads(host: &Host) -> bool {
    host.run("curl -fs 127.0.0.1:8081/leaderhealth")
        .status
        .success()
}

#[test]
fn new_name_is_adopted_only_once_the_others_reach_it() {
    let Some(network) = Network::new() else {
        return;
    };
    let [one, two, three] =
        [("one", 1), ("two", 2), ("three", 3)].map(|(name, at)| network.host(name, at, "deb"));
    let others = [&two, &three];
    one.initialize();
    for host in others {
        host.ok(&one.invite("--scheduler"));
    }
    one.ok("systemctl stop aurora-scheduler aurora-agent; hostname uno; echo 127.0.1.1 uno >> /etc/hosts");
    one.ok("systemctl start aurora-scheduler aurora-agent");
    wait_for_output(&two, "aurora doctor", "one:8083 was renamed to uno:8083");
    let elect_one = || {
        wait("the renamed scheduler to lead", || {
            if let Some(leader) = others.iter().find(|it| leads(it)) {
                leader.ok("systemctl stop aurora-scheduler; systemctl start aurora-scheduler");
            }
            leads(&one)
        })
    };
    elect_one();
    two.create_job("three");
    assert!(two.invite("").contains("join one:8083"));
    let known_leader = "grep 'the leader is' /var/log/aurora-scheduler.log | tail -n 1";
    wait_for_output(&three, known_leader, "one:8081");

    three.ok("sed -i 's/ one$/ gone/' /etc/hosts");
    wait("a reachable leader", || others.iter().any(|it| leads(it)));
    three.ok("sed -i 's/ gone$/ one/' /etc/hosts");
    elect_one();

    two.ok("echo 10.0.0.1 uno >> /etc/hosts");
    wait_for_output(
        &two,
        "aurora host list",
        "three:8083 cannot connect to uno:8083",
    );
    three.ok("echo 10.0.0.1 uno >> /etc/hosts");
    wait_for_output(&three, known_leader, "uno:8081");
    assert!(two.invite("").contains("join uno:8083"));
}
