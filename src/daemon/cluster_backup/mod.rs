//! Sends the cluster's state, keys and configuration to a restic repository while this scheduler leads.
//!
//! A snapshot has one file, so that it is complete or absent: a line with the [`Manifest`], and then a backup file.

pub(super) mod lineage;
pub(super) mod manifest;
pub(super) mod packages;

use super::flags::{SchedulerPlan, Values};
use super::services::Services;
use crate::daemon::timeouts;
use aurora_base::clock::{self, Instant};
use aurora_base::secret::hide;
use aurora_engine::command::{AdminCommand, Command, KeyCommand};
use aurora_model::{BackupFault, Retention};
use aurora_net::keys::SecretKey;
use aurora_net::rt;
use aurora_replog::LogHandle;
use aurora_restic::{CLUSTER_TAG, DATA_TAG, Error, Repository, Restic, RetentionClass, Snapshot};
use aurora_scheduler::{Backups, Handle};
use aurora_storage::secrets::{SecretCipher, StoredSecret};
use aurora_storage::{ClusterBackup, Op, ReplyCode, Tables};
use futures_lite::{FutureExt, StreamExt};
use lineage::Lineage;
use manifest::Manifest;
use std::fs::{self, Permissions};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;

/// The name of the file in a snapshot.
pub(super) const FILE: &str = "aurora-cluster";
/// The pause after a slow backup is this multiple of its duration, up to [`timeouts::BACKUP_PAUSE_MAX`].
const COST_FACTOR: u32 = 10;

struct Sender {
    scheduler: Handle,
    log: LogHandle,
    backups: Backups,
    cipher: Arc<SecretCipher>,
    /// The replica key and the agent key. Both follow rotations.
    keys: [SecretKey; 2],
    flags: Values,
    host: String,
}

/// Starts the fiber, unless this scheduler has no replica key.
pub(super) fn start(plan: &SchedulerPlan, services: &Services) {
    let Some(((replica_key, _), cipher)) = plan
        .replica_key
        .clone()
        .zip(plan.engine.secret_cipher.clone())
    else {
        return;
    };
    let sender = Arc::new(Sender {
        scheduler: services.scheduler.clone(),
        log: services.log.clone(),
        backups: services.backups.clone(),
        cipher,
        keys: [replica_key, plan.agents_key.0.clone()],
        flags: plan.flags.clone(),
        host: plan.hostname.clone(),
    });
    let shutdown = services.shutdown.clone();
    rt::spawn("cluster backup", async move {
        sender.run().or(shutdown.wait()).await
    })
    .detach();
}

/// A hash of the parts of the state whose changes should not wait for the hourly backup.
fn revision(tables: &Tables) -> u64 {
    let mut hasher = DefaultHasher::new();
    for record in tables.stored_records() {
        (record.key(), tables.revision(record.key())).hash(&mut hasher);
    }
    for secret in tables.secrets().all() {
        secret.sealed.hash(&mut hasher);
    }
    for setting in tables.settings().values() {
        (&setting.name, setting.at.as_ms()).hash(&mut hasher);
    }
    for pin in tables.data().iter() {
        (&pin.job, &pin.host).hash(&mut hasher);
        pin.directories
            .values()
            .for_each(|it| std::mem::discriminant(it).hash(&mut hasher));
        pin.claims
            .values()
            .for_each(|it| (it.id, it.backup.saved_at.is_some()).hash(&mut hasher));
    }
    // A restore finds the former schedulers by the host keys in the backup, so those must be current.
    tables
        .keys()
        .all()
        .for_each(|it| it.public.hash(&mut hasher));
    hasher.finish()
}

/// What this scheduler remembers of its last attempt.
struct Schedule {
    next_check: Instant,
    keys: [[u8; 32]; 2],
    revision: Option<u64>,
    /// Since when a backup that is due has been waiting for a deploy.
    waiting_since: Option<Instant>,
}

impl Schedule {
    fn is_due(&mut self, tables: &Tables, keys: [[u8; 32]; 2]) -> bool {
        let state = tables.cluster_backup();
        if state.requested.is_some() || keys != self.keys {
            return true;
        }
        if clock::now() < self.next_check {
            return false;
        }
        self.next_check = clock::now() + timeouts::BACKUP_PAUSE;
        let (now, saved_at) = (clock::wall(), state.record.saved_at.unwrap_or_default());
        let is_old = saved_at > now || now.since(saved_at) >= ClusterBackup::INTERVAL;
        if !is_old && state.record.fault.is_none() && self.revision == Some(revision(tables)) {
            return false;
        }
        // A backup taken during a deploy could restore the new version of a migration job together with the old
        // version of its service.
        let waited = clock::now().since(*self.waiting_since.get_or_insert(clock::now()));
        let limit = timeouts::BACKUP_DEPLOY_WAIT;
        waited >= limit || !tables.has_running_deploy(now, limit)
    }
}

