//! Keeps a job from having less isolation than it seems, without notice.

use super::Api;
use aurora_model::{Capability, TaskConfig};
use aurora_storage::Tables;

impl Api {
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
