//! The bundles that the tables refer to, and that a backup must therefore contain.

use aurora_model::{JobKey, TaskConfig};
use aurora_protocol::bundles::BundleId;
use aurora_storage::Tables;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Bundles, each with the jobs that use it and its path in their sandboxes.
pub type References = BTreeMap<BundleId, BTreeSet<(JobKey, String)>>;

/// The bundles of all configurations that may still start.
pub fn referenced_by(tables: &Tables) -> References {
    used_by(tables.referenced_configs())
}

fn used_by<'a>(configs: impl Iterator<Item = &'a Arc<TaskConfig>>) -> References {
    let mut references = References::new();
    let mut previous: Option<&Arc<TaskConfig>> = None;
    for config in configs {
        let (job, files) = (&config.job, config.runtime.bundles());
        // The instances of a job usually share one configuration.
        if previous
            .replace(config)
            .is_some_and(|it| Arc::ptr_eq(it, config))
        {
            continue;
        }
        for bundle in files {
            if let Some(id) = BundleId::new(job.role(), &bundle.digest) {
                let user = (job.clone(), bundle.path.clone());
                references.entry(id).or_default().insert(user);
            }
        }
    }
    references
}

/// Jobs, each with some of its `Files` entries as a job file spells them.
pub type FilesByJob = BTreeMap<JobKey, String>;

/// Returns the jobs that cannot start without the bundles that satisfy `is_missing`. Earlier versions do not count,
/// because no deploy may be able to replace their content.
pub fn needed_files(tables: &Tables, is_missing: impl Fn(&BundleId) -> bool) -> FilesByJob {
    let mut used = used_by(tables.live_configs());
    used.retain(|id, _| is_missing(id));
    by_job(used)
}

/// Groups references by job.
pub fn by_job(references: References) -> FilesByJob {
    let mut jobs = BTreeMap::<_, BTreeSet<_>>::new();
    for (job, path) in references.into_values().flatten() {
        let files = format!("Files('{}')", path.escape_debug());
        jobs.entry(job).or_default().insert(files);
    }
    let join = |(job, files)| (job, Vec::from_iter(files).join(", "));
    jobs.into_iter().map(join).collect()
}
