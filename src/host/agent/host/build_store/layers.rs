//! The layers that steps and uploads leave in the store, and the sandboxes that are made of them. Everything blocks.
//!
//! The directory of a step's shared key points to its current result. Each result has a directory of its own, so
//! running tasks keep theirs when the host adopts another one.

use super::manifest::{self, Content, Manifest, Removals};
use super::order::{is_key, key_of};
use super::{BUILT, BuildStore};
use crate::fetch::{BuildLink, Unpacked};
use crate::host::directory::TaskDirectory;
use aurora_base::missing::MissingOk;
use aurora_base::rng::Rng;
use aurora_base::sha256::Sha256;
use aurora_base::{clock, durable};
use aurora_executor::checkpoint::TaskStateRecord;
use aurora_executor::confined::{
    Root, as_owner, as_user, open_as_owner, remove_tree, transfer_ownership,
};
use aurora_executor::layout::SandboxLayout;
use aurora_executor::paths;
use aurora_executor::root::{RootSpec, SandboxLayers};
use aurora_protocol::builds::{
    BuildCall, BuildQuery, CHUNK_BYTES_MAX, Chunk, ChunkQuery, StepResult, StepState,
};
use aurora_protocol::bundles::encode;
use aurora_protocol::order::{Identity, Order};
use rustix::fs::{Dir, OFlags};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// The files of a layer.
pub(in crate::host) const TREE: &str = "tree";
const MANIFEST: &str = "manifest";

/// The content of a step's [`BUILT`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::host) struct Pointer {
    pub(in crate::host) role: String,
    pub(in crate::host) result: StepResult,
    pub(in crate::host) layer: String,
}

fn copy(from: io::Result<File>, size: u64, to: &mut File) -> io::Result<()> {
    io::copy(&mut from?.take(size), to).map(drop)
}

pub(in crate::host) fn scan(directory: &Path) -> io::Result<Manifest> {
    as_owner(directory, |root| Manifest::scan(&root))
}

/// Returns the directories that are mounted below a task's sandbox, topmost first.
pub(crate) fn mounted_trees(task: &TaskDirectory, order: &Order) -> Vec<PathBuf> {
    // A Docker task can write to its task directory, so its list of layers could name a path outside the store.
    if order.container.is_docker() {
        return Vec::new();
    }
    let store = super::store_path_for_task(task);
    let spec = RootSpec::read_in(task.path()).ok().flatten();
    let mut layers = spec.and_then(|it| it.sandbox).unwrap_or_default().layers;
    layers.retain(|it| {
        it.split_once('/')
            .is_some_and(|(key, rest)| is_key(key) && rest == TREE)
    });
    layers.iter().map(|it| store.join(it)).collect()
}

/// Empties the sandbox of a step that has ended, except for its log.
pub(in crate::host) fn clear(sandbox: &Path) -> io::Result<()> {
    // Root in a Docker container could have replaced it with a symlink.
    let root = Root::beneath(sandbox)?;
    for entry in Dir::new(root.open(Path::new(""), OFlags::DIRECTORY)?)? {
        let entry = entry?;
        let name = manifest::path(entry.file_name().to_bytes());
        if name.file_name().is_some_and(|it| it != paths::LOGS) {
            root.entry(name)?.remove()?;
        }
    }
    Ok(())
}

impl BuildStore {
    pub(in crate::host) fn tree(&self, layer: &str) -> PathBuf {
        self.root.join(layer).join(TREE)
    }

    /// Returns the manifest of a complete layer. An upload's manifest is created on first use.
    pub(in crate::host) fn manifest(&self, layer: &str) -> io::Result<Manifest> {
        let path = self.root.join(layer).join(MANIFEST);
        if let Some(bytes) = fs::read(&path).missing_ok()? {
            return Manifest::decode(&bytes);
        }
        let manifest = scan(&self.tree(layer))?;
        // Use a unique name, because another task may be writing the same manifest.
        let temporary = path.with_extension(Rng::from_os().uuid());
        fs::write(&temporary, manifest.encode()?)?;
        // DURABILITY: after a power failure, a truncated manifest would fail every task with this upload.
        File::open(&temporary)?.sync_all()?;
        fs::rename(temporary, path)?;
        Ok(manifest)
    }

    /// Names the layer of a result. The name covers the owner of the files, and whether removed files are marked for
    /// overlayfs, because a layer is unusable once either changes.
    pub(in crate::host) fn point_to(
        &self,
        order: &Order,
        key: &str,
        result: StepResult,
    ) -> Pointer {
        let layer = key_of(&json!([
            "result",
            key,
            result.digest,
            order.identity.uid,
            self.has_overlay()
        ]));
        Pointer {
            role: order.role.clone(),
            result,
            layer,
        }
    }

