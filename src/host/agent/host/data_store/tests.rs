use super::store::{DataStore, OpenError, instance_of};
use super::{add_paths, close};
use aurora_executor::confined::as_user;
use aurora_executor::confined::fixture::unprivileged_user;
use aurora_model::{Container, DataDirectory, JobKey, TaskId};
use aurora_protocol::data::DataKey;
use aurora_protocol::order::Order;
use aurora_testkit::{require_root, temp_dir};
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

struct Fixture {
    scratch: TempDir,
    store: DataStore,
}

impl Fixture {
    fn new() -> Self {
        let scratch = temp_dir("data");
        fs::set_permissions(scratch.path(), Permissions::from_mode(0o755)).unwrap();
        let store = DataStore::new(scratch.path().join("data"));
        Self { scratch, store }
    }

    fn path(&self, below: &str) -> PathBuf {
        self.scratch.path().join(below)
    }

    fn open(&self, order: &Order) -> Result<(), OpenError> {
        self.store.open(order, &self.path(&order.task), &|_| false)
    }

    fn close(&self, order: &Order) {
        let task = TaskId::new(&order.task);
        close(&self.store, &self.store.root, order, &task, &|_| true);
    }

    /// Runs the periodic advance as if it were due.
    fn advance(&self) {
        let record = fs::File::open(self.path(PG).with_file_name(".user")).unwrap();
        record.set_modified(std::time::UNIX_EPOCH).unwrap();
        self.store.advance_due(&|_| true);
    }

    fn generation(&self) -> u64 {
        self.store.survey()[0].generation
    }

    fn shell(&self, script: &str) {
        let mut command = Command::new("sh");
        let command = command.args(["-ec", script]).current_dir(self.path(""));
        assert!(command.status().unwrap().success());
    }
}

const PG: &str = "data/shop/prod/db/0/pg";

fn order(task: &str) -> Order {
    let mut order = Order {
        task: task.to_owned(),
        role: "shop".to_owned(),
        environment: "prod".to_owned(),
        job: "db".to_owned(),
        ..Order::default()
    };
    order.runtime.data = vec![DataDirectory {
        name: "pg".to_owned(),
        path: Some("/var/lib/pg".to_owned()),
        of: None,
        link: None,
    }];
    order
}

/// An order of another job that uses the same directory.
fn sharing(task: &str) -> Order {
    let mut order = order(task);
    (order.job, order.runtime.data[0].of) = ("backup".to_owned(), Some("db".to_owned()));
    order
}

fn key() -> DataKey {
    DataKey {
        job: JobKey::new("shop", "prod", "db").unwrap(),
        instance: 0,
        name: "pg".to_owned(),
    }
}

#[test]
fn mount_point_applies_only_to_images() {
    let mut plain = order("t");
    add_paths(&mut plain, Path::new("/data"));
    assert_eq!(plain.data_paths[0].1, "/data/shop/prod/db/0/pg");
    assert_eq!(plain.mounts, []);
    let mut docker = order("t");
    let (image, parameters) = ("pg".to_owned(), Vec::new());
    docker.container = Container::Docker { image, parameters };
    add_paths(&mut docker, Path::new("/data"));
    assert_eq!(docker.data_paths[0].1, "/var/lib/pg");
    assert_eq!(docker.mounts[0].host_path, plain.data_paths[0].1);
}

#[test]
fn names_with_leading_dots_stay_inside_the_store() {
    let fixture = Fixture::new();
    let mut dotted = order("t");
    (dotted.job, dotted.runtime.data[0].name) = ("..".to_owned(), ".user".to_owned());
    assert!(instance_of(Path::new("/d"), &dotted).ends_with("prod/+./0"));
    fixture.open(&dotted).unwrap();
    let listed = fixture.store.list();
    assert_eq!((listed[0].job.name(), &*listed[0].name), ("..", ".user"));
}

#[test]
fn missing_existing_directory_is_not_recreated() {
    let fixture = Fixture::new();
    let mut second = order("second");
    second.existing_data = vec!["pg".to_owned()];
    let opened = fixture.open(&second);
    assert!(matches!(opened, Err(OpenError::Missing { .. })));
    assert!(!fixture.path("data").exists());
    fixture.open(&order("first")).unwrap();
    fixture.open(&second).unwrap();
}

