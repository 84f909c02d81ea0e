//! The hosts of a view, listed lazily by the first reader.
//!
//! Most views are never read, and listing thousands of hosts in the event loop would delay every change.

use crate::view::AgentView;
use aurora_model::AgentId;
use std::ops::Deref;
use std::sync::{Arc, LazyLock};

/// A snapshot of all hosts, ordered by agent id. Cheap to clone.
#[derive(Clone, Debug)]
pub struct AgentViews {
    connected: usize,
    all: Arc<LazyLock<Vec<AgentView>, Box<dyn FnOnce() -> Vec<AgentView> + Send>>>,
}

impl AgentViews {
    pub(crate) fn lazy(
        connected: usize,
        list: impl FnOnce() -> Vec<AgentView> + Send + 'static,
    ) -> Self {
        Self {
            connected,
            all: Arc::new(LazyLock::new(Box::new(list))),
        }
    }

    /// Returns the number of connected hosts without listing them.
    pub fn connected(&self) -> usize {
        self.connected
    }

    /// Looks up an agent by binary search: the list is sorted by ID.
    pub fn by_id(&self, id: &AgentId) -> Option<&AgentView> {
        let index = self.binary_search_by(|it| it.agent.cmp(id)).ok()?;
        self.get(index)
    }
}

impl Deref for AgentViews {
    type Target = [AgentView];

    fn deref(&self) -> &[AgentView] {
        &self.all
    }
}

impl From<Vec<AgentView>> for AgentViews {
    fn from(all: Vec<AgentView>) -> Self {
        Self::lazy(all.iter().filter(|it| it.connected).count(), || all)
    }
}

impl Default for AgentViews {
    fn default() -> Self {
        Vec::new().into()
    }
}
