//! The scheduler's read policy, stored in the work directory. It also applies while no scheduler is reachable, and to
//! an observer that runs without the agent.

use aurora_base::durable;
use aurora_base::sync::Mutex;
use aurora_model::ReadPolicy;
use aurora_net::rt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

const FILE: &str = "read_policy";

/// The file's content for each policy. Frozen.
const fn content(policy: ReadPolicy) -> &'static str {
    match policy {
        ReadPolicy::Public => "public\n",
        ReadPolicy::Private => "private\n",
        ReadPolicy::Authenticated => "authenticated\n",
    }
}

/// Reads the stored policy. A corrupt or unreadable file yields the strictest one.
pub(crate) fn load(work_dir: &Path) -> ReadPolicy {
    match fs::read_to_string(work_dir.join(FILE)) {
        // No scheduler has restricted reads yet; it would do so before launching a task.
        Err(error) if error.kind() == io::ErrorKind::NotFound => ReadPolicy::Public,
        Ok(text) if text == content(ReadPolicy::Public) => ReadPolicy::Public,
        Ok(text) if text == content(ReadPolicy::Private) => ReadPolicy::Private,
        Ok(_) | Err(_) => ReadPolicy::Authenticated,
    }
}

/// The policy of a running agent. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoredReadPolicy {
    work_dir: Option<PathBuf>,
    current: Arc<Mutex<ReadPolicy>>,
}

impl StoredReadPolicy {
    pub(crate) fn open(work_dir: &Path) -> Self {
        Self {
            work_dir: Some(work_dir.to_owned()),
            current: Arc::new(Mutex::new(load(work_dir))),
        }
    }

    pub(crate) fn get(&self) -> ReadPolicy {
        *self.current.lock()
    }

    /// Applies and stores `policy`. A failed write is retried at the next connection.
    pub(crate) async fn set(&self, policy: ReadPolicy) {
        *self.current.lock() = policy;
        let Some(work_dir) = self.work_dir.clone() else {
            return;
        };
        let store = move || {
            if load(&work_dir) == policy {
                return Ok(());
            }
            durable::write(&work_dir, FILE, content(policy).as_bytes())
        };
        if let Err(error) = rt::unblock(store).await {
            log::warn!("cannot store the scheduler's read policy: {error}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn policy_survives_restart_and_corruption_fails_closed() {
        let dir = aurora_testkit::temp_dir("read-policy");
        let reopened = || StoredReadPolicy::open(dir.path());
        assert_eq!(reopened().get(), ReadPolicy::Public);
        for policy in [
            ReadPolicy::Private,
            ReadPolicy::Authenticated,
            ReadPolicy::Public,
        ] {
            rt::block_on(reopened().set(policy));
            assert_eq!(reopened().get(), policy);
        }
        fs::write(dir.path().join(FILE), "").unwrap();
        assert_eq!(reopened().get(), ReadPolicy::Authenticated);
    }
}
