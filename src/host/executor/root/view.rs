//! Selects the files of its host that an isolated task sees, and explains failures that the others cause.
//!
//! The view is a list of what is visible, because homes, data and sockets can be anywhere.

use crate::paths;
use aurora_model::Isolation;
use aurora_model::failure_text::{HIDDEN_PATH, MAIL_REMEDY, NO_INTERPRETER};
use aurora_protocol::order::Identity;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The task has its own of these.
const PRIVATE_DIRECTORIES: [&str; 4] = [
    "/proc",
    "/sys",
    paths::HOST_SANDBOX_ALIAS,
    aurora_model::workdir::HOST_MOUNT,
];
/// It also has these in `/dev`, besides its devices.
const IN_DEV: [&str; 8] = [
    "fd", "mqueue", "ptmx", "pts", "shm", "stderr", "stdin", "stdout",
];
/// Directories of any host. A missing path below one is probably a URL's.
const GENERAL: [&str; 9] = [
    "/dev", "/home", "/media", "/mnt", "/run", "/srv", "/tmp", "/var/lib", "/var/tmp",
];
/// Only root can change their state, caches and logs in `/var`.
const PACKAGE_MANAGERS: [&str; 4] = ["apt", "dnf", "dpkg", "rpm"];
/// Bounds the work of an explanation.
const WORDS_MAX: usize = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Visibility {
    ReadOnly,
    /// One of the job's `paths`.
    Granted,
    /// The user's home.
    Hidden,
    /// A directory of aurora, which no job can ask for.
    Private,
}

/// The host's files in an isolated task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostView {
    /// Paths without symlinks. The nearest entry applies; a path without any is hidden.
    pub(super) entries: BTreeMap<PathBuf, Visibility>,
    /// Other names of entries.
    pub(super) links: BTreeMap<PathBuf, PathBuf>,
}

impl HostView {
    /// The system, without aurora's `private` directories and the home of `user`.
    pub fn new(private: &[&Path], user: &Identity) -> Self {
        let mut view = Self::default();
        view.links.insert("/var/run".into(), "/run".into());
        for path in Isolation::SYSTEM.iter().map(Path::new) {
            let Ok(real) = resolve(path) else { continue };
            if !view.shows(&real) {
                view.entries.insert(real.clone(), Visibility::ReadOnly);
            }
            view.link(path, real);
        }
        // The home of a system user may be a directory such as /usr/sbin.
        if let Ok(home) = Path::new(&user.home).canonicalize()
            && home.metadata().is_ok_and(|it| it.uid() == user.uid)
        {
            view.entries.entry(home).or_insert(Visibility::Hidden);
        }
        for real in private.iter().filter_map(|it| canonicalize_existing(it)) {
            view.entries.insert(real, Visibility::Private);
        }
        view
    }

    /// Adds one of the job's `paths`.
    ///
    /// # Errors
    ///
    /// The path does not exist, belongs to aurora, or contains a symlink that a task could have made.
    pub fn grant(&mut self, path: &Path) -> io::Result<()> {
        let real = resolve(path)?;
        if self.is_private(&real) {
            return Err(io::Error::other(
                "it belongs to aurora. Share data with Data(of=...), or set isolate=False for a job that runs aurora",
            ));
        }
        self.entries.retain(|it, visibility| match visibility {
            _ if !it.starts_with(&real) => true,
            Visibility::Private => true,
            // Granting a parent such as /srv keeps a home in it hidden. The deploy plan warns only about the usual
            // locations of homes, so it could not warn about this one.
            Visibility::Hidden => *it != real && !Isolation::is_personal(&real),
            Visibility::ReadOnly | Visibility::Granted => false,
        });
        if self.visibility(&real) != Visibility::Granted {
            self.entries.insert(real.clone(), Visibility::Granted);
        }
        self.link(path, real);
        Ok(())
    }

    fn link(&mut self, path: &Path, real: PathBuf) {
        if path != real {
            self.links.insert(path.to_owned(), real);
        }
    }

    fn visibility(&self, real: &Path) -> Visibility {
        let nearest = real.ancestors().find_map(|it| self.entries.get(it));
        nearest.copied().unwrap_or(Visibility::Hidden)
    }

    fn is_private(&self, real: &Path) -> bool {
        real.ancestors()
            .any(|it| self.entries.get(it) == Some(&Visibility::Private))
    }

    pub(super) fn shows(&self, real: &Path) -> bool {
        matches!(
            self.visibility(real),
            Visibility::ReadOnly | Visibility::Granted
        )
    }

    /// The hidden directories within visible ones.
    pub fn covered(&self) -> impl Iterator<Item = &Path> {
        let all = self.entries.keys().map(PathBuf::as_path);
        all.filter(|path| !self.shows(path) && path.parent().is_some_and(|it| self.shows(it)))
    }

