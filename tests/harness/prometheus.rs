//! A real Prometheus server.

use crate::program::Program;
use crate::world::{World, exchange, free_port};
use aurora_testkit::require_program;
use serde_json::Value;
use std::fs;
use std::process::Command;

pub struct Prometheus {
    port: u16,
    _program: Program,
}

impl Prometheus {
    /// Starts it with this `prometheus.yml`. Skips the test and returns `None` if it is not installed.
    pub fn start(world: &World, config: &str) -> Option<Self> {
        let mut command = Command::new(require_program("prometheus")?);
        let (port, file) = (free_port(), world.path("prometheus.yml"));
        fs::write(&file, config).unwrap();
        command
            .arg(format!("--config.file={}", file.display()))
            .arg(format!(
                "--storage.tsdb.path={}",
                world.path("tsdb").display()
            ))
            .arg(format!("--web.listen-address=127.0.0.1:{port}"))
            .stderr(fs::File::create(world.path("prometheus.log")).unwrap());
        let _program = Program::start(&mut command);
        Some(Self { port, _program })
    }

    /// The samples of an instant query; none if it fails.
    pub fn query(&self, expression: &str) -> Vec<Value> {
        let query = aurora_base::percent::encode(expression);
        let request = format!("GET /api/v1/query?query={query} HTTP/1.0\r\nHost: x\r\n\r\n");
        let body = exchange(self.port, request.as_bytes()).map(|(_, _, body)| body);
        let response: Value = serde_json::from_slice(&body.unwrap_or_default()).unwrap_or_default();
        response["data"]["result"]
            .as_array()
            .cloned()
            .unwrap_or_default()
    }
}
