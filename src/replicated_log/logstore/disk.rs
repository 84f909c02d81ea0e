//! The durable state of a replica: commits records, recovers the state, and verifies that nothing is missing.
//!
//! Each commit is one store batch with the new runs and the meta record, which holds an incrementing sequence number
//! and the sum of the hashes of all runs. After the store has synced, the sequence number and the hash of the meta
//! record are written to the evidence file, which is synced too. Only then is the commit durable. Opening reads
//! everything, recomputes the sum and compares, which detects a store that has silently lost its tail, its middle or
//! all of its contents.
//!
//! In an ensemble, the evidence for a commit that holds only accepted entries may be deferred by a few commits or
//! milliseconds, since writing it would double the latency of every commit. If such commits are lost, the peers detect
//! it, because they track the sequence number. Evidence for promises is never deferred.

use super::evidence::EvidenceFile;
use super::store::{Batch, Store, StoreError};
use super::stored::{self, Evidence, META_KEY, Meta, StoredError};
use aurora_base::clock;
use aurora_base::injected_bug;
use aurora_paxos::{Ballot, Configuration, Member, Position, Record, Recovered, Run, Status};
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;
use thiserror::Error;

/// The reason why a replica's state cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum DiskError {
    /// Writing the evidence file failed.
    #[error("writing the evidence file: {0}")]
    Evidence(String),
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A record is corrupt or has a newer format.
    #[error(transparent)]
    Stored(#[from] StoredError),
    /// The store does not match the evidence.
    #[error("{0}")]
    Unproven(String),
}

/// Statistics of one commit.
#[derive(Clone, Copy, Debug, Default)]
pub struct CommitStats {
    /// Bytes of runs written.
    pub run_bytes: u64,
    /// The time from the start of the commit until it was durable.
    pub took: Duration,
    /// The sequence number of the commit.
    pub sequence: u64,
    /// The promise as of this commit.
    pub promised: Ballot,
}

/// The initial state of a new replica.
#[derive(Clone, Debug)]
pub struct InitialState {
    /// The replica's identity.
    pub me: Member,
    /// The ensemble that the replica may form.
    pub configuration: Configuration,
    /// Lower bound for the replica's ballots.
    pub promised: Ballot,
    /// The voting status.
    pub status: Status,
    /// Whether the replica has lost its state and must request a new incarnation.
    pub needs_incarnation: bool,
}

impl InitialState {
    /// Returns the state created by `initialize`: voting, but not yet part of an ensemble.
    pub fn voting(me: Member, configuration: Configuration, promised: Ballot) -> Self {
        Self {
            me,
            configuration,
            promised,
            status: Status::Voting,
            needs_incarnation: false,
        }
    }

    /// Returns the state of a replica that must catch up from its peers before voting.
    pub fn joining(me: Member, needs_incarnation: bool) -> Self {
        Self {
            me,
            // A placeholder cluster that is never formed: the replica adopts the ID of the ensemble that it joins.
            configuration: Configuration::alone(0, me),
            promised: Ballot::ZERO,
            status: Status::Recovering,
            needs_incarnation: needs_incarnation && !injected_bug::is_on("come-back-as-the-same"),
        }
    }
}

/// The store and the evidence of one replica, owned by its writer thread.
pub struct Disk {
    store: Arc<dyn Store>,
    evidence: EvidenceFile,
    meta: Meta,
    /// The value of `first` for which sweeping has completed.
    swept_for: Position,
    /// Bytes deleted since the store was last compacted.
    swept_bytes: u64,
    /// The last commit that the evidence covers.
    attested: u64,
    /// Upper bound on the positions of all stored runs.
    highest: Position,
}

impl std::fmt::Debug for Disk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Disk")
            .field("meta", &self.meta)
            .finish_non_exhaustive()
    }
}

/// Limits the work of one sweep.
///
/// Runs are read before deletion, to subtract their hashes from the sum, and this delays the next write. Runs may be
/// large, so limiting only their number would not bound the delay.
#[derive(Clone, Copy)]
struct DeleteLimit {
    runs: usize,
    bytes: u64,
}

/// Minimum sweep budget of a regular commit.
const SWEEP_BUSY: DeleteLimit = DeleteLimit {
    runs: 64,
    bytes: 256 << 10,
};
/// Maximum size of a sweep-only commit, which delays the next write.
const SWEEP_IDLE: DeleteLimit = DeleteLimit {
    runs: 1024,
    bytes: 1 << 20,
};
/// Maximum number of commits without evidence.
const UNATTESTED_MAX: u64 = 32;

