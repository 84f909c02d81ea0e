//! The executor's event loop: feeds events to the supervisor and applies its effects.

use super::announcer::Announcer;
use super::capture::Capture;
use super::checkpoint::{self, ProcessEvent, ProcessRecord, Record, TaskRecord, Writer};
use super::confined::exists_for;
use super::control::Command;
use super::definition::{Definition, HealthProbe};
use super::environment::Environment;
use super::http::{Call, Method};
use super::isolation::PortBinder;
use super::journal;
use super::layout::SandboxLayout;
use super::listener::Listener;
use super::logs::Logs;
use super::memory::MemoryCgroup;
use super::mesos::{AgentLink, AgentOrder, DiskLimit};
use super::network::{HELPER_EXITED, TaskNetwork, wait_for_agent};
use super::oom::{OomKill, OomWatch};
use super::os::{Children, Output, Program, Spawn, peek, proc, reap, signal_group};
use super::os::{
    has_connections, interest, release_unused_memory, renew_pid_namespace, wait_ready,
};
use super::paths::LOGS;
use super::probe::Probe;
use super::process_setup::ProcessSetup;
use super::readiness::{ReadinessRecord, ReadinessWriter};
use super::readiness_probe::ReadinessProbe;
use super::recent_runs::RecentRuns;
use super::states;
use super::task_files::data_links;
use super::terminate::{Terminator, is_draining_output};
use super::wrong_port::TaskSockets;
use crate::supervise::{CheckId, Effect, Endpoint, Exit, KillReason, Run, Supervisor};
use crate::timeouts;
use aurora_base::clock::{self, Instant};
use aurora_model::TaskState;
use aurora_model::mask::Mask;
use aurora_protocol::order::Order;
use nix::poll::{PollFd, PollFlags};
use nix::sys::signal::Signal;
use nix::sys::signalfd::SignalFd;
use std::collections::BTreeMap;
use std::os::fd::AsFd;
use std::path::PathBuf;

/// Maximum number of readiness changes logged, so that a flapping task cannot fill the disk.
const READINESS_LOG_LINES_MAX: u64 = 100;

/// Everything a runner needs to start a task.
pub(super) struct RunnerSetup {
    pub(super) order: Order,
    pub(super) definition: Definition,
    pub(super) sandbox: PathBuf,
    pub(super) shell: PathBuf,
    pub(super) setup: ProcessSetup,
    pub(super) environment: Environment,
    pub(super) mask: Mask,
    pub(super) writer: Writer,
    pub(super) listener: Listener,
    pub(super) signals: SignalFd,
    /// The task's cgroup, if it has a memory limit.
    pub(super) memory: Option<MemoryCgroup>,
    pub(super) supervisor: Supervisor,
    /// The task's ZooKeeper registration, if any.
    pub(super) announcer: Option<Announcer>,
    /// The connection to the Mesos agent, if one started this executor.
    pub(super) link: Option<AgentLink>,
}

/// Runs one task.
pub(super) struct Runner {
    start: RunnerSetup,
    /// The announcer of a task that starts beside the one that it replaces, until the task is ready.
    held_announcer: Option<Announcer>,
    sequence: u64,
    /// Running processes by PID.
    runs: BTreeMap<i32, Run>,
    pids: BTreeMap<Run, i32>,
    logs: Logs,
    /// Only on Mesos: the native agent measures disk usage itself.
    disk_limit: Option<DiskLimit>,
    call: Option<Call>,
    /// Checks in progress.
    probes: BTreeMap<CheckId, Probe>,
    /// The HTTP ports that have never been ready, between their probes.
    readiness_probes: BTreeMap<CheckId, Box<ReadinessProbe>>,
    sockets: TaskSockets,
    /// Set if the task can become unready and runs under the native agent.
    readiness: Option<ReadinessWriter>,
    /// As last recorded there.
    is_failure_tolerated: bool,
    /// Set if the task has a daemon process.
    recent_runs: Option<RecentRuns>,
    terminator: Terminator,
    oom: OomWatch,
    write_retry_at: Option<Instant>,
    /// When to release the memory that starting a process has used.
    release_at: Option<Instant>,
    is_terminated: bool,
}

