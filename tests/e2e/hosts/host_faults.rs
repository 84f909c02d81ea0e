//! Agent behavior when its host or its leader has a fault.

use crate::deploy::plans::{assert_has, await_agent};
use crate::ensemble::chaos::call_with_retries;
use crate::ensemble::failover::Ensemble;
use crate::images::image_jobs::write_jobs;
use aurora_harness::job::{create, id_of, job_of, tasks_with_retries};
use aurora_harness::world::{AURORA, World, exchange, processes_below, role, text, wait};
use aurora_testkit::require_root;
use aurora_thrift::api::ScheduleStatus;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sys::signal::Signal;
use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

fn agent_log(world: &World) -> String {
    fs::read_to_string(world.path("agent.log")).unwrap_or_default()
}

/// Whether the agent's `/vars` contains `line`.
fn has_agent_metric(world: &World, line: &str) -> bool {
    let request = b"GET /vars HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
    let response = exchange(world.observer_port, request);
    response.is_ok_and(|(_, _, body)| String::from_utf8_lossy(&body).lines().any(|it| it == line))
}

#[test]
fn agent_follows_new_leader_before_old_connection_times_out() {
    let mut ensemble = Ensemble::new("stopped-leader");
    ensemble.start_all();
    let count = |ensemble: &Ensemble, what: &str| agent_log(&ensemble.world).matches(what).count();
    // Retry, because an election on a busy host may outlast the agent's timeout.
    for _ in 0..5 {
        let leader = ensemble.wait_for_leader();
        wait("all replicas to vote", || ensemble.all_vote());
        wait("the agent to connect to the leader", || {
            has_agent_metric(&ensemble.world, "agent_connected 1")
        });
        let before = count(&ensemble, "connected to scheduler");
        ensemble.signal(leader, Signal::SIGSTOP);
        wait("the agent to connect to the new leader", || {
            count(&ensemble, "connected to scheduler") > before
        });
        ensemble.signal(leader, Signal::SIGCONT);
        if count(&ensemble, "to the new leader") > 0 {
            return;
        }
    }
    panic!("{}", agent_log(&ensemble.world));
}

/// A small file system at a path. Unmounted when dropped.
struct Disk(PathBuf);

impl Disk {
    fn at(path: PathBuf, options: &str, flags: MsFlags) -> Self {
        fs::create_dir_all(&path).unwrap();
        mount(Some("tmpfs"), &path, Some("tmpfs"), flags, Some(options)).unwrap();
        Self(path)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        umount2(&self.0, MntFlags::MNT_DETACH).ok();
    }
}

#[test]
fn host_with_full_disk_gets_no_tasks_until_space_is_freed() {
    if !require_root() {
        return;
    }
    let mut world = World::new("no-room");
    let disk = Disk::at(world.path("agent"), "size=64m", MsFlags::MS_NOEXEC);
    world.start_all();
    call_with_retries(&world, &create("before", 1, true, "sleep 1000"), "before");
    let state = |job: &str, status: ScheduleStatus| {
        let tasks = tasks_with_retries(&world);
        tasks
            .iter()
            .any(|it| job_of(it) == job && it.status == Some(status))
    };
    wait("a task to run", || state("before", ScheduleStatus::Running));
    let filler = disk.0.join("filler");
    let mut file = File::create(&filler).unwrap();
    while file.write_all(&[1; 4096]).is_ok() {}
    drop(file);
    wait("the agent to detect the full disk", || {
        has_agent_metric(&world, "agent_without_room 1")
    });
    wait("the scheduler to report the full disk", || {
        let page = world.get("/agents").map(|(_, page)| page);
        page.is_some_and(|page| page.contains("NO OFFERS"))
    });
    call_with_retries(&world, &create("after", 5, true, "sleep 1000"), "after");
    wait("the new job to stay pending", || {
        state("after", ScheduleStatus::Pending) && state("before", ScheduleStatus::Running)
    });
    fs::remove_file(filler).unwrap();
    wait("five tasks to run", || {
        let tasks = tasks_with_retries(&world);
        let runs = |it: &&_| job_of(it) == "after" && it.status == Some(ScheduleStatus::Running);
        tasks.iter().filter(runs).count() == 5
    });
    let lost: Vec<String> = tasks_with_retries(&world)
        .iter()
        .filter(|it| it.status == Some(ScheduleStatus::Lost))
        .map(id_of)
        .collect();
    assert_eq!(lost, [""; 0]);
    let log = agent_log(&world);
    assert_eq!(
        log.matches("this host is offering no resources").count(),
        1,
        "{log}"
    );
    let path = disk.0.display().to_string();
    let expected = |what: &str| {
        log.lines()
            .any(|line| line.contains(what) && line.contains(&path))
    };
    assert!(
        expected("this host is offering no resources") && expected("noexec"),
        "{log}"
    );
}

