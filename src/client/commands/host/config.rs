//! `aurora host config`.

use crate::args::HostConfig;
use crate::commands::doctor::{CRITICAL, WARNING};
use crate::context::Context;
use crate::exit::{CommandError, Exit, Outcome};
use serde_json::{Value, json};
use std::path::PathBuf;

/// Longer flags do not widen the first column.
const WIDTH_MAX: usize = 56;

/// Checks the configuration of this host's daemons. It depends on their flags, so the executable provides it.
pub type InspectHost = fn() -> Vec<DaemonConfig>;

/// The configuration that the next start of a daemon would use.
#[derive(Clone, Debug, Default)]
pub struct DaemonConfig {
    /// The name of the service.
    pub name: &'static str,
    /// The flags that have a value.
    pub flags: Vec<EffectiveFlag>,
    /// Why the start would fail.
    pub error: Option<String>,
    /// Settings that are lost.
    pub warnings: Vec<String>,
    /// Findings that need no action.
    pub notes: Vec<String>,
    /// The files that were left out, because this user cannot read them.
    pub unreadable: Vec<PathBuf>,
    /// Why the daemon's configuration could not be checked.
    pub unchecked: Option<String>,
    /// A file that has changed since the running daemon read it.
    pub changed: Option<PathBuf>,
    /// The address of a scheduler for local clients.
    pub url: Option<String>,
}

/// A flag of a daemon.
#[derive(Clone, Debug)]
pub struct EffectiveFlag {
    /// The name, without a dash.
    pub name: &'static str,
    /// The value, with secrets masked.
    pub value: String,
    /// Where it was set; `None` for the built-in default.
    pub source: Option<String>,
}

pub(super) fn config(ctx: &mut Context<'_>, args: &HostConfig) -> Outcome {
    let mut daemons = ctx.inspect_host.map_or_else(Vec::new, |it| it());
    if daemons.is_empty() {
        let message = "No packaged scheduler or agent to check: run this command on one of the cluster's hosts";
        return Err(CommandError::new(Exit::InvalidCommand, message));
    }
    for daemon in &mut daemons {
        daemon.flags.retain(|it| args.all || it.source.is_some());
        let unchecked = daemon.unchecked.iter();
        (daemon.warnings).extend(unchecked.map(|it| format!("nothing was checked: {it}")));
        daemon.warnings.extend(daemon.unreadable.iter().map(|it| {
            let file = it.display();
            format!(
                "the list is incomplete, because you cannot read {file}; run this command with sudo"
            )
        }));
    }
    if ctx.json {
        let daemons = Value::from_iter(daemons.iter().map(to_json));
        ctx.print_pretty(&json!({"daemons": daemons}));
    } else {
        ctx.print_block(&Vec::from_iter(daemons.iter().map(describe)).join("\n\n"));
    }
    Ok(if daemons.iter().any(|it| it.error.is_some()) {
        CRITICAL
    } else if daemons.iter().any(|it| !it.warnings.is_empty()) {
        WARNING
    } else {
        Exit::Ok
    })
}

fn describe(daemon: &DaemonConfig) -> String {
    let assignment = |it: &EffectiveFlag| format!("-{}={}", it.name, it.value);
    let widths = daemon.flags.iter().map(|it| assignment(it).chars().count());
    let width = widths.max().unwrap_or(0).min(WIDTH_MAX);
    let mut lines = vec![format!("{}:", daemon.name)];
    for flag in &daemon.flags {
        let source = flag.source.as_deref().unwrap_or("default");
        lines.push(format!("  {:width$}  # {source}", assignment(flag)));
    }
    lines.extend(daemon.notes.iter().map(|it| format!("NOTE: {it}")));
    lines.extend(daemon.warnings.iter().map(|it| format!("WARNING: {it}")));
    lines.extend(daemon.error.iter().map(|it| format!("ERROR: {it}")));
    lines.join("\n")
}

fn to_json(daemon: &DaemonConfig) -> Value {
    let flag =
        |it: &EffectiveFlag| json!({"name": it.name, "value": it.value, "source": it.source});
    json!({
        "name": daemon.name,
        "flags": Value::from_iter(daemon.flags.iter().map(flag)),
        "error": daemon.error,
        "warnings": daemon.warnings,
        "notes": daemon.notes,
    })
}
