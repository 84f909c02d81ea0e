//! Authorization of calls.

use super::{Api, Outcome, dry_run, respond, secrets, temporary};
use aurora_access::{AccessError, BAD_REQUESTS, Caller, Requirement};
use aurora_base::stats;
use aurora_thrift::Request;
use aurora_thrift::api::{JobConfiguration, JobKey, JobUpdateRequest, ResponseCode};
use aurora_thrift::convert;
use aurora_thrift::service::Scope;

impl Api {
    /// Authorizes a call.
    ///
    /// # Errors
    ///
    /// Returns the outcome to send to an unauthorized caller.
    pub(super) async fn admit(&self, caller: &Caller, request: &Request) -> Result<(), Outcome> {
        if self.access.is_open() {
            // Even without access control, the edge needs root: it gets ports 80 and 443, and all
            // domains' private keys.
            let role = job_key(request).and_then(|it| it.role.as_deref());
            if role == Some(aurora_model::edge::ROLE) && !caller.is_root() {
                let text = "Only root may change the edge: use sudo on the host of a scheduler with -local_socket.";
                return Err(Outcome::Response(respond::invalid(text).0));
            }
            return Ok(());
        }
        let method = request.name();
        let admitted = self.admit_to_scope(caller, request.scope()).await;
        admitted.map_err(|rejection| rejected(&rejection))?;
        let allowed = match request.scope() {
            Scope::Open => self.allow_read(caller, request).await,
            Scope::Admin => {
                self.access
                    .allow(caller, Requirement::Admin { method })
                    .await
            }
            Scope::Job => {
                if let Some(admitted) = self.admit_to_secrets(caller, request).await {
                    return admitted;
                }
                let Ok(job) = convert::job_key(job_key(request)) else {
                    stats::global().counter(BAD_REQUESTS).increment();
                    let text = "Missing or invalid job key from request.";
                    return Err(Outcome::Response(respond::invalid(text).0));
                };
                let (method, job) = match request {
                    Request::StartBuild(args) => (temporary::deploy_method(&args.description), job),
                    Request::StartRestore(args) if args.description.is_some() => {
                        let need = Requirement::Job { method, job: &job };
                        self.access
                            .allow(caller, need)
                            .await
                            .map_err(|it| rejected(&it))?;
                        (temporary::deploy_method(&args.description), job)
                    }
                    // The handler authorizes the other jobs of the deploy.
                    Request::UndoDeploy(_) => ("revertJob", job),
                    Request::StartCronJob(args) => {
                        let names = args.round.iter().flat_map(|it| &it.jobs);
                        for job in names.filter_map(|it| job.sibling(it)) {
                            let need = Requirement::Job { method, job: &job };
                            self.access
                                .allow(caller, need)
                                .await
                                .map_err(|it| rejected(&it))?;
                        }
                        (method, job)
                    }
                    Request::KillTasks(_) => {
                        (method, self.scheduler.tables().owning_job(&job).clone())
                    }
                    _ => (method, job),
                };
                let need = Requirement::Job { method, job: &job };
                self.access.allow(caller, need).await
            }
        };
        allowed.map_err(|rejection| rejected(&rejection))
    }

    /// The part of [`Api::admit`] that does not depend on the arguments.
    pub(super) async fn admit_to_scope(
        &self,
        caller: &Caller,
        scope: Scope,
    ) -> Result<(), AccessError> {
        match scope {
            _ if self.access.is_open() => Ok(()),
            Scope::Open => self.access.allow(caller, Requirement::Read).await,
            Scope::Job | Scope::Admin => self.access.require_authentication(caller),
        }
    }

