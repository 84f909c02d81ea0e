//! Text from a job cannot send control sequences to the user's terminal, or forge lines there.

use aurora_harness::job::key;
use aurora_harness::world::{World, text, wait};
use serde_json::{Value, json};

const ATTACK: &str = "\x1b[2J\u{9b}2J\rmarker\nforged";

#[test]
fn job_text_is_escaped_while_json_and_task_output_stay_intact() {
    let mut world = World::new("escapes");
    world.start_all();
    let role = key("web").role.unwrap();
    let (file, root) = (world.path("job.json"), world.path("agent"));
    let write_job = |note: &str| {
        let job = json!({
            "cluster": "local", "role": role, "environment": "devel", "name": "web", "service": true,
            "contact": note, "metadata": [{"key": "note", "value": note}],
            "update_config": {"watch_secs": 600},
            "task": {
                "name": "web", "processes": [{"name": "web", "cmdline": format!("echo '{note}'; sleep 600")}],
                "resources": {"cpu": 0.1, "ram": 32 << 20, "disk": 32 << 20},
            },
        });
        std::fs::write(&file, job.to_string()).unwrap();
    };
    let run = |line: &str| {
        let line = line.replace("JOB", &format!("local/{role}/devel/web"));
        let line = line.replace("FILE", file.to_str().unwrap());
        world.client(&line.split(' ').collect::<Vec<_>>())
    };
    write_job(ATTACK);
    let started = run(&format!(
        "update start --read-json --message={ATTACK} JOB FILE"
    ));
    assert!(started.status.success(), "{}", text(&started));
    wait("the raw output", || {
        text(&run("task logs --no-names JOB")).contains(ATTACK)
    });
    let status: Value = serde_json::from_slice(&run("job status --json JOB").stdout).unwrap();
    assert_eq!(
        status[0]["active"][0]["assignedTask"]["task"]["contactEmail"],
        ATTACK
    );
    run(&format!("update abort --message={ATTACK} JOB"));
    write_job(&format!("changed {ATTACK}"));
    for line in [
        "job status JOB",
        "job status --json JOB",
        "job inspect --read-json JOB FILE",
        "job diff --read-json JOB FILE",
        "job plan --read-json JOB FILE",
        "deploy --dry-run --read-json FILE",
        "update info JOB",
        "task logs --json JOB",
        "admin query --force --states=STARTING,RUNNING --listformat=%contactEmail% local",
        "thermos inspect --json FILE",
        &format!("job inspect --read-json JOB FILE{ATTACK}"),
        &format!("thermos --mesos-root={} tail {}", root.display(), ATTACK),
    ] {
        let output = text(&run(line));
        assert!(
            output.contains("marker") && !output.contains(['\x1b', '\u{9b}', '\r']),
            "{line:?}: {output:?}"
        );
        // An error may repeat the user's own argument.
        assert!(
            line.contains(ATTACK) || !output.contains("\nforged"),
            "{line:?}: {output:?}"
        );
    }
    run(&format!("job killall --no-batching --message={ATTACK} JOB"));
    for line in ["update info JOB", "job status JOB", "job history JOB"] {
        let output = text(&run(line));
        let is_forged = output.lines().any(|it| it.trim().starts_with("forged"));
        assert!(output.contains("forged") && !is_forged, "{line}: {output}");
    }
}
