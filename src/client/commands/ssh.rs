//! `aurora task run`, `ssh` and `scp`, which use the system's `ssh` to reach the hosts of a job's tasks.

use crate::admin::cluster::quoted;
use crate::args::{TaskRun, TaskScp, TaskSsh};
use crate::exit::{CommandError, Exit, Outcome};
use crate::key::{ClusterJob, InstanceSpec};
use crate::names::InstanceName;
use crate::session::Session;
use crate::task::has_private_network;
use crate::transport::ssh_options;
use aurora_base::template;
use aurora_thrift::api::{AssignedTask, LIVE_STATES, ListHostsResult, TaskConfig};
use aurora_thrift::service::Request;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::io::{BufRead, BufReader};
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};

/// Default sandbox root of upstream's agents. The cluster file can override it.
const SLAVE_ROOT: &str = "/var/lib/mesos";
/// The work directory of the packaged agent.
const PACKAGED_ROOT: &str = "/var/lib/aurora/agent";
/// Directory name of a task's most recent run.
const SLAVE_RUN: &str = "latest";
/// The remote shell's exit status if it cannot enter the task's directory. Commands are unlikely to exit with this
/// code.
const NO_SANDBOX_EXIT_CODE: i32 = 199;

/// A running task and its location.
struct SshTarget {
    id: String,
    role: String,
    host: String,
    instance: i32,
    ports: BTreeMap<String, i32>,
    has_private_network: bool,
    /// The shell command that enters the task's directory, or else exits.
    enter: String,
}

/// Where the sandboxes of a cluster are.
struct SandboxLocations {
    /// `slave_root`, which the remote shell expands.
    configured_root: Option<String>,
    /// The quoted work directories that agents have reported, by agent ID.
    reported_roots: BTreeMap<String, String>,
    /// The path to enter, relative to a task's `runs` directory.
    run: String,
    /// Whether to enter the executor's directory instead of the sandbox.
    in_executor: bool,
}

impl SandboxLocations {
    fn of(session: &mut Session<'_, '_>, name: &str, in_executor: bool) -> Outcome<Self> {
        let cluster = session.cluster(name)?;
        let configured_root = cluster.text("slave_root")?.map(str::to_owned);
        let mut run = cluster
            .text("slave_run_directory")?
            .unwrap_or(SLAVE_RUN)
            .to_owned();
        if !in_executor {
            run += "/sandbox";
        }
        // Ignore errors: upstream's scheduler lacks `listHosts`, and an anonymous user may not call it.
        let request = Request::ListHosts(Box::default());
        let hosts: Option<ListHostsResult> = session.query(name, &request).ok().flatten();
        let mut reported_roots = BTreeMap::new();
        for agent in hosts
            .unwrap_or_default()
            .hosts
            .into_iter()
            .filter_map(|it| it.agent)
        {
            if let (Some(id), Some(path)) = (agent.id, agent.work_dir) {
                reported_roots.insert(id, quoted(&path));
            }
        }
        Ok(Self {
            configured_root,
            reported_roots,
            run,
            in_executor,
        })
    }

    /// Returns the shell command for [`SshTarget::enter`]. Task IDs are unique, so a wrong root matches no directory.
    fn enter_sandbox_command(
        &self,
        task: &str,
        agent: Option<&String>,
        config: Option<&TaskConfig>,
    ) -> String {
        let mut run = self.run.clone();
        if let Some(Ok(config)) = config.map(aurora_thrift::convert::task_config)
            && config.runtime.has_clean_workdir
            && !self.in_executor
        {
            run = format!(
                "{run}/{}",
                aurora_model::workdir::name(config.container.has_image())
            );
        }
        let directory = |root: &str| {
            format!("{root}/slaves/*/frameworks/*/executors/thermos-{task}/runs/{run}")
        };
        let reported = agent.and_then(|it| self.reported_roots.get(it));
        let first = self.configured_root.as_ref().or(reported);
        let first = directory(first.map_or(SLAVE_ROOT, String::as_str));
        let second = directory(reported.map_or(PACKAGED_ROOT, String::as_str));
        // The login shell may not be a POSIX shell. zsh and csh abort at a glob without a match, which is also safe.
        format!("test -d {first} && cd {first} || cd {second} || exit {NO_SANDBOX_EXIT_CODE}")
    }
}

