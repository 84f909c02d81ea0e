//! Users and permissions from an external program (`-shiro_realm_modules=/path/to/program`).
//!
//! The program reads requests and writes responses, one JSON object per line. A response repeats the request's `id`.
//! The program is started on first use and keeps running. A crash, timeout or malformed response is a failure, not a
//! denial.
//!
//! | request | positive response |
//! |---|---|
//! | `{"id":1,"ask":"login","user":"sally","password":"apple"}` | `{"id":1,"user":"sally"}` |
//! | `{"id":2,"ask":"permission","user":"sally","permission":"x:y"}` | `{"id":2,"permitted":true}` |

use super::AccessError;
use crate::timeouts;
use aurora_base::clock::{self, Instant};
use aurora_net::rt;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use serde_json::{Value, json};
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::Duration;

/// Maximum number of concurrent processes, so that one slow response does not block all requests.
const WORKERS: usize = 4;

/// Maximum size of a response.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;

/// Capacity of the request queue.
const QUEUE: usize = 256;

struct RealmRequest {
    content: Value,
    response: async_channel::Sender<Value>,
}

/// A realm backed by an external program.
#[derive(Debug)]
pub(super) struct ProgramRealm {
    requests: async_channel::Sender<RealmRequest>,
    timeout: Duration,
}

impl ProgramRealm {
    /// Starts the worker threads for the program at `path`.
    ///
    /// # Errors
    ///
    /// If a thread cannot be spawned.
    pub(super) fn new(path: &Path, limit: Option<Duration>) -> io::Result<Self> {
        let (requests, queue) = async_channel::bounded(QUEUE);
        let timeout = limit.unwrap_or(timeouts::REALM_RESPONSE);
        for _ in 0..WORKERS {
            let mut worker = RealmWorker {
                path: path.to_owned(),
                limit: timeout,
                running: None,
                last_id: 0,
                restart_at: Instant::ZERO,
            };
            let queue: async_channel::Receiver<RealmRequest> = queue.clone();
            let name = "security realm".to_owned();
            std::thread::Builder::new().name(name).spawn(move || {
                while let Ok(request) = queue.recv_blocking() {
                    if !request.response.is_closed()
                        && let Some(response) = worker.call(request.content)
                    {
                        // The requester may have timed out.
                        request.response.try_send(response).ok();
                    }
                }
            })?;
        }
        Ok(Self { requests, timeout })
    }

    async fn call(&self, request: Value) -> Result<Value, AccessError> {
        let (response, responded) = async_channel::bounded(1);
        let request = RealmRequest {
            content: request,
            response,
        };
        // The timeout includes the time in the queue, which grows while the program hangs.
        let response = rt::timeout(self.timeout, async {
            self.requests.send(request).await.ok()?;
            responded.recv().await.ok()
        });
        response
            .await
            .ok()
            .flatten()
            .ok_or(AccessError::Unavailable)
    }

    /// Returns the user name if the program accepts these credentials.
    pub(super) async fn authenticate(
        &self,
        user: &str,
        password: &str,
    ) -> Result<Option<String>, AccessError> {
        let request = json!({"ask": "login", "user": user, "password": password});
        let response = self.call(request).await?;
        let name = response["user"]
            .as_str()
            .filter(|name| super::is_name(name));
        Ok(name.map(str::to_owned))
    }

    pub(super) async fn permits(&self, user: &str, permission: &str) -> Result<bool, AccessError> {
        let request = json!({"ask": "permission", "user": user, "permission": permission});
        Ok(self.call(request).await?["permitted"] == true)
    }
}

struct RealmProcess {
    child: Child,
    requests: ChildStdin,
    responses: ChildStdout,
}

impl Drop for RealmProcess {
    fn drop(&mut self) {
        let ended = self.child.kill().and_then(|()| self.child.wait());
        if let Err(error) = ended {
            log::warn!("failed to stop the realm program: {error}");
        }
    }
}

struct RealmWorker {
    path: PathBuf,
    limit: Duration,
    running: Option<RealmProcess>,
    /// The ID of the last request.
    last_id: u64,
    restart_at: Instant,
}

impl RealmWorker {
    /// Sends a request and waits for the response. Any failure kills the program, which is restarted later.
    fn call(&mut self, mut request: Value) -> Option<Value> {
        let started = clock::now();
        if self.running.is_none() && started < self.restart_at {
            return None;
        }
        self.last_id += 1;
        request["id"] = self.last_id.into();
        match self.try_call(&format!("{request}\n"), started + self.limit) {
            Ok(response) => Some(response),
            Err(error) => {
                log::error!(
                    "the realm program {} failed and will be restarted: {error}",
                    self.path.display()
                );
                self.running = None;
                self.restart_at = clock::now() + timeouts::REALM_RESTART_DELAY;
                None
            }
        }
    }

