//! Container-specific setup of a task's processes.

use super::definition::is_idle;
use super::engine::{self, EngineSpec};
use super::image_process::ImageProcessSpec;
use super::isolation::{PortBinder, Restrictions};
use super::journal;
use super::layout::SandboxLayout;
use super::network::{self, TaskNetwork};
use super::os::unshare_pid_namespace;
use super::root::{RootSpec, add_user};
use super::task_files::ImageUsers;
use aurora_protocol::order::Order;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The default is for a task without a container.
#[derive(Debug, Default)]
pub(super) struct ProcessSetup {
    /// Present if the job has no processes.
    pub(super) image: Option<ImageProcessSpec>,
    /// Present in an isolated task, and in an image without an engine.
    pub(super) restrictions: Option<Arc<Restrictions>>,
    /// Present if the task may bind privileged ports, unless an engine runs it.
    pub(super) binder: Option<PortBinder>,
    /// Present while the task has a working private network.
    pub(super) network: Option<TaskNetwork>,
    /// Whether the executor's children are in a nested PID namespace, in which the first one is process 1.
    pub(super) is_nested: bool,
    engine: Option<EngineSpec>,
    /// The working directory that the image or its engine chooses.
    directory: Option<PathBuf>,
    layout: SandboxLayout,
}

impl ProcessSetup {
    /// Reads the agent's files in the task directory, which must be the working directory.
    pub(super) fn read(order: &Order) -> io::Result<Self> {
        let image = ImageProcessSpec::read(order)?;
        Ok(Self {
            directory: engine::working_directory(order, image.as_ref()),
            layout: SandboxLayout::of(order),
            engine: EngineSpec::read(Path::new("."))?,
            image,
            ..Self::default()
        })
    }

    /// Builds the task's file system and moves into it. An image that runs as built replaces the order's user.
    pub(super) fn enter_root(&mut self, root: &RootSpec, order: &mut Order) -> io::Result<()> {
        let mut network_files = Vec::new();
        if let Some(own) = &self.network {
            network_files = network::configuration_files(order, own.has_ipv6);
            nix::unistd::sethostname(network::host_name(order))?;
        }
        if order.runtime.backup.is_some() && root.has_own_root() {
            nix::unistd::sethostname(super::backup::host_name(order))?;
        }
        if root.has_own_root() {
            super::pids::randomize()?;
        }
        let namespace = root.enter(&order.identity, self.image.as_ref(), network_files)?;
        if let Some(namespace) = &namespace {
            order.identity.clone_from(&namespace.user);
        }
        if root.has_own_root() {
            self.restrictions = Some(Arc::new(Restrictions::new(
                root,
                namespace,
                &order.identity,
            )));
        }
        if self
            .image
            .as_ref()
            .is_some_and(ImageProcessSpec::needs_pid_1)
            && !is_idle(order)
        {
            unshare_pid_namespace()?;
            self.is_nested = true;
        }
        Ok(())
    }

    /// Lets the task's processes bind its privileged ports. In a Docker container, they have a capability instead.
    pub(super) fn allow_ports(&mut self, order: &Order) -> io::Result<()> {
        if !order.container.is_docker() {
            self.binder = PortBinder::new(order.runtime.fixed_ports())?;
        }
        Ok(())
    }

    /// In a Docker container, prepares the user and the files of a task that is about to start.
    pub(super) fn start_in_engine(&self, order: &mut Order) -> io::Result<()> {
        let role = order.identity.clone();
        self.join_in_engine(order)?;
        // The container may be read-only, and most programs work without a passwd entry.
        if self.engine.as_ref().is_some_and(|it| it.user.is_none())
            && let Err(error) = add_user(&role, &self.layout.home(self.layout.image_alias()))
        {
            journal::note(format_args!("cannot add the user to the image: {error}"));
        }
        let mut engine = self.engine.iter();
        engine.try_for_each(|it| it.transfer_files(order, &role))
    }

    /// In a Docker container, prepares the user of a `task exec` command.
    pub(super) fn join_in_engine(&self, order: &mut Order) -> io::Result<()> {
        self.engine.iter().try_for_each(|it| it.apply(order))
    }

    pub(super) fn image_users(&self, root: Option<&RootSpec>) -> ImageUsers {
        match root.and_then(|it| it.ids) {
            Some(ids) => ImageUsers::Mapped(ids),
            None if self.engine.iter().any(|it| it.user.is_some()) => ImageUsers::Engine,
            None => ImageUsers::Role,
        }
    }

    /// The working directory of processes, health checks and commands.
    pub(super) fn directory(&self, sandbox: &Path) -> PathBuf {
        match &self.directory {
            Some(directory) => directory.clone(),
            None => self.layout.workdir(self.layout.path_seen_by_task(sandbox)),
        }
    }
}
