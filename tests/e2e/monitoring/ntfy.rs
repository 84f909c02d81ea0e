//! Notifications to a real ntfy server.

use super::health::{set_secret, succeed, write_job};
use aurora_harness::world::{World, exchange, free_port, role, wait};
use serde_json::Value;
use std::path::Path;
use std::process::Child;

struct Ntfy {
    server: Child,
    port: u16,
}

impl Ntfy {
    fn start(world: &World, program: &Path) -> Self {
        let (port, config) = (free_port(), world.path("ntfy.yml"));
        std::fs::write(
            &config,
            format!("listen-http: 127.0.0.1:{port}\nvisitor-request-limit-burst: 1000000\n"),
        )
        .unwrap();
        let args = ["serve".to_owned(), format!("--config={}", config.display())];
        let ntfy = Self {
            server: world.spawn(program, "ntfy", &args),
            port,
        };
        wait("ntfy to start", || ntfy.get("v1/health").is_some());
        ntfy
    }

    fn get(&self, path: &str) -> Option<String> {
        let request = format!("GET /{path} HTTP/1.0\r\n\r\n");
        String::from_utf8(exchange(self.port, request.as_bytes()).ok()?.2).ok()
    }

    /// Waits for a message about the job that starts with `prefix`.
    fn await_message(&self, topic: &str, prefix: &str) -> Value {
        let mut found = None;
        wait(&format!("{prefix} in the topic {topic}"), || {
            let lines = self
                .get(&format!("{topic}/json?poll=1"))
                .unwrap_or_default();
            let is_match = |text: &str| text.starts_with(prefix) && text.contains("/devel/batch");
            let mut messages = lines.lines().filter_map(|it| it.parse::<Value>().ok());
            found = messages.find(|it| it["message"].as_str().is_some_and(is_match));
            found.is_some()
        });
        found.unwrap()
    }
}

impl Drop for Ntfy {
    fn drop(&mut self) {
        drop(self.server.kill().and_then(|()| self.server.wait()));
    }
}

#[test]
fn cluster_and_job_topics_get_readable_messages() {
    let Some(program) = aurora_testkit::require_program("ntfy") else {
        return;
    };
    let mut world = World::new("ntfy");
    let ntfy = Ntfy::start(&world, &program);
    let address = format!("127.0.0.1:{}", ntfy.port);
    world.flags = vec![
        format!("-notify_url=http://{address}/cluster"),
        "-notify_format=ntfy".to_owned(),
        format!("-notify_allowed_addresses={address}"),
    ];
    world.start_all();
    set_secret(&world, "topic", &format!("http://{address}/job"));
    let notify = "notify=Notify(Secret('topic'), format='ntfy')";
    let target = write_job(&world, "batch", "cmdline='exit 3'", notify);
    succeed(&world, &format!("job create {target}"));
    for topic in ["cluster", "job"] {
        let message = ntfy.await_message(topic, "WARNING in ");
        assert!(message["message"].as_str().unwrap().contains("\nRemedy: "));
        assert_eq!(message["title"], "Aurora");
        assert_eq!(message["tags"][0], "warning");
        assert!(
            message["attachment"].is_null() && message["content_type"].is_null(),
            "{message}"
        );
    }
    succeed(
        &world,
        &format!("job killall --no-batching local/{}/devel/batch", role()),
    );
    assert_eq!(ntfy.await_message("job", "RESOLVED in ")["priority"], 2);
}
