//! The table of secrets. It holds only encrypted values.

mod cipher;

pub use cipher::SecretCipher;

use super::Tables;
use aurora_base::clock::Timestamp;
use aurora_base::tagged_struct;
use aurora_model::{JobKey, NotifyUrl, SecretValue, TaskConfig};
use imbl::OrdMap;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Bound;
use std::sync::Arc;

#[derive(Debug, thiserror::Error)]
pub enum NotifyUrlError {
    /// With the text of [`SecretReader::explain`].
    #[error("{0}")]
    Unavailable(String),
    #[error("The URL in secret {id} {rule}; run: aurora secret set {cluster}/{id}")]
    Invalid {
        id: SecretId,
        rule: String,
        cluster: String,
    },
}

/// Identifies a secret.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SecretId {
    /// The role whose jobs may use it.
    pub role: String,
    /// The environment whose jobs may use it.
    pub environment: String,
    pub name: String,
}

impl SecretId {
    /// Creates an ID from three valid identifiers.
    pub fn new(role: &str, environment: &str, name: &str) -> Self {
        Self {
            role: role.to_owned(),
            environment: environment.to_owned(),
            name: name.to_owned(),
        }
    }

    /// Returns the secret that `name` refers to in a job.
    pub fn of(job: &JobKey, name: &str) -> Self {
        Self::new(job.role(), job.environment(), name)
    }
}

impl fmt::Display for SecretId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.role, self.environment, self.name)
    }
}

/// One version of a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredSecret {
    pub id: SecretId,
    /// The version, starting at 1.
    pub version: u64,
    /// The output of [`SecretCipher::seal`].
    pub sealed: Vec<u8>,
    /// Time at which this version was set.
    pub at: Timestamp,
    /// The user who set this version.
    pub user: String,
}

tagged_struct! {
    SecretId { 0 role, 1 environment, 2 name }
    StoredSecret { 0 id, 1 version, 2 sealed, 3 at, 4 user }
}

/// The retained versions of all secrets. A clone is cheap and immutable.
#[derive(Clone, Debug, Default)]
pub struct Secrets(OrdMap<SecretId, Vec<Arc<StoredSecret>>>);

impl Secrets {
    /// Returns the retained versions of a secret, oldest first.
    pub fn versions(&self, id: &SecretId) -> &[Arc<StoredSecret>] {
        self.0.get(id).map_or(&[], Vec::as_slice)
    }

    /// Returns the latest version of a secret.
    pub fn current(&self, id: &SecretId) -> Option<&Arc<StoredSecret>> {
        self.versions(id).last()
    }

    /// Returns the latest version of each secret, ordered by ID.
    pub fn all(&self) -> impl Iterator<Item = &Arc<StoredSecret>> {
        self.0.values().filter_map(|versions| versions.last())
    }

    /// Returns all versions except the latest of each secret.
    pub fn superseded(&self) -> impl Iterator<Item = &Arc<StoredSecret>> {
        self.0.values().flat_map(|all| all.iter().rev().skip(1))
    }

    /// Returns the versions of the secrets after `id`, for snapshots.
    pub(crate) fn after(
        &self,
        id: Option<SecretId>,
    ) -> impl Iterator<Item = (&SecretId, &Vec<Arc<StoredSecret>>)> {
        let from = id.map_or(Bound::Unbounded, Bound::Excluded);
        self.0.range((from, Bound::Unbounded))
    }

    pub(crate) fn insert(&mut self, secret: &Arc<StoredSecret>) {
        let versions = self.0.entry(secret.id.clone()).or_default();
        versions.retain(|it| it.version != secret.version);
        versions.push(Arc::clone(secret));
        versions.sort_by_key(|it| it.version);
    }

    pub(crate) fn remove(&mut self, id: &SecretId, version: u64) {
        if let Some(versions) = self.0.get_mut(id) {
            versions.retain(|it| it.version != version);
            if versions.is_empty() {
                self.0.remove(id);
            }
        }
    }

    /// Returns a reader that decrypts with `cipher`. `cluster` appears in error messages.
    pub fn reader<'a>(
        &'a self,
        cipher: Option<&'a SecretCipher>,
        cluster: &'a str,
    ) -> SecretReader<'a> {
        SecretReader {
            secrets: self,
            cipher,
            cluster,
        }
    }
}

/// Resolves and decrypts the secrets of tasks. Errors have one message per secret, with the command that sets it.
#[derive(Clone, Copy, Debug)]
pub struct SecretReader<'a> {
    secrets: &'a Secrets,
    /// `None` on a scheduler without a replica key.
    cipher: Option<&'a SecretCipher>,
    cluster: &'a str,
}

