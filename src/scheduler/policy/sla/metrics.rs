//! SLA metrics of jobs over a time window.
//!
//! Only services count. The names, groups and formulas are upstream's. All metrics are computed on demand from the task
//! history, so nothing needs to be recorded between scrapes.

use crate::age::Ages;
use aurora_base::clock::{Now, Timestamp};
use aurora_model::{InstanceId, JobKey, ScheduleStatus, ScheduledTask};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// A category of SLA metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Metric {
    /// Percentiles of the uptime of a job's instances.
    JobUptimes,
    /// Median times until tasks are assigned, starting and running.
    Medians,
    /// The fraction of time without platform-caused downtime.
    PlatformUptime,
}

impl Metric {
    /// Parses a category name as used in flags.
    pub fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            "JOB_UPTIMES" => Self::JobUptimes,
            "MEDIANS" => Self::Medians,
            "PLATFORM_UPTIME" => Self::PlatformUptime,
            _ => return None,
        })
    }
}

/// The metrics to compute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetricSelection {
    /// For production jobs (`-sla_prod_metrics`).
    pub production: BTreeSet<Metric>,
    /// For other jobs (`-sla_non_prod_metrics`).
    pub other: BTreeSet<Metric>,
}

impl MetricSelection {
    /// Whether no metric is selected.
    pub fn is_empty(&self) -> bool {
        self.production.is_empty() && self.other.is_empty()
    }
}

/// A time window that ends now.
#[derive(Clone, Copy, Debug)]
pub struct Window<'a> {
    /// The start, inclusive.
    pub start: Timestamp,
    /// The end, exclusive.
    pub end: Timestamp,
    now: Now,
    ages: &'a Ages,
}

impl<'a> Window<'a> {
    /// Returns the window of `length` that ends at `now`.
    pub fn before(now: Now, ages: &'a Ages, length: Duration) -> Self {
        Self {
            start: before(now.wall, length),
            end: now.wall,
            now,
            ages,
        }
    }

    /// Converts an event's timestamp to the current clock, compensating for clock jumps.
    fn when(&self, at: Timestamp) -> Timestamp {
        before(self.end, self.ages.of(self.now, at))
    }

    fn holds(&self, at: Timestamp) -> bool {
        self.start <= at && at < self.end
    }
}

fn before(at: Timestamp, by: Duration) -> Timestamp {
    let ms = i64::try_from(by.as_millis()).unwrap_or(i64::MAX);
    Timestamp(at.0.saturating_sub(ms))
}

const PERCENTILES: [u32; 5] = [50, 75, 90, 95, 99];

/// Computes the metrics of all jobs, by name. Each job must include its terminal tasks.
pub fn compute_metrics<'a, T>(
    jobs: impl Iterator<Item = (&'a JobKey, T)>,
    wanted: &MetricSelection,
    window: Window<'_>,
) -> BTreeMap<String, f64>
where
    T: Iterator<Item = &'a Arc<ScheduledTask>>,
{
    let mut groups = [Groups::default(), Groups::default()];
    let mut all = BTreeMap::new();
    for (job, tasks) in jobs {
        let mut kinds: [Vec<&ScheduledTask>; 2] = Default::default();
        for task in tasks.filter(|task| task.config.is_service) {
            kinds[usize::from(!task.config.production)].push(task);
        }
        let sets = [(&wanted.production, ""), (&wanted.other, "_nonprod")];
        for (((metrics, suffix), tasks), groups) in sets.into_iter().zip(kinds).zip(&mut groups) {
            if tasks.is_empty() {
                continue;
            }
            let mut put = |name: String, value| all.insert(format!("sla_{name}{suffix}"), value);
            if metrics.contains(&Metric::JobUptimes) {
                let ages = ages(&tasks, window);
                for percentile in PERCENTILES {
                    let name = format!("{job}_job_uptime_{percentile}.00_sec");
                    // This is the uptime that `percentile` percent of the instances reach or exceed.
                    put(name, quantile(&ages, 100 - percentile));
                }
            }
            if metrics.contains(&Metric::PlatformUptime) {
                let uptime = Uptime::of(&tasks, window);
                put(format!("{job}_platform_uptime_percent"), uptime.percent());
                groups.uptime.add(uptime);
            }
            if metrics.contains(&Metric::Medians) {
                groups.add_medians(job, &tasks, window);
            }
        }
    }
    let sets = [(&wanted.production, ""), (&wanted.other, "_nonprod")];
    for ((metrics, suffix), groups) in sets.into_iter().zip(groups) {
        if metrics.contains(&Metric::PlatformUptime) {
            let name = format!("sla_cluster_platform_uptime_percent{suffix}");
            all.insert(name, groups.uptime.percent());
        }
        if metrics.contains(&Metric::Medians) {
            for (name, mut values) in groups.medians {
                values.sort_by(f64::total_cmp);
                all.insert(format!("sla_{name}{suffix}"), quantile(&values, 50));
            }
        }
    }
    all
}

