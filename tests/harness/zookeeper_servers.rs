//! Real ZooKeeper servers.

use crate::program::Program;
use crate::world::{World, free_ports};
use aurora_testkit::{require_program, skip};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const JAR: &str = "/usr/share/java/zookeeper.jar";

/// Servers that tests can start and kill. All are killed on drop.
pub struct Servers {
    pub dir: PathBuf,
    pub ports: Vec<u16>,
    running: Vec<Option<Program>>,
}

impl Servers {
    /// Starts `count` servers. Returns `None` if a dependency is not installed.
    pub fn start(world: &World, count: usize) -> Option<Self> {
        require_program("java")?;
        if !Path::new(JAR).exists() {
            skip("zookeeper is not installed");
            return None;
        }
        let all: [u16; 9] = free_ports();
        let mut new = Self {
            dir: world.path("zookeeper"),
            ports: all[..count].to_vec(),
            running: (0..count).map(|_| None).collect(),
        };
        for server in 0..count {
            let data = new.dir.join(server.to_string());
            fs::create_dir_all(&data).unwrap();
            fs::write(data.join("myid"), server.to_string()).unwrap();
            let mut config = format!(
                "tickTime=250\ninitLimit=40\nsyncLimit=40\nmaxClientCnxns=0\nadmin.enableServer=false\n\
                 minSessionTimeout=1000\ndataDir={}\nclientPort={}\nclientPortAddress=127.0.0.1\n",
                data.display(),
                all[server]
            );
            for other in (0..count).filter(|_| count > 1) {
                let (peer, vote) = (all[3 + other], all[6 + other]);
                config.push_str(&format!("server.{other}=127.0.0.1:{peer}:{vote}\n"));
            }
            fs::write(data.join("zoo.cfg"), config).unwrap();
            new.run(server);
        }
        Some(new)
    }

    /// Returns the connection string.
    pub fn hosts(&self) -> String {
        let ports = self.ports.iter();
        let hosts: Vec<String> = ports.map(|it| format!("127.0.0.1:{it}")).collect();
        hosts.join(",")
    }

    pub fn run(&mut self, server: usize) {
        let data = self.dir.join(server.to_string());
        let log = fs::File::options()
            .create(true)
            .append(true)
            .open(data.join("log"));
        let mut command = Command::new("java");
        command
            .args(["-Xmx64m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"])
            .args(["-Dzookeeper.jmx.log4j.disable=true", "-cp", JAR])
            .arg("org.apache.zookeeper.server.quorum.QuorumPeerMain")
            .arg(data.join("zoo.cfg"))
            .stderr(log.unwrap());
        self.running[server] = Some(Program::start(&mut command));
    }

    pub fn kill(&mut self, server: usize) {
        self.running[server] = None;
    }
}
