//! Finds the databases and other files that a task has written, and that are lost when the task ends.
//!
//! Data directories and volumes need no exception: they are mounted only in the task's own namespace.

use super::recreated;
use aurora_base::clock::{self, Instant, Timestamp};
use aurora_executor::confined::{Root, as_owner};
use aurora_executor::layout::SandboxLayout;
use aurora_executor::paths;
use aurora_executor::root::RootSpec;
use aurora_model::{RuntimeConfig, workdir};
use aurora_protocol::inspection::{EphemeralKind, EphemeralPath, SQLITE_JOURNALS, is_sqlite};
use aurora_protocol::order::Order;
use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, Stat, lstat, openat, statat};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// Maximum number of entries written by the task that a search visits; deployed files do not count. The search is
/// breadth-first, because a database is rarely deep in a tree.
const ENTRIES_MAX: usize = 5_000;
/// Files that a task writes up to this long after becoming ready count as start-up files, which the next task probably
/// recreates.
const WARM_UP_SECS: i64 = 10;
/// Files at the top of the directories of PostgreSQL, MySQL and MongoDB.
const DATABASE_SERVER_FILES: [&str; 3] = ["PG_VERSION", "ibdata1", "WiredTiger"];

/// The result of a search.
#[derive(Default)]
pub(super) struct SearchResult {
    /// All paths that were found, with databases first.
    pub(super) all: BTreeSet<EphemeralPath>,
    /// A path that was written after the task's start-up.
    pub(super) written_after_startup: Option<String>,
    /// Whether the search reached its limit on entries or time.
    pub(super) is_incomplete: bool,
}

impl SearchResult {
    fn extend(&mut self, other: Self) {
        self.all.extend(other.all);
        self.written_after_startup = self
            .written_after_startup
            .take()
            .or(other.written_after_startup);
        self.is_incomplete |= other.is_incomplete;
    }
}

/// Searches the sandbox in the directory `task`, its `/tmp`, and its changes to its image.
pub(super) fn find_ephemeral_paths(
    task: &Path,
    order: &Order,
    ready_at: Option<Timestamp>,
    deadline: Instant,
) -> SearchResult {
    // The lock file's timestamp is the task's start time: the file is created after the sandbox has been filled, and is
    // never written.
    let Ok(start) = lstat(task.join(paths::LOCK)) else {
        return SearchResult::default();
    };
    let serving_since = ready_at.map_or(i64::MAX, |it| it.as_ms() / 1_000 + WARM_UP_SECS);
    let spec = RootSpec::read_in(task).ok().flatten().unwrap_or_default();
    let search = |root: Root, top: &str, lower, start| {
        let search = Search {
            root,
            top: Path::new(top),
            lower,
            start,
            serving_since,
            runtime: &order.runtime,
            entries_left: ENTRIES_MAX,
            deadline,
            found: SearchResult::default(),
        };
        search.run()
    };
    let layers = spec.sandbox.unwrap_or_default();
    let lower = open_layers(&layers.store, &layers.layers);
    let layout = SandboxLayout::of(order);
    // Unless the agent has copied files into it, a clean working directory has only what the task has written.
    let is_exact = layout.is_clean() && !task.join(paths::FETCHED).exists();
    let mut found = SearchResult::default();
    for (directory, top) in layout.directories().into_iter().zip(["", workdir::TILDE]) {
        let lower = lower
            .iter()
            .flat_map(|it| it.subdirectory(directory))
            .collect();
        let searched = as_owner(&task.join(paths::SANDBOX), |sandbox| {
            let root = sandbox.subdirectory(directory)?;
            Ok(search(root, top, lower, (!is_exact).then_some(&start)))
        });
        found.extend(searched.unwrap_or_default());
    }
    // Do not switch to the task's user with `as_owner`: the image's files belong to several users, and cannot be links
    // to files of the host.
    if let Ok(upper) = Root::beneath(&task.join(paths::LAYER).join("upper")) {
        let image = spec.image.unwrap_or_default();
        found.extend(search(
            upper,
            "/",
            open_layers(&image.store, &image.layers),
            Some(&start),
        ));
    }
    if let Ok(temporary) = Root::beneath(&task.join(paths::LAYER).join(paths::TMP)) {
        found.extend(search(temporary, "/tmp", Vec::new(), Some(&start)));
    }
    found
}

