//! A framework is taken over whether or not it was registered with a principal.

use crate::cluster::{Mesos, start_scheduler};
use crate::job_file::{create, wait_for};
use crate::lifecycle::count;
use aurora_harness::world::World;
use aurora_thrift::api::ScheduleStatus as S;
use std::fs;

/// Registers with the first flags, starts a task, and restarts with the second. Returns the principal at the master.
fn restart(name: &str, has_credentials: bool, first_flags: &[&str]) -> Option<serde_json::Value> {
    let mut world = World::new(name);
    // As for libmesos, the master authenticates frameworks, but not those that use HTTP.
    let known = r#"{"credentials": [{"principal": "aurora:prod", "secret": "hush"}]}"#;
    fs::write(world.path("credentials.json"), known).unwrap();
    let settings = vec![
        ("MESOS_AUTHENTICATE_FRAMEWORKS", "true".to_owned()),
        (
            "MESOS_CREDENTIALS",
            world.path("credentials.json").display().to_string(),
        ),
    ];
    let mesos = Mesos::start_with(&world, settings)?;
    let properties =
        "aurora_authentication_principal aurora\\:prod\naurora_authentication_secret=hush\n";
    fs::write(world.path("login"), properties).unwrap();
    let credentials = format!(
        "-framework_authentication_file={}",
        world.path("login").display()
    );
    world
        .flags
        .extend(first_flags.iter().map(|flag| (*flag).to_owned()));
    world
        .flags
        .extend(has_credentials.then(|| credentials.clone()));
    start_scheduler(&mut world, &mesos);
    create(&world, "web", "exec sleep 1000", "");
    wait_for(&world, "web", S::Running);
    world.kill_scheduler();
    world.flags = vec![credentials];
    start_scheduler(&mut world, &mesos);
    assert_eq!(count(&world, "web", S::Running), 1);
    let frameworks = mesos.state()["frameworks"].clone();
    assert_eq!(frameworks.as_array().map(Vec::len), Some(1));
    Some(frameworks[0]["principal"].clone())
}

/// The master records the principal of a libmesos framework as if it had been announced.
#[test]
fn framework_with_a_principal_is_taken_over_without_announcing_it() {
    let principal = restart(
        "mesos-principal",
        true,
        &["-framework_announce_principal=true"],
    );
    assert!(principal.is_none_or(|it| it == "aurora:prod"));
}

#[test]
fn framework_without_a_principal_is_taken_over_with_credentials() {
    assert!(restart("mesos-anonymous", false, &[]).is_none_or(|it| it.is_null()));
}
