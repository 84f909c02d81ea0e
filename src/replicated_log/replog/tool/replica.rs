//! `aurora-log replica`: a witness, which votes but runs no scheduler.

use super::args;
use super::setup::{ReplicaSetup, WitnessFiles, reject_zookeeper};
use super::{Failure, args::required};
use crate::LogEvent;
use crate::timeouts;
use aurora_net::rt;

/// Runs until the disk fails or a peer rejects this replica. A signal terminates the process, which a replica survives
/// like any other crash.
pub(super) fn run(options: args::Replica, store_files: fn(WitnessFiles)) -> Result<(), Failure> {
    let path = args::path(options.path.as_ref())?;
    reject_zookeeper(options.servers.as_ref(), options.znode.as_ref())?;
    required(options.peers.as_ref(), "peers")?;
    let setup = ReplicaSetup {
        path,
        key: args::key(options.key.as_ref(), options.path.as_ref()),
        peers: options.peers,
        address: options.address,
        port: options.port,
        ip: options.ip,
        quorum: options.quorum,
        initializes: options.initialize && !options.no_initialize,
    };
    rt::block_on(serve(setup, store_files))
}

async fn serve(setup: ReplicaSetup, store_files: fn(WitnessFiles)) -> Result<(), Failure> {
    let running = setup.open().await?;
    running.log.mark_witness();
    if let Some(files) = running.files {
        store_files(files);
    }
    while let Ok(event) = running.events.recv().await {
        match event {
            // A witness may win an election because it alone holds some entries. It replicates them and then transfers
            // leadership.
            LogEvent::Leading { .. } => {
                let log = running.log.clone();
                let giving = async move {
                    while log.leading().is_some() && !log.is_alone() && !log.hand_over().await {
                        rt::sleep(timeouts::HAND_OVER_RETRY_DELAY).await;
                    }
                };
                rt::spawn("hand over", giving).detach();
            }
            LogEvent::Poisoned { reason } => {
                return Err(Failure(format!("the log has failed: {reason}")));
            }
            LogEvent::Rejected { reason } => return Err(Failure(reason)),
            LogEvent::Status(status) => log::info!("this replica is {}", status.name()),
            LogEvent::Discarded { .. }
            | LogEvent::Learned { .. }
            | LogEvent::ReadFailed { .. }
            | LogEvent::ReadReady { .. }
            | LogEvent::Skipped { .. } => {}
        }
    }
    Err(Failure("the log has stopped".to_owned()))
}
