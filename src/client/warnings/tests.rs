use super::*;
use crate::jobfile::{self, LoadRequest, Loader};
use serde_json::{Value, json};

/// Loads a job with these fields from a JSON file of an edition.
fn load_edition(edition: u32, fields: &Value) -> LoadedJob {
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
    load_edition(2, fields)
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
fn templates_of_older_files_get_no_warning() {
    let template = json!({"command": "a", "env": {"FORMAT": "${LEVEL}"}});
    assert!(on_load(&load_edition(1, &template)).is_empty());
    assert_eq!(on_load(&load_edition(2, &template)).len(), 1);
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
    let mut job = load(
        &json!({"image": "i", "service": true, "files": files, "expose": [{"name": "a", "port": 80}]}),
    );
    assert!(on_load(&job).is_empty());
    job.source.has_unread_templates = false;
    assert_eq!(on_load(&job).len(), 1);
    jobfile::templates::scan(&mut job, "f", b"{{thermos.ports[a]}}").unwrap();
    assert!(on_load(&job).is_empty());
}
