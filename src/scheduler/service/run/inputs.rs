//! The inputs of the event loop.

use super::RunError;
use super::writer::AppendRejection;
use crate::handle::{Reader, Submission};
use async_channel::Receiver;
use aurora_base::clock::Instant;
use aurora_engine::command::SlaReply;
use aurora_net::rt::{self, Alarm, Backlog, Shutdown};
use aurora_protocol::driver::DriverEvent;
use aurora_replog::LogEvent;
use futures_lite::FutureExt;
use std::future::pending;

/// The queues and signals that the loop waits for.
pub(super) struct Inputs {
    /// Responses from SLA coordinators.
    pub(super) sla_replies: Option<Receiver<SlaReply>>,
    pub(super) commands: Receiver<Box<Submission>>,
    pub(super) driver: Backlog<DriverEvent>,
    pub(super) log: Receiver<LogEvent>,
    pub(super) reads: Receiver<Reader>,
    /// Tokens of read rounds that the log rejected.
    pub(super) failed_reads: Receiver<u64>,
    pub(super) rejected: Receiver<AppendRejection>,
    /// The results of leadership handovers.
    pub(super) handed_over: Receiver<bool>,
    pub(super) shutdown: Shutdown,
}

/// An input, or another reason to wake up.
#[expect(
    clippy::large_enum_variant,
    reason = "short-lived; a box would allocate for every report"
)]
pub(super) enum Input {
    SlaReply(SlaReply),
    Command(Box<Submission>),
    Driver(DriverEvent),
    HandedOver(bool),
    Log(LogEvent),
    Read(Reader),
    AppendRejected(AppendRejection),
    Shutdown,
    Timeout,
    ReadFailed(u64),
}

impl Inputs {
    /// Waits for the next input until `deadline`. While the engine is full, commands and agent events stay in their
    /// queues.
    pub(super) async fn next(
        &self,
        full: bool,
        deadline: Instant,
        alarm: &mut Alarm,
    ) -> Result<Input, RunError> {
        let shutdown = async {
            self.shutdown.wait().await;
            Ok(Input::Shutdown)
        };
        let driver = async {
            if full {
                pending::<()>().await;
            }
            let event = self.driver.recv().await;
            event
                .map(Input::Driver)
                .map_err(|_| RunError::SourceEnded("the driver"))
        };
        let command = async {
            if full {
                pending::<()>().await;
            }
            Ok(Input::Command(rt::next(&self.commands).await))
        };
        let sla_replies = async { Ok(Input::SlaReply(rt::next(self.sla_replies.as_ref()).await)) };
        let rejected = async { Ok(Input::AppendRejected(rt::next(&self.rejected).await)) };
        let failed_reads = async { Ok(Input::ReadFailed(rt::next(&self.failed_reads).await)) };
        let handed_over = async { Ok(Input::HandedOver(rt::next(&self.handed_over).await)) };
        let read = async { Ok(Input::Read(rt::next(&self.reads).await)) };
        self.log()
            .or(shutdown)
            .or(rejected)
            .or(failed_reads)
            .or(handed_over)
            .or(driver)
            .or(command)
            .or(read)
            .or(sla_replies)
            .or(timeout(deadline, alarm))
            .await
    }

    /// Waits only for log events. Used during shutdown.
    pub(super) async fn last(&self, end: Instant, alarm: &mut Alarm) -> Result<Input, RunError> {
        self.log().or(timeout(end, alarm)).await
    }

    async fn log(&self) -> Result<Input, RunError> {
        let event = self.log.recv().await;
        event
            .map(Input::Log)
            .map_err(|_| RunError::SourceEnded("the log"))
    }
}

async fn timeout(deadline: Instant, alarm: &mut Alarm) -> Result<Input, RunError> {
    alarm.until(deadline).await;
    Ok(Input::Timeout)
}
