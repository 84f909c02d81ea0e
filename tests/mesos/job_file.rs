//! Jobs that are created and inspected with the client.

use crate::lifecycle::count;
use aurora_harness::job;
use aurora_harness::world::{World, role, text, wait};
use aurora_thrift::api::ScheduleStatus;
use std::fs;
use std::process::Output;

pub(crate) fn key(name: &str) -> String {
    format!("local/{}/devel/{name}", role())
}

/// Creates a job with these processes. `fields` are further arguments of `Job`.
pub(crate) fn try_create(world: &World, name: &str, processes: &str, fields: &str) -> Output {
    let source = format!(
        "jobs = [Job(cluster='local', role='{}', environment='devel', name='{name}',\n  \
         task=Task(name='t', resources=Resources(cpu=0.1, ram=64*MB, disk=16*MB), processes=[{processes}]),\n  \
         {fields})]\n",
        role()
    );
    let path = world.path(&format!("{name}.aurora"));
    fs::write(&path, source).unwrap();
    world.client(&["job", "create", &key(name), path.to_str().unwrap()])
}

pub(crate) fn process(cmdline: &str) -> String {
    format!("Process(name='main', cmdline=r'''{cmdline} ''')")
}

/// Creates a job with one process.
pub(crate) fn create(world: &World, name: &str, cmdline: &str, fields: &str) {
    let output = try_create(world, name, &process(cmdline), fields);
    assert!(output.status.success(), "{}", text(&output));
}

/// The messages of all events of a job.
pub(crate) fn events(world: &World, name: &str) -> String {
    let tasks = job::tasks_with_retries(world).into_iter();
    let tasks = tasks.filter(|task| job::job_of(task) == name);
    let messages = tasks
        .flat_map(|it| it.task_events)
        .filter_map(|it| it.message);
    messages.collect::<Vec<_>>().join("\n")
}

/// Waits for a status, and panics with the logs if the task terminates otherwise.
pub(crate) fn wait_for(world: &World, name: &str, status: ScheduleStatus) {
    wait(&format!("{name} to be {status:?}"), || {
        for other in [ScheduleStatus::Failed, ScheduleStatus::Lost] {
            if other != status && count(world, name, other) > 0 {
                let logs = text(&world.client(&["task", "logs", &key(name)]));
                panic!("{name} is {other:?}: {}\n{logs}", events(world, name));
            }
        }
        count(world, name, status) > 0
    });
}

/// The output of `aurora task logs`.
pub(crate) fn logs(world: &World, name: &str, options: &[&str]) -> String {
    let output = world.client(&[&["task", "logs", "--no-names", &key(name)], options].concat());
    assert!(output.status.success(), "{}", text(&output));
    String::from_utf8_lossy(&output.stdout).into_owned()
}
