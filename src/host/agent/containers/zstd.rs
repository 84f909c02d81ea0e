//! Decompresses zstd streams with multiple frames, ignoring skippable frames.

use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};
use std::io::{self, BufRead, ErrorKind, Read};

/// Decompresses `source` until EOF.
pub(super) struct ZstdReader<R> {
    source: R,
    /// Decoder of the current frame.
    decoder: FrameDecoder,
}

impl<R: BufRead> ZstdReader<R> {
    pub(super) fn new(source: R) -> Self {
        Self {
            source,
            decoder: FrameDecoder::new(),
        }
    }

    fn begin_frame(&mut self) -> io::Result<()> {
        match self.decoder.init(&mut self.source) {
            Ok(()) => Ok(()),
            Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame {
                length,
                ..
            })) => {
                let mut skipped = (&mut self.source).take(length.into());
                let count = io::copy(&mut skipped, &mut io::sink())?;
                if count < length.into() {
                    return Err(ErrorKind::UnexpectedEof.into());
                }
                Ok(())
            }
            Err(error) => Err(io::Error::other(error)),
        }
    }
}

impl<R: BufRead> Read for ZstdReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.decoder.can_collect() == 0 {
            if !self.decoder.is_finished() {
                let step = BlockDecodingStrategy::UptoBlocks(1);
                let decoded = self.decoder.decode_blocks(&mut self.source, step);
                decoded.map_err(io::Error::other)?;
            } else if self.source.fill_buf()?.is_empty() {
                return Ok(0);
            } else {
                self.begin_frame()?;
            }
        }
        self.decoder.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ruzstd::encoding::{CompressionLevel, compress_to_vec};

    fn read(bytes: &[u8]) -> io::Result<Vec<u8>> {
        let mut text = Vec::new();
        ZstdReader::new(bytes).read_to_end(&mut text)?;
        Ok(text)
    }

    #[test]
    fn reads_all_frames_and_ignores_skippable_ones() {
        let long: Vec<u8> = (0..300_000_u32).map(|it| (it / 7 % 251) as u8).collect();
        let frame = |text: &[u8]| compress_to_vec(text, CompressionLevel::Fastest);
        let note = [
            &0x184D_2A50_u32.to_le_bytes()[..],
            &3_u32.to_le_bytes(),
            b"abc",
        ]
        .concat();
        let all = [&frame(&long), &note, &frame(b""), &frame(b"end"), &note[..]].concat();
        assert_eq!(read(&all).unwrap(), [&long, &b"end"[..]].concat());
        assert_eq!(read(b"").unwrap(), b"");
        for cut in [3, 20, all.len() - 1] {
            assert!(read(&all[..cut]).is_err(), "{cut}");
        }
        assert!(read(b"no frame at all").is_err());
    }
}
