//! Services that crash while the host may have no leader.

use crate::fixture::{Directory, until};
use crate::host::{Agent, config, data, order};
use aurora_model::{Exit, TaskReport, TaskState};
use aurora_net::rt;
use std::fs;
use std::path::Path;

const SERVICE: &str = "echo >> runs; until rm crash; do sleep 0.01; done 2> /dev/null; exit 3";

fn launch(root: &Path, has_leader: bool) -> Agent {
    let agent = Agent::open(config(root));
    agent.host.set_has_leader(has_leader);
    let mut order = order("t", &data(SERVICE));
    order.restarts_without_leader = true;
    rt::block_on(agent.host.launch(order)).unwrap();
    agent.wait("t", TaskState::Running);
    agent
}

/// Returns the report of the task while it is down.
fn crash(agent: &Agent) -> TaskReport {
    fs::write(agent.sandbox("t").join("crash"), "").unwrap();
    let down = until("the task is down", || {
        agent.known("t").filter(|it| it.is_unready)
    });
    assert_eq!(down.state, TaskState::Running);
    down
}

fn wait_for_run(agent: &Agent, count: usize) {
    until("the task is ready again", || {
        let is_ready = |it: &TaskReport| it.state == TaskState::Running && !it.is_unready;
        (agent.lines("t", "runs") == count).then_some(())?;
        agent.known("t").filter(is_ready)
    });
}

#[test]
fn crash_ends_the_task_only_once_a_leader_has_acknowledged_it() {
    let root = Directory::new("leaderless-ack");
    let agent = launch(&root.0, true);
    // The leader has died, and the agent notices only after the crash.
    let running = agent.known("t").unwrap();
    crash(&agent);
    agent.acknowledge(&running);
    agent.host.set_has_leader(false);
    wait_for_run(&agent, 2);

    agent.host.set_has_leader(true);
    agent.acknowledge(&crash(&agent));
    assert_eq!(
        agent.wait("t", TaskState::Failed).exit,
        Some(Exit::Status(3))
    );
    assert_eq!(agent.lines("t", "runs"), 2);
}

#[test]
fn task_restarts_without_an_agent_and_the_next_one_can_kill_it_while_it_is_down() {
    let root = Directory::new("leaderless-agent");
    let agent = launch(&root.0, true);
    let sandbox = agent.sandbox("t");
    drop(agent);
    fs::write(sandbox.join("crash"), "").unwrap();
    until("the restart", || {
        (fs::read(sandbox.join("runs")).ok()?.len() == 2).then_some(())
    });

    let agent = Agent::open(config(&root.0));
    agent.host.set_has_leader(true);
    wait_for_run(&agent, 2);
    crash(&agent);
    agent.kill("t");
    agent.wait("t", TaskState::Failed);
    assert_eq!(agent.lines("t", "runs"), 2);
}