    /// Returns advice if `text`, the command and the output of a failed task, points to the isolation. Must run on the
    /// host, as the task's user.
    pub fn explain(&self, text: &str) -> Option<String> {
        let words = text.lines().rev().flat_map(|line| {
            let is_missing = line.contains("not found") || line.contains("No such file");
            let words =
                line.split(|it: char| it.is_whitespace() || "\"'`‘’,:;=()[]<>|&\\".contains(it));
            words.filter(move |it| it.starts_with('/') || is_missing && !it.is_empty())
        });
        if let Some(path) = words.take(WORDS_MAX).find_map(|it| self.find_hidden(it)) {
            let (seen, needed) = (path.display(), self.directory_for(&path));
            let remedy = if path.ends_with("docker.sock") {
                "A job that uses a container engine needs isolate=False".to_owned()
            } else if Isolation::is_mail_queue(&path) {
                MAIL_REMEDY.trim_end_matches('.').to_owned()
            } else if belongs_to_package_manager(&path) {
                "It cannot install system packages: install them on the host".to_owned()
            } else if needed == Path::new("/var/log") {
                "Log to stdout instead, which aurora keeps, or list a subdirectory in the job's paths".to_owned()
            } else if self.is_too_broad(needed) {
                "If it needs files there, move them to a directory of their own, and list that in the job's paths".to_owned()
            } else {
                format!(
                    "If it cannot use /tmp or its Data instead, add it to the job's paths, as in paths=['{}']. For the job's own code, \
                     use files='.' and a relative path",
                    needed.display()
                )
            };
            return Some(format!("{HIDDEN_PATH} {seen}. {remedy}."));
        }
        let text = text.to_ascii_lowercase();
        let advice = if text.contains("read-only file system") {
            "The task is isolated: it can write only to its own directory, /tmp, its Data and its paths."
        } else if text.contains("/etc/aurora/") {
            "The task is isolated: a job that runs aurora needs isolate=False."
        } else if text.contains("required file not found") {
            return Some(format!(
                "{NO_INTERPRETER}. Convert CRLF line endings to LF. An isolated task sees an interpreter outside /usr \
                 and /opt only if it is in the job's paths."
            ));
        } else {
            return None;
        };
        Some(advice.to_owned())
    }

    /// Returns the existing file or directory behind a path or the name of a program, if the task does not see it.
    fn find_hidden(&self, word: &str) -> Option<PathBuf> {
        let path = Path::new(word);
        let path = if path.is_absolute() {
            path.to_owned()
        } else {
            let directories = std::env::var_os("PATH")?;
            std::env::split_paths(&directories)
                .map(|it| it.join(path))
                .find(|it| it.is_file())?
        };
        let mut devices = IN_DEV.iter().chain(&super::system::DEVICES);
        if devices.any(|it| path.starts_with(Path::new("/dev").join(it))) {
            return None;
        }
        // Suggest a hidden symlink itself, since granting its target would not make it appear. Root's links to
        // directories are exempt, because `grant` follows them.
        let links = path.ancestors().filter(|it| {
            it.is_symlink()
                && !self.links.contains_key(*it)
                && !(it.is_dir() && belongs_to_root(it))
        });
        let links =
            links.filter_map(|it| Some(it.parent()?.canonicalize().ok()?.join(it.file_name()?)));
        let real = match links.filter(|it| !self.shows(it)).last() {
            Some(link) => link,
            None => path.ancestors().find_map(|it| it.canonicalize().ok())?,
        };
        let is_own = PRIVATE_DIRECTORIES.iter().any(|it| real.starts_with(it));
        let is_general = GENERAL.iter().any(|it| Path::new(it).starts_with(&real));
        (!is_own && !is_general && !self.shows(&real) && !self.is_private(&real)).then_some(real)
    }

    /// Whether advice to grant a path would undo the isolation.
    fn is_too_broad(&self, path: &Path) -> bool {
        let mut enclosed = self
            .entries
            .keys()
            .map(PathBuf::as_path)
            .chain(GENERAL.map(Path::new));
        enclosed.any(|it| it.starts_with(path)) || Isolation::is_personal(path)
    }

    /// Returns the entry of `paths` for a hidden file. A program needs its installation, but never a whole home.
    fn directory_for<'a>(&self, path: &'a Path) -> &'a Path {
        let mut chosen = path;
        while let Some(parent) = chosen.parent()
            && (!chosen.is_dir()
                || chosen.is_symlink()
                || chosen.ends_with("bin")
                || chosen.ends_with("shims"))
            && !self.is_too_broad(parent)
        {
            chosen = parent;
        }
        chosen
    }
}

/// Like `canonicalize`, for a path whose end may not exist yet.
fn canonicalize_existing(path: &Path) -> Option<PathBuf> {
    let missing = || Some(canonicalize_existing(path.parent()?)?.join(path.file_name()?));
    path.canonicalize().ok().or_else(missing)
}

fn belongs_to_package_manager(path: &Path) -> bool {
    // lintian would take a full path in the binary for direct use of dpkg's database.
    let parents = ["/var/cache", "/var/lib", "/var/log"];
    let Some(rest) = parents.iter().find_map(|it| path.strip_prefix(it).ok()) else {
        return false;
    };
    PACKAGE_MANAGERS.iter().any(|it| rest.starts_with(it))
}

