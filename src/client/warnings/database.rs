//! Warns if a database server has no persistent directory. Docker would give its image an anonymous volume.

use super::Job;
use crate::jobfile::split_image;
use aurora_model::software::{self, DATABASE_PATH_OPTIONS, DatabaseImage, POSTGRES_HOME};
use aurora_thrift::api::{Container, Mode, Volume};
use std::path::Path;

/// Where an image stores its database.
struct Layout {
    directory: String,
    /// The recommended mount point, which contains `directory`.
    volume: String,
}

impl Layout {
    fn at(path: &str) -> Self {
        Self {
            directory: path.to_owned(),
            volume: path.to_owned(),
        }
    }
}

pub(super) fn server_without_data(job: &Job<'_>) -> Option<String> {
    let is_server = job.task.is_service && job.source.has_expose;
    if !is_server || job.source.accepts_data_loss {
        return None;
    }
    let (repository, tag) = split_image(job.source.image.as_deref().unwrap_or_default());
    let mut parts = repository.rsplit('/');
    let name = parts.next()?;
    let layout = match DatabaseImage::named(name) {
        Some(DatabaseImage::Fixed(directory)) => Some(Layout::at(directory)),
        Some(DatabaseImage::Postgres) => postgres_layout(job, name, tag),
        None => return port_warning(job),
    };
    // Other publishers, such as Bitnami, use other paths.
    let is_official = parts
        .next()
        .is_none_or(|it| ["docker.io", "library", name].contains(&it));
    let layout = layout.filter(|_| is_official && !may_move_database(job));

    let mounts = mounts(job);
    let remedy = match layout {
        Some(Layout { directory, volume }) => {
            let mut paths = mounts.iter().flatten();
            if paths.any(|path| Path::new(&directory).starts_with(path)) {
                return None;
            }
            format!("mount data at {volume}, as in data=Data('db', path='{volume}')")
        }
        None if mounts.is_empty() => {
            "add data=Data('db', path=...) with the database's directory".to_owned()
        }
        // The database's directory is unknown, so any of the job's mounts may already cover it.
        None => return None,
    };
    Some(format!(
        "loses its database whenever its task is replaced. To keep it, {remedy}; if it already runs, dump the \
         database first. If it may be lost, name its directory in disposable=[...]."
    ))
}

fn volumes<'a>(job: &Job<'a>) -> &'a [Volume] {
    match &job.task.container {
        Some(Container::Mesos(mesos)) => &mesos.volumes,
        Some(Container::Docker(_)) | None => &[],
    }
}

/// Returns the mount point, if any, of each data directory and writable volume.
fn mounts<'a>(job: &'a Job<'_>) -> Vec<Option<&'a str>> {
    let mut mounts = Vec::from_iter(job.runtime.data.iter().map(|data| data.path.as_deref()));
    for volume in volumes(job) {
        if volume.mode == Some(Mode::Rw) {
            mounts.push(volume.container_path.as_deref());
        }
    }
    mounts
}

/// Recognizes any other server by its port. Redis may write nothing that an inspection finds until it stops.
fn port_warning(job: &Job<'_>) -> Option<String> {
    let ports = job.runtime.expose.iter();
    let mut numbers =
        ports.flat_map(|exposed| [exposed.target.unwrap_or(exposed.port), exposed.port]);
    let port = numbers.find(|number| software::is_database_port(*number))?;
    if !mounts(job).is_empty() || job.source.has_paths {
        return None;
    }
    let remedy = if job.source.image.is_none() {
        "add data='db', and make the server store its files in {{data[db]}}"
    } else {
        "add data=Data('db', path=...) with the database's directory"
    };
    Some(format!(
        "has no data, but port {port} suggests a database, which would be lost whenever its task is replaced. To keep \
         it, {remedy}; if it already runs, dump the database first. For a cache or a proxy, write data=[]."
    ))
}

/// Returns `None` if the job does not reveal the directory.
fn postgres_layout(job: &Job<'_>, name: &str, tag: &str) -> Option<Layout> {
    if job.variables().contains(&"PGDATA") {
        let path = job.runtime.env.get("PGDATA")?;
        // A `Data` without a path is mounted at its path on the host.
        let may_be_data = path.contains("{{") || path.starts_with("/var/lib/aurora/");
        return (path.starts_with('/') && !may_be_data).then(|| Layout::at(path));
    }
    if name == "postgres" && ["alpine", "latest"].contains(&tag) {
        return Some(Layout::at(POSTGRES_HOME));
    }
    // Tags look like 17.2, 17-alpine, 18beta1 or 0.8.0-pg17.
    let version = tag.rsplit("pg").next()?;
    let major: u32 = version
        .split(|it: char| !it.is_ascii_digit())
        .next()?
        .parse()
        .ok()?;
    if major < 18 {
        return Some(Layout::at("/var/lib/postgresql/data"));
    }
    Some(Layout {
        directory: format!("{POSTGRES_HOME}/{major}/docker"),
        volume: POSTGRES_HOME.to_owned(),
    })
}

