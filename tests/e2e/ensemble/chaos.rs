//! Repeatedly kills the scheduler, the agent or both while jobs are created and killed.
//!
//! Tasks record `start ID PID` and `end ID PID` in a file. At the end, this record and every change that the scheduler
//! acknowledged are verified.

use aurora_base::rng::Rng;
use aurora_harness::job::{
    Outcome, call, create, id_of, is_ok, is_transient, job_of, kill, status_of, tasks,
    tasks_with_retries,
};
use aurora_harness::world::{World, now, wait};
use aurora_thrift::api::{ScheduleStatus, ScheduledTask};
use aurora_thrift::service::Request;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The state of a job according to the scheduler's responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Known {
    /// Created, and not killed.
    Alive,
    /// The kill was acknowledged.
    Killed,
    /// Unknown, because a call without a request ID got no response.
    Open,
}

pub(crate) struct Job {
    name: String,
    /// The request that created the job, if it had a request ID.
    request: Option<Request>,
    instances: usize,
    service: bool,
    known: Known,
}

/// Returns a command that appends a line to the record. The line length divides the page size, because a write that
/// crosses a page boundary is truncated if the process is killed.
fn record_command(what: &str, record_file: &Path) -> String {
    let file = record_file.display();
    format!("printf '%-127s\\n' \"{what} {{{{thermos.task_id}}}} $$\" >> {file}")
}

pub(crate) fn service_line(record_file: &Path) -> String {
    format!("{}; exec sleep 86400", record_command("start", record_file))
}

pub(crate) fn batch_line(record_file: &Path) -> String {
    let (start, end) = (
        record_command("start", record_file),
        record_command("end", record_file),
    );
    format!("{start}; sleep 0.2; {end}")
}

/// PIDs by task ID.
pub(crate) type Lines = BTreeMap<String, Vec<u32>>;

pub(crate) fn read_record(record_file: &Path) -> (Lines, Lines) {
    let (mut starts, mut ends) = (Lines::new(), Lines::new());
    for line in fs::read_to_string(record_file).unwrap_or_default().lines() {
        let parts: Vec<&str> = line.trim_end().split(' ').collect();
        let [what, id, pid] = parts[..] else {
            panic!("a torn line: {line:?}")
        };
        let lines = if what == "start" {
            &mut starts
        } else {
            &mut ends
        };
        lines
            .entry(id.to_owned())
            .or_default()
            .push(pid.parse().unwrap());
    }
    (starts, ends)
}

/// Retries a call until its outcome is known. The request ID makes this safe.
pub(crate) fn call_with_retries(world: &World, request: &Request, id: &str) {
    wait("a response to a retried request", || {
        match call(world, request, Some(id)) {
            Outcome::Responded(response) if is_transient(&response) => false,
            Outcome::Responded(response) => {
                // "Already exists" would mean that the retry was treated as a new request.
                assert!(is_ok(&response), "{id}: {response:?}");
                true
            }
            Outcome::Unknown => false,
        }
    });
}

/// Stops the load generator on drop, so that a failed test does not block on its thread.
pub(crate) struct Stopping<'a>(pub &'a AtomicBool);

impl Drop for Stopping<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Creates and kills jobs until `stop` is set.
pub(crate) fn load(world: &World, record_file: &Path, round: usize, stop: &AtomicBool) -> Vec<Job> {
    let mut rng = Rng::from_seed(round as u64);
    let mut jobs: Vec<Job> = Vec::new();
    for number in 0.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let name = format!("j{round}_{number}");
        let service = rng.one_in(2);
        let line = if service {
            service_line(record_file)
        } else {
            batch_line(record_file)
        };
        let instances = 1 + rng.index(2);
        let request = create(&name, i32::try_from(instances).unwrap(), service, &line);
        let mut known = Known::Alive;
        let has_id = !rng.one_in(4);
        if !has_id {
            match call(world, &request, None) {
                Outcome::Responded(response) if is_ok(&response) => {}
                Outcome::Responded(response) if is_transient(&response) => continue,
                Outcome::Responded(response) => panic!("{name}: {response:?}"),
                Outcome::Unknown => known = Known::Open,
            }
        } else {
            call_with_retries(world, &request, &format!("create-{name}"));
        }
        jobs.push(Job {
            name,
            request: has_id.then_some(request),
            instances,
            service,
            known,
        });
        if rng.one_in(2) {
            let index = rng.index(jobs.len());
            let victim = &mut jobs[index];
            if victim.known == Known::Alive && victim.service {
                call_with_retries(world, &kill(&victim.name), &format!("kill-{}", victim.name));
                victim.known = Known::Killed;
            }
        }
        // A few dozen jobs per second are enough, and leave CPU time for the restarts.
        std::thread::sleep(Duration::from_millis(20));
    }
    jobs
}

