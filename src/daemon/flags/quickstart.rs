//! The flags of `aurora quickstart` and their conversion to options.

use super::Values;
use crate::daemon::exit::Failure;
use std::path::PathBuf;

table! {
    /// The flags of `aurora quickstart`, by name.
    QUICKSTART_FLAGS
    dir: Text = "", supported,
        "Directory for all state; default: aurora/quickstart in the user's state directory";
    http_port: Int = "8081", supported,
        "Port of the scheduler's API and web UI";
    observer_port: Int = "1338", supported,
        "Port of the agent's web UI";
    once: Bool = "false", supported,
        "Run the sample job until it is RUNNING, then kill it and exit with status 0";
    peer_port: Int = "8083", supported,
        "Port of the scheduler for agents";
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
    /// Fails on the first invalid flag.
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
            .map_err(|e| Failure::new(format!("-dir={dir} is not a valid path: {e}")));
    }
    aurora_client::context::quickstart_dir().ok_or_else(|| {
        Failure::new("neither HOME nor XDG_STATE_HOME is set; specify a directory with -dir=DIR")
    })
}
