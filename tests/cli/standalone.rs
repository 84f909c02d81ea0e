//! The client-only binary.

use super::Fixture;
use std::ffi::OsString;
use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::time::Duration;

/// `tests/run` provides it. `cargo test` does not build it, and uses the full binary.
pub(super) fn program() -> Option<OsString> {
    std::env::var_os("AURORA_TEST_CLIENT")
}

#[test]
fn server_commands_name_a_remedy() {
    if program().is_none() {
        return aurora_testkit::skip("AURORA_TEST_CLIENT is not set");
    }
    let fixture = Fixture::new();
    for line in [
        "scheduler -help",
        "help agent",
        "log",
        "thermos",
        "quickstart --help",
        "host join localhost",
    ] {
        let (status, _, err) = fixture.execute(&Vec::from_iter(line.split(' ')), "");
        assert_eq!(status, 5, "{line}: {err}");
        assert!(err.contains("Run it on a Linux host"), "{line}: {err}");
    }
}

#[test]
fn name_or_first_argument_selects_the_program() {
    let fixture = Fixture::new();
    for (name, args, expected) in [
        (
            "aurora",
            &["--version"][..],
            concat!("aurora ", env!("CARGO_PKG_VERSION")),
        ),
        ("bin/aurora_admin", &["--version"], "aurora_admin "),
        ("aurora", &["admin", "-version"], "aurora_admin "),
        ("aurora", &["help", "admin"], "set_quota"),
    ] {
        let output = fixture.program(args).arg0(name).output().unwrap();
        assert!(
            String::from_utf8_lossy(&output.stdout).contains(expected),
            "{output:?}"
        );
    }
}

#[test]
fn killed_client_terminates_an_ssh_that_is_still_connecting() {
    let fixture = Fixture::new();
    let dir = &fixture.dir;
    dir.file(
        "clusters.json",
        r#"[{"name": "west", "scheduler_uri": "ssh://localhost"}]"#,
    );
    let ssh = dir.file(
        "ssh",
        "#!/bin/sh\ncase $* in *-V) exit; esac\necho $$ >&2\nexec /bin/sleep 120\n",
    );
    fs::set_permissions(ssh, fs::Permissions::from_mode(0o755)).unwrap();
    let mut client = fixture
        .program(&["job", "list", "west"])
        .env("PATH", dir.0.path())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(client.stderr.take().unwrap()).lines();
    let pid: u32 = lines.find_map(|it| it.unwrap().parse().ok()).unwrap();
    client.kill().unwrap();
    client.wait().unwrap();
    let has_exited = |_| {
        std::thread::sleep(Duration::from_millis(20));
        fs::read_to_string(format!("/proc/{pid}/stat")).map_or(true, |it| it.contains(") Z"))
    };
    assert!((0..3000).any(has_exited));
}
