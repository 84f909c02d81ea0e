//! Conversions between API types and model types. No other module depends on both.
//!
//! Only types are checked here; semantic validation happens later. Sets lose duplicates and resources are summed, so a
//! caller that rejects duplicates must check before converting.

mod from_wire;
mod runtime;
mod to_wire;
mod update;

pub use from_wire::{
    ConvertError, format_key, instance_ids, job_configuration, job_key, resource_amounts,
    schedule_status, sla_policy, task_config,
};
pub use runtime::{runtime_config, runtime_config_to_wire};
pub use to_wire::{
    job_configuration_to_wire, job_key_to_wire, quota_to_wire, scheduled_task_to_wire,
    status_to_wire, task_config_to_wire,
};

pub use update::{
    instance_event_to_wire, metadata, ranges_to_wire, update_event_to_wire, update_failure_to_wire,
    update_instructions_to_wire, update_key, update_key_to_wire, update_settings,
    update_settings_to_wire, update_state_to_wire, update_status, update_summary_to_wire,
};

#[cfg(test)]
mod tests;
