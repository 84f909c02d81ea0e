//! A real sshd on a free loopback port, with its own keys.

use std::fs;
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// Stopped on drop.
#[derive(Debug)]
pub struct Sshd {
    /// Its port on 127.0.0.1.
    pub port: u16,
    /// A file for `ssh -F` that sends every host to this port, with the authorized key.
    pub client_config: PathBuf,
    log: PathBuf,
    server: Child,
}

impl Sshd {
    /// Starts sshd with its files in `directory`, and `settings` added to its configuration. `None` skips the test.
    pub fn start(directory: &Path, settings: &str) -> Option<Self> {
        let sshd = crate::require_program("sshd")?;
        for name in ["host", "user"] {
            let made = Command::new("ssh-keygen")
                .args(["-q", "-t", "ed25519", "-N", "", "-f"])
                .arg(directory.join(name))
                .status();
            assert!(made.expect("ssh-keygen is installed with sshd").success());
        }
        let free = TcpListener::bind("127.0.0.1:0").and_then(|it| it.local_addr());
        let (port, place) = (free.expect("a port is free").port(), directory.display());
        let write = |name: &str, text: String| {
            fs::write(directory.join(name), text).expect("the directory is writable");
            directory.join(name)
        };
        // The default key exchange costs more than all the rest of a connection.
        let config = format!(
            "ListenAddress 127.0.0.1:{port}\nHostKey {place}/host\nAuthorizedKeysFile {place}/user.pub\n\
             StrictModes no\nUsePAM no\nPidFile none\nPermitRootLogin yes\nKexAlgorithms curve25519-sha256\n{settings}\n"
        );
        let client_config = format!(
            "Host *\nPort {port}\nIdentityFile {place}/user\nIdentitiesOnly yes\n\
             StrictHostKeyChecking no\nUserKnownHostsFile /dev/null\nLogLevel ERROR\n"
        );
        let log = directory.join("sshd.log");
        // sshd needs this directory if root starts it.
        fs::create_dir_all("/run/sshd").ok();
        let server = Command::new(sshd)
            .args(["-D", "-e", "-f"])
            .arg(write("sshd_config", config))
            .stdin(Stdio::null())
            .stderr(fs::File::create(&log).expect("the directory is writable"))
            .spawn();
        let sshd = Self {
            port,
            client_config: write("ssh_config", client_config),
            log,
            server: server.expect("sshd is executable"),
        };
        for _ in 0..600 {
            if TcpStream::connect(("127.0.0.1", port)).is_ok() {
                return Some(sshd);
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        panic!("sshd is not listening on {port}");
    }

    /// Returns the number of successful authentications so far.
    pub fn login_count(&self) -> usize {
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        log.matches("Accepted publickey").count()
    }
}

impl Drop for Sshd {
    fn drop(&mut self) {
        self.server.kill().unwrap_or_default();
        drop(self.server.wait());
    }
}