    /// Returns the result of a step, if this host has all of it.
    pub(in crate::host) fn pointer(&self, key: &str) -> Option<Pointer> {
        let bytes = self.directory(key).read_file(BUILT).ok()?;
        let pointer: Pointer = serde_json::from_slice(&bytes).ok()?;
        // The garbage collector may have removed the layer before its pointer.
        if !is_key(&pointer.layer) || !self.is_complete(&pointer.layer) {
            return None;
        }
        Some(pointer)
    }

    pub(in crate::host) fn set_pointer(&self, key: &str, pointer: &Pointer) -> io::Result<()> {
        durable::write(
            &self.create_private(key)?,
            BUILT,
            &serde_json::to_vec(pointer)?,
        )
    }

    /// Whether the sandbox of an order is mounted. A Docker engine mounts only plain directories.
    pub(in crate::host) fn mounts(&self, order: &Order) -> bool {
        !order.container.is_docker() && self.has_overlay()
    }

    /// Makes the layers, from the lowest one up, the content of a task's sandbox.
    pub(in crate::host) fn assemble(
        &self,
        task: &TaskDirectory,
        order: &Order,
        layers: &[String],
    ) -> io::Result<()> {
        let mut mounted = SandboxLayers {
            store: self.root.clone(),
            layers: Vec::new(),
        };
        if self.mounts(order) {
            mounted
                .layers
                .extend(layers.iter().rev().map(|it| format!("{it}/{TREE}")));
        } else {
            task.mark_fetched(&self.copy_layers(&task.sandbox(), order, layers)?)?;
        }
        if order.container.is_docker() {
            return Ok(());
        }
        task.write_file(paths::SANDBOX_LAYERS, &serde_json::to_vec(&mounted)?)
    }

    fn copy_layers(
        &self,
        sandbox: &Path,
        order: &Order,
        layers: &[String],
    ) -> io::Result<Unpacked> {
        let own = SandboxLayout::of(order).directories();
        let (to, mut unpacked) = (Root::beneath(sandbox)?, Unpacked::default());
        for layer in layers {
            let manifest = self.manifest(layer)?;
            let from = Root::beneath(&self.tree(layer))?;
            as_user(&order.identity, || {
                manifest.write(&to, Removals::Apply, &mut |path, size, file| {
                    copy(from.open_file(path), size, file)
                })?;
                manifest
                    .paths()
                    .filter(|it| !own.contains(it))
                    .try_for_each(|it| unpacked.add(it, &to.entry(it)?))
            })?;
        }
        Ok(unpacked)
    }

    /// Lists what a step has written over `layers`. `before` is the earlier content of a sandbox that is a copy.
    pub(in crate::host) fn changes(
        &self,
        sandbox: &Path,
        layers: &[String],
        before: Option<&Manifest>,
    ) -> io::Result<Manifest> {
        let mut manifest = scan(sandbox)?;
        if let Some(before) = before {
            return Ok(manifest.since(before));
        }
        manifest.limit_opaque(|path| self.has_path(layers, path));
        Ok(manifest)
    }

    pub(in crate::host) fn has_path(&self, layers: &[String], path: &Path) -> bool {
        layers.iter().any(|layer| {
            let entry = Root::beneath(&self.tree(layer)).and_then(|it| it.entry(path));
            entry.is_ok_and(|it| it.stat().is_some())
        })
    }

    /// Creates a claimed layer from the sandbox of its step.
    pub(in crate::host) fn keep(
        &self,
        sandbox: &Path,
        layer: &str,
        user: &Identity,
        manifest: &Manifest,
    ) -> io::Result<()> {
        self.install(layer, user, manifest, &mut |path, size, file| {
            copy(open_as_owner(sandbox, path), size, file)
        })
    }

