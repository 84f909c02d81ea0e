//! The Python process that runs job files, their hooks, and plug-ins.

use super::{FileError, LoadError};
use crate::timeouts;
use nix::sys::signal::SigSet;
use serde_json::{Map, Value, json};
use std::ffi::{OsStr, OsString};
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::os::fd::{AsRawFd, OwnedFd};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;

/// Version of the loader protocol.
const VERSION: u32 = 1;
/// Maximum response size in bytes.
const MAX_RESPONSE_BYTES: u64 = 256 * 1024 * 1024;

const BOOT: &str = include_str!("../loader/boot.py");

/// The modules of the loader as pairs of name and source.
macro_rules! modules {
    ($($name:literal),+ $(,)?) => {
        [$((concat!("aurora_loader.", $name), include_str!(concat!("../loader/", $name, ".py")))),+]
    };
}

const PACKAGE: (&str, &str) = ("aurora_loader", include_str!("../loader/__init__.py"));
const MODULES: [(&str, &str); 18] = modules![
    "api_types",
    "config",
    "containers",
    "errors",
    "files",
    "given",
    "handover",
    "helpers",
    "hints",
    "hooks",
    "main",
    "place",
    "plugins",
    "quotient",
    "refs",
    "schema",
    "structs",
    "values",
];
const DATA: [(&str, &str); 2] = [
    (
        "equivalents.json",
        include_str!("../loader/equivalents.json"),
    ),
    ("schema.json", include_str!("../loader/schema.json")),
];

/// Handle to the loader. Starts Python on the first request and stops it on drop.
#[derive(Default)]
pub struct Loader {
    running: Option<LoaderProcess>,
}

struct LoaderProcess {
    child: Child,
    program: OsString,
    /// Dropped to close the loader's stdin.
    requests: Option<SyncSender<String>>,
    responses: Receiver<io::Result<String>>,
}

impl Loader {
    /// Sends a request to the loader and returns the response; `loader/main.py` documents both. Without a `limit` it
    /// waits indefinitely, since a hook may prompt the user.
    ///
    /// # Errors
    ///
    /// Fails if Python cannot be run, does not respond, or returns an error.
    pub fn call(&mut self, request: Value, limit: Option<Duration>) -> Result<Value, LoadError> {
        let mut response = self.exchange(request, limit)?;
        while response.get("convert").is_some() {
            response = self.exchange(super::python::convert(response), limit)?;
        }
        Ok(response)
    }

    fn exchange(
        &mut self,
        mut request: Value,
        limit: Option<Duration>,
    ) -> Result<Value, LoadError> {
        request["version"] = VERSION.into();
        if self.running.is_none() {
            // `AURORA_PYTHON` overrides the interpreter.
            let named = std::env::var_os("AURORA_PYTHON").filter(|name| !name.is_empty());
            let program = named.unwrap_or_else(|| "python3".into());
            self.running = Some(LoaderProcess::start(program)?);
        }
        let running = self.running.as_mut().expect("the loader was just started");
        let response = running.round_trip(&request, limit);
        if response.is_err() {
            self.running = None;
        }
        let response =
            serde_json::from_str(&response?).map_err(|error| invalid_response(&error))?;
        check_response(response)
    }
}

/// Checks the version of a response and converts an error response into `Err`.
pub(super) fn check_response(mut response: Value) -> Result<Value, LoadError> {
    if response["version"].as_u64() != Some(u64::from(VERSION)) {
        return Err(invalid_response(&format!(
            "version {}",
            response["version"]
        )));
    }
    match response.get_mut("error").map(Value::take) {
        None => Ok(response),
        Some(error) => {
            let error: FileError =
                serde_json::from_value(error).map_err(|error| invalid_response(&error))?;
            Err(LoadError::File(error))
        }
    }
}

pub(super) fn invalid_response(error: &dyn std::fmt::Display) -> LoadError {
    LoadError::Python(format!(
        "invalid response from the job file loader: {error}"
    ))
}

/// Duplicates a file descriptor so that a child inherits it.
fn inheritable(stream: impl std::os::fd::AsFd) -> Result<OwnedFd, LoadError> {
    // Unlike the standard library's duplicates, this one is not close-on-exec.
    nix::unistd::dup(stream).map_err(|error| {
        LoadError::Python(format!("failed to duplicate a file descriptor: {error}"))
    })
}

/// Builds a Python command with a fixed hash seed, so that a job file that iterates over a set yields the same job on
/// every load.
///
/// Python's `-I` would ignore the seed, so its effects are reproduced here and in `boot.py`. That script also restores
/// the hidden variables for job files and the programs that they run.
fn isolated(program: &OsStr) -> Command {
    let mut command = Command::new(program);
    for (name, value) in std::env::vars_os() {
        if name.as_encoded_bytes().starts_with(b"PYTHON") {
            let mut hidden = OsString::from("AURORA_HIDDEN_");
            hidden.push(&name);
            command.env_remove(name).env(hidden, value);
        }
    }
    command
        .arg("-s")
        .envs([("PYTHONHASHSEED", "0"), ("PYTHONSAFEPATH", "1")]);
    command
}

