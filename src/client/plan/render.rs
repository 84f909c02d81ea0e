//! Formats the plan and the result of a deploy.

use super::application::Leftover;
use super::pin;
use super::step::{Action, Kind, Step};
use crate::render::fields;
use crate::render::layout::{Color, Line};
use aurora_base::format;
use aurora_model::ExposedPort;
use serde_json::{Value, json};

/// Formats the plan: one line per job, followed by its changed fields and its warnings.
pub(crate) fn plan(steps: &[Step], leftovers: &[Leftover], prune: bool) -> Vec<Line> {
    let row = |step: &Step| {
        [
            step.action.name().to_owned(),
            step.key.to_string(),
            summary(step),
        ]
    };
    let rows = steps
        .iter()
        .map(row)
        .chain(leftovers.iter().map(|it| leftover_row(it, prune)));
    let mut table = format::table(&rows.collect::<Vec<_>>()).into_iter();
    let mut lines = vec![(Color::Plain, "Plan:".to_owned())];
    for (step, line) in steps.iter().zip(&mut table) {
        lines.push((color(&step.action), format!("  {line}")));
        if step.action.is_change() && !step.fields.is_empty() {
            lines.extend(fields::lines(&step.fields, 6));
        }
        lines.extend(attention_lines(&step.major_changes));
        for warning in step
            .warnings
            .iter()
            .filter(|it| !step.major_changes.contains(it))
        {
            lines.push((Color::Yellow, format!("      Warning: {warning}")));
        }
        if step.action.is_change() || step.new_settings.is_some() {
            for hint in &step.hints {
                lines.push((Color::Plain, format!("      Note: {hint}")));
            }
        }
    }
    for (leftover, line) in leftovers.iter().zip(table) {
        let is_removed = prune && leftover.is_prunable;
        let color = if is_removed { Color::Red } else { Color::Plain };
        lines.push((color, format!("  {line}")));
        lines.extend(attention_lines(&leftover.major_changes));
    }
    lines
}

fn attention_lines(changes: &[String]) -> impl Iterator<Item = (Color, String)> {
    changes
        .iter()
        .map(|it| (Color::Red, format!("      Attention: {it}")))
}

fn color(action: &Action) -> Color {
    match action {
        Action::Create | Action::Start | Action::Run | Action::Schedule => Color::Green,
        Action::Update | Action::Scale => Color::Cyan,
        Action::AwaitUpdate(_) | Action::AwaitRun(_) => Color::Plain,
        Action::Unchanged => Color::Dim,
    }
}

fn leftover_row(leftover: &Leftover, prune: bool) -> [String; 3] {
    let (action, note) = match (leftover.is_prunable, prune) {
        (true, true) => ("remove", "no longer in the file"),
        (true, false) => ("keep", "no longer in the file; --prune removes it"),
        (false, _) => (
            "keep",
            "no longer in the file, or from another file of this name; \"aurora job remove\" removes it",
        ),
    };
    [action.to_owned(), leftover.key.to_string(), note.to_owned()]
}

/// Formats the jobs that have left the file as JSON. The first `done` of them have been handled.
pub(crate) fn leftovers_json(leftovers: &[Leftover], prune: bool, done: usize) -> Value {
    let job = |(at, it): (usize, &Leftover)| {
        let [action, job, _] = leftover_row(it, prune);
        json!({"job": job, "action": action, "removed": it.is_prunable && at < done})
    };
    leftovers.iter().enumerate().map(job).collect()
}

fn summary(step: &Step) -> String {
    let (config, count) = (&step.job.config, step.count());
    let instances = if count == 1 { "instance" } else { "instances" };
    let is_resized = matches!(step.action, Action::Scale | Action::Update)
        && step.current_count != count as usize;
    let what = match &config.cron_schedule {
        Some(schedule) => {
            let zone = config.cron_timezone.as_deref();
            format!(
                "{schedule} ({})",
                zone.unwrap_or("the scheduler's time zone, GMT by default")
            )
        }
        None if is_resized => format!("{} -> {count} {instances}", step.current_count),
        None => format!("{count} {instances}"),
    };
    let what = match step.per_host_count {
        Some(_) => format!("{what}, one per host"),
        None => what,
    };
    let what = match pin::describe(config) {
        Some(image) => format!("{what}, image {image}"),
        None => what,
    };
    match &step.note {
        Some(note) => format!("{what}; {note}"),
        None => what,
    }
}

/// Returns the state of a job whose step has completed.
pub(crate) fn result(step: &Step) -> &'static str {
    match (step.kind, &step.action) {
        (Kind::Service, _) => "running",
        (Kind::Batch, Action::Unchanged) => "already succeeded",
        (Kind::Batch, _) => "succeeded",
        (Kind::Cron, _) => "scheduled",
    }
}

/// Formats the addresses of the exposed ports. Returns `None` if there are none.
pub(crate) fn ports(steps: &[Step]) -> Option<String> {
    let row = |step: &Step, exposed: &ExposedPort| {
        let port = exposed.port;
        let address = if exposed.is_public {
            format!("port {port} of every host, on all addresses")
        } else {
            format!("localhost:{port} on every host")
        };
        [step.key.to_string(), exposed.name.clone(), address]
    };
    let mut rows = Vec::new();
    for step in steps {
        rows.extend(step.runtime.expose.iter().map(|it| row(step, it)));
        for name in &step.runtime.domains {
            rows.push([
                step.key.to_string(),
                "domain".to_owned(),
                format!("https://{name}"),
            ]);
        }
    }
    let lines = format::table(&rows);
    (!lines.is_empty()).then(|| format!("Exposed ports:\n  {}", lines.join("\n  ")))
}

/// Formats the plan as JSON. `results` holds the results of the steps completed so far.
pub(crate) fn json(steps: &[Step], results: &[String]) -> Value {
    let port = |it: &ExposedPort| json!({"name": it.name, "port": it.port, "public": it.is_public});
    let job = |(at, step): (usize, &Step)| {
        json!({
            "job": step.key.to_string(),
            "kind": step.kind.name(),
            "action": step.action.name(),
            "instances": {"from": step.current_count, "to": step.count()},
            "fields": fields::json(&step.fields),
            "cron_schedule": step.job.config.cron_schedule,
            "cron_timezone": step.job.config.cron_timezone,
            "expose": step.runtime.expose.iter().map(port).collect::<Value>(),
            "attention": step.major_changes,
            "warnings": step.warnings,
            "notes": step.hints,
            "result": results.get(at),
        })
    };
    steps.iter().enumerate().map(job).collect()
}
