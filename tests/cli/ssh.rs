//! `task run`, `ssh` and `scp` with a real sshd on loopback.

use crate::Fixture;
use aurora_testkit::sshd::Sshd;
use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::time::Duration;

/// A host with an sshd and two tasks of a job whose role is the test user.
struct SshHost {
    _sshd: Sshd,
    fixture: Fixture,
    key: String,
    sandboxes: [PathBuf; 2],
    options: String,
}

fn free_port() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.local_addr().unwrap().port()
}

fn connect(port: u16) -> TcpStream {
    for _ in 0..600 {
        if let Ok(stream) = TcpStream::connect(("127.0.0.1", port)) {
            return stream;
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    panic!("nothing is listening on port {port}");
}

impl SshHost {
    /// Starts the host. Returns `None` if sshd is not installed.
    fn start() -> Option<Self> {
        let fixture = Fixture::new();
        let dir = fixture.dir.0.path();
        // The startup files in the user's real home may print anything.
        let config = format!(
            "Subsystem sftp internal-sftp\nSetEnv HOME={}",
            dir.display()
        );
        let sshd = Sshd::start(dir, &config)?;
        // The client must work despite these settings.
        let user_config = fs::read_to_string(&sshd.client_config).unwrap()
            + "SessionType none\nStdinNull yes\nForkAfterAuthentication yes\nRemoteCommand false\n";
        fs::write(&sshd.client_config, user_config).unwrap();
        let user = nix::unistd::User::from_uid(nix::unistd::getuid());
        let user = user.unwrap().unwrap().name;
        let (key, sandboxes) = Self::tasks(&fixture, &user);
        Some(Self {
            fixture,
            key,
            sandboxes,
            options: format!("-F {}", sshd.client_config.display()),
            _sshd: sshd,
        })
    }

    /// Creates tasks with sandboxes in upstream's directory layout.
    fn tasks(fixture: &Fixture, user: &str) -> (String, [PathBuf; 2]) {
        let dir = fixture.dir.0.path();
        let clusters = format!(
            r#"[{{"name": "west", "scheduler_uri": "http://{}", "slave_root": "{}/mesos"}}]"#,
            fixture.fake.address,
            dir.display()
        );
        fixture.dir.file("clusters.json", &clusters);
        fixture.fake.put(user, "hello", 2);
        let mut state = fixture.fake.state();
        let sandboxes = [0, 1].map(|instance: usize| {
            let assigned = state.tasks[instance].assigned_task.as_mut().unwrap();
            assigned.slave_host = Some("127.0.0.1".to_owned());
            let id = assigned.task_id.as_ref().unwrap();
            let runs = format!("mesos/slaves/S1/frameworks/F1/executors/thermos-{id}/runs");
            let sandbox = dir.join(runs).join("latest/sandbox");
            fs::create_dir_all(&sandbox).unwrap();
            fs::write(sandbox.join("name"), format!("instance {instance}\n")).unwrap();
            sandbox
        });
        (format!("west/{user}/prod/hello"), sandboxes)
    }

    fn execute(&self, verb: &str, args: &[&str]) -> (i32, String, String) {
        let option = if verb == "scp" {
            "--scp-options"
        } else {
            "--ssh-options"
        };
        let all = [&["task", verb, option, &self.options], args].concat();
        self.fixture.execute(&all, "")
    }
}

#[test]
fn command_runs_in_every_sandbox() {
    let Some(host) = SshHost::start() else {
        return;
    };
    let command = "cat name; echo {{mesos.instance}} of {{thermos.task_id}} >&2; exit 4";
    let (status, out, err) = host.execute("run", &["-t", "2", &host.key, "--", command]);
    let mut lines: Vec<&str> = out.lines().collect();
    lines.sort_unstable();
    let expected = [
        "127.0.0.1:  0 of task-1000",
        "127.0.0.1:  1 of task-2000",
        "127.0.0.1:  instance 0",
        "127.0.0.1:  instance 1",
    ];
    assert_eq!(
        (status, lines.as_slice()),
        (0, expected.as_slice()),
        "{err}"
    );
    assert!(
        err.contains("instance 1: the command failed with exit status: 4"),
        "{err}"
    );
    let only = format!("{}/1", host.key);
    let (_, out, _) = host.execute("run", &["-e", &only, "ls"]);
    assert_eq!(out, "127.0.0.1:  sandbox\n");
    let (_, out, _) = host.execute("run", &["--json", &only, "cat", "name"]);
    assert_eq!(
        out,
        "{\"host\":\"127.0.0.1\",\"instance\":1,\"line\":\"instance 1\"}\n"
    );
}

#[test]
fn command_does_not_run_without_its_sandbox() {
    let Some(host) = SshHost::start() else {
        return;
    };
    fs::remove_dir_all(&host.sandboxes[1]).unwrap();
    let one = format!("{}/1", host.key);
    let command = "echo ran; echo ran & wait";
    let (status, out, err) = host.execute("run", &[&host.key, "--", command]);
    assert_eq!((status, out.matches("ran\n").count()), (4, 2), "{out}{err}");
    assert!(
        err.contains("slave_root") && err.contains("1 of 2"),
        "{err}"
    );
    let (status, out, err) = host.execute("ssh", &["--command", command, &one]);
    assert!(status == 4 && !out.contains("ran"), "{status}: {out}{err}");
    let (status, _, err) = host.execute("scp", &["/etc/passwd", &format!("{one}:copy")]);
    assert!(status == 1 && err.contains("slave_root"), "{status}: {err}");
}

#[test]
fn ssh_opens_in_sandbox_and_tunnels_ports() {
    let Some(host) = SshHost::start() else {
        return;
    };
    let one = format!("{}/1", host.key);
    let (status, out, err) = host.execute("ssh", &[&one, "-c", "cat name; exit 3"]);
    assert_eq!((status, out.as_str()), (3, "instance 1\n"), "{err}");
    for args in [
        vec![host.key.as_str(), "-c", "true"],
        vec![&one, "-L", "8000:nowhere"],
        vec!["west/www/prod/other/0"],
    ] {
        let (status, _, err) = host.execute("ssh", &args);
        assert_eq!(status, 6, "{args:?}: {err}");
    }

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let there = listener.local_addr().unwrap().port();
    let task = host.fixture.fake.state().tasks[1].assigned_task.take();
    let mut task = task.unwrap();
    task.assigned_ports.insert("http".to_owned(), there.into());
    host.fixture.fake.state().tasks[1].assigned_task = Some(task);
    let here = free_port();
    let pid_file = host.fixture.dir.0.path().join("pid");
    let tunnel = format!("{here}:http");
    let args = [
        "task",
        "ssh",
        "--ssh-options",
        &host.options,
        &one,
        "-c",
        "cat",
    ];
    let more = ["-L", &tunnel, "-p", pid_file.to_str().unwrap()];
    let mut client = host
        .fixture
        .program(&[&args[..], &more].concat())
        .spawn()
        .unwrap();
    let mut stream = connect(here);
    let (mut served, _) = listener.accept().unwrap();
    served.write_all(b"pong").unwrap();
    drop(served);
    let mut message = String::new();
    stream.read_to_string(&mut message).unwrap();
    assert_eq!(message, "pong");
    // ssh keeps running while the tunnel is in use.
    drop(stream);
    assert!(fs::read_to_string(pid_file).unwrap().parse::<u32>().is_ok());
    drop(client.stdin.take());
    assert!(client.wait().unwrap().success());
}

#[test]
fn files_are_copied_from_and_to_sandboxes() {
    let Some(host) = SshHost::start() else {
        return;
    };
    let host = SshHost {
        options: format!(
            "{} -oRequestTTY=force -oPermitLocalCommand=yes -oLocalCommand=pwd",
            host.options
        ),
        ..host
    };
    let there = |path: &str| format!("{}/0:{path}", host.key);
    let copy = host.fixture.dir.0.path().join("copy");
    let copy = copy.to_str().unwrap();
    let (status, _, err) = host.execute("scp", &[&there("name"), copy]);
    assert_eq!(status, 0, "{err}");
    assert_eq!(fs::read_to_string(copy).unwrap(), "instance 0\n");
    let (status, _, err) = host.execute("scp", &[copy, &there("back")]);
    assert_eq!(status, 0, "{err}");
    let back = host.sandboxes[0].join("back");
    assert_eq!(fs::read_to_string(back).unwrap(), "instance 0\n");
    let (status, _, _) = host.execute("scp", &[&there("none"), copy]);
    assert_eq!(status, 1);
    let (status, _, err) = host.execute("scp", &[&there("~/x"), copy]);
    assert_eq!(status, 6, "{err}");
}
