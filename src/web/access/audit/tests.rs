//! Storage, rotation and limits of the audit log.

use super::*;
use aurora_net::http1::Peer;
use aurora_net::rt::block_on;
use aurora_testkit::temp_dir;
use std::fs;
use std::os::unix::net::UnixDatagram;

fn small_sink(target: AuditTarget) -> Sink {
    let limits = sink::Limits {
        file_bytes: 1_000,
        files: 3,
        rejected_bytes: 500,
        rejected_per_minute: 2,
    };
    Sink::open(&target, limits, &mut RecentEntries::default()).unwrap()
}

fn entry(job: &str, result: &str) -> Entry {
    let sally = Caller::named("sally", Peer::default());
    let result = (result, "see http://me:secret@example.org/");
    Entry::new(&sally, "killTasks", Some(job.to_owned()), result)
}

#[test]
fn file_entries_are_reloaded_after_restart() {
    let temp = temp_dir("restart");
    let dir = temp.path();
    let path = dir.join("audit.log");
    fs::write(&path, "{\"time\":\"cut by a cra").unwrap();
    for round in 1..=2 {
        let log = AuditLog::open(&AuditTarget::File(path.clone())).unwrap();
        block_on(log.record(entry("www/prod/web", "OK")));
        block_on(log.record(entry("www/prod/other", "AUTH_FAILED")));
        assert_eq!(log.of_job("www/prod/web").len(), round);
        log.close();
    }
    let text = fs::read_to_string(&path).unwrap();
    assert_eq!(text.lines().count(), 5);
    assert!(!text.contains("secret"), "{text}");
    let last: serde_json::Value = serde_json::from_str(text.lines().last().unwrap()).unwrap();
    assert_eq!(last["user"], "sally");
    assert_eq!(last["result"], "AUTH_FAILED");
}

#[test]
fn journal_sink_survives_journal_restart() {
    let temp = temp_dir("journal");
    let dir = temp.path();
    let path = dir.join("socket");
    let target = AuditTarget::Journal(path.clone());
    let error = AuditLog::open(&target).unwrap_err().to_string();
    assert!(
        error.contains("failed to connect to the journal at"),
        "{error}"
    );
    let mut journal = UnixDatagram::bind(&path).unwrap();
    let log = AuditLog::open(&target).unwrap();
    for job in ["www/prod/web", "www/prod/other"] {
        block_on(log.record(entry(job, "OK")));
        let mut bytes = [0; 4096];
        let length = journal.recv(&mut bytes).unwrap();
        let text = std::str::from_utf8(&bytes[..length]).unwrap();
        let fields: Vec<(&str, &str)> =
            text.lines().map(|it| it.split_once('=').unwrap()).collect();
        assert_eq!(fields[0], ("PRIORITY", "5"));
        assert_eq!(fields[1], ("SYSLOG_IDENTIFIER", "aurora-audit"));
        let (name, line) = fields[2];
        let reported: Entry = serde_json::from_str(line).unwrap();
        assert_eq!((name, reported.job.as_deref()), ("MESSAGE", Some(job)));
        assert!(text.ends_with('\n') && fields.len() == 3, "{text}");
        fs::remove_file(&path).unwrap();
        journal = UnixDatagram::bind(&path).unwrap();
    }
    log.close();
}

#[test]
fn full_file_is_rotated_and_oldest_is_deleted() {
    let temp = temp_dir("rotate");
    let dir = temp.path();
    let path = dir.join("audit.log");
    let mut sink = small_sink(AuditTarget::File(path.clone()));
    for _ in 0..50 {
        sink.write(&entry("www/prod/web", "OK"));
    }
    let mut names: Vec<_> = fs::read_dir(dir)
        .unwrap()
        .map(|it| it.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort();
    assert_eq!(
        names,
        ["audit.log", "audit.log.1", "audit.log.2", "audit.log.3"]
    );
    // External rotation, such as by logrotate, also works.
    fs::rename(&path, dir.join("elsewhere")).unwrap();
    fs::write(&path, "").unwrap();
    sink.write(&entry("last", "OK"));
    assert_eq!(fs::read_to_string(&path).unwrap().lines().count(), 1);
}

#[test]
fn rejected_entries_never_rotate_accepted_ones_even_across_restarts() {
    let dir = tempfile::tempdir().unwrap();
    let open = || small_sink(AuditTarget::File(dir.path().join("audit.log")));
    open().write(&entry("earlier", "OK"));
    for result in ["LOGIN_REQUIRED", "AUTH_FAILED", "INVALID_REQUEST"].repeat(20) {
        let mut sink = open();
        sink.write(&entry("flood", result));
        sink.write(&entry("flood", result));
    }
    open().write(&entry("later", "OK"));
    open().write(&entry("newest", "AUTH_FAILED"));
    let read = |name| fs::read_to_string(dir.path().join(name)).unwrap();
    let main = read("audit.log");
    assert!(
        ["earlier", "flood", "later"]
            .iter()
            .all(|it| main.contains(it)),
        "{main}"
    );
    assert!(read("audit.log.rejected").contains("newest"));
    let files = fs::read_dir(&dir).unwrap();
    let bytes: u64 = files.map(|it| it.unwrap().metadata().unwrap().len()).sum();
    assert!(bytes < 4_000, "{bytes}");
}

#[test]
fn rejected_entries_never_evict_accepted_ones_from_memory() {
    let log = AuditLog::default();
    block_on(log.record(entry("job", "OK")));
    for _ in 0..=ACCEPTED_KEPT {
        block_on(log.record(entry("job", "AUTH_FAILED")));
    }
    let entries = log.of_job("job");
    assert_eq!(entries.len(), REJECTED_KEPT + 1);
    assert_eq!(entries[REJECTED_KEPT].result, "OK");
}

#[test]
fn journal_rate_limit_applies_only_to_rejected_entries() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("socket");
    let journal = UnixDatagram::bind(&path).unwrap();
    journal.set_nonblocking(true).unwrap();
    let mut sink = small_sink(AuditTarget::Journal(path));
    let received = ["AUTH_FAILED", "OK", "AUTH_FAILED", "AUTH_FAILED", "OK"].map(|result| {
        sink.write(&entry("job", result));
        journal.recv(&mut [0; 4096]).is_ok()
    });
    assert_eq!(received, [true, true, true, false, true]);
}

#[test]
fn every_field_is_bounded_and_keeps_both_ends() {
    let long = format!("/{}/end", "\u{20ac}".repeat(10_000));
    let names = "time user by claimed_user address method job program path subject result message";
    let fields = names.split(' ').map(|name| (name, long.as_str())).collect();
    let stored = RecentEntries::default().push(serde_json::from_value(fields).unwrap());
    let stored = serde_json::to_value(stored).unwrap();
    for name in names.split(' ') {
        let text = stored[name].as_str().unwrap();
        assert!(
            text.len() <= FIELD_MAX && text.starts_with('/') && text.ends_with("/end"),
            "{name}"
        );
    }
}
