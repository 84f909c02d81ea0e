//! Decides when usage reports are sent on a connection.

use super::Routing;
use crate::host::ReportCause;
use crate::runner::TaskRunner;
use crate::timeouts;
use crate::wakeup::Wakeup;
use async_channel::Sender;
use aurora_net::rt;
use aurora_protocol::agent::AgentMessage;
use aurora_protocol::usage::REPORT_INTERVAL;
use futures_lite::FutureExt;

/// Sends the usage reports of one connection.
#[derive(Debug, Default)]
pub(super) struct UsageReporter {
    requests: Wakeup,
}

impl UsageReporter {
    pub(super) fn handle_request(&self) {
        self.requests.signal();
    }

    /// Never returns. Sends nothing before the first request.
    pub(super) async fn run<T>(
        &self,
        runner: &impl TaskRunner,
        routing: &Routing,
        outbox: &Sender<Box<AgentMessage>>,
    ) -> T {
        let requested = || async {
            self.requests.wait().await;
            ReportCause::Request
        };
        let mut cause = requested().await;
        loop {
            if let Some(mut report) = runner.usage(cause).await {
                report.requests = routing.take_requests();
                report.rejected_clients = routing.rejected_clients();
                // If the connection is closing, the next connection resends the report, except for its request counts.
                let message = Box::new(AgentMessage::Usage(report));
                outbox.send(message).await.unwrap_or_default();
            }
            let changed = async {
                runner.usage_changed().await;
                rt::sleep(timeouts::USAGE_REPORT_DELAY).await;
                // Starting and stopping tasks leaves free memory in the heap. Return it to the system.
                rt::trim_heap();
            };
            let forwarded = async {
                routing.wait_for_news().await;
                rt::sleep(timeouts::REQUESTS_REPORT_DELAY).await;
            };
            let routine = async {
                changed.or(forwarded).or(rt::sleep(REPORT_INTERVAL)).await;
                ReportCause::Routine
            };
            cause = requested().or(routine).await;
        }
    }
}
