//! `aurora setting`, on hosts with the packages' files. Covers the commands for settings in configuration.md,
//! containers.md, isolation.md and monitoring.md.

use super::cluster_backup::await_problem;
use super::join::{AS_USER, Host, Network};
use aurora_harness::engine;
use aurora_harness::world::{text, wait};

const SET: &str = "aurora setting set";
const CERTIFICATE: &str = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=one \
    -addext subjectAltName=IP:10.0.0.1 -keyout /run/tls.key -out /run/tls.pem";

/// Writes a job file, and returns the command with which a user deploys it.
fn job(host: &Host, name: &str, fields: &str) -> String {
    let file = format!("/run/{name}.aurora");
    host.ok(&format!(
        "echo \"jobs = [Job(role='games', name='{name}', command='echo done', {fields})]\" > {file}"
    ));
    format!("{AS_USER} aurora deploy {file}")
}

#[test]
fn settings_replace_copied_flags_but_not_those_of_an_operator() {
    let Some(network) = Network::new() else {
        return;
    };
    let one = network.host("one", 1, "deb");
    one.ok("echo -max_tasks_per_job=1 > /etc/aurora/scheduler.d/local.flags");
    one.initialize();
    let [two, _three] = [("two", 2, "deb"), ("three", 3, "rpm")].map(|(name, number, family)| {
        let host = network.host(name, number, family);
        host.ok(&format!(
            "echo -max_files_size={number}MB > /etc/aurora/scheduler.d/local.flags"
        ));
        host.ok(&one.invite("--scheduler"));
        host
    });
    two.rejects(
        &format!("{AS_USER} {SET} allow_burst false"),
        "Cannot change",
    );
    two.ok(&format!("{SET} -allow_privileged_ports=shop:443"));
    let web = job(&two, "web", "service=True, expose=80") + " --dry-run";
    let remedy = format!("{SET} allow_privileged_ports games:80,shop:443");
    two.rejects(&web, &remedy);
    two.ok(&format!("{remedy} && {web}"));
    one.prints(
        "cat /var/log/aurora/audit.log",
        "allow_privileged_ports=games:80,shop:443",
    );

    two.prints(
        &format!("{SET} max_tasks_per_job 2 2>&1"),
        "differs on one (own flag: 1)",
    );
    two.ok(&format!(
        "{SET} max_files_size 2048KB && {SET} close_task_ports false"
    ));
    assert_eq!(
        two.ok("aurora setting list | tail -n +3 | xargs"),
        "close_task_ports false max_files_size 2048KB three (own flag: 3145728B) \
         max_tasks_per_job 2 one (own flag: 1)\n"
    );
    await_problem(
        &two,
        "flags on one differ from the cluster's settings: max_tasks_per_job",
    );
    let pair = job(&two, "pair", "instances=2, isolate=False") + " --dry-run";
    two.rejects(&pair, "between 1 and 1");
    one.ok("systemctl stop aurora-scheduler");
    two.ok(&pair);
    two.ok(&format!(
        "{SET} require_isolation '*' && {SET} allow_paths shop:/srv/media"
    ));
    two.rejects(&pair, "isolate=True");
    two.ok(&format!("aurora setting unset require_isolation && {pair}"));
}

#[test]
fn invalid_settings_are_rejected() {
    let Some(network) = Network::new() else {
        return;
    };
    let one = network.host("one", 1, "deb");
    one.initialize();
    one.ok(&format!(
        "{CERTIFICATE}; cd /run; cat tls.pem tls.key tls.pem tls.key > pairs; echo '{{}}' > empty"
    ));
    for (arguments, expected) in [
        ("allow_brust true", "did you mean 'allow_burst'"),
        ("allow_burst maybe", "expected true or false"),
        ("allow_privileged_ports 80", "ROLE:PORT"),
        ("http_port 1", "/etc/aurora/scheduler.d/local.flags"),
        ("work_dir /a", "/etc/aurora/agent.d/local.flags"),
        ("acme_server http://one", "https://"),
        ("acme_email 'a@b {'", "email address"),
        ("acme_ca_file pairs", "remove the private key"),
        ("edge_certificates_file tls.pem", "no private key"),
        ("docker_config empty", "expected credentials"),
        ("notify_url TOKEN", "-notify_url"),
        ("notify_urll TOKEN", "no such setting"),
    ] {
        one.rejects(&format!("cd /run; {SET} {arguments}"), expected);
    }
    assert_eq!(one.ok("aurora setting list --json"), "[]\n");
    one.ok("! grep -r TOKEN /var/log");
    one.prints(
        &format!("{SET} edge_certificates_file /run/pairs"),
        "(hidden)",
    );
}

