use super::*;
use crate::jobfile::{self, LoadRequest, Loader};
use serde_json::{Value, json};

/// Loads a job with these fields from a JSON file.
fn load_edition(edition: Option<u32>, fields: &Value) -> LoadedJob {
    let mut job = json!({"cluster": "c", "role": "r", "environment": "devel", "name": "n"});
    for (name, value) in fields.as_object().unwrap() {
        job[name] = value.clone();
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = json!({"edition": edition, "jobs": [job]}).to_string();
    std::fs::write(&file, text).unwrap();
    let request = LoadRequest {
        file: file.path().to_owned(),
        bindings: Vec::new(),
        select: None,
        read_json: true,
        user: "me".to_owned(),
    };
    let loaded = jobfile::load(&request, &mut Loader::default());
    loaded.unwrap().jobs.remove(0)
}

fn load(fields: &Value) -> LoadedJob {
    load_edition(Some(3), fields)
}

fn row(name: &str) -> &'static Warning {
    TABLE.iter().find(|warning| warning.name == name).unwrap()
}

/// Returns the messages of one row for a job with these fields.
pub(super) fn messages(name: &str, fields: &Value) -> Vec<String> {
    row(name).messages(&Job::loaded(&load(fields)).unwrap())
}

pub(super) fn warns(name: &str, fields: &Value) -> bool {
    !messages(name, fields).is_empty()
}

#[test]
fn names_are_unique() {
    let names = std::collections::BTreeSet::from_iter(TABLE.iter().map(|warning| warning.name));
    assert_eq!(names.len(), TABLE.len());
}

#[test]
fn templates_of_apache_jobs_get_no_warning() {
    let resources = json!({"cpu": 1, "ram": 1 << 20, "disk": 1 << 20});
    let task = json!({"processes": [{"name": "a", "cmdline": "a"}], "resources": resources});
    let template = json!({"task": task, "env": {"FORMAT": "${LEVEL}"}});
    assert!(lines_on_load(&load_edition(None, &template), None).is_empty());
    assert_eq!(lines_on_load(&load(&template), None).len(), 1);
}

#[test]
fn only_destinations_in_data_get_a_warning() {
    let files = json!([{"name": "a", "file": "/d/a"}, {"path": "b", "to": "/d"}, {"path": "c", "to": "/dd"}]);
    let job = json!({"image": "i", "files": files, "data": [{"name": "d", "path": "/d"}]});
    assert_eq!(messages("overwritten-data", &job).len(), 2);
}

#[test]
fn template_can_use_an_exposed_port() {
    let files = json!([{"path": "f", "render": true}]);
    let (env, expose) = (json!({"PORT": "1"}), json!({"name": "a", "port": 80}));
    let mut job = load(
        &json!({"command": "a", "service": true, "env": env, "files": files, "expose": expose}),
    );
    assert!(lines_on_load(&job, None).is_empty());
    job.source.has_unread_templates = false;
    assert_eq!(lines_on_load(&job, None).len(), 1);
    jobfile::templates::scan(&mut job, "f", b"{{thermos.ports[a]}}").unwrap();
    assert!(lines_on_load(&job, None).is_empty());
}

/// Returns all lines that a deploy of the job `new` prints while `old` is deployed.
fn redeploy(old: &Value, new: &Value) -> Vec<String> {
    let deployed = load(old).config;
    let job = load(new);
    let plan = lines_in_plan(
        &job,
        job.config.task_config.as_ref().unwrap(),
        Some(&deployed),
    );
    [
        lines_on_load(&job, Some(&deployed)),
        plan.warnings,
        plan.notes,
    ]
    .concat()
}

fn with(job: &Value, field: &str, value: &Value) -> Value {
    let mut job = job.clone();
    job[field] = value.clone();
    job
}

#[test]
fn warning_appears_only_when_its_field_changes() {
    let job = json!({"service": true, "command": "a"});
    let ntfy = |path: &str| json!({"url": format!("https://ntfy.sh/{path}")});
    for (field, first, second) in [
        ("command", json!("a $PORT"), json!("b $PORT")),
        ("env", json!({"A": "$B"}), json!({"A": "$C"})),
        ("paths", json!("/home/a"), json!("/home/b")),
        ("notify", ntfy("a"), ntfy("b")),
        ("stop_timeout_secs", json!(900), json!(901)),
    ] {
        let warned = with(&job, field, &first);
        assert_eq!(redeploy(&job, &warned).len(), 1, "{warned}");
        assert_eq!(redeploy(&warned, &warned), [""; 0]);
        assert_eq!(
            redeploy(&warned, &with(&warned, "ram", &json!("1GB"))),
            [""; 0]
        );
        assert_eq!(
            redeploy(&warned, &with(&job, field, &second)).len(),
            1,
            "{warned}"
        );
    }
}

#[test]
fn removing_a_field_can_cause_a_warning() {
    let server = json!({"command": "a", "expose": 80});
    let cron = json!({"command": "./a", "cron_schedule": "0 3 * * *"});
    let unused = json!({"service": true, "command": "a", "expose": 80, "env": {"PORT": "1"}});
    for (job, field, value) in [
        (&server, "timeout_secs", json!(9)),
        (&cron, "build", json!("make")),
        (&unused, "env", json!({})),
    ] {
        assert_eq!(redeploy(&with(job, field, &value), job).len(), 1, "{job}");
        assert_eq!(redeploy(job, job), [""; 0]);
    }
}

#[test]
fn public_directory_is_reported_again_with_a_new_secret_file() {
    let job =
        json!({"service": true, "command": "php -S :$PORT", "expose": 80, "domain": "example.com"});
    let with_key = with(&job, "files", &json!([{"name": "key", "file": "key.pem"}]));
    assert_eq!(redeploy(&job, &with_key).len(), 1);
    assert_eq!(redeploy(&with_key, &with_key), [""; 0]);
}

#[test]
fn warning_about_losing_data_always_appears() {
    let database = json!({"service": true, "command": "a", "expose": 5432});
    let single_file = json!({"command": "a", "data": {"name": "d", "path": "d.json"}});
    for job in [database, single_file] {
        assert_eq!(redeploy(&job, &job).len(), 1, "{job}");
    }
}

#[test]
fn ports_that_are_not_known_to_speak_http_are_noted() {
    let named =
        |name: &str, field: &str, value: Value| json!({"name": name, "port": 9000, field: value});
    for (image, expose, is_noted) in [
        (Value::Null, json!(9000), false),
        (Value::Null, named("api", "http", json!(true)), false),
        (Value::Null, named("api", "check", json!("/up")), false),
        (Value::Null, named("http", "public", json!(true)), false),
        (Value::Null, named("http", "http", json!(false)), false),
        (Value::Null, named("mqtt", "public", json!(true)), true),
        (json!("nginx"), json!(80), false),
        (json!("caddy"), named("tls", "target", json!(443)), false),
        (json!("redis"), json!(6379), false),
        (json!("redis"), named("http", "public", json!(true)), true),
    ] {
        let job = json!({"service": true, "image": image, "command": "a", "expose": expose});
        assert_eq!(warns("open-port", &job), is_noted, "{job}");
    }
}
