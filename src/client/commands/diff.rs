//! `aurora job diff`: compares a job file with the running job.

use crate::args::Diff;
use crate::convert;
use crate::exit::{CommandError, Exit, Outcome};
use crate::key::ClusterJob;
use crate::plan::changes::{Changes, Replaced};
use crate::plan::cron_job::{CronJob, schedule_changes, warn_about_time_zone};
use crate::plan::request::{Update, populated, update_diff};
use crate::render::diff::{dump, ranges};
use crate::render::fields::{self, Difference};
use crate::session::{JobSource, Session};
use aurora_thrift::api::ConfigSummaryResult;
use aurora_thrift::api::{ConfigGroup, JobConfiguration, Range, TaskConfig};
use aurora_thrift::service::{GetConfigSummary, Request};
use serde_json::{Value, json};
use std::io::Write;
use std::process::Command;
use tempfile::NamedTempFile;

/// Shows which instances would be added, removed, updated or left unchanged.
pub(crate) fn diff(session: &mut Session<'_, '_>, args: &Diff) -> Outcome {
    let source = JobSource::new(&args.config_file, &args.bind, args.read_json);
    let spec = args.spec.resolve_in(session, &source)?;
    let key = &spec.key;
    let job = session.load_job_to_compare(key, &source)?;
    let configuration = job.config;
    let count = u32::try_from(configuration.instance_count).unwrap_or(0);
    let local = populated(session, &key.cluster, configuration.clone(), None)?;
    let from = args
        .from
        .as_ref()
        .map(|it| it.resolve(session))
        .transpose()?;
    let source = from.as_ref().unwrap_or(key);
    let is_cron = configuration.cron_schedule.is_some();
    let cron = if is_cron {
        CronJob::find(session, source)?
    } else {
        CronJob::scheduled(session, source)?
    };
    let only = spec.instances.as_ref();
    let instances = match (&cron, &job.update) {
        // A cron job's tasks, if any, belong to its last run, so compare with the template.
        (Some(cron), _) => Changes::between(&[template_group(&cron.config)], &local, count, only),
        (None, Ok(settings)) if source == key && !is_cron => {
            let update = Update::new(&configuration, convert::update_settings(settings, only));
            Changes::new(&update_diff(session, &key.cluster, &update)?, &local)
        }
        (None, _) => Changes::between(&remote_groups(session, source)?, &local, count, only),
    };
    let change = Change {
        instances,
        schedule: schedule_changes(cron.as_ref().map(|it| &it.config), &configuration),
        is_stopped: cron.is_some_and(|it| it.is_stopped),
    };
    show(session, &local, &change)?;
    if is_cron {
        warn_about_time_zone(session, key, &configuration);
    }
    Ok(Exit::Ok)
}

fn template_group(job: &JobConfiguration) -> ConfigGroup {
    ConfigGroup {
        config: job.task_config.clone(),
        instances: vec![Range {
            first: 0,
            last: job.instance_count - 1,
        }],
    }
}

fn remote_groups(session: &mut Session<'_, '_>, key: &ClusterJob) -> Outcome<Vec<ConfigGroup>> {
    let request = Request::GetConfigSummary(Box::new(GetConfigSummary {
        job: Some(convert::job_key(&key.job)),
    }));
    let result: Option<ConfigSummaryResult> = session.query(&key.cluster, &request)?;
    Ok(result.and_then(|it| it.summary).unwrap_or_default().groups)
}

/// The effect of a job file on a job.
struct Change {
    instances: Changes,
    /// Changes to the cron schedule.
    schedule: Vec<Difference>,
    /// Whether the cron job is currently stopped.
    is_stopped: bool,
}

impl Change {
    fn json(&self) -> Value {
        let replaced =
            |it: &Replaced| json!({"instances": it.instances, "fields": fields::json(&it.fields)});
        let mut json = json!({
            "add": self.instances.add,
            "remove": self.instances.remove,
            "update": self.instances.update.iter().map(replaced).collect::<Value>(),
            "unchanged": self.instances.unchanged,
        });
        if !self.schedule.is_empty() {
            json["schedule"] = fields::json(&self.schedule);
        }
        if self.is_stopped {
            json["stopped"] = true.into();
        }
        json
    }
}

fn show(session: &mut Session<'_, '_>, local: &TaskConfig, change: &Change) -> Outcome<()> {
    if session.ctx.json {
        let text = change.json().to_string();
        session.ctx.print_json(&text);
        return Ok(());
    }
    let ctx = &mut *session.ctx;
    ctx.print("This job update will:");
    if change.is_stopped {
        ctx.print("resume the stopped cron job");
    }
    if !change.schedule.is_empty() {
        ctx.print("change the schedule:");
        ctx.print_colored(&fields::lines(&change.schedule, 2));
    }
    let change = &change.instances;
    if !change.add.is_empty() {
        ctx.print(&format!("add instances: {}", ranges(&change.add)));
    }
    if !change.remove.is_empty() {
        ctx.print(&format!("remove instances: {}", ranges(&change.remove)));
    }
    let viewer = ctx.settings.diff_viewer.clone();
    for replaced in &change.update {
        ctx.print(&format!(
            "update instances: {}",
            ranges(&replaced.instances)
        ));
        ctx.print_block("with diff:\n");

        match &viewer {
            // The viewer may add colors; its input is already escaped.
            Some(viewer) => ctx.print_raw(&compare(viewer, &dump(&replaced.config), &dump(local))?),
            None => {
                ctx.print_colored(&fields::lines(&replaced.fields, 0));
                ctx.print("");
            }
        }
    }
    if !change.unchanged.is_empty() {
        ctx.print(&format!(
            "not change instances: {}",
            ranges(&change.unchanged)
        ));
    }
    Ok(())
}

/// Writes `text` to a file with mode 0600 that is removed on drop.
fn temp_file(text: &str) -> std::io::Result<NamedTempFile> {
    let mut file = NamedTempFile::with_prefix("aurora-diff-")?;
    file.write_all(text.as_bytes())?;
    Ok(file)
}

/// Runs the user's diff program on two strings and returns its output.
fn compare(program: &str, remote: &str, local: &str) -> Outcome<String> {
    let failed = |reason: String| CommandError::failure(format!("{program} failed: {reason}"));
    let mut words = program.split_whitespace();
    let name = words
        .next()
        .ok_or_else(|| failed("empty command".to_owned()))?;
    let write = |text: &str| temp_file(text).map_err(|error| failed(error.to_string()));
    let (remote, local) = (write(remote)?, write(local)?);
    let output = Command::new(name)
        .args(words)
        .args([remote.path(), local.path()])
        .stdin(std::process::Stdio::inherit())
        .stderr(std::process::Stdio::inherit())
        .output()
        .map_err(|error| failed(error.to_string()))?;
    // Diff programs exit with 1 if the files differ.
    match output.status.code() {
        Some(0 | 1) => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        _ => Err(failed(output.status.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn external_diff_output_and_failures_are_reported() {
        let text = compare("diff -u", "a\n", "b\n").unwrap();
        assert!(text.contains("-a") && text.contains("+b"), "{text}");
        assert_eq!(compare("false", "", "").unwrap(), "");
        assert_eq!(
            compare("no-such-program", "", "").unwrap_err().exit,
            Exit::CommandFailure
        );
    }
}
