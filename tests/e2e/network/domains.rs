//! The rules for domains. The deployment scenario `domains` serves them.

use crate::hosts::commands::expect;
use crate::images::image_jobs::write_jobs;
use aurora_harness::world::World;

#[test]
fn jobs_that_cannot_have_their_domain_are_rejected() {
    let mut world = World::new("domains");
    world.start_scheduler();
    world.wait_for_leader();
    let file = |jobs: &str| {
        let base = "Service(role='nobody', name='a', command='true', domain='a.test')";
        write_jobs(&world, &format!("job = {base}\njobs = [{jobs}]"))
    };
    for (jobs, status, reason) in [
        ("job", 10, "needs an HTTP port"),
        (
            "job(expose=8000, domain='https://a.test')",
            10,
            "Omit https://",
        ),
        (
            "job(instances='per-host', expose=Expose('http', 8000, target=8000))",
            10,
            "differ from its target",
        ),
        (
            "job(expose=8000), job(name='b', expose=8001)",
            3,
            "both expose domain a.test",
        ),
    ] {
        expect(
            &world,
            &format!("deploy --dry-run {}", file(jobs)),
            status,
            reason,
        );
    }
    let edge = file("job(role='aurora-edge', name='https', expose=443)");
    expect(
        &world,
        &format!("job create local/aurora-edge/prod/https {edge}"),
        4,
        "Only root may change the edge",
    );
}
