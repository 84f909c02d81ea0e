//! The data directories of a job, and where its tasks find them.

use aurora_base::tagged_struct;
use std::path::{Path, PathBuf};

/// A directory that outlives the tasks of an instance.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct DataDirectory {
    /// The directory's name, which is unique in the job. `{{data[NAME]}}` expands to the directory's path.
    pub name: String,
    /// The mount point in a container.
    pub path: Option<String>,
    /// The job of the same role and environment that owns the directory, if another job owns it.
    pub of: Option<String>,
    /// The path in the sandbox that leads into the directory. Set instead of `path`.
    pub link: Option<DataLink>,
}

impl DataDirectory {
    /// Takes the arguments of `Data`. An absolute `path` is a mount point, and any other path is a link.
    pub fn new(name: String, path: Option<String>, of: Option<String>) -> Self {
        let (path, link) = match path {
            Some(path) if !path.starts_with('/') => (None, Some(DataLink::parse(&path))),
            path => (path, None),
        };
        Self {
            name,
            path,
            of,
            link,
        }
    }

    /// The `path` from which [`Self::new`] makes this directory.
    pub fn given_path(&self) -> Option<String> {
        let link = self.link.as_ref().map(DataLink::given_path);
        link.or(self.path.clone())
    }

    pub(crate) fn describe(&self) -> String {
        let shared = self.of.as_ref().map(|job| format!("shared from {job}"));
        let place = self.given_path().map(|path| format!(" at {path}"));
        shared.unwrap_or("persistent".to_owned()) + &place.unwrap_or_default()
    }

    /// Whether this data directory holds the working directory and `HOME`, as with `Data(NAME, '.')`.
    pub fn is_workdir(&self) -> bool {
        self.link.as_ref().is_some_and(DataLink::is_workdir)
    }

    /// The name of the single file that the job uses, if its path is such a file.
    pub fn file_name(&self) -> Option<&str> {
        let link = self.link.as_ref().filter(|it| it.is_file)?;
        link.path.rsplit('/').next()
    }
}

/// A path of the sandbox that leads into a data directory, as a mount point or a symlink.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct DataLink {
    /// The link's path, relative to the sandbox.
    pub path: String,
    /// Whether the link points to the file of the same name in the data directory. SQLite keeps its journal beside that
    /// file.
    pub is_file: bool,
}

impl DataLink {
    const WORKDIR: &str = ".";

    /// A name with an extension is a file, unless a slash follows it.
    pub fn parse(given: &str) -> Self {
        let path = given.trim_end_matches('/').trim_start_matches("./");
        Self {
            path: path.to_owned(),
            is_file: has_extension(path) && !given.ends_with('/'),
        }
    }

    /// The inverse of [`Self::parse`].
    pub fn given_path(&self) -> String {
        let needs_slash = has_extension(&self.path) && !self.is_file;
        format!("{}{}", self.path, if needs_slash { "/" } else { "" })
    }

    pub fn is_workdir(&self) -> bool {
        self.path == Self::WORKDIR
    }

    /// Where the link points, given the path of the data directory.
    pub fn target(&self, directory: &Path) -> PathBuf {
        match Path::new(&self.path).file_name() {
            Some(name) if self.is_file => directory.join(name),
            _ => directory.to_owned(),
        }
    }
}

fn has_extension(path: &str) -> bool {
    Path::new(path).extension().is_some()
}

tagged_struct! {
    DataDirectory { 0 name, 1 path, 2 of since 6, 3 link since 8 }
    DataLink { 0 path, 1 is_file }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_with_an_extension_is_a_file() {
        for (given, normalized, target) in [
            ("db.sqlite3", "db.sqlite3", "/d/db.sqlite3"),
            ("./var/app.db", "var/app.db", "/d/app.db"),
            ("media/", "media", "/d"),
            (".data", ".data", "/d"),
            ("v1.0/files", "v1.0/files", "/d"),
            ("index.ms/", "index.ms/", "/d"),
        ] {
            let link = DataLink::parse(given);
            assert_eq!(link.given_path(), normalized);
            assert_eq!(link.target(Path::new("/d")), Path::new(target));
        }
    }
}
