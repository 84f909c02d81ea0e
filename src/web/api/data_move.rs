//! The method that moves data directories.

use super::data::instance_id;
use super::respond::{self, Handled, Rejection};
use super::temporary::temporary_key;
use super::{Api, Origin};
use crate::timeouts;
use aurora_base::clock;
use aurora_engine::command::{Command, DataCommand, TemporaryCommand, TemporaryKind};
use aurora_model::{ScheduleStatus, TaskId};
use aurora_net::rt;
use aurora_thrift::api::{MoveData, TemporaryJobResult};
use aurora_thrift::convert;

impl Api {
    pub(super) async fn move_data(&self, origin: Origin<'_>, args: MoveData) -> Handled {
        let job = respond::asserted_key(args.job.as_ref())?;
        let (instance, host) = (
            instance_id(args.instance)?,
            respond::required(args.host, "host")?,
        );
        let is_source_dead = self.release_if_dead(origin, &job, instance).await?;
        if args.accept == Some(true) {
            let command = DataCommand::Move {
                job,
                instance,
                host,
                accept: true,
            };
            return self.submit(origin, Command::Data(command)).await;
        }
        let key = temporary_key(&origin, &job, false)?;
        // If a move is under way, the command joins it. Find its task now, because it may end before the reply.
        let before = self.scheduler.read().await?;
        let joined = before
            .moves_of(&job, instance)
            .find(|it| it.status.is_active())
            .cloned();
        let command = TemporaryCommand {
            key: key.clone(),
            kind: TemporaryKind::Move {
                job: job.clone(),
                instance,
                host,
                is_source_dead,
            },
            user: origin.user(),
        };
        let outcome = self
            .submit(origin, Command::Temporary(Box::new(command)))
            .await?;
        let after = self.scheduler.tables();
        let task = after
            .moves_of(&job, instance)
            .find(|it| *it.job() == key || it.status.is_active())
            .cloned();
        match task.or(joined).filter(|_| outcome.is_ok()) {
            Some(task) if args.follows_task == Some(true) => {
                let job = Some(convert::job_key_to_wire(task.job()));
                Ok(respond::found(TemporaryJobResult {
                    job,
                    is_awaitable: None,
                })
                .into())
            }
            Some(task) => self.await_move(&task.id).await.map(|()| outcome),
            None => Ok(outcome),
        }
    }

    /// Without `followsTask`, success means that the pin has moved.
    async fn await_move(&self, task: &TaskId) -> Result<(), Rejection> {
        let deadline = clock::now() + timeouts::DATA_MOVE;
        while clock::now() < deadline {
            rt::sleep(timeouts::DATA_MOVE_POLL_INTERVAL).await;
            match self.scheduler.tables().task(task) {
                Some(task) if task.status == ScheduleStatus::Finished => return Ok(()),
                Some(task) if task.status.is_terminal() => {
                    let reason = task.events.last().and_then(|it| it.message.as_deref());
                    return Err(respond::invalid(format!(
                        "The move did not finish: {}",
                        reason.unwrap_or_default()
                    )));
                }
                _ => {}
            }
        }
        Err(respond::invalid(
            "The data is still being copied or compared, and the pin moves after that. Repeat the command to wait.",
        ))
    }
}
