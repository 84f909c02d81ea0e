//! The execution parameters of an image.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Default execution parameters of an image. Empty values are unset.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ImageConfig {
    /// `ENTRYPOINT`
    pub entrypoint: Vec<String>,
    /// `CMD`
    pub command: Vec<String>,
    /// `USER`: a name or ID, optionally followed by `:GROUP`.
    pub user: String,
    /// `WORKDIR`
    pub working_directory: String,
    /// `STOPSIGNAL`: a name such as `SIGQUIT`, or a number.
    pub stop_signal: String,
    /// The paths of `VOLUME`.
    pub volumes: Vec<String>,
}

impl ImageConfig {
    /// Reads the `config` object of an OCI image configuration, which is also `Config` in Docker's image inspection.
    pub fn from_json(config: &Value) -> Self {
        let text = |name: &str| config[name].as_str().unwrap_or_default().to_owned();
        let list = |name: &str| -> Vec<String> {
            let items = config[name].as_array().into_iter().flatten();
            let items = items.filter_map(Value::as_str);
            // Docker also accepts a single string.
            let items = items.chain(config[name].as_str());
            items.map(str::to_owned).collect()
        };
        let volumes = config["Volumes"].as_object().into_iter().flatten();
        Self {
            entrypoint: list("Entrypoint"),
            command: list("Cmd"),
            user: text("User"),
            working_directory: text("WorkingDir"),
            stop_signal: text("StopSignal"),
            volumes: volumes.map(|(path, _)| path.clone()).collect(),
        }
    }
}
