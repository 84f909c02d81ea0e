//! Lists the packages of a host, so that a restore can name those that its successor lacks.

use std::collections::BTreeSet;
use std::fs;

const STATUS: &str = "/var/lib/dpkg/status";
const EXTENDED_STATES: &str = "/var/lib/apt/extended_states";
/// These come with a machine, or with its release.
const OF_SYSTEM: [&str; 5] = [
    "Priority: required",
    "Priority: important",
    "Priority: standard",
    "Section: kernel",
    "Section: libs",
];

/// Returns the names in those paragraphs of a control file that have one of `lines`.
fn having(text: &str, lines: &[&str]) -> BTreeSet<String> {
    let paragraphs = text
        .split("\n\n")
        .filter(|it| it.lines().any(|line| lines.contains(&line)));
    let names =
        paragraphs.filter_map(|it| it.lines().find_map(|line| line.strip_prefix("Package: ")));
    names.map(str::to_owned).collect()
}

fn read(path: &str) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

fn installed_in(status: &str) -> BTreeSet<String> {
    having(
        status,
        &["Status: install ok installed", "Status: hold ok installed"],
    )
}

fn chosen_in(status: &str, extended_states: &str) -> BTreeSet<String> {
    let others = &having(status, &OF_SYSTEM) | &having(extended_states, &["Auto-Installed: 1"]);
    &installed_in(status) - &others
}

/// It is empty on a host without dpkg. Blocks.
pub(crate) fn installed() -> BTreeSet<String> {
    installed_in(&read(STATUS))
}

/// Returns those that somebody has asked for. Blocks.
pub(super) fn chosen() -> BTreeSet<String> {
    chosen_in(&read(STATUS), &read(EXTENDED_STATES))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dependencies_and_the_base_system_are_not_chosen() {
        let status = "Package: bash\nStatus: install ok installed\nPriority: required\n\n\
                      Package: gunicorn\nStatus: install ok installed\nPriority: optional\n\n\
                      Package: nginx\nStatus: deinstall ok config-files\n\n\
                      Package: python3\nStatus: install ok installed\n\n\
                      Package: sqlite3\nStatus: hold ok installed\n";
        let states = "Package: python3\nAuto-Installed: 1\n\nPackage: sqlite3\nAuto-Installed: 0\n";
        assert_eq!(
            Vec::from_iter(chosen_in(status, states)),
            ["gunicorn", "sqlite3"]
        );
    }
}