impl Runner {
    /// Writes the header and the first state to disk.
    ///
    /// # Errors
    ///
    /// The write failed; no process may be started.
    pub(super) fn begin(mut start: RunnerSetup) -> std::io::Result<Self> {
        let directory = start.sandbox.join(LOGS);
        let definition = &start.definition;
        let has_readiness = definition.task.is_announced || !definition.probes.is_empty();
        let readiness = (has_readiness && start.link.is_none()).then(ReadinessWriter::create);
        let has_daemon = definition.task.processes.iter().any(|it| it.daemon);
        let mut new = Self {
            readiness: readiness.transpose()?,
            is_failure_tolerated: false,
            // If the file cannot be created, all runs go to the checkpoint.
            recent_runs: has_daemon.then(RecentRuns::create).and_then(Result::ok),
            logs: Logs::new(&directory, &start.order, definition)?,
            disk_limit: None,
            readiness_probes: ReadinessProbe::all(definition, &start.order),
            sockets: TaskSockets::default(),
            held_announcer: start.announcer.take_if(|_| start.order.is_secondary),
            oom: OomWatch::new(start.memory.take()),
            sequence: start.order.reserved_sequence,
            start,
            runs: BTreeMap::new(),
            pids: BTreeMap::new(),
            call: None,
            probes: BTreeMap::new(),
            terminator: Terminator::default(),
            write_retry_at: None,
            release_at: None,
            is_terminated: false,
        };
        if new.start.link.is_some() {
            new.logs.echo_console();
            new.disk_limit = Some(DiskLimit::new(clock::now(), new.start.order.disk_mb));
        }
        let first = new.start.supervisor.poll_effect();
        if let Some(Effect::Report { state, message }) = first {
            new.record_task(state, message);
        }
        new.start.writer.flush()?;
        Ok(new)
    }

    /// Runs until the task has terminated and its terminal state is on disk.
    pub(super) fn run(&mut self) {
        let order = &self.start.order;
        if order.container.is_docker()
            && order.runtime.has_private_network()
            && let Err(reason) = wait_for_agent()
        {
            self.start.supervisor.mark_lost(clock::now(), reason);
        }
        loop {
            self.apply_effects();
            // A host without an agent has no leader.
            if !self.start.listener.has_connection() {
                self.start.supervisor.allow_restart();
            }
            self.write(clock::now());
            let is_reported = self.start.link.as_ref().is_none_or(AgentLink::is_done);
            let is_stored = !self.start.writer.has_pending();
            if self.is_terminated && is_stored && is_reported && self.has_left() {
                return;
            }
            if self.release_at.take_if(|at| *at <= clock::now()).is_some() {
                release_unused_memory();
            }
            self.wait();
            self.logs.pump();
            self.handle_signals();
            self.reap();
            for command in self.start.listener.poll() {
                match command {
                    Command::End => self.start.supervisor.end_if_down(),
                    Command::Fail(reason) => self.start.supervisor.fail(clock::now(), reason),
                    Command::Kill => {
                        let now = clock::now();
                        self.start.supervisor.kill(now, KillReason::Instructed);
                    }
                    Command::Ping => self.start.listener.nudge(),
                    Command::Restart => self.start.supervisor.allow_restart(),
                }
            }
            if let Some(binder) = &mut self.start.setup.binder {
                binder.poll();
            }
            let network = &mut self.start.setup.network;
            if network.take_if(|it| it.has_helper_exited()).is_some() {
                let reason = HELPER_EXITED.to_owned();
                // Only a new task gets a new network.
                self.start.supervisor.forbid_restart();
                self.start.supervisor.fail(clock::now(), reason);
            }
            self.poll_link();
            self.poll_calls();
            self.announce();
            let now = clock::now();
            if self
                .start
                .supervisor
                .deadline()
                .is_some_and(|due| due <= now)
            {
                self.start.supervisor.handle_timeout(now);
            }
        }
    }

    /// Drives the task's ZooKeeper registration.
    fn announce(&mut self) {
        let now = clock::now();
        let Some(announcer) = &mut self.start.announcer else {
            return;
        };
        if let Some(reason) = announcer.poll(now) {
            self.start.supervisor.fail(now, reason);
        } else if let Some(command) = announcer.pending_lookup() {
            let spawned = self.spawn(&command, Output::Pipe).start();
            if let Some(announcer) = &mut self.start.announcer {
                announcer.lookup_started(now, spawned);
            }
        }
    }

