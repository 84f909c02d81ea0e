//! Methods for secrets. Plaintext values never leave `set_secret`, which encrypts them.

use super::respond::{self, Handled, ReadResult, Rejection};
use super::{Api, Origin};
use aurora_base::clock;
use aurora_base::rng::secret_bytes;
use aurora_engine::command::{Command, SecretCommand};
use aurora_model::{JobKey, TaskConfig, is_identifier};
use aurora_storage::Tables;
use aurora_storage::secrets::{SecretCipher, SecretId, SecretReader, SecretUses, StoredSecret};
use aurora_thrift::api::{
    ListSecrets, ListSecretsResult, RemoveSecret, SecretKey, SecretSummary, SetSecret,
    SetSecretResult, SetSetting,
};
use aurora_thrift::{Request, convert};
use std::borrow::Cow;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(crate) const NO_KEY: &str = "This scheduler has no replica.key to encrypt secrets with. Run 'aurora-log initialize \
    --path=/root/new/db', copy /root/new/replica.key next to the scheduler's log (mode 0640, owned like the log), and \
    restart the scheduler.";

/// Encrypts a secret. A credential of the cluster itself always has version 1.
pub(crate) fn seal(
    cipher: &SecretCipher,
    id: SecretId,
    version: u64,
    value: &[u8],
) -> StoredSecret {
    let mut nonce = [0; 12];
    secret_bytes(&mut nonce);
    StoredSecret {
        sealed: cipher.seal(&id, version, value, nonce),
        id,
        version,
        at: clock::wall(),
        user: String::new(),
    }
}

/// Returns the request without its secret value, so that the stored request checksum cannot be used to guess the value.
pub(super) fn redacted(request: &Request) -> Cow<'_, Request> {
    match request {
        Request::SetSecret(args) => Cow::Owned(Request::SetSecret(Box::new(SetSecret {
            key: args.key.clone(),
            value: None,
            dry_run_value: None,
        }))),
        Request::StartClusterBackup(_) => Cow::Owned(Request::StartClusterBackup(Box::default())),
        Request::SetSetting(args) => Cow::Owned(Request::SetSetting(Box::new(SetSetting {
            name: args.name.clone(),
            value: None,
        }))),
        _ => Cow::Borrowed(request),
    }
}

/// The secret or filter that a request names, for logs.
pub(super) fn subject(request: &Request) -> Option<String> {
    // Not validated yet.
    let parts = named(request)?
        .into_iter()
        .flatten()
        .map(|it| it.escape_debug().to_string());
    let mut subject = parts.collect::<Vec<_>>().join("/");
    if is_dry_run(request) {
        subject.push_str(" (dry run)");
    }
    Some(subject)
}

pub(super) fn is_dry_run(request: &Request) -> bool {
    matches!(request, Request::SetSecret(args) if args.dry_run_value.is_some())
}

/// The role, environment and name in a call for secrets.
fn named(request: &Request) -> Option<[Option<&str>; 3]> {
    Some(match request {
        Request::SetSecret(args) => parts(args.key.as_ref()),
        Request::RemoveSecret(args) => parts(args.key.as_ref()),
        Request::ListSecrets(args) => [args.role.as_deref(), args.environment.as_deref(), None],
        _ => return None,
    })
}

fn parts(key: Option<&SecretKey>) -> [Option<&str>; 3] {
    let parts = key.map(|it| [&it.role, &it.environment, &it.name].map(Option::as_deref));
    parts.unwrap_or_default()
}

fn identifier<'t>(what: &str, text: Option<&'t str>) -> Result<&'t str, Rejection> {
    text.filter(|it| is_identifier(it)).ok_or_else(|| {
        respond::invalid(format!(
            "The {what} of a secret must be 1 to 255 letters, digits, '_', '-' or '.'."
        ))
    })
}

fn secret_id(key: Option<&SecretKey>) -> Result<SecretId, Rejection> {
    let [role, environment, name] = parts(key);
    Ok(SecretId::new(
        identifier("role", role)?,
        identifier("environment", environment)?,
        identifier("name", name)?,
    ))
}

/// Returns the role and environment of a secrets call: `None` for other calls, and `Ok(None)` for a listing that spans
/// environments.
pub(super) fn scope(request: &Request) -> Option<Result<Option<(&str, &str)>, Rejection>> {
    let [role, environment, _] = match request {
        Request::ListSecrets(it) if it.role.is_none() || it.environment.is_none() => {
            return Some(Ok(None));
        }
        _ => named(request)?,
    };
    let role = identifier("role", role);
    Some(role.and_then(|role| Ok(Some((role, identifier("environment", environment)?)))))
}

impl Api {
    pub(super) fn cipher(&self) -> Result<&SecretCipher, Rejection> {
        let cipher = self.secret_cipher.as_deref();
        cipher.ok_or_else(|| respond::error(NO_KEY))
    }

    fn secret_reader<'a>(&'a self, tables: &'a Tables) -> SecretReader<'a> {
        let cipher = self.secret_cipher.as_deref();
        tables.secrets().reader(cipher, &self.cluster_name)
    }

    /// Resolves the secrets of a planned job as the engine does when the job is submitted.
    pub(super) async fn resolve_secrets(
        &self,
        config: &mut Arc<TaskConfig>,
    ) -> Result<(), Rejection> {
        if !config.runtime.has_secrets() && config.notify.is_none() {
            return Ok(());
        }
        let tables = self.scheduler.read().await?;
        let resolved = self.secret_reader(&tables).resolve(config);
        resolved.map_err(|messages| respond::invalid(messages.join("\n")))
    }

