//! `aurora host invite` and `aurora host join`, on hosts with the packages' files and their own namespaces.

use aurora_harness::world::{AURORA, text, wait};
use aurora_testkit::{repository, require_program, require_root};
use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Output, Stdio};

const SCHEDULER_DIR: &str = "/var/lib/aurora/scheduler";

/// Every file that join may change, with a checksum if it is a key or a generated file.
const FILES: &str = "cd /var/lib/aurora; ls -d agent/fence scheduler/db/replica scheduler/db/set-aside/*/replica; \
    cksum scheduler/*.key scheduler/*.before-join.* $(ls -d /etc/aurora/joined/* | grep -v '.new$'); true";

/// A process that keeps namespaces alive until it is dropped.
struct Namespace(Child);

impl Namespace {
    /// Runs `unshare`, and waits for the first line of its command.
    fn start(args: &[&str]) -> Self {
        let mut command = Command::new("unshare");
        command.args(args).stdin(Stdio::piped());
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let line = BufReader::new(child.stdout.as_mut().unwrap())
            .lines()
            .next();
        assert_eq!(line.unwrap().unwrap(), "ready");
        Self(child)
    }

    fn ip(&self, script: &str) {
        let namespace = format!("--net=/proc/{}/ns/net", self.0.id());
        let mut command = Command::new("nsenter");
        let output = command.args([&namespace, "sh", "-ec", script]).output();
        let output = output.unwrap();
        assert!(output.status.success(), "{script}: {}", text(&output));
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        drop(self.0.stdin.take());
        drop(self.0.wait());
    }
}

/// An isolated bridge. Its hosts resolve `one` to `four` as 10.0.0.1 to 10.0.0.4.
pub(crate) struct Network(Namespace);

impl Network {
    pub(crate) fn new() -> Option<Self> {
        if !require_root() {
            return None;
        }
        require_program("ip")?;
        let namespace = Namespace::start(&["--net", "sh", "-c", "echo ready; cat"]);
        namespace.ip("ip link add hub type bridge; ip link set hub up");
        Some(Self(namespace))
    }

    /// A host whose packages are installed. No service runs.
    pub(crate) fn host(&self, name: &str, number: u8, family: &str) -> Host {
        let script = repository().join("tests/e2e/join_host.sh");
        let (script, root) = (script.to_str().unwrap(), repository().to_str().unwrap());
        let unshare = ["-mnup", "--fork", "--kill-child", "--mount-proc", "sh"];
        let args = [&unshare[..], &[script, root, AURORA, name, family]].concat();
        let namespace = Namespace::start(&args);
        let pid = namespace.0.id();
        self.0.ip(&format!(
            "ip link add host{pid} type veth peer name eth0 netns {pid}; ip link set host{pid} master hub up"
        ));
        namespace.ip(&format!(
            "ip link set eth0 address 02:00:00:00:00:0{number}; ip address add 10.0.0.{number}/24 dev eth0; ip link set eth0 up"
        ));
        let first = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap();
        Host {
            first_process: first.trim().to_owned(),
            _namespace: namespace,
        }
    }

    /// A host that is a standalone cluster.
    fn cluster(&self, name: &str, number: u8) -> Host {
        let host = self.host(name, number, "deb");
        host.initialize();
        host
    }
}

pub(crate) struct Host {
    first_process: String,
    _namespace: Namespace,
}

impl Host {
    /// Runs a script as root.
    pub(crate) fn run(&self, script: &str) -> Output {
        let mut command = Command::new("nsenter");
        command
            .env_clear()
            .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
        command.args(["-m", "-n", "-u", "-p", "--target", &self.first_process]);
        command.args(["sh", "-c", script]);
        command.output().unwrap()
    }

    /// Returns stdout.
    #[track_caller]
    pub(crate) fn ok(&self, script: &str) -> String {
        let output = self.run(script);
        assert!(output.status.success(), "{script}: {}", text(&output));
        String::from_utf8(output.stdout).unwrap()
    }

    #[track_caller]
    pub(super) fn prints(&self, script: &str, expected: &str) {
        let stdout = self.ok(script);
        assert!(stdout.contains(expected), "{script}: {stdout}");
    }

