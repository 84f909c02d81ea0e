//! A replica that was never initialised. It says so, and takes a seat that an ensemble keeps for
//! it.

use super::members::{self, Members};
use super::{Receivers, Runner};
use crate::error::OpenError;
use crate::handle::{Command, LogEvent, ReplicaStatus};
use crate::open;
use crate::peers::PeerEvent;
use crate::wire::{Hello, Keepalive, Refusal, Response};
use async_channel::TrySendError;
use aurora_base::rng::Rng;
use aurora_net::rt;
use aurora_paxos::{Ballot, Configuration, Member, Options, Position, Status};
use futures_lite::FutureExt;
use std::path::PathBuf;
use std::time::Duration;

/// A replica without a disk of its own.
pub(crate) struct Empty {
    /// The place of its future disk.
    pub path: PathBuf,
    /// The interval at which it says that it is empty.
    pub interval: Duration,
    /// The member that it will be if it joins an ensemble.
    pub member: Member,
    /// The options that it would run with then.
    pub options: Options,
    /// The ends of its channels.
    pub inlets: Receivers,
    /// The ensemble as its flags describe it.
    pub members: Members,
    /// For the replica that it becomes.
    pub rng: Rng,
}

/// Something that has happened.
enum Input {
    Command(Option<Command>),
    Due,
    News(PeerEvent),
}

/// The pulse of an empty replica.
fn pulse() -> Keepalive {
    Keepalive {
        sequence: 0,
        promised: Ballot::ZERO,
        status: Status::Empty,
        is_leading: false,
        first: Position::FIRST,
        learned: Position::ZERO,
        end: Position::ZERO,
    }
}

impl Empty {
    /// The greeting of an empty replica.
    pub(crate) fn hello(members: &Members, member: Member) -> Hello {
        // A cluster of its own that is never formed.
        let configuration = Configuration::alone(0, member);
        members.hello(member, &configuration, false, pulse())
    }

    /// Runs until every handle is gone, the log is closed, or what it has become ends.
    pub(crate) async fn run(self) {
        if let Some(transport) = &self.inlets.transport {
            transport.network.listen(transport.incoming.clone());
            transport.network.dial(self.members.peers());
        }
        let mut is_due = true;
        loop {
            if std::mem::take(&mut is_due) && !self.say() {
                return;
            }
            match self.input().await {
                Input::Due => is_due = true,
                Input::Command(None | Some(Command::Close { .. })) => return self.close(),
                Input::Command(Some(Command::Change { answer, .. })) => {
                    let text = "this replica is not initialised, and leads nothing".to_owned();
                    members::tell(&answer, Response::Failed { text });
                }
                Input::Command(Some(command)) => members::refuse(command),
                Input::News(PeerEvent::Hello(hello)) if self.has_place(&hello) => {
                    return self.take_place(&hello).await;
                }
                Input::News(PeerEvent::Refused { address, refusal }) => match refusal {
                    Refusal::Foreign(why) | Refusal::RolledBack(why) | Refusal::Twice(why) => {
                        log::warn!("the replica at {address} refuses this one: {why}");
                    }
                    Refusal::Duplicate | Refusal::Yourself => {}
                },
                // Only the greeting of an ensemble matters here.
                Input::News(
                    PeerEvent::Gone(_)
                    | PeerEvent::Hello(_)
                    | PeerEvent::Message(_)
                    | PeerEvent::Room,
                ) => {}
            }
        }
    }

    /// Says that it is empty. Returns false if nobody listens any more.
    fn say(&self) -> bool {
        let path = self.path.display();
        let keys = self.path.parent().unwrap_or(&self.path).display();
        let before = if self.members.peers().len() > 1 {
            format!(
                "An ensemble that runs takes it in by itself. For a new one: stop this scheduler, copy \
                 replica.key and agent.key of the first one to {keys}, run"
            )
        } else {
            "Stop this scheduler, run".to_owned()
        };
        log::info!(
            "Replica in EMPTY status: the replicated log in {path} has not been initialized. {before}: \
             aurora-log initialize --path={path} (as the user it runs as, or as root), and start it again"
        );
        let status = LogEvent::Status(ReplicaStatus::Empty);
        match self.inlets.events.try_send(status) {
            Err(TrySendError::Closed(_)) => {
                self.close();
                false
            }
            Ok(()) | Err(TrySendError::Full(_)) => true,
        }
    }

    async fn input(&self) -> Input {
        let command = async { Input::Command(self.inlets.commands.recv().await.ok()) };
        let due = async {
            rt::sleep(self.interval).await;
            Input::Due
        };
        let news = self.inlets.transport.as_ref().map(|it| &it.news);
        let news = async { Input::News(rt::next(news).await) };
        command.or(news).or(due).await
    }

    /// Whether an ensemble keeps a seat for the replica at this address.
    fn has_place(&self, hello: &Hello) -> bool {
        let address = self.members.address();
        let mut seats = hello.seats.iter();
        hello.is_formed && !address.is_empty() && seats.any(|seat| seat.address == *address)
    }

    /// Makes a disk, and becomes a replica that has to learn everything before it votes.
    async fn take_place(self, hello: &Hello) {
        log::info!(
            "the ensemble {:032x} keeps a place for this replica, which has lost its state or never \
             had one: it joins as {}",
            hello.cluster,
            self.member.id
        );
        let (path, member) = (self.path.clone(), self.member);
        let opened = rt::unblock(move || open::make_joining(&path, member)).await;
        let events = self.inlets.events.clone();
        let path = self.path.clone();
        let started = opened.and_then(|(disk, recovered)| {
            let (options, inlets) = (self.options, self.inlets);
            Runner::new(disk, recovered, options, inlets, self.members, self.rng)
                .map_err(|cause| OpenError::Io { path, cause })
        });
        match started {
            Ok(runner) => runner.run().await,
            Err(error) => {
                let reason = format!("cannot join the ensemble: {error}");
                log::error!("{reason}");
                if events.send(LogEvent::Poisoned { reason }).await.is_err() {
                    log::debug!("the log is closed");
                }
            }
        }
    }

    fn close(&self) {
        if let Some(transport) = &self.inlets.transport {
            transport.network.close();
        }
    }
}
