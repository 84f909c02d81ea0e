//! How an input reaches a parser: expanded, and split into reads.

use aurora_base::{frame, rng::Rng};
use futures_lite::{AsyncRead, AsyncWrite};
use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

/// Repeats the preceding bytes. The next two bytes select how many of them, and the total size.
pub(crate) const REPEAT: &[u8] = b"~~";

/// Expands the first [`REPEAT`] to at most 81 KiB, so that a small mutation can reach a limit on size or depth.
pub(crate) fn expand(input: &[u8]) -> Vec<u8> {
    let (before, rest) = input.split_at(find(input, REPEAT).unwrap_or(input.len()));
    let [_, _, width, size, after @ ..] = rest else {
        return input.to_vec();
    };
    let unit = &before[before.len().saturating_sub(usize::from(width % 32))..];
    let count = usize::from(*size).pow(3) / 200 / unit.len().max(1);
    [before, &unit.repeat(count), after].concat()
}

pub(crate) fn find(bytes: &[u8], part: &[u8]) -> Option<usize> {
    bytes.windows(part.len()).position(|it| it == part)
}

/// A way to divide bytes into reads, none of which is empty.
pub(crate) type Split = fn(&[u8]) -> Vec<&[u8]>;

pub(crate) fn whole(bytes: &[u8]) -> Vec<&[u8]> {
    bytes.chunks(usize::MAX).collect()
}

/// The sizes depend only on the bytes, so that a finding can be replayed.
pub(crate) fn fragmented(mut bytes: &[u8]) -> Vec<&[u8]> {
    let mut rng = Rng::from_seed(frame::checksum(bytes).into());
    let size_max = (1 << rng.below(7)) + bytes.len() / 128;
    let mut pieces = Vec::new();
    while !bytes.is_empty() {
        pieces.extend(bytes.split_off(..=rng.index(size_max.min(bytes.len()))));
    }
    pieces
}

/// A peer that sends its input and closes. It never blocks, so no result depends on a timer.
pub(crate) struct Stream<'a> {
    pub(crate) unread: VecDeque<&'a [u8]>,
    pub(crate) written: Vec<u8>,
    /// Further writes fail.
    pub(crate) writes_left: usize,
}

impl<'a> Stream<'a> {
    pub(crate) fn new(pieces: Vec<&'a [u8]>) -> Self {
        Self {
            unread: pieces.into(),
            written: Vec::new(),
            writes_left: usize::MAX,
        }
    }
}

impl AsyncRead for Stream<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        out: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let mut piece = self.unread.pop_front().unwrap_or_default();
        let count = io::Read::read(&mut piece, out);
        if !piece.is_empty() {
            self.unread.push_front(piece);
        }
        Poll::Ready(count)
    }
}

impl AsyncWrite for Stream<'_> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.writes_left == 0 {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        self.writes_left -= 1;
        self.written.extend_from_slice(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
