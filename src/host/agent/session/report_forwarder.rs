//! Forwards the host's reports to the current connection.

use async_channel::{Receiver, Sender, TrySendError};
use aurora_base::sync::Mutex;
use aurora_model::TaskReport;
use aurora_protocol::agent::AgentMessage;

/// Forwards reports to the current connection, without ever blocking the host.
#[derive(Debug, Default)]
pub(super) struct ReportForwarder(Mutex<Option<Sender<Box<AgentMessage>>>>);

impl ReportForwarder {
    /// Forwards reports until the host closes the channel, then waits forever.
    pub(super) async fn run(&self, reports: &Receiver<TaskReport>) {
        while let Ok(report) = reports.recv().await {
            self.forward(report);
        }
        std::future::pending().await
    }

    /// Drops the report if there is no connection or its queue is full. It then stays unacknowledged, and is resent
    /// after the next hello or by the ledger.
    fn forward(&self, report: TaskReport) {
        let mut outbox = self.0.lock();
        let Some(sender) = outbox.as_ref() else {
            return;
        };
        match sender.try_send(Box::new(AgentMessage::Report(report))) {
            Ok(()) => {}
            Err(TrySendError::Full(_)) => {
                log::debug!("the send queue is full; the report will be resent")
            }
            Err(TrySendError::Closed(_)) => *outbox = None,
        }
    }

    /// Forwards future reports to `outbox`.
    pub(super) fn connect(&self, outbox: Sender<Box<AgentMessage>>) {
        *self.0.lock() = Some(outbox);
    }

    /// Drops future reports.
    pub(super) fn disconnect(&self) {
        *self.0.lock() = None;
    }
}