impl Disk {
    /// Writes the initial state of a replica to an empty store and returns the matching evidence.
    ///
    /// # Errors
    ///
    /// If the store fails.
    pub fn create(store: &dyn Store, fresh: InitialState) -> Result<Evidence, StoreError> {
        let meta = Meta {
            me: fresh.me,
            status: fresh.status,
            promised: fresh.promised,
            first: Position::FIRST,
            learned: Position::ZERO,
            swept: Position::FIRST,
            configuration: fresh.configuration,
            configured: Position::ZERO,
            needs_incarnation: fresh.needs_incarnation,
            sequence: 1,
            runs: 0,
            hash: 0,
        };
        let value = meta.encode();
        let evidence = evidence_of(&meta, &value);
        store.commit(Batch {
            puts: vec![(META_KEY.to_vec(), value.into())],
            removes: Vec::new(),
        })?;
        Ok(evidence)
    }

    /// Reads the entire store and verifies that no durable commit is missing.
    ///
    /// # Errors
    ///
    /// If verification fails. The replica must then not vote, and must not start unless it has peers.
    pub fn open(store: Arc<dyn Store>, file: EvidenceFile) -> Result<(Self, Recovered), DiskError> {
        let evidence = file.newest()?;
        let meta = verify_meta(store.as_ref(), &evidence)?;
        let (accepted, highest) = verify_runs(store.as_ref(), &meta)?;
        let mut disk = Self {
            store,
            evidence: file,
            swept_for: meta.swept,
            meta,
            swept_bytes: 0,
            attested: evidence.sequence,
            highest,
        };
        // The last commit may have reached the store but not the evidence file. It counts from now on, whether or not
        // it was acknowledged.
        disk.attest()?;
        let recovered = Recovered {
            me: disk.meta.me,
            status: disk.meta.status,
            promised: disk.meta.promised,
            first: disk.meta.first,
            learned: disk.meta.learned,
            configuration: disk.meta.configuration.clone(),
            configured: disk.meta.configured,
            needs_incarnation: disk.meta.needs_incarnation,
            accepted,
        };
        Ok((disk, recovered))
    }

    /// Returns the ensemble size of a replica that failed verification, if it can be determined. Uses the store or the
    /// evidence, whichever is readable and has the later commit: a store that lost its latest commits may predate the
    /// other members.
    pub fn member_count(store: Option<&dyn Store>, evidence: Option<Evidence>) -> Option<usize> {
        let stored = store.and_then(|store| store.value(META_KEY).ok()?);
        let meta = stored.and_then(|value| Meta::decode(&value).ok());
        let recorded = meta.map(|meta| (meta.sequence, meta.configuration.members.len()));
        let attested =
            evidence.and_then(|evidence| Some((evidence.sequence, evidence.members? as usize)));
        recorded
            .into_iter()
            .chain(attested)
            .max_by_key(|(sequence, _)| *sequence)
            .map(|(_, members)| members)
    }

    /// Returns the sequence number of the last commit.
    pub fn sequence(&self) -> u64 {
        self.meta.sequence
    }

    pub fn promised(&self) -> Ballot {
        self.meta.promised
    }

    /// Whether the evidence lags behind the store, so that [`Disk::attest`] is due soon.
    pub fn is_evidence_behind(&self) -> bool {
        self.attested < self.meta.sequence
    }

    /// Returns the store, for reading.
    pub fn store(&self) -> &Arc<dyn Store> {
        &self.store
    }

    /// Persists records atomically.
    ///
    /// # Errors
    ///
    /// If the disk fails. Its contents are then unknown, and it must not be used again: see the module documentation.
    pub fn commit(
        &mut self,
        records: impl IntoIterator<Item = Record>,
    ) -> Result<CommitStats, DiskError> {
        let started = clock::now();
        let mut batch = Batch::default();
        let mut committed = CommitStats::default();
        let mut added: BTreeMap<Vec<u8>, u64> = BTreeMap::new();
        let mut may_defer = self.meta.configuration.members.len() > 1;
        for record in records {
            may_defer &= matches!(record, Record::Run(_) | Record::Learned(_));
            match record {
                Record::Configuration(configured) => {
                    self.meta.configuration = (*configured.configuration).clone();
                    self.meta.configured = configured.position;
                }
                Record::First(first) => self.meta.first = self.meta.first.max(first),
                Record::Forming(configuration) => {
                    self.meta.configuration = (*configuration).clone();
                }
                Record::Learned(learned) => self.meta.learned = self.meta.learned.max(learned),
                Record::Member(me) => {
                    self.meta.me = me;
                    self.meta.needs_incarnation = false;
                }
                Record::NeedsIncarnation => self.meta.needs_incarnation = true,
                Record::Promise(_) if injected_bug::is_on("drop-promises") => {}
                Record::Promise(ballot) => {
                    self.meta.promised = self.meta.promised.and_promise(ballot);
                }
                Record::Status(status) => self.meta.status = status,
                Record::Run(run) => {
                    let (key, value) = (stored::run_key(&run), stored::encode_run(&run));
                    committed.run_bytes += value.len() as u64;
                    self.add(&run, &key, &value, &mut added)?;
                    batch.puts.push((key, value.into()));
                }
            }
        }
        if self.needs_sweep() {
            // Delete more than is added, or the disk would fill up under sustained load.
            let limit = DeleteLimit {
                runs: SWEEP_BUSY.runs.max(2 * batch.puts.len()),
                bytes: SWEEP_BUSY.bytes.max(2 * committed.run_bytes),
            };
            self.sweep_into(&mut batch, limit)?;
        }
        self.write(batch)?;
        if !may_defer || self.meta.sequence - self.attested >= UNATTESTED_MAX {
            self.attest()?;
        }
        committed.took = clock::now().since(started);
        committed.sequence = self.meta.sequence;
        committed.promised = self.meta.promised;
        Ok(committed)
    }

