//! `job plan`, `update start --plan` and `job diff`: field-level previews of changes.

use crate::{Fixture, HELLO};

const KEY: &str = "west/www/prod/hello";

/// Returns a fixture in which the `HELLO` job is running with the greeting `hi`.
fn running() -> Fixture {
    let fixture = Fixture::new();
    let done = fixture.run(&format!("job create {KEY} JOB --bind greeting=hi"));
    assert_eq!(done.status, 0, "{done:?}");
    fixture
}

fn id_in(out: &str) -> &str {
    let (_, id) = out.split_once("--plan ").unwrap();
    id.trim()
}

#[test]
fn plan_lists_changes_and_can_be_applied() {
    let fixture = running();
    let text = HELLO.replace("instances = 2", "instances = 3");
    let file = fixture.dir.file(
        "new.aurora",
        &text.replace("16 * MB, disk", "32 * MB, disk"),
    );
    let done = fixture.run(&format!("job plan {file} --bind greeting=bye"));
    let id = id_in(&done.out);
    let shown = format!(
        "{KEY}:
  changed [0-1]
      task.processes[hello].cmdline: echo hi; sleep 60 -> echo bye; sleep 60
      task.resources.ram: 16 MB -> 32 MB
  new [2]

To apply it: aurora update start --plan {id}

"
    );
    done.expect(0, &shown, "");
    assert!(!fixture.fake.calls().contains(&"startJobUpdate".to_owned()));
    let done = fixture.run(&format!("update start --plan {id}"));
    assert_eq!(done.status, 0, "{done:?}");
    assert!(fixture.fake.calls().contains(&"startJobUpdate".to_owned()));
    let done = fixture.run(&format!("update start --plan {id}"));
    assert_eq!(done.status, 6, "a plan must be applied only once: {done:?}");
}

#[test]
fn stale_plan_is_rejected() {
    let fixture = running();
    let file = fixture.dir.file("new.aurora", HELLO);
    let plan = format!("job plan {KEY}/0-1 {file} --bind greeting=bye");
    let done = fixture.run(&plan);
    let start = format!("update start --plan {}", id_in(&done.out));
    fixture
        .dir
        .file("new.aurora", &HELLO.replace("sleep 60", "sleep 61"));
    let done = fixture.run(&start);
    assert_eq!(done.status, 4, "{done:?}");
    assert!(done.err.contains("new.aurora has changed"), "{done:?}");
    fixture.dir.file("new.aurora", HELLO);
    fixture.fake.state().tasks.pop();
    let done = fixture.run(&start);
    assert_eq!(done.status, 4, "{done:?}");
    assert!(
        done.err.contains(&format!("job {KEY} has changed")),
        "{done:?}"
    );
    assert!(!fixture.fake.calls().contains(&"startJobUpdate".to_owned()));
}

#[test]
fn update_rolls_back_if_job_changed_before_start() {
    let fixture = running();
    let done = fixture.run(&format!("job plan {KEY} JOB --bind greeting=bye"));
    let start = format!("update start --plan {}", id_in(&done.out));
    fixture.fake.state().kills_before_update = true;
    let done = fixture.run(&start);
    assert_eq!(done.status, 4, "{done:?}");
    assert!(
        done.err.contains("changed while the update was starting"),
        "{done:?}"
    );
    assert_eq!(fixture.fake.calls().last().unwrap(), "rollbackJobUpdate");
}

#[test]
fn unchanged_job_needs_no_plan() {
    let fixture = running();
    let done = fixture.run(&format!("job plan {KEY} JOB --bind greeting=hi"));
    done.expect(0, &format!("{KEY}:\n  unchanged [0-1]\n"), "");
    let empty = fixture.dir.file("empty.aurora", "jobs = []");
    let done = fixture.run(&format!("job plan {empty}"));
    assert_eq!(done.status, 3, "{done:?}");
    for line in [
        "update start",
        "update start west/www/prod/hello",
        "update start --plan ../x",
    ] {
        assert_ne!(fixture.run(line).status, 0, "{line}");
    }
}

#[test]
fn diff_lists_changed_fields() {
    let fixture = running();
    let done = fixture.run(&format!("job diff {KEY} JOB --bind greeting=bye"));
    let out = "This job update will:
update instances: [0-1]
with diff:

task.processes[hello].cmdline: echo hi; sleep 60 -> echo bye; sleep 60

";
    done.expect(0, out, "");
}

#[test]
fn diff_ignores_who_submitted_the_job() {
    let fixture = running();
    for task in &mut fixture.fake.state().tasks {
        let config = task.assigned_task.as_mut().unwrap().task.as_mut().unwrap();
        config.owner.as_mut().unwrap().user = Some("someone-else".to_owned());
    }
    let done = fixture.run(&format!("job diff {KEY} JOB --bind greeting=hi"));
    done.expect(
        0,
        "This job update will:\nnot change instances: [0-1]\n",
        "",
    );
}