#[test]
fn live_task_blocks_other_tasks_and_deletion() {
    let fixture = Fixture::new();
    fixture.open(&order("first")).unwrap();
    let (store, task_dir) = (&fixture.store, fixture.path("task"));
    let second = store.open(&order("second"), &task_dir, &|_| true);
    assert!(matches!(second, Err(OpenError::InUse(_))));
    let retired = store.retire(&key(), &|_| true);
    assert!(matches!(retired, Err(OpenError::InUse(_))));
    store.open(&order("first"), &task_dir, &|_| true).unwrap();
}

#[test]
fn surviving_process_blocks_the_next_task() {
    for directory in ["first/sandbox", PG] {
        let fixture = Fixture::new();
        fs::create_dir_all(fixture.path("first/sandbox")).unwrap();
        fixture.open(&order("first")).unwrap();
        let mut command = Command::new("setsid");
        command.args(["sh", "-c", "echo; exec sleep 1000"]);
        command.stdout(std::process::Stdio::piped());
        let mut child = command
            .current_dir(fixture.path(directory))
            .spawn()
            .unwrap();
        std::io::Read::read_exact(child.stdout.as_mut().unwrap(), &mut [0]).unwrap();
        // Simulate a reset of the work directory.
        fs::remove_dir_all(fixture.path("first")).unwrap();
        let opened = fixture.open(&order("second"));
        child.kill().unwrap();
        child.wait().unwrap();
        let expected = format!("in use by process {}", child.id());
        assert!(opened.unwrap_err().to_string().contains(&expected));
        fixture.open(&order("second")).unwrap();
    }
}

#[test]
fn deletion_follows_no_symlink_and_resumes_after_a_restart() {
    let fixture = Fixture::new();
    fixture.open(&order("first")).unwrap();
    fs::create_dir(fixture.path("outside")).unwrap();
    fs::write(fixture.path("outside/file"), "").unwrap();
    symlink(fixture.path("outside"), fixture.path(PG).join("link")).unwrap();
    let copy = fixture.path(PG).with_extension("bak");
    fs::create_dir(&copy).unwrap();
    assert_eq!(fixture.store.list(), [key()]);
    fs::remove_dir(copy).unwrap();
    fixture.store.retire(&key(), &|_| false).unwrap();
    assert_eq!(fixture.store.list(), []);
    fixture.store.purge_all();
    assert_eq!(fs::read_dir(fixture.path("data")).unwrap().count(), 0);
    assert!(fixture.path("outside/file").exists());
}

#[test]
fn role_owns_the_directory_and_root_its_parents() {
    if !require_root() {
        return;
    }
    let fixture = Fixture::new();
    let mut order = order("first");
    order.identity = unprivileged_user();
    fixture.open(&order).unwrap();
    let found = fixture.path(PG).metadata().unwrap();
    let uid = order.identity.uid;
    assert_eq!((found.uid(), found.mode() & 0o7777), (uid, 0o700));
    chown(fixture.path(PG), Some(uid - 1), None).unwrap();
    let error = fixture.open(&order).unwrap_err().to_string();
    assert!(error.contains("chown -R"), "{error}");
    chown(fixture.path("data/shop"), Some(uid), None).unwrap();
    let error = fixture.open(&order).unwrap_err().to_string();
    assert!(error.contains("only root can write"), "{error}");
    assert!(fixture.store.retire(&key(), &|_| false).is_err());
}

#[test]
fn only_the_role_reaches_data_of_any_mode() {
    if !require_root() {
        return;
    }
    let (fixture, role) = (Fixture::new(), unprivileged_user());
    let mut same_group = role.clone();
    same_group.uid += 1;
    let (mut owner, mut backup) = (order("owner"), sharing("backup"));
    (owner.identity, backup.identity) = (role.clone(), role.clone());
    let (data, instance) = (fixture.path(PG), fixture.path("data/shop/prod/db/0"));
    let set_mode = |path, mode| fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
    let readers = || [&role, &same_group].map(|it| as_user(it, || fs::read_dir(&data)).is_ok());
    fixture.open(&owner).unwrap();
    set_mode(&data, 0o777);
    assert_eq!(readers(), [true, false]);
    // As an earlier release leaves it, on this host or before a move.
    set_mode(&instance, 0o755);
    fixture.store.close_all();
    assert_eq!(readers(), [true, false]);
    set_mode(&instance, 0o755);
    fixture.open(&backup).unwrap();
    assert_eq!(readers(), [true, false]);
    let mut as_built = owner.clone();
    let (name, tag, volumes) = ("pg".to_owned(), String::new(), Vec::new());
    let image = Some(aurora_model::Image::Docker { name, tag });
    as_built.container = Container::Mesos { image, volumes };
    as_built.runtime.image_process = Some(Default::default());
    fixture.open(&as_built).unwrap();
    assert_eq!(readers(), [false, false]);
    fixture.open(&owner).unwrap();
    assert_eq!(readers(), [true, false]);
}