/// Compares with `/`, because root has another ID inside a user namespace.
fn belongs_to_root(link: &Path) -> bool {
    let owner = |path: &Path| path.symlink_metadata().ok().map(|it| it.uid());
    owner(link) == owner(Path::new("/"))
}

/// Follows only root's symlinks. With any other, a task could choose what its successor sees.
fn resolve(path: &Path) -> io::Result<PathBuf> {
    const SYMLINKS_MAX: usize = 40;
    let mut path = path.to_owned();
    for _ in 0..SYMLINKS_MAX {
        let Some(link) = path.ancestors().filter(|it| it.is_symlink()).last() else {
            path.metadata()?;
            return Ok(without_parent_references(&path));
        };
        let target = link.read_link()?;
        if !belongs_to_root(link) {
            return Err(io::Error::other(format!(
                "{} is a symlink to {}, and does not belong to root. Name its target instead",
                link.display(),
                target.display()
            )));
        }
        let rest = path.strip_prefix(link).map_err(io::Error::other)?;
        path = PathBuf::from_iter(link.with_file_name(target).iter().chain(rest));
    }
    Err(nix::errno::Errno::ELOOP.into())
}

/// Unlike `canonicalize`, this follows no symlink that has appeared meanwhile.
fn without_parent_references(path: &Path) -> PathBuf {
    let mut plain = PathBuf::new();
    for name in path {
        if name == ".." {
            plain.pop();
        } else {
            plain.push(name);
        }
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_testkit::{require_root, temp_dir};
    use std::fs;
    use std::os::unix::fs::{lchown, symlink};

    #[test]
    fn files_of_package_managers_are_recognized() {
        for (path, expected) in [
            ("/var/lib/dpkg/lock-frontend", true),
            ("/var/cache/dnf", true),
            ("/var/log/apt/term.log", true),
            ("/var/www/apt", false),
            ("/var/lib/shop/apt", false),
            ("/srv/mirror/apt", false),
        ] {
            assert_eq!(
                belongs_to_package_manager(Path::new(path)),
                expected,
                "{path}"
            );
        }
    }

    #[test]
    fn advice_names_the_smallest_useful_directory() {
        let temp = temp_dir("view-advice");
        let home = temp.path().canonicalize().unwrap();
        for file in [
            "node/bin/node",
            "bin/tool",
            "media/a",
            "token",
            "agent/order",
            "granted/a",
        ] {
            fs::create_dir_all(home.join(file).parent().unwrap()).unwrap();
            fs::write(home.join(file), "").unwrap();
        }
        symlink("../../media/a", home.join("node/bin/npm")).unwrap();
        let top = home.display();
        let user = Identity {
            home: top.to_string(),
            uid: home.metadata().unwrap().uid(),
            ..Identity::default()
        };
        let mut view = HostView::new(&[&home.join("agent")], &user);
        view.grant(&home.join("granted")).unwrap();
        for (file, needed) in [
            ("node/bin/node", "node"),
            ("bin/tool", "bin"),
            ("node/bin/npm", "node"),
            ("media/new/b", "media"),
            ("token", "token"),
        ] {
            let advice = view
                .explain(&format!("open '{top}/{file}': failed"))
                .unwrap();
            assert!(
                advice.contains(&format!("paths=['{top}/{needed}']")),
                "{advice}"
            );
        }
        let others = format!(
            "{top}/agent/order {top}/granted/a /bin/sh /dev/null / /tmp/none /var/lib/none: not found"
        );
        assert_eq!(view.explain(&others), None);
        let advice = view.explain(&format!("{top}/.missing")).unwrap();
        assert!(advice.contains("a directory of their own"), "{advice}");
        assert!(view.explain("EROFS: read-only file system").is_some());
        assert!(view.grant(&home.join("agent/order")).is_err());
        view.grant(home.parent().unwrap()).unwrap();
        assert!(!view.shows(&home.join("token")));
        assert!(
            ["/run", "/home/a/.local/bin"]
                .iter()
                .all(|it| view.is_too_broad(Path::new(it)))
        );
        view.grant(&home).unwrap();
        assert!(view.shows(&home.join("token")) && !view.shows(&home.join("agent/order")));
    }

    #[test]
    fn only_symlinks_of_root_are_followed() {
        if !require_root() {
            return;
        }
        let temp = temp_dir("view-links");
        let top = temp.path().canonicalize().unwrap();
        fs::create_dir_all(top.join("real/inner")).unwrap();
        symlink("real/../second", top.join("first")).unwrap();
        symlink(top.join("real"), top.join("second")).unwrap();
        assert_eq!(
            resolve(&top.join("first/inner")).unwrap(),
            top.join("real/inner")
        );
        let mut view = HostView::default();
        view.grant(&top.join("first/inner")).unwrap();
        assert_eq!(
            view.explain(&format!("{}/first/inner/file", top.display())),
            None
        );
        lchown(top.join("second"), Some(1), None).unwrap();
        let error = resolve(&top.join("first/inner")).unwrap_err();
        assert!(
            error.to_string().contains("does not belong to root"),
            "{error}"
        );
    }
}