    /// Adds a run to the count and the hash sum. A rewritten run counts only once.
    fn add(
        &mut self,
        run: &Run,
        key: &[u8],
        value: &[u8],
        added: &mut BTreeMap<Vec<u8>, u64>,
    ) -> Result<(), DiskError> {
        let hash = stored::hash(key, value);
        let before = match added.get(key) {
            Some(hash) => Some(*hash),
            // No stored run extends this far, so the lookup can be skipped.
            None if run.last() > self.highest => None,
            None => self.store.value(key)?.map(|old| stored::hash(key, &old)),
        };
        self.highest = self.highest.max(run.last());
        match before {
            Some(before) => self.meta.hash = self.meta.hash.wrapping_sub(before),
            None => self.meta.runs += 1,
        }
        self.meta.hash = self.meta.hash.wrapping_add(hash);
        added.insert(key.to_vec(), hash);
        Ok(())
    }

    /// Whether runs below the first position are waiting to be deleted.
    pub fn needs_sweep(&self) -> bool {
        self.swept_for < self.meta.first
    }

    /// Deletes some of the runs that lie entirely below the first position.
    ///
    /// # Errors
    ///
    /// As for [`Disk::commit`].
    pub fn sweep(&mut self) -> Result<(), DiskError> {
        let mut batch = Batch::default();
        self.sweep_into(&mut batch, SWEEP_IDLE)?;
        if batch.removes.is_empty() {
            return Ok(());
        }
        self.write(batch)?;
        self.attest()
    }

    /// Adds deletions to a batch. Resumes where the last sweep ended, since a scan from the start would iterate over
    /// tombstones.
    fn sweep_into(&mut self, batch: &mut Batch, limit: DeleteLimit) -> Result<(), DiskError> {
        let first = self.meta.first;
        let (mut swept, mut bytes, mut hash) = (first, 0, self.meta.hash);
        let mut is_done = true;
        let removes = &mut batch.removes;
        self.store
            .scan(&stored::runs_from(self.meta.swept), &mut |key, value| {
                let Some((begins, ends)) = stored::run_bounds(key) else {
                    return ControlFlow::Break(());
                };
                let is_kept =
                    ends >= first && !(injected_bug::is_on("sweep-too-far") && begins < first);
                let is_enough = removes.len() >= limit.runs || bytes >= limit.bytes;
                if is_kept || is_enough {
                    swept = begins.min(first);
                    is_done = ends >= first;
                    return ControlFlow::Break(());
                }
                hash = hash.wrapping_sub(stored::hash(key, value));
                bytes += (key.len() + value.len()) as u64;
                removes.push(key.to_vec());
                ControlFlow::Continue(())
            })?;
        self.meta.runs -= removes.len() as u64;
        self.meta.hash = hash;
        self.meta.swept = swept;
        self.swept_bytes += bytes;
        if is_done {
            // A run that straddles the first position stays until a later truncation passes it.
            self.swept_for = first;
        }
        Ok(())
    }

    /// Returns the bytes deleted since [`Disk::take_swept_bytes`] last reset the count.
    pub fn swept_bytes(&self) -> u64 {
        self.swept_bytes
    }

    /// Returns and resets the count of deleted bytes if it has reached `at_least`. This is the space that a compaction
    /// would free.
    pub fn take_swept_bytes(&mut self, at_least: u64) -> Option<u64> {
        if self.swept_bytes < at_least {
            return None;
        }
        Some(std::mem::take(&mut self.swept_bytes))
    }

