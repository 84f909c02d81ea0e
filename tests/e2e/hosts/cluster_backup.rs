//! `aurora backup setup` and `aurora backup restore --from`, with real restic on hosts with the packages' files.

use super::join::{Host, Network};
use crate::deploy::plans::assert_has;
use crate::files::restic_repository;
use aurora_harness::world::{text, wait};
use aurora_testkit::require_program;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use tempfile::TempDir;

const KEYS: &str = "cd /var/lib/aurora/scheduler; cat agent.key replica.key";

/// A directory that all hosts share, with an empty repository.
struct Storage(TempDir);

impl Storage {
    fn new() -> Option<Self> {
        let restic = require_program("restic")?;
        let directory = tempfile::tempdir_in("/tmp").unwrap();
        fs::set_permissions(&directory, Permissions::from_mode(0o777)).unwrap();
        std::os::unix::fs::symlink(restic, directory.path().join("restic")).unwrap();
        restic_repository::create(&directory.path().join("cluster"));
        Some(Self(directory))
    }

    /// The host has this directory as `/run/shared`, and the test's own version of restic.
    fn host(&self, network: &Network, name: &str, number: u8, family: &str) -> Host {
        let host = network.host(name, number, family);
        host.ok(&format!(
            "ln -s {} /run/shared; ln -s /run/shared/restic /usr/sbin",
            self.0.path().display()
        ));
        host
    }
}

const SETUP: &str = "RESTIC_PASSWORD=open-sesame aurora backup setup /run/shared/cluster";
const RESTIC: &str =
    "RESTIC_PASSWORD=open-sesame setpriv --reuid aurora restic -r /run/shared/cluster --no-cache";
const RESTORE: &str = "echo open-sesame | aurora backup restore --from /run/shared/cluster";

pub(super) fn await_problem(host: &Host, expected: &str) {
    wait(expected, || {
        text(&host.run("aurora doctor")).contains(expected)
    });
}

#[test]
fn lost_cluster_is_restored_from_the_backup_of_a_joined_leader() {
    let Some((network, storage)) = Network::new().zip(Storage::new()) else {
        return;
    };
    let one = storage.host(&network, "one", 1, "deb");
    one.ok("printf '%s\\n' -cluster_name=prod -max_tasks_per_job=7 > /etc/aurora/scheduler.d/own.flags");
    one.initialize();
    one.prints(SETUP, "Last backup:");
    let others = [("two", 2), ("three", 3)].map(|(name, number)| {
        let host = storage.host(&network, name, number, "deb");
        host.ok(
            "echo old > /etc/aurora/notes; echo -attributes=rack:a > /etc/aurora/agent.d/own.flags",
        );
        host.ok(&one.invite("--scheduler"));
        host
    });
    let two = &others[0];
    one.create_job("two");
    one.ok("aurora setting set notify_url http://127.0.0.1:1/open-sesame");
    one.ok("aurora setting set max_tasks_per_job 9");
    let old_keys = two.ok(KEYS);
    one.ok("echo value | aurora secret set local/games/prod/token; aurora host rotate-keys");
    // Nothing but the rotation causes this backup.
    wait("the backup of the keys", || {
        one.ok("ls /run/shared/cluster/snapshots").lines().count() > 1
    });
    // The next check compares the key files before and after its command.
    wait("the follower's new keys", || {
        two.ok(KEYS).lines().all(|it| !old_keys.contains(it))
    });
    two.rejects(RESTORE, "cluster in use");
    assert!(
        !two.run("grep -r open-sesame /var/lib /var/log /etc/aurora")
            .status
            .success()
    );
    one.ok("aurora backup now && aurora backup off");
    // With backups off, an unsaved key would be reported at the next evaluation.
    std::thread::sleep(std::time::Duration::from_secs(6));
    assert!(!text(&one.run("aurora doctor")).contains("key_not_saved"));
    one.ok(SETUP);
    drop(one);
    two.ok("aurora backup now");
    let keys = two.ok(KEYS);
    drop(others);

    let four = storage.host(&network, "four", 4, "rpm");
    four.ok("echo new > /etc/aurora/notes; userdel games");
    four.rejects(&RESTORE.replace("sesame", "up"), "password does not open");
    four.rejects(RESTORE, "nothing was changed");
    four.prints("cat /etc/aurora/notes", "new");
    // The job is tied to a lost host, so the recovery ends with a failure.
    four.prints(
        &format!("umask 077; {RESTORE} --yes && exit 1 || test $? = 4"),
        "sudo useradd --create-home games",
    );
    assert_eq!(
        four.ok("aurora host list | tail -n +2 | grep -o '^[a-z]* '"),
        "four \n"
    );
    assert_eq!(four.ok(KEYS), keys);
    four.prints("aurora job list prod", "games/prod/two");
    four.prints(
        "cat /etc/aurora/notes /var/lib/aurora/restore/replaced/etc/aurora/notes.1",
        "old\nnew",
    );
    let flags = four.ok("grep -h ^- /etc/aurora/*.d/restored.flags");
    assert_eq!(
        flags,
        "-attributes='rack:a'\n-cluster_name='prod'\n-max_tasks_per_job='7'\n"
    );
    let settings = four.ok("aurora setting list | tail -n +2 | xargs");
    assert_eq!(settings, "max_tasks_per_job 9 notify_url (hidden)\n");
    four.ok("aurora backup now");
    four.rejects(&format!("{RESTORE} --yes"), "cluster in use");
}