impl SshTarget {
    fn new(task: AssignedTask, layout: &SandboxLocations) -> Option<Self> {
        let id = task.task_id?;
        Some(Self {
            enter: layout.enter_sandbox_command(&id, task.slave_id.as_ref(), task.task.as_ref()),
            id,
            has_private_network: task.task.as_ref().is_some_and(has_private_network),
            role: task.task?.job?.role?,
            host: task.slave_host?,
            instance: task.instance_id,
            ports: task.assigned_ports.into_iter().collect(),
        })
    }

    /// Returns the shell command that runs `command` in the task's directory, or not at all.
    fn command(&self, command: &str) -> String {
        self.substitute(&format!("{};{command}", self.enter))
    }

    /// Describes a failure of [`Self::enter`].
    fn no_sandbox_message(&self) -> String {
        format!(
            "cannot enter the sandbox of {} on {}; check the login's permissions, and set slave_root in clusters.json \
             to the work directory of that host's agent",
            self.id, self.host
        )
    }

    /// Substitutes the task's references. Other text in braces is left alone, since it may belong to the command.
    fn substitute(&self, text: &str) -> String {
        let Ok(substitute) = template::replace(text, |name| Ok::<_, Infallible>(self.value(name)));
        template::unescape(&substitute)
    }

    fn value(&self, name: &str) -> Option<String> {
        match name {
            "thermos.task_id" => Some(self.id.clone()),
            "mesos.instance" => Some(self.instance.to_string()),
            _ => {
                let port = name.strip_prefix("thermos.ports[")?.strip_suffix(']')?;
                self.ports.get(port).map(i32::to_string)
            }
        }
    }

    fn destination(&self, user: Option<&String>) -> String {
        format!("{}@{}", user.unwrap_or(&self.role), self.host)
    }
}

/// Returns the running tasks of a job, by instance.
fn targets(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    instances: Option<&BTreeSet<u32>>,
    in_executor: bool,
) -> Outcome<Vec<SshTarget>> {
    let tasks = session.tasks(key, LIVE_STATES, instances)?;
    let layout = SandboxLocations::of(session, &key.cluster, in_executor)?;
    let assigned = tasks.into_iter().filter_map(|task| task.assigned_task);
    let target = |task| SshTarget::new(task, &layout);
    let mut targets: Vec<SshTarget> = assigned.filter_map(target).collect();
    targets.sort_by_key(|target| target.instance);
    if targets.is_empty() {
        return Err(CommandError::parameter(format!("Job {key} not found")));
    }
    Ok(targets)
}

fn words(options: Option<&String>) -> impl Iterator<Item = &str> {
    options
        .map(String::as_str)
        .unwrap_or_default()
        .split_whitespace()
}

fn missing(program: &str, error: &std::io::Error) -> CommandError {
    let message = format!("cannot run {program}: {error}; is it installed?");
    CommandError::failure(message)
}

/// Runs a command in each task's directory. As in upstream, a failing command does not affect aurora's exit status.
pub(crate) fn run(session: &mut Session<'_, '_>, args: &TaskRun) -> Outcome {
    if args.cmd.is_empty() {
        return Err(CommandError::usage(
            "aurora task run: a command is missing (see aurora task run --help)",
        ));
    }
    let InstanceSpec { key, instances } = &args.spec.resolve(session)?;
    let places = targets(session, key, instances.as_ref(), args.executor_sandbox)?;
    let command = args.cmd.join(" ");
    let threads = args.threads.clamp(1, places.len());
    let queue = Mutex::new(places.iter());
    let (sender, lines) = sync_channel(64);
    let missing_sandboxes = &AtomicUsize::new(0);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            let (queue, command, sender) = (&queue, &command, sender.clone());
            scope.spawn(move || {
                loop {
                    let next = queue.lock().ok().and_then(|mut queue| queue.next());
                    let Some(target) = next else { break };
                    if run_remote(target, args, command, &sender) == Some(NO_SANDBOX_EXIT_CODE) {
                        missing_sandboxes.fetch_add(1, Ordering::Relaxed);
                    }
                }
            });
        }
        drop(sender);
        for line in lines {
            match line {
                Ok(line) if session.ctx.json => session.ctx.print_json(&line.json()),
                Ok(line) => session.ctx.print_raw(&line.to_string()),
                Err(line) => session.ctx.warn(&line),
            }
        }
    });
    match missing_sandboxes.load(Ordering::Relaxed) {
        0 => Ok(Exit::Ok),
        count => Err(CommandError::failure(format!(
            "The command did not run for {count} of {} tasks.",
            places.len()
        ))),
    }
}