    /// Authorizes a read. A dry run by an authenticated caller also needs the permissions of its submission.
    async fn allow_read(&self, caller: &Caller, request: &Request) -> Result<(), AccessError> {
        if let Request::PopulateJobConfig(args) = request
            && let Some((job, methods)) = dry_run::permissions(args)
        {
            if caller.is_authenticated() {
                for method in methods {
                    let need = Requirement::Job { method, job: &job };
                    self.access.allow(caller, need).await?;
                }
            } else if args.inspect_from.is_some()
                && !self.scheduler.tables().active_instances(&job).is_empty()
            {
                // The findings name the files of the running tasks.
                self.access.allow(caller, Requirement::Output(&job)).await?;
            }
        }
        let key = match request {
            Request::GetConfigSummary(args) => args.job.as_ref(),
            Request::GetJobVersions(args) => args.job.as_ref(),
            Request::PlanRevert(args) => args.job.as_ref(),
            Request::PopulateJobConfig(args) => described(&args.description),
            Request::GetJobUpdateDiff(args) => updated(&args.request),
            // Clients that authenticate only when challenged would mistake a redacted configuration for the real one.
            Request::GetTasksStatus(_) if self.access.challenge().is_some() => None,
            Request::ListData(_) | Request::ListHosts(_) | Request::ListSettings(_) => None,
            // The scheduler queries the registry with the cluster's credentials, which are not for anonymous callers.
            Request::ResolveImage(_) => return self.access.require_authentication(caller),
            _ => return Ok(()),
        };
        match convert::job_key(key) {
            Ok(job) => self.access.allow(caller, Requirement::Config(&job)).await,
            Err(_) => self.access.allow(caller, Requirement::Internals).await,
        }
    }

    /// Authorizes a call for secrets. Returns `None` for any other call.
    async fn admit_to_secrets(
        &self,
        caller: &Caller,
        request: &Request,
    ) -> Option<Result<(), Outcome>> {
        let (role, environment) = match secrets::scope(request)? {
            Ok(Some(scope)) => scope,
            // The listing is filtered instead.
            Ok(None) => return Some(Ok(())),
            Err(invalid) => return Some(Err(Outcome::Response(invalid.0))),
        };
        // A dry run of `setSecret` reveals whether a guess equals the stored value. It therefore needs `createJob`,
        // with which the caller could read the secret anyway.
        let reading = secrets::is_dry_run(request).then_some("createJob");
        for method in reading.into_iter().chain([request.name()]) {
            let need = Requirement::Environment {
                method,
                role,
                environment,
            };
            if let Err(rejection) = self.access.allow(caller, need).await {
                return Some(Err(rejected(&rejection)));
            }
        }
        Some(Ok(()))
    }
}

pub(super) fn rejected(rejection: &AccessError) -> Outcome {
    match rejection {
        AccessError::Forbidden(text) => {
            let response = respond::with(ResponseCode::AuthFailed, [text.clone()]);
            Outcome::Response(Box::new(response))
        }
        AccessError::Unauthenticated
        | AccessError::Malformed(_)
        | AccessError::Throttled(_)
        | AccessError::Unavailable => Outcome::Rejected(rejection.clone()),
    }
}

fn described(description: &Option<JobConfiguration>) -> Option<&JobKey> {
    description.as_ref()?.key.as_ref()
}

fn updated(request: &Option<JobUpdateRequest>) -> Option<&JobKey> {
    request.as_ref()?.task_config.as_ref()?.job.as_ref()
}

