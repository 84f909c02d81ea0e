//! Schedulers with a real ZooKeeper: upstream's three-scheduler setup, a rebuilt server, and a shared path.

use crate::ensemble::failover::{page, status};
use aurora_harness::program::Program;
use aurora_harness::world::{AURORA, World, free_ports, text, wait};
use aurora_harness::zookeeper_servers::Servers;
use aurora_zookeeper::{Ensemble, read_children};
use std::fs;
use std::path::Path;
use std::time::Duration;

/// A scheduler with its own directory and keys, configured as upstream's start script does.
struct Scheduler {
    name: String,
    http: u16,
    peer: u16,
}

impl Scheduler {
    fn initialize(world: &World, name: &str) -> Self {
        let path = format!("--path={}", world.path(name).join("db").display());
        let output = world.log_tool(&["initialize", &path]);
        assert!(output.status.success(), "{}", text(&output));
        let [http, peer] = free_ports();
        let name = name.to_owned();
        Self { name, http, peer }
    }

    fn start(&self, world: &World, zookeeper: &Servers, quorum: u32) -> Program {
        let args = [
            "LIBPROCESS_IP=127.0.0.1".to_owned(),
            format!("LIBPROCESS_PORT={}", self.peer),
            AURORA.to_owned(),
            "scheduler".to_owned(),
            "-cluster_name=local".to_owned(),
            "-ip=127.0.0.1".to_owned(),
            "-hostname=127.0.0.1".to_owned(),
            format!("-http_port={}", self.http),
            format!("-native_log_quorum_size={quorum}"),
            format!(
                "-native_log_file_path={}/db",
                world.path(&self.name).display()
            ),
            "-native_log_zk_group_path=/aurora/replicated-log".to_owned(),
            format!("-zk_endpoints={}", zookeeper.hosts()),
            "-zk_session_timeout=5secs".to_owned(),
            "-serverset_path=/aurora/scheduler".to_owned(),
            "-use_beta_db_task_store=true".to_owned(),
            "-exit_with_parent=true".to_owned(),
        ];
        Program(world.spawn(Path::new("/usr/bin/env"), &self.name, &args))
    }

    fn log(&self, world: &World) -> String {
        fs::read_to_string(world.path(&format!("{}.log", self.name))).unwrap()
    }

    fn is_in_state(&self, state: &str) -> bool {
        let vars = page(self.http, "/vars").unwrap_or_default();
        vars.contains(&format!("zk_connection_state_{state} 1"))
    }

    /// Whether `aurora_admin get_scheduler` finds this scheduler in ZooKeeper.
    fn is_published(&self, world: &World, zookeeper: &Servers) -> bool {
        let cluster = serde_json::json!([{
            "name": "local", "zk": zookeeper.hosts(), "scheduler_zk_path": "/aurora/scheduler",
        }]);
        fs::write(world.path("clusters.json"), cluster.to_string()).unwrap();
        let output = text(&world.client(&["admin", "get_scheduler", "local"]));
        output.trim() == format!("Found leading scheduler at: http://127.0.0.1:{}", self.http)
    }
}

#[test]
fn separately_initialized_schedulers_form_an_ensemble() {
    let world = World::uninitialized("zookeeper-setup");
    let Some(zookeeper) = Servers::start(&world, 1) else {
        return;
    };
    let all = ["a", "b", "c"].map(|name| Scheduler::initialize(&world, name));
    let mut running = vec![all[0].start(&world, &zookeeper, 2)];
    let reason = format!("1 of 3 replicas are registered (127.0.0.1:{})", all[0].peer);
    wait("the reason for waiting", || {
        all[0].log(&world).contains(&reason)
    });
    assert_eq!(status(all[0].http, "/health"), Some(200));
    assert_eq!(status(all[0].http, "/readyz"), Some(503));

    running.extend(all[1..].iter().map(|it| it.start(&world, &zookeeper, 2)));
    let leads = |it: &Scheduler| {
        status(it.http, "/leaderhealth") == Some(200) && it.is_published(&world, &zookeeper)
    };
    wait("a published leader", || all.iter().any(leads));
    for file in ["agent.key", "replica.key"] {
        let key = |it: &Scheduler| fs::read(world.path(&it.name).join(file)).unwrap();
        assert!(all.iter().all(|it| key(it) == key(&all[0])), "{file}");
    }
    let is_connected =
        |it: &Scheduler| it.is_in_state("CONNECTED") || it.is_in_state("RECONNECTED");
    wait("followers to report a connection", || {
        all.iter().all(is_connected)
    });
}

#[test]
fn entry_returns_after_a_rebuild_and_coexists_with_another_cluster() {
    let world = World::uninitialized("zookeeper-rebuilt");
    let Some(mut zookeeper) = Servers::start(&world, 1) else {
        return;
    };
    let first = Scheduler::initialize(&world, "first");
    let _first = first.start(&world, &zookeeper, 1);
    wait("the entry", || first.is_published(&world, &zookeeper));
    // The gauges have their own session, which may connect later.
    wait("the first connection", || first.is_in_state("CONNECTED"));
    zookeeper.kill(0);
    wait("the session to expire", || first.is_in_state("LOST"));
    fs::remove_dir_all(zookeeper.dir.join("0/version-2")).unwrap();
    zookeeper.run(0);
    let registrations = |it: &Scheduler| it.log(&world).matches("published as the leader").count();
    wait("the entry to be recreated", || registrations(&first) == 2);
    wait("the gauge", || first.is_in_state("RECONNECTED"));

    let second = Scheduler::initialize(&world, "second");
    let _second = second.start(&world, &zookeeper, 1);
    let reports_conflict =
        |it: &Scheduler| it.log(&world).contains("give each cluster its own path");
    wait("both schedulers to report the conflict", || {
        reports_conflict(&first) && reports_conflict(&second)
    });
    let servers = Ensemble::parse(&zookeeper.hosts()).unwrap();
    let entries = read_children(
        &servers,
        "/aurora/scheduler",
        "member_",
        Duration::from_secs(30),
    );
    assert_eq!(entries.unwrap().len(), 2);
    assert!(registrations(&first) + registrations(&second) < 8);
}
