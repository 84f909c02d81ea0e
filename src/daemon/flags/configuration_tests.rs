//! Drop-in files and shell files, as the packages' startup scripts combine them.

use super::remedy_tests::{AGENT, SCHEDULER};
use super::{SCHEDULER_FLAGS, Values};
use aurora_testkit::temp_dir;

#[test]
fn drop_ins_replace_packaged_values_without_a_warning() {
    let text = "\u{feff}# Zürich\r\n-protected_mode=false\r\n-cluster_name=a b\r\n-http_port=1\r\n\
        -backup_dir=/b\r\n-native_log_file_path=/l\r\n-peer_port=2\r\n-native_log_quorum_size=2";
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (family, bytes) in [("deb", text.as_bytes()), ("rpm", &utf16)] {
        let flags = SCHEDULER.start(family, "", &[("a.flags", bytes)]).unwrap();
        assert_eq!(flags.warnings(), [""; 0]);
        assert_eq!(flags.text("cluster_name"), Some("a b"));
        assert!(!flags.is_on("protected_mode"));
        let agent = b"-scheduler=a:1\n-work_dir=/w\n-agent_key_file=/k\n-observer_port=-1";
        let flags = AGENT.start(family, "", &[("a.flags", agent)]).unwrap();
        assert_eq!(flags.warnings(), [""; 0]);
    }
}

#[test]
fn lost_values_and_files_are_reported() {
    let files: [(&str, &[u8]); 6] = [
        ("b.flags", b"\n-http_port=3"),
        ("a.flags", b"-http_port=2"),
        ("c.conf", b"-http_port=4"),
        ("c.flags~", b"?"),
        ("c.flags.dpkg-old", b"?"),
        (".#c.flags", b"?"),
    ];
    let flags = SCHEDULER.start("deb", "HTTP_PORT=1", &files).unwrap();
    assert_eq!(flags.int("http_port"), 3);
    let [suffix, shell, drop_in] = flags.lost_settings().try_into().unwrap();
    assert!(suffix.contains("c.conf is not read"));
    assert!(shell.starts_with("settings: -http_port=1 has no effect"));
    assert!(drop_in.contains("a.flags, line 1") && drop_in.contains("b.flags, line 2"));
}

#[test]
fn access_control_is_never_lost() {
    for (extra, expected) in [
        ("-public_reads=true", "a.flags, line 1: -public_reads is"),
        ("-hostname", "settings: option '-hostname' needs a value"),
    ] {
        let line = format!("EXTRA_SCHEDULER_ARGS={extra}");
        let started = SCHEDULER.start("deb", &line, &[("a.flags", b"-public_reads=false")]);
        assert!(started.unwrap_err().contains(expected), "{extra}");
    }
    let temp = temp_dir("drop-ins");
    let link = temp.path().join("a.flags");
    std::os::unix::fs::symlink("unmounted", &link).unwrap();
    for directory in [temp.path(), &link, &temp.path().join("typo")] {
        let args = [format!("-flags_dir={}", directory.display())];
        assert!(Values::parse(SCHEDULER_FLAGS, &args).is_err());
    }
}

#[test]
fn assignments_without_effect_are_reported() {
    for (family, text, expected) in [
        ("deb", "HTTP_PROT=secret", "did you mean HTTP_PORT?"),
        ("deb", "export http_port=secret", "did you mean HTTP_PORT?"),
        ("deb", "https_proxy=secret", "write export"),
        ("deb", "AURORA_FLAGS=secret", "mean EXTRA_SCHEDULER_ARGS?"),
        ("deb", "A=\"${A:-} secret\" # $A", "unknown variable A;"),
        ("deb", "CLUSTER_NAME=secret; CLUSTER_NAME=", "overwrites"),
        ("deb", "true && CLUSTER_NAME=a; CLUSTER_NAME=", "overwrites"),
        ("deb", "LIBPROCESS_SSL_ENABLE=1", "LIBPROCESS_SSL_ENABLED?"),
        ("rpm", "LIBPROCESS_SSL_CAFILE=a", "LIBPROCESS_SSL_CA_FILE?"),
        ("rpm", ". /dev/null; AURORA_FLAGS=(secret)", "overwrites"),
        ("rpm", "AURORA_FLAG+=(secret)", "mean AURORA_FLAGS?"),
        ("rpm", "AURORA_FLAGS=(secret)", "overwrites"),
    ] {
        let warning = SCHEDULER.start(family, text, &[]).unwrap_err();
        assert!(warning.starts_with("Warning: settings, line "), "{warning}");
        assert!(
            warning.contains(expected) && !warning.contains("secret"),
            "{warning}"
        );
    }
}

#[test]
fn deliberate_assignments_are_not_reported() {
    let text = r#"
base=/srv; BACKUP_DIR=${base}/b; LOGDB_FILE_PATH=$base/l; QUORUM_SIZE=2
export HTTP_PROXY=a no_proxy=b; LIBPROCESS_SSL_ENABLED=1
OWN=1; export OWN OTHER=2
EXTRA_SCHEDULER_ARGS="-ip=::" # it's the first
EXTRA_SCHEDULER_ARGS="-hostname=a \
  $EXTRA_SCHEDULER_ARGS"
CLUSTER_NAME='a
QUOTED=1'
if false; then CLUSTER_NAME=b; else CLUSTER_NAME=c; fi
case a in a) CLUSTER_NAME=d ;; esac
true ||
  CLUSTER_NAME=e
"#;
    SCHEDULER.start("deb", text, &[]).unwrap();
    let text = r#"AURORA_FLAGS=("${AURORA_FLAGS[@]}" -ip=::); AURORA_FLAGS+=(-hostname=a)"#;
    SCHEDULER.start("rpm", text, &[]).unwrap();
}
