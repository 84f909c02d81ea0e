//! The versions of Node.js and Python that a project requires.

use super::project::{Project, Stage};
use super::tree::{first_capture, read_or_empty, regex};

/// The file in which the version managers asdf and mise pin tool versions.
pub(super) const TOOL_VERSIONS: &str = ".tool-versions";

/// The oldest version that a project accepts, and the file that names it.
pub(super) struct Pin {
    pub file: &'static str,
    /// One or two numbers, as in `24` or `3.12`. Distributions choose the patch level.
    pub version: String,
}

/// A program whose version a build step checks.
pub(super) struct Runtime<'a> {
    pub name: &'static str,
    pub program: &'a str,
    /// What `--version` prints before the number.
    pub prefix: &'static str,
}

impl Pin {
    /// Returns the first version or range that has a lower bound. Each source is a file name and a version or range.
    pub(super) fn first(sources: &[(&'static str, &str)]) -> Option<Self> {
        sources.iter().find_map(|(file, range)| {
            let version = lower_bound(range)?;
            Some(Self { file, version })
        })
    }

    /// Adds a build step that fails on a host with an older version. The client cannot know the hosts' versions.
    pub(super) fn require(&self, runtime: &Runtime<'_>, project: &mut Project) {
        let Self { file, version } = self;
        let Runtime {
            name,
            program,
            prefix,
        } = runtime;
        let tool = format!("{name} {version} or later ({file})");
        project.tools.push(tool);
        let check = format!(
            "found=$({program} --version); echo \"{file} asks for {name} {version}, and this host has $found\" >&2; \
             printf \"%s\\n\" \"{prefix}{version}\" \"$found\" | sort -CV"
        );
        project.step(Stage::Check, &check);
    }
}

/// Returns the version in [`TOOL_VERSIONS`] of the tool that a pattern matches, or an empty text.
pub(super) fn tool_version(tool: &str) -> String {
    first_capture(
        &format!(r"(?m)^{tool}\s+(\S+)"),
        &read_or_empty(TOOL_VERSIONS),
    )
    .unwrap_or_default()
}

fn lower_bound(range: &str) -> Option<String> {
    let rest = regex(r"(<=?|!=)\s*v?[\d.]+|#.*").replace_all(range, "");
    let alternatives = rest.split("||");
    // A number within a name, as in pyenv's `py39` or `miniconda3-24.1`, is no version of the language.
    let version = r"(?m)(?:^|[\s<>=~^,])(?:v|python-|node-v?)?(\d+(\.\d+)?)";
    let versions = alternatives.filter_map(|it| first_capture(version, it));
    versions.min_by_key(|it| Vec::from_iter(it.split('.').flat_map(str::parse::<u32>)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_yields_its_oldest_version() {
        for (range, expected) in [
            ("v24.1.0\n", Some("24.1")),
            ("# since 2024\n22", Some("22")),
            ("python-3.10.2", Some("3.10")),
            (">=22.12.0 || ^8.19.0", Some("8.19")),
            ("<4.0, !=3.11.1, >=3.9", Some("3.9")),
            ("20.x", Some("20")),
            ("< 21", None),
            ("lts/*", None),
            ("py39", None),
            ("shop-3.11\n", None),
            ("miniconda3-24.1.2-0", None),
            ("3.11.4/envs/shop", Some("3.11")),
        ] {
            assert_eq!(lower_bound(range).as_deref(), expected, "{range}");
        }
    }
}
