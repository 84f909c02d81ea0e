//! `Files` from the upload to the sandbox: replication, backups and collection.

use crate::ensemble::failover::Ensemble;
use crate::ensemble::growth;
use crate::images::containers;
use crate::monitoring::health::await_doctor;
use aurora_base::sha256::Sha256;
use aurora_harness::engine;
use aurora_harness::job;
use aurora_harness::job::{Outcome, job_of, status_of};
use aurora_harness::world::{AURORA, World, exchange, free_ports, role, text, wait};
use aurora_thrift::api::{Bundle, RuntimeConfig, ScheduleStatus};
use aurora_thrift::service::Request;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A tar archive with the script `app/run`, which prints `version`.
struct Archive {
    version: &'static str,
    bytes: Vec<u8>,
    digest: String,
}

impl Archive {
    fn new(world: &World, version: &'static str, padding: usize) -> Self {
        let dir = world.path(&format!("source-{version}"));
        fs::create_dir_all(dir.join("app")).unwrap();
        fs::write(dir.join("app/run"), format!("echo {version}\n")).unwrap();
        fs::write(dir.join("app/padding"), vec![7; padding]).unwrap();
        let mut tar = Command::new("tar");
        tar.args(["-c", "--mode=755", "app"]).current_dir(dir);
        let bytes = tar.output().unwrap().stdout;
        Self {
            version,
            digest: Sha256::of(&bytes).hex(),
            bytes,
        }
    }

    fn request(
        &self,
        port: u16,
        method: &str,
        role: &str,
        headers: &str,
        body: &[u8],
    ) -> (u16, String) {
        let head = format!(
            "{method} /bundles/{role}/devel/app/{} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{headers}\r\n",
            self.digest
        );
        let request = [head.as_bytes(), body].concat();
        match exchange(port, &request) {
            Ok((status, _, body)) => (status, String::from_utf8(body).unwrap()),
            Err(error) => (0, error.to_string()),
        }
    }

    fn put_as(&self, port: u16, role: &str, body: &[u8]) -> (u16, String) {
        let length = format!("Content-Length: {}\r\n", body.len());
        self.request(port, "PUT", role, &length, body)
    }

    fn put(&self, port: u16) {
        let (status, message) = self.put_as(port, &role(), &self.bytes);
        assert_eq!(status, 201, "{message}");
    }

    /// Uploads to whichever member leads, because a short stall causes an election. Returns that member.
    fn put_to_leader(&self, ensemble: &Ensemble) -> usize {
        let mut leader = 0;
        wait("the upload", || {
            leader = ensemble.wait_for_leader();
            let (status, message) =
                self.put_as(ensemble.members[leader].http, &role(), &self.bytes);
            assert!([201, 307, 503].contains(&status), "{status}: {message}");
            status == 201
        });
        leader
    }

    fn head(&self, port: u16) -> u16 {
        self.request(port, "HEAD", &role(), "", b"").0
    }

    fn path(&self, log: &Path) -> PathBuf {
        log.join("files/roles").join(role()).join(&self.digest)
    }

    fn is_in(&self, log: &Path) -> bool {
        fs::read(self.path(log)).is_ok_and(|it| it == self.bytes)
    }

    /// A service whose tasks append the script's output and owner to the file `name`.
    fn job(&self, world: &World, name: &str, instances: i32) -> Request {
        let output = world.path(name).display().to_string();
        let line = format!("echo $(app/run) $(stat -c %U app/run) >> {output}; exec sleep 1000");
        let mut request = job::create(name, instances, true, &line);
        let Request::CreateJob(call) = &mut request else {
            unreachable!()
        };
        let task = call.description.as_mut().unwrap().task_config.as_mut();
        let task = task.unwrap();
        task.resources[2] = aurora_thrift::api::Resource::DiskMb(16);
        task.runtime = Some(RuntimeConfig {
            files: vec![Bundle {
                path: Some("app".into()),
                digest: Some(self.digest.clone()),
                size: self.bytes.len() as i64,
                ..Bundle::default()
            }],
            ..RuntimeConfig::default()
        });
        request
    }

