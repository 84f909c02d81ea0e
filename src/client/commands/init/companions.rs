//! Names the servers and workers that a project's dependencies suggest.
//!
//! A site often starts without them, and fails only when a visitor needs one. Whether production uses a dependency is
//! not known, so these are notes, not jobs.

use super::project::Project;
use super::tree::{Tree, file_name, parent, regex, text};

/// Each server with its client libraries.
const SERVERS: [(&str, &str); 5] = [
    ("MongoDB", "mongodb mongoengine mongoid mongoose pymongo"),
    ("MySQL", "mysql mysql2 mysqlclient pymysql"),
    (
        "PostgreSQL",
        "asyncpg pg postgres psycopg psycopg2 psycopg2-binary",
    ),
    ("RabbitMQ", "amqplib bunny pika"),
    (
        "Redis",
        "bull bullmq channels-redis django-redis django-rq ioredis predis/predis redis resque rq sidekiq",
    ),
];
/// Task queues whose work is done by a process of its own.
const QUEUES: &str = "celery delayed-job-active-record django-q2 django-rq dramatiq huey laravel/horizon resque rq \
                      sidekiq solid-queue";

pub(super) fn add(project: &mut Project, tree: &Tree) {
    let used = |names: &'static str| {
        let mut names = names.split(' ');
        names.find(|it| project.dependencies.contains(*it))
    };
    let servers = SERVERS.iter().filter(|it| used(it.1).is_some());
    let servers = Vec::from_iter(servers.map(|it| it.0));
    let has_worker = project.processes.iter().filter(|it| it.is_service).count() > 1;
    let queue = used(QUEUES).filter(|_| !has_worker);
    let durability = if servers.contains(&"Redis") {
        " Start Redis with '--appendonly yes', or a crash loses its recent writes."
    } else {
        ""
    };
    if !servers.is_empty() {
        project.note(&format!(
            "The project has a client for {}, and no job runs such a server. If production uses one, set its \
             address in env, or add a service with expose=Expose('db', PORT) and a Data for its files, and \
             connect to localhost:PORT.{durability}",
            servers.join(" and ")
        ));
    }
    if let Some(queue) = queue {
        project.note(&format!(
            "The project uses {queue}, and no job runs its worker: add a service with that command, or queued work \
             is never done."
        ));
    }
    let mut loops = django_loops(tree);
    loops.retain(|it| !project.runs(it));
    if !loops.is_empty() {
        project.note(&format!(
            "These commands of manage.py keep running, and no job starts them: {}. Add a service for each that \
             production needs.",
            loops.join(", ")
        ));
    }
}

/// Returns the project's own management commands that sleep in a loop.
fn django_loops(tree: &Tree) -> Vec<&str> {
    let sleeping_loop = regex(r"(?s)\n +while .*\bsleep\(");
    let mut names = Vec::new();
    for file in &tree.files {
        if parent(file).ends_with("management/commands")
            && let Some(name) = file_name(file).strip_suffix(".py")
            && !name.starts_with("wait")
            && sleeping_loop.is_match(&text(file))
        {
            names.push(name);
        }
    }
    names
}