impl Sender {
    fn key_bytes(&self) -> [[u8; 32]; 2] {
        self.keys.each_ref().map(SecretKey::bytes)
    }

    async fn run(self: Arc<Self>) {
        // Delay the first backup: if the cluster was restored elsewhere while this scheduler was down, it must find out
        // and stop before it uploads its outdated state.
        let mut schedule = Schedule {
            next_check: clock::now() + timeouts::BACKUP_PAUSE,
            keys: self.key_bytes(),
            revision: None,
            waiting_since: None,
        };
        loop {
            let activity = self.log.on_activity();
            rt::sleep(timeouts::BACKUP_POLL_INTERVAL).await;
            let state = Arc::clone(self.scheduler.tables().cluster_backup());
            let is_off = state.settings.is_none() && state.requested.is_none();
            if is_off || self.scheduler.tables().is_rehearsal() {
                activity.await;
                continue;
            }
            if self.scheduler.is_ready()
                && schedule.is_due(&self.scheduler.tables(), self.key_bytes())
            {
                self.attempt(&mut schedule).await;
            }
            activity.or(rt::sleep(timeouts::BACKUP_PAUSE / 4)).await;
        }
    }

    /// Makes one backup and stores its result.
    async fn attempt(self: &Arc<Self>, schedule: &mut Schedule) {
        let (started, keys, fingerprint) =
            (clock::now(), self.key_bytes(), self.keys[0].fingerprint());
        // The read confirms the leadership. After a rotation meanwhile, the keys might not belong to the tables.
        let tables = match self.scheduler.read().await {
            Ok(tables) if !tables.is_rehearsal() && keys == self.key_bytes() => tables,
            _ => return,
        };
        let (old, revision) = (Arc::clone(tables.cluster_backup()), revision(&tables));
        let sender = Arc::clone(self);
        let new = Arc::new(rt::unblock(move || sender.next_state(&tables, keys)).await);
        let is_saved = new.record.saved_at != old.record.saved_at;
        let rotation = self.scheduler.tables().keys().rotation().cloned();
        if is_saved && rotation.is_some_and(|it| it.unsaved_since.is_some()) {
            self.submit(AdminCommand::Keys(KeyCommand::ConfirmSaved(fingerprint)))
                .await;
        }
        let is_stored = self
            .submit(AdminCommand::ReplaceClusterBackup { old, new })
            .await;
        let pause = (COST_FACTOR * clock::now().since(started))
            .clamp(timeouts::BACKUP_PAUSE, timeouts::BACKUP_PAUSE_MAX);
        let revision = (is_saved && is_stored).then_some(revision);
        *schedule = Schedule {
            next_check: clock::now() + pause,
            keys,
            revision,
            waiting_since: None,
        };
    }

    async fn submit(&self, command: AdminCommand) -> bool {
        let reply = self.scheduler.submit(None, Command::Admin(command)).await;
        reply.is_ok_and(|it| it.code == ReplyCode::Ok)
    }

    fn open(&self, settings: Option<&Arc<StoredSecret>>) -> Result<Repository, Error> {
        let unreadable =
            "The leader's replica.key does not decrypt them; run 'aurora backup setup' again.";
        let value = settings.and_then(|it| self.cipher.open(it));
        Repository::from_json(
            &value
                .ok_or_else(|| Error::new(BackupFault::Settings, unreadable))?
                .0,
        )
    }

    /// Makes a backup, and returns the state after it. Blocks.
    fn next_state(&self, tables: &Tables, keys: [[u8; 32]; 2]) -> ClusterBackup {
        let mut state = ClusterBackup::clone(tables.cluster_backup());
        let result = self.back_up(tables, keys, &mut state);
        let requested = state.requested.take();
        if let Err(error) = result {
            let message = describe_error(&error);
            log::warn!("the cluster's backup failed: {message}");
            if requested.is_none()
                || self.open(requested.as_ref()) == self.open(state.settings.as_ref())
            {
                (state.record.fault, state.failure) = (Some(error.fault), Some(message.clone()));
            }
            if requested.is_some() {
                state.rejection = Some(message);
            }
        }
        state
    }

