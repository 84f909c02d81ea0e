//! Methods that read job updates.

use super::Api;
use super::overlap;
use super::redact::{self, Hidden};
use super::respond::Handled;
use super::respond::{self, Listing, ReadResult, Rejection};
use crate::timeouts;
use aurora_access::Caller;
use aurora_base::{clock, stats};
use aurora_model::{InstanceConfig, InstanceId, JobKey, TaskConfig, UpdateKey, UpdateStatus};
use aurora_policy::update::group;
use aurora_storage::{Tables, UpdateRecord};
use aurora_thrift::api::*;
use aurora_thrift::convert;
use aurora_thrift::service::{GetJobUpdateDetails, GetJobUpdateDiff, GetJobUpdateSummaries};
use aurora_thrift::stream::Rows;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A validated query for updates.
struct Query {
    role: Option<String>,
    key: Option<UpdateKey>,
    job: Option<JobKey>,
    user: Option<String>,
    statuses: BTreeSet<UpdateStatus>,
    offset: usize,
    limit: usize,
}

impl Query {
    fn new(query: &JobUpdateQuery) -> Result<Self, Rejection> {
        let key = query.key.as_ref();
        let job = query.job_key.as_ref();
        let statuses = query.update_statuses.iter();
        Ok(Self {
            role: query.role.clone(),
            key: key.map(|key| convert::update_key(Some(key))).transpose()?,
            job: job.map(|job| convert::job_key(Some(job))).transpose()?,
            user: query.user.clone(),
            statuses: statuses.map(|s| convert::update_status(*s)).collect(),
            offset: usize::try_from(query.offset).unwrap_or(0),
            limit: match usize::try_from(query.limit).unwrap_or(0) {
                0 => usize::MAX,
                limit => limit,
            },
        })
    }

    fn matches(&self, record: &UpdateRecord) -> bool {
        let (update, key) = (record.update(), record.key());
        self.role.as_ref().is_none_or(|role| role == key.job.role())
            && self.key.as_ref().is_none_or(|wanted| wanted == key)
            && self.job.as_ref().is_none_or(|job| *job == key.job)
            && self.user.as_ref().is_none_or(|user| *user == update.user)
            && (self.statuses.is_empty() || self.statuses.contains(&record.status()))
    }

    /// Returns the matching updates, most recently modified first, then by key.
    fn run(&self, tables: &Tables) -> Vec<Arc<UpdateRecord>> {
        let start = clock::now();
        let found = self.found(tables);
        stats::global()
            .sliding("job_update_store_fetch_details_query", "nanos")
            .record_nanos(clock::now().since(start));
        found
    }

    fn found(&self, tables: &Tables) -> Vec<Arc<UpdateRecord>> {
        let updates = tables.updates();
        let job = self.job.as_ref();
        let mut found: Vec<&Arc<UpdateRecord>> = match (&self.key, job) {
            (Some(key), _) => updates.get(key).into_iter().collect(),
            (None, Some(job)) => updates.of_job(job).collect(),
            (None, None) => updates.all().collect(),
        };
        found.retain(|record| self.matches(record));
        found.sort_by_key(|record| std::cmp::Reverse(record.modified()));
        let page = found.into_iter().skip(self.offset).take(self.limit);
        page.cloned().collect()
    }
}

fn summary(record: &UpdateRecord) -> JobUpdateSummary {
    let state = convert::update_state_to_wire(record.status(), record.created(), record.modified());
    JobUpdateSummary {
        state: Some(state),
        ..convert::update_summary_to_wire(record.update())
    }
}

fn details(tables: &Tables, record: &UpdateRecord, hidden: &Hidden) -> JobUpdateDetails {
    let events = record.events().iter();
    let instance_events = record.instance_events().iter();
    let mut details = JobUpdateDetails {
        update: Some(JobUpdate {
            summary: Some(summary(record)),
            instructions: Some(convert::update_instructions_to_wire(record.update())),
        }),
        failed_requests: None,
        is_serving: tables.is_serving(record).then_some(true),
        update_events: events.map(convert::update_event_to_wire).collect(),
        instance_events: instance_events
            .map(convert::instance_event_to_wire)
            .collect(),
    };
    if hidden.contains(&record.key().job) {
        redact::update(&mut details);
    }
    details
}

impl Api {
    pub(super) async fn get_job_update_summaries(
        &self,
        args: &GetJobUpdateSummaries,
    ) -> ReadResult {
        let query = respond::required(args.job_update_query.as_ref(), "jobUpdateQuery")?;
        let query = Query::new(query)?;
        let found = query.run(&*self.scheduler.read().await?);
        let update_summaries = found.iter().map(|record| summary(record)).collect();
        Ok(respond::found(GetJobUpdateSummariesResult {
            update_summaries,
        }))
    }

