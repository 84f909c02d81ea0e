//! `-native_log_zk_group_path`: the log's replicas find each other in ZooKeeper, as upstream's do.
//!
//! Each names itself there. Once all are there, which are as many as the quorum is the least majority of, the list is
//! kept beside the log: later starts need neither ZooKeeper nor the others.

use super::exit::Failure;
use aurora_base::clock;
use aurora_base::config_file;
use aurora_base::durable;
use aurora_net::rt;
use aurora_zookeeper::member::{Endpoint, Member, PREFIX};
use aurora_zookeeper::{
    Access, Ensemble, ReadError, Registration, RegistrationThread, read_children,
};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::time::Duration;

/// How long a start waits for the others. The supervisor then starts it again.
const WAIT: Duration = Duration::from_secs(60);

const LOOK_AGAIN: Duration = Duration::from_millis(200);

/// The replicas that were found, and this one's entry for the others.
#[derive(Debug)]
pub(super) struct Group {
    /// As `-native_log_peers` would name them.
    pub(super) peers: String,
    pub(super) keeper: RegistrationThread,
}

/// A place in ZooKeeper where replicas meet.
#[derive(Clone, Debug)]
pub(super) struct PeerDiscovery {
    pub(super) ensemble: Ensemble,
    pub(super) access: Access,
    pub(super) session_timeout: Duration,
    pub(super) path: String,
}

/// Names this replica, and finds the others of the log at `log`.
///
/// # Errors
///
/// Too few are there.
pub(super) fn join(
    discovery: &PeerDiscovery,
    own: (&str, u16),
    quorum: u32,
    log: &Path,
) -> Result<Group, Failure> {
    let keeper = RegistrationThread::start(registration(discovery, own), |notice| {
        log::debug!("the log's group in ZooKeeper: {notice:?}");
    })?;
    let file = log.with_extension("peers");
    let peers = match config_file::read(&file) {
        Ok(known) => known.trim().to_owned(),
        Err(_) => {
            let found = find(discovery, 2 * quorum as usize - 1)?;
            // A list that is cut short by a loss of power would make another ensemble.
            keep(&file, &found)
                .map_err(|error| Failure::new(format!("{}: {error}", file.display())))?;
            found
        }
    };
    Ok(Group { peers, keeper })
}

fn keep(file: &Path, peers: &str) -> io::Result<()> {
    let file = std::path::absolute(file)?;
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let directory = file.parent().unwrap_or(Path::new("/"));
    durable::write(directory, &name, format!("{peers}\n").as_bytes())
}

fn registration(discovery: &PeerDiscovery, (host, port): (&str, u16)) -> Registration {
    let member = Member {
        service_endpoint: Endpoint {
            host: host.to_owned(),
            port,
        },
        additional_endpoints: BTreeMap::new(),
        shard: None,
    };
    let node = member.node(discovery.path.clone(), false);
    let (ensemble, timeout) = (discovery.ensemble.clone(), discovery.session_timeout);
    Registration::new(ensemble, &discovery.access, timeout, node)
}

/// Waits until as many replicas have named themselves.
fn find(discovery: &PeerDiscovery, count: usize) -> Result<String, Failure> {
    let until = clock::now() + WAIT;
    loop {
        let members = read_children(&discovery.ensemble, &discovery.path, PREFIX, WAIT);
        let why = match members {
            Ok(members) => {
                let places = members.iter().filter_map(|member| Member::decode(member));
                let places = places.map(|member| member.service_endpoint);
                let names = places.map(|place| format!("{}:{}", place.host, place.port));
                let found: BTreeSet<String> = names.collect();
                let found: Vec<String> = found.into_iter().collect();
                if found.len() == count {
                    return Ok(found.join(","));
                }
                format!(
                    "{} of {count} replicas are there: {}",
                    found.len(),
                    found.join(", ")
                )
            }
            Err(ReadError::Missing(..)) => "no replica is there".to_owned(),
            Err(error) => error.to_string(),
        };
        if clock::now() >= until {
            return Err(Failure::new(format!(
                "-native_log_zk_group_path={}: {why}. Start the schedulers that are missing, or name all by \
                 -native_log_peers",
                discovery.path
            )));
        }
        rt::block_on(rt::sleep(LOOK_AGAIN));
    }
}
