//! Serves bundle requests from agents and other schedulers.

use super::link::Link;
use super::{BundleError, BundleId, Bundles};
use crate::{Handle, timeouts};
use async_channel::Receiver;
use aurora_base::clock;
use aurora_engine::view::seed_task;
use aurora_model::{AgentId, ScheduledTask};
use aurora_net::keys::{KeyKind, SecretKey};
use aurora_net::listener::Incoming;
use aurora_net::rt;
use aurora_protocol::bundles::{MESSAGE_BYTES_MAX, Request, Response};
use aurora_storage::Tables;
use aurora_storage::keys::KeyOwner;
use std::pin::pin;

impl Bundles {
    /// Serves the connections that authenticate with `key`. Without a key, all are rejected. A witness has no
    /// `scheduler`.
    pub(super) async fn accept(
        &self,
        connections: Receiver<Incoming>,
        key: Option<SecretKey>,
        scheduler: Option<&Handle>,
    ) {
        while let Ok(incoming) = connections.recv().await {
            let (bundles, Some(key)) = (self.clone(), key.clone()) else {
                continue;
            };
            let scheduler = scheduler.cloned();
            rt::spawn("files connection", async move {
                let peer = incoming.peer();
                let (connection, _slot) = match incoming.handshake(&key, MESSAGE_BYTES_MAX).await {
                    Ok(accepted) => accepted,
                    Err(error) => return log::debug!("files connection from {peer}: {error}"),
                };
                let mut link = Link(connection);
                let served = match key.kind() {
                    KeyKind::Agent => bundles.serve_agent(&mut link, scheduler.as_ref()).await,
                    KeyKind::Replica => bundles.serve_replica(&mut link, scheduler.as_ref()).await,
                    KeyKind::Host | KeyKind::Token => return,
                };
                if let Err(error) = served {
                    log::debug!("files connection from {peer}: {error}");
                }
            })
            .detach();
        }
    }

    async fn serve_agent(
        &self,
        link: &mut Link,
        scheduler: Option<&Handle>,
    ) -> Result<(), BundleError> {
        let id = match (link.request().await?, self.0.builds.get()) {
            (Request::Get(id), _) => id,
            (Request::Build(request), Some(relay)) => {
                return Ok(relay.serve(link, request).await?);
            }
            _ => {
                let rejection = Response::Failed("agents may only download".to_owned());
                return Ok(link.respond(&rejection).await?);
            }
        };
        if !scheduler.is_some_and(|it| is_needed(&it.tables(), link.0.host().as_deref(), &id)) {
            let rejection = Response::Failed("no task of this host uses these files".to_owned());
            return Ok(link.respond(&rejection).await?);
        }
        let mut fetching = pin!(self.recover(&id));
        loop {
            match rt::timeout(timeouts::FETCH_HEARTBEAT_INTERVAL, &mut fetching).await {
                Ok(Ok(_)) => return self.send(link, &id).await,
                Ok(Err(error)) => return Ok(link.respond(&failure(error)).await?),
                Err(_) => link.respond(&Response::Wait).await?,
            }
        }
    }

    async fn serve_replica(
        &self,
        link: &mut Link,
        scheduler: Option<&Handle>,
    ) -> Result<(), BundleError> {
        let connected = clock::now();
        loop {
            let response = match link.request().await? {
                Request::Get(id) => {
                    self.send(link, &id).await?;
                    continue;
                }
                Request::Touch(id) => match self.on_disk(&id, |it, id| it.touch(id)).await {
                    Some(_) => Response::Stored,
                    None => Response::Missing,
                },
                Request::Put(id, size) => {
                    let stored = self.receive(link, &id, size).await;
                    // This must be the last request: after a failure, the remaining content would be parsed as
                    // requests.
                    let response = stored.map_or_else(failure, |()| Response::Stored);
                    return Ok(link.respond(&response).await?);
                }
                Request::Retain(ids) => Response::Count(self.retain(ids).await),
                Request::Collect(grace) => Response::Count(self.collect(connected, grace).await),
                Request::Build(_) => Response::Failed("only agents share builds".to_owned()),
                Request::Sync => self
                    .sync_now(scheduler)
                    .await
                    .map_or_else(failure, Response::Count),
            };
            link.respond(&response).await?;
        }
    }

    /// Sends a bundle. If it is corrupt, the connection is closed before the last chunk, and the receiver's retry gets
    /// a repaired copy.
    async fn send(&self, link: &mut Link, id: &BundleId) -> Result<(), BundleError> {
        match self.on_disk(id, |it, id| it.read(id)).await {
            Ok(reader) => {
                link.respond(&Response::Content(reader.size)).await?;
                link.send_content(reader).await
            }
            Err(error) => Ok(link.respond(&failure(error)).await?),
        }
    }

    async fn receive(&self, link: &mut Link, id: &BundleId, size: u64) -> Result<(), BundleError> {
        let writer = self.on_disk(id, move |it, id| it.write(id, size)).await?;
        link.respond(&Response::Ready).await?;
        link.receive_content(writer).await
    }
}

/// Whether a task on an agent that the dialer may act as uses the bundle.
fn is_needed(tables: &Tables, proven: Option<&str>, id: &BundleId) -> bool {
    let uses_bundle = |task: &ScheduledTask| {
        let role = task.config.job.role();
        let mut files = task.config.runtime.bundles();
        files.any(|it| BundleId::new(role, &it.digest).as_ref() == Some(id))
    };
    let has_task = |agent: &AgentId| {
        // A task that takes over the files of its predecessor compares them with the predecessor's release.
        tables
            .tasks_on_agent(agent)
            .any(|task| uses_bundle(task) || seed_task(tables, task).is_some_and(uses_bundle))
    };
    match proven
        .and_then(|it| tables.keys().find(it))
        .map(|it| &it.owner)
    {
        Some(KeyOwner::Agent(agent)) => has_task(agent),
        _ => tables
            .loaded_agents()
            .any(|it| tables.keys().permits(it, proven) && has_task(it)),
    }
}

fn failure(error: BundleError) -> Response {
    match error {
        BundleError::Missing => Response::Missing,
        other => Response::Failed(other.to_string()),
    }
}
