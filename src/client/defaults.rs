//! The cluster, role and environment of a job or secret that does not specify them.

use super::exit::{CommandError, Outcome};
use super::jobfile::{self, JobFile, LoadRequest, LoadedKey};
use super::names;
use super::session::{Session, load_error};
use aurora_model::is_identifier;
use serde_json::Value;

pub(crate) const DEFAULT_ENVIRONMENT: &str = "prod";

const SPECIFY_ROLE: &str = "set role='USER' in the job file, and use ROLE/ENV/NAME for a secret";

/// The parts of a key that the command line specifies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyDefaults<'k> {
    pub cluster: Option<&'k str>,
    pub role: Option<&'k str>,
    pub environment: Option<&'k str>,
}

impl<'k> From<&'k LoadedKey> for KeyDefaults<'k> {
    fn from(key: &'k LoadedKey) -> Self {
        Self {
            cluster: Some(&key.cluster),
            role: Some(&key.role),
            environment: Some(&key.environment),
        }
    }
}

impl Session<'_, '_> {
    /// Returns the user as whom the scheduler knows the caller, or the local user if it needs no authentication.
    pub(crate) fn default_role(&mut self, cluster: &str) -> Outcome<String> {
        let no_default = |reason: &str| {
            let message = format!("There is no default role: {reason} {SPECIFY_ROLE}.");
            CommandError::configuration(message)
        };
        let (scheduler, ctx) = self.connect(cluster)?;
        let page = scheduler.read_optional_page(ctx, "whoami")?;
        let Some(caller) = page.and_then(|it| serde_json::from_slice::<Value>(&it).ok()) else {
            return Err(no_default(&format!(
                "the scheduler of cluster {cluster} does not report your user. Instead,"
            )));
        };
        match caller["user"].as_str().unwrap_or(&ctx.settings.user) {
            // Reject only an authenticated root. Otherwise this may be a quickstart run by root, which allows the role.
            "root" if caller["user"].is_string() => Err(no_default(
                "you are root, and tasks run as their role. Run this command as an ordinary user, or",
            )),
            user if is_identifier(user) => Ok(user.to_owned()),
            user => Err(no_default(&format!(
                "your user {user:?} is not a valid role. Instead,"
            ))),
        }
    }

    /// Completes the keys of a file's jobs. Contacts a scheduler only for a role that nothing specifies.
    pub(crate) fn complete_keys(
        &mut self,
        file: &mut JobFile,
        request: &LoadRequest,
        given: KeyDefaults<'_>,
    ) -> Outcome<()> {
        let mut keys = file.keys();
        // If a job already has the selected key in full, completing the other keys could create a duplicate of it.
        if request.select.iter().any(|it| keys.contains(it)) {
            return Ok(());
        }
        let has_default_environment = given.environment.is_none()
            && keys.iter().any(|it| it.environment == LoadedKey::MISSING);
        let mut roles = std::collections::BTreeMap::new();
        let mut with_default_role = Vec::new();
        for key in &mut keys {
            let has_default_role = given.role.is_none() && key.role == LoadedKey::MISSING;
            if key.cluster == LoadedKey::MISSING {
                key.cluster = given
                    .cluster
                    .map_or_else(|| self.file_cluster(), |it| Ok(it.to_owned()))?;
            }
            if key.role == LoadedKey::MISSING {
                key.role = match given.role.or(roles.get(&key.cluster).map(String::as_str)) {
                    Some(role) => role.to_owned(),
                    None => self.default_role(&key.cluster)?,
                };
                roles.insert(key.cluster.clone(), key.role.clone());
            }
            if key.environment == LoadedKey::MISSING {
                key.environment = given.environment.unwrap_or(DEFAULT_ENVIRONMENT).to_owned();
                let mut bindings = request.bindings.iter();
                if let Some((_, bound)) =
                    bindings.find(|it| it.0 == "environment" && it.1 != key.environment)
                {
                    return Err(CommandError::parameter(format!(
                        "--bind does not set the environment of job {}; use --environment={bound}",
                        key.name
                    )));
                }
            }
            with_default_role.extend(has_default_role.then(|| key.clone()));
        }
        jobfile::complete_keys(file, &keys, request, &mut self.hooks.loader)
            .map_err(|it| load_error(&it))?;
        file.has_default_environment = has_default_environment;
        file.with_default_role = with_default_role;
        Ok(())
    }

    fn file_cluster(&self) -> Outcome<String> {
        names::default_cluster(self).map_err(|error| match self.cluster_names().as_slice() {
            [] => error,
            all => {
                let all = all.join(", ");
                let message = format!(
                    "Several clusters are configured ({all}): set cluster='NAME' in the job file"
                );
                CommandError::configuration(message)
            }
        })
    }
}