    /// Deregisters the terminated task, and returns whether that is complete.
    fn has_left(&mut self) -> bool {
        let now = clock::now();
        self.start.announcer.as_mut().is_none_or(|announcer| {
            announcer.leave(now);
            // Send any pending request.
            announcer.poll(now);
            announcer.has_left(now)
        })
    }

    fn poll_link(&mut self) {
        let now = clock::now();
        let orders = self.start.link.as_mut().map(|link| link.poll(now));
        for order in orders.into_iter().flatten() {
            let reason = match order {
                AgentOrder::Kill => KillReason::Instructed,
                AgentOrder::ShutDown => KillReason::ShutDown,
                AgentOrder::Launch(_) | AgentOrder::Subscribed { .. } => continue,
            };
            self.start.supervisor.kill(now, reason);
        }
        if let Some(exceeded) = self.disk_limit.as_mut().and_then(|limit| limit.poll(now)) {
            self.start.supervisor.fail(now, exceeded.to_string());
        }
    }

    fn write(&mut self, now: Instant) {
        if !self.start.writer.has_pending() || self.write_retry_at.is_some_and(|due| due > now) {
            return;
        }
        match self.start.writer.flush() {
            Ok(()) => {
                self.write_retry_at = None;
                self.start.listener.nudge();
            }
            Err(error) => {
                if self.write_retry_at.is_none() {
                    journal::note(format_args!("cannot write the checkpoint: {error}"));
                }
                self.write_retry_at = Some(now + timeouts::CHECKPOINT_RETRY_DELAY);
            }
        }
    }

    fn wait(&mut self) {
        let announcer = self.start.announcer.as_ref();
        let deadlines = [
            announcer.map(|it| it.deadline(clock::now())),
            self.start.supervisor.deadline(),
            self.call.as_ref().map(Call::deadline),
            self.probes.values().map(Probe::deadline).min(),
            self.write_retry_at,
            self.release_at,
            self.logs.deadline(),
            self.disk_limit.as_ref().map(DiskLimit::deadline),
            self.start.link.as_ref().and_then(AgentLink::deadline),
        ];
        let mut fds = vec![PollFd::new(self.start.signals.as_fd(), PollFlags::POLLIN)];
        let control = self.start.listener.fds();
        let binder = self.start.setup.binder.iter().flat_map(PortBinder::fds);
        let read = control.chain(self.logs.fd()).chain(binder);
        fds.extend(read.map(|fd| PollFd::new(fd, PollFlags::POLLIN)));
        fds.extend(self.start.setup.network.iter().map(TaskNetwork::poll_fd));
        let link = self.start.link.iter().flat_map(AgentLink::fds);
        let call = self.call.iter().map(|call| (call.fd(), call.wants_write()));
        let probes = self.probes.values().filter_map(Probe::fd);
        fds.extend(link.chain(call).chain(probes).map(interest));
        let announced = self.start.announcer.as_mut().map(Announcer::fds);
        for (fd, wants_write) in announced.into_iter().flatten() {
            let mut flags = PollFlags::POLLIN;
            flags.set(PollFlags::POLLOUT, wants_write);
            fds.push(PollFd::new(fd, flags));
        }
        wait_ready(&mut fds, deadlines.into_iter().flatten().min());
    }

    fn handle_signals(&mut self) {
        while let Ok(Some(info)) = self.start.signals.read_signal() {
            let is_stop = [Signal::SIGTERM, Signal::SIGINT]
                .iter()
                .any(|signal| i32::try_from(info.ssi_signo) == Ok(*signal as i32));
            if is_stop {
                let now = clock::now();
                self.start.supervisor.kill(now, KillReason::ShutDown);
            }
        }
    }

    /// Handles and reaps all exited children. A child remains a zombie until its exit is handled, so that its PID
    /// cannot be reused in the meantime.
    fn reap(&mut self) {
        loop {
            let now = clock::now();
            match peek() {
                Ok(Children::Exited(exited)) => {
                    let exit = if exited.is_signalled {
                        Exit::Signal(exited.code)
                    } else {
                        Exit::Code(exited.code)
                    };
                    self.check_memory(now, exited.pid, exit);
                    self.handle_child_exit(now, exited.pid, exit);
                    reap(exited.pid);
                }
                Ok(Children::None) => {
                    self.start.supervisor.handle_childless(now);
                    return self.apply_effects();
                }
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
                Ok(Children::Running) => return,
                Err(error) => panic!("waitid failed: {error}"),
            }
        }
    }