    fn wait_for_starts(&self, world: &World, name: &str, count: usize) {
        let expected = format!("{} {}\n", self.version, role()).repeat(count);
        wait("tasks to run their files", || {
            fs::read_to_string(world.path(name)).is_ok_and(|it| it == expected)
        });
    }

    fn run(&self, world: &World, name: &str, instances: i32) {
        submit(world, &self.job(world, name, instances));
        self.wait_for_starts(world, name, instances as usize);
    }
}

fn submit(world: &World, request: &Request) {
    wait("the job to be accepted", || {
        match job::call(world, request, None) {
            Outcome::Responded(it) if !job::is_transient(&it) => {
                assert!(job::is_ok(&it), "{it:?}");
                true
            }
            Outcome::Responded(_) | Outcome::Unknown => false,
        }
    });
}

fn rejection(world: &World, request: &Request) -> String {
    let Outcome::Responded(response) = job::call(world, request, None) else {
        panic!("no response");
    };
    assert!(!job::is_ok(&response));
    format!("{:?}", response.details)
}

fn wait_for_failure(world: &World, name: &str, message: &str) {
    wait(message, || {
        job::tasks_with_retries(world).iter().any(|task| {
            let events = format!("{:?}", task.task_events);
            job_of(task) == name
                && status_of(task) == ScheduleStatus::Failed
                && events.contains(message)
        })
    });
}

fn admin(world: &World, args: &[&str]) -> String {
    let output = world.client(&[&["admin"], args].concat());
    assert!(output.status.success(), "{}", text(&output));
    text(&output)
}

fn start_agent_without_cache(world: &mut World) {
    let mut args = world.agent_args();
    args.push("-fetcher_cache_size=0MB".into());
    world.start_agent_as(args);
}

#[test]
fn one_host_checks_uploads_and_unpacks_them() {
    let mut world = World::new("files");
    let audit = world.path("audit");
    world.flags = vec![
        "-max_files_size=20MB".into(),
        format!("-audit_log={}", audit.display()),
    ];
    world.start_all();
    let (port, log) = (world.http_port, world.path("db"));
    // Larger than the limit for other request bodies.
    let app = Archive::new(&world, "v1", 9 << 20);
    assert_eq!(app.head(port), 404);
    assert!(!log.join("files").exists());
    assert_eq!(app.put_as(port, &role(), b"other content").0, 400);
    let headers = "Content-Length: 99999999\r\nExpect: 100-continue\r\n";
    let (status, message) = app.request(port, "PUT", &role(), headers, b"");
    assert!(
        status == 413 && message.contains("set max_files_size"),
        "{message}"
    );
    assert_eq!(app.request(port, "GET", &role(), "", b"").0, 405);

    // The digest of another role's content is useless.
    assert_eq!(app.put_as(port, "other", &app.bytes).0, 201);
    assert_eq!(app.head(port), 404);
    let message = rejection(&world, &app.job(&world, "app", 3));
    assert!(message.contains("is not uploaded"), "{message}");

    app.put(port);
    assert_eq!(app.head(port), 200);
    app.run(&world, "app", 3);
    wait("the audit entries", || {
        let entries = fs::read_to_string(&audit).unwrap();
        entries.matches("uploadFiles").count() == 4
    });

    // A corrupt copy in the agent's cache is downloaded again.
    let cache = fs::read_dir(world.path("agent/fetched")).unwrap().next();
    let cached: Vec<_> = fs::read_dir(cache.unwrap().unwrap().path())
        .unwrap()
        .collect();
    assert_eq!(cached.len(), 1);
    fs::write(cached[0].as_ref().unwrap().path(), vec![0; app.bytes.len()]).unwrap();
    app.run(&world, "again", 1);

    // A corrupt copy on the only scheduler is uploaded again.
    fs::write(app.path(&log), vec![0; app.bytes.len()]).unwrap();
    assert_eq!(app.head(port), 404);
    app.put(port);
    assert!(app.is_in(&log));

    let large = Archive::new(&world, "large", 17 << 20);
    large.put(port);
    submit(&world, &large.job(&world, "large", 1));
    wait_for_failure(&world, "large", "exceed the task's 16 MB of disk");
}

