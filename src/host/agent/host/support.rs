//! The capabilities that depend on this host's kernel, file systems and programs.

use aurora_base::sync::Mutex;
use aurora_executor::isolation::{can_bind_for_tasks, first_unprivileged_port};
use aurora_executor::os::proc;
use aurora_executor::{network, root};
use aurora_model::{Capabilities, Capability};
use aurora_net::rt;
use nix::unistd::{Uid, User};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

/// Each needs the previous ones.
const IMAGES: [Capability; 3] = [
    Capability::Images,
    Capability::ImageLayers,
    Capability::ImageUsers,
];

const CADDY: [&str; 2] = ["/usr/bin/caddy", "/usr/local/bin/caddy"];

/// The result of probing a host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Support {
    pub(crate) capabilities: Capabilities,
    /// As in [`AgentProfile::obstacles`](aurora_model::AgentProfile::obstacles).
    pub(crate) obstacles: BTreeMap<u32, String>,
    pub(crate) cgroup_error: Option<String>,
    pub(crate) is_quickstart: bool,
}

/// Changes when a package is installed or removed that matters to private networks: the missing packages and, because
/// a program may be unpacked before its libraries, the time of the last `ldconfig`.
type Installation = (Vec<&'static str>, Option<SystemTime>);

/// What this host supports. Clones share one state.
#[derive(Clone, Debug, Default)]
pub(crate) struct SupportMonitor {
    /// Everything except private networks.
    fixed: Support,
    /// The last probe of private networks, with its obstacle. `None` without root.
    network: Arc<Mutex<Option<(Installation, Option<String>)>>>,
}

impl SupportMonitor {
    /// Probes the host. Blocks.
    pub(crate) fn probe(work_dir: &Path, image_store: &Path, cgroup_error: Option<String>) -> Self {
        let mut new = Self::default();
        new.fixed.cgroup_error = cgroup_error;
        if Uid::effective().is_root() {
            for uid in [aurora_forwarder::UID, network::HELPER_ID] {
                if let Ok(Some(User { name, .. })) = User::from_uid(Uid::from_raw(uid)) {
                    log::warn!(
                        "user {name} can interrupt the connections of tasks, because the agent's helpers run as uid {uid}; give that user another uid"
                    );
                }
            }
            let failure = std::thread::scope(|scope| {
                scope.spawn(|| new.probe_network());
                root::probe(work_dir, image_store)
            });
            let lacking = failure.as_ref().map(|(it, _)| *it);
            new.fixed.capabilities = IMAGES
                .into_iter()
                .take_while(|it| Some(*it) != lacking)
                .collect();
            if let Some((capability, error)) = failure {
                log::info!("this host cannot run all images: {error}");
                new.fixed
                    .obstacles
                    .insert(capability as u32, error.to_string());
            }
        }
        if !proc::can_find_inside() {
            let obstacle = "Docker containers need Linux 4.1, and other images and volumes need Linux 5.12: upgrade the kernel";
            let obstacles = &mut new.fixed.obstacles;
            obstacles.insert(Capability::Docker as u32, obstacle.to_owned());
        }
        // If `ip_unprivileged_port_start` is lowered, as in a container, tasks may bind low ports themselves.
        if Uid::effective().is_root() && !can_bind_for_tasks() && first_unprivileged_port() >= 1_024
        {
            let obstacle = "An Expose target below 1024 needs Linux 5.6 or Docker: let the task listen on its assigned port";
            let obstacles = &mut new.fixed.obstacles;
            obstacles.insert(Capability::PrivilegedPorts as u32, obstacle.to_owned());
        }
        new
    }

    /// Adds whether tasks can get their own view of this host. Blocks.
    pub(crate) fn probe_view(&mut self, executor: &Path, tasks_dir: &Path) {
        let need = if Uid::effective().is_root() {
            "The agent needs CAP_SYS_ADMIN"
        } else {
            "Check the sysctls user.max_user_namespaces and kernel.apparmor_restrict_unprivileged_userns"
        };
        let mut add = |capability: Capability, obstacle: String| {
            log::info!("{obstacle}");
            self.fixed.obstacles.insert(capability as u32, obstacle);
        };
        // A host that isolates tasks has everything that builds need.
        let Err(error) = run_probe(executor, root::PROBE_ISOLATION, tasks_dir) else {
            return;
        };
        add(
            Capability::Isolation,
            format!("cannot isolate tasks: {error}. {need}, or set isolate=False"),
        );
        if let Err(error) = run_probe(executor, root::PROBE_VIEW, tasks_dir) {
            add(
                Capability::HostView,
                format!("builds need a mount namespace: {error}. {need}, or set build_once=False"),
            );
        }
    }

    /// Marks the host as a quickstart host. Returns whether its tasks must run without isolation.
    pub(super) fn set_quickstart(&mut self) -> bool {
        self.fixed.is_quickstart = true;
        let obstacles = &mut self.fixed.obstacles;
        if !obstacles.contains_key(&(Capability::Isolation as u32)) {
            return false;
        }
        let obstacle = "backups and moves of data need isolation, which this host does not allow";
        obstacles.insert(Capability::Recovery as u32, obstacle.to_owned());
        true
    }

    pub(crate) fn current(&self) -> Support {
        let (mut support, capability) = (self.fixed.clone(), Capability::PrivateNetwork);
        match &*self.network.lock() {
            Some((_, None)) => support.capabilities = support.capabilities.with(capability),
            Some((_, Some(obstacle))) => drop(
                support
                    .obstacles
                    .insert(capability as u32, obstacle.clone()),
            ),
            None => {}
        }
        if CADDY.iter().any(|it| Path::new(it).exists()) {
            support.capabilities = support.capabilities.with(Capability::Edge);
        }
        support
    }

    /// Probes private networks again if packages have changed.
    pub(crate) async fn refresh(&self) {
        let is_outdated = self
            .network
            .lock()
            .as_ref()
            .is_some_and(|(seen, obstacle)| {
                let now = installation();
                seen.0 != now.0 || obstacle.is_some() && seen.1 != now.1
            });
        if is_outdated {
            let monitor = self.clone();
            rt::unblock(move || monitor.probe_network()).await;
        }
    }

    fn probe_network(&self) {
        let seen = installation();
        let obstacle = network::probe().err().map(|error| {
            format!("cannot give an image a private network: {error}, or set network='host'")
        });
        if let Some(obstacle) = &obstacle {
            log::info!("this host {obstacle}");
        }
        *self.network.lock() = Some((seen, obstacle));
    }
}

fn installation() -> Installation {
    let libraries = fs::metadata("/etc/ld.so.cache").and_then(|it| it.modified());
    (network::missing_packages(), libraries.ok())
}

/// Runs a subcommand of the executor that tries something in `directory`. Blocks.
pub(super) fn run_probe(executor: &Path, name: &str, directory: &Path) -> std::io::Result<()> {
    let output = std::process::Command::new(executor)
        .arg(name)
        .arg(directory)
        .output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(std::io::Error::other(
        String::from_utf8_lossy(&output.stderr).trim(),
    ))
}