/// Aggregates across jobs.
#[derive(Default)]
struct Groups {
    uptime: Uptime,
    /// Wait times in milliseconds, by metric name.
    medians: BTreeMap<String, Vec<f64>>,
}

impl Groups {
    fn add_medians(&mut self, job: &JobKey, tasks: &[&ScheduledTask], window: Window<'_>) {
        let targets = [
            ("mtta_ms", ScheduleStatus::Assigned),
            ("mtts_ms", ScheduleStatus::Starting),
            ("mttr_ms", ScheduleStatus::Running),
        ];
        for task in tasks.iter().filter(|task| task.status.is_active()) {
            let of = task.config.resources;
            let groups = [
                format!("{job}_"),
                "cluster_".to_owned(),
                format!("cpu_{}_", size(of.cpus.0, 1_000, [1, 4, 8, 16])),
                format!("ram_{}_", size(of.ram_mb, 1_024, [1, 8, 16, 32])),
                format!("disk_{}_", size(of.disk_mb, 1_024, [4, 16, 32, 64])),
            ];
            for (name, target) in targets {
                let wait = wait(task, target, window);
                for group in &groups {
                    let values = self.medians.entry(format!("{group}{name}")).or_default();
                    values.extend(wait);
                }
            }
        }
    }
}

/// Returns the size class of an amount. `bounds` are upper limits in multiples of `unit`.
fn size(amount: i64, unit: i64, bounds: [i64; 4]) -> &'static str {
    let names = ["small", "medium", "large", "xlarge"];
    let mut classes = bounds.into_iter().zip(names);
    let class = classes.find(|(bound, _)| amount <= bound * unit);
    class.map_or("xxlarge", |(_, name)| name)
}

/// Returns the milliseconds from the preceding PENDING event to the first `target` event within the window.
fn wait(task: &ScheduledTask, target: ScheduleStatus, window: Window<'_>) -> Option<f64> {
    let mut pending = None;
    for event in &task.events {
        let at = window.when(event.at);
        if event.status == ScheduleStatus::Pending {
            pending = Some(at);
        } else if event.status == target && window.holds(at) {
            return pending.map(|pending| at.since(pending).as_millis() as f64);
        }
    }
    None
}

/// Returns the uptime of each running task in seconds, in ascending order.
fn ages(tasks: &[&ScheduledTask], window: Window<'_>) -> Vec<f64> {
    let running = tasks
        .iter()
        .filter(|task| task.status == ScheduleStatus::Running);
    let age = |task: &&ScheduledTask| {
        let since = task.last_event_at().unwrap_or_default();
        window.ages.of(window.now, since).as_secs_f64()
    };
    let mut ages: Vec<f64> = running.map(age).collect();
    ages.sort_by(f64::total_cmp);
    ages
}

/// Returns a percentile of sorted values with linear interpolation, or zero if there are none.
fn quantile(sorted: &[f64], percent: u32) -> f64 {
    let Some(last) = sorted.len().checked_sub(1) else {
        return 0.0;
    };
    let scaled = last * percent as usize;
    let (index, rest) = (scaled / 100, (scaled % 100) as f64 / 100.0);
    let next = sorted[(index + 1).min(last)];
    sorted[index] + (next - sorted[index]) * rest
}