/// A host offers nothing from the moment its disk is full until it has noticed the free space again.
fn deploy_once_it_fits(world: &World, source: &str, status: i32) -> String {
    let file = write_jobs(world, source);
    let (mut code, mut printed) = (None, String::new());
    wait("room on the host", || {
        let output = world.client(&["deploy", "--yes", &file]);
        (code, printed) = (output.status.code(), text(&output));
        !printed.contains("does not fit on any host")
    });
    assert_eq!(code, Some(status), "{printed}");
    printed
}

#[test]
fn task_that_fills_the_disk_unseen_is_stopped() {
    if !require_root() {
        return;
    }
    let mut world = World::new("unseen-use");
    let options = "size=100m,nr_inodes=5000,mode=755";
    let _disk = Disk::at(world.path("agent"), options, MsFlags::empty());
    world.start_scheduler();
    world.wait_for_leader();
    let interval = vec!["-disk_check_interval=1secs".to_owned()];
    world.start_agent_as([world.agent_args(), interval].concat());
    await_agent(&world);
    let deploy = |name: &str, kind: &str, command: &str, status| {
        let fields = format!("role='{}', name='{name}', disk='2MB'", role());
        let settings = "update_config=UpdateConfig(watch_secs=1)";
        let source =
            format!("jobs = [{kind}({fields}, command='{command}; exec sleep 600', {settings})]");
        deploy_once_it_fits(&world, &source, status)
    };
    deploy(
        "full",
        "Service",
        "head -c 1900K /dev/zero > big; touch $(seq 150)",
        0,
    );
    let output = deploy("empty", "Job", "cd /tmp; touch $(seq 4650)", 4);
    assert_has(&output, &["almost no inodes left"]);
    let output = deploy(
        "deleted",
        "Job",
        "exec 3> gone; rm gone; head -c 94M /dev/zero >&3",
        4,
    );
    // The agent may stop the task before it has written everything.
    assert_has(&output, &["MB of deleted files open"]);
    // Python's own mmap keeps a descriptor.
    let map = "import ctypes, os, time; ctypes.CDLL(None).mmap(0, 4096, 1, 1, 3, 0); os.close(3); time.sleep(600)";
    let output = deploy(
        "mapped",
        "Job",
        &format!(
            "exec 3<> gone; rm gone; (sleep 3; head -c 94M /dev/zero) >&3 & exec python3 -c \"{map}\""
        ),
        4,
    );
    assert_has(&output, &["MB of deleted files open"]);
    let of_full = tasks_with_retries(&world)
        .into_iter()
        .filter(|it| job_of(it) == "full");
    assert_eq!(
        Vec::from_iter(of_full.map(|it| it.status)),
        [Some(ScheduleStatus::Running)]
    );
    // It leaves 8 % of the inodes, which is too much for a stop.
    deploy("many", "Service", "touch $(seq 4300)", 0);
    wait("doctor to name the job", || {
        text(&world.client(&["doctor"])).contains("/prod/many has")
    });
}

/// Kills a child when dropped.
struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

