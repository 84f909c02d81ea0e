//! Formats a job for `job inspect`.

use serde_json::Value;

/// Formats a job, given its JSON and the description of its runtime configuration.
pub(crate) fn text(job: &Value, runtime: &[(String, String)]) -> Vec<String> {
    let mut out = Vec::new();
    job_level(&mut out, job);
    for (name, text) in runtime.iter().filter(|(name, _)| name != "instances") {
        let mut lines = text.split('\n');
        out.push(format!("  {name}: {}", lines.next().unwrap_or_default()));
        out.extend(lines.map(|it| format!("    {it}")));
    }
    out.push(String::new());
    task_level(&mut out, &job["task"]);
    for process in list(&job["task"]["processes"]) {
        self::process(&mut out, process);
    }
    out
}

fn job_level(out: &mut Vec<String>, job: &Value) {
    let mut line = |text: String| out.push(text);
    line("Job level information".to_owned());
    line(format!("  name:       {}", quoted(&job["name"])));
    line(format!("  role:       {}", quoted(&job["role"])));
    if is_set(&job["contact"]) {
        line(format!("  contact:    {}", quoted(&job["contact"])));
    }
    line(format!("  cluster:    {}", quoted(&job["cluster"])));
    line(format!("  instances:  {}", quoted(&job["instances"])));
    if is_set(&job["cron_schedule"]) {
        line("  cron:".to_owned());
        line(format!("    schedule: {}", quoted(&job["cron_schedule"])));
        line(format!(
            "    policy:   {}",
            quoted(&job["cron_collision_policy"])
        ));
        if is_set(&job["cron_timezone"]) {
            line(format!("    timezone: {}", quoted(&job["cron_timezone"])));
        }
    }
    if let Some(constraints) = job["constraints"].as_object().filter(|c| !c.is_empty()) {
        line("  constraints:".to_owned());
        for (name, value) in constraints {
            line(format!("    '{name}': {}", quoted(value)));
        }
    }
    let policy = &job["partition_policy"];
    if is_set(policy) {
        line("  partition_policy:".to_owned());
        line(format!(
            "    reschedule: {}",
            python_bool(&policy["reschedule"])
        ));
        line(format!("    delay_secs: {}", quoted(&policy["delay_secs"])));
    }
    line(format!("  service:    {}", python_bool(&job["service"])));
    line(format!("  production: {}", python_bool(&job["production"])));
}

fn task_level(out: &mut Vec<String>, task: &Value) {
    let mut line = |text: String| out.push(text);
    line("Task level information".to_owned());
    line(format!("  name: {}", quoted(&task["name"])));
    let constraints = list(&task["constraints"]);
    if !constraints.is_empty() {
        line("  constraints:".to_owned());
        for constraint in constraints {
            let order: Vec<String> = list(&constraint["order"]).iter().map(plain).collect();
            line(format!("  {}", order.join(" < ")));
        }
    }
    line(String::new());
}

fn process(out: &mut Vec<String>, process: &Value) {
    let mut line = |text: String| out.push(text);
    line(format!("Process {}:", quoted(&process["name"])));
    for property in ["daemon", "ephemeral", "final"] {
        if process[property] == Value::Bool(true) {
            line(format!("  {property}"));
        }
    }
    if is_set(&process["stop_signal"]) {
        line(format!(
            "  stop_signal: {}",
            quoted(&process["stop_signal"])
        ));
    }
    line("  cmdline:".to_owned());
    for cmdline in plain(&process["cmdline"]).split('\n') {
        line(format!("    {cmdline}"));
    }
    line(String::new());
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

fn is_set(value: &Value) -> bool {
    !value.is_null()
}

fn plain(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null => String::new(),
        other => other.to_string(),
    }
}

fn quoted(value: &Value) -> String {
    format!("'{}'", plain(value))
}

/// Formats a boolean like Python, because scripts match on that.
fn python_bool(value: &Value) -> &'static str {
    if value == &Value::Bool(true) {
        "True"
    } else {
        "False"
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn formats_job_with_all_fields() {
        let job = json!({
            "name": "hello", "role": "www-data", "contact": "a@b", "cluster": "west", "instances": 2,
            "cron_schedule": "* * * * *", "cron_collision_policy": "KILL_EXISTING",
            "constraints": {"host": "limit:1"},
            "partition_policy": {"reschedule": true, "delay_secs": 30},
            "service": true, "production": false,
            "task": {
                "name": "hello", "constraints": [{"order": ["a", "b"]}],
                "processes": [
                    {"name": "a", "cmdline": "one\ntwo", "daemon": true, "final": true},
                    {"name": "b", "cmdline": "three", "daemon": false},
                ],
            },
        });
        let expected = "Job level information
  name:       'hello'
  role:       'www-data'
  contact:    'a@b'
  cluster:    'west'
  instances:  '2'
  cron:
    schedule: '* * * * *'
    policy:   'KILL_EXISTING'
  constraints:
    'host': 'limit:1'
  partition_policy:
    reschedule: True
    delay_secs: '30'
  service:    True
  production: False

Task level information
  name: 'hello'
  constraints:
  a < b

Process 'a':
  daemon
  final
  cmdline:
    one
    two

Process 'b':
  cmdline:
    three
";
        assert_eq!(text(&job, &[]).join("\n"), expected);
    }
}
