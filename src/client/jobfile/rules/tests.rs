//! Tests of the rules, using JSON job files.

use crate::jobfile::{self, LoadError, LoadRequest, LoadResponse, Loader, list};
use std::path::PathBuf;
use tempfile::NamedTempFile;

fn root(path: &str) -> PathBuf {
    aurora_testkit::repository().join(path)
}

fn load(request: &LoadRequest) -> Result<LoadResponse, LoadError> {
    jobfile::load(request, &mut Loader::default())
}

fn request(file: PathBuf) -> LoadRequest {
    LoadRequest {
        file,
        bindings: Vec::new(),
        select: None,
        read_json: true,
        user: "me".to_owned(),
    }
}

fn job_file(text: &str) -> NamedTempFile {
    let file = NamedTempFile::with_suffix(".json").unwrap();
    std::fs::write(&file, text).unwrap();
    file
}

/// Returns the line, kind and field of the file's error, or `fine`.
fn outcome(request: &LoadRequest) -> String {
    match load(request) {
        Ok(_) => "fine".to_owned(),
        Err(LoadError::File(error)) => {
            let kind = serde_json::to_value(error.kind).unwrap();
            let field = error.field.unwrap_or_else(|| "no field".to_owned());
            let line = error.line.unwrap_or(0);
            format!("{line}:{}: {field}", kind.as_str().unwrap())
        }
        Err(error) => panic!("{error}"),
    }
}

#[test]
fn example_jobs_round_trip_through_json() {
    let mut files: Vec<_> = std::fs::read_dir(root("packaging/examples"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|end| end == "aurora"))
        .collect();
    files.push(root("tests/loader/cases/everything.aurora"));
    for file in files {
        let mut request = request(file);
        request.read_json = false;
        let response = load(&request).unwrap();
        let jobs: Vec<_> = response.jobs.iter().map(|job| job.job.clone()).collect();
        let text = serde_json::json!({"jobs": jobs}).to_string();
        // Loading has replaced the escape with literal braces.
        let text = text.replace("{{print}}", "{{&print}}");
        let file = job_file(&text);
        request.file = file.path().to_owned();
        request.read_json = true;
        let ours = load(&request).unwrap();
        for (ours, first) in ours.jobs.iter().zip(&response.jobs) {
            assert_eq!(ours.job.to_string(), first.job.to_string());
            assert_eq!(ours.config, first.config);
            assert_eq!(ours.update.as_ref().ok(), first.update.as_ref().ok());
        }
    }
}

const JOB: &str = r#"{
 "cluster": "c", "role": "r", "environment": "e", "instances": 2,
 "task": {
  "processes": [
   {"name": "p", "cmdline": "true"},
   {"name": "q", "cmdline": "{{role}} {{super.name}} {{self.name}} {{task.processes[0].name}}"}],
  "resources": {"cpu": 0.5,
   "ram": 2097152, "disk": 2097152}}}"#;

/// Replaces `old` in `JOB` with each case in turn and checks the outcome.
#[track_caller]
fn expect(old: &str, cases: &[(&str, &str)]) {
    for (new, expected) in cases {
        let text = JOB.replace(old, new);
        assert_ne!(text, JOB);
        let file = job_file(&text);
        assert_eq!(
            outcome(&request(file.path().to_owned())),
            *expected,
            "{new}"
        );
    }
}

