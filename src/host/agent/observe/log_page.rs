//! The log viewer page: shows the tail of a log and follows new output.

use super::follow::{self, CHUNK, LogOffset, Part};
use super::pages::{badge, link, result};
use super::sandbox::open_file;
use super::target::Target;
use super::tasks::{Process, Run, RunState, TaskView};
use aurora_assets::ansi::{self, Style};
use aurora_protocol::observer::{ObserverReply, PageContent};
use maud::{Markup, html};
use serde_json::json;

/// Maximum number of runs of a process that are linked, latest first.
const RUNS: usize = 10;

/// A stream of one run of a process.
#[derive(Clone, Copy, Debug)]
struct Stream<'a> {
    process: &'a str,
    run: u32,
    kind: &'a str,
}

impl<'a> Stream<'a> {
    /// Returns the stream that this path belongs to, if any.
    fn of(path: &'a str) -> Option<Self> {
        let mut parts = path.strip_prefix(".logs/")?.split('/');
        let stream = Self {
            process: parts.next()?,
            run: parts.next()?.parse().ok()?,
            kind: parts
                .next()
                .filter(|kind| matches!(*kind, "stdout" | "stderr"))?,
        };
        parts.next().is_none().then_some(stream)
    }

    fn link(self, task: &TaskView) -> String {
        let Self { process, run, kind } = self;
        link("logs", task, &format!("{process}/{run}/{kind}"))
    }
}

/// Returns a link to the output most likely to explain why a task terminated: that of the last failed process, or else
/// of a running one. Prefers stderr if it is not empty. Returns `None` if nothing has run.
pub(super) fn most_relevant_log(task: &TaskView) -> Option<String> {
    let runs = task.processes.iter();
    let runs = runs.filter_map(|(name, process)| Some((name, process.runs.last()?)));
    let weight = |run: &Run| match run.state {
        RunState::Failed(_) | RunState::Killed(_) | RunState::NotStarted(_) => 2,
        RunState::Running(_) => 1,
        RunState::Success => 0,
    };
    let (process, run) = runs.max_by_key(|(_, run)| (weight(run), run.stop_ms, run.start_ms))?;
    let errors = format!(".logs/{process}/{}/stderr", run.number);
    let errors = open_file(&task.sandbox, &errors).and_then(|file| file.metadata());
    let has_errors = errors.is_ok_and(|meta| meta.len() > 0);
    let stream = Stream {
        process,
        run: run.number,
        kind: if has_errors { "stderr" } else { "stdout" },
    };
    Some(stream.link(task))
}

/// Returns the output after a position, for the page's script.
pub(super) fn after(task: &TaskView, path: &str, target: &Target) -> Option<ObserverReply> {
    let Some(position) = target.query("after").and_then(LogOffset::parse) else {
        let reason = "after must be the position from an earlier response";
        return Some(ObserverReply::Invalid(reason.to_owned()));
    };
    let found = task.files().locate(path);
    let part = follow::after(&found.tree, &found.path, position).ok()?;
    let mut style = Style::parse(
        target
            .query("style")
            .filter(|_| !part.has_gap)
            .unwrap_or("0"),
    );
    let spans = ansi::spans(&part.text, &mut style).into_iter();
    let spans: Vec<_> = spans.map(|it| (it.style.classes(), it.text)).collect();
    let response = json!({
        "text": part.text, "next": part.next.text(), "gap": part.has_gap, "spans": spans, "style": style.to_string(),
    });
    Some(ObserverReply::Json(response.to_string()))
}

/// Renders the page of a file. Returns `None` if it does not exist, unless it is a stream that may still be created.
pub(super) fn page(task: &TaskView, path: &str) -> Option<ObserverReply> {
    let stream = Stream::of(path);
    let found = task.files().locate(path);
    let part = follow::end(&found.tree, &found.path).ok();
    if part.is_none() && stream.is_none() {
        return None;
    }
    let title = match stream {
        Some(stream) => format!("{} of {}", stream.kind, stream.process),
        None => format!("/{path}"),
    };
    let content = html! {
        @if let Some(stream) = stream { (switches(task, stream)) }
        (log(task, path, part.as_ref()))
    };
    Some(ObserverReply::Page(PageContent {
        title,
        html: content.into_string(),
        has_tail: true,
    }))
}

/// The state of the run, and links to the other stream, the other runs and the other processes.
fn switches(task: &TaskView, now: Stream<'_>) -> Markup {
    let runs = |process: &Process| {
        process
            .runs
            .iter()
            .rev()
            .take(RUNS)
            .cloned()
            .collect::<Vec<_>>()
    };
    let process = task.processes.get(now.process);
    let all = process.map(runs).unwrap_or_default();
    let this = all.iter().find(|run| run.number == now.run);
    let choice = |name: &str, is_now: bool, stream: Stream<'_>| {
        html! { a.filter href=(stream.link(task)) aria-current=[is_now.then_some("true")] { (name) } }
    };
    html! {
        p {
            "Run " (now.run) " "
            @if let Some(run) = this { (badge(run.state.name())) " " (result(run)) }
            " " span.soft { "instance " (task.order.instance) }
        }
        nav.filters aria-label="output" {
            @for kind in ["stdout", "stderr"] { (choice(kind, kind == now.kind, Stream { kind, ..now })) }
            @if all.len() > 1 {
                @for run in &all {
                    (choice(&format!("run {}", run.number), run.number == now.run, Stream { run: run.number, ..now }))
                }
            }
            @if task.processes.len() > 1 {
                @for (name, other) in task.processes.iter().filter(|(name, _)| *name != now.process) {
                    @if let Some(run) = other.runs.last() {
                        (choice(name, false, Stream { process: name, run: run.number, ..now }))
                    }
                }
            }
        }
    }
}

fn log(task: &TaskView, path: &str, part: Option<&Part>) -> Markup {
    let next = part.map_or_else(|| "0-0".to_owned(), |part| part.next.text());
    let mut style = Style::default();
    let spans = ansi::spans(part.map_or("", |part| &part.text), &mut style);
    html! {
        div #tools data-keep {
            form.inline #find hidden {
                label { input #follow type="checkbox" checked; " Follow" }
                label { input #wrap type="checkbox" checked; " Wrap lines" }
                input #word type="search" aria-label="Find in this output" placeholder="Find";
                button type="submit" { "Next" }
                output #found {}
            }
            p {
                a href=(link("download", task, path)) { "Download" } " "
                @if part.is_some_and(|part| part.has_gap) {
                    span.soft { "Showing the last " (CHUNK >> 10) " KB. Older output is in the download and in " }
                    a href=(link("browse", task, path.rsplit_once('/').map_or("", |(above, _)| above))) {
                        "the rotated files"
                    }
                }
                noscript { " " a href=(link("file", task, path)) { "Reload" } " to see new output." }
            }
        }
        pre.log #tail tabindex="0" role="region" aria-label="output" data-keep data-next=(next)
            data-style=(style) data-source=(link("follow", task, path)) {
            @for span in spans {
                @if span.style == Style::default() { (span.text) }
                @else { span class=(span.style.classes()) { (span.text) } }
            }
        }
        p.soft #status role="status" data-keep { @if part.is_none() { "No output yet." } }
    }
}