#[test]
fn agent_as_pid_1_reaps_orphans() {
    if !require_root() {
        return;
    }
    let world = World::new("first");
    let sleeper = format!("nap{}", std::process::id() % 100_000);
    std::os::unix::fs::symlink("/bin/sleep", world.path(&sleeper)).unwrap();
    // Its parent shell exits immediately, so it is reparented to the agent.
    let orphan = format!(
        "({} 2 & echo $! > {})",
        world.path(&sleeper).display(),
        world.path("mark").display()
    );
    let mut args = world.agent_args();
    args.insert(0, AURORA.to_owned());
    let log = File::create(world.path("agent.log")).unwrap();
    let child = Command::new("unshare")
        .args([
            "--pid",
            "--fork",
            "--kill-child",
            "--mount-proc",
            "sh",
            "-c",
        ])
        .arg(format!("{orphan}; exec \"$@\""))
        .arg("sh")
        .args(&args)
        .stdin(Stdio::null())
        .stderr(log)
        .spawn();
    let _container = KillOnDrop(child.unwrap());
    let named = || {
        let all = fs::read_dir("/proc").unwrap().flatten();
        let comm = |it: fs::DirEntry| fs::read_to_string(it.path().join("comm")).ok();
        all.filter_map(comm).any(|it| it.trim() == sleeper)
    };
    wait("the agent to run", || {
        has_agent_metric(&world, "agent_connected 0")
    });
    assert!(world.path("mark").exists());
    wait("the orphan to be reaped", || !named());
    assert!(!processes_below(&world.dir).is_empty());
}

#[test]
fn scheduler_that_returns_after_a_restore_elsewhere_rejects_changes() {
    let mut world = World::new("replaced");
    world.start_all();
    call_with_retries(&world, &create("web", 1, true, "exec sleep 600"), "web");
    wait("the task", || {
        tasks_with_retries(&world)[0].status == Some(ScheduleStatus::Running)
    });
    let backup = world.path("backup").display().to_string();
    assert!(world.client(&["backup", "save", &backup]).status.success());
    world.kill_scheduler();
    let (db, old) = (world.path("db"), world.path("old"));
    fs::rename(&db, &old).unwrap();
    let path = format!("--path={}", db.display());
    assert!(world.log_tool(&["initialize", &path]).status.success());
    let fence = || fs::read(db.with_file_name("agent/fence")).unwrap();
    let before = fence();
    world.start_scheduler();
    world.wait_for_leader();
    let view = world.view();
    let restore = std::thread::spawn(move || view.client(&["backup", "restore", "--yes", &backup]));
    world.join_scheduler();
    world.start_scheduler();
    assert!(restore.join().unwrap().status.success());
    wait("the agent to follow the new log", || fence() != before);

    world.kill_scheduler();
    fs::remove_dir_all(&db).unwrap();
    fs::rename(&old, &db).unwrap();
    world.start_scheduler();
    let output = |args: &[&str]| text(&world.client(args));
    wait("the problem", || {
        output(&["doctor"]).contains("the hosts follow a later one")
    });
    let rejection = output(&["stop", "web"]);
    assert!(rejection.contains("would have no effect"), "{rejection}");
}

#[test]
fn offered_disk_does_not_depend_on_the_free_space() {
    if !require_root() {
        return;
    }
    let mut world = World::new("disk-offer");
    let disk = Disk::at(world.path("agent"), "size=8g", MsFlags::empty());
    fs::write(disk.0.join("used"), vec![1; 8 << 20]).unwrap();
    world.start_scheduler();
    let mut args = world.agent_args();
    args.retain(|it| !it.starts_with("-resources"));
    world.start_agent_as(args);
    await_agent(&world);
    let hosts = world.client(&["host", "list", "--json"]).stdout;
    let hosts: serde_json::Value = serde_json::from_slice(&hosts).unwrap();
    // The host keeps half of a small disk for itself.
    assert!(hosts.to_string().contains(r#""disk_mb":4096"#), "{hosts}");
}
