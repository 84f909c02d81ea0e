//! Copies files from the sandbox into the task's image, which is the root directory.
//!
//! Directories are merged, as by `COPY` in a Dockerfile: a mount on `/etc/nginx` would hide the image's `mime.types`.

use crate::confined::{Entry, Root, as_user};
use crate::isolation::IdRange;
use crate::root::{create_as_root, image_root, named};
use aurora_base::missing::MissingOk;
use aurora_model::Container;
use aurora_protocol::order::{Identity, Order};
use rustix::fs::{FileType, OFlags, fstat};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The users as which a job could run its processes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ImageUsers {
    /// All users of a Docker container.
    Engine,
    /// All users of an image that runs as built.
    Mapped(IdRange),
    /// Only the task's user.
    Role,
}

impl ImageUsers {
    pub(super) fn is_root(self, user: &Identity) -> bool {
        self.contains(user.uid) && user.uid == self.ids().map_or(0, |it| it.first)
    }

    fn contains(self, id: u32) -> bool {
        matches!(self, Self::Engine) || self.ids().is_some_and(|it| it.ids().contains(&id))
    }

    fn ids(self) -> Option<IdRange> {
        match self {
            Self::Mapped(ids) => Some(ids),
            Self::Engine | Self::Role => None,
        }
    }
}

pub(super) struct ImageWriter<'a> {
    /// The user of the task's processes.
    pub(super) user: &'a Identity,
    pub(super) users: ImageUsers,
    pub(super) order: &'a Order,
}

impl ImageWriter<'_> {
    pub(super) fn copy_tree(&self, sandbox: &Root, from: &Path, to: &Path) -> io::Result<()> {
        let depth = Path::new(".").join(from).iter().count();
        for (source, kind) in as_user(self.user, || super::list(sandbox, from))? {
            let mut path = to.to_owned();
            path.extend(source.iter().skip(depth));
            self.copy(sandbox, &source, kind, &path)
                .map_err(named(&path))?;
        }
        Ok(())
    }

    fn copy(&self, sandbox: &Root, source: &Path, kind: FileType, path: &Path) -> io::Result<()> {
        if self.is_live(path) {
            return Ok(());
        }
        if kind.is_symlink() {
            return self.link(
                path,
                &as_user(self.user, || sandbox.entry(source)?.read_link())?,
            );
        }
        if kind.is_dir() {
            // An existing directory keeps its owner, and may be a symlink.
            return self.write(path, |root| {
                match root
                    .open(path, OFlags::PATH | OFlags::DIRECTORY)
                    .missing_ok()?
                {
                    Some(_) => Ok(()),
                    None => self.create(root, path, Entry::create_directory).map(drop),
                }
            });
        }
        let mut source = as_user(self.user, || sandbox.open_file(source))?;
        let metadata = source.metadata()?;
        let create = |entry: &Entry| entry.create_file(metadata.mode() & 0o777);
        let mut file = self.write(path, |root| self.create(root, path, create))?;
        io::copy(&mut source, &mut file)?;
        file.set_modified(metadata.modified()?)
    }

    pub(super) fn link(&self, path: &Path, target: &Path) -> io::Result<()> {
        if self.is_live(path) {
            return Ok(());
        }
        self.write(path, |root| {
            self.create(root, path, |it| it.create_symlink(target))
        })
    }

    /// Whether a temporary task shares the path with the job's own task, whose files it must not replace.
    fn is_live(&self, path: &Path) -> bool {
        let Order {
            runtime,
            container,
            mounts,
            ..
        } = self.order;
        let volumes = match container {
            Container::Mesos { volumes, .. } => &volumes[..],
            Container::Docker { .. } => &[],
        };
        let of_engine =
            crate::engine::parameters(self.order, "volume").filter_map(|it| it.split(':').nth(1));
        let mut shared = volumes
            .iter()
            .chain(mounts)
            .map(|it| &*it.container_path)
            .chain(of_engine);
        let exists = |root: &Root| {
            Ok(root
                .entry(path)
                .missing_ok()?
                .and_then(|it| it.file_type())
                .is_some())
        };
        runtime.temporary.is_some()
            && shared.any(|it| path.starts_with(it))
            && self.write(path, exists).unwrap_or(true)
    }

    fn create<T>(
        &self,
        root: &Root,
        path: &Path,
        create: impl FnOnce(&Entry) -> io::Result<T>,
    ) -> io::Result<T> {
        let entry = root.entry_with_parents(path)?;
        let created = create(&entry)?;
        if rustix::process::geteuid().is_root() {
            entry.set_owner(self.user.uid, self.user.gid)?;
        }
        Ok(created)
    }

    /// Runs `work` with the credentials that may write to `path`.
    fn write<T>(&self, path: &Path, work: impl Fn(&Root) -> io::Result<T>) -> io::Result<T> {
        if !self.order.container.has_image() {
            // Without an image, the file would be written to the host's root file system.
            return Err(io::Error::other("an absolute path requires an image"));
        }
        let written = match create_as_root(self.users.ids(), || work(&image_root()?)) {
            // The path is on another mount, such as a volume with the host's files, so drop privileges to write it.
            Err(error) if error.kind() == ErrorKind::CrossesDevices => {
                let root = Root::system()?;
                let owner = self.directory_owner(&root, path);
                as_user(owner.as_ref().unwrap_or(self.user), || work(&root))
            }
            written => written,
        };
        written.map_err(|error| {
            let remedy = if error.kind() == ErrorKind::IsADirectory {
                "add a file name to the path"
            } else {
                "choose a writable path, or one that is relative to the sandbox"
            };
            io::Error::other(format!("{error}; {remedy}"))
        })
    }

    /// Returns the user of the image who owns the nearest existing parent. Entrypoints change the owner of their data.
    fn directory_owner(&self, root: &Root, path: &Path) -> Option<Identity> {
        let mut parents = path.ancestors().skip(1);
        let parent = fstat(parents.find_map(|it| root.open(it, OFlags::PATH).ok())?).ok()?;
        let (uid, gid) = (parent.st_uid, parent.st_gid);
        (self.users.contains(uid) && self.users.contains(gid)).then(|| Identity {
            uid,
            gid,
            ..self.user.clone()
        })
    }
}