    /// Checks whether a process was OOM-killed. This runs first, because an OOM kill is the root cause of any other
    /// failure.
    fn check_memory(&mut self, now: Instant, pid: i32, exit: Exit) {
        let is_run = self.runs.contains_key(&pid);
        match self.oom.check(&self.start.order, exit, is_run) {
            Some(OomKill::Failure(message)) => self.start.supervisor.fail(now, message),
            Some(OomKill::Loss(message)) => self.start.supervisor.mark_lost(now, message),
            None => {}
        }
    }

    fn handle_child_exit(&mut self, now: Instant, pid: i32, exit: Exit) {
        if let Some(run) = self.runs.get(&pid).copied() {
            let event = match exit {
                Exit::Code(0) => ProcessEvent::Success,
                Exit::Code(return_code) => ProcessEvent::Failed { return_code },
                Exit::Signal(signal) => ProcessEvent::Killed { signal },
            };
            let end = clock::now();
            while clock::now() < end + timeouts::OUTPUT_DRAIN
                && is_draining_output(pid, clock::now() < end + timeouts::OUTPUT_FILTER_START)
            {
                self.logs.pump();
                std::thread::sleep(timeouts::OUTPUT_DRAIN_INTERVAL);
            }
            self.logs.finish_run(run);
            self.record_process(run, event);
            self.start.supervisor.handle_exit(now, run, exit);
            self.apply_effects();
            self.runs.remove(&pid);
            self.pids.remove(&run);
        } else if let Some(announcer) = &mut self.start.announcer
            && announcer.handle_exit(now, pid)
        {
            self.announce();
        } else if let Some((check, mut probe)) = self.take_probe(|probe| probe.is_child(pid)) {
            let code = match exit {
                Exit::Code(code) => code,
                Exit::Signal(signal) => -signal,
            };
            let outcome = probe.handle_exit(code, &self.start.mask);
            probe.cancel();
            self.handle_checked(now, check, outcome);
        }
    }

    fn take_probe(&mut self, is_wanted: impl Fn(&Probe) -> bool) -> Option<(CheckId, Probe)> {
        let mut all = self.probes.iter();
        let check = *all.find(|(_, probe)| is_wanted(probe))?.0;
        self.probes.remove_entry(&check)
    }

    fn poll_calls(&mut self) {
        let now = clock::now();
        if let Some(mut call) = self.call.take() {
            let hostname = &self.start.order.hostname;
            match call.poll(now) {
                None => self.call = Some(call),
                Some(Err(_)) => self.start.supervisor.handle_posted(now, false),
                Some(Ok(response)) => match call.follow(&response, hostname) {
                    Some(Ok(next)) => self.call = Some(next),
                    Some(Err(_)) | None => {
                        // A task that rejects or does not implement the request is not shutting down.
                        let is_rejected = matches!(response.status, 400..=499 | 501);
                        self.start.supervisor.handle_posted(now, !is_rejected);
                    }
                },
            }
        }
        let mask = &self.start.mask;
        let over = |(check, probe): (&CheckId, &mut Probe)| Some((*check, probe.poll(now, mask)?));
        let over: Vec<_> = self.probes.iter_mut().filter_map(over).collect();
        for (check, outcome) in over {
            let status = self.probes.get(&check).and_then(Probe::status);
            let outcome = self
                .start
                .supervisor
                .record_probe_status(now, check, status, outcome);
            // ORDER: the address family is recorded before the task is reported as ready.
            match (self.probes.remove(&check), &outcome) {
                (Some(Probe::Port { call, port, .. }), None) => {
                    self.record_family(port.number, call.uses_ipv6())
                }
                (Some(Probe::InitialReadiness { state, .. }), None) => {
                    self.accept_readiness_probe(check, *state)
                }
                (Some(Probe::InitialReadiness { mut state, .. }), Some(_)) => {
                    if let Some(message) = state.rejection.take() {
                        self.start.supervisor.fail(now, message);
                    }
                    self.readiness_probes.insert(check, state);
                }
                (Some(probe), _) => probe.cancel(),
                (None, _) => {}
            }
            self.handle_checked(now, check, outcome);
        }
    }

