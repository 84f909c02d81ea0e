//! Chooses the view of an isolated task, and tells a failed one what it did not see.

use super::config::HostConfig;
use super::directory::TaskDirectory;
use crate::containers::holds_socket;
use crate::timeouts;
use aurora_executor::confined::{as_user, open_as_owner};
use aurora_executor::root::{HostView, RootSpec};
use aurora_executor::{log_dirs, paths};
use aurora_net::rt;
use aurora_protocol::order::Order;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::path::Path;

/// The directories of the packages.
const PACKAGED: [&str; 4] = [
    "/etc/aurora",
    "/run/aurora",
    "/var/lib/aurora",
    "/var/log/aurora",
];
const TAIL_BYTES: u64 = 8 << 10;

/// The error is the task's failure message. Blocks.
pub(super) fn view(config: &HostConfig, order: &Order) -> Result<HostView, String> {
    let images = config.containers.image_store(&config.work_dir);
    let mut private = vec![&*config.work_dir, &images];
    private.extend(config.fetch_cache_dir.as_deref());
    private.extend(config.quickstart_dir.as_deref());
    private.extend(PACKAGED.map(Path::new));
    private.retain(|it| it.exists());
    private.push(&config.data_dir);
    let mut view = HostView::new(&private, &order.identity);
    for path in order.runtime.host_paths() {
        let cause = match as_user(&order.identity, || view.grant(Path::new(path))) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                "it does not exist. Create it, or exclude the host with a constraint".to_owned()
            }
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                format!("user '{}' cannot reach it. Check the modes of its parents", order.identity.user)
            }
            Err(error) => error.to_string(),
            Ok(()) if holds_socket(Path::new(path), &config.containers.docker_socket) => {
                "it contains the Docker engine's socket. Name a smaller directory, or set isolate=False".to_owned()
            }
            Ok(()) => continue,
        };
        return Err(format!(
            "Cannot use the path {path} on {}: {cause}.",
            order.hostname
        ));
    }
    // A mount can hide only an existing directory, so create those that may appear later, such as the data directory.
    for path in view.covered() {
        super::layout::create_directory(path, 0o755).map_err(|error| error.to_string())?;
    }
    Ok(view)
}

/// Adds advice to the message of a failed task, if its isolation may be the cause.
pub(super) async fn explain(directory: &TaskDirectory, message: String) -> String {
    let (directory, text) = (directory.clone(), message.clone());
    match rt::timeout(
        timeouts::ISOLATION_ADVICE,
        rt::unblock(move || advice(&directory, text)),
    )
    .await
    {
        Ok(Some(advice)) => format!("{}. {advice}", message.trim_end_matches('.')),
        Ok(None) | Err(_) => message,
    }
}

fn advice(directory: &TaskDirectory, message: String) -> Option<String> {
    let order = directory.read_order().ok()??;
    if !order.runtime.is_restricted() || order.runtime.backup.is_some() {
        return None;
    }
    let processes = aurora_model::job_data::JobData::parse(&order.data).into_processes();
    let mut texts = Vec::from_iter(order.runtime.env.values().cloned());
    texts.extend(processes.map(|it| it.cmdline));
    for process in log_dirs::directories(&order, None).ok()? {
        let first_run = Path::new(paths::LOGS).join(process).join("0");
        for stream in ["stdout", "stderr"] {
            texts.extend(log_tail(
                &directory.sandbox(),
                &first_run.join(stream),
                TAIL_BYTES,
            ));
        }
    }
    // Search the failure message too, because it quotes a failed health check.
    texts.push(message);
    let text = texts.join("\n");
    if !order.runtime.is_isolated() {
        let value = missing_allowance(&order, &text)?;
        return Some(format!(
            "To allow that connection, add '{value}' to the job's network_allow."
        ));
    }
    let view = RootSpec::read_in(directory.path()).ok()??.view?;
    as_user(&order.identity, || Ok(view.explain(&text))).ok()?
}

/// Returns the value of `network_allow` for a blocked destination that has refused a connection.
fn missing_allowance(order: &Order, text: &str) -> Option<&'static str> {
    let addresses = aurora_forwarder::host_addresses()
        .into_iter()
        .map(|it| it.to_string());
    let mut own = Vec::from_iter(addresses.chain([order.hostname.to_ascii_lowercase()]));
    own.retain(|it| !aurora_base::address::is_loopback(it));
    let (text, blocked) = (text.to_ascii_lowercase(), order.runtime.blocked);
    let [host, link_local] = aurora_model::BlockedTraffic::NAMES;
    let lines = text.lines().filter(|it| it.contains("refused"));
    for word in
        lines.flat_map(|line| line.split(|it: char| !it.is_alphanumeric() && !".-".contains(it)))
    {
        if blocked.link_local && word.starts_with("169.254.") {
            return Some(link_local);
        }
        if blocked.host && own.iter().any(|it| it == word) {
            return Some(host);
        }
    }
    None
}

/// Reads the end of a log as the owner of its sandbox. Blocks.
pub(crate) fn log_tail(sandbox: &Path, log: &Path, length: u64) -> io::Result<String> {
    let (mut file, mut bytes) = (open_as_owner(sandbox, log)?, Vec::new());
    file.seek(SeekFrom::Start(
        file.metadata()?.len().saturating_sub(length),
    ))?;
    file.take(length).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_blocked_destination_gets_advice() {
        let mut order = Order {
            hostname: "two".to_owned(),
            ..Order::default()
        };
        order.runtime.blocked.host = true;
        assert_eq!(
            missing_allowance(&order, "two:80: Connection refused"),
            Some("host")
        );
        for text in [
            "one:80: refused",
            "ECONNREFUSED 127.0.0.1",
            "169.254.77.7: refused",
            "two: failed",
        ] {
            assert_eq!(missing_allowance(&order, text), None, "{text}");
        }
    }
}
