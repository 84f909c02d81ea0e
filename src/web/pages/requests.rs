//! Graphs of the requests to a job: their rate by outcome, and their duration. Also lists those that fail.

use super::chart::{TimeAxis, y};
use super::layout::Context;
use aurora_base::clock::Instant;
use aurora_base::format;
use aurora_model::JobKey;
use aurora_scheduler::usage::{HISTORY_RESOLUTION, History, Point, Requests};
use futures_lite::future::block_on;
use maud::{Markup, html};
use std::time::Duration;

/// The name and the CSS class of each outcome, from the bottom of the graph up. Failures come first, where a small
/// share is easiest to see.
const OUTCOMES: [(&str, &str); 5] = [
    ("5xx", "status-5xx"),
    ("no answer", "no-answer"),
    ("4xx", "status-4xx"),
    ("3xx", "status-3xx"),
    ("2xx", "status-2xx"),
];

fn counts_by_outcome(requests: &Requests) -> [u64; OUTCOMES.len()] {
    let [plain, redirects, client_errors, errors] = requests.by_class;
    [
        errors,
        requests.without_response(),
        client_errors,
        redirects,
        plain,
    ]
}

pub(super) fn graphs(axis: &TimeAxis, history: &History, now: Instant) -> Markup {
    let points = Vec::from_iter(history.points(now).filter(|it| it.requests.count() > 0));
    let (recent, period) = history.recent_requests(now);
    html! {
        (request_rate_graph(axis, &points, &recent, period, now))
        (response_time_graph(axis, &points, &recent, now))
    }
}

/// Returns the SVG path of a bar that spans a point's period, between two fractions of the graph's height.
fn bar_path(axis: &TimeAxis, point: &Point, now: Instant, from: f64, to: f64) -> String {
    let age = now.since(point.period_start());
    let left = axis.x(age);
    let right = axis.x(age.saturating_sub(HISTORY_RESOLUTION));
    // The current period has only just begun, but must be visible.
    let left = left.min(axis.x(HISTORY_RESOLUTION));
    format!(
        "M{left:.1} {:.1}V{:.1}H{right:.1}V{:.1}Z",
        y(from),
        y(to),
        y(from)
    )
}

fn request_rate_graph(
    axis: &TimeAxis,
    points: &[&Point],
    recent: &Requests,
    period: Duration,
    now: Instant,
) -> Markup {
    let peak = points
        .iter()
        .map(|it| it.requests.count())
        .max()
        .unwrap_or(0);
    let mut paths = OUTCOMES.map(|_| String::new());
    let mut totals = [0.0; OUTCOMES.len()];
    for point in points {
        let mut bottom = 0.0;
        for (index, count) in counts_by_outcome(&point.requests)
            .into_iter()
            .enumerate()
            .filter(|it| it.1 > 0)
        {
            let top = bottom + count as f64 / peak as f64;
            paths[index] += &bar_path(axis, point, now, bottom, top);
            bottom = top;
            totals[index] += count as f64;
        }
    }
    let headline = html! {
        @if recent.count() == 0 {
            small { "none in the last minute" }
        } @else {
            (format::rate(recent.count() as f64 / period.as_secs_f64()))
            small { ", " (format::percent(recent.failures(), recent.count())) " failed" }
        }
    };
    let paths = html! {
        @for ((_, class), path) in OUTCOMES.iter().zip(paths) { path class={ "series " (class) } d=(path) {} }
    };
    let legend = html! {
        span.legend {
            @for ((name, class), total) in OUTCOMES.iter().zip(totals).rev() { span class=(class) { (name) ": " (total) } " " }
        }
    };
    let peak = format::rate(peak as f64 / HISTORY_RESOLUTION.as_secs_f64());
    axis.tile("Requests", &headline, &paths, &peak, Some(legend))
}

fn response_time_graph(
    axis: &TimeAxis,
    points: &[&Point],
    recent: &Requests,
    now: Instant,
) -> Markup {
    let mean = |requests: &Requests| requests.micros.checked_div(requests.responses());
    let means = Vec::from_iter(
        points
            .iter()
            .filter_map(|it| Some((*it, mean(&it.requests)?))),
    );
    let peak = means.iter().map(|it| it.1).max().unwrap_or(0);
    let bars = means.iter().map(|(point, micros)| {
        bar_path(axis, point, now, 0.0, *micros as f64 / peak.max(1) as f64)
    });
    let headline = match mean(recent) {
        Some(micros) => html! { (format_micros(micros)) small { " on average" } },
        None => html! { small { "no response in the last minute" } },
    };
    let paths = html! { path.series.duration d=(String::from_iter(bars)) {} };
    axis.tile(
        "Response time",
        &headline,
        &paths,
        &format_micros(peak),
        None,
    )
}

fn format_micros(micros: u64) -> String {
    match micros {
        ..10_000 => format!("{:.1} ms", micros as f64 / 1e3),
        10_000..1_000_000 => format!("{} ms", micros / 1_000),
        _ => format!("{:.1} s", micros as f64 / 1e6),
    }
}

/// Lists the requests that fail most, for a caller who may read the job's logs.
pub(super) fn most_failed(context: &Context, job: &JobKey) -> Markup {
    let api = context.app.config.api.planner();
    // Pages are rendered on a blocking thread.
    let Some(failed) = api.and_then(|it| block_on(it.most_failed_requests(&context.caller, job)))
    else {
        return html! {};
    };
    html! {
        h2 #failed-requests { "Requests that fail most" }
        div.scroll { table.stack {
            thead { tr { th { "Request" } th { "Result" } th { "Count" } } }
            tbody {
                @for request in &failed.examples {
                    tr {
                        th scope="row" { code { (request.request.as_deref().unwrap_or_default()) } }
                        td data-label="Result" { (request.result()) }
                        td data-label="Count" { (request.count.unwrap_or(1)) }
                    }
                }
            }
        } }
    }
}