/// A line of command output.
struct Line {
    host: String,
    instance: i32,
    text: String,
}

impl Line {
    fn json(&self) -> String {
        json!({"host": self.host, "instance": self.instance, "line": self.text}).to_string()
    }
}

impl std::fmt::Display for Line {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:  {}", self.host, self.text)
    }
}

/// Runs a command for one task and reports its output and any failure. Returns the exit status of ssh.
fn run_remote(
    target: &SshTarget,
    args: &TaskRun,
    command: &str,
    lines: &SyncSender<Result<Line, String>>,
) -> Option<i32> {
    let result = stream_output(target, args, command, lines);
    let problem = match &result {
        Ok(status) if status.success() => return status.code(),
        Ok(status) if status.code() == Some(255) => "ssh could not connect".to_owned(),
        Ok(status) if status.code() == Some(NO_SANDBOX_EXIT_CODE) => target.no_sandbox_message(),
        Ok(status) => format!("the command failed with {status}"),
        Err(error) => format!("cannot run ssh: {error}"),
    };
    let problem = format!("{}: instance {}: {problem}", target.host, target.instance);
    // The receiver is gone if the client is exiting.
    lines.send(Err(problem)).ok();
    result.ok()?.code()
}

/// Runs a command for one task and streams its output line by line.
fn stream_output(
    target: &SshTarget,
    args: &TaskRun,
    command: &str,
    lines: &SyncSender<Result<Line, String>>,
) -> std::io::Result<ExitStatus> {
    let (output, input) = std::io::pipe()?;
    let mut child = Command::new("ssh")
        .args(["-n", "-q"])
        .args(words(args.ssh_options.as_ref()))
        .args(ssh_options::for_ssh())
        .arg(target.destination(args.ssh_user.as_ref()))
        .arg(target.command(command))
        .stdin(Stdio::null())
        .stdout(input.try_clone()?)
        .stderr(input)
        .spawn()?;
    let mut output = BufReader::new(output);
    let mut line = Vec::new();
    while output.read_until(b'\n', &mut line)? > 0 {
        let text = String::from_utf8_lossy(&line);
        let output_line = Line {
            host: target.host.clone(),
            instance: target.instance,
            text: text.trim_end_matches('\n').to_owned(),
        };
        if lines.send(Ok(output_line)).is_err() {
            break;
        }
        line.clear();
    }
    child.wait()
}

/// Opens a shell or runs a command in a task's directory.
pub(crate) fn ssh(session: &mut Session<'_, '_>, args: &TaskSsh) -> Outcome {
    let InstanceSpec { key, instances } = &args.spec.resolve(session)?;
    if instances.is_none() && args.command.is_some() {
        return Err(CommandError::parameter(
            "INSTANCE must be specified when --command option is given",
        ));
    }
    let places = targets(session, key, instances.as_ref(), args.executor_sandbox)?;
    let target = &places[0];
    let mut command = Command::new("ssh");
    command.arg("-t").args(words(args.ssh_options.as_ref()));
    if target.has_private_network && !args.tunnels.is_empty() {
        return Err(CommandError::parameter(
            "A tunnel cannot reach a private network. Forward the job's exposed port with 'ssh -L' instead.",
        ));
    }
    for tunnel in &args.tunnels {
        let port = target.ports.get(&tunnel.name).ok_or_else(|| {
            CommandError::parameter(format!(
                "Task {} has no port named {}",
                target.id, tunnel.name
            ))
        })?;
        command.args(["-L", &format!("{}:{}:{port}", tunnel.port, target.host)]);
    }
    let shell = args.command.as_deref().unwrap_or("bash");
    command
        .args(ssh_options::for_ssh())
        .arg(target.destination(args.ssh_user.as_ref()))
        .arg(target.command(shell));
    let mut child = command.spawn().map_err(|error| missing("ssh", &error))?;
    if let Some(path) = &args.pid_file
        && let Err(error) = std::fs::write(path, child.id().to_string())
    {
        let text = format!("cannot write {}: {error}", path.display());
        session.ctx.warn(&text);
    }
    let exit = wait(&mut child, "ssh")?;
    if i32::from(exit.code()) == NO_SANDBOX_EXIT_CODE {
        return Err(CommandError::failure(target.no_sandbox_message()));
    }
    Ok(exit)
}