/// Creates a job and kills the scheduler immediately after the acknowledgment.
///
/// This detects a response sent before its entry is written. It cannot detect one sent before the sync, because writes
/// survive a killed process; the log's tests simulate disk failures for that.
fn create_and_kill(world: &mut World, record_file: &Path, round: usize) -> Option<Job> {
    let name = format!("last{round}");
    let request = create(&name, 1, true, &service_line(record_file));
    let outcome = call(world, &request, Some(&format!("create-{name}")));
    world.kill_scheduler();
    let known = match outcome {
        Outcome::Responded(response) if is_ok(&response) => Known::Alive,
        Outcome::Responded(response) if is_transient(&response) => return None,
        Outcome::Responded(response) => panic!("{name}: {response:?}"),
        Outcome::Unknown => Known::Open,
    };
    Some(Job {
        name,
        request: (known == Known::Alive).then_some(request),
        instances: 1,
        service: true,
        known,
    })
}

fn rounds() -> usize {
    if std::env::var("AURORA_LONG").as_deref() == Ok("1") {
        100
    } else {
        20
    }
}

/// Returns the tasks of the job `steady`.
pub(crate) fn steady_tasks(world: &World) -> Option<Vec<ScheduledTask>> {
    let all = tasks(world)?;
    Some(all.into_iter().filter(|t| job_of(t) == "steady").collect())
}

#[test]
fn crashes_neither_lose_nor_duplicate_work() {
    let mut world = World::new("chaos");
    let record_file = world.path("judge");
    world.start_all();
    call_with_retries(
        &world,
        &create("steady", 5, true, &service_line(&record_file)),
        "steady",
    );
    call_with_retries(
        &world,
        &create("once", 1, false, &batch_line(&record_file)),
        "once",
    );
    wait("the first jobs", || {
        let running = |t: &&ScheduledTask| status_of(t) == ScheduleStatus::Running;
        steady_tasks(&world).is_some_and(|t| t.iter().filter(running).count() == 5)
            && read_record(&record_file).0.len() == 6
            && read_record(&record_file).1.len() == 1
    });
    let before = read_record(&record_file).0;

    let mut jobs = Vec::new();
    let mut last = Vec::new();
    let mut rng = Rng::from_seed(42);
    for round in 0..rounds() {
        let stop = AtomicBool::new(false);
        // The load generator needs its own view, because killing processes borrows the world mutably.
        let view = world.view();
        jobs.extend(std::thread::scope(|scope| {
            let (view, record_file, stop) = (&view, &record_file, &stop);
            let stopping = Stopping(stop);
            let loader = scope.spawn(move || load(view, record_file, round, stop));
            std::thread::sleep(rng.duration(Duration::from_millis(20), Duration::from_millis(400)));
            let which = rng.below(3);
            if which != 1 {
                last.extend(create_and_kill(&mut world, record_file, round));
            }
            if which != 0 {
                world.kill_agent();
            }
            if which != 1 {
                world.start_scheduler();
            }
            if which != 0 {
                world.start_agent();
            }
            std::thread::sleep(
                rng.duration(Duration::from_millis(100), Duration::from_millis(500)),
            );
            drop(stopping);
            loader.join().unwrap()
        }));
    }
    jobs.extend(last);
    world.wait_for_leader();
    println!("{} jobs in {} rounds", jobs.len() + 2, rounds());
    verify_final_state(&world, &record_file, &jobs, &before);
    retry_all_requests(&world, &jobs);
    verify_final_state(&world, &record_file, &jobs, &before);
}

/// Retries old requests, each of which must return its original response and have no effect.
///
/// A scheduler that had lost the request IDs would recreate the jobs killed since then.
pub(crate) fn retry_all_requests(world: &World, jobs: &[Job]) {
    let ids = || {
        let all = tasks_with_retries(world);
        all.iter().map(id_of).collect::<BTreeSet<String>>()
    };
    let before = ids();
    for job in jobs {
        if let Some(request) = &job.request {
            call_with_retries(world, request, &format!("create-{}", job.name));
        }
    }
    assert_eq!(ids(), before, "a retried request was executed twice");
}

