//! Converts an `update_config` to update settings.

use super::node::ValidationError;
use aurora_thrift::api::{
    BatchJobUpdateStrategy, JobUpdateSettings, JobUpdateStrategy, QueueJobUpdateStrategy,
    VariableBatchJobUpdateStrategy,
};
use serde_json::Value;

/// Validates and converts an update config. Error paths are relative to it.
pub(super) fn settings(config: &Value) -> Result<JobUpdateSettings, ValidationError> {
    let integer = |name: &str| config[name].as_i64().unwrap_or_default();
    let (batch, watch) = (integer("batch_size"), integer("watch_secs"));
    let pulse = config.get("pulse_interval_secs").and_then(Value::as_i64);
    let strategy = config.get("update_strategy");
    let waits = config["wait_for_batch_completion"] == true;
    let reject =
        |name: &str, message: String| Err(ValidationError::new(format!(".{name}"), message));
    if batch <= 0 {
        return reject("batch_size", format!("must be more than 0, got {batch}"));
    }
    if watch < 0 {
        return reject("watch_secs", format!("must not be negative, got {watch}"));
    }
    if let Some(pulse) = pulse.filter(|pulse| *pulse < 60) {
        return reject(
            "pulse_interval_secs",
            format!("must be at least 60, got {pulse}"),
        );
    }
    if config["switch"] == true && (config["overlap"] == false || config["guarded"] == false) {
        let message = "cannot be combined with overlap=False or guarded=False; remove one of them. \
                       A service with data never overlaps, even with switch=True";
        return reject("switch", message.to_owned());
    }
    if strategy.is_some() && waits {
        let message = "cannot be combined with an update_strategy".to_owned();
        return reject("wait_for_batch_completion", message);
    }
    // Defaults are already filled in, so an explicit size of 1 looks like none.
    if strategy.is_some() && batch > 1 {
        let message =
            "cannot be combined with an update_strategy, which sets its own batch size".to_owned();
        return reject("batch_size", message);
    }
    let batch = int32("updateGroupSize", batch)?;
    let (group, waits, strategy) = match strategy {
        Some(strategy) => explicit(strategy)?,
        None => (batch, waits, fixed_size(batch, waits.then_some(false))),
    };
    let millis = |name: &str, secs: i64| int32(name, secs.saturating_mul(1000));
    Ok(JobUpdateSettings {
        update_group_size: group,
        max_per_instance_failures: int32(
            "maxPerInstanceFailures",
            integer("max_per_shard_failures"),
        )?,
        max_failed_instances: int32("maxFailedInstances", integer("max_total_failures"))?,
        min_wait_in_instance_running_ms: millis("minWaitInInstanceRunningMs", watch)?,
        rollback_on_failure: config["rollback_on_failure"] == true,
        wait_for_batch_completion: waits,
        block_if_no_pulses_after_ms: millis("blockIfNoPulsesAfterMs", pulse.unwrap_or(0))?,
        sla_aware: config["sla_aware"] == true,
        update_strategy: Some(strategy),
        update_only_these_instances: Vec::new(),
        guarded: config["guarded"].as_bool(),
        progress_deadline_secs: progress_deadline(config)?,
        overlap: (config["switch"] == true || config["overlap"] == true).then_some(true),
        switch: (config["switch"] == true).then_some(true),
        watch_traffic: (config["watch_traffic"] == false).then_some(false),
    })
}

fn progress_deadline(config: &Value) -> Result<Option<i32>, ValidationError> {
    match config["progress_deadline_secs"].as_i64() {
        Some(secs) if secs <= 0 => {
            let message = format!("must be more than 0, got {secs}");
            Err(ValidationError::new(".progress_deadline_secs", message))
        }
        secs => secs.map(|it| int32("progressDeadlineSecs", it)).transpose(),
    }
}

fn int32(name: &str, value: i64) -> Result<i32, ValidationError> {
    i32::try_from(value)
        .map_err(|_| ValidationError::new("", format!("{name} is out of range: {value}")))
}

/// Converts an explicit strategy. Returns group size, batch flag and strategy.
fn explicit(strategy: &Value) -> Result<(i32, bool, JobUpdateStrategy), ValidationError> {
    let sizes: Vec<i64> = match &strategy["batch_sizes"] {
        Value::Array(sizes) => sizes.iter().filter_map(Value::as_i64).collect(),
        _ => strategy["batch_size"].as_i64().into_iter().collect(),
    };
    let small: Option<Vec<i32>> = sizes
        .iter()
        .map(|size| i32::try_from(*size).ok().filter(|size| *size > 0))
        .collect();
    let group_sizes = small.filter(|sizes| !sizes.is_empty()).ok_or_else(|| {
        ValidationError::new(
            ".update_strategy",
            format!("batch sizes must be more than 0, got {sizes:?}"),
        )
    })?;
    let pauses = strategy
        .get("autopause_after_batch")
        .map(|flag| flag == true);
    if strategy.get("batch_sizes").is_none() {
        let size = group_sizes[0];
        return Ok((size, pauses.is_some(), fixed_size(size, pauses)));
    }
    let strategy = VariableBatchJobUpdateStrategy {
        group_sizes,
        autopause_after_batch: pauses == Some(true),
    };
    Ok((1, false, JobUpdateStrategy::VarBatchStrategy(strategy)))
}

/// Returns a batch strategy if `autopause` is set, otherwise a queue strategy.
fn fixed_size(group_size: i32, autopause: Option<bool>) -> JobUpdateStrategy {
    match autopause {
        Some(autopause_after_batch) => JobUpdateStrategy::BatchStrategy(BatchJobUpdateStrategy {
            group_size,
            autopause_after_batch,
        }),
        None => JobUpdateStrategy::QueueStrategy(QueueJobUpdateStrategy { group_size }),
    }
}
