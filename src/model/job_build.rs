//! The command that installs a job's dependencies on each host.

use super::runtime::Bundle;
use aurora_base::tagged_struct;
use std::collections::BTreeMap;

/// A job's `Build`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Build {
    /// A shell command, which runs in a directory that contains only the inputs.
    pub command: String,
    /// Uploaded separately from the job's files, so that an edit of those needs no build.
    pub inputs: Vec<Bundle>,
    /// The relative paths that the command creates, and that appear in each sandbox.
    pub outputs: Vec<String>,
    /// Its environment. Values may contain `{{secret[NAME]}}`.
    pub env: BTreeMap<String, String>,
}

impl Build {
    /// The name of its process in logs and events.
    pub const PROCESS: &str = "build";

    pub(crate) fn describe(&self) -> Vec<(String, String)> {
        let mut all = vec![
            ("build.command".to_owned(), self.command.clone()),
            ("build.output".to_owned(), self.outputs.join(", ")),
        ];
        for input in &self.inputs {
            all.push((format!("build.inputs[{}]", input.path), input.describe()));
        }
        for (variable, value) in &self.env {
            all.push((format!("build.env[{variable}]"), value.clone()));
        }
        all
    }
}

tagged_struct!(Build { 0 command, 1 inputs, 2 outputs, 3 env });