fn wait(child: &mut Child, program: &str) -> Outcome {
    let status = child.wait().map_err(|error| missing(program, &error))?;
    Ok(exit_of(status))
}

/// Converts an exit status using the shell convention for signals.
fn exit_of(status: ExitStatus) -> Exit {
    let signal = status.signal().map(|signal| 128 + signal);
    let code = status.code().or(signal).unwrap_or(1);
    Exit::Child(u8::try_from(code).unwrap_or(1))
}

/// Copies files to or from tasks.
pub(crate) fn scp(session: &mut Session<'_, '_>, args: &TaskScp) -> Outcome {
    if args.files.len() < 2 {
        return Err(CommandError::usage(
            "aurora task scp: specify one or more files and a destination (see aurora task scp --help)",
        ));
    }
    // `NAME:PATH` is a local path if such a file exists, or if another operand names a task by its full key.
    let is_remote = |it: &String| matches!(Operand::read(it), Ok(Operand::Remote(..)));
    let has_key = args.files.iter().any(is_remote);
    let operands = args.files.iter().map(|text| {
        let operand = match InstanceName::with_path(text) {
            Some((name, path)) if !has_key && std::fs::symlink_metadata(text).is_err() => {
                Operand::Remote(name, path)
            }
            _ => Operand::read(text)?,
        };
        operand.into_argument(session, args)
    });
    let operands: Vec<String> = operands.collect::<Result<_, _>>()?;
    let mut child = Command::new("scp")
        .args(words(args.scp_options.as_ref()))
        .args(ssh_options::for_scp())
        .args(operands)
        .spawn()
        .map_err(|error| missing("scp", &error))?;
    wait(&mut child, "scp")
}

/// Extracts scp's connection options and translates them for ssh.
fn connection_options<'o>(options: impl Iterator<Item = &'o str>) -> Vec<String> {
    let mut kept = Vec::new();
    let mut options = options.peekable();
    while let Some(word) = options.next() {
        let letters = word.strip_prefix('-').unwrap_or_default();
        for (at, letter) in letters.char_indices() {
            match letter {
                '4' | '6' | 'A' | 'C' | 'q' => kept.push(format!("-{letter}")),
                'c' | 'D' | 'F' | 'i' | 'J' | 'l' | 'o' | 'P' | 'S' | 'X' => {
                    let rest = &letters[at + 1..];
                    let value = if rest.is_empty() {
                        options.next().unwrap_or_default()
                    } else {
                        rest
                    };
                    match letter {
                        'P' => kept.extend(["-p".to_owned(), value.to_owned()]),
                        // These apply only to scp.
                        'D' | 'l' | 'S' | 'X' => {}
                        _ => kept.extend([format!("-{letter}"), value.to_owned()]),
                    }
                    break;
                }
                _ => {}
            }
        }
    }
    kept
}

/// Resolves a task's directory in the remote shell. scp expands globs only for existing files, not for new ones.
fn directory(target: &SshTarget, options: &[String]) -> Outcome<String> {
    let output = Command::new("ssh")
        .args(["-n", "-T"])
        .args(options)
        .args(ssh_options::for_ssh())
        .arg(target.destination(None))
        .arg(target.command("pwd"))
        .stdin(Stdio::null())
        .stderr(Stdio::inherit())
        .output()
        .map_err(|error| missing("ssh", &error))?;
    let stdout = String::from_utf8_lossy(&output.stdout);
    if output.status.success() {
        // A `LocalCommand` or the shell's startup files may print before `pwd`.
        return Ok(stdout.lines().next_back().unwrap_or_default().to_owned());
    }
    if output.status.code() == Some(NO_SANDBOX_EXIT_CODE) {
        // COMPAT: exit with 1, the status of a failed `cd`.
        return Err(CommandError::new(
            Exit::Child(1),
            target.no_sandbox_message(),
        ));
    }
    let message = format!(
        "cannot find the sandbox of {} on {}",
        target.id, target.host
    );
    Err(CommandError::new(exit_of(output.status), message))
}

