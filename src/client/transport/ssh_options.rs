//! Overrides for settings in a user's ssh configuration that keep a remote command from working.
//!
//! ssh uses the first value of an option, so these go after any options from the user's command line.

use std::process::{Command, Stdio};
use std::sync::LazyLock;

/// Since OpenSSH 7.6.
const REMOTE_COMMAND: &str = "-oRemoteCommand=none";
/// Since OpenSSH 8.7, like the remaining ones.
const SESSION_TYPE: &str = "-oSessionType=default";
const ALL: &[&str] = &[
    REMOTE_COMMAND,
    SESSION_TYPE,
    "-oStdinNull=no",
    "-oForkAfterAuthentication=no",
];

/// Returns the overrides that the installed ssh supports.
pub(crate) fn for_ssh() -> &'static [&'static str] {
    static SUPPORTED: LazyLock<&[&str]> = LazyLock::new(|| supported(ssh_accepts));
    *SUPPORTED
}

/// Omits the session type, which would conflict with scp's request for the SFTP subsystem.
pub(crate) fn for_scp() -> impl Iterator<Item = &'static str> {
    for_ssh().iter().copied().filter(|it| *it != SESSION_TYPE)
}

/// An older ssh rejects unknown options. Passing `IgnoreUnknown` would replace the user's own list.
fn supported(accepts: impl Fn(&[&str]) -> bool) -> &'static [&'static str] {
    if accepts(ALL) {
        ALL
    } else if accepts(&[REMOTE_COMMAND]) {
        &[REMOTE_COMMAND]
    } else {
        &[]
    }
}

/// At `-V`, ssh has checked the preceding options, and exits without reading its configuration.
fn ssh_accepts(options: &[&str]) -> bool {
    let mut command = Command::new("ssh");
    command.args(options).arg("-V").stdin(Stdio::null());
    command.output().is_ok_and(|it| it.status.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_ssh_gets_only_the_options_that_it_supports() {
        assert_eq!(supported(|_| true), ALL);
        assert_eq!(
            supported(|it| !it.contains(&SESSION_TYPE)),
            [REMOTE_COMMAND]
        );
        assert!(supported(|_| false).is_empty());
    }
}
