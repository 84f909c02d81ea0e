//! Drop-in files, `aurora host config` and `aurora doctor` on a host with the packages' files.

use super::join::{Host, Network};
use aurora_harness::world::{text, wait};

const FILE: &str = "/etc/aurora/scheduler.d/local.flags";

#[track_caller]
fn expect(host: &Host, script: &str, status: i32, expected: &str) {
    let output = host.run(script);
    let text = text(&output);
    assert_eq!(output.status.code(), Some(status), "{text}");
    assert!(text.contains(expected) && !text.contains("TOKEN"), "{text}");
}

fn as_user(user: &str, command: &str) -> String {
    format!("setpriv --reuid {user} --regid $(id -g {user}) --init-groups {command}")
}

#[test]
fn configuration_is_checked_with_the_permissions_of_the_daemon() {
    let Some(network) = Network::new() else {
        return;
    };
    let (host, check) = (network.host("one", 1, "rpm"), "aurora host config");
    expect(&host, &as_user("nobody", check), 0, "-local_socket=");
    host.ok(&format!(
        "umask 077; echo -notify_url=http://one/TOKEN > {FILE}"
    ));
    let remedy = format!("chgrp aurora {FILE} && chmod g+r {FILE}");
    expect(&host, check, 2, &remedy);
    expect(
        &host,
        &as_user("aurora", "aurora-scheduler-startup"),
        1,
        &remedy,
    );
    host.ok(&remedy);
    expect(&host, check, 0, &format!("# {FILE}, line 1"));
    expect(&host, &format!("{check} --all --json"), 0, "cron_timezone");
    expect(&host, &as_user("nobody", check), 1, "incomplete");
    expect(
        &host,
        &format!("chmod o+w {FILE}; {check}"),
        1,
        "any user can change",
    );

    host.ok(&format!(
        "install -m 0600 /dev/null /etc/tls; printf '%s=/etc/tls\n' -tls_key_file -tls_certificate_file > {FILE}"
    ));
    expect(&host, check, 2, "chgrp aurora /etc/tls");
    // As on a new disk.
    host.ok("chown root /var/lib/aurora/scheduler");
    expect(&host, check, 2, "chgrp aurora /etc/tls");
    host.ok(&format!("sed -i s,/etc/,/root/, {FILE}"));
    expect(&host, check, 2, "/root/tls");
    assert!(!text(&host.run(check)).contains("chgrp"));
    host.ok("chmod 0600 /etc/sysconfig/aurora-scheduler");
    expect(&host, check, 2, "chgrp aurora /etc/sysconfig/");
    expect(
        &host,
        &as_user("aurora", "aurora-scheduler-startup"),
        1,
        "cannot read /etc/sysconfig/",
    );
}

#[test]
fn doctor_finds_a_scheduler_on_another_port_and_lost_settings() {
    let Some(network) = Network::new() else {
        return;
    };
    let host = network.host("one", 1, "deb");
    host.ok(&format!(
        "echo -http_port=9081 > {FILE}; sed -i s/8081/9081/ /etc/aurora/clusters.json"
    ));
    host.initialize();
    host.ok(
        "sed -i s/9081/8081/ /etc/aurora/clusters.json; echo SCHEDULER=a >> /etc/default/thermos",
    );
    host.ok("echo -typo > /etc/aurora/agent.d/a.flags");
    let report = text(&host.run("aurora doctor"));
    for expected in [
        "Set scheduler_uri to http://127.0.0.1:9081",
        "did you mean SCHEDULERS?",
        "a.flags, line 1",
    ] {
        assert!(report.contains(expected), "{report}");
    }
    assert!(!report.contains("daemon_down"), "{report}");
    // A later address responds, as another scheduler's would.
    host.ok("sed -i 's|:8081|&,http://localhost:9081|' /etc/aurora/clusters.json");
    expect(
        &host,
        "aurora doctor",
        2,
        "8081 with http://127.0.0.1:9081 in /etc/aurora/clusters.json, and keep",
    );
}

#[test]
fn changes_that_leave_tasks_or_the_log_behind_are_reported() {
    let Some(network) = Network::new() else {
        return;
    };
    let (host, check) = (network.host("one", 1, "deb"), "aurora host config");
    host.initialize();
    host.ok(
        "echo \"jobs = [Service(role='nobody', name='a', command='sleep 600', isolate=False)]\" > /run/a.aurora
         aurora deploy /run/a.aurora",
    );
    expect(&host, check, 0, "-work_dir=");
    let agent = "/etc/aurora/agent.d/local.flags";
    for (file, flag, expected) in [
        (
            agent,
            "-work_dir=/var/lib/new",
            "running in /var/lib/aurora/agent,",
        ),
        (
            FILE,
            "-native_log_file_path=/var/lib/aurora/scheduler/new",
            "has no log",
        ),
        (
            FILE,
            "-native_log_file_path=/var/lib/aurora/agent",
            "has no log",
        ),
        (FILE, "-peer_port=9083", "set -scheduler=127.0.0.1:9083"),
    ] {
        host.ok(&format!("echo {flag} > {file}"));
        expect(&host, check, 1, expected);
        host.ok(&format!("rm {file}"));
    }
    host.ok(&format!(
        "mv /var/lib/aurora/agent /var/lib/aurora/moved; echo -work_dir=/var/lib/aurora/moved > {agent}"
    ));
    expect(&host, check, 1, "running in /var/lib/aurora/agent,");
}

#[test]
fn root_without_privileges_reports_no_finding_for_a_check_that_cannot_run() {
    let Some(network) = Network::new() else {
        return;
    };
    let host = network.host("one", 1, "deb");
    host.initialize();
    wait("a healthy cluster", || {
        host.run("aurora doctor").status.success()
    });
    // The capabilities of monit's unit on Debian 13, and a set with which the switch fails halfway.
    let monit = "setpriv --bounding-set=-all,+dac_read_search,+net_raw,+sys_ptrace";
    for confined in [monit, "setpriv --bounding-set=-setuid"] {
        let doctor = format!("{confined} aurora doctor");
        expect(&host, &doctor, 0, "cannot switch to the daemon's user");
        let check = format!("{confined} aurora host config");
        expect(&host, &check, 1, "nothing was checked");
    }
    // That unit hides the home directories, which the agent can read.
    let (agent, doctor) = (
        "/etc/aurora/agent.d/local.flags",
        format!("{monit} aurora doctor"),
    );
    host.ok(&format!("echo -agent_key_file=/root/hidden > {agent}"));
    expect(&host, "aurora doctor", 1, "-agent_key_file");
    expect(&host, &doctor, 0, "has no problems");
    host.ok(&format!("echo -no_such_flag=1 > {agent}"));
    expect(&host, &doctor, 1, "no_such_flag");
}
