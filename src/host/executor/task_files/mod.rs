//! Completes a task's files before its processes start: renders templates, creates secret files, copies `Files` into
//! the image, and puts data into the sandbox.
//!
//! A file that contains a secret is created in memory, and its path becomes an absolute symlink, which the sandbox
//! browser does not follow. The sandbox is accessed only as the task's user.

pub(crate) mod data_links;
mod image;
mod kept_workdir;
mod memory;
mod template;

pub use memory::{IMAGE_MOUNT, MOUNT_OPTIONS, is_needed as needs_memory};

use crate::confined::{Root, as_owner, as_user};
use crate::layout::SandboxLayout;
use crate::root::{RootSpec, named};
use crate::secrets::{self, Secrets};
use crate::{definition, paths};
use aurora_base::missing::MissingOk;
use aurora_model::Bundle;
use aurora_protocol::order::Order;
pub(crate) use image::ImageUsers;
use image::ImageWriter;
use memory::MemoryDirectory;
use rustix::fs::{Dir, FileType, OFlags, fstat};
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use template::{Content, Renderer};

/// Lists the sandbox's links into memory, each followed by NUL. It is in the sandbox because the task directory may be
/// read-only for the executor.
const INDEX: &str = ".aurora-secret-files";
const INDEX_BYTES_MAX: u64 = 1 << 20;

/// Installs the files of a task. `directory` is the task directory as the task's processes see it.
pub(crate) fn install(
    order: &Order,
    secrets: &Secrets,
    directory: &Path,
    users: ImageUsers,
    root: Option<&RootSpec>,
) -> io::Result<()> {
    install_contents(order, secrets, directory, users)?;
    // ORDER: install the data last, because it replaces the uploads at its path.
    kept_workdir::install(order, directory)?;
    data_links::install(order, directory, root)
}

fn open_sandbox(directory: &Path) -> io::Result<Root> {
    Ok(Root::beneath(&directory.join(paths::SANDBOX))?.one_file_system())
}

/// Returns the path of an upload, relative to the sandbox.
fn upload_path(order: &Order, bundle: &Bundle) -> PathBuf {
    let directory = SandboxLayout::of(order).directory_of(bundle, "");
    directory.join(&bundle.path)
}

fn install_contents(
    order: &Order,
    secrets: &Secrets,
    directory: &Path,
    users: ImageUsers,
) -> io::Result<()> {
    let (runtime, user) = (&order.runtime, &order.identity);
    let is_plain = runtime
        .files
        .iter()
        .all(|it| !it.is_rendered && it.to.is_none());
    if is_plain && runtime.secret_files.is_empty() {
        return Ok(());
    }
    let sandbox = as_user(user, || open_sandbox(directory))?;
    let mut installer = Installer {
        index: as_user(user, || create_index(&sandbox))?,
        memory: MemoryDirectory::create(order, directory)?,
        sandbox: &sandbox,
        // An entrypoint that starts as root may switch to another user, who must still be able to read the secrets.
        secret_mask: if users.is_root(user) { 0o755 } else { 0o700 },
    };
    as_user(user, || installer.render_all(order, secrets))?;
    let links = as_user(user, || installer.create_secret_files(order, secrets))?;
    let image = ImageWriter { user, users, order };
    for parts in Bundle::uploads(&runtime.files) {
        if let Some(to) = &parts[0].to {
            image.copy_tree(&sandbox, &upload_path(order, &parts[0]), Path::new(to))?;
        }
    }
    links
        .iter()
        .try_for_each(|(path, target)| image.link(path, target).map_err(named(path)))
}

/// Removes the secret files of a task that has ended. That includes a file on disk with which a program has replaced
/// its link, as `sed -i` does.
///
/// # Errors
///
/// The first failure. The other files are still removed.
pub fn remove(directory: &Path) -> io::Result<()> {
    let from_memory = memory::remove(directory);
    let from_sandbox = as_owner(&directory.join(paths::SANDBOX), |sandbox| {
        let sandbox = sandbox.one_file_system();
        let mut index = Vec::new();
        sandbox
            .open_file(Path::new(INDEX))?
            .take(INDEX_BYTES_MAX)
            .read_to_end(&mut index)?;
        let paths = index.split(|it| *it == 0).filter(|it| !it.is_empty());
        let mut result = Ok(());
        for path in paths.map(OsStr::from_bytes).chain([OsStr::new(INDEX)]) {
            let removed = sandbox.entry(Path::new(path)).and_then(|it| it.remove());
            result = result.and(removed.missing_ok().map(drop));
        }
        result
    });
    from_memory.and(from_sandbox.missing_ok().map(drop))
}

