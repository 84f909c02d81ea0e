//! Lists the installed packages of a host, so that a restore can report the packages that the new host lacks.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

const DPKG_QUERY_FORMAT: &str =
    "--showformat=${db:Status-Status} ${Package} ${Priority} ${Section}\n";
/// `apt-mark` reads the same file, but first builds apt's cache, which takes seconds without root.
const EXTENDED_STATES: &str = "/var/lib/apt/extended_states";
/// The priorities and sections of the packages that are part of the base system.
const BASE_SYSTEM_CLASSES: [&str; 5] = ["required", "important", "standard", "kernel", "libs"];

/// The output is empty on a host without dpkg.
fn query_dpkg() -> String {
    let output = Command::new("dpkg-query")
        .args(["--show", DPKG_QUERY_FORMAT])
        .output();
    String::from_utf8_lossy(&output.map(|it| it.stdout).unwrap_or_default()).into_owned()
}

/// Returns the installed packages, except those with a priority or a section in `omitted`.
fn installed_in(listing: &str, omitted: &[&str]) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for line in listing.lines() {
        if let ["installed", name, ref kinds @ ..] = Vec::from_iter(line.split(' '))[..]
            && !kinds.iter().any(|it| omitted.contains(it))
        {
            names.insert(name.to_owned());
        }
    }
    names
}

fn manually_installed_in(listing: &str, extended_states: &str) -> BTreeSet<String> {
    let mut names = installed_in(listing, &BASE_SYSTEM_CLASSES);
    for paragraph in extended_states.split("\n\n") {
        let field = |name| paragraph.lines().find_map(|it| it.strip_prefix(name));
        if let (Some(name), Some("1")) = (field("Package: "), field("Auto-Installed: ")) {
            names.remove(name);
        }
    }
    names
}

/// Returns the names of the installed packages. Blocks.
pub(crate) fn installed() -> BTreeSet<String> {
    installed_in(&query_dpkg(), &[])
}

/// Returns the packages that were installed manually. Blocks.
pub(super) fn manually_installed() -> BTreeSet<String> {
    manually_installed_in(
        &query_dpkg(),
        &fs::read_to_string(EXTENDED_STATES).unwrap_or_default(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn manual_packages_exclude_dependencies_and_the_base_system() {
        let listing = "installed bash required shells\ninstalled gunicorn optional httpd\n\
                       config-files nginx optional httpd\ninstalled python3 optional python\n\
                       installed sqlite3  \n";
        let states = "Package: python3\nAuto-Installed: 1\n\nPackage: sqlite3\nAuto-Installed: 0\n";
        assert_eq!(
            Vec::from_iter(manually_installed_in(listing, states)),
            ["gunicorn", "sqlite3"]
        );
    }
}
