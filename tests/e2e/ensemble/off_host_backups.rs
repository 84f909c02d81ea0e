//! `aurora backup`: through a follower with TLS, onto a new cluster, and with corrupt files.

use super::failover::Ensemble;
use super::forward::{job, prepare, succeed};
use crate::security::https::start_self_signed;
use aurora_harness::world::{World, client_program, exchange, role, text, wait};
use aurora_testkit::require_root;
use nix::unistd::User;
use serde_json::json;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

fn client(world: &World, socket: &str, args: &[&str]) -> Command {
    let mut command = Command::new(world.path("bin/aurora"));
    command
        .args(args)
        .current_dir(&world.dir)
        .stdin(Stdio::null());
    command
        .env("AURORA_CONFIG_ROOT", &world.dir)
        .env("HOME", &world.dir);
    command.env("AURORA_SCHEDULER_SOCKET", world.path(socket));
    command
}

#[track_caller]
fn fail(command: &mut Command, expected: &str) {
    let output = command.output().unwrap();
    assert!(
        !output.status.success() && text(&output).contains(expected),
        "{}",
        text(&output)
    );
}

/// Deploys a job with a secret and 9 MB of files, and saves and restores a backup through a follower.
fn save_through_a_follower() -> Ensemble {
    let mut ensemble = Ensemble::new("backup-save");
    let audit = ensemble.world.path("audit");
    for index in 0..3 {
        ensemble.flags = vec![
            "-protected_mode=true".to_owned(),
            format!(
                "-local_socket={}",
                ensemble.world.path(&format!("socket{index}")).display()
            ),
            format!("-audit_log={}{index}", audit.display()),
        ];
        ensemble.start(index);
    }
    ensemble.start_agent();
    prepare(&ensemble.world);
    let leader = ensemble.wait_for_leader();
    let (world, follower) = (&ensemble.world, (leader + 1) % 3);
    let uri = format!("http://127.0.0.1:{}", ensemble.members[follower].http);
    let clusters = json!([{"name": "local", "scheduler_uri": uri}]);
    fs::write(world.path("clusters.json"), clusters.to_string()).unwrap();
    let client = |args: &[&str]| client(world, &format!("socket{follower}"), args);
    let word = fs::File::open(world.path("word")).unwrap();
    succeed(client(&["secret", "set", &format!("local/{}/prod/word", role())]).stdin(word));
    succeed(&mut client(&["deploy", "web.aurora"]));

    let saved = succeed(&mut client(&["backup", "save", "saved"]));
    assert!(
        saved.contains("1 Files upload(s)") && saved.contains("replica.key"),
        "{saved}"
    );
    let before = world.path("saved").metadata().unwrap();
    assert_eq!(before.mode() & 0o777, 0o600);
    let user = User::from_name(&role()).unwrap().unwrap().uid.as_raw();
    fs::copy(world.path("saved"), world.path("copy")).unwrap();
    std::os::unix::fs::chown(world.path("copy"), Some(user), None).unwrap();
    fail(
        client(&["backup", "save", "copy"]).uid(user),
        "lacks permission",
    );
    fail(
        client(&["backup", "restore", "-y", "copy"]).uid(user),
        "lacks permission",
    );
    assert_eq!(world.path("copy").metadata().unwrap().len(), before.len());

    succeed(&mut client(&["job", "killall", &job()]));
    fail(
        &mut client(&["backup", "restore", "saved"]),
        "confirm with --yes",
    );
    assert!(!succeed(&mut client(&["job", "list", "local"])).contains("web"));
    succeed(&mut client(&["backup", "restore", "--yes", "saved"]));
    assert!(succeed(&mut client(&["job", "list", "local"])).contains("web"));
    // The leader may have changed.
    let read = |index| fs::read_to_string(format!("{}{index}", audit.display())).unwrap();
    let audit = [0, 1, 2].map(read).concat();
    for (method, count) in [
        ("downloadBackup", 2),
        ("uploadBackup", 3),
        ("commitRecovery", 1),
    ] {
        assert_eq!(
            audit.matches(&format!(r#""method":"{method}""#)).count(),
            count,
            "{audit}"
        );
    }
    ensemble
}

/// Checks that both the client and the scheduler reject a truncated file and a flipped bit.
fn reject_corruption(world: &World, saved: &Path) {
    let bytes = fs::read(saved).unwrap();
    for at in [0, 30, bytes.len() / 2, bytes.len() - 100, bytes.len() - 1] {
        let mut flipped = bytes.clone();
        flipped[at] ^= 1;
        for corrupt in [&flipped, &bytes[..at]] {
            fs::write(world.path("damaged"), corrupt).unwrap();
            let mut verify = Command::new(client_program());
            verify.args(["backup", "verify"]).arg(world.path("damaged"));
            fail(&mut verify, "is not a usable backup");
        }
    }
    let head = "PUT /backup/temp_upload-1 HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 1000\r\n\r\n";
    let request = [head.as_bytes(), &bytes[..1000]].concat();
    assert_eq!(exchange(world.http_port, &request).unwrap().0, 400);
}

#[test]
fn backup_from_a_follower_restores_files_and_secrets_on_a_fresh_cluster() {
    if !require_root() {
        return;
    }
    let old = save_through_a_follower();
    let saved = fs::read(old.world.path("saved")).unwrap();
    let key = fs::read(old.world.path("replica.key")).unwrap();
    drop(old);

    let mut empty = World::uninitialized("backup-uninitialized");
    empty.start_scheduler();
    let file = empty.path("saved").display().to_string();
    fs::write(&file, &saved).unwrap();
    for args in [
        &["backup", "restore", "--yes", &file][..],
        &["backup", "save", &file],
    ] {
        let output = text(&empty.client(args));
        assert!(output.contains("aurora-log initialize"), "{output}");
    }
    drop(empty);

    let mut world = World::new("backup-restore");
    prepare(&world);
    fs::write(world.path("saved"), saved).unwrap();
    world.start_scheduler();
    world.wait_for_leader();
    reject_corruption(&world, &world.path("saved"));
    world.kill_scheduler();
    start_self_signed(&mut world, &[]);
    // Without a socket, the client uses TLS.
    let mut restore = client(&world, "none", &["backup", "restore", "--yes", "saved"]);
    let restore = std::thread::spawn(move || succeed(&mut restore));
    world.join_scheduler();
    fs::write(world.path("replica.key"), key).unwrap();
    let mut args = world.scheduler_args();
    // The backup's task ran on a host that is gone.
    args.retain(|it| !it.starts_with("-unreachable_agent_grace"));
    args.extend([
        "-unreachable_agent_grace=1secs".to_owned(),
        format!("-tls_certificate_file={}", world.path("own.pem").display()),
        format!("-tls_key_file={}", world.path("own.key").display()),
    ]);
    world.start_scheduler_as(args);
    let restored = restore.join().unwrap();
    assert!(
        restored.contains("cannot be decrypted") && restored.contains("Restored"),
        "{restored}"
    );
    assert_eq!(fs::read_dir(world.path("backups")).unwrap().count(), 0);

    world.start_agent();
    let instance = format!("{}/0", job());
    wait("the restored job", || {
        let logs = client(&world, "none", &["task", "logs", &instance]).output();
        text(&logs.unwrap()).contains("swordfish 9437184")
    });
    succeed(&mut client(&world, "none", &["backup", "save", "again"]));
}
