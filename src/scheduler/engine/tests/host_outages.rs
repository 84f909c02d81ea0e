//! Hosts that crash or shut down during a launch or an update.

use super::guarded_updates::{guarded, with_data};
use super::updates::{settings, start, version, with_job};
use super::world::{World, create};
use aurora_model::{
    AgentState, PartitionPolicy, ScheduleStatus as T, TaskState, UpdateFailureCause as Cause,
    UpdateStatus as S,
};

#[test]
fn launch_on_a_crashed_host_is_repeated_only_if_the_partition_policy_allows_it() {
    for (policy, expected) in [
        (None, T::Starting),
        (Some((true, 0)), T::Starting),
        (Some((true, 600)), T::Assigned),
        (Some((false, 0)), T::Assigned),
    ] {
        let mut config = version("j", 0);
        config.partition_policy = policy.map(|(reschedule, delay_secs)| PartitionPolicy {
            reschedule,
            delay_secs,
        });
        let mut world = World::new(1);
        world.agent_up("a");
        world.crash_host_during("a", |world| {
            world.submit(&create(config, 1));
        });
        world.agent_up("b");
        world.skip(60);
        assert_eq!(world.members(), [(0, T::Assigned)]);
        world.skip(15);
        assert_eq!(world.members(), [(0, expected)], "{policy:?}");
    }
}

#[test]
fn only_a_guarded_update_tolerates_kills_by_the_host_and_only_twice() {
    for (settings, kills) in [(settings(1), 1), (guarded(1), 3)] {
        let mut world = with_job(1);
        let update = world.started(&start(version("j", 1), 1, settings));
        for _ in 0..kills {
            // The count survives a failover.
            world.crash(0);
            world.agent_up("a");
            world.run_all();
            assert_eq!(world.state(&update), S::RollingForward);
            world.set_member(0, TaskState::Killed);
        }
        assert_eq!(world.conclude(&update).0, S::RolledBack);
    }
}

#[test]
fn instance_with_data_waits_for_a_reboot_until_the_deadline() {
    for is_back in [true, false] {
        let mut world = World::with_quorum();
        let update = world.started(&start(with_data(1), 3, guarded(1)));
        world.run_all();
        assert_eq!(world.members()[0], (1, T::Running));
        let host = world.member(0).host.clone().unwrap();
        world.shut_down_host(&host);
        world.skip(60);
        assert_eq!(world.state(&update), S::RollingForward);
        let mut expected = (S::RolledBack, vec![(Cause::HostUnreachable, 0)]);
        if is_back {
            world.set_agent_state(&host, AgentState::Ready);
            expected = (S::RolledForward, vec![]);
        }
        assert_eq!(world.conclude(&update), expected);
    }
}
