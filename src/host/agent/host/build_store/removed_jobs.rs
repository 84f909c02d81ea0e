//! Releases the builds of jobs that have been removed. Everything blocks.
//!
//! A job that the leader does not list may be about to be created, so a job counts as removed only if the leader has
//! listed it before.

use super::order::is_key;
use super::{
    BuildStore, JOBS, Purpose, SCRATCH_JOBS, STABLE_BUILD_SUFFIX, UPLOAD_LAYERS_MAX, use_file_name,
};
use aurora_base::durable;
use aurora_executor::confined::Root;
use aurora_model::Build;
use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::Path;

/// The file with the jobs that the leader has listed, and whose builds have not been released since.
const LISTED_JOBS_FILE: &str = "listed-jobs";

impl BuildStore {
    /// Expires the use records of the jobs that are no longer `deployed`. A build that no other job uses can then be
    /// deleted.
    pub(in crate::host) fn release_removed(&self, deployed: &BTreeSet<String>) -> io::Result<()> {
        let stored = fs::read(self.root.join(LISTED_JOBS_FILE)).unwrap_or_default();
        let listed: BTreeSet<String> = serde_json::from_slice(&stored).unwrap_or_default();
        let mut removed = &listed - deployed;
        // Skip jobs that still have a task, because a stopping task records its use of the build again when it ends.
        for (job, _) in self.users.lock().values() {
            removed.remove(job);
        }
        if !removed.is_empty() {
            self.expire_uses(&removed)?;
        }
        let remaining = &(&listed | deployed) - &removed;
        if remaining != listed {
            durable::write(
                &self.root,
                LISTED_JOBS_FILE,
                &serde_json::to_vec(&remaining)?,
            )?;
        }
        Ok(())
    }

    fn expire_uses(&self, jobs: &BTreeSet<String>) -> io::Result<()> {
        let names = BTreeSet::from_iter(jobs.iter().flat_map(|it| use_file_names(it)));
        for build in fs::read_dir(&self.root)?.flatten() {
            if !build.file_name().to_str().is_some_and(is_key) {
                continue;
            }
            for directory in [JOBS, SCRATCH_JOBS] {
                let files = fs::read_dir(build.path().join(directory));
                for name in files
                    .into_iter()
                    .flatten()
                    .flatten()
                    .map(|it| it.file_name())
                {
                    if name.to_str().is_some_and(|it| names.contains(it)) {
                        let file = Path::new(directory).join(name);
                        Root::beneath(&build.path())?.entry(&file)?.set_times(0)?;
                    }
                }
            }
        }
        Ok(())
    }
}

/// The file names are hashes, so the files of a job can be found only by trying each purpose.
fn use_file_names(job: &str) -> Vec<String> {
    // A build without steps has the empty purpose.
    let mut purposes = vec![String::new(), Purpose::Cache.to_string()];
    // The job's own upload follows the last step.
    for step in 1..=Build::STEPS_MAX + 1 {
        let of_step = [Purpose::Log, Purpose::Result, Purpose::Step];
        purposes.extend(of_step.map(|purpose| purpose(step).to_string()));
        for layer in 0..UPLOAD_LAYERS_MAX {
            purposes.push(Purpose::Upload { step, layer }.to_string());
        }
    }
    let mut names = Vec::new();
    for purpose in purposes {
        names.push(use_file_name(job, &purpose));
        names.push(use_file_name(
            job,
            &format!("{purpose}{STABLE_BUILD_SUFFIX}"),
        ));
    }
    names
}

#[cfg(test)]
mod tests {
    use super::super::{BUILT, Usage, due};
    use super::*;
    use aurora_base::clock;
    use aurora_model::TaskId;

    #[test]
    fn removing_a_job_releases_only_builds_that_no_other_job_uses() {
        let scratch = aurora_testkit::temp_dir("removed-jobs");
        let store = BuildStore::new(scratch.path(), Path::new("executor"));
        let key = |number: usize| format!("{number:024}");
        let start = |job: &str, number| {
            fs::write(store.create_private(&key(number)).unwrap().join(BUILT), "").unwrap();
            let usage = Usage {
                kept: vec![(key(number), "/result 1".to_owned())],
                since_ms: (number == 1).then_some(0),
                ..Usage::default()
            };
            let task = TaskId::new(&format!("{job}-{number}"));
            store
                .users
                .lock()
                .insert(task.clone(), (job.to_owned(), usage));
            task
        };
        let due_with = |deployed: &[&str]| {
            let deployed = deployed.iter().map(|it| (*it).to_owned()).collect();
            store.release_removed(&deployed).unwrap();
            Vec::from_iter(due(store.idle(), clock::wall(), false))
        };
        for (job, number) in [("web", 1), ("web", 2), ("cron", 2), ("new", 3)] {
            store.remove_user(&start(job, number));
        }
        let stopping = start("web", 4);
        assert!(due_with(&["cron", "web"]).is_empty());
        assert!(due_with(&["cron"]).is_empty());
        store.remove_user(&stopping);
        assert_eq!(due_with(&["cron"]), [key(1), key(4)]);
        assert_eq!(due_with(&[]), [key(1), key(2), key(4)]);
    }
}
