//! The metrics from upstream's monitoring guide, with a real master that requires authentication.

use crate::cluster::{Mesos, arguments};
use crate::lifecycle::{count, submit};
use aurora_harness::job::create;
use aurora_harness::world::{World, wait};
use aurora_thrift::api::ScheduleStatus as S;
use std::fs;

fn metric(world: &World, name: &str) -> Option<i64> {
    let (_, vars) = world.get("/vars")?;
    let mut lines = vars.lines().filter_map(|line| line.split_once(' '));
    lines.find(|(found, _)| *found == name)?.1.parse().ok()
}

#[test]
fn metrics_reflect_framework_registration() {
    let mut world = World::new("mesos-signs");
    let credentials = world.path("credentials.json");
    let login = r#"{"credentials": [{"principal": "aurora", "secret": "hush"}]}"#;
    fs::write(&credentials, login).unwrap();
    let settings = vec![
        ("MESOS_AUTHENTICATE_HTTP_FRAMEWORKS", "true".to_owned()),
        ("MESOS_HTTP_FRAMEWORK_AUTHENTICATORS", "basic".to_owned()),
        ("MESOS_CREDENTIALS", credentials.display().to_string()),
    ];
    let Some(mesos) = Mesos::start_with(&world, settings) else {
        return;
    };
    let is = |world: &World, name: &str, value: i64| {
        wait(name, || metric(world, name) == Some(value));
    };

    // Without credentials, it waits and logs what is missing.
    let mut args = arguments(&world, &mesos);
    world.start_scheduler_as(&*args);
    is(
        &world,
        "scheduler_lifecycle_LEADER_AWAITING_REGISTRATION",
        1,
    );
    wait("an authentication error", || {
        world
            .scheduler_log()
            .contains("-framework_authentication_file")
    });
    assert_eq!(metric(&world, "framework_registered"), Some(0));
    world.kill_scheduler();

    let login = "aurora_authentication_principal=aurora\naurora_authentication_secret=hush\n";
    fs::write(world.path("login"), login).unwrap();
    let login = world.path("login");
    args.push(format!(
        "-framework_authentication_file={}",
        login.display()
    ));
    args.push("-framework_announce_principal=true".to_owned());
    world.start_scheduler_as(args);
    is(&world, "framework_registered", 1);
    is(&world, "scheduler_lifecycle_ACTIVE", 1);
    assert_eq!(mesos.state()["frameworks"][0]["principal"], "aurora");
    submit(&world, &create("job", 1, false, "true"));
    wait("a task", || count(&world, "job", S::Finished) == 1);
    let offers = metric(&world, "scheduler_resource_offers");
    assert!(offers > Some(0), "{offers:?}");
    assert_eq!(metric(&world, "task_store_LOST"), Some(0));

    // It remains the leader and reports that it is unregistered.
    mesos.kill_master();
    is(&world, "framework_registered", 0);
    assert_eq!(metric(&world, "scheduler_lifecycle_ACTIVE"), Some(1));
    mesos.start_master();
    is(&world, "framework_registered", 1);
    wait("new offers", || {
        metric(&world, "scheduler_resource_offers") > offers
    });
}