/// Accumulated instance uptime and downtime, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Uptime {
    up: i64,
    down: i64,
}

/// The state of an instance for the purpose of platform uptime.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PlatformState {
    Down,
    Removed,
    Up,
}

impl PlatformState {
    fn after(self, status: ScheduleStatus) -> Self {
        use ScheduleStatus as S;
        match status {
            S::Lost | S::Draining | S::Preempting => Self::Down,
            S::Pending | S::Assigned | S::Starting if self == Self::Down => Self::Down,
            S::Pending | S::Assigned | S::Starting => Self::Removed,
            S::Throttled | S::Finished | S::Restarting | S::Failed | S::Killing => Self::Removed,
            S::Running | S::Partitioned => Self::Up,
            S::Killed if self == Self::Up => Self::Down,
            S::Killed | S::Init => self,
        }
    }
}

impl Uptime {
    fn of(tasks: &[&ScheduledTask], window: Window<'_>) -> Self {
        let mut instances: BTreeMap<InstanceId, Vec<(Timestamp, ScheduleStatus)>> = BTreeMap::new();
        for task in tasks {
            let events = task.events.iter();
            let events = events.map(|event| (window.when(event.at), event.status));
            instances.entry(task.instance).or_default().extend(events);
        }
        let mut sum = Self::default();
        for mut events in instances.into_values() {
            events.sort_by_key(|(at, _)| *at);
            let (mut state, mut since) = (PlatformState::Removed, window.start);
            for (at, status) in events {
                let until = at.clamp(window.start, window.end);
                sum.count(state, until.0 - since.0);
                (state, since) = (state.after(status), until);
            }
            sum.count(state, window.end.0 - since.0);
        }
        sum
    }

    fn count(&mut self, state: PlatformState, ms: i64) {
        match state {
            PlatformState::Down => self.down += ms,
            PlatformState::Removed => {}
            PlatformState::Up => self.up += ms,
        }
    }

    fn add(&mut self, other: Self) {
        self.up += other.up;
        self.down += other.down;
    }