#[test]
fn tasks_and_notifications_follow_a_setting() {
    let Some(network) = Network::new() else {
        return;
    };
    let one = network.host("one", 1, "deb");
    one.initialize();
    one.ok(&format!("{SET} task_nofile 321"));
    one.create_job("one");
    wait("the process", || {
        one.run("pgrep -u games -x sleep").status.success()
    });
    one.ok("grep 'open files *321 ' /proc/$(pgrep -u games -x sleep)/limits");

    one.ok("python3 -m http.server --bind 127.0.0.1 9000 > /run/requests 2>&1 &");
    one.ok(&format!(
        "echo http://127.0.0.1:9000/hook | {SET} notify_url"
    ));
    one.ok("aurora agent -hostname=own -work_dir=/run/own -observer_port=-1 -task_nofile=99 > /run/own.log 2>&1 &");
    await_problem(
        &one,
        "flags on own differ from the cluster's settings: task_nofile",
    );
    wait("the notification", || {
        one.ok("cat /run/requests").contains("POST /hook")
    });
}

/// Stops the agent during a pull, and restarts it while no scheduler can send it the settings.
fn assert_restarted_agent_waits_for_settings(one: &Host) {
    one.ok("kill -STOP $(cat /run/registry.pid); aurora job create local/games/prod/first /run/first.aurora");
    wait("the launch", || {
        one.ok("ls /var/lib/aurora/agent/tasks").contains("first")
    });
    one.ok("kill -KILL $(cat /run/aurora-agent.pid); systemctl stop aurora-scheduler aurora-agent");
    one.ok("kill -CONT $(cat /run/registry.pid)");
    one.ok("systemctl start aurora-agent; sleep 1; systemctl start aurora-scheduler");
    wait("the task", || {
        let status = one.ok("aurora job status local/games/prod/first");
        assert!(!status.contains("Cannot pull"), "{status}");
        status.contains("FINISHED")
    });
}

#[test]
fn private_image_needs_no_credentials_of_the_user_and_no_file_on_a_new_host() {
    let Some((network, engine)) = Network::new().zip(engine::start("settings")) else {
        return;
    };
    let one = network.host("one", 1, "deb");
    one.ok(&format!(
        "{CERTIFICATE}; PATH='{}' REGISTRY_HTTP_ADDR=:5000 REGISTRY_HTTP_TLS_CERTIFICATE=/run/tls.pem \
         REGISTRY_HTTP_TLS_KEY=/run/tls.key docker-registry serve {}/registry-{}.yml > /run/registry.log 2>&1 & \
         echo $! > /run/registry.pid",
        std::env::var("PATH").unwrap(), engine.dir.display(), engine.private
    ));
    one.initialize();
    wait("the registry", || {
        !one.ok("ss -Hltn 'sport = :5000'").is_empty()
    });
    let image = "image='10.0.0.1:5000/tools/box:1', network='host'";
    let plan = job(&one, "first", image) + " --dry-run 2>&1";
    one.ok(&format!("{SET} insecure_registries other"));
    one.prints(&plan, "set insecure_registries other,10.0.0.1:5000");
    one.ok(&format!("{SET} registry_ca_file /run/tls.pem"));
    one.prints(&plan, "set docker_config FILE");
    let login = "bWU6c2VjcmV0";
    one.ok(&format!(
        r#"echo '{{"auths": {{"10.0.0.1:5000": {{"auth": "{login}"}}}}}}' | {SET} docker_config"#
    ));
    one.ok("aurora host rotate-keys");
    assert_restarted_agent_waits_for_settings(&one);

    let two = network.host("two", 2, "deb");
    two.ok(&one.invite(""));
    let deploy = one.run(&job(
        &one,
        "second",
        &format!("{image}, constraints={{'host': 'two'}}"),
    ));
    let is_pinned = text(&deploy).contains("tools/box:1 (");
    assert!(deploy.status.success() && is_pinned, "{}", text(&deploy));
    assert!(!one.ok("aurora setting list --json").contains(login));
    for host in [one, two] {
        assert_eq!(
            host.ok(&format!(
                "grep -rls {login} /var/lib /var/log /etc/aurora; true"
            )),
            ""
        );
    }
}
