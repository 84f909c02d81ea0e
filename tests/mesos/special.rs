//! Resources that Mesos offers only to frameworks that opt in. Few hosts have them, so the agents are simulated; the
//! master is real.

use crate::cluster::{Mesos, start_scheduler};
use crate::lifecycle::{count, submit};
use crate::played_agents::{Agents, Host};
use aurora_harness::job::create;
use aurora_harness::world::{World, wait};
use aurora_thrift::api::{Resource, ScheduleStatus as S, TaskConfig};
use aurora_thrift::service::Request;

fn job(name: &str, change: impl FnOnce(&mut TaskConfig)) -> Request {
    let mut request = create(name, 1, true, "true");
    if let Request::CreateJob(job) = &mut request {
        let description = job.description.as_mut().unwrap();
        change(description.task_config.as_mut().unwrap());
    }
    request
}

#[test]
fn gpus_and_revocable_resources_are_used_when_enabled() {
    let mut world = World::new("mesos-special");
    let Some(mesos) = Mesos::start_master_alone(&world) else {
        return;
    };
    let host = Host {
        gpus: 2.0,
        revocable_cpus: 4.0,
    };
    let _agents = Agents::start(mesos.master, vec![host]);
    for flag in ["-allow_gpu_resource", "-receive_revocable_resources"] {
        world.flags.push(flag.to_owned());
    }
    start_scheduler(&mut world, &mesos);
    let with_gpu = |task: &mut TaskConfig| task.resources.push(Resource::NumGpus(1));
    submit(&world, &job("gpu", with_gpu));
    submit(
        &world,
        &job("lent", |task| task.tier = Some("revocable".to_owned())),
    );
    for name in ["gpu", "lent"] {
        wait(name, || count(&world, name, S::Running) == 1);
    }
    let used = &mesos.state()["slaves"][0]["used_resources"];
    assert_eq!(used["gpus"], 1.0, "{used}");
    assert!(used["cpus_revocable"].as_f64() > Some(0.0), "{used}");
}