fn open_layers(store: &Path, names: &[String]) -> Vec<Root> {
    names
        .iter()
        .flat_map(|it| Root::beneath(&store.join(it)))
        .collect()
}

struct Search<'a> {
    root: Root,
    /// The path at which the task sees `root`.
    top: &'a Path,
    /// The read-only overlay layers below `root`.
    lower: Vec<Root>,
    /// A file whose timestamp is the task's start time. Set if only timestamps distinguish written files from deployed
    /// files.
    start: Option<&'a Stat>,
    /// The end of the task's start-up, in seconds since the epoch.
    serving_since: i64,
    runtime: &'a RuntimeConfig,
    entries_left: usize,
    deadline: Instant,
    found: SearchResult,
}

/// The entries of one directory.
#[derive(Default)]
struct Listing {
    directories: Vec<PathBuf>,
    written: Vec<PathBuf>,
    /// The entries that were written after the task's start-up.
    written_after_startup: BTreeSet<PathBuf>,
    /// Whether the directory had contents before the task started.
    is_deployed: bool,
}

impl Search<'_> {
    fn run(mut self) -> SearchResult {
        // Each directory is queued with its ancestor that has no deployed files, if any. A `Data` directory could
        // replace that ancestor.
        let mut pending = VecDeque::from([(PathBuf::new(), None)]);
        // The written files outside such directories, grouped by their top-level entry.
        let mut scattered = BTreeMap::<OsString, Vec<PathBuf>>::new();
        while !self.found.is_incomplete
            && let Some((directory, fresh)) = pending.pop_front()
        {
            let listing = self.list(&directory);
            let depth = directory.iter().count();
            let is_of_server =
                |file: &PathBuf| DATABASE_SERVER_FILES.iter().any(|it| file.ends_with(it));
            if depth > 0 && listing.written.iter().any(is_of_server) {
                self.add(EphemeralKind::ServerDatabase, &directory);
                continue;
            }
            let is_fresh =
                || depth > 0 && !listing.is_deployed && !self.is_in_lower_layer(&directory);
            let fresh = fresh.or_else(|| is_fresh().then(|| directory.clone()));
            let files = self.take_databases(listing.written);
            if let Some(file) = files
                .iter()
                .find(|it| listing.written_after_startup.contains(*it))
            {
                let path = self.top.join(fresh.as_ref().unwrap_or(file));
                self.found
                    .written_after_startup
                    .get_or_insert(path.display().to_string());
            }
            for file in files {
                match &fresh {
                    Some(fresh) => self.add(EphemeralKind::Directory, fresh),
                    None => {
                        let top = file.iter().next().unwrap_or_default().to_owned();
                        scattered.entry(top).or_default().push(file);
                    }
                }
            }
            pending.extend(
                listing
                    .directories
                    .into_iter()
                    .map(|it| (it, fresh.clone())),
            );
        }
        for files in scattered.values() {
            match files.as_slice() {
                [only] => self.add(EphemeralKind::File, only),
                _ => self.add(EphemeralKind::MixedDirectory, common_parent(files)),
            }
        }
        self.found
    }

    fn list(&mut self, parent: &Path) -> Listing {
        let mut listing = Listing::default();
        let Ok(directory) = self.root.open(parent, OFlags::DIRECTORY | OFlags::NOFOLLOW) else {
            return listing;
        };
        let lower = self
            .lower
            .iter()
            .flat_map(|it| it.open(parent, OFlags::DIRECTORY));
        let lower = Vec::from_iter(lower);
        for name in entry_names(Dir::read_from(&directory)) {
            if self.entries_left == 0 || clock::now() >= self.deadline {
                self.found.is_incomplete = true;
                break;
            }
            let Ok(stat) = statat(&directory, &name, AtFlags::SYMLINK_NOFOLLOW) else {
                continue;
            };
            let path = parent.join(&name);
            let shown = self.top.join(&path);
            let is_written = match self.start {
                Some(start) => is_written_since(&stat, start),
                None => !self.is_copy(&shown, &stat, &directory, &lower),
            };
            listing.is_deployed |= !is_written && !is_hidden(&name);
            if recreated::is_transient(&shown) || self.runtime.is_disposable(&shown) {
                continue;
            }
            self.entries_left -= usize::from(is_written);
            let kind = FileType::from_raw_mode(stat.st_mode);
            if kind.is_dir() {
                listing.directories.push(path);
            } else if kind.is_file() && stat.st_size > 0 && is_written {
                if stat.st_mtime > self.serving_since {
                    listing.written_after_startup.insert(path.clone());
                }
                listing.written.push(path);
            }
        }
        listing
    }

    /// Whether an entry is only a copy of an entry in the `lower` directories. overlayfs copies a file as soon as it is
    /// opened for writing or gets another mode, and the executor replaces templates.
    fn is_copy(&self, path: &Path, stat: &Stat, parent: &OwnedFd, lower: &[OwnedFd]) -> bool {
        let name = path.file_name().unwrap_or_default();
        let find = |directory| {
            Some((
                directory,
                statat(directory, name, AtFlags::SYMLINK_NOFOLLOW).ok()?,
            ))
        };
        let Some((lower, original)) = lower.iter().find_map(find) else {
            return false;
        };
        if !FileType::from_raw_mode(stat.st_mode).is_file() {
            return true;
        }
        let has_same_time =
            (stat.st_mtime, stat.st_mtime_nsec) == (original.st_mtime, original.st_mtime_nsec);
        if stat.st_size == original.st_size {
            // Comparing the times first avoids reading a whole tree after `chmod -R`.
            return has_same_time || has_same_content([parent, lower], name).unwrap_or(false);
        }
        let mut templates = self.runtime.files.iter().filter(|it| it.is_rendered);
        has_same_time && templates.any(|it| it.path == "." || path.starts_with(&it.path))
    }

    /// Records the databases in `written`. Returns the remaining files, except those that a program would recreate.
    fn take_databases(&mut self, written: Vec<PathBuf>) -> Vec<PathBuf> {
        let mut others = Vec::new();
        for path in written {
            // Until a checkpoint, changes are only in the database's write-ahead log.
            let bytes = path.as_os_str().as_bytes();
            let stem = SQLITE_JOURNALS
                .iter()
                .find_map(|it| bytes.strip_suffix(it.as_bytes()));
            let database = stem.map_or(&*path, |it| Path::new(OsStr::from_bytes(it)));
            // Ignore SQLite's shared memory file, to which readers write too.
            if !bytes.ends_with(b"-shm") && self.root.open_file(database).is_ok_and(is_sqlite) {
                self.add(EphemeralKind::Database, database);
            } else if stem.is_none() && !recreated::is_output(&self.top.join(&path)) {
                others.push(path);
            }
        }
        others
    }

    fn is_in_lower_layer(&self, directory: &Path) -> bool {
        let opened = self
            .lower
            .iter()
            .flat_map(|it| it.open(directory, OFlags::DIRECTORY));
        opened
            .flat_map(|it| entry_names(Dir::new(it)))
            .any(|it| !is_hidden(&it))
    }

    fn add(&mut self, kind: EphemeralKind, path: &Path) {
        let path = self.top.join(path);
        if !self.runtime.is_disposable(&path) {
            let path = path.display().to_string();
            self.found.all.insert(EphemeralPath { kind, path });
        }
    }
}

