//! Watches a directory on a dedicated thread.

use super::directory::{Directory, DirectoryReader, WatchEvent};
use aurora_base::clock::Instant;
use std::io::{self, Read};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::thread::Builder;

/// Watches a directory across lost connections and sessions. Dropping it stops the thread without blocking.
#[derive(Debug)]
pub struct Watch {
    _stop: UnixStream,
}

impl Watch {
    /// Starts the thread, which passes each event to `report`.
    ///
    /// # Errors
    ///
    /// If the thread or its socket cannot be created.
    pub fn start(
        directory: Directory,
        mut report: impl FnMut(WatchEvent) + Send + 'static,
    ) -> io::Result<Self> {
        let (stop, mut stopped) = UnixStream::pair()?;
        stopped.set_nonblocking(true)?;
        let run = move || {
            let mut reader = DirectoryReader::new(directory);
            while !matches!(stopped.read(&mut [0]), Ok(0)) {
                if let Some(event) = reader.advance(Instant::NEVER, Some(stopped.as_fd())) {
                    report(event);
                }
            }
            reader.close();
        };
        Builder::new()
            .name("zookeeper watch".to_owned())
            .spawn(run)?;
        Ok(Self { _stop: stop })
    }
}
