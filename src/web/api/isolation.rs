//! Keeps a job from losing its isolation, or from having less of it than it seems, without notice.

use super::Api;
use aurora_model::{Capability, Network, TaskConfig};
use aurora_policy::validate::{Invalid, reject};
use aurora_storage::JobState;
use aurora_storage::Tables;
use aurora_thrift::api::JobConfiguration;

impl Api {
    /// A client of 0.6.0 ignores `edition = 2`. This is [`Api::drops_edition`] for the submissions that are no update.
    pub(super) fn check_keeps_isolation(
        &self,
        given: &JobConfiguration,
        config: &TaskConfig,
    ) -> Result<(), Invalid> {
        let wants_host_network =
            config.container.has_image() && config.runtime.network == Some(Network::Host);
        if given.chooses_isolation == Some(true)
            || wants_host_network
            || config.runtime.is_restricted()
        {
            return Ok(());
        }
        let tables = self.scheduler.tables();
        let record = tables
            .stored_record(&config.job)
            .filter(|it| *it.state() != JobState::Killed);
        if !record.is_some_and(|it| it.current().job.task.runtime.is_restricted()) {
            return Ok(());
        }
        reject(format!(
            "Job {} is isolated, as with edition = 2, and this would drop that. Use a client of version 0.7.0 or \
             later. To drop it on purpose, set isolate=False, or network_allow for an image.",
            config.job
        ))
    }

    /// Tells a job, when its isolation changes, what its tasks can still do or now need.
    pub(super) fn isolation_note(&self, tables: &Tables, task: &TaskConfig) -> Option<String> {
        if let Some(host) = self.scheduler.view().quickstart_host() {
            let cannot_isolate = host
                .profile
                .obstacles
                .contains_key(&(Capability::Isolation as u32));
            let note = "under quickstart it runs without isolation, because this host restricts namespaces";
            return (cannot_isolate && task.runtime.is_isolated()).then(|| note.to_owned());
        }
        let stored = tables.stored_record(&task.job);
        if !task.runtime.is_isolated()
            || stored
                .is_some_and(|it| it.current().job.task.runtime.isolation == task.runtime.isolation)
        {
            return None;
        }
        let note = if self.access.is_open() {
            "this scheduler has no access control, so even an isolated task can deploy jobs; the packages prevent \
             that with -protected_mode=true"
        } else if task.job.role() == "root" {
            "even an isolated task of root can read the passwords and keys in /etc; use another role"
        } else if !task.runtime.host_paths().is_empty() && self.scheduler.view().agents.len() > 1 {
            "an instance keeps failing on a host that lacks one of its paths; create them on all hosts, or exclude \
             the others with a constraint"
        } else {
            return None;
        };
        Some(note.to_owned())
    }
}
