//! Formats the starter job file.

use super::deployed::Job;
use super::project::{Project, Stage};
use super::python::GUNICORN_THREADS;
use aurora_model::is_identifier;

const KEPT_WORKDIR: &str = "      # The next line keeps the working directory and the home.
      # Removing it allows several instances, and deploys without a pause, but each deploy or crash then loses
      # what the program has written.
      data=Data('site', '.'),
";
/// Without this setting, failed requests do not roll back a service with data.
const WATCH_CONFIG: &str =
    "      update_config=UpdateConfig(switch=True),  # Failed requests roll a release back.\n";
/// A health check that opens a connection and sends nothing. Only a free worker thread can close the connection. The
/// application sees no request, and logs nothing.
const GUNICORN_HEALTH_CHECK: &str = r#"# With threads, Gunicorn never times out a request. This restarts it once all threads have hung for a minute.
ping = """python3 -c "import socket; s = socket.create_connection(('localhost', $PORT)); s.shutdown(1); s.recv(1)" """
responds = HealthCheckConfig(health_checker=HealthCheckerConfig(shell=ShellHealthChecker(shell_command=ping)),
                             initial_interval_secs=120, timeout_secs=10, max_consecutive_failures=2)

"#;

pub(super) fn job_file(
    application: &str,
    role: Option<&str>,
    project: &Project,
    jobs: &[Job],
) -> String {
    let mut text = format!("application = '{application}'\n\n");
    let env = render_variables(application, project);
    if !env.is_empty() {
        text += &format!("env = {{\n{env}}}\n\n");
    }
    text += "app = Job(\n";
    text.extend(role.map(|it| format!("  role='{it}',\n")));
    text += "  files='.',\n";
    // Set NODE_ENV only for tasks, not for the build: with it, package managers omit the development dependencies.
    let mode = python_string(
        project
            .node_env
            .as_deref()
            .filter(|it| is_identifier(it))
            .unwrap_or("production"),
    );
    text += &match (env.is_empty(), project.has_node) {
        (true, false) => String::new(),
        (true, true) => format!("  env={{'NODE_ENV': {mode}}},\n"),
        (false, false) => "  env=env,\n".to_owned(),
        (false, true) => format!("  env=dict(env, NODE_ENV={mode}),\n"),
    };
    if !project.steps.is_empty() {
        text += "  build=[\n";
        for (stage, command) in &project.steps {
            let fields = match stage {
                Stage::Check => ", inputs=[]".to_owned(),
                Stage::InstallFrom(inputs) => format!(", inputs={}", python_list(inputs)),
                Stage::Script if !env.is_empty() => ", env=env".to_owned(),
                Stage::Install | Stage::Script | Stage::Compile => String::new(),
            };
            text += &format!("    Build({}{fields}),\n", python_string(command));
        }
        text += "  ],\n";
    }
    text += ")\n\n";
    text += &render_data(project, jobs);
    if jobs.iter().any(has_threads) {
        text += GUNICORN_HEALTH_CHECK;
    }
    text.extend(project.all_notes().map(|note| format!("# {note}\n")));
    text += "jobs = [\n";
    for (index, job) in jobs.iter().enumerate() {
        let mut fields = vec![format!("name='{}'", job.name)];
        fields.extend(job.is_service.then(|| "service=True".to_owned()));
        fields.extend(job.port.map(|port| format!("expose={port}")));
        if !project.data.is_empty() {
            let data = if index == 0 { "data" } else { "shared" };
            fields.push(format!("data={data}"));
        }
        // A job without a command is rejected before its build.
        let command = job.command.as_deref().map(python_string);
        fields.extend(command.map(|it| format!("command={it}")));
        let mut fields = fields.join(", ");
        if has_threads(job) {
            fields += ",\n      health_check_config=responds";
        }
        if project.keeps_workdir {
            let watch = if job.port.is_some() { WATCH_CONFIG } else { "" };
            text += &format!("  app({fields},\n{KEPT_WORKDIR}");
            if !project.disposable.is_empty() {
                let paths = python_list(&project.disposable);
                text += &format!(
                    "      disposable={paths},  # Each start takes these from the build again.\n"
                );
            }
            text += &format!("{watch}  ),\n");
        } else {
            text += &format!("  app({fields}),\n");
        }
    }
    text + "]\n"
}

/// Whether a web service's Gunicorn has the threads that `aurora init` gives to a command of its own.
fn has_threads(job: &Job) -> bool {
    job.port.is_some()
        && job
            .command
            .as_ref()
            .is_some_and(|it| it.contains(GUNICORN_THREADS))
}

/// Returns the prefix of an application's secret names.
pub(super) fn secret_prefix(application: &str) -> String {
    format!("{application}-")
}

fn render_variables(application: &str, project: &Project) -> String {
    let mut text = String::new();
    for (name, value) in &project.env {
        text += &format!("  '{name}': {},\n", python_string(value));
    }
    let prefix = secret_prefix(application);
    for name in &project.secrets {
        text += &format!("  '{name}': Secret('{prefix}{name}'),\n");
    }
    text
}

/// The first job owns the data, because a job that shares a directory waits until its owner has created it.
fn render_data(project: &Project, jobs: &[Job]) -> String {
    if project.data.is_empty() {
        return String::new();
    }
    let mut text = "data = [\n".to_owned();
    for (name, path) in &project.data {
        text += &format!("  Data('{name}', {}),\n", python_string(path));
    }
    text += "]\n";
    if let [owner, _, ..] = jobs {
        // A backup that the user adds to the data belongs to its owner alone.
        text += &format!(
            "shared = [it(of='{}', backup=None) for it in data]\n",
            owner.name
        );
    }
    text + "\n"
}

/// Formats one line of text as a Python string.
fn python_string(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "\\'"))
}

fn python_list(items: &[String]) -> String {
    let items = Vec::from_iter(items.iter().map(|it| python_string(it)));
    format!("[{}]", items.join(", "))
}
