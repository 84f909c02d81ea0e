//! The commands that install a job's dependencies and compile its code.

use super::bundle::Bundle;
use super::runtime::SecretRef;
use aurora_base::tagged_struct;
use std::collections::BTreeMap;

/// A job's `Build`, or one of its steps.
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
    /// Whether a step sees all uploads of its job, instead of only its inputs.
    pub sees_upload: bool,
}

/// What the result of a build depends on, besides the job.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Platform {
    pub architecture: String,
    /// The distribution and its release.
    pub release: String,
}

impl Platform {
    /// Hosts with the same name share their results. An image brings its own distribution.
    pub fn name(&self, has_image: bool) -> String {
        if has_image {
            return self.architecture.clone();
        }
        format!("{} {}", self.release, self.architecture)
    }
}

/// Identifies the files that a task got from the steps of its build.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BuildIdentity {
    /// Equal for the tasks that should have the same result.
    pub recipe: String,
    pub result: String,
    /// Whether a layer has been deleted from the host while the task uses it.
    pub is_deleted: bool,
}

impl Build {
    /// The name of its process in logs and events.
    pub const PROCESS: &str = "build";
    /// Maximum number of steps of a job. Each is a layer of the sandbox.
    pub const STEPS_MAX: usize = 32;

    /// Whether its environment refers to a secret.
    pub fn uses(&self, secret: &SecretRef) -> bool {
        let reference = format!("{{{{secret[{}]}}}}", secret.name);
        self.env.values().any(|it| it.contains(&reference))
    }

    pub(crate) fn describe(&self, field: &str) -> Vec<(String, String)> {
        let mut all = vec![(format!("{field}.command"), self.command.clone())];
        if !self.outputs.is_empty() {
            all.push((format!("{field}.output"), self.outputs.join(", ")));
        }
        if self.sees_upload {
            all.push((format!("{field}.inputs"), "all uploads".to_owned()));
        }
        for parts in Bundle::uploads(&self.inputs) {
            let name = format!("{field}.inputs[{}]", parts[0].path);
            all.push((name, Bundle::describe(parts)));
        }
        for (variable, value) in &self.env {
            all.push((format!("{field}.env[{variable}]"), value.clone()));
        }
        all
    }
}

tagged_struct! {
    Build { 0 command, 1 inputs, 2 outputs, 3 env, 4 sees_upload since 7 }
    Platform optional { 0 architecture, 1 release }
    BuildIdentity { 0 recipe, 1 result, 2 is_deleted }
}