    fn try_call(&mut self, line: &str, until: Instant) -> io::Result<Value> {
        // A program that exited while idle is restarted without failing the request.
        self.running
            .take_if(|it| matches!(it.child.try_wait(), Ok(Some(_))));
        let running = match &mut self.running {
            Some(running) => running,
            none => none.insert(start(&self.path)?),
        };
        // A writable pipe accepts this much without blocking, even if the program has stopped reading.
        for piece in line.as_bytes().chunks(nix::libc::PIPE_BUF) {
            wait_for(&running.requests, PollFlags::POLLOUT, until)?;
            running.requests.write_all(piece)?;
        }
        let mut response = Vec::new();
        while response.last() != Some(&b'\n') {
            wait_for(&running.responses, PollFlags::POLLIN, until)?;
            let mut piece = [0; 4096];
            match running.responses.read(&mut piece)? {
                0 => return Err(io::Error::other("it exited without a response")),
                count => response.extend_from_slice(&piece[..count]),
            }
            if response.len() > RESPONSE_BYTES_MAX {
                return Err(io::Error::other("its response is too long"));
            }
        }
        let response: Value = serde_json::from_slice(&response)
            .map_err(|_| io::Error::other("its response is not a line of JSON"))?;
        // A surplus response must not be taken for the response to the next request.
        if response.get("id") != Some(&self.last_id.into()) {
            return Err(io::Error::other(
                "its response ID does not match the request",
            ));
        }
        Ok(response)
    }
}

fn wait_for(pipe: impl AsFd, event: PollFlags, until: Instant) -> io::Result<()> {
    let left = PollTimeout::try_from(until.since(clock::now()).as_millis());
    match poll(
        &mut [PollFd::new(pipe.as_fd(), event)],
        left.unwrap_or(PollTimeout::MAX),
    )? {
        0 => Err(io::ErrorKind::TimedOut.into()),
        _ => Ok(()),
    }
}

fn start(path: &Path) -> io::Result<RealmProcess> {
    let mut child = Command::new(path)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let pipes = (child.stdin.take(), child.stdout.take());
    let (Some(requests), Some(responses)) = pipes else {
        return Err(io::Error::other(
            "its standard input or output is not a pipe",
        ));
    };
    Ok(RealmProcess {
        child,
        requests,
        responses,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_net::rt::block_on;
    use aurora_testkit::{TempDir, temp_dir};
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    /// Creates a realm from a shell script that runs `body` for each input line.
    fn realm(name: &str, body: &str) -> (TempDir, ProgramRealm) {
        let temp = temp_dir(name);
        let path = temp.path().join("realm");
        let id = r#"id=${line#*'"id":'}; id=${id%%[,\}]*}"#;
        let script = format!("#!/bin/sh\nwhile read -r line; do\n{id}\n{body}\ndone\n");
        fs::write(&path, script).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        let realm = ProgramRealm::new(&path, Some(Duration::from_secs(2))).unwrap();
        (temp, realm)
    }

    #[test]
    fn program_authenticates_and_authorizes() {
        let (_temp, realm) = realm(
            "good",
            r#"case $line in
                *'"login"'*'"sally"'*'"apple"'*) echo "{\"id\":$id,\"user\":\"sally\"}" ;;
                *'"permission"'*'"sally"'*'setQuota'*) echo "{\"id\":$id,\"permitted\":true}" ;;
                *) echo "{\"id\":$id}" ;;
            esac"#,
        );
        let authenticate = |user, password| block_on(realm.authenticate(user, password)).unwrap();
        assert_eq!(authenticate("sally", "apple").as_deref(), Some("sally"));
        assert_eq!(authenticate("sally", "pear"), None);
        assert_eq!(authenticate("jim", "apple"), None);
        let may = |permission| block_on(realm.permits("sally", permission)).unwrap();
        assert!(may("thrift.AuroraAdmin:setQuota"));
        assert!(!may("thrift.AuroraAdmin:snapshot"));
    }

    #[test]
    fn failing_program_grants_no_access() {
        let yes = r#"{\"id\":$id,\"user\":\"a\",\"permitted\":true}"#;
        for (name, body) in [
            ("ends", "exit 0".to_owned()),
            ("crashes", "kill -9 $$".to_owned()),
            ("nonsense", "echo yes".to_owned()),
            ("half", format!("printf %s \"{yes}\"; exit")),
            ("before", format!("id=$((id - 1)); echo \"{yes}\"")),
            (
                "words",
                r#"echo "{\"id\":$id,\"user\":true,\"permitted\":\"true\"}""#.to_owned(),
            ),
            (
                "names",
                r#"printf '%s\n' "{\"id\":$id,\"user\":\"a\\u000ab\",\"permitted\":1}""#.to_owned(),
            ),
            ("hangs", "exec sleep 60".to_owned()),
        ] {
            let (_temp, realm) = realm(name, &body);
            let expected = match name {
                "words" | "names" => Ok(false),
                _ => Err(AccessError::Unavailable),
            };
            let authenticate = block_on(realm.authenticate("a", "b"));
            assert_eq!(authenticate.map(|it| it.is_some()), expected, "{name}");
            assert_eq!(block_on(realm.permits("a", "b")), expected, "{name}");
        }
        let realm = ProgramRealm::new(Path::new("/nowhere/realm"), None).unwrap();
        assert_eq!(
            block_on(realm.authenticate("a", "b")),
            Err(AccessError::Unavailable)
        );
    }
}
