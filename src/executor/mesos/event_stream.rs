//! The stream of events from a Mesos agent, without blocking: HTTP head, chunks, records.

use crate::http::codec::Head;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::os::fd::{AsFd, BorrowedFd};

/// The most bytes that wait for the end of a record. A launch holds a whole job.
const BUFFER_MAX: usize = 64 << 20;

/// Takes the chunks of a body apart, however they arrive.
#[derive(Debug, Default)]
struct Chunks {
    /// The bytes that the present chunk still has.
    left: usize,
    line: Vec<u8>,
}

impl Chunks {
    /// Appends the content of `bytes` to `out`. An error if they are no chunks, or the last one has come.
    fn read(&mut self, mut bytes: &[u8], out: &mut Vec<u8>) -> Result<(), &'static str> {
        while !bytes.is_empty() {
            if self.left > 0 {
                let taken = self.left.min(bytes.len());
                out.extend_from_slice(&bytes[..taken]);
                self.left -= taken;
                bytes = &bytes[taken..];
                continue;
            }
            let (byte, rest) = (bytes[0], &bytes[1..]);
            bytes = rest;
            if byte != b'\n' {
                self.line.push(byte);
                continue;
            }
            let line = String::from_utf8_lossy(&self.line);
            let size = line.split(';').next().unwrap_or_default().trim();
            // The end of the chunk before.
            if !size.is_empty() {
                self.left = match usize::from_str_radix(size, 16) {
                    Ok(0) => return Err("it has ended"),
                    Ok(size) => size,
                    Err(_) => return Err("it is not in chunks"),
                };
            }
            self.line.clear();
        }
        Ok(())
    }
}

/// The answer to a subscription.
#[derive(Debug)]
pub(super) struct EventStream {
    stream: TcpStream,
    unsent: Vec<u8>,
    /// What has come before the end of the head.
    head: Option<Vec<u8>>,
    chunks: Chunks,
    body: Vec<u8>,
}

impl EventStream {
    /// Subscribes by `request` over a connection that may not be there yet.
    pub(super) fn new(stream: TcpStream, request: Vec<u8>) -> Self {
        Self {
            stream,
            unsent: request,
            head: Some(Vec::new()),
            chunks: Chunks::default(),
            body: Vec::new(),
        }
    }

    pub(super) fn fd(&self) -> BorrowedFd<'_> {
        self.stream.as_fd()
    }

    pub(super) fn wants_write(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Whether the agent has accepted the subscription.
    pub(super) fn is_open(&self) -> bool {
        self.head.is_none()
    }

    /// The records that have come.
    ///
    /// # Errors
    ///
    /// The stream is over, for this reason.
    pub(super) fn poll(&mut self) -> Result<Vec<Vec<u8>>, String> {
        let pauses = |kind| {
            matches!(
                kind,
                ErrorKind::Interrupted | ErrorKind::NotConnected | ErrorKind::WouldBlock
            )
        };
        while !self.unsent.is_empty() {
            match self.stream.write(&self.unsent) {
                Ok(written) => drop(self.unsent.drain(..written)),
                Err(error) if pauses(error.kind()) => return Ok(Vec::new()),
                Err(error) => return Err(error.to_string()),
            }
        }
        let mut buffer = [0; 16 << 10];
        loop {
            match self.stream.read(&mut buffer) {
                Ok(0) => return Err("the agent has closed the connection".to_owned()),
                Ok(read) => self.take(&buffer[..read])?,
                Err(error) if pauses(error.kind()) => break,
                Err(error) => return Err(error.to_string()),
            }
        }
        self.records()
    }

    fn take(&mut self, bytes: &[u8]) -> Result<(), String> {
        let Some(head) = &mut self.head else {
            self.chunks.read(bytes, &mut self.body)?;
            return Ok(());
        };
        head.extend_from_slice(bytes);
        let Some((read, rest)) = Head::read(head)? else {
            return Ok(());
        };
        if read.status != 200 {
            let said = String::from_utf8_lossy(rest);
            return Err(format!("the agent answers {} {said}", read.status));
        }
        let rest = rest.to_vec();
        self.head = None;
        self.chunks.read(&rest, &mut self.body)?;
        Ok(())
    }

    /// Cuts the whole records off the body: each is a length in digits, a newline, and so many bytes.
    fn records(&mut self) -> Result<Vec<Vec<u8>>, String> {
        let mut records = Vec::new();
        let mut at = 0;
        while let Some(end) = self.body[at..].iter().position(|byte| *byte == b'\n') {
            let digits = std::str::from_utf8(&self.body[at..at + end]).ok();
            let length: Option<usize> = digits.and_then(|digits| digits.parse().ok());
            let length = length.filter(|length| *length <= BUFFER_MAX);
            let length = length.ok_or("a record has no length")?;
            let begin = at + end + 1;
            let Some(record) = self.body.get(begin..begin + length) else {
                break;
            };
            records.push(record.to_vec());
            at = begin + length;
        }
        self.body.drain(..at);
        if self.body.len() > 2 * BUFFER_MAX {
            return Err("a record is too long".to_owned());
        }
        Ok(records)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    #[test]
    fn events_come_whole_however_the_answer_is_cut() {
        let answer = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n\
            4\r\n5\nhe\r\n5\r\nllo3\n\r\n3;x=y\r\nabc\r\n";
        for size in 1..answer.len() {
            let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
            let near = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            near.set_nonblocking(true).unwrap();
            let (mut far, _) = listener.accept().unwrap();
            let mut stream = EventStream::new(near, b"x".to_vec());
            let mut records = Vec::new();
            for piece in answer.chunks(size) {
                far.write_all(piece).unwrap();
                records.extend(stream.poll().unwrap());
            }
            while records.len() < 2 {
                records.extend(stream.poll().unwrap());
            }
            assert_eq!(records, [b"hello".to_vec(), b"abc".to_vec()], "{size}");
            assert!(stream.is_open());
        }
    }

    #[test]
    fn a_refusal_says_why() {
        let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (mut far, _) = listener.accept().unwrap();
        let answer = b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 2\r\n\r\nno";
        far.write_all(answer).unwrap();
        let error = EventStream::new(near, b"x".to_vec()).poll().unwrap_err();
        assert!(error.contains("503 no"), "{error}");
    }
}
