//! The paths of a task with [`RuntimeConfig::has_clean_workdir`](crate::RuntimeConfig::has_clean_workdir).

/// Where a task without an image sees its sandbox.
pub const HOST_MOUNT: &str = "/aurora-task";
/// Where a task with an image sees its sandbox.
pub const IMAGE_MOUNT: &str = "/mnt/mesos";
/// The name of `HOME` in the sandbox.
pub const HOME: &str = "home";
/// The name of the working directory in the sandbox of a task without an image, and in a data directory that stores the
/// working directory.
pub const APP: &str = "app";
/// Stands for `HOME` in the paths that users write and read.
pub const TILDE: &str = "~";

/// Returns the name of the working directory in the sandbox.
pub fn name(has_image: bool) -> &'static str {
    if has_image { "sandbox" } else { APP }
}

/// Returns the rest of a path that starts in `HOME`.
pub fn below_home(path: &str) -> Option<&str> {
    match path.strip_prefix(TILDE)? {
        "" | "/" => Some("."),
        rest => rest.strip_prefix('/'),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn working_directory_of_an_image_has_the_path_that_mesos_uses() {
        assert_eq!(
            format!("{IMAGE_MOUNT}/{}", name(true)),
            crate::ImageProcess::SANDBOX
        );
    }

    #[test]
    fn only_a_leading_tilde_means_home() {
        let paths = ["~", "~/", "~/a/", "~a", "./~/a"];
        assert_eq!(
            paths.map(below_home),
            [Some("."), Some("."), Some("a/"), None, None]
        );
    }
}
