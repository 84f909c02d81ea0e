use super::*;
use aurora_base::clock::{Now, Timestamp};
use aurora_model::{JobKey, ScheduleStatus, TaskId};
use aurora_protocol::usage::TaskSample;
use aurora_storage::{Op, Tables};
use aurora_testkit::tasks;
use std::time::Duration;

/// Tasks `t0` and `t1` of one job run on agents `a0` and `a1`.
struct Fixture {
    store: UsageStore,
    tables: Tables,
    job: JobKey,
}

fn at(secs: u64) -> Now {
    Now {
        mono: Instant::ZERO + Duration::from_secs(secs),
        wall: Timestamp(0) + Duration::from_secs(secs),
    }
}

impl Fixture {
    fn new() -> Self {
        let mut tables = Tables::default();
        for index in 0..2 {
            let mut task = tasks::task(index, ScheduleStatus::Running, 0, |_| {});
            Arc::make_mut(&mut task).agent = Some(AgentId::new(&format!("a{index}")));
            Arc::make_mut(&mut task).host = Some(format!("a{index}").into());
            tables.apply(&Op::RestoreTask(task)).unwrap();
        }
        Self {
            store: UsageStore::default(),
            tables,
            job: JobKey::new("r", "e", "j").unwrap(),
        }
    }

    /// Each sample uses 100 millicores.
    fn report(&mut self, secs: u64, agent: &str, restarts: &[(&str, u32)]) -> JobUsage {
        let sample = |(task, restarts): &(&str, u32)| TaskSample {
            task: TaskId::new(task),
            cpu_milli: 100,
            memory_bytes: 1,
            disk_bytes: 0,
            process_restarts: *restarts,
            failure: None,
            last_probe: None,
            build: None,
            is_shared_memory_at_risk: false,
            database: None,
            written_file: None,
        };
        let report = UsageReport {
            at: at(secs).wall,
            tasks: restarts.iter().map(sample).collect(),
            ..UsageReport::default()
        };
        let id = AgentId::new(agent);
        self.store
            .handle_report(at(secs), &self.tables, &id, agent, report);
        self.store.job(&self.job).copied().unwrap_or_default()
    }
}

#[test]
fn job_totals_follow_the_latest_reports() {
    let mut fixture = Fixture::new();
    let mut cpu =
        |secs, agent, tasks: &[_]| fixture.report(secs, agent, tasks).totals.used.cpu_milli;
    assert_eq!(cpu(1, "a0", &[("t0", 0), ("t1", 0), ("unknown", 0)]), 100);
    assert_eq!(cpu(2, "a1", &[("t1", 0)]), 200);
    assert_eq!(cpu(3, "a1", &[("t1", 0)]), 200);
    assert_eq!(cpu(300, "a1", &[("t1", 0)]), 100, "a0's report has expired");
    assert_eq!(cpu(301, "a1", &[]), 0);
}

#[test]
fn restarts_before_the_first_report_are_not_counted() {
    let mut fixture = Fixture::new();
    let counts = [7, 9, 9].map(|it| fixture.report(1, "a0", &[("t0", it)]).process_restarts);
    assert_eq!(counts, [0, 2, 2]);
}

#[test]
fn history_is_bounded() {
    let mut fixture = Fixture::new();
    for secs in (0..10_000).step_by(7) {
        fixture.report(secs, "a0", &[("t0", 0)]);
    }
    let history = fixture.store.job_history(&fixture.job).unwrap();
    assert!((119..=121).contains(&history.points(Instant::ZERO).count()));
    for index in 0..HISTORIES_MAX {
        fixture.report(10_000, &format!("h{index}"), &[]);
    }
    let last = format!("h{}", HISTORIES_MAX - 1);
    assert!(fixture.store.host_history(&last).is_none());
}

#[test]
fn one_delayed_report_is_not_clock_skew() {
    let (mut store, agent) = (UsageStore::default(), AgentId::new("a"));
    let offsets = [-8_000, 0, 30_000, 30_000].map(|offset_ms| {
        let report = UsageReport {
            at: Timestamp(at(100).wall.0 + offset_ms),
            ..UsageReport::default()
        };
        store.handle_report(at(100), &Tables::default(), &agent, "a", report);
        store.host(&agent).unwrap().clock_offset_ms
    });
    assert_eq!(offsets, [0, 0, 0, 30_000]);
}

#[test]
fn histories_of_one_role_leave_room_for_others() {
    let mut fixture = Fixture::new();
    let job = |index| JobKey::new("a", "e", &format!("j{index}")).unwrap();
    let last = HISTORIES_MAX + 2;
    for index in 2..=last {
        let mut task = tasks::task(index, ScheduleStatus::Running, 0, |it| it.job = job(index));
        Arc::make_mut(&mut task).agent = Some(AgentId::new("a1"));
        Arc::make_mut(&mut task).host = Some("a1".into());
        fixture.tables.apply(&Op::RestoreTask(task)).unwrap();
        fixture.report(1, "a1", &[(&format!("t{index}"), 0)]);
    }
    fixture.report(1, "a0", &[("t0", 0)]);
    let jobs = [job(last - 1), job(last), fixture.job];
    assert_eq!(
        jobs.map(|it| fixture.store.job_history(&it).is_some()),
        [true, false, true]
    );
}
