//! Facts about how a job was written, for the warnings and the plan.

use std::collections::BTreeSet;

/// What a job's configuration does not show, or shows only after its files are packed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Source {
    /// Whether the job gets the warnings about likely mistakes. Apache Aurora's jobs often have those on purpose.
    pub warns_about_mistakes: bool,
    pub omitted: OmittedFields,
    /// The `image` field, which the long form has as a container.
    pub image: Option<String>,
    pub has_string_command: bool,
    /// Whether `files` or `build` is set.
    pub has_files: bool,
    /// Whether `paths` has an item, even if the job is not isolated.
    pub has_paths: bool,
    /// Whether `expose` is set, even to an empty list.
    pub has_expose: bool,
    /// Whether `timeout_secs` is set, even to 0.
    pub has_timeout: bool,
    pub has_tier: bool,
    /// Whether the job has `data=[]` or `disposable`.
    pub accepts_data_loss: bool,
    /// The `to` of each `Files`.
    pub upload_destinations: Vec<String>,
    /// Whether `passed_ports` still lacks those of `Files(render=True)`.
    pub has_unread_templates: bool,
    /// The named ports whose numbers the task gets, with aliases resolved.
    pub passed_ports: BTreeSet<String>,
    /// The port names in the job's processes, `env` and `expose`.
    pub referenced_ports: BTreeSet<String>,
    /// The backups of the job's own directories, which other jobs run.
    pub backups: Vec<BackupCommands>,
    /// Whether this is a backup job, and its file has no service in which the dump can run.
    pub lacks_dump_service: bool,
    /// The file, line and path of the `notify` field.
    pub notify_location: String,
}

/// Which fields the file leaves to their defaults, among those that depend on the cluster or the deployed job.
#[derive(Clone, Debug, Default)]
pub(crate) struct OmittedFields {
    pub isolate: bool,
    pub clean_workdir: bool,
    pub network_allow: bool,
    /// The paths of the `Files` that have the field `gitignore`. All others omit it.
    pub gitignore_except: Vec<String>,
}

#[derive(Clone, Debug)]
pub(crate) struct BackupCommands {
    pub dump: Option<String>,
    pub restore: Option<String>,
}
