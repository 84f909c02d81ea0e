//! Where a task's working directory and `HOME` are in its sandbox, and at which path the task sees them.
//!
//! Without `clean_workdir`, both are the sandbox itself. With it, they are two subdirectories. The sandbox is still
//! mounted as a whole, so that root never mounts a path that the task's user could have replaced.

use crate::paths;
use aurora_model::{Bundle, workdir};
use aurora_protocol::order::Order;
use std::path::{Path, PathBuf};

/// The layout of a sandbox. The default applies to a plain task without `clean_workdir`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SandboxLayout {
    /// The working directory, relative to the sandbox like `home`.
    workdir: &'static str,
    home: &'static str,
    /// The path of the sandbox that all tasks and build steps of the job share.
    fixed: Option<&'static str>,
}

impl SandboxLayout {
    pub fn of(order: &Order) -> Self {
        let has_image = order.container.has_image();
        let has_steps = order.runtime.has_build_steps();
        if !order.runtime.has_clean_workdir {
            let alias = if has_image {
                paths::SANDBOX_ALIAS
            } else {
                paths::HOST_SANDBOX_ALIAS
            };
            return Self {
                fixed: has_steps.then_some(alias),
                ..Self::default()
            };
        }
        let mount = if has_image {
            workdir::IMAGE_MOUNT
        } else {
            workdir::HOST_MOUNT
        };
        Self {
            workdir: workdir::name(has_image),
            home: workdir::HOME,
            fixed: (has_steps || order.has_own_root()).then_some(mount),
        }
    }

    pub fn is_clean(self) -> bool {
        !self.workdir.is_empty()
    }

    /// The working directory, for a sandbox at this path. The empty path gives a relative result.
    pub fn workdir(self, sandbox: impl AsRef<Path>) -> PathBuf {
        join_unless_empty(sandbox.as_ref(), self.workdir)
    }

    /// Like [`Self::workdir`], for `HOME`.
    pub fn home(self, sandbox: impl AsRef<Path>) -> PathBuf {
        join_unless_empty(sandbox.as_ref(), self.home)
    }

    /// The working directory and `HOME`, relative to the sandbox and without duplicates.
    pub fn directories(self) -> Vec<&'static Path> {
        let mut all = vec![Path::new(self.workdir), Path::new(self.home)];
        all.dedup();
        all
    }

    /// The directory into which a bundle is unpacked. A bundle that is meant for the image is not part of the release.
    pub fn directory_of(self, bundle: &Bundle, sandbox: impl AsRef<Path>) -> PathBuf {
        match bundle.to {
            Some(_) => sandbox.as_ref().to_owned(),
            None => self.workdir(sandbox),
        }
    }

    /// Splits a user's path into a directory of the sandbox and the rest. The path is relative to the working
    /// directory, unless it names the logs or a path in `~/`.
    pub fn resolve(self, path: &str) -> (&'static Path, &str) {
        match workdir::below_home(path) {
            Some(rest) if self.is_clean() => (Path::new(self.home), rest),
            _ => (self.base_directory_of(path), path),
        }
    }

    /// Like [`Self::resolve`], but returns one path, relative to the sandbox.
    pub fn resolved(self, path: &str) -> PathBuf {
        let (directory, rest) = self.resolve(path);
        directory.join(rest)
    }

    /// Like [`Self::resolve`], without access to `HOME`.
    pub fn base_directory_of(self, path: &str) -> &'static Path {
        let is_log = Path::new(path).starts_with(paths::LOGS);
        Path::new(if is_log { "" } else { self.workdir })
    }

    pub fn fixed_sandbox(self) -> Option<&'static Path> {
        self.fixed.map(Path::new)
    }

    /// The alias of the sandbox in an image. The alias exists even if the task has another working directory.
    pub fn image_alias(self) -> &'static Path {
        Path::new(self.fixed.unwrap_or(paths::SANDBOX_ALIAS))
    }

    /// The path at which a task sees its `sandbox`.
    pub fn path_seen_by_task(self, sandbox: &Path) -> &Path {
        self.fixed_sandbox().unwrap_or(sandbox)
    }
}

/// Unlike `join`, adds no slash for an empty name.
fn join_unless_empty(directory: &Path, name: &str) -> PathBuf {
    let mut path = directory.to_owned();
    path.extend(Path::new(name));
    path
}