fn claiming(confirmed: u64) -> Order {
    let mut order = order(&format!("task-{confirmed}"));
    let claim = aurora_model::DataClaim {
        origin: None,
        backup: Default::default(),
        id: 7,
        confirmed,
        issued: confirmed + 1,
        is_accepted: false,
    };
    order.data_claims.insert("pg".to_owned(), claim);
    order
}

#[test]
fn older_or_replaced_directory_is_rejected() {
    let fixture = Fixture::new();
    fixture.open(&claiming(0)).unwrap();
    let error = fixture.open(&claiming(2)).unwrap_err().to_string();
    assert!(error.contains("generation 1 instead of 2"), "{error}");
    fixture.open(&claiming(1)).unwrap();
    assert_eq!(fs::read_dir(fixture.path(PG)).unwrap().count(), 0);
    let mut other = claiming(2);
    other.data_claims.get_mut("pg").unwrap().id = 8;
    assert!(matches!(
        fixture.open(&other),
        Err(OpenError::Mismatch { .. })
    ));
}

#[test]
fn shared_directory_is_never_created_and_blocks_nobody() {
    let fixture = Fixture::new();
    let mut backup = sharing("backup");
    assert!(matches!(
        fixture.open(&backup),
        Err(OpenError::Missing { .. })
    ));
    fixture.open(&order("first")).unwrap();
    let (store, task_dir) = (&fixture.store, fixture.path("task"));
    store.open(&backup, &task_dir, &|_| true).unwrap();
    store
        .open(&order("second"), &task_dir, &|it| it.as_str() == "backup")
        .unwrap();
    add_paths(&mut backup, Path::new("/data"));
    assert_eq!(backup.data_paths[0].1, "/data/shop/prod/db/0/pg");
}

#[test]
fn survey_adopts_a_directory_and_advances_it_while_its_task_runs() {
    let fixture = Fixture::new();
    let generation = |is_alive| {
        fixture.store.advance_due(&|_| is_alive);
        fixture.store.survey()[0].generation
    };
    fixture.open(&order("old")).unwrap();
    assert_eq!(generation(true), 0, "it may be an empty mount point");
    fs::write(fixture.path(PG).join("table"), "rows").unwrap();
    fixture.store.advance(
        fixture.path(PG).parent().unwrap(),
        false,
        &|_| false,
        |_| true,
    );
    assert_eq!(
        fixture.store.survey()[0].id,
        0,
        "the end of a task adopts nothing"
    );
    assert_eq!([generation(true), generation(true)], [1, 1]);
    let record = fs::File::open(fixture.path(PG).with_file_name(".user")).unwrap();
    record.set_modified(std::time::UNIX_EPOCH).unwrap();
    assert_eq!(
        [generation(false), generation(true), generation(true)],
        [1, 2, 2]
    );
}

#[test]
fn user_of_a_docker_image_shares_only_data_that_is_closed_to_the_host() {
    // Without root, all data directories are closed to other users.
    if !require_root() {
        return;
    }
    let fixture = Fixture::new();
    let run_as_image_user = |task: &str| {
        fs::create_dir(fixture.path(task)).unwrap();
        fs::write(
            fixture.path(task).join(aurora_executor::paths::ENGINE),
            r#"{"user": "root"}"#,
        )
        .unwrap();
    };
    let backup = sharing("backup");
    run_as_image_user("backup");
    fixture.open(&order("process")).unwrap();
    let error = fixture.open(&backup).unwrap_err().to_string();
    assert!(error.contains("setuid"), "{error}");
    run_as_image_user("container");
    fixture.open(&order("container")).unwrap();
    fixture.open(&backup).unwrap();
}

#[test]
fn copy_that_a_move_left_behind_needs_to_be_accepted() {
    let fixture = Fixture::new();
    fixture.open(&claiming(0)).unwrap();
    fixture.store.supersede(&key(), 1);
    // A new pin, and one from a backup that predates the move.
    for order in [claiming(0), claiming(1)] {
        let error = fixture.open(&order).unwrap_err().to_string();
        assert!(
            error.contains("left it behind") && error.contains("--accept"),
            "{error}"
        );
    }
    let mut accepted = claiming(0);
    accepted.data_claims.get_mut("pg").unwrap().is_accepted = true;
    fixture.open(&accepted).unwrap();
    fixture.open(&claiming(2)).unwrap();
}

