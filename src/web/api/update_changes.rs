//! Methods that start and change job updates.

use super::respond::Handled;
use super::respond::{self, Rejection};
use super::{Api, Origin, validate};
use aurora_engine::command::Command;
use aurora_engine::command::{UpdateChange, UpdateCommand, UpdateRequest};
use aurora_model::UpdateKey;
use aurora_policy::update::{check_metadata, check_settings};
use aurora_storage::{Reply, ReplyResult};
use aurora_thrift::api::*;
use aurora_thrift::convert;
use aurora_thrift::service::{PulseJobUpdate, StartJobUpdate};
use std::sync::Arc;

/// Maximum length of the message of an update command, in characters.
pub(super) const MAX_MESSAGE: usize = 1_024;

impl Api {
    pub(super) async fn start_job_update(
        &self,
        origin: Origin<'_>,
        args: StartJobUpdate,
    ) -> Handled {
        let message = validate_message(args.message)?;
        let request = self.update_request(args.request.as_ref(), true)?;
        let job = request.config.job.clone();
        let command = UpdateCommand::Start {
            request: Box::new(request),
            message,
            user: origin.user(),
        };
        self.submit_deployed(origin, job, Command::Update(command), args.deployment)
            .await
    }

    pub(super) async fn change_update(
        &self,
        origin: Origin<'_>,
        change: UpdateChange,
        key: Option<JobUpdateKey>,
        text: Option<String>,
    ) -> Handled {
        let message = validate_message(text)?;
        let key = respond::asserted_update(key.as_ref())?;
        let command = UpdateCommand::Change {
            key,
            change,
            message,
            user: origin.user(),
        };
        self.submit(origin, Command::Update(command)).await
    }

    pub(super) async fn pulse_job_update(
        &self,
        origin: Origin<'_>,
        args: PulseJobUpdate,
    ) -> Handled {
        let key = respond::asserted_update(args.key.as_ref())?;
        let command = UpdateCommand::Pulse { key };
        self.submit(origin, Command::Update(command)).await
    }

    /// Converts and validates an update request. Its settings are checked only if `strict` is set.
    ///
    /// # Errors
    ///
    /// Returns the rejection for the client.
    pub(super) fn update_request(
        &self,
        request: Option<&JobUpdateRequest>,
        strict: bool,
    ) -> Result<UpdateRequest, Rejection> {
        let request = respond::required(request, "request")?;
        let config = respond::required(request.task_config.as_ref(), "taskConfig")?;
        let settings = request.settings.clone().unwrap_or_default();
        let settings = convert::update_settings(&settings)?;
        let count = u32::try_from(request.instance_count).unwrap_or(0);
        if strict {
            let plain = convert::task_config(config)?;
            let limit = self.config.get().rules.max_update_failures;
            check_settings(&settings, &plain, count, limit)?;
        }
        let metadata = convert::metadata(&request.metadata);
        check_metadata(&metadata)?;
        let mut config = validate::task(&self.config.get().rules, config, count)?;
        self.choose_network(&mut config);
        self.inherit_rebuild(request.task_config.as_ref(), &mut config);
        self.check_exposed_ports(&config)?;
        Ok(UpdateRequest {
            config: Arc::new(config),
            instance_count: count,
            settings,
            metadata,
        })
    }

    /// Converts a reply and its payload into a response.
    pub(super) fn response_to(&self, reply: Reply) -> Response {
        let result = reply.result.as_ref().map(|result| match result {
            ReplyResult::Pulse(status) => {
                let status = Some(match status {
                    aurora_model::PulseStatus::Ok => JobUpdatePulseStatus::Ok,
                    aurora_model::PulseStatus::Finished => JobUpdatePulseStatus::Finished,
                });
                PulseJobUpdateResult { status }.into()
            }
            ReplyResult::Update(key) => self.started(key).into(),
            ReplyResult::Undo(jobs) => crate::undo::to_wire(jobs).into(),
        });
        Response {
            result,
            ..respond::replied(reply)
        }
    }

    fn started(&self, key: &UpdateKey) -> StartJobUpdateResult {
        // The published tables are at least as new as the reply.
        let tables = self.scheduler.tables();
        let record = tables.updates().get(key);
        let summary = record.map(|record| convert::update_summary_to_wire(record.update()));
        StartJobUpdateResult {
            key: Some(convert::update_key_to_wire(key)),
            update_summary: summary,
        }
    }
}

pub(super) fn validate_message(text: Option<String>) -> Result<Option<String>, Rejection> {
    let text = text.filter(|text| !text.is_empty());
    match text.as_ref().map_or(0, |text| text.chars().count()) {
        0..=MAX_MESSAGE => Ok(text),
        _ => Err(respond::error(format!(
            "A message may have at most {MAX_MESSAGE} characters."
        ))),
    }
}
