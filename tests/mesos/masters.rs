//! Mesos masters elected by a real ZooKeeper. The flags and the misconfiguration come from upstream's installation
//! guide.

use crate::cluster::{Mesos, arguments, wait_until_registered};
use crate::lifecycle::{count, lines, service, submit};
use aurora_harness::job::create;
use aurora_harness::world::{World, wait};
use aurora_harness::zookeeper_servers::Servers;
use aurora_thrift::api::ScheduleStatus as S;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

#[test]
fn scheduler_follows_master_failover() {
    let mut world = World::new("mesos-masters");
    let Some(zookeeper) = Servers::start(&world, 1) else {
        return;
    };
    let place = format!("zk://{}/mesos/master", zookeeper.hosts());
    let Some(mesos) = Mesos::start_elected(&world, &place) else {
        return;
    };
    let mut args = arguments(&world, &mesos);
    let right = format!("-mesos_master_address={place}");
    let wrong = right.replace("/mesos/master", "/mesos/mster");
    let mut mistaken: Vec<String> = args.iter().map(|it| it.replace(&right, &wrong)).collect();
    mistaken.push("-max_registration_delay=1secs".to_owned());
    world.start_scheduler_as(mistaken);
    assert_ne!(world.join_scheduler(), 0);
    let expected = "Framework has not been registered within the tolerated delay.";
    assert!(world.scheduler_log().contains(expected));

    args.push("-max_registration_delay=1mins".to_owned());
    world.start_scheduler_as(args);
    wait_until_registered(&world);
    submit(&world, &create("web", 2, true, &service(&world, "starts")));
    wait("the service to run", || {
        count(&world, "web", S::Running) == 2
    });
    let framework = mesos.state()["frameworks"][0]["id"].clone();
    let rounds = match std::env::var("AURORA_LONG").as_deref() {
        Ok("1") => 10,
        Ok(_) | Err(_) => 1,
    };
    for round in 0..rounds {
        let next = if round % 2 == 0 {
            mesos.kill_master();
            mesos.standby
        } else {
            mesos.kill_standby();
            mesos.master
        };
        wait("the framework to register with the next master", || {
            mesos.state_at(next)["frameworks"][0]["id"] == framework
        });
        let name = format!("after{round}");
        submit(&world, &create(&name, 1, false, "true"));
        wait("a new task", || count(&world, &name, S::Finished) == 1);
        assert_eq!(count(&world, "web", S::Running), 2);
        assert_eq!(lines(&world, "starts"), 2);
        if round % 2 == 0 {
            mesos.start_master();
        } else {
            mesos.start_standby(&place);
        }
    }
}

/// Kills a frozen master when dropped; it would ignore the signal that stops the cluster.
struct Frozen(Pid);

impl Drop for Frozen {
    fn drop(&mut self) {
        kill(self.0, Signal::SIGKILL).ok();
    }
}

#[test]
fn scheduler_follows_the_election_when_the_leading_master_freezes() {
    let mut world = World::new("mesos-frozen");
    let Some(zookeeper) = Servers::start(&world, 1) else {
        return;
    };
    let place = format!("zk://{}/mesos/master", zookeeper.hosts());
    let Some(mesos) = Mesos::start_elected(&world, &place) else {
        return;
    };
    world.start_scheduler_as(arguments(&world, &mesos));
    wait_until_registered(&world);
    submit(&world, &create("web", 1, true, &service(&world, "starts")));
    wait("the service to run", || {
        count(&world, "web", S::Running) == 1
    });

    let pid = std::fs::read_to_string(world.path("mesos/master.pid")).unwrap();
    let frozen = Frozen(Pid::from_raw(pid.trim().parse().unwrap()));
    kill(frozen.0, Signal::SIGSTOP).unwrap();
    let registered = format!(
        "registered with the Mesos master at 127.0.0.1:{}",
        mesos.standby
    );
    wait("the registration", || {
        world.scheduler_log().contains(&registered)
    });
    let log = world.scheduler_log();
    assert!(
        !log.contains("no heartbeat"),
        "the watch did not detect the election first: {log}"
    );
    submit(&world, &create("after", 1, false, "true"));
    wait("a new task", || count(&world, "after", S::Finished) == 1);
    assert_eq!(lines(&world, "starts"), 1);
}
