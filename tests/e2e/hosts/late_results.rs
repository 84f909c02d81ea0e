//! Runs that end while the scheduler cannot reach their host.

use crate::deploy::plans::{assert_has, await_agent, read, run};
use crate::images::image_jobs::write_jobs;
use aurora_harness::job::{status_of, tasks_with_retries};
use aurora_harness::world::{World, create_shared_dir, role, wait};
use aurora_thrift::api::ScheduleStatus;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

#[test]
fn migration_that_a_deploy_gave_up_on_is_not_repeated() {
    let mut world = World::new("late-result");
    world
        .flags
        .extend(["-agent_timeout=3secs", "-unreachable_agent_grace=1secs"].map(str::to_owned));
    world.start_all();
    await_agent(&world);
    let out = world.path("out");
    create_shared_dir(&out);
    let source = format!(
        "jobs = [Job(name='migrate', role='{}', isolate=False,
                     command='cd {}; until test -e go; do sleep 0.1; done; echo >> runs')]",
        role(),
        out.display()
    );
    let deploy = format!("deploy --yes {}", write_jobs(&world, &source));
    let retry = format!("{deploy} --timeout=2s");
    let has = |status| {
        tasks_with_retries(&world)
            .iter()
            .any(|it| status_of(it) == status)
    };
    let agent = Pid::from_raw(world.agent_pid().cast_signed());
    std::thread::scope(|scope| {
        let failed = scope.spawn(|| run(&world, &deploy, 4));
        wait("the run", || has(ScheduleStatus::Running));
        kill(agent, Signal::SIGSTOP).unwrap();
        std::fs::write(out.join("go"), "").unwrap();
        let outputs = [failed.join(), scope.spawn(|| run(&world, &retry, 9)).join()];
        kill(agent, Signal::SIGCONT).unwrap();
        for output in outputs {
            assert_has(&output.unwrap(), &["May still run"]);
        }
    });
    wait("the result", || has(ScheduleStatus::Finished));
    run(&world, &deploy, 0);
    assert_eq!(read(&world, "out/runs"), "\n");
}