#[test]
fn empty_cluster_cannot_take_over_the_repository_and_an_interrupted_restore_continues() {
    let Some((network, storage)) = Network::new().zip(Storage::new()) else {
        return;
    };
    let old = storage.host(&network, "one", 1, "deb");
    old.initialize();
    old.create_job("one");
    old.ok(SETUP);
    let trial = storage.host(&network, "two", 2, "deb");
    let files = "find /run/shared/cluster -printf '%p %T@\\n'";
    let before = old.ok(files);
    trial.ok(&format!("{RESTORE} --yes --rehearse"));
    trial.rejects("aurora backup now", "rehearsal");
    assert_eq!(old.ok(files), before);
    drop(old);
    let new = storage.host(&network, "one", 1, "deb");
    new.initialize();
    new.rejects(SETUP, "backups of another cluster");
    for action in ["stop", "start"] {
        let killed = new.run(&format!(
            "touch /run/kill-caller-after-{action}; {RESTORE} --yes"
        ));
        assert_eq!(killed.status.code(), Some(137), "{}", text(&killed));
    }
    new.prints(&format!("{RESTORE} --yes"), "Restored cluster local");
    new.prints("aurora job list local", "games/prod/one");
    new.ok("test -e /var/lib/aurora/scheduler/db/set-aside/1/replica");
    new.prints("aurora backup status", "/run/shared/cluster");

    // The first cluster returns, and backs up its outdated state.
    new.ok(&format!(
        "aurora backup now; first=$({RESTIC} snapshots --json | grep -o 'tags\":[^]]*' | head -1 | tr -d '\"' | cut -c7-)
         echo stale | {RESTIC} backup --stdin --tag $first; aurora backup now"
    ));
    await_problem(&new, "a second cluster writes");
    new.prints(
        "echo \"jobs = [Service(role='games', name='two', command='sleep 9')]\" > /run/two.aurora
         aurora deploy /run/two.aurora --dry-run 2>&1",
        "Warning: a second cluster writes",
    );
    drop(new);
    let third = storage.host(&network, "three", 3, "deb");
    let refusal = text(&third.run(&format!("{RESTORE} --yes")));
    let choices = Vec::from_iter(refusal.split("--snapshot ").skip(1).map(|it| &it[..8]));
    assert_eq!(choices.len(), 2, "{refusal}");
    let output = third.run(&format!("{RESTORE} --yes --snapshot {}", choices[1]));
    assert!(!output.status.success());
    assert_has(
        &text(&output),
        &["Restored cluster local", "does not fit on any host"],
    );
}