#[test]
fn generation_advances_without_changing_a_directory_in_use() {
    let fixture = Fixture::new();
    let ctime = || {
        // Timestamps are as coarse as the kernel's tick.
        std::thread::sleep(std::time::Duration::from_millis(20));
        let found = fixture.path(PG).metadata().unwrap();
        (found.ctime(), found.ctime_nsec())
    };
    let (first, backup, command) = (claiming(0), sharing("backup"), sharing("command"));
    fixture.open(&first).unwrap();
    let before = ctime();
    fixture.advance();
    fixture.open(&backup).unwrap();
    fixture.open(&command).unwrap();
    fixture.close(&command);
    fixture.close(&first);
    let (second, is_alive) = (claiming(4), |it: &TaskId| it.as_str() == "backup");
    let opened = fixture.store.open(&second, &fixture.path("t"), &is_alive);
    opened.unwrap();
    fixture.close(&second);
    assert_eq!((fixture.generation(), ctime()), (6, before));
    // Afterwards, the directory is current even without its record.
    fixture.close(&backup);
    fs::remove_file(fixture.path(PG).with_file_name(".user")).unwrap();
    assert_eq!(fixture.generation(), 7);
}

#[test]
fn copies_from_the_current_run_become_outdated() {
    let fixture = Fixture::new();
    let copy = |name: &str| DataStore::new(fixture.path(name)).survey()[0].generation;
    fixture.open(&claiming(0)).unwrap();
    fixture.advance();
    fixture.shell(&format!("cp -a data early; cp -a {PG} alone"));
    fixture.advance();
    fixture.shell("cp -a data late");
    assert_eq!([copy("early"), copy("late")], [2, 3]);
    fixture.shell(&format!("mv {PG} current; mv alone {PG}"));
    let error = fixture.open(&claiming(3)).unwrap_err().to_string();
    assert!(error.contains("older copy"), "{error}");
    // The task has ended unnoticed, as while the agent was down.
    fixture.shell(&format!("rmdir {PG}; mv current {PG}"));
    fixture.store.advance_due(&|_| false);
    fs::remove_file(fixture.path(PG).with_file_name(".user")).unwrap();
    assert_eq!(fixture.generation(), 3);
}

#[test]
fn own_disk_is_current_without_its_record_after_a_crash() {
    if !require_root() {
        return;
    }
    let fixture = Fixture::new();
    fixture.open(&claiming(0)).unwrap();
    fixture.shell(&format!("cp -a {PG} disk; mount --bind disk {PG}"));
    fixture.open(&claiming(1)).unwrap();
    fixture.advance();
    let reported = fixture.generation();
    fs::remove_file(fixture.path(PG).with_file_name(".user")).unwrap();
    let opened = fixture.open(&claiming(reported));
    fixture.shell(&format!("umount {PG}"));
    opened.unwrap();
}

#[test]
fn attribute_of_release_0_6_is_replaced_once() {
    let fixture = Fixture::new();
    fixture.open(&claiming(0)).unwrap();
    let (path, flags) = (fixture.path(PG), rustix::fs::XattrFlags::REPLACE);
    let set = |name: &&str| rustix::fs::setxattr(&path, *name, b"[7,3]", flags).is_ok();
    let Some(name) = ["trusted.aurora.data", "user.aurora.data"]
        .into_iter()
        .find(set)
    else {
        return aurora_testkit::skip("the file system has no extended attributes");
    };
    let parent = path.parent().unwrap().metadata().unwrap().ino();
    let record = serde_json::json!({"task": "task-0", "task_dir": "/t", "names": ["pg"], "records": {"pg":
        {"id": 7, "generation": 3, "has_attribute": true, "was_mounted": false, "parent": parent}}});
    fs::write(path.with_file_name(".user"), record.to_string()).unwrap();
    fixture.store.advance_due(&|_| true);
    fixture.advance();
    let mut value = [0; 64];
    let length = rustix::fs::getxattr(&path, name, &mut value[..]).unwrap();
    assert_eq!(&value[..length], br#"{"id":7,"generation":3}"#);
    let record = fs::read_to_string(path.with_file_name(".user")).unwrap();
    let fields = [r#""generation":4"#, r#""has_attribute":false"#];
    assert!(fields.iter().all(|it| record.contains(it)), "{record}");
}