#[test]
fn upload_survives_the_leader_and_reaches_a_replaced_disk() {
    let mut ensemble = Ensemble::new("files-failover");
    ensemble.start_all();
    wait("three members", || ensemble.all_vote());
    let app = Archive::new(&ensemble.world, "v1", 1 << 20);
    let leader = ensemble.wait_for_leader();
    let (follower, absent) = ((leader + 1) % 3, (leader + 2) % 3);
    let port = ensemble.members[leader].http;

    // A follower that cannot store it does not count.
    ensemble.kill(absent);
    let obstacle = ensemble.disk(follower).join("files");
    fs::write(&obstacle, "").unwrap();
    let (status, message) = app.put_as(port, &role(), &app.bytes);
    assert!(status == 503 && message.contains("quorum"), "{message}");
    fs::remove_file(obstacle).unwrap();
    assert_eq!(app.head(ensemble.members[follower].http), 307);

    let leader = app.put_to_leader(&ensemble);
    let follower = 3 - absent - leader;
    ensemble.kill(leader);
    assert!(app.is_in(&ensemble.disk(follower)));
    ensemble.start(absent);
    app.run(&ensemble.world, "app", 1);
    assert!(app.is_in(&ensemble.disk(absent)));

    // A member with a new disk is not healthy until it has its copy.
    fs::remove_dir_all(ensemble.disk(leader)).unwrap();
    let obstacle = ensemble.disk(leader).join("files");
    fs::create_dir_all(ensemble.disk(leader)).unwrap();
    fs::write(&obstacle, "").unwrap();
    ensemble.start(leader);
    let port = ensemble.members[follower].http;
    let clusters = format!(r#"[{{"name": "local", "scheduler_uri": "http://127.0.0.1:{port}"}}]"#);
    fs::write(ensemble.world.path("clusters.json"), clusters).unwrap();
    let hosts = || text(&ensemble.world.client(&["host", "list"]));
    wait("the missing copy", || {
        hosts().contains("lacks 1 Files upload(s)")
    });
    fs::remove_file(obstacle).unwrap();
    wait("the empty disk to be filled", || !hosts().contains("Files"));
    assert!(app.is_in(&ensemble.disk(leader)));

    // The leader replaces its corrupt copy while an agent waits for it.
    ensemble.world.kill_agent();
    submit(&ensemble.world, &app.job(&ensemble.world, "again", 1));
    let leader = ensemble.wait_for_leader();
    fs::write(app.path(&ensemble.disk(leader)), vec![0; app.bytes.len()]).unwrap();
    ensemble.start_agent();
    app.wait_for_starts(&ensemble.world, "again", 1);
    assert!(app.is_in(&ensemble.disk(leader)));
}

#[test]
fn new_members_fetch_referenced_files_and_all_collect_the_rest() {
    let mut ensemble = Ensemble::of("files-members", &free_ports::<6>());
    (ensemble.members[0].named, ensemble.members[0].quorum) = (vec![0], 1);
    ensemble.initialize(0);
    ensemble.start(0);
    ensemble.wait_for_leader();
    let used = Archive::new(&ensemble.world, "used", 100_000);
    used.put(ensemble.members[0].http);
    submit(&ensemble.world, &used.job(&ensemble.world, "app", 1));

    ensemble.kill(0);
    (ensemble.members[0].named, ensemble.members[0].quorum) = (vec![0, 1, 2], 2);
    ensemble.flags.push("-files_grace_period=3secs".into());
    ensemble.start_all();
    wait("three members", || ensemble.all_vote());
    let disks = [0, 1, 2].map(|index| ensemble.disk(index));
    wait("the copies", || disks.iter().all(|it| used.is_in(it)));

    let unused = Archive::new(&ensemble.world, "unused", 0);
    unused.put_to_leader(&ensemble);
    wait("the collection", || {
        !disks.iter().any(|it| unused.is_in(it))
    });
    assert!(disks.iter().all(|it| used.is_in(it)));
    used.wait_for_starts(&ensemble.world, "app", 1);
}

#[test]
fn learners_fetch_files_before_voting() {
    let mut ensemble = growth::with_default_flags("files-join");
    growth::start(&mut ensemble, 0);
    ensemble.wait_for_leader();
    let app = Archive::new(&ensemble.world, "v1", 1 << 20);
    app.put(ensemble.members[0].http);
    submit(&ensemble.world, &app.job(&ensemble.world, "app", 1));

    let obstacle = ensemble.disk(2).join("files");
    fs::create_dir_all(ensemble.disk(2)).unwrap();
    fs::write(&obstacle, "").unwrap();
    growth::start(&mut ensemble, 1);
    growth::start(&mut ensemble, 2);
    let waiting = format!("{} cannot vote: it is copying Files", ensemble.address(2));
    growth::wait_for_log(&ensemble, 0, &waiting);
    assert!(!ensemble.votes(3));
    fs::remove_file(obstacle).unwrap();
    wait("three voters", || ensemble.votes(3));
    assert!(app.is_in(&ensemble.disk(1)) && app.is_in(&ensemble.disk(2)));
}

#[test]
fn membership_commands_wait_for_the_copies() {
    let mut ensemble = Ensemble::of("files-add-member", &free_ports::<8>());
    for index in 0..3 {
        (
            ensemble.members[index].named,
            ensemble.members[index].quorum,
        ) = (vec![0, 1, 2], 2);
        ensemble.initialize(index);
        ensemble.start(index);
    }
    wait("three members", || ensemble.votes(3));
    let app = Archive::new(&ensemble.world, "v1", 4 << 20);
    app.put_to_leader(&ensemble);
    submit(&ensemble.world, &app.job(&ensemble.world, "app", 1));

    let obstacle = ensemble.disk(3).join("files");
    fs::create_dir_all(ensemble.disk(3)).unwrap();
    fs::write(&obstacle, "").unwrap();
    (ensemble.members[3].named, ensemble.members[3].quorum) = (vec![0, 1, 2, 3], 3);
    ensemble.start(3);
    let change = |command: &str, index: usize, timeout: &str| {
        let member = format!("--member={}", ensemble.address(index));
        let peer = format!("--peer={}", ensemble.address(1));
        let key = format!("--key={}", ensemble.world.path("replica.key").display());
        text(
            &ensemble
                .world
                .log_tool(&[command, &member, &peer, &key, timeout]),
        )
    };
    wait("the warning", || {
        change("add-member", 3, "--timeout=2secs")
            .contains("warning: copies of Files content are missing")
    });
    fs::remove_file(obstacle).unwrap();
    let output = change("remove-member", 0, "--timeout=2mins");
    assert!(
        app.is_in(&ensemble.disk(3)) && !output.contains("warning"),
        "{output}"
    );
    assert!(!output.contains(&ensemble.address(0)), "{output}");
}

#[test]
fn witness_completes_the_quorum() {
    let mut ensemble = Ensemble::new("files-witness");
    let peers = [0, 1, 2].map(|index| ensemble.address(index)).join(",");
    let args = [
        "log".to_owned(),
        "replica".to_owned(),
        format!("--path={}", ensemble.disk(2).display()),
        format!("--peers={peers}"),
        format!("--address={}", ensemble.address(2)),
        format!("--port={}", ensemble.peer(2)),
        "--ip=127.0.0.1".to_owned(),
    ];
    let witness = ensemble.world.spawn(Path::new(AURORA), "witness", &args);
    ensemble.members[2].child = Some(witness);
    ensemble.start(0);
    ensemble.start(1);
    wait("three members", || ensemble.all_vote());
    ensemble.kill(1);
    let app = Archive::new(&ensemble.world, "v1", 0);
    wait("the upload", || {
        app.put_as(ensemble.members[0].http, &role(), &app.bytes).0 == 201
    });
    assert!(app.is_in(&ensemble.disk(2)));
}

#[test]
fn stalled_download_survives_an_agent_restart_and_a_failover() {
    let mut ensemble = Ensemble::new("files-stalled");
    (0..3).for_each(|index| ensemble.start(index));
    wait("three members", || ensemble.all_vote());
    let app = Archive::new(&ensemble.world, "v1", 0);
    app.put_to_leader(&ensemble);
    submit(&ensemble.world, &app.job(&ensemble.world, "app", 1));
    wait("the copies", || {
        (0..3).all(|it| app.is_in(&ensemble.disk(it)))
    });
    let leader = ensemble.wait_for_leader();
    // Opening a FIFO blocks, like a disk that hangs.
    let path = app.path(&ensemble.disk(leader));
    fs::remove_file(&path).unwrap();
    nix::unistd::mkfifo(&path, nix::sys::stat::Mode::S_IRWXU).unwrap();

    ensemble.start_agent();
    wait("the download to be reported", || {
        let tasks = job::tasks_with_retries(&ensemble.world);
        tasks
            .iter()
            .any(|it| status_of(it) == ScheduleStatus::Starting)
    });
    ensemble.world.kill_agent();
    ensemble.start_agent();
    wait("the agent to reconnect", || {
        let log = fs::read_to_string(ensemble.world.path("agent.log")).unwrap();
        log.matches("connected to scheduler").count() >= 2
    });
    ensemble.kill(leader);
    app.wait_for_starts(&ensemble.world, "app", 1);
    wait("the same task to run", || {
        let tasks = job::tasks_with_retries(&ensemble.world);
        tasks.iter().map(status_of).eq([ScheduleStatus::Running])
    });
}

#[test]
fn files_reach_docker_and_image_tasks() {
    let Some(engine) = engine::start("files") else {
        return;
    };
    let world = containers::world("files-containers", &engine, &[], &[]);
    let (name, tag) = &engine.image;
    let files = "files=[Files('greeting')]";
    let docker = format!("Docker(image='{name}:{tag}'), {files}");
    let image = format!("Mesos(image=DockerImage(name='{name}', tag='{tag}')), {files}");
    let jobs = [("docker", docker.as_str()), ("image", image.as_str())];
    fs::write(world.path("greeting"), "hello").unwrap();
    let line = r#"test -O greeting && test "$(cat greeting)" = hello"#;
    let file = containers::job_file(&world, line, &jobs);
    for (name, _) in jobs {
        let output = containers::create(&world, &file, name);
        let task = containers::wait_for_terminal_task(&world, name);
        let message = containers::last_message(&task);
        assert_eq!(
            status_of(&task),
            ScheduleStatus::Finished,
            "{output}{message}"
        );
    }
}

/// Puts a backup where the schedulers of `world` look for it, and stages it. Returns the command's output.
fn stage(world: &World, backup: &[u8]) -> String {
    fs::create_dir_all(world.path("backups")).unwrap();
    fs::write(world.path("backups/copy"), backup).unwrap();
    admin(world, &["scheduler_stage_recovery", "local", "copy"])
}

#[test]
fn one_backup_file_restores_files_onto_empty_disks() {
    let mut old = World::new("files-backup");
    old.start_scheduler();
    old.wait_for_leader();
    let app = Archive::new(&old, "v1", 100_000);
    app.put(old.http_port);
    submit(&old, &app.job(&old, "app", 1));
    admin(&old, &["scheduler_backup_now", "local"]);
    old.kill_scheduler();
    let backup = fs::read_dir(old.path("backups")).unwrap().next().unwrap();
    let mut backup = fs::read(backup.unwrap().path()).unwrap();

    // The scheduler that restores the backup is not restarted, so the others must have the files.
    let mut ensemble = Ensemble::new("files-restored");
    ensemble.start_all();
    wait("three members", || ensemble.all_vote());
    let leader = ensemble.wait_for_leader();
    let port = ensemble.members[leader].http;
    let clusters = format!(r#"[{{"name": "local", "scheduler_uri": "http://127.0.0.1:{port}"}}]"#);
    fs::write(ensemble.world.path("clusters.json"), clusters).unwrap();
    let staged = stage(&ensemble.world, &backup);
    assert!(!staged.contains("lacks"), "{staged}");
    admin(&ensemble.world, &["scheduler_commit_recovery", "local"]);
    ensemble.join(leader);
    app.wait_for_starts(&old, "app", 1);
    drop(ensemble);

    // Corrupt content affects only the files, and an upload repairs the job.
    backup[50_000] ^= 1;
    let mut new = World::new("files-lost");
    new.flags = vec!["-initial_flapping_task_delay=200ms".into()];
    new.start_scheduler();
    new.wait_for_leader();
    let staged = stage(&new, &backup);
    assert!(staged.contains("/devel/app: Files('app')"), "{staged}");
    admin(&new, &["scheduler_commit_recovery", "local"]);
    new.join_scheduler();
    new.start_scheduler();
    start_agent_without_cache(&mut new);
    wait_for_failure(&new, "app", "run aurora deploy");
    assert_eq!(app.head(new.http_port), 404);
    app.put(new.http_port);
    app.wait_for_starts(&old, "app", 2);
}

#[test]
fn lone_scheduler_repairs_an_upload_from_its_backup_or_reports_the_loss() {
    let mut world = World::new("files-repair");
    world.start_scheduler();
    world.wait_for_leader();
    let (app, log) = (Archive::new(&world, "v1", 100_000), world.path("db"));
    let corrupt = || fs::write(app.path(&log), vec![0; app.bytes.len()]).unwrap();
    app.put(world.http_port);
    submit(&world, &app.job(&world, "app", 1));
    let saved = world.path("saved").display().to_string();
    assert!(world.client(&["backup", "save", &saved]).status.success());
    admin(&world, &["scheduler_backup_now", "local"]);

    // The second backup usually replaces the first, which has the only intact copy.
    corrupt();
    admin(&world, &["scheduler_backup_now", "local"]);
    assert!(app.is_in(&log));

    let restart = |world: &mut World| {
        world.kill_scheduler();
        corrupt();
        world.start_scheduler();
        world.wait_for_leader();
    };
    restart(&mut world);
    wait("the repair", || app.is_in(&log));

    fs::remove_dir_all(world.path("backups")).unwrap();
    restart(&mut world);
    let (status, problems) = await_doctor(&world, "files_lost", 1);
    assert_eq!(
        (status, &problems[0]["detail"]),
        (2, &"Files('app')".into())
    );
    let incomplete = format!("{saved}.incomplete");
    for (args, expected) in [
        (
            ["admin", "scheduler_backup_now", "local"],
            "missing the content",
        ),
        (["backup", "save", &saved], "/devel/app: Files('app')"),
        (
            ["backup", "verify", &incomplete],
            "/devel/app: Files('app')",
        ),
    ] {
        let output = world.client(&args);
        assert!(
            !output.status.success() && text(&output).contains(expected),
            "{}",
            text(&output)
        );
    }
    assert!(world.client(&["backup", "verify", &saved]).status.success());
    await_doctor(&world, "backup_stale", 1);

    app.put(world.http_port);
    await_doctor(&world, "files_lost", 0);
}
