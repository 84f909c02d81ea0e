//! Configures the Caddy of this host's edge task, and checks its certificates. Caddy does not depend on the agent.
//!
//! ```text
//! edge/config    Caddyfile, names, peers and tls; the task can only read them
//!     /storage   Caddy's accounts and certificates, which outlive its tasks
//! ```

mod certificates;
mod files;
mod headers;

pub(crate) use files::add_mounts;

use crate::host::TaskHost;
use crate::settings::Settings;
use crate::timeouts;
use aurora_base::sync::Mutex;
use aurora_net::rt::{self, Notify};
use futures_lite::FutureExt;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// What the edge of this host serves. Empty if the host has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sites {
    /// The directory of its task.
    pub(crate) task: Option<PathBuf>,
    /// Whether the route table lists it as ready. Only then do the peers pass its ACME challenges to it.
    pub(crate) is_listed: bool,
    /// The exposed port of each domain.
    pub(crate) ports: BTreeMap<String, u16>,
    /// The other hosts that run the edge.
    pub(crate) peers: BTreeSet<IpAddr>,
}

/// Clones share one state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Edge {
    /// `None` until the agent has a route table; a running Caddy is left alone then.
    sites: Arc<Mutex<Option<Sites>>>,
    change: Arc<Notify>,
}

impl Edge {
    pub(crate) fn set_sites(&self, sites: Sites) {
        let mut current = self.sites.lock();
        if current.as_ref() != Some(&sites) {
            *current = Some(sites);
            self.change.notify_all();
        }
    }

    fn sites(&self) -> Option<Sites> {
        self.sites.lock().clone()
    }

    pub(crate) async fn run(
        &self,
        work_dir: &Path,
        settings: &Settings,
        host: &TaskHost,
    ) -> Infallible {
        self.configure(work_dir, settings)
            .or(certificates::watch(self, settings, host))
            .await
    }

    async fn configure(&self, work_dir: &Path, settings: &Settings) -> Infallible {
        let mut written = None;
        loop {
            let change = self.change.listen();
            let wanted = self.sites().map(|sites| (sites, settings.edge()));
            if wanted != written
                && let Some((sites, settings)) = wanted.clone()
            {
                let work_dir = work_dir.to_owned();
                match rt::unblock(move || files::write(&work_dir, &sites, settings.as_deref()))
                    .await
                {
                    Ok(()) => written.clone_from(&wanted),
                    Err(error) => log::error!("cannot configure the edge: {error}"),
                }
            }
            if wanted.is_some_and(|(sites, _)| sites.task.is_some()) {
                change.or(rt::tick(timeouts::EDGE_POLL_INTERVAL)).await;
            } else {
                change.await;
            }
        }
    }
}