    fn handle_checked(&mut self, now: Instant, check: CheckId, mut failure: Option<String>) {
        // Record failure texts only during startup. Afterwards, a response that varies would cause endless reports.
        if let Some(failure) = &mut failure
            && !self.start.supervisor.has_started()
        {
            let (definition, exposed) = (&self.start.definition, &self.start.order.runtime.expose);
            if let Some(cause) = self.sockets.explain(now, check, definition, exposed) {
                *failure = cause;
            }
            // Every server refuses connections at first, so the message must not read like an error. A timeout still
            // quotes the failure.
            if failure.ends_with(crate::http::UNREACHABLE) {
                self.record_probe("the program is not listening on its port yet");
            } else {
                self.record_probe(failure);
            }
        }
        self.start.supervisor.handle_checked(now, check, failure);
    }

    fn accept_readiness_probe(&mut self, check: CheckId, state: ReadinessProbe) {
        self.record_family(state.number, state.uses_ipv6);
        if let (Some(file), Some(probe_result)) = (&self.readiness, state.probe_result())
            && let Err(error) = file.write_probe_result(probe_result)
        {
            journal::note(format_args!(
                "cannot record the result of the probe: {error}"
            ));
        }
        let definition = self.start.definition.probes.get_mut(check.0);
        if let Some(HealthProbe::Port(port)) = definition.map(|it| &mut it.probe) {
            port.domain = state.accepted_domain;
        }
    }

    fn record_family(&mut self, port: u16, is_ipv6: bool) {
        // A failed write is ignored, because the next probe writes the address family again.
        if let Some(Ok(true)) = self
            .readiness
            .as_mut()
            .map(|it| it.write_family(port, is_ipv6))
        {
            self.start.listener.nudge();
        }
    }

    fn record_probe(&mut self, result: &str) {
        // The result is only for display, so a failed write is ignored.
        if let Some(Ok(true)) = self.readiness.as_mut().map(|it| it.write_probe(result)) {
            self.start.listener.nudge();
        }
    }

    fn apply_effects(&mut self) {
        while let Some(effect) = self.start.supervisor.poll_effect() {
            if self.held_announcer.is_some() && self.start.supervisor.has_started() {
                self.start.announcer = self.held_announcer.take();
            }
            // Withdraw a terminating task from service discovery.
            if effect.ends_task()
                && let Some(announcer) = &mut self.start.announcer
            {
                announcer.leave(clock::now());
            }
            match effect {
                Effect::Check(check) => self.begin_check(check),
                Effect::CheckConnections(ports) => {
                    let is_open = has_connections(&ports);
                    self.start
                        .supervisor
                        .handle_connections(clock::now(), is_open);
                }
                Effect::Down { message, crashed } => self.record_down(&message, crashed),
                Effect::End => self.is_terminated = true,
                Effect::KillAll => self.terminator.kill_all(),
                Effect::Leave => self.record_readiness(true),
                Effect::Post(endpoint) => self.post(endpoint),
                Effect::Readiness(failure) => {
                    self.record_probe(failure.as_deref().unwrap_or_default());
                    self.record_readiness(failure.is_some());
                    if self.sequence - self.start.order.reserved_sequence <= READINESS_LOG_LINES_MAX
                    {
                        let note = failure.as_deref().unwrap_or("the task is ready again");
                        journal::note(format_args!("{note}"));
                    }
                }
                Effect::Report { state, message } => self.record_task(state, message),
                Effect::Restart => self.restart(),
                Effect::Start(run) => self.start_run(run),
                Effect::StopChecks => {
                    for probe in std::mem::take(&mut self.probes).into_values() {
                        probe.cancel();
                    }
                }
                Effect::Sweep(run) => {
                    if let Some(pid) = self.pids.get(&run) {
                        signal_group(*pid, Signal::SIGKILL);
                    }
                }
                Effect::Terminate => self.terminate(),
                Effect::TerminateAll => self.terminator.signal_all(),
            }
        }
        // A port can fail or recover while the task stays unready.
        if self.is_failure_tolerated != self.start.supervisor.is_failure_tolerated() {
            self.record_readiness(true);
        }
    }