    /// Asserts that the command fails without changing the host.
    #[track_caller]
    pub(super) fn rejects(&self, script: &str, expected: &str) {
        let before = self.state();
        let output = self.run(script);
        let is_refused = !output.status.success() && text(&output).contains(expected);
        assert!(is_refused, "{script}: {}", text(&output));
        assert_eq!(self.state(), before, "{script}");
    }

    fn state(&self) -> String {
        self.ok(&format!("{FILES}; cat /run/aurora-*.pid; true"))
    }

    fn start(&self) {
        self.ok("systemctl start aurora-scheduler aurora-agent");
    }

    pub(crate) fn initialize(&self) {
        self.ok("aurora log initialize");
        self.start();
        let fence = "test -e /var/lib/aurora/agent/fence";
        wait("the agent", || self.run(fence).status.success());
    }

    /// Returns the printed command, without `sudo`.
    pub(super) fn invite(&self, options: &str) -> String {
        let printed = self.ok(&format!("aurora host invite {options}"));
        assert_eq!(printed.lines().count(), 1, "{printed}");
        printed.trim().strip_prefix("sudo ").unwrap().to_owned()
    }

    /// Starts a service of the role `games` on the host `target`, as that user.
    pub(super) fn create_job(&self, target: &str) {
        let job = format!(
            "jobs = [Service(cluster='local', role='games', environment='prod', name='{target}', \
             constraints={{'host': '{target}'}}, task=SimpleTask('sleep', 'sleep 1000'))]"
        );
        self.ok(&format!(
            "cd /run; echo \"{job}\" > job.aurora; {AS_USER} aurora job create --wait-until RUNNING \
             local/games/prod/{target} job.aurora"
        ));
    }
}

pub(super) const AS_USER: &str = "setpriv --reuid games --regid games --clear-groups";

impl Drop for Host {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let logs = self.run("hostname; find /var/log -name 'aurora-*' | xargs tail -n 15");
            println!("{}", text(&logs));
        }
    }
}

/// The first host's client is configured only with its own scheduler.
fn assert_client_fails_over(one: &Host) {
    wait("the agent to learn the schedulers", || {
        let search = format!("{AS_USER} grep http://three /var/lib/aurora/agent/schedulers");
        one.run(&search).status.success()
    });
    one.ok("systemctl stop aurora-scheduler");
    one.prints(
        &format!("{AS_USER} aurora admin get_scheduler local"),
        "at: http://t",
    );
    one.start();
}

#[test]
fn cluster_grows_to_three_schedulers_and_readmits_removed_host() {
    let Some(network) = Network::new() else {
        return;
    };
    let one = network.host("one", 1, "deb");
    one.ok("echo CLUSTER_NAME=prod >> /etc/default/aurora-scheduler");
    one.ok("echo -max_tasks_per_job=7 > /etc/aurora/scheduler.d/local.flags");
    one.initialize();
    let before = one.state();

    let two = network.host("two", 2, "rpm");
    let worker = one.invite("");
    two.prints(&format!("umask 077; {worker}"), "cluster prod as a worker");
    let replica_key = one.ok(&format!("cat {SCHEDULER_DIR}/replica.key"));
    let search = format!("grep -rF '{}' /etc/aurora /var/lib", replica_key.trim());
    assert!(!two.run(&search).status.success());
    two.prints("/usr/lib/aurora/init.d/aurora-scheduler start", "disabled");
    two.ok(&format!("{AS_USER} aurora job list prod"));
    one.create_job("two");
    wait("the process", || {
        two.run("pgrep -u games -x sleep").status.success()
    });
    let task = two.ok("pgrep -u games -x sleep");

    let promotion = one.invite("--scheduler");
    two.prints(&format!("umask 077; {promotion}"), "It is a learner");
    assert_eq!(two.ok("pgrep -u games -x sleep"), task);
    two.prints(
        "cat /etc/aurora/joined/scheduler.flags",
        "-max_tasks_per_job=7",
    );

    // Its fence is higher than the cluster's term. It joins through a follower, with the token on stdin.
    let three = network.cluster("three", 3);
    let join = two.invite("--scheduler --address two");
    let (command, token) = join.rsplit_once(' ').unwrap();
    assert_eq!(command, "aurora host join two:8083");
    three.prints(&format!("echo {token} | {command} -"), "voter, one of 3");
    three.create_job("three");
    let joined = three.state();
    three.prints(&join, "already joined");
    assert_eq!(three.state(), joined);
    assert_eq!(one.state(), before);
    three.rejects(&one.invite(""), "already a scheduler");
    assert_client_fails_over(&one);

    three.ok("aurora job killall prod/games/prod/three");
    one.ok("aurora host drain three && aurora host remove three");
    three.rejects(&join, "was removed");
    // The token outlives its issuer's leadership.
    let again = one.invite("--scheduler");
    one.ok("systemctl stop aurora-scheduler");
    one.start();
    three.prints(&again, "voter, one of 3");
    three.create_job("three");

    // A dead voter is replaced under its own name.
    drop(three);
    let three = network.host("three", 3, "deb");
    let replace = one.invite("--scheduler");
    wait("the replacement", || {
        let output = three.run(&replace);
        assert!(
            output.status.success() || text(&output).contains("in use"),
            "{}",
            text(&output)
        );
        output.status.success()
    });
    three.prints(&replace, "voter, one of 3");
}