/// Whether the job's command or configuration files may override the image's directory.
fn may_move_database(job: &Job<'_>) -> bool {
    let Some(process) = &job.runtime.image_process else {
        return true;
    };
    // A string `command` sets the entrypoint too.
    if process.entrypoint.is_some() {
        return true;
    }
    for argument in &process.command {
        let is_short_option = ["-D", "-f", "-h"].iter().any(|it| argument.starts_with(it));
        let is_script = argument.ends_with("sh");
        if is_short_option
            || is_script
            || DATABASE_PATH_OPTIONS.iter().any(|it| argument.contains(it))
        {
            return true;
        }
    }
    // MySQL and MariaDB read /etc/my.cnf and /etc/mysql without an option.
    let mut paths = job.destinations();
    paths.extend(
        volumes(job)
            .iter()
            .filter_map(|volume| volume.container_path.as_deref()),
    );
    paths.iter().any(|path| path.starts_with("/etc/my"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::warnings::tests::messages;
    use serde_json::{Value, json};

    const OLD: &str = "/var/lib/postgresql/data";

    fn job(image: &str, path: &str) -> Value {
        json!({"image": image, "service": true, "expose": 1, "data": [{"name": "db", "path": path}]})
    }

    fn recommended(job: &Value) -> Option<String> {
        let text = messages("database-without-data", job).pop()?;
        let path = text.split("path=").nth(1).unwrap().split(')').next();
        Some(path.unwrap().replace('\'', ""))
    }

    #[test]
    fn data_must_contain_the_database() {
        for (image, path, wanted) in [
            ("postgres", OLD, Some(POSTGRES_HOME)),
            ("docker.io/library/postgres:18.1", OLD, Some(POSTGRES_HOME)),
            ("postgres:18", "/var/lib/postgresql/", None),
            ("postgres:18", "/var/lib/postgresql/18/docker", None),
            ("postgres:17-alpine", OLD, None),
            ("postgres:17", POSTGRES_HOME, None),
            ("postgres:17", "/var/lib/postgres", Some(OLD)),
            (&format!("postgres@sha256:{}", "18".repeat(32)), OLD, None),
            ("postgres:bullseye", OLD, None),
            ("pgvector/pgvector:0.8.0-pg17", "/data", Some(OLD)),
            ("mysql:8", "/data", Some("/var/lib/mysql")),
            ("bitnami/mysql", "/bitnami/mysql", None),
            ("mongo", "/data", None),
        ] {
            let found = recommended(&job(image, path));
            assert_eq!(found.as_deref(), wanted, "{image} {path}");
        }
    }

    #[test]
    fn job_can_move_the_database() {
        let mysql = Some("/var/lib/mysql");
        let volume =
            |mode| json!({"volumes": [{"container_path": mysql, "host_path": "/a", "mode": mode}]});
        for (image, field, value, wanted) in [
            ("postgres", "env", json!({"PGDATA": "/srv/pg"}), None),
            ("postgres", "env", json!({"PGDATA": "{{data[db]}}"}), None),
            ("postgres", "env", json!({"PGDATA": "/pg"}), Some("/pg")),
            ("mongo", "command", json!(["--dbpath", "/srv"]), None),
            ("mysql", "command", json!(["--datadir=/srv"]), None),
            ("mysql", "command", json!(["--skip-log-bin"]), mysql),
            (
                "mysql",
                "files",
                json!([{"path": "a", "to": "/etc/my.cnf"}]),
                None,
            ),
            ("mysql", "container", volume("RW"), None),
            ("mysql", "container", volume("RO"), mysql),
            ("mysql", "data", json!([{"name": "db"}]), mysql),
            ("bitnami/mysql", "data", Value::Null, Some("...")),
        ] {
            let mut job = job(image, "/srv");
            job[field] = value;
            assert_eq!(recommended(&job).as_deref(), wanted, "{job}");
        }
    }
}