    /// Forgets the runs that have ended, so that the task starts as it did at first.
    fn restart(&mut self) {
        journal::note(format_args!(
            "restarting the task, because no leader has learned of its end"
        ));
        self.terminator = Terminator::default();
        self.oom.forget_kills();
        // The version has been accepted, and has no predecessor to be compared with.
        let RunnerSetup {
            order, definition, ..
        } = &mut self.start;
        (order.is_secondary, order.is_on_trial) = (false, false);
        self.readiness_probes = ReadinessProbe::all(definition, order);
        self.start.announcer.iter_mut().for_each(Announcer::rejoin);
        if self.start.setup.is_nested
            && let Err(error) = renew_pid_namespace()
        {
            self.start.supervisor.forbid_restart();
            let reason = format!("Cannot restart the container: {error}");
            self.start.supervisor.fail(clock::now(), reason);
        }
    }

    fn terminate(&mut self) {
        let definition = &self.start.definition;
        let image = self.start.setup.image.as_ref();
        let of_image = image.and_then(|it| it.stop_signal);
        let signal = |run: &Run| definition.stop_signals[run.process].or(of_image);
        let runs = self.runs.iter();
        let custom = runs.filter_map(|(pid, run)| Some((*pid, signal(run)?)));
        self.terminator.signal_children(&custom.collect());
    }

    fn record_task(&mut self, mut state: TaskState, mut message: Option<String>) {
        if state == TaskState::Finished
            && let Err(reason) =
                data_links::check_links_intact(&self.start.order, &self.start.sandbox)
        {
            state = TaskState::Failed;
            message = Some(reason);
        }
        self.record_probe("");
        if state.is_terminal() {
            self.logs.finish();
        }
        let exit = self.start.supervisor.exit().filter(|_| state.is_terminal());
        let failed_process = self.start.supervisor.failed_process(state);
        if let Some(link) = &mut self.start.link {
            link.report(state, message.as_deref(), exit, failed_process.as_deref());
        }
        self.sequence += 1;
        let record = TaskRecord {
            sequence: self.sequence,
            state: states::to_record(state),
            message: message.as_deref().map(checkpoint::truncate_message),
            at_ms: clock::wall().as_ms(),
            exit,
            failed_process,
            is_down: false,
        };
        self.start.writer.push(&Record::Task(record));
    }

    fn record_down(&mut self, message: &str, crashed: Option<String>) {
        self.sequence += 1;
        let record = TaskRecord {
            sequence: self.sequence,
            state: states::to_record(TaskState::Running),
            message: Some(checkpoint::truncate_message(&format!(
                "No process is left. {message}"
            ))),
            at_ms: clock::wall().as_ms(),
            exit: self.start.supervisor.exit(),
            failed_process: crashed,
            is_down: true,
        };
        self.start.writer.push(&Record::Task(record));
    }

    fn record_readiness(&mut self, is_unready: bool) {
        self.sequence += 1;
        self.is_failure_tolerated = is_unready && self.start.supervisor.is_failure_tolerated();
        let record = ReadinessRecord {
            sequence: self.sequence,
            is_unready,
            is_failure_tolerated: self.is_failure_tolerated,
        };
        match self.readiness.as_ref().map(|file| file.write(record)) {
            Some(Ok(())) => self.start.listener.nudge(),
            Some(Err(error)) => journal::note(format_args!("cannot record readiness: {error}")),
            None => {}
        }
    }

    fn record_process(&mut self, run: Run, event: ProcessEvent) {
        let name = &self.start.definition.task.processes[run.process].name;
        let record = ProcessRecord {
            process: name.clone(),
            run: run.number,
            event,
            at_ms: clock::wall().as_ms(),
        };
        let recent = self.recent_runs.as_mut();
        if recent.is_none_or(|it| it.push(run.process, &record)) {
            self.start.writer.push(&Record::Process(record));
        } else {
            self.start.listener.nudge();
        }
    }

