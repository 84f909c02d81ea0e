//! Authorization of reads, by the [`ReadPolicy`].

use super::{Access, AccessError, Caller, Claim, Mechanism, job_permission};
use aurora_model::{JobKey, ReadPolicy};
use aurora_net::network::PublicNetworks;
use std::collections::BTreeSet;

/// The permission to read a job's output.
const OUTPUT: &str = "taskOutput";

/// The permission that a denied read of a configuration names.
const UPDATE: &str = "startJobUpdate";

/// Permission for any of these reveals a job's configuration. Clients read the configuration to plan a change, so users
/// who can deploy must never receive a redacted one.
const REVEALING: [&str; 5] = [
    OUTPUT,
    UPDATE,
    "createJob",
    "scheduleCronJob",
    "replaceCronTemplate",
];

impl Access {
    /// Returns the policy for the output and files of tasks, which is at least as strict as that for other reads.
    pub fn output_policy(&self) -> ReadPolicy {
        self.output_policy
    }

    /// Returns whether the caller may see details of the cluster, such as paths and flags.
    pub fn shows_internals(&self, caller: &Caller) -> bool {
        caller.is_authenticated() || self.read_policy == ReadPolicy::Public
    }

    /// Rejects an anonymous caller with a public address outside `networks`. Call [`Access::identify`] afterwards.
    ///
    /// # Errors
    ///
    /// The reason for the denial.
    pub async fn admit(
        &self,
        claim: Claim<'_>,
        networks: &PublicNetworks,
    ) -> Result<(), AccessError> {
        let Some(address) = claim.peer.address.map(|it| it.ip().to_canonical()) else {
            return Ok(());
        };
        if networks.admits(address) || self.preauthenticate(claim).await {
            return Ok(());
        }
        // Wrong credentials get their own error, and an audit record.
        self.identify(claim).await?;
        if self.challenge().is_some() {
            return Err(AccessError::Unauthenticated);
        }
        Err(AccessError::Forbidden(format!(
            "anonymous callers with a public address may use only the health checks. Use `aurora ui` or the client \
             through ssh://, or have root add {address} to the cluster's setting allow_public_networks; \
             security.md explains both"
        )))
    }

    pub(super) fn require_reader(&self, caller: &Caller) -> Result<(), AccessError> {
        let reason = match self.mechanism {
            Mechanism::Open => {
                "the scheduler restricts who may read this. Use its web UI (`aurora ui`) or `aurora task logs`"
            }
            _ if caller.is_authenticated() => return Ok(()),
            Mechanism::Basic | Mechanism::Negotiate => return Err(AccessError::Unauthenticated),
            Mechanism::Local => {
                "anonymous callers may read only health, metrics, endpoints and job states. Use `aurora ui` or \
                 the client, on a scheduler's host or through ssh://, or restart the scheduler with \
                 -public_reads=true in /etc/aurora/scheduler.d/local.flags"
            }
        };
        Err(AccessError::Forbidden(reason.to_owned()))
    }

    pub(super) async fn allow_output(
        &self,
        caller: &Caller,
        job: &JobKey,
    ) -> Result<(), AccessError> {
        self.require_reader(caller)?;
        let required = job_permission(OUTPUT, job);
        self.permit(caller, &required, Some(job.role())).await
    }

    pub(super) async fn allow_config(
        &self,
        caller: &Caller,
        job: &JobKey,
    ) -> Result<(), AccessError> {
        self.require_reader(caller)?;
        if self.reveals(caller, job).await? {
            return Ok(());
        }
        Err(self.deny(caller, &job_permission(UPDATE, job), Some(job.role())))
    }

    async fn reveals(&self, caller: &Caller, job: &JobKey) -> Result<bool, AccessError> {
        for method in REVEALING {
            let required = job_permission(method, job);
            if self
                .has_permission(caller, &required, Some(job.role()))
                .await?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn shows_everything(&self, caller: &Caller) -> bool {
        self.read_policy == ReadPolicy::Public || caller.is_root()
    }

    /// Whether `caller` meets [`Requirement::Config`](crate::Requirement::Config). For filtering: a denial does not
    /// count as a failure.
    ///
    /// # Errors
    ///
    /// A realm is unavailable.
    pub async fn shows_config(&self, caller: &Caller, job: &JobKey) -> Result<bool, AccessError> {
        Ok(self.shows_everything(caller)
            || caller.is_authenticated() && self.reveals(caller, job).await?)
    }

    /// Whether `caller` meets [`Requirement::Output`](crate::Requirement::Output), under `policy` if that is
    /// stricter. For filtering: a denial does not count as a failure.
    pub async fn shows_output(&self, policy: ReadPolicy, caller: &Caller, job: &JobKey) -> bool {
        if policy.max(self.output_policy) == ReadPolicy::Public {
            return true;
        }
        let required = job_permission(OUTPUT, job);
        self.require_reader(caller).is_ok()
            && self
                .has_permission(caller, &required, Some(job.role()))
                .await
                == Ok(true)
    }

    /// Returns the `jobs` whose configuration must be redacted for `caller`.
    ///
    /// # Errors
    ///
    /// A realm is unavailable.
    pub async fn hidden_jobs<'a>(
        &self,
        caller: &Caller,
        jobs: impl IntoIterator<Item = &'a JobKey>,
    ) -> Result<BTreeSet<JobKey>, AccessError> {
        let mut hidden = BTreeSet::new();
        if self.shows_everything(caller) {
            return Ok(hidden);
        }
        for job in jobs.into_iter().collect::<BTreeSet<_>>() {
            if !self.shows_config(caller, job).await? {
                hidden.insert(job.clone());
            }
        }
        Ok(hidden)
    }
}