    /// Returns one line for each secret in a backup that must be set again.
    pub(super) fn unreadable_secrets(&self, backup: &Tables) -> Vec<String> {
        let reader = self.secret_reader(backup);
        let unreadable = backup
            .secrets()
            .all()
            .filter(|it| reader.open(it).is_none());
        unreadable.map(|it| reader.explain(&it.id)).collect()
    }

    pub(super) async fn set_secret(&self, origin: Origin<'_>, args: SetSecret) -> Handled {
        let id = secret_id(args.key.as_ref())?;
        let is_dry_run = args.dry_run_value.is_some();
        let value = respond::required(args.dry_run_value.or(args.value), "value")?;
        value.check().map_err(|it| respond::invalid(it.as_str()))?;
        let value = value.0.as_bytes();
        let cipher = self.cipher()?;
        let has_value = |tables: &Tables| {
            let current = tables.secrets().current(&id).and_then(|it| cipher.open(it));
            current.is_some_and(|it| it.0 == value)
        };
        let tables = self.scheduler.read().await?;
        if is_dry_run {
            return Ok(self.set_result(&tables, &id, !has_value(&tables)));
        }
        let is_retry = origin
            .request_id
            .is_some_and(|it| tables.cached_reply(it).is_some());
        if !is_retry && has_value(&tables) {
            return Ok(self.set_result(&tables, &id, false));
        }
        let version = tables.secrets().current(&id).map_or(0, |it| it.version) + 1;
        let secret = StoredSecret {
            user: origin.user(),
            ..seal(cipher, id.clone(), version, value)
        };
        let command = Command::Secret(SecretCommand::Set(Arc::new(secret)));
        let outcome = self.submit(origin, command).await?;
        // The published tables are at least as new as the reply.
        let tables = self.scheduler.tables();
        // A concurrent request may have stored the same value first.
        if outcome.is_ok() || has_value(&tables) {
            return Ok(self.set_result(&tables, &id, outcome.is_ok()));
        }
        Ok(outcome)
    }

    fn set_result(&self, tables: &Tables, id: &SecretId, is_changed: bool) -> super::Outcome {
        let uses = tables.secret_uses([id.role.as_str()]);
        let current = tables.secrets().current(id);
        let secret = current.map(|it| self.secret_summary(tables, it, &uses));
        respond::found(SetSecretResult { secret, is_changed }).into()
    }

    pub(super) async fn remove_secret(&self, origin: Origin<'_>, args: &RemoveSecret) -> Handled {
        let id = secret_id(args.key.as_ref())?;
        self.submit(origin, Command::Secret(SecretCommand::Remove(id)))
            .await
    }

    /// Lists the secrets that match the filters and that the caller is permitted to see.
    pub(super) async fn list_secrets(&self, origin: Origin<'_>, args: &ListSecrets) -> ReadResult {
        let tables = self.scheduler.read().await?;
        let matches =
            |filter: &Option<String>, text: &str| filter.as_ref().is_none_or(|it| it == text);
        let (mut permitted, mut found) = (BTreeMap::new(), Vec::new());
        let all: Vec<_> = tables.secrets().all().collect();
        for secret in all {
            let scope = (secret.id.role.as_str(), secret.id.environment.as_str());
            if !matches(&args.role, scope.0) || !matches(&args.environment, scope.1) {
                continue;
            }
            if let Entry::Vacant(entry) = permitted.entry(scope) {
                let check = self
                    .access
                    .permits_in(origin.caller, "listSecrets", scope)
                    .await;
                let is_permitted = check.map_err(|error| respond::transient(error.to_string()))?;
                entry.insert(is_permitted);
            }
            found.extend(permitted[&scope].then_some(secret));
        }
        let roles: Vec<&str> = found.iter().map(|it| it.id.role.as_str()).collect();
        let uses = tables.secret_uses(roles);
        let secrets = found
            .iter()
            .map(|it| self.secret_summary(&tables, it, &uses));
        Ok(respond::found(ListSecretsResult {
            secrets: secrets.collect(),
        }))
    }

    fn secret_summary(
        &self,
        tables: &Tables,
        secret: &StoredSecret,
        uses: &SecretUses,
    ) -> SecretSummary {
        let id = &secret.id;
        let jobs = |only_outdated: bool| {
            let uses = uses.get(id).into_iter().flatten();
            let uses = uses.filter(|(job, version)| {
                // A build or a run cannot get another value.
                !only_outdated || *version != secret.version && tables.owning_job(job) == job
            });
            let jobs: BTreeSet<&JobKey> = uses.map(|(job, _)| job).collect();
            jobs.into_iter().map(convert::job_key_to_wire).collect()
        };
        SecretSummary {
            key: Some(SecretKey {
                role: Some(id.role.clone()),
                environment: Some(id.environment.clone()),
                name: Some(id.name.clone()),
            }),
            version: secret.version.cast_signed(),
            updated_ms: secret.at.as_ms(),
            user: Some(secret.user.clone()),
            is_readable: self.secret_reader(tables).open(secret).is_some(),
            jobs: jobs(false),
            outdated_jobs: jobs(true),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_thrift::api::SecretText;

    #[test]
    fn checksum_title_and_debug_output_do_not_depend_on_the_value() {
        let request = |value: &str| {
            let part = |text: &str| Some(text.to_owned());
            Request::SetSecret(Box::new(SetSecret {
                key: Some(SecretKey {
                    role: part("shop"),
                    environment: part("prod"),
                    name: part("db"),
                }),
                value: Some(SecretText(value.to_owned())),
                dry_run_value: Some(SecretText(value.to_owned())),
            }))
        };
        let (one, two) = (request("one"), request("other"));
        assert_eq!(redacted(&one), redacted(&two));
        assert_eq!(format!("{one:?}"), format!("{two:?}"));
        assert_eq!(
            crate::call_metrics::title(&one),
            "setSecret shop/prod/db (dry run)"
        );
    }
}
