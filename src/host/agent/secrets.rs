//! Passes a task's secrets to its executor. They exist only in memory, so a restarted agent must get them again.

use crate::files::PrivateSocket;
use crate::host::TaskDirectory;
use crate::timeouts;
use aurora_executor::paths;
use aurora_executor::secrets::{Secrets, is_own_user};
use aurora_net::rt;
use aurora_protocol::order::Order;
use futures_lite::{AsyncReadExt, AsyncWriteExt};
use std::io;

/// Root in a Docker container can replace the executor's socket.
const RECOVERY_BYTES_MAX: u64 = 32 << 20;

/// The failure message for a task that was accepted before the agent restarted, if no scheduler resends its secrets.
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

/// Sends the encoded secrets to starting executors until canceled.
pub(crate) async fn serve(socket: &PrivateSocket, message: &[u8]) {
    loop {
        match socket.listener.accept().await {
            // An executor that does not get the message reports that itself.
            Ok((mut stream, _)) if is_own_user(&stream) => {
                stream.write_all(message).await.unwrap_or_default();
            }
            Ok(_) => {}
            Err(error) => return log::warn!("{}: {error}", socket.path.display()),
        }
    }
}