fn create_index(sandbox: &Root) -> io::Result<File> {
    let entry = sandbox.entry(Path::new(INDEX))?;
    // Rendering replaces the templates, so it cannot be repeated.
    if entry.file_type().is_some() {
        let message =
            format!("{INDEX} exists: an earlier start was interrupted, or Files contain that name");
        return Err(io::Error::other(message));
    }
    entry.create_file(0o600)
}

/// Writes to the sandbox and to memory. Its methods must run as the task's user.
struct Installer<'a> {
    sandbox: &'a Root,
    index: File,
    memory: MemoryDirectory,
    /// The permissions that a file with a secret keeps.
    secret_mask: u32,
}

impl Installer<'_> {
    fn render_all(&mut self, order: &Order, secrets: &Secrets) -> io::Result<()> {
        let values = definition::reference_values(order).map_err(io::Error::other)?;
        let renderer = Renderer { values, secrets };
        let all = list_templates(self.sandbox, order)?;
        let mut files = all.iter().filter(|(_, kind)| kind.is_file());
        files.try_for_each(|(path, _)| self.render(&renderer, path).map_err(named(path)))
    }

    fn render(&mut self, renderer: &Renderer<'_>, path: &Path) -> io::Result<()> {
        let source = self.sandbox.open_file(path)?;
        let metadata = source.metadata()?;
        let mode = metadata.mode() & 0o777;
        let file = match renderer.render(&source, io::sink())? {
            Content::Unchanged => return Ok(()),
            Content::Public => self.sandbox.entry(path)?.create_file(mode)?,
            Content::Secret => {
                let (file, target) = self.memory.create_file(path, mode & self.secret_mask)?;
                self.link(path, &target)?;
                file
            }
        };
        renderer.render(&source, &file)?;
        file.set_modified(metadata.modified()?)
    }

    /// Returns the links that belong into the image, with their targets.
    fn create_secret_files(
        &mut self,
        order: &Order,
        secrets: &Secrets,
    ) -> io::Result<Vec<(PathBuf, PathBuf)>> {
        let mut links = Vec::new();
        for secret in &order.runtime.secret_files {
            let path = Path::new(&secret.path);
            let value = secrets.resolve(&secrets::reference(&secret.name));
            let value = value.ok_or_else(|| io::Error::other("a secret was not delivered"))?;
            let mode = 0o644 & self.secret_mask;
            let (mut file, target) = self.memory.create_file(path, mode).map_err(named(path))?;
            file.write_all(value.as_bytes()).map_err(named(path))?;
            if path.is_absolute() {
                links.push((path.to_owned(), target));
            } else {
                let link = SandboxLayout::of(order).resolved(&secret.path);
                self.link(&link, &target).map_err(named(path))?;
            }
        }
        Ok(links)
    }

    fn link(&mut self, path: &Path, target: &Path) -> io::Result<()> {
        self.sandbox
            .entry_with_parents(path)?
            .create_symlink(target)?;
        self.index
            .write_all(&[path.as_os_str().as_bytes(), b"\0"].concat())
    }
}

/// Lists the entries of the uploads with `render=True`, each only once even if uploads overlap.
fn list_templates(sandbox: &Root, order: &Order) -> io::Result<BTreeMap<PathBuf, FileType>> {
    let mut all = BTreeMap::new();
    for parts in Bundle::uploads(&order.runtime.files).filter(|it| it[0].is_rendered) {
        all.extend(list(sandbox, &upload_path(order, &parts[0]))?);
    }
    Ok(all)
}

/// Lists `top` and everything below it, parents first and with the prefix `./`. Enters neither symlinks nor volumes.
pub fn list(sandbox: &Root, top: &Path) -> io::Result<BTreeMap<PathBuf, FileType>> {
    let here = Path::new(".");
    let (mut all, mut pending) = (BTreeMap::new(), vec![here.join(top)]);
    while let Some(path) = pending.pop() {
        if [INDEX, paths::LOGS].iter().any(|it| path == here.join(it)) {
            continue;
        }
        let kind = match sandbox.entry(&path).ok().and_then(|it| it.file_type()) {
            Some(FileType::Symlink) => FileType::Symlink,
            _ => match sandbox.open(&path, OFlags::PATH) {
                Err(error) if error.kind() == ErrorKind::CrossesDevices => continue,
                opened => FileType::from_raw_mode(fstat(opened.map_err(named(&path))?)?.st_mode),
            },
        };
        if kind.is_dir() {
            for entry in Dir::new(
                sandbox
                    .open(&path, OFlags::DIRECTORY)
                    .map_err(named(&path))?,
            )? {
                let entry = entry?;
                let name = OsStr::from_bytes(entry.file_name().to_bytes());
                pending.extend((name != "." && name != "..").then(|| path.join(name)));
            }
        }
        all.insert(path, kind);
    }
    Ok(all)
}