pub(crate) fn verify_final_state(world: &World, record_file: &Path, jobs: &[Job], before: &Lines) {
    let mut last = String::new();
    let settled = |last: &mut String| {
        let Some(all) = tasks(world) else {
            return false;
        };
        *last = difference(&all, jobs, record_file);
        last.is_empty()
    };
    let end = now() + Duration::from_secs(60);
    while !settled(&mut last) {
        assert!(now() < end, "the cluster did not converge: {last}");
        std::thread::sleep(Duration::from_millis(100));
    }
    let all = tasks_with_retries(world);
    let (starts, ends) = read_record(record_file);
    let known: BTreeSet<String> = all.iter().map(id_of).collect();
    for id in starts.keys() {
        assert!(
            known.contains(id),
            "{id} was started but is unknown to the scheduler"
        );
    }
    for (id, pids) in &starts {
        assert_eq!(pids.len(), 1, "{id} was started more than once: {pids:?}");
    }
    for (id, pids) in &ends {
        assert_eq!(pids.len(), 1, "{id} exited more than once");
    }
    for (id, pids) in before {
        assert_eq!(starts.get(id), Some(pids), "{id} was restarted");
    }
    let steady: BTreeSet<String> = all
        .iter()
        .filter(|t| job_of(t) == "steady")
        .map(id_of)
        .collect();
    assert_eq!(steady.len(), 5, "a steady task was replaced: {steady:?}");
    for id in &steady {
        assert_eq!(
            before.get(id),
            starts.get(id),
            "{id} has a different process"
        );
    }
    for task in &all {
        let id = id_of(task);
        let events: Vec<_> = task
            .task_events
            .iter()
            .map(|e| (e.status, &e.message))
            .collect();
        // The task was killed before its agent received it.
        let killed = events
            .iter()
            .any(|(status, _)| *status == Some(ScheduleStatus::Killing));
        let lost = status_of(task) == ScheduleStatus::Lost;
        assert!(killed || !lost, "{id} was lost: {events:?}");
        if status_of(task) == ScheduleStatus::Finished {
            assert_eq!(
                ends.get(&id).map(Vec::len),
                Some(1),
                "{id} is FINISHED but did not exit"
            );
        }
    }
}

/// Lists the differences between the acknowledged and the actual state.
fn difference(all: &[ScheduledTask], jobs: &[Job], record_file: &Path) -> String {
    let mut by_job: BTreeMap<String, Vec<&ScheduledTask>> = BTreeMap::new();
    for task in all {
        by_job.entry(job_of(task)).or_default().push(task);
    }
    let count = |name: &str, status: ScheduleStatus| {
        by_job
            .get(name)
            .map_or(0, |t| t.iter().filter(|t| status_of(t) == status).count())
    };
    for job in jobs {
        let running = count(&job.name, ScheduleStatus::Running);
        let finished = count(&job.name, ScheduleStatus::Finished);
        let total = by_job.get(&job.name).map_or(0, Vec::len);
        let ended = count(&job.name, ScheduleStatus::Killed) + finished;
        let lost = count(&job.name, ScheduleStatus::Lost);
        let good = match (job.known, job.service) {
            (Known::Alive, true) => running == job.instances && total == job.instances,
            (Known::Alive, false) => finished == job.instances && total == job.instances,
            // A task killed while PENDING is deleted; one killed before its agent received it is LOST.
            (Known::Killed, _) => ended + lost == total,
            (Known::Open, true) => total == 0 || running == job.instances,
            (Known::Open, false) => total == 0 || finished == job.instances,
        };
        if !good {
            let states: Vec<_> = by_job
                .get(&job.name)
                .into_iter()
                .flatten()
                .map(|t| status_of(t))
                .collect();
            return format!(
                "{} ({:?}, service {}): {states:?}",
                job.name, job.known, job.service
            );
        }
    }
    let running: BTreeSet<String> = all
        .iter()
        .filter(|t| status_of(t) == ScheduleStatus::Running)
        .map(id_of)
        .collect();
    let alive = |pids: &[u32]| pids.iter().any(|p| is_sleeping(*p));
    let living: BTreeSet<String> = read_record(record_file)
        .0
        .into_iter()
        .filter(|(_, pids)| alive(pids))
        .map(|(id, _)| id)
        .collect();
    let odd: Vec<_> = running.symmetric_difference(&living).collect();
    if odd.is_empty() {
        String::new()
    } else {
        format!("RUNNING and living differ: {odd:?}")
    }
}

/// Whether this process is one of our services.
pub(crate) fn is_sleeping(pid: u32) -> bool {
    let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    line.starts_with(b"sleep\x0086400")
}
