//! Validates the paths that a job keeps through links into its data, and those that it declares `disposable`.

use super::runtime::{ITEMS_MAX, PATH_BYTES_MAX, check_count, is_relative_path, quoted};
use super::{Invalid, reject};
use aurora_model::{ImageProcess, RuntimeConfig, workdir};
use std::path::Path;

/// Where the executor writes the output of processes.
const LOGS_DIRECTORY: &str = ".logs";

pub(super) fn check(runtime: &RuntimeConfig) -> Result<(), Invalid> {
    check_links(runtime)?;
    check_count("disposable paths", runtime.disposable.len(), ITEMS_MAX)?;
    for path in &runtime.disposable {
        if !is_relative_path(path.strip_prefix('/').unwrap_or(path)) || path.contains('*') {
            return reject(format!(
                "The disposable path {} must name a file or directory, with at most {PATH_BYTES_MAX} bytes and no \
                 '..', '*' or control characters.",
                quoted(path)
            ));
        }
    }
    Ok(())
}

fn check_links(runtime: &RuntimeConfig) -> Result<(), Invalid> {
    let mut taken = vec![LOGS_DIRECTORY];
    for file in &runtime.secret_files {
        // Data appears in HOME too.
        let in_home = workdir::below_home(&file.path).filter(|_| runtime.has_clean_workdir);
        taken.push(in_home.unwrap_or(&file.path));
    }
    let process = runtime.image_process.as_ref();
    let runs_elsewhere =
        process.is_some_and(|it| it.workdir.as_deref() != Some(ImageProcess::SANDBOX));
    for (_, link) in runtime.data_links() {
        let path = Path::new(&link.path);
        let overlaps = |it: &&&str| path.starts_with(it) || Path::new(it).starts_with(path);
        let problem = if runs_elsewhere {
            "must be an absolute path, because the command runs in a directory of the image"
                .to_owned()
        } else if !is_relative_path(&link.path) || link.path.starts_with('~') {
            format!(
                "must name a file or directory in the working directory, with at most {PATH_BYTES_MAX} bytes and no \
                 '~', '..' or control characters"
            )
        } else if let Some(other) = taken.iter().find(overlaps) {
            format!(
                "overlaps {}, the path of logs, a secret file or other Data. Choose another path",
                quoted(other)
            )
        } else {
            taken.push(&link.path);
            continue;
        };
        return reject(format!("Data path {} {problem}.", quoted(&link.path)));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::DataDirectory;

    fn with_links(paths: &[&str]) -> RuntimeConfig {
        let directory = |it: &&str| DataDirectory::new("d".into(), Some((*it).into()), None);
        RuntimeConfig {
            data: paths.iter().map(directory).collect(),
            ..RuntimeConfig::default()
        }
    }

    #[test]
    fn links_stay_in_the_sandbox_and_do_not_overlap() {
        assert!(check(&with_links(&["./media/", "var/a.db", "var/b.db"])).is_ok());
        for paths in [
            &[""][..],
            &["../media"],
            &["~/media"],
            &[".logs/a"],
            &["var", "var/a.db"],
            &["var/a.db", "var"],
            &["media", "media/"],
        ] {
            assert!(check(&with_links(paths)).is_err(), "{paths:?}");
        }
        let mut runtime = with_links(&["media"]);
        runtime.image_process = Some(Default::default());
        assert!(check(&runtime).is_err());
    }

    #[test]
    fn disposable_paths_cannot_be_patterns() {
        for (path, is_valid) in [("a/b", true), ("/a", true), ("*.x", false), ("", false)] {
            let mut runtime = RuntimeConfig::default();
            runtime.disposable.push(path.to_owned());
            assert_eq!(check(&runtime).is_ok(), is_valid, "{path}");
        }
    }
}