#[test]
fn top_level_field_errors_have_locations() {
    expect(
        r#""instances": 2"#,
        &[
            (r#""instances": "{{x}}""#, "2:unbound: Job.instances"),
            (r#""instances": "2.5""#, "2:type: Job.instances"),
            (r#""instances": 2.5"#, "fine"),
            (r#""instances": 0"#, "2:type: Job.instances"),
            (r#""instance": 2"#, "2:type: Job.instance"),
            (r#""instances": null"#, "2:type: Job.instances"),
            (r#""production": "TRUE""#, "fine"),
            (r#""production": "yes""#, "2:type: Job.production"),
            (
                r#""cron_collision_policy": "x""#,
                "2:type: Job.cron_collision_policy",
            ),
        ],
    );
    expect(
        r#""role": "r""#,
        &[(r#""role": "a b""#, "2:type: Job.role")],
    );
    expect(r#""role": "r", "#, &[("", "1:type: Job.role")]);
    expect(
        r#""environment": "e", "#,
        &[("", "1:type: Job.environment")],
    );
    expect(r#""task": {"#, &[(r#""task": {,"#, "3:syntax: no field")]);
}

#[test]
fn nested_field_errors_have_locations() {
    expect(
        r#""instances": 2"#,
        &[
            (
                r#""update_config": {"max_total_failures": 1}"#,
                "2:fatal: Job.update_config.max_total_failures",
            ),
            (r#""update_config": {"batch_size": 0}"#, "fine"),
            (
                r#""update_config": {"update_strategy": {"batch_sizes": [1, 2]}}"#,
                "fine",
            ),
            (
                r#""health_check_config": {"interval_secs": -1}"#,
                "2:fatal: Job.health_check_config.interval_secs",
            ),
            (r#""announce": {}"#, "fine"),
            (
                r#""announce": {"portmap": {"a": "b", "b": "a"}}"#,
                "2:type: Job.announce.portmap",
            ),
            (
                r#""announce": {"portmap": {"a": "80"}}"#,
                "2:type: Job.announce.portmap",
            ),
            (r#""constraints": {"a": "!x,y", "b": "limit:2"}"#, "fine"),
            (
                r#""constraints": {"a": "limit:99999999999"}"#,
                "2:type: Job.constraints[a]",
            ),
            (r#""container": {"image": 3}"#, "fine"),
            (r#""container": {"other": 3}"#, "2:type: Job.container"),
            (
                r#""sla_policy": {"count": "{{instances}}", "duration_secs": 5}"#,
                "fine",
            ),
            (
                r#""executor_config": {"name": "x", "data": "{{name}}"}"#,
                "fine",
            ),
        ],
    );
}

#[test]
fn reference_errors_have_locations() {
    expect(
        r#""true""#,
        &[
            (r#""{{thermos.ports[http]}} {{mesos.instance}}""#, "fine"),
            (
                r#""{{thermos.ports[{{mesos.instance}}]}}""#,
                "5:unbound: Job.task.processes[0].cmdline",
            ),
            (
                r#""{{nothing}}""#,
                "5:unbound: Job.task.processes[0].cmdline",
            ),
            (r#""{{not this}}""#, "5:type: Job.task.processes[0].cmdline"),
            (r#""{{&not this}} {{{role}}} {{}} }}{{ {{task}""#, "fine"),
            (r#""{{task}}""#, "5:type: Job.task.processes[0].cmdline"),
            (
                r#""{{task.resources.cpu}} {{task.resources.ram}} {{service}}""#,
                "fine",
            ),
            (r#""{{cmdline}}""#, "5:type: Job.task.processes[0].cmdline"),
            (
                r#""\u00e9\n\" {{mesos.role}} {{thermos.user}} {{mesos.cluster}}""#,
                "fine",
            ),
            ("1.50", "fine"),
            ("[]", "5:type: Job.task.processes[0].cmdline"),
        ],
    );
}

#[test]
fn process_and_resource_errors_have_locations() {
    expect(
        r#""name": "p""#,
        &[
            (r#""name": "q""#, "6:type: Job.task.processes[1].name"),
            (r#""name": ".p""#, "5:type: Job.task.processes[0].name"),
            (
                r#""name": "p", "logger": {"mode": "x"}"#,
                "5:type: Job.task.processes[0].logger.mode",
            ),
            (
                r#""name": "p", "max_failures": "{{mesos.instance}}""#,
                "5:unbound: Job.task.processes[0].max_failures",
            ),
        ],
    );
    expect(
        r#""resources""#,
        &[
            (
                r#""constraints": [{"order": ["p", "q", "p"]}], "resources""#,
                "7:type: Job.task.constraints[0].order",
            ),
            (
                r#""constraints": [{"order": ["p", "x"]}], "resources""#,
                "7:type: Job.task.constraints[0].order",
            ),
        ],
    );
    expect(
        r#""ram": 2097152"#,
        &[(r#""ram": 2"#, "8:type: Job.task.resources.ram")],
    );
    expect(
        r#""ram": 2097152, "#,
        &[("", "7:type: Job.task.resources.ram")],
    );
    expect(
        r#""cpu": 0.5"#,
        &[
            (r#""cpu": "1e-5""#, "fine"),
            (r#""cpu": 0"#, "7:type: Job.task.resources.cpu"),
            (r#""cpu": "{{instances}}""#, "fine"),
        ],
    );
}

#[test]
fn null_clears_optional_fields() {
    for (name, expected) in [
        ("lifecycle", "fine"),
        ("contact", "fine"),
        ("service", "2:type: Job.service"),
    ] {
        let text = JOB.replace("\"instances\": 2", &format!("\"{name}\": null"));
        let file = job_file(&text);
        assert_eq!(
            outcome(&request(file.path().to_owned())),
            expected,
            "{name}"
        );
    }
}

#[test]
fn bindings_and_job_selection_apply() {
    let text = JOB.replace("\"true\"", "\"{{a.b}} {{x[y]}} {{c}}\"");
    let file = job_file(&text);
    let mut request = request(file.path().to_owned());
    for (name, value) in [
        ("a.b", "1"),
        ("x[y]", "{{a.b}}"),
        ("c", "1"),
        ("c", "2{{role}}"),
    ] {
        request.bindings.push((name.to_owned(), value.to_owned()));
    }
    let job = load(&request).unwrap().jobs.remove(0);
    assert_eq!(job.job["task"]["processes"][0]["cmdline"], "1 1 2r");
    let key = list(&request).unwrap().remove(0);
    assert_eq!(key.to_string(), "c/r/e/p");
    request.select = Some(key);
    assert_eq!(outcome(&request), "fine");
    if let Some(key) = &mut request.select {
        key.name.push('x');
    }
    assert_eq!(outcome(&request), "0:selection: no field");
    request.bindings.push(("a-b".to_owned(), String::new()));
    assert_eq!(outcome(&request), "0:type: no field");
    request.file = PathBuf::from("/no/such/file");
    assert_eq!(outcome(&request), "0:not_found: no field");
}

/// Returns the switch, overlap, batch size, watch in seconds and HTTP port of a service with these fields.
fn update_defaults(edition: &str, fields: &str) -> (bool, bool, i32, i32, bool) {
    let key = r#""cluster": "c", "role": "r", "environment": "prod", "name": "n""#;
    let job = format!(
        r#"{{{key}, "service": true, "instances": 3, "command": "serve $PORT", {fields}}}"#
    );
    let file = job_file(&format!(r#"{{{edition} "jobs": [{job}]}}"#));
    let job = load(&request(file.path().to_owned()))
        .unwrap()
        .jobs
        .remove(0);
    let (update, runtime) = (
        job.update.unwrap(),
        job.config.task_config.unwrap().runtime.unwrap(),
    );
    (
        update.switch.is_some(),
        update.overlap.is_some(),
        update.update_group_size,
        update.min_wait_in_instance_running_ms / 1_000,
        runtime.expose.iter().any(|it| it.is_http.is_some()),
    )
}

#[test]
fn short_job_has_the_same_defaults_with_and_without_an_edition() {
    const PORT: &str = r#""expose": 8000"#;
    for edition in ["null", "2", "3", r#""enterprise""#] {
        let edition = format!(r#""edition": {edition},"#);
        assert_eq!(update_defaults(&edition, PORT), (true, true, 3, 10, true));
    }
    let volume = |mode| {
        format!(
            r#""container": {{"volumes": [{{"host_path": "/a", "container_path": "/b", "mode": "{mode}"}}]}}"#
        )
    };
    for (fields, expected) in [
        (r#""env": {}"#, (true, true, 3, 10, true)),
        (r#""image": "i""#, (true, true, 3, 10, false)),
        (r#""data": "d""#, (false, false, 1, 2, true)),
        (
            r#""data": "d", "update_config": {"switch": true}"#,
            (true, true, 1, 10, true),
        ),
        (
            r#""update_config": {"batch_size": 1, "watch_secs": 4}"#,
            (true, true, 1, 4, true),
        ),
        (
            r#""update_config": {"switch": false}"#,
            (false, true, 1, 2, true),
        ),
        (
            r#""update_config": {"overlap": false}"#,
            (false, false, 1, 2, true),
        ),
        (&volume("RO"), (true, true, 3, 10, true)),
        (&volume("RW"), (false, false, 1, 2, true)),
    ] {
        assert_eq!(
            update_defaults("", &format!("{PORT}, {fields}")),
            expected,
            "{fields}"
        );
    }
    let tcp = r#""expose": {"name": "redis", "port": 6379}"#;
    assert_eq!(update_defaults("", tcp), (true, true, 3, 10, false));
    for unknown in ["0", "4", "2.5", r#""2""#] {
        let file = job_file(&format!(r#"{{"edition": {unknown}, "jobs": [{{}}]}}"#));
        let error = load(&request(file.path().to_owned())).unwrap_err();
        assert!(error.to_string().contains("unknown edition"), "{error}");
    }
}
