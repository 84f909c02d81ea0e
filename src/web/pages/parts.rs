//! Components shared by many pages.

use super::job_summary::Severity;
use super::layout::Context;
use aurora_model::{ScheduleStatus, ScheduledTask};
use maud::{Markup, html};

/// Renders a state as a colored label.
pub(super) fn chip(status: ScheduleStatus) -> Markup {
    html! { span class={ "chip " (Severity::of(status).class()) } { (status.name()) } }
}

/// Renders the state of a task, marked as possibly stale if its host is disconnected.
pub(super) fn task_chip(context: &Context, task: &ScheduledTask) -> Markup {
    let is_cut_off = task.status.is_active()
        && task
            .host
            .as_deref()
            .is_some_and(|host| context.is_disconnected(host));
    html! {
        (chip(task.status))
        @if is_cut_off { " " span.chip.bad { "HOST DISCONNECTED" } }
    }
}

/// Renders a stacked bar. It is decorative: the adjacent text has the same information.
pub(super) fn bar(parts: &[(usize, Severity)], total: usize) -> Markup {
    let total = total.max(1) as f64;
    let mut start = 0.0;
    html! {
        svg.bar viewBox="0 0 100 6" preserveAspectRatio="none" aria-hidden="true" focusable="false" {
            rect.empty width="100" height="6" {}
            @for (number, severity) in parts {
                // A minimum width keeps non-zero parts visible.
                @let width = if *number == 0 { 0.0 } else { (*number as f64 * 100.0 / total).max(1.0) };
                rect class=(severity.class()) x=(format!("{start:.1}")) width=(format!("{width:.1}")) height="6" {}
                @let () = { start += width; };
            }
        }
    }
}

/// Renders the pagination links of a long list.
pub(super) fn pager(context: &Context, from: usize, size: usize, count: usize) -> Markup {
    html! {
        @if count > size {
            nav.pager aria-label="pages" {
                @if from > 0 {
                    a href=(context.with("from", &from.saturating_sub(size).to_string())) rel="prev" { "\u{2190} previous" }
                }
                span.soft { (from + 1) " to " (count.min(from + size)) " of " (super::text::grouped(count)) }
                @if from + size < count {
                    a href=(context.with("from", &(from + size).to_string())) rel="next" { "next \u{2192}" }
                }
            }
        }
    }
}

/// Renders a column heading that sorts by its column.
pub(super) fn sorted_by(
    context: &Context,
    current: &str,
    key: &str,
    title: &str,
    is_number: bool,
) -> Markup {
    let is_current = current == key;
    html! {
        th class=[is_number.then_some("number")] aria-sort=[is_current.then_some("descending")] {
            a href=(context.with("sort", key)) { (title) @if is_current { " \u{25be}" } }
        }
    }
}

/// Returns the symbol that accompanies a severity's color in the instance grid.
pub(super) const fn mark(severity: Severity) -> &'static str {
    match severity {
        Severity::Bad => "\u{00d7}",
        Severity::Done => "\u{2212}",
        Severity::Good => "",
        Severity::Transitioning => "\u{2026}",
        Severity::Waiting => "?",
    }
}