/// Returns the job that a call modifies.
pub(super) fn job_key(request: &Request) -> Option<&JobKey> {
    match request {
        Request::CreateJob(args) => described(&args.description),
        Request::ScheduleCronJob(args) => described(&args.description),
        Request::ReplaceCronTemplate(args) => described(&args.config),
        Request::DescheduleCronJob(args) => args.job.as_ref(),
        Request::StartCronJob(args) => args.job.as_ref(),
        Request::KillTasks(args) => args.job.as_ref(),
        Request::RemoveData(args) => args.job.as_ref(),
        Request::MoveData(args) => args.job.as_ref(),
        Request::RestartJob(args) | Request::ApplySecrets(args) => args.job.as_ref(),
        Request::RestartShards(args) => args.job.as_ref(),
        Request::StartBuild(args) => described(&args.description),
        Request::StartRestore(args) => args.job.as_ref(),
        Request::StartRun(args) => args.job.as_ref(),
        Request::RevertJob(args) => args.job.as_ref(),
        Request::UndoDeploy(args) => args.jobs.first(),
        Request::ScaleJob(args) => args.job.as_ref(),
        Request::StopJob(args) => args.job.as_ref(),
        Request::StartJob(args) => args.job.as_ref(),
        Request::RemoveJob(args) | Request::SetJobApplication(args) => args.job.as_ref(),
        Request::AddInstances(args) => args.key.as_ref()?.job_key.as_ref(),
        Request::StartJobUpdate(args) => updated(&args.request),
        Request::PauseJobUpdate(args) => args.key.as_ref()?.job.as_ref(),
        Request::ResumeJobUpdate(args) => args.key.as_ref()?.job.as_ref(),
        Request::AbortJobUpdate(args) => args.key.as_ref()?.job.as_ref(),
        Request::RollbackJobUpdate(args) => args.key.as_ref()?.job.as_ref(),
        Request::PulseJobUpdate(args) => args.key.as_ref()?.job.as_ref(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::services;
    use aurora_access::fixture::basic;
    use aurora_access::{Access, AccessOptions, Mechanism, RealmSource};
    use aurora_engine::view::View;
    use aurora_net::http1::Peer;
    use aurora_net::rt::block_on;
    use aurora_storage::{Reply, Tables};

    /// Returns arguments for `method` that refer to job `www/prod/web` where applicable.
    fn arguments(method: &str) -> String {
        let key = r#"{"role":"www","environment":"prod","name":"web"}"#;
        match method {
            "createJob" | "startBuild" | "scheduleCronJob" => {
                format!(r#"{{"description":{{"key":{key}}}}}"#)
            }
            "replaceCronTemplate" => format!(r#"{{"config":{{"key":{key}}}}}"#),
            "addInstances" => format!(r#"{{"key":{{"jobKey":{key},"instanceId":0}},"count":1}}"#),
            "startJobUpdate" => format!(r#"{{"request":{{"taskConfig":{{"job":{key}}}}}}}"#),
            update if update.ends_with("JobUpdate") => {
                format!(r#"{{"key":{{"job":{key},"id":"x"}}}}"#)
            }
            "descheduleCronJob" | "startCronJob" | "killTasks" | "restartJob" | "restartShards" => {
                format!(r#"{{"job":{key}}}"#)
            }
            "revertJob" | "scaleJob" | "stopJob" | "startJob" | "startRun" | "startRestore" => {
                format!(r#"{{"job":{key}}}"#)
            }
            "setSecret" | "removeSecret" => format!(r#"{{"key":{key}}}"#),
            "undoDeploy" => format!(r#"{{"jobs":[{key}]}}"#),
            "listSecrets" => r#"{"role":"www","environment":"prod"}"#.to_owned(),
            "applySecrets" | "removeData" | "moveData" | "removeJob" | "setJobApplication" => {
                format!(r#"{{"job":{key}}}"#)
            }
            _ => "{}".to_owned(),
        }
    }

    fn is_for_environment(method: &str) -> bool {
        ["listSecrets", "removeSecret", "setSecret"].contains(&method)
    }

    #[test]
    fn comparing_a_secret_needs_the_permission_to_use_it() {
        let (api, _) = services(Tables::default(), View::default(), Ok(Reply::ok()));
        let api = api.with_access(basic(false));
        let body =
            br#"{"key":{"role":"www","environment":"prod","name":"db"},"dryRunValue":"guess"}"#;
        let caller = Caller::named("steve", Peer::default());
        let reply = block_on(api.serve_beta(&caller, "setSecret", None, body));
        let text = String::from_utf8(reply.body).expect("text");
        assert!(text.contains("createJob:www:prod:*."), "{text}");
    }

    #[test]
    fn round_needs_the_permission_for_each_of_its_jobs() {
        let directory = aurora_testkit::temp_dir("round");
        let path = directory.path().join("security.ini");
        let rules = "[users]\ncarol = x, ops\n[roles]\nops = thrift.AuroraSchedulerManager:startCronJob:www:prod:web";
        std::fs::write(&path, rules).unwrap();
        let access = Access::open(&AccessOptions {
            mechanism: Mechanism::Basic,
            realms: vec![RealmSource::File(path)],
            ..AccessOptions::default()
        });
        let (api, _) = services(Tables::default(), View::default(), Ok(Reply::ok()));
        let api = api.with_access(access.unwrap().into());
        let body = br#"{"job":{"role":"www","environment":"prod","name":"web"},"round":{"jobs":["db","web"]}}"#;
        let caller = Caller::named("carol", Peer::default());
        let reply = block_on(api.serve_beta(&caller, "startCronJob", None, body));
        let text = String::from_utf8(reply.body).expect("text");
        assert!(text.contains("startCronJob:www:prod:db."), "{text}");
    }

    #[test]
    fn every_method_checks_authorization() {
        let (api, _) = services(Tables::default(), View::default(), Ok(Reply::ok()));
        let api = api.with_access(basic(false));
        let call = |caller: &Caller, method: &str, body: &str| {
            let reply = block_on(api.serve_beta(caller, method, None, body.as_bytes()));
            (reply.status, String::from_utf8(reply.body).expect("text"))
        };
        let nobody = Caller::default();
        let [sally, steve] = ["sally", "steve"].map(|it| Caller::named(it, Peer::default()));
        for doc in Request::DOCS {
            let (method, arguments) = (doc.name, arguments(doc.name));
            let (status, _) = call(&nobody, method, &arguments);
            assert_eq!(
                status == 401,
                doc.scope != Scope::Open || method == "resolveImage",
                "{method}: {status}"
            );
            let (status, text) = call(&sally, method, &arguments);
            let is_refused = ["AUTH_FAILED", "Missing or invalid job key"]
                .iter()
                .any(|it| text.contains(it));
            assert!(status == 200 && !is_refused, "{method}: {text}");
            let (status, text) = call(&steve, method, &arguments);
            let expected = match doc.scope {
                Scope::Open => {
                    assert!(!text.contains("AUTH_FAILED"), "{method}: {text}");
                    continue;
                }
                Scope::Job if is_for_environment(method) => format!("{method}:www:prod:*."),
                Scope::Job if method == "undoDeploy" => "revertJob:www:prod:web.".to_owned(),
                Scope::Job if method == "startBuild" => "createJob:www:prod:web.".to_owned(),
                Scope::Job => format!(
                    "Subject steve is not permitted to \
                     thrift.AuroraSchedulerManager:{method}:www:prod:web."
                ),
                Scope::Admin => {
                    format!("Subject steve lacks permission thrift.AuroraAdmin:{method}")
                }
            };
            assert_eq!(status, 200, "{method}");
            assert!(
                text.contains("AUTH_FAILED") && text.contains(&expected),
                "{method}: {text}"
            );
            if doc.scope == Scope::Job && !is_for_environment(method) {
                let (status, text) = call(&sally, method, "{}");
                let expected = "Missing or invalid job key from request.";
                assert!(status == 200 && text.contains(expected), "{method}: {text}");
            }
        }
        let entries = api.access.audit.of_job("www/prod/web");
        let [last, first] = [&entries[0], &entries[entries.len() - 1]];
        assert_eq!((&*last.user, &*last.result), ("steve", "AUTH_FAILED"));
        assert_eq!(
            (&*first.user, &*first.result),
            ("UNSECURE", "LOGIN_REQUIRED")
        );
    }
}