    pub(super) async fn get_job_update_details(
        &self,
        caller: &Caller,
        args: &GetJobUpdateDetails,
    ) -> Handled {
        Ok(match &args.query {
            Some(query) => self.update_details_by_query(caller, query).await?.into(),
            None => self.update_details_by_key(caller, args).await?.into(),
        })
    }

    async fn update_details_by_query(&self, caller: &Caller, query: &JobUpdateQuery) -> Listing {
        let (query, tables) = (Query::new(query)?, self.scheduler.read().await?);
        let found = query.run(&tables);
        let jobs: Vec<&JobKey> = found.iter().map(|record| &record.key().job).collect();
        let hidden = self.hidden(caller, jobs).await?;
        let failed_requests = match (&query.key, found.first()) {
            (Some(_), Some(record)) => self.failed_requests(caller, record).await,
            _ => None,
        };
        let rows = Rows::new(found, move |record| JobUpdateDetails {
            failed_requests: failed_requests.clone(),
            ..details(&tables, record, &hidden)
        });
        let empty = GetJobUpdateDetailsResult::default();
        Ok((ResponseResult::GetJobUpdateDetailsResult(empty), rows))
    }

    /// Returns the requests that caused an update to fail, for a client that follows the update.
    async fn failed_requests(
        &self,
        caller: &Caller,
        record: &UpdateRecord,
    ) -> Option<FailedRequests> {
        let view = self.scheduler.view();
        let job = &record.key().job;
        let found = view
            .failed_requests
            .get(job)
            .filter(|it| it.0 == *record.key());
        let is_recent = clock::wall().since(record.modified()) < timeouts::FAILED_REQUESTS_SHOWN;
        let (_, examples) = found.filter(|_| is_recent)?;
        self.show_requests(caller, job, examples).await
    }

    async fn update_details_by_key(
        &self,
        caller: &Caller,
        args: &GetJobUpdateDetails,
    ) -> ReadResult {
        if args.key.is_none() {
            return Err(respond::error("Either key or query must be set."));
        }
        let key = convert::update_key(args.key.as_ref())?;
        let tables = self.scheduler.read().await?;
        let Some(record) = tables.updates().get(&key) else {
            return Err(respond::invalid(format!("Invalid update: {key}")));
        };
        let hidden = self.hidden(caller, [&key.job]).await?;
        let result = GetJobUpdateDetailsResult {
            details: Some(details(&tables, record, &hidden)),
            details_list: Vec::new(),
        };
        let warning = "The key argument is deprecated, use the query argument instead";
        Ok(Response {
            result: Some(ResponseResult::GetJobUpdateDetailsResult(result)),
            ..respond::with(ResponseCode::Ok, [warning.to_owned()])
        })
    }

    pub(super) async fn get_job_update_diff(&self, args: &GetJobUpdateDiff) -> ReadResult {
        let mut request = self.update_request(args.request.as_ref(), false)?;
        self.resolve_secrets(&mut request.config).await?;
        let tables = self.scheduler.read().await?;
        let job = &request.config.job;
        if tables.cron_job(job).is_some() {
            return Err(respond::invalid("Cron jobs are not supported."));
        }
        let diff = match self.scheduler.view().update_diff(&tables, &request) {
            Ok(diff) => diff,
            Err(rejection) => return Ok(respond::replied(rejection)),
        };
        let overlap = if request.settings.overlap {
            Some(overlap::forecast(
                &self.forecast(&tables)?,
                &tables,
                &request,
                &diff,
            ))
        } else {
            None
        };
        let added = InstanceConfig {
            config: Arc::clone(&request.config),
            instances: diff.add,
        };
        let added = (!added.instances.is_empty()).then_some(added);
        Ok(respond::found(GetJobUpdateDiffResult {
            add: added.iter().map(config_group).collect(),
            remove: groups(&diff.remove),
            update: groups(&diff.update),
            unchanged: groups(&diff.unchanged),
            overlap: overlap.map(|(forecast, _)| forecast),
            drops_edition: None,
            takes_over: aurora_engine::replaced_update(&tables, &request).map(|_| true),
            switch_room: overlap.and_then(|(_, room)| room).map(u32::cast_signed),
        }))
    }
}

fn groups(running: &BTreeMap<InstanceId, Arc<TaskConfig>>) -> Vec<ConfigGroup> {
    group(running.iter()).iter().map(config_group).collect()
}

fn config_group(group: &InstanceConfig) -> ConfigGroup {
    ConfigGroup {
        config: Some(convert::task_config_to_wire(&group.config)),
        instances: convert::ranges_to_wire(&group.instances),
    }
}