    /// Creates a claimed layer from the copy of another agent. If that is damaged, the error is
    /// [`ErrorKind::InvalidData`].
    pub(in crate::host) fn receive(
        &self,
        link: &BuildLink,
        holder: &str,
        pointer: &Pointer,
        user: &Identity,
    ) -> io::Result<()> {
        let StepResult {
            digest,
            manifest_bytes,
            ..
        } = &pointer.result;
        let (mut bytes, size) = (Vec::new(), manifest::BYTES_MAX.min(*manifest_bytes));
        link.read(holder, digest, [(MANIFEST.into(), size)])?
            .read_to_end(&mut bytes)?;
        if Sha256::of(&bytes).hex() != *digest {
            return Err(io::Error::new(
                ErrorKind::InvalidData,
                "the manifest does not match its digest",
            ));
        }
        let manifest = Manifest::decode(&bytes)?;
        let files = manifest
            .files()
            .map(|(path, size)| (Path::new(TREE).join(path), size));
        let mut all = link.read(holder, digest, files)?;
        self.install(&pointer.layer, user, &manifest, &mut |_, size, file| {
            io::copy(&mut (&mut all).take(size), file).map(drop)
        })
    }

    fn install(
        &self,
        layer: &str,
        user: &Identity,
        manifest: &Manifest,
        content: &mut Content<'_>,
    ) -> io::Result<()> {
        let (directory, tree) = (self.create_private(layer)?, self.tree(layer));
        remove_tree(&tree)?;
        fs::create_dir(&tree)?;
        let removals = if self.has_overlay() {
            Removals::Mark
        } else {
            Removals::Apply
        };
        if let Err(error) = manifest.write(&Root::beneath(&tree)?, removals, content) {
            // The disk may be full, so free the space of the partial layer at once.
            return remove_tree(&directory).and(Err(error));
        }
        if user.is_switched {
            transfer_ownership(File::open(&tree)?, &(0..=0), (user.uid, user.gid))?;
        }
        fs::write(directory.join(MANIFEST), manifest.encode()?)?;
        super::mark_built(&directory)
    }

    /// Returns the result that a call asks for, if its role may have it.
    fn pointer_for(&self, call: &BuildCall) -> Option<Pointer> {
        // The key comes from another host, and becomes part of a path.
        if !is_key(&call.key) {
            return None;
        }
        self.pointer(&call.key).filter(|it| it.role == call.role)
    }

    /// Answers the leader.
    pub(in crate::host) fn serve(&self, call: &BuildCall) -> Vec<u8> {
        // ORDER: read this first. A step that ends meanwhile has stored its outcome, so it never appears absent.
        let is_running = self.running.lock().contains(&call.key);
        match (&call.query, self.pointer_for(call)) {
            (BuildQuery::State { .. }, Some(pointer)) => encode(&StepState::Stored(pointer.result)),
            (BuildQuery::State { .. }, None) if is_running => encode(&StepState::Running),
            (BuildQuery::State { age_ms }, None) => encode(
                &self
                    .failure(&call.key, *age_ms)
                    .map_or(StepState::Absent, StepState::Failed),
            ),
            (BuildQuery::Read(query), Some(pointer)) if pointer.result.digest == query.digest => {
                let content = self.read(&pointer.layer, query);
                encode(
                    &content.map_or_else(|error| Chunk::Damaged(error.to_string()), Chunk::Content),
                )
            }
            (BuildQuery::Read(_), _) => encode(&Chunk::Damaged("it was removed".to_owned())),
        }
    }

    /// Returns why a build failed, if it did so within this time.
    pub(in crate::host) fn failure(&self, key: &str, age_ms: u64) -> Option<String> {
        if !is_key(key) {
            return None;
        }
        let verdict = self.directory(key).read_verdict().ok()??;
        if verdict.state != TaskStateRecord::Failed {
            return None;
        }
        // The failure predates the task that asks, which gets a new attempt.
        if clock::wall().as_ms().abs_diff(verdict.at_ms) > age_ms {
            return None;
        }
        verdict.message
    }

    fn read(&self, layer: &str, query: &ChunkQuery) -> io::Result<Vec<u8>> {
        let (root, mut bytes) = (Root::beneath(&self.root.join(layer))?, Vec::new());
        for range in &query.ranges {
            let start = bytes.len();
            if range.length > CHUNK_BYTES_MAX - start as u64 {
                return Err(io::Error::other("the request is too large"));
            }
            bytes.resize(start + range.length as usize, 0);
            root.open_file(manifest::path(&range.path))?
                .read_exact_at(&mut bytes[start..], range.offset)?;
        }
        Ok(bytes)
    }
}

/// Identifies the result of a step that started at this time.
pub(in crate::host) fn result_of(manifest: &Manifest, started_ms: i64) -> io::Result<StepResult> {
    let bytes = manifest.encode()?;
    Ok(StepResult {
        started_ms,
        digest: Sha256::of(&bytes).hex(),
        manifest_bytes: bytes.len() as u64,
    })
}