#[test]
fn rejected_join_changes_nothing() {
    let Some(network) = Network::new() else {
        return;
    };
    let (one, two) = (network.cluster("one", 1), network.cluster("two", 2));
    let expiring = one.invite("--expires 1s");
    let three = network.host("three", 3, "deb");
    let join = one.invite("--scheduler");
    one.rejects(&join, "already a scheduler");
    one.rejects(&format!("{AS_USER} aurora host invite"), "inviteHost");
    one.rejects("aurora host invite --expires 8d", "7 days");
    three.rejects(&format!("{AS_USER} {join}"), "sudo");
    three.rejects(&join[..join.len() - 1], "malformed token");
    three.rejects(&two.invite("--address one"), "another cluster");
    three.rejects(
        &join.replace("one:", "nowhere:"),
        "cannot resolve the name nowhere",
    );
    three.rejects(&join.replace(":8083", ":8084"), "TCP port 8084");
    three.rejects(&join.replace(":8083", ":8081"), "responded with HTTP");
    three.rejects(&format!("{join} --advertise cloud"), "--advertise=10.0.0.3");
    three.rejects(&format!("{join} --advertise one"), "in use");
    three.ok("echo -peer_ip=127.0.0.1 > /etc/aurora/scheduler.d/local.flags");
    three.rejects(&join, "one:8083 cannot reach this host");
    three.ok("echo -protected_mode=false > /etc/aurora/scheduler.d/local.flags");
    three.rejects(&join, "more permissive than the cluster");

    two.create_job("two");
    two.rejects(&join, "holds job games/prod/two");
    two.ok("systemctl stop aurora-scheduler");
    two.rejects(&join, "holds job games/prod/two");
    assert_eq!(two.ok(&format!("find {SCHEDULER_DIR} ! -user aurora")), "");
    two.start();

    // As on cloud hosts, neither side resolves the other's name.
    three.ok("rm /etc/aurora/scheduler.d/local.flags; sed -i '/ one$/d' /etc/hosts");
    three.rejects(&join, "cannot resolve the name one");
    // A worker also joins if it cannot store the leader's name.
    three.ok("mount --bind -o ro /etc/hosts /etc/hosts");
    let worker = one.invite("--address 10.0.0.1");
    three.prints(
        &format!("{worker} --advertise 10.0.0.3"),
        "10.0.0.3 has joined",
    );
    three.ok("aurora job list local");
    three.rejects(&two.invite(""), "belongs to another cluster");
    two.ok("aurora job killall local/games/prod/two");
    two.rejects(&worker, "already used by 10.0.0.3");
    let expires = || text(&one.run(&expiring)).contains("has expired");
    wait("the expiry", expires);
    two.rejects(&expiring, "has expired");
    // None of the rejected attempts consumed the token.
    two.prints(&join, "It is a learner");
    let secret = join.rsplit_once('.').unwrap().1;
    let search = format!("grep -rlF {secret} /var/lib /var/log /etc/aurora");
    assert!(!one.run(&search).status.success());
}