impl LoaderProcess {
    fn start(program: OsString) -> Result<Self, LoadError> {
        let (input, output) = (inheritable(io::stdin())?, inheritable(io::stdout())?);
        let mut child = isolated(&program)
            // With -b, Python warns when bytes are converted to `str`; the loader turns that into an error.
            .args(["-b", "-c", BOOT])
            .args([&input, &output].map(|stream| stream.as_raw_fd().to_string()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .map_err(|error| match error.kind() {
                ErrorKind::NotFound if program == "python3" => LoadError::NoPython,
                _ => {
                    let shown = program.to_string_lossy();
                    LoadError::Python(format!("cannot run {shown}: {error}"))
                }
            })?;
        let input = child.stdin.take().expect("stdin is piped");
        let output = child.stdout.take().expect("stdout is piped");
        let (requests, request_receiver) = sync_channel(2);
        let (sender, responses) = sync_channel(2);
        requests
            .send(modules())
            .expect("the receiver is still in scope");
        std::thread::spawn(move || {
            // A command can handle a signal only if every thread blocks it.
            SigSet::all().thread_block().unwrap_or_default();
            relay(input, output, &request_receiver, &sender);
        });
        Ok(Self {
            child,
            program,
            requests: Some(requests),
            responses,
        })
    }

    /// Sends a request and waits for the response.
    fn round_trip(
        &mut self,
        request: &Value,
        limit: Option<Duration>,
    ) -> Result<String, LoadError> {
        if let Some(requests) = &self.requests {
            // If the thread has exited, the receive below fails too.
            requests.send(format!("{request}\n")).ok();
        }
        let response = match limit {
            Some(limit) => self.responses.recv_timeout(limit),
            None => self.responses.recv().map_err(RecvTimeoutError::from),
        };
        if let Ok(Ok(response)) = &response
            && response.ends_with('\n')
        {
            return Ok(response.clone());
        }
        let ended = self.shut_down(response.is_ok());
        let shown = self.program.to_string_lossy();
        Err(LoadError::Python(match response {
            Ok(Ok(_)) => format!("{shown} exited without a response ({ended})"),
            Ok(Err(error)) => format!("{shown} failed: {error} ({ended})"),
            Err(RecvTimeoutError::Timeout) => format!(
                "the job file ran for more than {} seconds and was stopped",
                limit.unwrap_or_default().as_secs()
            ),
            Err(RecvTimeoutError::Disconnected) => {
                format!("lost the connection to {shown} ({ended})")
            }
        }))
    }

    /// Waits for Python to exit, or kills it. Returns its exit status.
    fn shut_down(&mut self, responded: bool) -> String {
        self.requests = None;
        if !responded || self.responses.recv_timeout(timeouts::PYTHON_EXIT).is_err() {
            // It may have exited in the meantime.
            self.child.kill().ok();
        }
        match self.child.wait() {
            Ok(status) => status.to_string(),
            Err(error) => error.to_string(),
        }
    }
}

impl Drop for LoaderProcess {
    fn drop(&mut self) {
        if self.requests.is_some() {
            self.shut_down(true);
        }
    }
}

/// Returns the first message for stdin: the size of the modules, followed by the modules.
fn modules() -> String {
    let modules: Map<String, Value> = std::iter::once(PACKAGE)
        .chain(MODULES)
        .chain(DATA)
        .map(|(name, source)| (name.to_owned(), Value::from(source)))
        .collect();
    let modules = json!(modules).to_string();
    format!("{}\n{modules}", modules.len())
}

/// Writes each request and forwards the response line. After the last one, sends a final report once Python has closed
/// the pipe.
fn relay(
    mut input: ChildStdin,
    output: ChildStdout,
    requests: &Receiver<String>,
    reports: &SyncSender<io::Result<String>>,
) {
    let mut output = BufReader::new(output);
    let mut written = Ok(());
    for text in requests {
        written = written.and_then(|()| input.write_all(text.as_bytes()));
        if !text.ends_with('\n') {
            continue;
        }
        let mut line = String::new();
        let response = match (&mut output).take(MAX_RESPONSE_BYTES).read_line(&mut line) {
            // If Python exited early, its own message on stderr is more useful than the broken pipe error.
            Ok(0) => std::mem::replace(&mut written, Ok(())).map(|()| String::new()),
            Ok(_) => Ok(line),
            Err(error) => Err(error),
        };
        if reports.send(response).is_err() {
            return;
        }
    }
    drop(input);
    let eof = io::copy(&mut output, &mut io::sink()).map(|_| String::new());
    // The receiver is gone if Python had to be killed.
    reports.send(eof).ok();
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round_trip(program: &str, request: &Value, limit: Duration) -> LoadError {
        let running = LoaderProcess::start(program.into());
        running
            .and_then(|mut running| running.round_trip(request, Some(limit)))
            .unwrap_err()
    }

    #[test]
    fn error_names_invalid_interpreter() {
        let minute = Duration::from_secs(60);
        let error = round_trip("true", &json!({}), minute);
        assert!(error.to_string().contains("true"), "{error}");
        let error = round_trip("./no-such", &json!({}), minute);
        assert!(error.to_string().contains("./no-such"), "{error}");
    }

    #[test]
    fn infinite_loop_times_out() {
        let request = json!({"version": 1, "file": "x", "source": "while True: pass"});
        let error = round_trip("python3", &request, Duration::from_millis(700));
        assert!(error.to_string().contains("was stopped"), "{error}");
    }
}
