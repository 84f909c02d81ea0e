//! The stream of events from a Mesos agent: RecordIO in the body of the response to a subscription.

use crate::http::{Exchange, Progress};
use aurora_base::clock::Instant;
use aurora_base::record_io::RecordIo;

#[derive(Debug)]
pub(super) struct EventStream {
    /// Its deadline applies until the subscription is accepted.
    pub(super) exchange: Exchange,
    records: RecordIo,
}

impl EventStream {
    pub(super) fn new(exchange: Exchange) -> Self {
        let records = RecordIo::default();
        Self { exchange, records }
    }

    /// Whether the agent has accepted the subscription.
    pub(super) fn is_open(&self) -> bool {
        self.exchange.decoder.response.is_some()
    }

    /// Returns the records received so far, or the reason the stream ended.
    pub(super) fn poll(&mut self, now: Instant) -> Result<Vec<Vec<u8>>, String> {
        let mut records = Vec::new();
        loop {
            match self.exchange.advance().map_err(|it| it.to_string())? {
                Progress::Received => {}
                Progress::Blocked if self.is_open() || now < self.exchange.deadline => {
                    return Ok(records);
                }
                Progress::Blocked => return Err("the subscription timed out".to_owned()),
                Progress::Closed => return Err("the agent closed the connection".to_owned()),
            }
            if let Some(response) = &mut self.exchange.decoder.response {
                if response.status != 200 {
                    return Err(format!(
                        "HTTP status {} {}",
                        response.status,
                        response.text()
                    ));
                }
                self.records.push(&std::mem::take(&mut response.body));
            }
            if self.exchange.decoder.is_complete() {
                return Err("the agent closed the event stream".to_owned());
            }
            while let Some(record) = self.records.next_record().map_err(|it| it.to_string())? {
                records.push(record.to_vec());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::net::{TcpListener, TcpStream};

    fn subscribe(deadline: Instant) -> (EventStream, TcpStream) {
        let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let exchange = Exchange::start(listener.local_addr().unwrap(), b"x".to_vec(), deadline);
        (
            EventStream::new(exchange.unwrap()),
            listener.accept().unwrap().0,
        )
    }

    #[test]
    fn records_are_reassembled_from_any_fragments() {
        let response = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n\
            4\r\n5\nhe\r\n5\r\nllo3\n\r\n3;x=y\r\nabc\r\n";
        for size in 1..response.len() {
            let (mut stream, mut agent) = subscribe(Instant::NEVER);
            let mut records = Vec::new();
            for piece in response.chunks(size) {
                agent.write_all(piece).unwrap();
                records.extend(stream.poll(Instant::ZERO).unwrap());
            }
            while records.len() < 2 {
                records.extend(stream.poll(Instant::ZERO).unwrap());
            }
            assert_eq!(records, [b"hello".to_vec(), b"abc".to_vec()], "{size}");
            assert!(stream.is_open());
        }
    }

    #[test]
    fn rejection_reports_status_and_body() {
        let (mut stream, mut agent) = subscribe(Instant::NEVER);
        let response = b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 2\r\n\r\nno";
        agent.write_all(response).unwrap();
        let error = loop {
            if let Err(error) = stream.poll(Instant::ZERO) {
                break error;
            }
        };
        assert_eq!(error, "HTTP status 503 no");
    }

    #[test]
    fn subscription_without_a_response_times_out() {
        let (mut stream, _agent) = subscribe(Instant::ZERO);
        assert!(
            stream
                .poll(Instant::ZERO)
                .unwrap_err()
                .contains("timed out")
        );
    }
}
