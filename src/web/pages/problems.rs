//! The problems of the health model, for the overview page and job pages.

use super::layout::Context;
use super::links::job_path;
use aurora_model::{JobKey, Problem, ProblemKind, Severity, Subject};
use maud::{Markup, html};

/// Maximum number of rows. `aurora doctor` lists all problems.
const ROWS_MAX: usize = 25;

/// Renders all problems, or only those of one job.
pub(super) fn section(context: &Context, job: Option<&JobKey>) -> Markup {
    let all = context.problems.iter();
    let mut problems: Vec<_> = all
        .filter(|it| job.is_none() || it.subject.job() == job)
        .collect();
    // List failing requests first, because they affect visitors right now.
    problems.sort_by_key(|it| it.kind != ProblemKind::RequestsFailing);
    html! {
        @if !problems.is_empty() {
            h2 #problems { "Problems" small { (problems.len()) } }
            div.scroll { table.stack.problems {
                thead { tr { th { "Problem" } th { "Severity" } th { "Since" } th { "Remedy" } } }
                tbody { @for problem in problems.iter().take(ROWS_MAX) { (row(context, problem)) } }
            } }
            @if problems.len() > ROWS_MAX {
                p { code { "aurora doctor" } " lists all " (problems.len()) " problems." }
            }
        }
    }
}

fn row(context: &Context, problem: &Problem) -> Markup {
    let link = match &problem.subject {
        Subject::Job(job) => Some(job_path(job)),
        Subject::Host(host) => Some(crate::observer_root(host)),
        Subject::Cluster | Subject::Member(_) => None,
    };
    let shows_detail = || match problem.subject.job() {
        Some(job) => context.shows_config(job),
        None => context.app.config.access.shows_internals(&context.caller),
    };
    let class = match problem.severity {
        Severity::Critical => "chip bad",
        Severity::Warning | Severity::Note => "chip waiting",
    };
    let kind = problem.kind.name();
    html! {
        tr data-kind=(kind) data-key={ (kind) " " (problem.subject.name()) } {
            th scope="row" {
                @match link {
                    Some(link) => { a href=(link) { (problem.summary) } },
                    None => (problem.summary),
                }
                @if let Some(detail) = &problem.detail {
                    span.under { @if shows_detail() { (detail) } @else { (context.placeholder()) } }
                }
            }
            td data-label="Severity" { span class=(class) { (problem.severity.name()) } }
            td.nowrap data-label="Since" { span { (context.ago(problem.since)) " ago" } }
            td data-label="Remedy" { span { (remedy(&problem.remedy)) } }
        }
    }
}

/// Formats the quoted commands in a remedy as code. An apostrophe within a word is not a quote.
fn remedy(text: &str) -> Markup {
    let is_opening =
        |(index, _): &(usize, &str)| *index == 0 || text[..*index].ends_with([' ', '(']);
    let opening = text.match_indices('\'').find(is_opening);
    let quoted =
        opening.and_then(|(index, _)| Some((&text[..index], text[index + 1..].split_once('\'')?)));
    match quoted {
        Some((before, (command, after))) => html! { (before) code { (command) } (remedy(after)) },
        None => html! { (text) },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_commands_are_rendered_as_escaped_code() {
        assert_eq!(
            remedy("Check the job's <url>, and run 'aurora <b>'.").into_string(),
            "Check the job's &lt;url&gt;, and run <code>aurora &lt;b&gt;</code>."
        );
    }
}