#[test]
fn failed_and_incomplete_backups_are_reported() {
    let Some((network, storage)) = Network::new().zip(Storage::new()) else {
        return;
    };
    let one = storage.host(&network, "one", 1, "deb");
    one.ok("install -m 0600 /dev/null /etc/aurora/private");
    one.ok("echo -protected_mode=false > /etc/aurora/scheduler.d/local.flags");
    one.initialize();
    one.rejects(&format!("setpriv --reuid games env {SETUP}"), "Only root");
    one.rejects(
        "setpriv --reuid games aurora setting set allow_root_tasks true",
        "Only root",
    );
    one.prints(SETUP, "/etc/aurora/private: Permission denied");
    await_problem(&one, "lacks some of the leader's configuration");
    one.rejects(&SETUP.replace("sesame", "up"), "password does not open");
    one.ok("aurora backup status");

    one.ok(&format!(
        "echo data | {RESTIC} backup --stdin --tag aurora-data"
    ));
    one.rejects("aurora backup now", "a job share the repository");
    one.ok("rm -r /run/shared/cluster");
    one.rejects("aurora backup now", "no repository at that address");
    await_problem(&one, "no repository at that address");
    one.prints(SETUP, "Last backup:");
    one.ok("aurora backup off");
    one.rejects("aurora backup status", "not backed up");
}

#[test]
fn old_backups_expire() {
    let Some((network, storage)) = Network::new().zip(Storage::new()) else {
        return;
    };
    let one = storage.host(&network, "one", 1, "deb");
    one.initialize();
    one.ok(SETUP);
    one.ok(&format!(
        "tags=aurora-cluster,$({RESTIC} snapshots | grep -o 'series=[0-9a-f]*'); for hour in 01 02 03; do \
         echo old | {RESTIC} backup --stdin --tag $tags --time \"2020-01-01 $hour:00:00\"; done"
    ));
    let left = one.ok(&format!("aurora backup now && {RESTIC} snapshots"));
    assert!(
        left.contains("2020-01-01 03") && !left.contains("2020-01-01 02"),
        "{left}"
    );
    // As on an append-only server.
    one.ok(&format!(
        r#"tags=aurora-cluster,$({RESTIC} snapshots | grep -o 'series=[0-9a-f]*' | head -1)
        echo old | {RESTIC} backup --stdin --tag $tags --time '2020-01-01 01:00:00'; rm /usr/sbin/restic
        printf '%s\n' '#!/bin/sh' '[ "$1" = forget ] || exec /run/shared/restic "$@"' \
            'echo unable to remove snapshot/1f from the repository >&2' > /usr/sbin/restic
        chmod 755 /usr/sbin/restic"#
    ));
    assert!(text(&one.run("aurora backup now")).contains("The backup is saved"));
    one.ok("aurora backup status");
    await_problem(&one, "denies their deletion");
}

#[test]
fn old_restic_is_named_and_keeps_a_repository_that_it_can_open() {
    let Some((network, storage)) = Network::new().zip(Storage::new()) else {
        return;
    };
    let host = storage.host(&network, "one", 1, "deb");
    host.initialize();
    assert!(!text(&host.run("aurora doctor")).contains("restic"));
    host.ok(r#"rm /usr/sbin/restic
        printf '%s\n' '#!/bin/sh' '[ "$1" = version ] || exec /run/shared/restic "$@"' \
            'echo restic 0.12.1 compiled with go1.18.1 on linux/amd64' > /usr/sbin/restic
        chmod 755 /usr/sbin/restic"#);
    let found = "found restic 0.12.1, but 0.14 or later is needed";
    await_problem(&host, found);
    host.rejects(&SETUP.replace("/cluster", "/new"), found);
    host.prints(SETUP, "Last backup:");
}
