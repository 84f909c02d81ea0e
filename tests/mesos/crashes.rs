//! Task behavior when cluster components are killed, separately and together. A file written only by the tasks records
//! what ran and how often.

use crate::cluster::{Mesos, start_scheduler, wait_until_registered};
use crate::lifecycle::{count, submit};
use aurora_harness::job::create;
use aurora_harness::world::{World, wait};
use aurora_thrift::api::ScheduleStatus as S;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs;

/// The components, in the order in which they are killed.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Part {
    Scheduler,
    Master,
    Executor,
    Agent,
}

const PARTS: [Part; 4] = [Part::Scheduler, Part::Master, Part::Executor, Part::Agent];
const INSTANCES: usize = 2;

/// Returns the instance and PID of each recorded start.
fn starts(world: &World) -> Vec<(String, i32)> {
    let text = fs::read_to_string(world.path("starts")).unwrap_or_default();
    let read = |line: &str| {
        let (instance, pid) = line.split_once(' ')?;
        Some((instance.to_owned(), pid.parse().ok()?))
    };
    text.lines().filter_map(read).collect()
}

fn is_alive(pid: i32) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let state = stat
        .rsplit(") ")
        .next()
        .and_then(|rest| rest.chars().next());
    state.is_some_and(|state| state != 'Z')
}

/// Returns the executor that started a process.
fn executor_of(pid: i32) -> Pid {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    let parent = stat.rsplit(") ").next().unwrap().split(' ').nth(1);
    let parent = parent.unwrap().parse().unwrap();
    let name = fs::read_to_string(format!("/proc/{parent}/comm")).unwrap();
    assert_eq!(name.trim(), "aurora-executor");
    Pid::from_raw(parent)
}

fn kill_and_start(world: &mut World, mesos: &Mesos, dies: &[Part]) {
    for part in dies {
        match part {
            Part::Scheduler => world.kill_scheduler(),
            Part::Master => mesos.kill_master(),
            Part::Executor => {
                let (_, pid) = starts(world).pop().unwrap();
                kill(executor_of(pid), Signal::SIGKILL).unwrap();
            }
            Part::Agent => mesos.kill_agent(),
        }
    }
    if dies.contains(&Part::Master) {
        mesos.start_master();
    }
    if dies.contains(&Part::Agent) {
        mesos.start_agent();
    }
    if dies.contains(&Part::Scheduler) {
        start_scheduler(world, mesos);
    }
}

#[test]
fn tasks_survive_all_crashes_except_their_executors() {
    let rounds = match std::env::var("AURORA_LONG").as_deref() {
        Ok("1") => 20,
        Ok(_) | Err(_) => 5,
    };
    let mut world = World::new("mesos-deaths");
    let Some(mesos) = Mesos::start(&world) else {
        return;
    };
    // Repeated executor kills must not count as flapping.
    world
        .flags
        .push("-flapping_task_threshold=0secs".to_owned());
    start_scheduler(&mut world, &mesos);
    let framework = mesos.state()["frameworks"][0]["id"].clone();
    let file = world.path("starts").display().to_string();
    let command = format!("echo {{{{mesos.instance}}}} $$ >> {file}; exec sleep 1000");
    submit(&world, &create("web", INSTANCES as i32, true, &command));
    wait("the service to run", || {
        count(&world, "web", S::Running) == INSTANCES
    });
    let mut expected = INSTANCES;
    for round in 0..rounds {
        let at = round % (PARTS.len() + 1);
        let dies = PARTS.get(at).map_or(&PARTS[..], std::slice::from_ref);
        kill_and_start(&mut world, &mesos, dies);
        wait_until_registered(&world);
        // A new task shows that everything works together again.
        let name = format!("after{round}");
        let runs = world.path("runs").display().to_string();
        submit(
            &world,
            &create(&name, 1, false, &format!("echo {name} >> {runs}")),
        );
        wait("a new task", || count(&world, &name, S::Finished) == 1);
        // The other tasks are unaffected.
        expected += usize::from(dies.contains(&Part::Executor));
        wait("all instances of the service to run", || {
            count(&world, "web", S::Running) == INSTANCES && starts(&world).len() >= expected
        });
        let all = starts(&world);
        assert_eq!(all.len(), expected, "round {round}, {dies:?}");
        let mut alive: Vec<&str> = all
            .iter()
            .filter(|(_, pid)| is_alive(*pid))
            .map(|(instance, _)| instance.as_str())
            .collect();
        alive.sort_unstable();
        assert_eq!(alive, ["0", "1"], "round {round}, {dies:?}");
    }
    let ran = fs::read_to_string(world.path("runs")).unwrap();
    let wanted: String = (0..rounds).map(|round| format!("after{round}\n")).collect();
    assert_eq!(ran, wanted);
    let state = mesos.state();
    assert_eq!(state["frameworks"].as_array().map(Vec::len), Some(1));
    assert_eq!(state["frameworks"][0]["id"], framework);
}
