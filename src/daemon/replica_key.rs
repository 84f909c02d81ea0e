//! The key that all replicas of the log share.

use super::exit::{self, Failure};
use super::flags::SchedulerPlan;
use super::log_tool::{self, AGENT_KEY, REPLICA_KEY};
use aurora_net::Protocol;
use aurora_net::keyring::Keyring;
use aurora_net::keys::{self, KeyKind, SecretKey};
use aurora_net::listener::PeerListener;
use aurora_net::rt::{self, Shutdown};
use aurora_replog::LogHandle;
use aurora_scheduler::Handle;
use aurora_scheduler::keys::{KeyKeeper, Keys};
use aurora_storage::secrets::SecretCipher;
use futures_lite::FutureExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

type OpenKeys = (Arc<Keyring>, Arc<Keys>);

/// Opens this scheduler's keys, and sets the plan's cipher for secrets. Returns `None` without a replica key.
pub(super) fn open_keys(plan: &mut SchedulerPlan) -> Result<Option<OpenKeys>, Failure> {
    let Some((key, file)) = plan.replica_key.clone() else {
        return Ok(None);
    };
    let checked = aurora_replog::offline::check_original(&plan.log.path, &plan.hostname);
    checked.map_err(|it| Failure::with_status(it.to_string(), exit::LOG_REJECTED))?;
    let keyring = Keyring::open(key, file, &plan.log.path, &plan.hostname);
    let cipher = Arc::new(SecretCipher::new(
        &keyring.key.derive(SecretCipher::KEY_LABEL),
    ));
    plan.engine.secret_cipher = Some(Arc::clone(&cipher));
    let (agent_key, known) = plan.agents_key.clone();
    let agent = plan.mesos.is_none().then_some((agent_key, known.file));
    let keys = Arc::new(Keys::new(Arc::clone(&keyring), agent, cipher));
    Ok(Some((keyring, keys)))
}

/// Serves renewals and restored clusters, and records and rotates keys while this scheduler leads, until `shutdown`.
pub(super) fn keep(
    (keyring, keys): OpenKeys,
    peers: &mut PeerListener,
    handle: &Handle,
    log: &LogHandle,
    shutdown: &Shutdown,
) -> Arc<KeyKeeper> {
    let keeper = Arc::new(KeyKeeper::new(
        Arc::clone(&keys),
        handle.clone(),
        log.clone(),
    ));
    let (own, handle, shutdown) = (Arc::clone(&keeper), handle.clone(), shutdown.clone());
    let renewing = keyring.serve(peers.route(Protocol::Renew), move |host| {
        keys.renew(&handle.tables(), host)
    });
    let successions = peers.route(Protocol::Succession);
    rt::spawn("keys", async move {
        let serving = renewing.or(own.succession.run(successions));
        own.run().or(serving).or(shutdown.wait()).await
    })
    .detach();
    keeper
}

/// Reads the key that all replicas share, and returns it with its path.
///
/// # Errors
///
/// Fails if the key is unusable, or is missing although there are peers. A single replica does not need one.
pub(crate) fn load(
    flag: Option<&str>,
    log: &Path,
    has_peers: bool,
) -> Result<Option<(SecretKey, PathBuf)>, Failure> {
    let file = match flag {
        Some(file) => PathBuf::from(file),
        None => log_tool::replica_key_beside(log),
    };
    match keys::load(&file, KeyKind::Replica) {
        Ok(key) => Ok(Some((key, file))),
        // The file exists, and the error describes the problem.
        Err(error) if file.exists() => Err(Failure::new(error)),
        Err(error) if has_peers || flag.is_some() => Err(Failure::new(format!(
            "{error}; all schedulers of an ensemble share their keys. On the first one, they are generated \
             by aurora-log initialize. On every other one, copy {REPLICA_KEY} and {AGENT_KEY} from there to {} (mode \
             0640, same owner as the log) and start again; run 'sudo aurora-log initialize' here only if the whole \
             ensemble is new, and only after copying the keys",
            file.parent().unwrap_or(Path::new(".")).display()
        ))),
        Err(_) => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_testkit::temp_dir;
    use std::fs;

    #[test]
    fn missing_key_error_advises_copying_both_keys() {
        let temp = temp_dir("joins");
        let directory = temp.path();
        let log = directory.join("db");
        fs::create_dir_all(&log).unwrap();
        let reason = load(None, &log, true).unwrap_err().to_string();
        assert!(
            reason.contains("copy replica.key and agent.key"),
            "{reason}"
        );
        // A single replica needs no key.
        assert!(load(None, &log, false).unwrap().is_none());
        // A corrupt key must be repaired, not copied.
        fs::write(directory.join(REPLICA_KEY), "nonsense").unwrap();
        for has_peers in [true, false] {
            let reason = load(None, &log, has_peers).unwrap_err().to_string();
            assert!(!reason.contains("copy"), "{reason}");
        }
    }
}
