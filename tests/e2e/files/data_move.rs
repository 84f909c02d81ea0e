//! Copies of data directories between two agents, and their creation by a run.

use super::data::{Agent, Cluster};
use aurora_executor::confined::acl::{Access, admit_only};
use aurora_harness::world::{role, text, wait};
use aurora_testkit::require_root;
use rustix::fs::{XattrFlags, getxattr, setxattr};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::process::Command;

/// Returns a cluster whose removed job has data on the first of two hosts.
fn with_data(name: &str) -> (Cluster, [Agent; 2]) {
    let cluster = Cluster::start(name);
    let one = cluster.agent("one");
    cluster.run("job create KEY FILE");
    cluster.wait_for_starts("one", 1);
    cluster.run("job killall KEY");
    let two = cluster.agent("two");
    (cluster, [one, two])
}

fn shell(cluster: &Cluster, host: &str, script: &str) -> String {
    let output = Command::new("sh")
        .args(["-ec", script])
        .current_dir(cluster.directory(host))
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", text(&output));
    text(&output)
}

#[test]
fn move_copies_every_kind_of_file() {
    let (cluster, _agents) = with_data("move-kinds");
    let fill = r#"mkdir -p a/many empty; head -c 3000001 /dev/urandom > a/large; ln a/large link; chmod 440 link
        ln -s ../../.. up; ln -s missing dangling; mkfifo pipe; echo x > "$(printf 'n\377')"; chmod 1750 empty
        truncate -s 20M sparse; echo x >> sparse; truncate -s 40M sparse; cd a/many; seq 9000 | split -l 1 -a 4"#;
    shell(&cluster, "one", fill);
    let file = |host| cluster.directory(host).join("sparse");
    setxattr(file("one"), "user.note", b"n", XattrFlags::empty()).unwrap();
    let has_acl = admit_only(&file("one"), 7, Access::Read).unwrap();
    assert!(
        cluster
            .run("data move db two")
            .contains("'pg' was copied and verified.")
    );
    let list = r"{ find . -printf '%p %y %m %n %U %G %T@ %l\n'; find . -type f -exec cksum {} +; } | sort | cksum";
    assert_eq!(shell(&cluster, "one", list), shell(&cluster, "two", list));
    assert!(file("two").metadata().unwrap().blocks() < 100);
    assert_eq!(
        getxattr(file("two"), "user.note", &mut [0_u8; 9][..]),
        Ok(1)
    );
    let acl = getxattr(file("two"), "system.posix_acl_access", &mut [0_u8; 99][..]);
    assert_eq!(acl.is_ok(), has_acl);
    cluster.run("job create KEY FILE");
    cluster.wait_for_starts("two", 2);
}

#[test]
fn existing_copy_is_compared_and_kept_if_it_differs() {
    let (cluster, _agents) = with_data("move-back");
    cluster.run("data move db two");
    assert!(
        cluster
            .run("data move db one")
            .contains("equals the original")
    );
    shell(
        &cluster,
        "two",
        "touch -r starts ../time; echo other > starts; touch -r ../time starts",
    );
    cluster.run("data move db two");
    assert_eq!(
        shell(&cluster, "two", "cat starts ../pg.before-*/starts"),
        "start\nother\n"
    );
    wait("the replaced copy", || {
        cluster.run("data list").contains("pg.before-")
    });
    cluster.run("data move db one");
    assert_eq!(shell(&cluster, "one", "ls .."), "pg\n");
}

#[test]
fn owners_follow_the_id_range_and_gain_no_privileges() {
    if !require_root() {
        return;
    }
    let (cluster, _agents) = with_data("move-owners");
    let ranges = |host| cluster.world.path(&format!("{host}-data/.id-ranges"));
    fs::write(ranges("one"), format!("{}:6553600:65536\n", role())).unwrap();
    shell(&cluster, "one", "touch program; chmod 4755 program");
    cluster.fails("data move db two", "privileges of another user");
    assert_eq!(cluster.list()[0]["host"], "one");
    assert!(!cluster.directory("two").parent().unwrap().exists());

    shell(
        &cluster,
        "one",
        "chown 6553607:9 program; chmod 4755 program; chmod 700 ..",
    );
    cluster.run("data move db two");
    let line = fs::read_to_string(ranges("two")).unwrap();
    let first: u32 = line.split(':').nth(1).unwrap().parse().unwrap();
    let found = shell(&cluster, "two", "stat -c '%u %g %a' program ..");
    assert_eq!(found, format!("{} 9 4755\n0 0 700\n", first + 7));
}

#[test]
fn run_creates_a_directory_before_the_first_start() {
    let (cluster, _agents) = with_data("run-creates");
    cluster.run("job create KEY FILE");
    cluster.run("stop KEY");
    cluster.run("data remove db --yes");
    let output =
        cluster
            .world
            .client(&["run", "db", "--", "sh", "-c", "seq 5 > {{data[pg]}}/starts"]);
    assert!(output.status.success(), "{}", text(&output));
    cluster.run("start KEY");
    cluster.wait_for_starts(cluster.list()[0]["host"].as_str().unwrap(), 6);
}