    /// Updates `state` after each step that succeeds.
    fn back_up(
        &self,
        tables: &Tables,
        keys: [[u8; 32]; 2],
        state: &mut ClusterBackup,
    ) -> Result<(), Error> {
        let (mut saved, now) = (state.clone(), clock::wall());
        saved.settings = saved.requested.take().or(saved.settings);
        let repository = self.open(saved.settings.as_ref())?;
        check_directory(&repository)?;
        let scratch = tempfile::Builder::new()
            .permissions(Permissions::from_mode(0o700))
            .tempdir()?;
        let restic = Restic::new(repository, scratch.path(), scratch.path())?;
        // Only a setup may create the repository. If it disappears later, fail instead of starting an empty one.
        if state.requested.is_some() && state.is_setup {
            saved.record.checked_at = state
                .record
                .checked_at
                .filter(|_| state.record.is_damaged());
            restic.open_or_create()?;
        } else {
            restic.open()?;
        }
        let series = format!("series={:016x}", state.series);
        let snapshots = restic.snapshots()?;
        check_owner(&snapshots, &series)?;
        let lineage = Lineage::own(self.log.cluster_id().unwrap_or_default(), &snapshots, now);
        let other = snapshots
            .iter()
            .rfind(|it| it.has_tag(CLUSTER_TAG) && !lineage.includes(it));
        let other = other.filter(|it| {
            now.since(it.time()) < ClusterBackup::INTERVAL + timeouts::BACKUP_PAUSE_MAX
        });
        saved.other_writer = other.map(|it| it.hostname.clone());
        let manifest = Manifest::collect(&self.flags, keys);
        saved.omitted = Vec::from_iter(
            manifest
                .omitted
                .iter()
                .map(|it| format!("{}: {it}", self.host)),
        );
        (saved.record.saved_at, saved.record.fault, saved.failure) = (Some(now), None, None);
        saved.record.maintenance_fault = None;
        // `saved` is not in the log yet. Include it, so that a restored cluster continues with these settings.
        let mut tables = tables.clone();
        tables
            .apply(&Op::SetClusterBackup(Arc::new(saved.clone())))
            .map_err(io::Error::other)?;
        let tables = Arc::new(tables);
        let tags = format!("{CLUSTER_TAG},{series}{}", lineage.tags());
        let write =
            |output: &mut dyn Write| Ok(rt::block_on(self.write(&manifest, &tables, output))?);
        restic.store_stream(FILE, &["--tag", &tags, "--host", &self.host], write)?;
        *state = saved;
        let retention_class = |it: &Snapshot| {
            if it.has_tag(&series) && lineage.includes(it) {
                RetentionClass::Good
            } else {
                RetentionClass::Foreign
            }
        };
        maintain_repository(&restic, retention_class, state);
        Ok(())
    }

    async fn write(
        &self,
        manifest: &Manifest,
        tables: &Arc<Tables>,
        output: &mut dyn Write,
    ) -> io::Result<()> {
        writeln!(output, "{}", serde_json::to_string(manifest)?)?;
        // Bundles that the schedulers have lost do not fail the backup; `doctor` reports them separately.
        let export = self.backups.export(Arc::clone(tables), true).await;
        let mut chunks = std::pin::pin!(export.map_err(io::Error::other)?.into_stream());
        while let Some(chunk) = chunks.next().await {
            output.write_all(&chunk?)?;
        }
        if !self.scheduler.is_ready() {
            return Err(io::Error::other("this scheduler is no longer the leader"));
        }
        Ok(())
    }
}

/// The backup has already been saved, so a failure of the maintenance does not cause new settings to be rejected.
fn maintain_repository(
    restic: &Restic,
    retention_class: impl Fn(&Snapshot) -> RetentionClass,
    state: &mut ClusterBackup,
) {
    if let Err(error) = restic.maintain(Retention::USUAL, retention_class, &mut state.record) {
        let message = describe_error(&error);
        log::warn!("the maintenance of the cluster's repository failed: {message}");
        state.failure = Some(message);
    }
}

fn describe_error(error: &Error) -> String {
    match error.fault {
        BackupFault::Other | BackupFault::Settings => hide(&error.detail).into_owned(),
        _ => hide(error.to_string().trim()).into_owned(),
    }
}

/// Rejects a directory that is not the one that the operator sees.
fn check_directory(repository: &Repository) -> Result<(), Error> {
    let Some(path) = repository.local_path() else {
        return Ok(());
    };
    let is_private = (path.starts_with("/tmp") || path.starts_with("/var/tmp"))
        && fs::read_to_string("/proc/self/mountinfo")
            .is_ok_and(|it| it.contains("/systemd-private-"));
    if is_private || path.is_relative() {
        let detail = "A repository's directory needs an absolute path outside /tmp and /var/tmp.";
        return Err(Error::new(BackupFault::Settings, detail));
    }
    Ok(())
}

/// Rejects the repository of a job, and that of another cluster, whose backups would no longer be the newest.
fn check_owner(snapshots: &[Snapshot], series: &str) -> Result<(), Error> {
    if snapshots.iter().any(|it| it.has_tag(DATA_TAG)) {
        return Err(Error::new(BackupFault::Shared, ""));
    }
    if snapshots
        .iter()
        .any(|it| it.has_tag(CLUSTER_TAG) && !it.has_tag(series))
    {
        let detail = "The repository has the backups of another cluster. To bring that one back, run 'aurora backup \
                      restore --from REPOSITORY'. Otherwise, choose another repository.";
        return Err(Error::new(BackupFault::Settings, detail));
    }
    Ok(())
}