/// A local or remote path.
#[derive(Debug, PartialEq)]
enum Operand {
    Local(String),
    Remote(InstanceName, String),
}

impl Operand {
    fn read(text: &str) -> Outcome<Self> {
        match text.split_once(':') {
            Some((key, path)) if key.split('/').count() == 5 && !key.starts_with(['/', '.']) => {
                Ok(Self::Remote(key.parse()?, path.to_owned()))
            }
            // scp would treat the text before the colon as a host name.
            Some((before, _)) if !before.contains('/') => Ok(Self::Local(format!("./{text}"))),
            _ => Ok(Self::Local(text.to_owned())),
        }
    }

    /// Formats the operand for scp.
    fn into_argument(self, session: &mut Session<'_, '_>, args: &TaskScp) -> Outcome<String> {
        let (there, path) = match self {
            Self::Local(path) => return Ok(path),
            Self::Remote(there, path) => (there, path),
        };
        if path == "~" || path.starts_with("~/") {
            let message = "~ is not supported: paths in a task are relative to its sandbox";
            return Err(CommandError::parameter(message));
        }
        let only = there.instance.map(|it| BTreeSet::from([it]));
        let key = there.job.resolve(session)?;
        let places = targets(session, &key, only.as_ref(), args.executor_sandbox)?;
        if places.iter().any(|it| it.instance != places[0].instance) {
            let message = format!(
                "{key} has several instances; specify one, such as {key}/{}",
                places[0].instance
            );
            return Err(CommandError::parameter(message));
        }
        let target = &places[0];
        let path = if path.starts_with('/') {
            path
        } else {
            let options = connection_options(words(args.scp_options.as_ref()));
            format!("{}/{path}", directory(target, &options)?)
        };
        Ok(format!(
            "{}:{}",
            target.destination(None),
            target.substitute(&path)
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target() -> SshTarget {
        SshTarget {
            has_private_network: false,
            id: "t1".to_owned(),
            role: "www".to_owned(),
            host: "host1".to_owned(),
            instance: 3,
            ports: [("http".to_owned(), 31000)].into(),
            enter: "cd /x".to_owned(),
        }
    }

    #[test]
    fn task_references_are_substituted_in_commands() {
        let text = "curl :{{thermos.ports[http]}}/{{mesos.instance}}/{{thermos.task_id}}";
        assert_eq!(target().command(text), "cd /x;curl :31000/3/t1");
        for own in ["docker ps --format '{{.Names}}'", "{{", "a {{b", "}}{{x}}"] {
            assert_eq!(target().substitute(own), own);
        }
        assert_eq!(
            target().substitute("{{&mesos.instance}}"),
            "{{mesos.instance}}"
        );
    }

    #[test]
    fn scp_connection_options_are_translated_for_ssh() {
        let options = "-rpP 22 -F config -oUser=x -l 9 -q -P23 -O";
        let expected = ["-p", "22", "-F", "config", "-o", "User=x", "-q", "-p", "23"];
        assert_eq!(connection_options(options.split(' ')), expected);
        assert!(connection_options("-P".split(' ')).len() == 2);
    }

    #[test]
    fn operands_parse_as_local_or_remote() {
        let here = |text: &str| Operand::Local(text.to_owned());
        assert_eq!(Operand::read("a.txt").unwrap(), here("a.txt"));
        assert_eq!(Operand::read("a:b").unwrap(), here("./a:b"));
        assert_eq!(Operand::read("/a/b/c/d:e").unwrap(), here("/a/b/c/d:e"));
        let there = "west/www/prod/hello/3".parse().unwrap();
        let expected = Operand::Remote(there, "logs/a:b".to_owned());
        assert_eq!(
            Operand::read("west/www/prod/hello/3:logs/a:b").unwrap(),
            expected
        );
        assert!(Operand::read("west/www/prod/hello/x:a").is_err());
    }
}