fn common_parent(files: &[PathBuf]) -> &Path {
    let mut parents = files[0].ancestors();
    parents
        .find(|parent| files.iter().all(|it| it.starts_with(parent)))
        .unwrap_or(&files[0])
}

fn entry_names(directory: rustix::io::Result<Dir>) -> impl Iterator<Item = OsString> {
    let entries = directory.into_iter().flatten().map_while(Result::ok);
    let names = entries.map(|it| OsStr::from_bytes(it.file_name().to_bytes()).to_owned());
    names.filter(|it| it != "." && it != "..")
}

/// Git needs a file such as `.gitkeep` to keep a directory that is meant to be empty.
fn is_hidden(name: &OsStr) -> bool {
    name.as_bytes().starts_with(b".")
}

/// Checks both the modification time and the change time: an archive can date a file in the future, and `chmod` sets
/// the change time.
fn is_written_since(file: &Stat, start: &Stat) -> bool {
    let start = (start.st_mtime, start.st_mtime_nsec);
    (file.st_mtime, file.st_mtime_nsec) >= start && (file.st_ctime, file.st_ctime_nsec) >= start
}

/// Compares the files of one name in two directories.
fn has_same_content(directories: [&OwnedFd; 2], name: &OsStr) -> io::Result<bool> {
    const CHUNK_BYTES: u64 = 64 << 10;
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let [own, original] =
        directories.map(|it| openat(it, name, flags, Mode::empty()).map(File::from));
    let own = own?;
    let original = original?;
    loop {
        let mut chunks = [Vec::new(), Vec::new()];
        (&own).take(CHUNK_BYTES).read_to_end(&mut chunks[0])?;
        (&original).take(CHUNK_BYTES).read_to_end(&mut chunks[1])?;
        if chunks[0] != chunks[1] || chunks[0].is_empty() {
            return Ok(chunks[0] == chunks[1]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_protocol::inspection::SQLITE_HEADER;
    use aurora_testkit::temp_dir;
    use nix::sys::stat::Mode;
    use std::fs::{self, File};
    use std::os::unix::fs::symlink;
    use std::time::UNIX_EPOCH;
    use tempfile::TempDir;

    fn task_with(databases: &[&str]) -> TempDir {
        let task = temp_dir("databases");
        fs::write(task.path().join(paths::LOCK), "").unwrap();
        for name in databases {
            let path = task.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, SQLITE_HEADER).unwrap();
        }
        task
    }

    fn database(task: &Path) -> Option<String> {
        let first = find_ephemeral_paths(task, &Order::default(), None, Instant::NEVER)
            .all
            .into_iter()
            .next();
        first
            .filter(|it| it.kind == EphemeralKind::Database)
            .map(|it| it.path)
    }

    /// Returns the paths that are named in a task with these files from the deploy, and these that it has written.
    fn named(deployed: &str, written: &str, is_layered: bool) -> String {
        let task = task_with(&[]);
        let top = if is_layered { "store/one" } else { "sandbox" };
        let create = |top: &str, name: &str| {
            let path = task.path().join(top).join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, "text").unwrap();
            path
        };
        for name in deployed.split_whitespace() {
            for path in create(top, name).ancestors().take(name.split('/').count()) {
                File::open(path).unwrap().set_modified(UNIX_EPOCH).unwrap();
            }
        }
        for name in written.split_whitespace() {
            create("sandbox", name);
        }
        let layers = serde_json::json!({"store": task.path().join("store"), "layers": ["one"]});
        fs::write(task.path().join(paths::SANDBOX_LAYERS), layers.to_string()).unwrap();
        let runtime = RuntimeConfig {
            disposable: vec!["var/thumbnails".to_owned()],
            ..RuntimeConfig::default()
        };
        Vec::from_iter(
            find_ephemeral_paths(
                task.path(),
                &Order {
                    runtime,
                    ..Order::default()
                },
                None,
                Instant::NEVER,
            )
            .all
            .into_iter()
            .map(|it| it.path),
        )
        .join(" ")
    }

    #[test]
    fn outermost_directories_without_deployed_files_are_reported() {
        for (deployed, written, expected) in [
            ("app.py", "media/2027/01/a.jpg", "media"),
            ("media/.gitkeep", "media/a/b.jpg", "media"),
            (
                "static/css/a.css",
                "static/uploads/a.jpg static/uploads/b/c.jpg",
                "static/uploads",
            ),
            (
                "static/css/a.css static/logo.png",
                "static/uploads/a.jpg static/css/b.css",
                "static/uploads static/css/b.css",
            ),
            ("img/logo.png", "img/a img/b img/c img/d", "img"),
            (
                "app/main.js",
                "app/db.json state.json",
                "app/db.json state.json",
            ),
            ("dist/a.js", "dist/b.js dist/uploads/a.jpg", "dist/uploads"),
            ("", "var/thumbnails/a.jpg", ""),
            (
                "",
                "dist/a.js .next/a tmp/a log/a a.log a.pid __pycache__/a .pytest_cache/a",
                "",
            ),
        ] {
            for is_layered in [false, true] {
                assert_eq!(named(deployed, written, is_layered), expected, "{written}");
            }
        }
    }

    #[test]
    fn databases_are_found_by_content_except_in_caches() {
        for (path, expected) in [
            ("sandbox/instance/orders", Some("instance/orders")),
            ("layer/upper/app/shop.db", Some("/app/shop.db")),
            ("sandbox/.n8n/main.db", Some(".n8n/main.db")),
            ("sandbox/dist/shop.db", Some("dist/shop.db")),
            ("sandbox/tmp/db.sqlite3", Some("tmp/db.sqlite3")),
            ("layer/tmp/money.db", Some("/tmp/money.db")),
            ("layer/upper/tmp/money.db", Some("/tmp/money.db")),
            ("layer/tmp/copy", None),
            ("layer/tmp/profile/Default/index.db", None),
            ("sandbox/.cache/index.db", None),
            ("layer/upper/var/cache/index.db", None),
        ] {
            assert_eq!(
                database(task_with(&[path]).path()).as_deref(),
                expected,
                "{path}"
            );
        }
    }

    #[test]
    fn directory_of_a_server_is_one_database() {
        let task = task_with(&[
            "sandbox/var/pg/PG_VERSION",
            "sandbox/var/pg/base/1/PG_VERSION",
        ]);
        let kind = EphemeralKind::ServerDatabase;
        let path = "var/pg".to_owned();
        assert_eq!(
            Vec::from_iter(
                find_ephemeral_paths(task.path(), &Order::default(), None, Instant::NEVER).all
            ),
            [EphemeralPath { kind, path }]
        );
    }

    #[test]
    fn files_of_a_slow_start_count_as_startup_files() {
        let task = task_with(&[]);
        let start = fs::metadata(task.path().join(paths::LOCK))
            .unwrap()
            .modified()
            .unwrap();
        let write = |name: &str, secs| {
            let time = start + std::time::Duration::from_secs(secs);
            fs::write(task.path().join(name), "text").unwrap();
            File::open(task.path().join(name))
                .unwrap()
                .set_modified(time)
                .unwrap();
        };
        fs::create_dir(task.path().join("sandbox")).unwrap();
        write("sandbox/model", 60);
        let ready_at =
            Timestamp(start.duration_since(UNIX_EPOCH).unwrap().as_millis() as i64 + 70_000);
        let written_after_startup = || {
            find_ephemeral_paths(
                task.path(),
                &Order::default(),
                Some(ready_at),
                Instant::NEVER,
            )
            .written_after_startup
        };
        assert_eq!(written_after_startup(), None);
        write("sandbox/photo", 90);
        assert_eq!(written_after_startup().as_deref(), Some("photo"));
    }

    #[test]
    fn uploaded_database_counts_once_it_is_written() {
        let task = task_with(&["sandbox/shop.db"]);
        let task = task.path();
        File::open(task.join("sandbox/shop.db"))
            .unwrap()
            .set_modified(UNIX_EPOCH)
            .unwrap();
        // A reader creates an empty log.
        fs::write(task.join("sandbox/shop.db-wal"), "").unwrap();
        assert_eq!(database(task), None);
        fs::write(task.join("sandbox/shop.db-wal"), "frame").unwrap();
        assert_eq!(database(task).as_deref(), Some("shop.db"));
    }

    #[test]
    fn symlinks_fifos_and_other_files_are_ignored() {
        let task = task_with(&["data/shop.db"]);
        let sandbox = task.path().join(paths::SANDBOX);
        fs::create_dir(&sandbox).unwrap();
        symlink("../data", sandbox.join("data")).unwrap();
        symlink("../data/shop.db", sandbox.join("shop.db")).unwrap();
        nix::unistd::mkfifo(&sandbox.join("fifo"), Mode::S_IRWXU).unwrap();
        for name in ["shop.db-wal", "fifo-wal", "other.db"] {
            fs::write(sandbox.join(name), "longer than the header").unwrap();
        }
        assert_eq!(database(task.path()), None);
    }

    #[test]
    fn only_written_entries_use_up_the_limit() {
        for is_uploaded in [true, false] {
            let task = task_with(&["sandbox/deeper/shop.db", "original"]);
            let task = task.path();
            let original = task.join("original");
            if is_uploaded {
                File::open(&original)
                    .unwrap()
                    .set_modified(UNIX_EPOCH)
                    .unwrap();
            }
            for number in 0..ENTRIES_MAX {
                fs::hard_link(&original, task.join(format!("sandbox/{number}"))).unwrap();
            }
            let found = find_ephemeral_paths(task, &Order::default(), None, Instant::NEVER);
            let has_database = found.all.iter().any(|it| it.path == "deeper/shop.db");
            assert_eq!(has_database, is_uploaded);
            assert_eq!(found.is_incomplete, !is_uploaded);
        }
    }

    #[test]
    fn search_that_runs_out_of_time_is_incomplete() {
        let task = task_with(&["sandbox/shop.db"]);
        let found = find_ephemeral_paths(task.path(), &Order::default(), None, Instant::ZERO);
        assert!(found.is_incomplete && found.all.is_empty());
    }
}