impl SecretReader<'_> {
    /// Decrypts one version, if this scheduler's key can.
    pub fn open(&self, secret: &StoredSecret) -> Option<SecretValue> {
        self.cipher?.open(secret)
    }

    /// Points every secret of a submitted job at its current version.
    ///
    /// # Errors
    ///
    /// A secret is missing or cannot be decrypted.
    pub fn resolve(&self, config: &mut Arc<TaskConfig>) -> Result<(), Vec<String>> {
        if let Some(url) = &config.notify {
            self.notify_url(&config.job, url)
                .map_err(|it| vec![it.to_string()])?;
        }
        if !config.runtime.has_secrets() {
            return Ok(());
        }
        let config = Arc::make_mut(config);
        let named = &mut config.runtime.named_secrets;
        for reference in config.runtime.secrets.values_mut().chain(named) {
            let current = self
                .secrets
                .current(&SecretId::of(&config.job, &reference.name));
            reference.version = current.map_or(0, |it| it.version);
        }
        self.values(config).map(drop)
    }

    /// Returns the URL for a job's notifications.
    ///
    /// # Errors
    ///
    /// Its secret is missing, cannot be decrypted or is not a URL. The message never includes any part of the value.
    pub fn notify_url(&self, job: &JobKey, url: &NotifyUrl) -> Result<String, NotifyUrlError> {
        let id = match url {
            NotifyUrl::Plain(url) => return Ok(url.clone()),
            NotifyUrl::Secret(name) => SecretId::of(job, name),
        };
        let value = self.secrets.current(&id).and_then(|it| self.open(it));
        let value = value.ok_or_else(|| NotifyUrlError::Unavailable(self.explain(&id)))?;
        let url = String::from_utf8_lossy(&value.0).trim().to_owned();
        NotifyUrl::check(&url).map_err(|rule| NotifyUrlError::Invalid {
            id,
            rule: rule.to_string(),
            cluster: self.cluster.to_owned(),
        })?;
        Ok(url)
    }

    /// Decrypts the secrets of a task, keyed by name.
    ///
    /// Falls back to the current version if the referenced one is missing or unreadable, so that after a restore
    /// without the key, tasks start as soon as the secret is set again.
    ///
    /// # Errors
    ///
    /// A secret is missing or cannot be decrypted.
    pub fn values(
        &self,
        config: &TaskConfig,
    ) -> Result<BTreeMap<String, SecretValue>, Vec<String>> {
        let (mut values, mut unavailable) = (BTreeMap::new(), BTreeSet::new());
        for reference in config.runtime.secret_refs() {
            let id = SecretId::of(&config.job, &reference.name);
            let versions = self.secrets.versions(&id);
            let named = versions.iter().find(|it| it.version == reference.version);
            let mut candidates = named.into_iter().chain(versions.last());
            match candidates.find_map(|it| self.open(it)) {
                Some(value) => drop(values.insert(reference.name.clone(), value)),
                None => drop(unavailable.insert(id)),
            }
        }
        if unavailable.is_empty() {
            return Ok(values);
        }
        Err(unavailable.iter().map(|id| self.explain(id)).collect())
    }

    /// Describes why a secret is unavailable, and the remedy.
    pub fn explain(&self, id: &SecretId) -> String {
        let cause = match self.secrets.current(id) {
            None => "is not set",
            Some(_) => "cannot be decrypted with this scheduler's replica.key",
        };
        format!(
            "Secret {id} {cause}; run: aurora secret set {}/{id}",
            self.cluster
        )
    }
}

/// The jobs that use each secret, with the version that they use.
pub type SecretUses = BTreeMap<SecretId, BTreeSet<(JobKey, u64)>>;

impl Tables {
    /// Returns the secrets used by the active tasks, active updates, cron jobs and idle jobs of these roles.
    pub fn secret_uses<'a>(&self, roles: impl IntoIterator<Item = &'a str>) -> SecretUses {
        let roles: BTreeSet<&str> = roles.into_iter().collect();
        let jobs = roles.iter().flat_map(|role| self.jobs_of_role(role));
        let tasks = jobs.flat_map(|job| self.active_tasks_of_job(job));
        let updates = self.updates().active().map(|record| record.update());
        let groups = updates.flat_map(|update| update.initial.iter().chain(&update.desired));
        let idle = self.stored_records().filter(|record| record.is_idle());
        let configs = tasks
            .map(|task| &task.config)
            .chain(groups.map(|group| &group.config))
            .chain(self.cron_jobs().map(|cron| &cron.job.task))
            .chain(idle.map(|record| &record.current().job.task));
        let (mut uses, mut last) = (SecretUses::new(), None);
        for config in configs {
            // The instances of a job share their configuration.
            let is_repeat = last
                .replace(config)
                .is_some_and(|it| Arc::ptr_eq(it, config));
            if is_repeat || !roles.contains(config.job.role()) {
                continue;
            }
            for reference in config.runtime.secret_refs() {
                let jobs = uses.entry(SecretId::of(&config.job, &reference.name));
                jobs.or_default()
                    .insert((config.job.clone(), reference.version));
            }
            if let Some(NotifyUrl::Secret(name)) = &config.notify {
                let id = SecretId::of(&config.job, name);
                let version = self.secrets().current(&id).map_or(0, |it| it.version);
                uses.entry(id)
                    .or_default()
                    .insert((config.job.clone(), version));
            }
        }
        uses
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stored::{self, Record};
    use crate::{Op, Replay, Snapshot};

    #[test]
    fn snapshot_splits_large_secrets_into_chunks_and_keeps_all_versions() {
        let mut tables = Tables::default();
        for index in 0..40 {
            let op = Op::SetSecret(Arc::new(StoredSecret {
                id: SecretId::new("shop", "prod", &format!("s{}", index / 2)),
                version: index % 2 + 1,
                sealed: vec![7; 64 << 10],
                at: Timestamp(1),
                user: "jane".to_owned(),
            }));
            assert_eq!(stored::required_level(std::slice::from_ref(&op)), 3);
            tables.apply(&op).unwrap();
        }
        tables.advance();
        let mut snapshot = Snapshot::new(Arc::new(tables.clone()), 0);
        let (mut replay, mut chunks) = (Replay::default(), 0);
        while let Some(chunk) = snapshot.next_chunk() {
            replay
                .entry(&stored::encode(
                    &Record::Snapshot(chunk),
                    aurora_base::version::feature_level(),
                ))
                .unwrap();
            chunks += 1;
        }
        assert!(chunks > 1);
        assert!(replay.tables().secrets().0 == tables.secrets().0);
    }
}