#[test]
fn hosts_that_only_know_ip_addresses_form_a_cluster() {
    let Some(network) = Network::new() else {
        return;
    };
    let hosts = [("one", 1), ("two", 2), ("three", 3), ("four", 4)];
    let [one, two, three, four] = hosts.map(|(name, number)| {
        let host = network.host(name, number, "deb");
        // Without a final newline.
        host.ok(&format!("printf '127.0.0.1 localhost {name}' > /etc/hosts"));
        host
    });
    one.initialize();
    let join = one.invite("--scheduler --address 10.0.0.1");
    two.rejects(&join, "--advertise=10.0.0.2");
    assert!(!two.ok("cat /etc/hosts").contains("one"));
    let join = format!("{join} --advertise 10.0.0.2");
    two.ok("sed -i 's/two/one/' /etc/hosts");
    two.rejects(&join, "name one resolves to this host's loopback");
    two.ok("sed -i 's/one/two/' /etc/hosts");
    two.prints(&join, "It is a learner");
    two.create_job("one");

    // The follower supplies the leader's address.
    let join = two.invite("--scheduler --address 10.0.0.2");
    three.prints(&format!("{join} --advertise 10.0.0.3"), "voter, one of 3");
    three.prints("getent hosts one", "10.0.0.1");

    // The leader supplies a follower's address.
    one.ok("systemctl stop aurora-scheduler");
    let join = three.invite("--address 10.0.0.3");
    one.start();
    wait("the follower", || {
        let listed = two.run("aurora host list | grep '^one .*healthy'");
        listed.status.success()
    });
    four.prints(&format!("{join} --advertise 10.0.0.4"), "as a worker");
    four.prints("getent hosts one", "10.0.0.1");
}

#[test]
fn open_scheduler_invites_only_for_root() {
    let Some(network) = Network::new() else {
        return;
    };
    let one = network.host("one", 1, "deb");
    one.ok("echo -protected_mode=false > /etc/aurora/scheduler.d/local.flags");
    one.initialize();
    one.rejects(&format!("{AS_USER} aurora host invite"), "Only root");
    one.prints("aurora host invite --json", "\"role\": \"worker\"");
    // Without the socket, the client is an anonymous network caller.
    one.rejects(
        "rm /run/aurora/scheduler.sock; aurora host invite",
        "Only root",
    );
}

#[test]
fn interrupted_join_can_be_retried_at_every_step() {
    let (Some(network), Some(_)) = (Network::new(), require_program("strace")) else {
        return;
    };
    let (one, two) = (network.cluster("one", 1), network.cluster("two", 2));
    let own_keys = two.ok(&format!("cat {SCHEDULER_DIR}/*.key"));
    let join = one.invite("--scheduler");
    two.ok("for action in stop enable start; do touch /run/kill-caller-after-$action; done");
    // Each step ends with a rename, or with a link for a key. A retry skips some of the completed steps.
    let (mut rename, mut link, mut states) = (1_u32, 1, vec![two.ok(FILES)]);
    loop {
        let output = two.run(&format!(
            "strace -o /dev/null -e inject=/^rename:signal=KILL:when={rename} \
             -e inject=/^link:signal=KILL:when={link} {join}"
        ));
        if output.status.success() {
            break;
        }
        assert_eq!(output.status.code(), Some(137), "{}", text(&output));
        let state = two.ok(FILES);
        if states.contains(&state) {
            rename += 1;
            continue;
        }
        link = if state.matches(".key\n").count() < 2 {
            2
        } else {
            1
        };
        rename = rename.saturating_sub(2).max(1);
        // As after a reboot.
        two.ok("for it in scheduler agent; do sh -c \"systemctl start aurora-$it\"; done");
        states.push(state);
        assert!(states.len() < 50, "{states:#?}");
    }
    assert!(states.len() > 10, "{states:#?}");
    two.prints(&join, "already joined cluster local as a scheduler");
    let kept = two.ok(&format!("cat {SCHEDULER_DIR}/*.before-join.*"));
    assert_eq!(kept, own_keys);
    two.ok(&format!("ls {SCHEDULER_DIR}/db/set-aside/*/replica"));
    two.create_job("two");
}
