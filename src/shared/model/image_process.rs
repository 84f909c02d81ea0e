//! The process of a container job that has no processes of its own.

use aurora_base::tagged_struct;

/// Runs the image as it was built. Each field that is set overrides the image's configuration, as in `docker run`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ImageProcess {
    /// Replaces ENTRYPOINT and discards CMD. It may be empty.
    pub entrypoint: Option<Vec<String>>,
    /// Replaces CMD, unless it is empty.
    pub command: Vec<String>,
    /// Replaces USER: `USER[:GROUP]`, each a name in the image or a number.
    pub user: Option<String>,
    /// Replaces WORKDIR.
    pub workdir: Option<String>,
    /// Replaces STOPSIGNAL; one of [`RuntimeConfig::STOP_SIGNALS`](crate::RuntimeConfig::STOP_SIGNALS).
    pub stop_signal: Option<String>,
    /// Whether the executor is process 1, as with `docker run --init`. Without a value, it is unless the image has an
    /// init system.
    pub init: Option<bool>,
}

impl ImageProcess {
    /// The name of the process in logs, events and pages.
    pub const NAME: &str = "main";
    /// The path of the sandbox in an image.
    pub const SANDBOX: &str = "/mnt/mesos/sandbox";

    /// Describes each override under the name of its job field.
    pub fn describe(&self) -> Vec<(String, String)> {
        let list = |words: &Vec<String>| format!("{words:?}");
        let command = Some(&self.command).filter(|it| !it.is_empty());
        let fields = [
            ("entrypoint", self.entrypoint.as_ref().map(list)),
            ("command", command.map(list)),
            ("user", self.user.clone()),
            ("workdir", self.workdir.clone()),
            ("stop_signal", self.stop_signal.clone()),
            ("init", self.init.map(|it| it.to_string())),
        ];
        let set = |(name, value): (&str, Option<String>)| Some((name.to_owned(), value?));
        fields.into_iter().filter_map(set).collect()
    }
}

tagged_struct!(ImageProcess { 0 entrypoint, 1 command, 2 user, 3 workdir, 4 stop_signal, 5 init since 6 });
