//! Graphs of measured CPU and memory against the reservation, for the pages of jobs and hosts.

use super::chart::{HEIGHT, TimeAxis, y};
use super::layout::Context;
use super::requests;
use aurora_base::clock::{self, Instant};
use aurora_base::format;
use aurora_model::JobKey;
use aurora_scheduler::usage::{History, Point, Totals};
use maud::{Markup, html};
use std::fmt::Write;
use std::time::Duration;

/// A longer interval between two points is drawn as a gap, because no agent reported.
const GAP: Duration = Duration::from_secs(150);

/// The width of the first point after a gap.
const FIRST_STEP: Duration = Duration::from_secs(30);

/// One of the graphed resources.
struct Resource {
    title: &'static str,
    /// The used and the reserved amount.
    of: fn(&Point) -> (u64, u64),
    format: fn(u64) -> String,
}

const RESOURCES: [Resource; 2] = [
    Resource {
        title: "CPU",
        of: |it| (it.cpu_milli, it.reserved_cpu_milli),
        format: |milli| match format::decimal(milli as f64 / 1000.0) {
            one if one == "1" => "1 core".to_owned(),
            cores => format!("{cores} cores"),
        },
    },
    Resource {
        title: "Memory",
        of: |it| (it.memory_bytes, it.reserved_memory_bytes),
        format: format::bytes,
    },
];

pub(super) fn of_job(context: &Context, job: &JobKey) -> Markup {
    let (history, totals) = context.app.config.usage.read(|store| {
        (
            store.job_history(job).cloned(),
            store.job(job).map(|it| it.totals),
        )
    });
    let record = context.tables.job_record(job);
    let versions = record.iter().flat_map(|it| it.versions());
    let deploys = versions
        .map(|it| (it.number, clock::wall().since(it.created)))
        .collect();
    let has_http_port =
        record.is_some_and(|it| it.current().job.task.runtime.domain_port().is_some());
    section(context, history, totals, deploys, has_http_port)
}

pub(super) fn of_host(context: &Context, host: &str) -> Markup {
    let (history, totals) = context.app.config.usage.read(|store| {
        let current = store.hosts().find(|(_, it)| it.host == host);
        (
            store.host_history(host).cloned(),
            current.map(|(_, it)| it.totals),
        )
    });
    section(context, history, totals, Vec::new(), false)
}

fn section(
    context: &Context,
    history: Option<History>,
    totals: Option<Totals>,
    deploys: Vec<(u32, Duration)>,
    has_requests: bool,
) -> Markup {
    if context.app.config.uses_mesos {
        return html! { p.soft { "Usage is not available on Mesos: see /monitor/statistics of its agents." } };
    }
    let now = clock::now();
    let points: Vec<Point> = history
        .iter()
        .flat_map(|it| it.points(now))
        .copied()
        .collect();
    let current = totals
        .filter(|it| it.task_count > 0)
        .map(|it| Point::new(now, &it));
    let age = points.first().map(|it| now.since(it.period_start()));
    let axis = TimeAxis::new(age.unwrap_or_default(), deploys);
    html! {
        @if !points.is_empty() || current.is_some() {
            h2 #usage {
                "Usage"
                small { "the dashed line is the reservation" @if axis.has_deploys() { "; vertical lines are deploys" } }
            }
            div.tiles.graphs #graphs {
                @for resource in &RESOURCES { (graph(&axis, resource, &points, current.as_ref(), now)) }
                @if let Some(history) = history.filter(|_| has_requests) { (requests::graphs(&axis, &history, now)) }
            }
        }
    }
}

fn graph(
    axis: &TimeAxis,
    resource: &Resource,
    points: &[Point],
    current: Option<&Point>,
    now: Instant,
) -> Markup {
    let amounts = || points.iter().chain(current).map(resource.of);
    let peak = amounts().map(|it| it.0).max().unwrap_or(0);
    let top = amounts().map(|it| it.1).fold(peak, u64::max).max(1);
    let y = |amount: u64| y(amount as f64 / top as f64);
    let (mut used, mut reserved) = (String::new(), String::new());
    let mut previous: Option<Duration> = None;
    for point in points {
        // A point is the average since the previous one, so it is drawn as a step.
        let age = now.since(point.at);
        let start = previous
            .replace(age)
            .filter(|it| it.saturating_sub(age) <= GAP);
        let from = axis.x(start.unwrap_or(age + FIRST_STEP));
        let to = axis.x(age);
        if start.is_none() {
            write!(used, "V{HEIGHT}M{from:.1} {HEIGHT}").unwrap_or_default();
        }
        let (amount, reservation) = (resource.of)(point);
        write!(used, "V{:.1}H{to:.1}", y(amount)).unwrap_or_default();
        match start {
            Some(_) => write!(reserved, "V{:.1}H{to:.1}", y(reservation)),
            None => write!(reserved, "M{from:.1} {:.1}H{to:.1}", y(reservation)),
        }
        .unwrap_or_default();
    }
    let headline = match current.map(resource.of) {
        Some((used, 0)) => html! { ((resource.format)(used)) },
        Some((used, reserved)) => {
            html! { ((resource.format)(used)) small { " of " ((resource.format)(reserved)) " reserved" } }
        }
        None => html! { small { "no measurements of running tasks" } },
    };
    let paths = html! {
        path.used d={ "M0 " (HEIGHT) (used) "V" (HEIGHT) } {}
        path.reserved d={ "M0 0" (reserved) } {}
    };
    axis.tile(
        resource.title,
        &headline,
        &paths,
        &(resource.format)(peak),
        None,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn graph_leaves_a_gap_and_scales_to_usage_above_the_reservation() {
        let at = |secs| Instant::ZERO + Duration::from_secs(secs);
        let points = [(1_800, 500), (1_860, 1_000), (3_600, 0)].map(|(secs, cpu_milli)| Point {
            at: at(secs),
            cpu_milli,
            reserved_cpu_milli: 500,
            memory_bytes: 0,
            reserved_memory_bytes: 0,
            requests: aurora_scheduler::usage::Requests::default(),
        });
        let axis = TimeAxis::new(Duration::from_secs(3_600), Vec::new());
        let svg = graph(&axis, &RESOURCES[0], &points, None, at(3_600)).into_string();
        assert!(
            svg.contains("M177.0 60V32.0H180.0V4.0H186.0V60M357.0 60"),
            "{svg}"
        );
        assert!(svg.contains("peak 1 core<"), "{svg}");
    }
}
