//! Encodes a response one list element at a time.
//!
//! Tasks share their configuration in memory, but each repeats it on the wire, so a response can be thousands of
//! times larger than the stored data. Such a response is built with its first list empty, and the elements are
//! supplied as [`Rows`]. The bytes are the same as those of the complete response.

use super::api::Response;
use super::message::{self, MessageKind, Protocol};
use super::protocol::binary::BinaryOutput;
use super::protocol::compact::CompactOutput;
use super::protocol::plain_json::PlainJsonOutput;
use super::protocol::tagged_json::TaggedJsonOutput;
use super::value::{Kind, Output, Value};
use std::sync::Arc;
use std::{fmt, mem};

/// A chunk ends with the first element that brings it to this size.
pub const CHUNK_BYTES: usize = 256 << 10;

type WriteRow = dyn Fn(usize, &mut dyn Output) + Send + Sync;

/// List elements that are converted to their wire form only when they are encoded. Compared by identity.
#[derive(Clone)]
pub struct Rows {
    count: usize,
    write: Arc<WriteRow>,
}

impl Rows {
    /// Creates one row for each item.
    pub fn new<T: Send + Sync + 'static, V: Value>(
        items: Vec<T>,
        to_wire: impl Fn(&T) -> V + Send + Sync + 'static,
    ) -> Self {
        Self {
            count: items.len(),
            write: Arc::new(move |index, out| to_wire(&items[index]).write(out)),
        }
    }

    /// Returns the number of rows.
    pub fn count(&self) -> usize {
        self.count
    }
}

impl fmt::Debug for Rows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Rows({})", self.count)
    }
}

impl PartialEq for Rows {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.write, &other.write)
    }
}

/// An iterator over the bytes of a response.
pub struct Chunks {
    out: Box<dyn Output + Send + Sync>,
    rows: Rows,
    next: usize,
    /// The bytes after the last row; `None` once they have been returned.
    tail: Option<Vec<u8>>,
}

impl Chunks {
    /// Encodes a reply message, with `rows` in the first list of `response`.
    pub fn reply(
        protocol: Protocol,
        method: &str,
        seqid: i32,
        response: &Response,
        rows: Rows,
    ) -> Self {
        let mut head = Vec::new();
        let tail = message::encode(protocol, (method, MessageKind::Reply, seqid), |out| {
            head = split(out, &rows, |out| message::write_result(response, out));
        });
        match protocol {
            Protocol::Binary => Self::new(BinaryOutput::default(), head, rows, tail),
            Protocol::Compact => Self::new(CompactOutput::default(), head, rows, tail),
            Protocol::Json => Self::new(TaggedJsonOutput::default(), head, rows, tail),
        }
    }

    /// Encodes `response` as plain JSON, with `rows` in its first list.
    pub fn plain_json(response: &Response, rows: Rows) -> Self {
        let mut out = PlainJsonOutput::default();
        let head = split(&mut out, &rows, |out| response.write(out));
        Self::new(PlainJsonOutput::default(), head, rows, out.into_bytes())
    }

    /// `out` is a new encoder, which works because in every protocol the elements of a list are independent of its
    /// context.
    fn new(
        mut out: impl Output + Send + Sync + 'static,
        head: Vec<u8>,
        rows: Rows,
        tail: Vec<u8>,
    ) -> Self {
        *out.buffer() = head;
        Self {
            out: Box::new(out),
            rows,
            next: 0,
            tail: Some(tail),
        }
    }

    /// Whether the last chunk has been returned.
    pub fn is_finished(&self) -> bool {
        self.tail.is_none()
    }
}

impl Iterator for Chunks {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        while self.next < self.rows.count && self.out.buffer().len() < CHUNK_BYTES {
            self.out.seq_element();
            (self.rows.write)(self.next, &mut *self.out);
            self.next += 1;
        }
        if self.next == self.rows.count {
            self.out.buffer().extend(self.tail.take()?);
        }
        Some(mem::take(self.out.buffer()))
    }
}

impl fmt::Debug for Chunks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Chunks(row {} of {})", self.next, self.rows.count)
    }
}

/// Runs `write` and returns the bytes that precede the rows. Those that follow them stay in `out`.
fn split(out: &mut dyn Output, rows: &Rows, write: impl FnOnce(&mut dyn Output)) -> Vec<u8> {
    let mut splitter = Splitter {
        out,
        count: rows.count,
        head: None,
    };
    write(&mut splitter);
    splitter.head.expect("every response has a list")
}

/// Gives the first list the length `count` and splits the output after its header.
struct Splitter<'a> {
    out: &'a mut dyn Output,
    count: usize,
    head: Option<Vec<u8>>,
}

macro_rules! forward {
    ($($method:ident($($name:ident: $ty:ty),*);)+) => { $(
        fn $method(&mut self, $($name: $ty),*) {
            self.out.$method($($name),*);
        }
    )+ };
}

impl Output for Splitter<'_> {
    fn buffer(&mut self) -> &mut Vec<u8> {
        self.out.buffer()
    }

    fn seq_begin(&mut self, kind: Kind, element: Kind, len: usize) {
        if self.head.is_some() {
            return self.out.seq_begin(kind, element, len);
        }
        assert_eq!(len, 0, "the list that receives the rows must be empty");
        self.out.seq_begin(kind, element, self.count);
        self.head = Some(mem::take(self.out.buffer()));
    }

    forward! {
        struct_begin();
        struct_end();
        union_begin();
        union_end(member: Option<&'static str>);
        field_begin(id: i16, name: &'static str, kind: Kind);
        field_end();
        seq_element();
        seq_end();
        map_begin(value: Kind, len: usize);
        map_key(key: &str);
        map_end();
        bool(value: bool);
        i32(value: i32);
        i64(value: i64);
        double(value: f64);
        string(value: &str);
        member(name: &'static str, number: i32);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{ResponseResult, ScheduleStatusResult, ScheduledTask};
    use crate::protocol::plain_json;
    use aurora_base::rng::Rng;

    #[test]
    fn chunks_are_bounded_and_match_complete_encoding() {
        let mut rng = Rng::from_seed(8);
        // The compact protocol changes its list header at 15.
        for count in [0, 1, 14, 15, 200] {
            let task = |_| ScheduledTask {
                ancestor_id: Some("x".repeat(4_000)),
                ..ScheduledTask::sample(&mut rng)
            };
            let tasks: Vec<_> = (0..count).map(task).collect();
            let envelope = Response::sample(&mut rng);
            let [empty, complete] = [Vec::new(), tasks.clone()].map(|tasks| Response {
                result: Some(ResponseResult::ScheduleStatusResult(ScheduleStatusResult {
                    tasks,
                })),
                ..envelope.clone()
            });
            let rows = Rows::new(tasks, Clone::clone);
            let check = |chunks: Chunks, expected: Vec<u8>| {
                let chunks: Vec<_> = chunks.collect();
                assert!(chunks.iter().all(|it| it.len() < 2 * CHUNK_BYTES));
                assert!(chunks.concat() == expected, "{count} rows");
            };
            for protocol in Protocol::ALL {
                let chunks = Chunks::reply(protocol, "m", 7, &empty, rows.clone());
                check(chunks, message::encode_reply(protocol, "m", 7, &complete));
            }
            check(
                Chunks::plain_json(&empty, rows),
                plain_json::to_bytes(&complete),
            );
        }
    }
}
