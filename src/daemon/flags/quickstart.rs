//! The flags of `aurora quickstart`, and their readers.

use super::Values;
use crate::daemon::exit::Failure;
use std::path::PathBuf;

table! {
    /// The flags of `aurora quickstart`, by name.
    QUICKSTART_FLAGS
    dir: Text = "", works,
        "Where everything is kept; default: aurora/quickstart in the user's state directory";
    http_port: Int = "8081", works,
        "The scheduler's port for clients and the web";
    observer_port: Int = "1338", works,
        "The agent's port for task pages";
    once: Bool = "false", works,
        "Ends with status 0 once the job has been RUNNING and is killed again";
    peer_port: Int = "8083", works,
        "The scheduler's port for agents";
}

/// The settings of quickstart.
pub(crate) struct QuickstartOptions {
    pub dir: PathBuf,
    pub http_port: u16,
    pub observer_port: u16,
    pub once: bool,
    pub peer_port: u16,
}

impl QuickstartOptions {
    /// Reads the flags.
    ///
    /// # Errors
    ///
    /// The first flag that makes no sense.
    pub(crate) fn new(flags: &Values) -> Result<Self, Failure> {
        Ok(Self {
            dir: directory(flags)?,
            http_port: flags.count("http_port")?,
            observer_port: flags.count("observer_port")?,
            once: flags.is_on("once"),
            peer_port: flags.count("peer_port")?,
        })
    }
}

fn directory(flags: &Values) -> Result<PathBuf, Failure> {
    if let Some(dir) = flags.text("dir") {
        return std::path::absolute(dir)
            .map_err(|e| Failure::new(format!("-dir={dir} is no usable path: {e}")));
    }
    aurora_client::context::quickstart_dir().ok_or_else(|| {
        Failure::new(
            "neither HOME nor XDG_STATE_HOME is set; name a directory with -dir=DIR".into(),
        )
    })
}
