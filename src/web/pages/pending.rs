//! Explanations of why tasks are pending, with resource amounts.

use super::layout::Context;
use super::links::job_path;
use super::text;
use aurora_engine::view::{MaxResources, PendingGroup};
use aurora_policy::placement::PendingReason;
use maud::{Markup, html};

/// Computes the value once per page, because it scans every host.
fn max_resources(context: &Context) -> &MaxResources {
    context
        .max_resources
        .get_or_init(|| context.view.max_resources())
}

fn reasons(group: &PendingGroup, most: &MaxResources) -> String {
    if group.reasons.is_empty() {
        return "No host has been evaluated yet".to_owned();
    }
    let all = group.reasons.iter().map(|reason| match reason {
        PendingReason::Insufficient(kind) => most.explain(*kind, &group.config.resources),
        PendingReason::Text(text) => text.clone(),
    });
    all.collect::<Vec<_>>().join("; ")
}

/// Returns the reason why a task is pending, or an empty string if it is unknown.
pub(super) fn reason_of(context: &Context, task: &aurora_model::ScheduledTask) -> String {
    let mut groups = context.view.pending.iter();
    let group = groups.find(|group| group.config == task.config);
    group.map_or_else(String::new, |group| reasons(group, max_resources(context)))
}

/// Renders the pending jobs with their reasons.
pub(super) fn section(context: &Context, rows: usize) -> Markup {
    let groups = &context.view.pending;
    let most = max_resources(context);
    html! {
        @if !groups.is_empty() {
            h2 #waiting { "Waiting for a host" small { (groups.len()) } }
            div.scroll { table.stack {
                thead { tr { th { "Job" } th.number { "Tasks" } th { "Reason" } } }
                tbody { @for group in groups.iter().take(rows) {
                    tr {
                        th scope="row" { a href=(job_path(&group.config.job)) { (group.config.job) } }
                        td.number data-label="Tasks" { (text::grouped(group.tasks.len())) }
                        td.reason data-label="Reason" { (reasons(group, most)) }
                    }
                } }
            } }
            @if groups.len() > rows {
                p { a href="/jobs?state=waiting" { "all waiting jobs" } }
            }
        }
    }
}