    fn write(&mut self, mut batch: Batch) -> Result<(), DiskError> {
        self.meta.sequence += 1;
        let meta = self.meta.encode().into();
        batch.puts.push((META_KEY.to_vec(), meta));
        if injected_bug::is_on("evidence-before-store") {
            self.attest()?;
        }
        match self.store.commit(batch) {
            Err(_) if injected_bug::is_on("go-on-after-a-failed-sync") => Ok(()),
            committed => Ok(committed?),
        }
    }

    /// Updates the evidence to the last commit, if it lags behind.
    ///
    /// # Errors
    ///
    /// As for [`Disk::commit`].
    pub fn attest(&mut self) -> Result<(), DiskError> {
        if !self.is_evidence_behind() || injected_bug::is_on("skip-the-evidence") {
            return Ok(());
        }
        // ORDER: the evidence may lag behind the store, but never be ahead of it.
        let evidence = evidence_of(&self.meta, &self.meta.encode());
        self.evidence
            .write(&evidence)
            .map_err(|error| DiskError::Evidence(self.evidence.explain(&error)))?;
        self.attested = self.meta.sequence;
        Ok(())
    }
}

fn evidence_of(meta: &Meta, value: &[u8]) -> Evidence {
    Evidence {
        cluster: meta.configuration.cluster,
        me: meta.me,
        promised: meta.promised,
        sequence: meta.sequence,
        hash: stored::hash(META_KEY, value),
        members: Some(u32::try_from(meta.configuration.members.len()).unwrap_or(u32::MAX)),
    }
}

fn verify_meta(store: &dyn Store, evidence: &Evidence) -> Result<Meta, DiskError> {
    let unproven = |what: String| Err(DiskError::Unproven(what));
    let Some(value) = store.value(META_KEY)? else {
        return unproven(format!(
            "the database is empty, but {} commits had been acknowledged",
            evidence.sequence
        ));
    };
    let meta = Meta::decode(&value)?;
    if meta.sequence < evidence.sequence && !injected_bug::is_on("believe-an-older-store") {
        return unproven(format!(
            "the database ends at commit {}, but commit {} had been acknowledged",
            meta.sequence, evidence.sequence
        ));
    }
    // A commit that changed the incarnation may have reached only the store. The ID then matches and the incarnation is
    // not older.
    let is_same = meta.me.id == evidence.me.id && meta.me.incarnation >= evidence.me.incarnation;
    let is_last = meta.sequence == evidence.sequence;
    if !is_same || (is_last && meta.configuration.cluster != evidence.cluster) {
        return unproven("the database and the evidence file belong to different replicas".into());
    }
    if meta.promised < evidence.promised && !evidence.promised.is_unowned() {
        return unproven(
            "the database is older than the evidence file: a promise is missing".into(),
        );
    }
    let is_unchecked = injected_bug::is_on("believe-any-meta");
    if !is_unchecked
        && meta.sequence == evidence.sequence
        && stored::hash(META_KEY, &value) != evidence.hash
    {
        return unproven(format!(
            "commit {} differs from the one that was acknowledged",
            meta.sequence
        ));
    }
    Ok(meta)
}

/// Reads and verifies all runs. Returns those above the watermark, and the highest stored position.
fn verify_runs(store: &dyn Store, meta: &Meta) -> Result<(Vec<Run>, Position), DiskError> {
    let mut result: Result<(), DiskError> = Ok(());
    let (mut runs, mut hash) = (0_u64, 0_u64);
    let mut accepted = Vec::new();
    let mut highest = meta.learned;
    // End of the contiguous range of runs that starts at the first position.
    let mut covered = meta.first.before();
    store.scan(&stored::runs_from(Position::ZERO), &mut |key, value| {
        runs += 1;
        hash = hash.wrapping_add(stored::hash(key, value));
        match stored::decode_run(key, value) {
            Ok(run) => {
                if run.first <= covered.next() {
                    covered = covered.max(run.last());
                }
                highest = highest.max(run.last());
                if run.last() > meta.learned && !injected_bug::is_on("recover-learned-only") {
                    accepted.push(run);
                }
                ControlFlow::Continue(())
            }
            Err(error) => {
                result = Err(error.into());
                ControlFlow::Break(())
            }
        }
    })?;
    result?;
    let is_unchecked = injected_bug::is_on("believe-any-runs");
    if !is_unchecked && (runs != meta.runs || hash != meta.hash) {
        return Err(DiskError::Unproven(format!(
            "entry records are missing or modified: expected {}, found {runs}, as of commit {}",
            meta.runs, meta.sequence
        )));
    }
    if covered < meta.learned {
        return Err(DiskError::Unproven(format!(
            "the entry at position {} is missing",
            covered.next()
        )));
    }
    Ok((accepted, highest))
}
