//! Picks names and ports that the deployed jobs do not use.

use super::project::Project;
use crate::defaults::DEFAULT_ENVIRONMENT;
use crate::exit::{CommandError, Outcome};
use crate::names::default_cluster;
use crate::session::Session;
use crate::timeouts;
use crate::transport::scheduler::details;
use aurora_model::is_identifier;
use aurora_thrift::api::{
    GetApplication, GetApplicationResult, GetJobStatusesResult, ListSecrets, ListSecretsResult,
};
use aurora_thrift::service::Request;

const FIRST_PORT: i32 = 8000;

/// A job of the starter file.
pub(super) struct Job {
    pub name: String,
    pub command: Option<String>,
    pub is_service: bool,
    pub port: Option<i32>,
}

/// The names and ports that are in use.
#[derive(Default)]
pub(super) struct Deployed {
    /// The owners of secrets, and the deployed ones among the candidates for the new application's name.
    applications: Vec<String>,
    /// Includes those of other roles, which would make a short name ambiguous.
    jobs: Vec<String>,
    ports: Vec<i32>,
    /// The role that a deploy would use by default.
    role: Option<String>,
}

impl Deployed {
    pub(super) fn query(session: &mut Session<'_, '_>, application: &str) -> Outcome<Self> {
        let cluster = default_cluster(session)?;
        let (scheduler, _) = session.connect(&cluster)?;
        // No retries, because a project can be set up before its cluster runs.
        let response = scheduler.call_once(
            &Request::GetJobStatuses(Box::default()),
            timeouts::INIT_RESPONSE,
        );
        let response = response.map_err(|error| CommandError::failure(error.to_string()))?;
        let rejected = CommandError::failure(details(&response));
        let found = response
            .result
            .and_then(|it| GetJobStatusesResult::try_from(it).ok());
        let mut deployed = Self::default();
        for status in found.ok_or(rejected)?.statuses {
            deployed.jobs.extend(status.key.and_then(|it| it.name));
            deployed.ports.extend(status.exposed_ports);
        }
        // Applications belong to a role. If there is no default, `deploy` reports that.
        let Ok(role) = session.default_role(&cluster) else {
            return Ok(deployed);
        };
        deployed.role = Some(role.clone());
        let request = Request::ListSecrets(Box::new(ListSecrets {
            role: Some(role.clone()),
            environment: Some(DEFAULT_ENVIRONMENT.to_owned()),
        }));
        // A user who may deploy may still lack the permission to list secrets.
        let listed = session.query::<ListSecretsResult>(&cluster, &request);
        let secrets = listed.ok().flatten().unwrap_or_default().secrets;
        // An application that has been removed, or is not deployed yet, still has its secrets.
        let owner = |name: String| Some(name.rsplit_once('-')?.0.to_owned());
        let owners = secrets.into_iter().filter_map(|it| owner(it.key?.name?));
        deployed.applications.extend(owners);
        loop {
            let name = free_name(application, &deployed.applications);
            let request = Request::GetApplication(Box::new(GetApplication {
                role: Some(role.clone()),
                environment: Some(DEFAULT_ENVIRONMENT.to_owned()),
                name: Some(name.clone()),
            }));
            let found = session.query::<GetApplicationResult>(&cluster, &request)?;
            if found.is_none_or(|it| it.jobs.is_empty()) {
                return Ok(deployed);
            }
            deployed.applications.push(name);
        }
    }

    /// Unrelated projects often share a directory name, so a deployed application is never assumed to be this one.
    pub(super) fn free_application(&self, name: &str, project: &mut Project) -> String {
        let free = free_name(name, &self.applications);
        if free != name {
            project.add_urgent_note(&format!(
                "The application '{name}' exists or has secrets, so this is '{free}'. To update it instead, use its names and ports."
            ));
        }
        free
    }

    /// Without a role in the file, a colleague could not deploy the application.
    pub(super) fn choose_role(&self, login: &str, project: &mut Project) -> Option<String> {
        if self.role.is_some() {
            return self.role.clone();
        }
        project.note(
            "The role must be the Unix user that runs the jobs on the hosts: check role='USER'.",
        );
        (login != "root" && is_identifier(login)).then(|| login.to_owned())
    }

    pub(super) fn free_jobs(mut self, application: &str, project: &mut Project) -> Vec<Job> {
        let has_conflict = project
            .processes
            .iter()
            .any(|it| self.jobs.contains(&it.name));
        let mut prefix = String::new();
        if has_conflict {
            prefix = format!("{application}-");
            project.note(&format!(
                "Job names start with '{prefix}' to differ from those in the cluster."
            ));
        }
        let mut ports = (FIRST_PORT..).filter(|it| !self.ports.contains(it));
        let mut jobs = Vec::new();
        for process in project.processes.clone() {
            let name = free_name(&format!("{prefix}{}", process.name), &self.jobs);
            let command = process.command.as_deref().unwrap_or_default();
            let listens =
                process.name == "web" || command.contains("$PORT") || command.contains("${PORT");
            let port = if process.is_service && listens {
                ports.next()
            } else {
                None
            };
            self.jobs.push(name.clone());
            jobs.push(Job {
                name,
                command: process.command,
                is_service: process.is_service,
                port,
            });
        }
        jobs
    }
}

/// Returns the first of `NAME`, `NAME-2`, `NAME-3` and so on that is not taken.
fn free_name(name: &str, taken: &[String]) -> String {
    let (mut free, mut number) = (name.to_owned(), 1);
    while taken.contains(&free) {
        number += 1;
        free = format!("{name}-{number}");
    }
    free
}