    fn percent(self) -> f64 {
        match self.up + self.down {
            0 => 100.0,
            total => self.up as f64 * 100.0 / total as f64,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ScheduleStatus as S;
    use aurora_base::clock::Instant;

    use aurora_testkit::tasks;

    const NOW: Timestamp = Timestamp(1_000_000);

    /// Creates a task with this history. Times are in seconds.
    fn task(instance: usize, production: bool, history: &[(i64, S)]) -> Arc<ScheduledTask> {
        let mut task = tasks::task(instance, history[history.len() - 1].1, 0, |c| {
            c.production = production;
        });
        let new = Arc::make_mut(&mut task);
        let event = |(secs, status): &(i64, S)| tasks::event(*status, Timestamp(secs * 1_000));
        new.events = history.iter().map(event).collect();
        task
    }

    fn of(tasks: &[Arc<ScheduledTask>]) -> BTreeMap<String, f64> {
        let all = BTreeSet::from([Metric::JobUptimes, Metric::Medians, Metric::PlatformUptime]);
        let wanted = MetricSelection {
            production: all.clone(),
            other: all,
        };
        let job = tasks::config("j", |_| {}).job;
        let jobs = [(&job, tasks.iter())];
        let now = Now {
            mono: Instant::ZERO,
            wall: NOW,
        };
        let ages = Ages::default();
        let window = Window::before(now, &ages, Duration::from_secs(60));
        compute_metrics(jobs.into_iter(), &wanted, window)
    }

    #[test]
    fn job_uptimes_are_quantiles_with_separate_nonprod_names() {
        let tasks: Vec<_> = (0..5)
            .map(|i| {
                task(
                    i,
                    i < 4,
                    &[(0, S::Pending), (900 + 10 * i as i64, S::Running)],
                )
            })
            .collect();
        let compute_metrics = of(&tasks);
        // Ages are 100, 90, 80 and 70 seconds.
        assert_eq!(compute_metrics["sla_r/e/j_job_uptime_50.00_sec"], 85.0);
        assert_eq!(compute_metrics["sla_r/e/j_job_uptime_75.00_sec"], 77.5);
        assert!((compute_metrics["sla_r/e/j_job_uptime_99.00_sec"] - 70.3).abs() < 1e-9);
        assert_eq!(
            compute_metrics["sla_r/e/j_job_uptime_50.00_sec_nonprod"],
            60.0
        );
    }

    #[test]
    fn platform_uptime_excludes_user_caused_downtime() {
        let percent = |tasks: &[Arc<ScheduledTask>]| of(tasks)["sla_r/e/j_platform_uptime_percent"];
        let up = [(0, S::Pending), (1, S::Running)];
        assert_eq!(percent(&[task(0, true, &up)]), 100.0);
        // The window is from 940 to 1000; down from 970 until it runs again at 985.
        let lost = task(0, true, &[(0, S::Pending), (1, S::Running), (970, S::Lost)]);
        let again = task(
            0,
            true,
            &[(970, S::Pending), (975, S::Assigned), (985, S::Running)],
        );
        assert_eq!(percent(&[lost.clone(), again]), 75.0);
        let restarted = [(1, S::Running), (970, S::Restarting), (971, S::Killed)];
        assert_eq!(percent(&[task(0, true, &restarted)]), 100.0);
        let killed = [(1, S::Running), (970, S::Killed)];
        assert_eq!(percent(&[task(0, true, &killed)]), 50.0);
        let both = [lost, task(1, true, &up)];
        assert_eq!(of(&both)["sla_cluster_platform_uptime_percent"], 75.0);
        assert_eq!(of(&[])["sla_cluster_platform_uptime_percent"], 100.0);
    }

    #[test]
    fn task_with_future_start_time_counts_as_up() {
        let at = |secs: u64| Now {
            mono: Instant::from_nanos(secs * 1_000_000_000),
            wall: Timestamp(i64::try_from(secs).unwrap() * 1_000),
        };
        let mut ages = Ages::default();
        ages.observe(at(800));
        ages.observe(at(1_000));
        let wanted = MetricSelection {
            production: BTreeSet::from([Metric::JobUptimes, Metric::PlatformUptime]),
            other: BTreeSet::new(),
        };
        // Started by a leader whose clock was an hour ahead.
        let tasks = [task(0, true, &[(4_500, S::Pending), (4_501, S::Running)])];
        let job = tasks::config("j", |_| {}).job;
        let window = Window::before(at(1_000), &ages, Duration::from_secs(60));
        let figures = compute_metrics([(&job, tasks.iter())].into_iter(), &wanted, window);
        assert_eq!(figures["sla_r/e/j_job_uptime_50.00_sec"], 200.0);
        assert_eq!(figures["sla_r/e/j_platform_uptime_percent"], 100.0);
    }

    #[test]
    fn medians_cover_waits_completed_in_the_window() {
        let started = |i, at| {
            let history = [
                (at - 5, S::Pending),
                (at - 2, S::Assigned),
                (at - 1, S::Starting),
                (at, S::Running),
            ];
            task(i, true, &history)
        };
        let compute_metrics = of(&[started(0, 950), started(1, 990), started(2, 900)]);
        assert_eq!(compute_metrics["sla_cluster_mttr_ms"], 5_000.0);
        assert_eq!(compute_metrics["sla_r/e/j_mtta_ms"], 3_000.0);
        assert_eq!(compute_metrics["sla_cpu_small_mtts_ms"], 4_000.0);
        assert_eq!(compute_metrics["sla_ram_small_mttr_ms"], 5_000.0);
        let nothing = of(&[started(0, 900)]);
        assert_eq!(nothing["sla_cluster_mttr_ms"], 0.0);
    }
}
