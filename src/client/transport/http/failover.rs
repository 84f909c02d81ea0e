//! Chooses the scheduler that gets a request.

use super::{HttpRequest, HttpResponse, HttpTransport, is_denied};
use crate::timeouts;
use crate::transport::auth::Authentication;
use crate::transport::local;
use crate::transport::scheduler::TransportError;
use aurora_base::clock;
use std::os::unix::net::UnixStream;

impl HttpTransport {
    /// Prefers the socket, because no port can identify the Unix user.
    pub(super) fn send_as_local_user(
        &mut self,
        message: &HttpRequest<'_>,
    ) -> Result<HttpResponse, TransportError> {
        let socket = self.settings.scheduler_socket.clone();
        let is_back = |it: &Self| it.is_socket_down && UnixStream::connect(&socket).is_ok();
        if is_back(self) {
            self.current = self.home.unwrap_or(self.current);
        }
        let first = self.send_to_any(message);
        let home = self.home.unwrap_or(self.current);
        let is_rejected =
            is_denied(message, &first) || matches!(first, Err(TransportError::Certificate(_)));
        // Retry a rejected request if the socket is up by now: a starting scheduler may open its port first.
        if !is_rejected || home == self.current && !is_back(self) {
            if first.is_ok() && home != self.current {
                self.return_home(home);
            }
            return first;
        }
        let elsewhere = std::mem::replace(&mut self.current, home);
        let second = self.follow(message);
        let Err(TransportError::NotSent(_)) = second else {
            return second;
        };
        self.current = elsewhere;
        let auth = Authentication::for_scheduler(
            &self.settings,
            &self.endpoints[elsewhere],
            &self.endpoints,
        );
        let others = match (&first, auth) {
            _ if !self.is_socket_down => return first,
            (Err(TransportError::Certificate(reason)), _) => reason.as_str(),
            // The cause is the local socket being down. The denial's own text would recommend disabling access control.
            (_, Authentication::Anonymous | Authentication::Default(_)) => {
                "it cannot identify your Unix user (run the command on its host, or through ssh://)"
            }
            _ => return first,
        };
        let reason = format!(
            "{}; tried another scheduler: {others}",
            local::not_listening(&socket)
        );
        Err(TransportError::NotSent(reason))
    }

    /// Selects the local scheduler again once another one has responded, so that any election is over. The other one
    /// would hide messages and logs from an anonymous client.
    fn return_home(&mut self, home: usize) {
        if self.is_socket_down || self.is_socket_hung {
            return;
        }
        let now = clock::now();
        if self
            .returned_at
            .is_none_or(|at| now.since(at) >= timeouts::LOCAL_RETURN_INTERVAL)
        {
            self.current = home;
            self.returned_at = Some(now);
        }
    }

    /// A skipped scheduler may only be slow, so it gets the full timeout if no other one is usable.
    pub(super) fn send_to_any(
        &mut self,
        message: &HttpRequest<'_>,
    ) -> Result<HttpResponse, TransportError> {
        use TransportError::{Certificate, NotSent, UnknownHost};
        let first = self.current;
        let result = self.try_each(message);
        self.untried = 0;
        let is_unusable = matches!(result, Err(NotSent(_) | UnknownHost(_) | Certificate(_)));
        if std::mem::take(&mut self.has_skipped) && is_unusable {
            self.current = first;
            return self.try_each(message);
        }
        result
    }

    /// Tries each scheduler in turn until one accepts the request.
    fn try_each(&mut self, message: &HttpRequest<'_>) -> Result<HttpResponse, TransportError> {
        let mut last = None;
        for _ in 0..self.endpoints.len() {
            match self.follow(message) {
                Err(broken @ TransportError::Broken(_)) => {
                    // The call may have been executed. A retry goes to the next scheduler.
                    self.advance();
                    return Err(broken);
                }
                // The scheduler did not execute the call. Another one may be the leader.
                Err(error) if !error.is_permanent() => last = Some(error),
                result => return result,
            }
            self.advance();
        }
        Err(last.expect("there is at least one endpoint, and each has failed"))
    }

    fn advance(&mut self) {
        self.current = (self.current + 1) % self.endpoints.len();
        self.untried = self.untried.saturating_sub(1);
    }
}
