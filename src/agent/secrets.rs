//! Passes a task's secrets to its executor. They exist only in memory, so a restarted agent no longer has them.

use crate::host::TaskDirectory;
use crate::timeouts;
use aurora_base::missing::MissingOk;
use aurora_executor::paths;
use aurora_executor::secrets::{Secrets, is_own_user};
use aurora_net::rt;
use aurora_protocol::order::Order;
use futures_lite::{AsyncReadExt, AsyncWriteExt};
use smol::Async;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

/// Root in a Docker container can replace the executor's socket.
const RECOVERY_BYTES_MAX: u64 = 32 << 20;

/// The message of a task whose launch a previous agent accepted. The scheduler replaces a lost task.
pub(crate) const LOST: &str =
    "The agent restarted before the task started, and does not store secrets.";

/// Reads the secrets of an adopted task from its executor.
pub(crate) async fn recover(directory: &TaskDirectory, order: &Order) -> io::Result<Secrets> {
    let read = async {
        let stream = directory.connect(paths::EXECUTOR_SECRETS).await?;
        let mut bytes = Vec::new();
        stream
            .take(RECOVERY_BYTES_MAX)
            .read_to_end(&mut bytes)
            .await?;
        Secrets::decode(order, &bytes)
    };
    rt::timeout(timeouts::SECRET_RECOVERY, read)
        .await
        .map_err(|_| io::ErrorKind::TimedOut)?
}

/// The socket from which a starting executor reads its secrets.
pub(crate) struct SecretSocket {
    listener: Async<UnixListener>,
    path: PathBuf,
    message: Vec<u8>,
}

impl SecretSocket {
    pub(crate) fn bind(directory: &Path, secrets: &Secrets) -> io::Result<Self> {
        let path = directory.join(paths::AGENT_SECRETS);
        fs::remove_file(&path).missing_ok()?;
        // The directory's path may exceed the limit for socket addresses.
        let anchor = File::open(directory)?;
        let (fd, name) = (anchor.as_raw_fd(), paths::AGENT_SECRETS);
        let listener = Async::<UnixListener>::bind(format!("/proc/self/fd/{fd}/{name}"))?;
        fs::set_permissions(&path, Permissions::from_mode(0o600))?;
        Ok(Self {
            listener,
            path,
            message: secrets.encode(),
        })
    }

    /// Serves executors until canceled.
    pub(crate) async fn serve(&self) {
        loop {
            match self.listener.accept().await {
                // An executor that does not get the message reports that itself.
                Ok((mut stream, _)) if is_own_user(&stream) => {
                    stream.write_all(&self.message).await.unwrap_or_default();
                }
                Ok(_) => {}
                Err(error) => return log::warn!("{}: {error}", self.path.display()),
            }
        }
    }
}

impl Drop for SecretSocket {
    fn drop(&mut self) {
        fs::remove_file(&self.path).unwrap_or_default();
    }
}