    fn start_run(&mut self, run: Run) {
        let process = &self.start.definition.task.processes[run.process];
        let cmdline = process.cmdline.clone();
        let output = self.logs.open(run);
        let image = self.start.setup.image.as_ref();
        let started = output.and_then(|output| {
            let mut spawn = self.spawn(&cmdline, output);
            spawn.program = image.map_or(spawn.program, |it| Program::Argv(&it.words));
            spawn.start()
        });
        let now = clock::now();
        match started {
            Ok(spawned) => {
                self.release_at = Some(now + timeouts::MEMORY_RELEASE_DELAY);
                self.runs.insert(spawned.pid, run);
                self.pids.insert(run, spawned.pid);
                let start_ticks = proc::stat(spawned.pid).map_or(0, |stat| stat.start_ticks);
                let pid = spawned.pid;
                self.record_process(run, ProcessEvent::Running { pid, start_ticks });
                self.start.supervisor.handle_started(now, run);
            }
            Err(error) => {
                let process = &self.start.definition.task.processes[run.process];
                journal::note(format_args!("cannot start '{}': {error}", process.name));
                let user = &self.start.order.identity.user;
                let directory = self.start.setup.directory(&self.start.sandbox);
                let directory = directory.display();
                let program = image.and_then(|it| it.words.first());
                let program = program.map(|it| format!("{it}: ")).unwrap_or_default();
                let reason = format!("{program}{error}, as user '{user}' in {directory}");
                let event = ProcessEvent::NotStarted {
                    reason: reason.clone(),
                };
                self.record_process(run, event);
                let supervisor = &mut self.start.supervisor;
                supervisor.handle_start_failed(now, run, reason);
            }
        }
    }

    fn spawn<'a>(&'a self, cmdline: &'a str, output: Output) -> Spawn<'a> {
        let start = &self.start;
        let user = &start.order.identity;
        Spawn {
            program: Program::Shell(&start.shell, cmdline),
            directory: start.setup.directory(&start.sandbox),
            environment: start.environment.complete(&start.sandbox, user),
            identity: &start.order.identity,
            restrictions: start.setup.restrictions.clone(),
            binder: start.setup.binder.as_ref().map(|it| it.peer.clone()),
            is_nested: start.setup.is_nested,
            oom_score: crate::memory::oom_score(&start.order),
            has_no_new_privileges: start.order.runtime.has_no_new_privileges,
            output,
        }
    }

    fn begin_check(&mut self, check: CheckId) {
        let now = clock::now();
        if let Some(mut state) = self.readiness_probes.remove(&check) {
            return match state.begin(now) {
                Ok(call) => drop(
                    self.probes
                        .insert(check, Probe::InitialReadiness { call, state }),
                ),
                Err(reason) => {
                    self.readiness_probes.insert(check, state);
                    self.handle_checked(now, check, Some(reason));
                }
            };
        }
        let supervisor = &mut self.start.supervisor;
        let Some(definition) = self.start.definition.probes.get(check.0) else {
            return supervisor.handle_checked(now, check, None);
        };
        let layout = SandboxLayout::of(&self.start.order);
        let snooze = layout
            .workdir(layout.path_seen_by_task(&self.start.sandbox))
            .join(crate::paths::SNOOZE);
        if definition.can_snooze && exists_for(&self.start.order.identity, &snooze) {
            return supervisor.handle_checked(now, check, None);
        }
        let deadline = now + definition.timeout;
        let is_proxied = |port| self.start.definition.proxied_ports.contains(&port);
        let started = match &definition.probe {
            HealthProbe::Shell(command) => {
                let spawned = self.spawn(command, Output::Pipe).start();
                let shell = spawned.and_then(Capture::new);
                let shell =
                    shell.map_err(|it| format!("cannot run {}: {it}", self.start.shell.display()));
                shell.map(|shell| Probe::Shell {
                    command: command.clone(),
                    shell,
                    deadline,
                })
            }
            HealthProbe::Http(probe) => {
                let hostname = &self.start.order.hostname;
                Probe::of_http(probe, hostname, is_proxied(probe.port), deadline)
            }
            HealthProbe::Port(port) => Probe::of_port(port, is_proxied(port.number), deadline),
        };
        match started {
            Ok(probe) => drop(self.probes.insert(check, probe)),
            Err(reason) => self.handle_checked(now, check, Some(reason)),
        }
    }

    fn post(&mut self, endpoint: Endpoint) {
        let now = clock::now();
        let call = self.start.definition.endpoints.as_ref().map(|endpoints| {
            let path = match endpoint {
                Endpoint::Abort => &endpoints.abort,
                Endpoint::Quit => &endpoints.quit,
            };
            let port = endpoints.port;
            let is_proxied = self.start.definition.proxied_ports.contains(&port);
            Call::begin(
                Method::Post,
                port,
                path,
                is_proxied,
                now + timeouts::SHUTDOWN_ENDPOINT,
            )
        });
        match call {
            Some(Ok(call)) => self.call = Some(call),
            Some(Err(_)) | None => self.start.supervisor.handle_posted(now, false),
        }
    }
}
