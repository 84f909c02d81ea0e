//! Shows requests that have failed. Paths can contain tokens, so they are shown like logs.

use super::Api;
use aurora_access::Caller;
use aurora_base::clock;
use aurora_model::mask::Mask;
use aurora_model::{JobKey, ReadPolicy, RequestExample, Symptom};
use aurora_thrift::api::{FailedRequest, FailedRequests};

impl Api {
    /// Returns the requests to the current version that have failed most often, if `caller` may see them.
    pub async fn most_failed_requests(
        &self,
        caller: &Caller,
        job: &JobKey,
    ) -> Option<FailedRequests> {
        let version = self.scheduler.tables().job_record(job)?.current().number;
        let usage = self.scheduler.usage();
        let examples = usage.read(|it| Some(it.requests(job)?.examples(clock::now(), version)))?;
        if examples.is_empty() {
            return None;
        }
        self.show_requests(caller, job, &examples).await
    }

    pub(super) async fn show_requests(
        &self,
        caller: &Caller,
        job: &JobKey,
        examples: &[RequestExample],
    ) -> Option<FailedRequests> {
        let policy = if self.access.is_open() {
            ReadPolicy::Public
        } else {
            ReadPolicy::Private
        };
        if !self.access.shows_output(policy, caller, job).await {
            return None;
        }
        let mask = self.secret_mask(job);
        let to_wire = |it: &RequestExample| FailedRequest {
            request: Some(mask.text(&it.request)),
            status: (it.status != 0).then_some(it.status.into()),
            is_truncated: (it.symptom == Symptom::Unanswered && it.status != 0).then_some(true),
            count: Some(it.count.max(1).cast_signed()),
        };
        let examples = examples.iter().map(to_wire).collect();
        Some(FailedRequests { examples })
    }

    /// The host that has forwarded a request may run no task of the job, so only the scheduler can mask the request's
    /// path. The path may contain any version of a secret that the job's environment has.
    fn secret_mask(&self, job: &JobKey) -> Mask {
        let tables = self.scheduler.tables();
        let secrets = tables.secrets();
        let reader = secrets.reader(self.secret_cipher.as_deref(), &self.cluster_name);
        let mut values = Vec::new();
        for secret in secrets.all() {
            if secret.id.role == job.role() && secret.id.environment == job.environment() {
                values.extend(reader.open(secret));
            }
        }
        Mask::new(&values)
    }
}
