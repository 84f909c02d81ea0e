//! Finds what would go wrong with the uploads of a job, before they leave this machine.

use super::archive::BLOCK;
use super::credentials::{self, Evidence};
use super::tree::{Tree, is_placeholder, parents};
use super::{Archive, build_outputs, checkout, is_git_ignored};
use crate::jobfile::LoadedJob;
use aurora_archive::is_alias;
use aurora_base::format;
use aurora_base::terminal::escape_line;
use aurora_model::DataLink;
use aurora_protocol::inspection::is_sqlite;
use aurora_thrift::api::Resource;
use aurora_thrift::convert::runtime_config;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

/// The block size of common file systems. The disk limit counts whole blocks.
const DISK_BLOCK: u64 = 4096;
/// How much of each file is examined.
const HEAD_BYTES: u64 = 8192;
/// The same for a file that may have credentials further on.
const WHOLE_FILE_BYTES: u64 = 1 << 20;
const LFS_POINTER: &str = "version https://git-lfs.github.com/spec/";
const EXAMPLES_MAX: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Hazard {
    Credential,
    Database,
    NotFetched,
    Link,
    Shebang,
    Crlf,
    Decomposed,
    Alias,
}

impl Hazard {
    /// What was found, and its consequence and remedy.
    fn text(self) -> (&'static str, &'static str) {
        match self {
            Self::Credential => (
                "files that are not in Git, and whose names suggest credentials",
                "Uploads are stored unencrypted, also in backups. Exclude the files in .auroraignore, and use \
                 \"aurora secret import\" or Secret() instead",
            ),
            Self::Database => (
                "SQLite databases that Git ignores",
                "Every task would start with these local contents. Remove gitignore=False, or exclude them in \
                 .auroraignore, and declare the database with Data",
            ),
            Self::NotFetched => (
                "placeholders of Git LFS or empty submodules",
                "Tasks would not get their contents. Run \"git lfs pull\" or \"git submodule update --init\"",
            ),
            Self::Link => (
                "symlinks that leave the upload",
                "Their targets may not exist on the hosts. Upload the targets too, with Files(TARGET, to=LINK)",
            ),
            Self::Shebang => (
                "scripts whose #! line points into the source directory",
                "They would fail, or run code that was not deployed. Create virtual environments with Build()",
            ),
            Self::Crlf => (
                "scripts with CRLF line endings",
                "They would fail on Linux. Convert them to LF, for example with dos2unix",
            ),
            Self::Decomposed => (
                "names in decomposed Unicode, as macOS creates them",
                "Neither Linux nor .auroraignore matches them with the same name as it is typed. Rename them, for \
                 example with \"convmv -r -f utf8 -t utf8 --nfc --notest .\"",
            ),
            Self::Alias => (
                "paths that the job file spells differently than the disk",
                "Hosts and .auroraignore see the job file's spelling, and distinguish case. Use the same in both",
            ),
        }
    }
}

#[derive(Debug)]
enum Node {
    Directory,
    File { size: u64 },
    Link(PathBuf),
}

/// The entries of an archive, and those of its hazards that do not depend on the job.
#[derive(Debug, Default)]
pub(super) struct Contents {
    nodes: Vec<(PathBuf, Node)>,
    hazards: BTreeMap<Hazard, Vec<String>>,
    /// The env files and private keys that Git does not track, by their paths in the archive.
    private: Vec<PathBuf>,
    /// The local files that the archive would have, if its checkout were not sparse.
    absent: Vec<PathBuf>,
}

impl Contents {
    fn of(archive: &Archive) -> io::Result<&Self> {
        if let Some(contents) = archive.contents.get() {
            return Ok(contents);
        }
        let (mut contents, mut head) = (Self::default(), Vec::new());
        let tree = &archive.tree;
        if tree
            .source
            .ancestors()
            .take_while(|it| *it != tree.base)
            .any(is_alias)
        {
            contents.report(Hazard::Alias, tree, &tree.source);
        }
        archive.read(|entry| {
            let path = entry.path()?.into_owned();
            if is_decomposed(&path) {
                contents.report(Hazard::Decomposed, tree, &tree.source_of(&path));
            }
            let node = if entry.header().entry_type().is_file() {
                head.clear();
                entry.take(HEAD_BYTES).read_to_end(&mut head)?;
                if credentials::needs_whole_file(&path, &head) {
                    entry.take(WHOLE_FILE_BYTES).read_to_end(&mut head)?;
                    // This makes the ASCII in UTF-16 readable.
                    head.retain(|it| *it != 0);
                }
                // Stop after the first NUL, because decoding a binary file is slow. SQLite's magic string ends with
                // that NUL.
                let nul = head.iter().position(|it| *it == 0);
                head.truncate(nul.map_or(head.len(), |at| at + 1));
                let is_executable = entry.header().mode()? & 0o100 != 0;
                contents.examine(tree, &path, &String::from_utf8_lossy(&head), is_executable);
                Node::File { size: entry.size() }
            } else {
                entry
                    .link_name()?
                    .map_or(Node::Directory, |it| Node::Link(it.into_owned()))
            };
            contents.nodes.push((path, node));
            Ok(())
        })?;
        contents.find_absent(tree).map_err(io::Error::other)?;
        Ok(archive.contents.get_or_init(|| contents))
    }

    fn find_absent(&mut self, tree: &Tree) -> Result<(), String> {
        let directories = self
            .nodes
            .iter()
            .filter(|it| matches!(it.1, Node::Directory));
        let below = directories.filter_map(|it| it.0.strip_prefix(&tree.target).ok());
        let nested = below.filter(|it| checkout::is_root(&tree.source.join(it)));
        let top = tree.source.is_dir().then_some(Path::new(""));
        for directory in BTreeSet::from_iter(nested.chain(top)) {
            let files = checkout::absent_files(&tree.source.join(directory));
            let files = Vec::from_iter(files.iter().map(|it| directory.join(it)));
            self.absent.extend(tree.selected_among(&files)?);
        }
        Ok(())
    }

    fn examine(&mut self, tree: &Tree, path: &Path, head: &str, is_executable: bool) {
        let source = tree.source_of(path);
        let evidence = credentials::evidence(Path::new(&tree.shown(&source)), head);
        let evidence = evidence.filter(|_| !checkout::is_tracked(&source));
        if evidence == Some(Evidence::Content) {
            self.private.push(path.to_owned());
        }
        let checks = [
            (Hazard::Credential, evidence == Some(Evidence::Name)),
            (Hazard::Database, is_local_database(tree, &source, head)),
            (Hazard::NotFetched, head.starts_with(LFS_POINTER)),
            (Hazard::Shebang, has_local_interpreter(tree, head)),
            (Hazard::Crlf, is_crlf_script(path, head, is_executable)),
        ];
        for (hazard, _) in checks.into_iter().filter(|it| it.1) {
            self.report(hazard, tree, &source);
        }
        if path.ends_with(".gitmodules") {
            let paths = head
                .lines()
                .filter_map(|it| it.trim().strip_prefix("path = "));
            for module in paths.map(|it| source.with_file_name(it)) {
                if module.read_dir().is_ok_and(|mut it| it.next().is_none()) {
                    self.report(Hazard::NotFetched, tree, &module);
                }
            }
        }
    }

    fn report(&mut self, hazard: Hazard, tree: &Tree, source: &Path) {
        self.hazards
            .entry(hazard)
            .or_default()
            .push(tree.shown(source));
    }
}

/// Whether a file is a SQLite database that Git ignores. A committed database is assumed to be reference data.
fn is_local_database(tree: &Tree, source: &Path, head: &str) -> bool {
    is_sqlite(head.as_bytes())
        && !credentials::is_dependency(Path::new(&tree.shown(source)))
        && is_git_ignored(&tree.base, source)
}

/// Whether a file name has a combining accent, a separate Hangul vowel, or a separate voicing mark of kana.
fn is_decomposed(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.contains(|it| matches!(it, '\u{300}'..='\u{36f}' | '\u{1161}'..='\u{1175}' | '\u{3099}' | '\u{309a}'))
}

fn has_local_interpreter(tree: &Tree, head: &str) -> bool {
    let mut lines = head.lines();
    let Some(shebang) = lines.next().and_then(|it| it.strip_prefix("#!")) else {
        return false;
    };
    // pip and uv move a long path, or one with spaces, to the second line.
    let second = lines.next().and_then(|it| it.strip_prefix("'''exec' "));
    let quoted = second.into_iter().flat_map(|it| it.split(['"', '\'']));
    let words = shebang.split_whitespace().chain(quoted).map(Path::new);
    // Resolve only the interpreter's directory: the file itself is usually a symlink to the system's interpreter.
    let directories = words.filter(|it| it.is_absolute()).filter_map(Path::parent);
    let roots = [&tree.base, &tree.source]
        .map(|it| it.canonicalize().ok().filter(|it| it.parent().is_some()));
    let mut real = directories.map(|it| it.canonicalize().unwrap_or_else(|_| it.to_owned()));
    real.any(|it| roots.iter().flatten().any(|root| it.starts_with(root)))
}

/// A shell misreads every such line. Other interpreters accept them, but the kernel does not in a `#!` line.
fn is_crlf_script(path: &Path, head: &str, is_executable: bool) -> bool {
    let shebang = head.split('\n').next().filter(|it| it.starts_with("#!"));
    let is_shell = |word: &str| ["sh", "bash", "dash", "ksh", "zsh"].contains(&word);
    let mut words = shebang
        .into_iter()
        .flat_map(|it| it.split(['/', ' ', '\r']));
    let is_for_shell = words.any(is_shell) || path.extension().is_some_and(|it| it == "sh");
    is_for_shell && head.contains("\r\n")
        || is_executable && shebang.is_some_and(|it| it.ends_with('\r'))
}

/// The directory that results from unpacking archives in order.
pub(super) struct Layout<'a> {
    archives: Vec<(&'a Archive, &'a Contents)>,
    nodes: BTreeMap<&'a Path, &'a Node>,
}

impl<'a> Layout<'a> {
    pub(super) fn of(archives: &'a [Arc<Archive>]) -> Result<Self, String> {
        let archives = read_contents(archives)?;
        let nodes = archives.iter().flat_map(|it| &it.1.nodes);
        let nodes = nodes.map(|(path, node)| (path.as_path(), node)).collect();
        Ok(Self { archives, nodes })
    }

    /// One message for each archive and hazard. `outputs` are the paths that a build adds.
    pub(super) fn warnings(&self, outputs: &[PathBuf]) -> Vec<String> {
        let mut warnings = Vec::new();
        for (Archive { tree, .. }, contents) in &self.archives {
            let mut hazards = contents.hazards.clone();
            for (path, node) in &contents.nodes {
                if let (Node::Link(to), Node::Link(_)) = (node, self.nodes[path.as_path()])
                    && self.is_left_by(tree, path, to, outputs)
                {
                    let link = format!("{} -> {}", tree.shown(&tree.source_of(path)), to.display());
                    hazards.entry(Hazard::Link).or_default().push(link);
                }
            }
            for (hazard, mut names) in hazards {
                // Never shorten the list of credentials, because the user must decide on each one.
                if hazard != Hazard::Credential {
                    truncate_names(&mut names);
                }
                let (found, advice) = hazard.text();
                warnings.push(format!(
                    "uploading {found}: {}. {advice}.",
                    names.join(", ")
                ));
            }
        }
        warnings
    }

    /// Returns the warning about the uploaded files that the link to the data directory `name` replaces.
    fn hidden_uploads_warning(
        &self,
        name: &str,
        link: &DataLink,
        is_seeded: bool,
    ) -> Option<String> {
        let hidden = self.files().map(|it| it.0);
        let hidden = hidden.filter(|it| it.starts_with(&link.path) && !is_placeholder(it));
        let mut names = Vec::from_iter(hidden.map(|it| it.display().to_string()));
        names.first()?;
        truncate_names(&mut names);
        if is_seeded {
            return Some(format!(
                "these uploaded files are at the path of data '{name}', so no deploy updates them: {}. Move code and \
                 assets out of it, and exclude the rest in .auroraignore.",
                names.join(", ")
            ));
        }
        Some(format!(
            "data '{name}' hides these uploaded files, so that tasks do not see them: {}. Move them, or exclude them \
             in .auroraignore. To start with their contents, copy them into the data; data.md in the manual has the \
             steps.",
            names.join(", ")
        ))
    }

    /// Whether the symlink at `path` points to something that is not uploaded.
    fn is_left_by(&self, tree: &Tree, path: &Path, to: &Path, outputs: &[PathBuf]) -> bool {
        let mut end = path.parent().unwrap_or(path).to_owned();
        for part in to.components() {
            match part {
                Component::Normal(name) => end.push(name),
                Component::CurDir => {}
                Component::ParentDir if end.pop() => {}
                // Every host has `/dev/null` and `/dev/stdout`.
                Component::ParentDir | Component::RootDir | Component::Prefix(_) => {
                    return !to.starts_with("/dev");
                }
            }
        }
        // A symlink on the way is checked separately.
        let is_present = end.as_os_str().is_empty()
            || self.nodes.contains_key(end.as_path())
            || parents(&end).any(|it| matches!(self.nodes.get(it), Some(Node::Link(_))))
            || outputs.iter().any(|it| end.starts_with(it));
        // The task may create a target that does not exist locally either.
        !is_present && (!end.starts_with(&tree.target) || tree.source_of(path).exists())
    }

    fn files(&self) -> impl Iterator<Item = (&'a Path, u64)> {
        self.nodes
            .iter()
            .filter_map(|(path, node)| Some((*path, node.size()?)))
    }

    fn check_disk(&self, limit: u64) -> Result<(), String> {
        let stored: u64 = self
            .files()
            .map(|it| it.1.next_multiple_of(DISK_BLOCK))
            .sum();
        // While it unpacks, the agent counts every entry, including those that a later archive replaces.
        let entries = self.archives.iter().flat_map(|it| &it.1.nodes);
        let needed = stored.max(entries.map(|it| BLOCK + it.1.size().unwrap_or(0)).sum());
        if needed <= limit {
            return Ok(());
        }
        Err(format!(
            "its files need {} of disk, counted in blocks of 4 KB, but the task has {}. Raise disk, leaving room for \
             logs, or exclude files in .auroraignore.",
            format::bytes(needed),
            format::bytes(limit)
        ))
    }
}

pub(super) fn truncate_names(names: &mut Vec<String>) {
    if names.len() > EXAMPLES_MAX {
        let more = names.split_off(EXAMPLES_MAX).len();
        names.push(format!("and {more} more"));
    }
}

impl Node {
    fn size(&self) -> Option<u64> {
        match self {
            Self::File { size } => Some(*size),
            Self::Directory | Self::Link(_) => None,
        }
    }
}

/// Rejects the archives of a job if they have private files that the job does not name, or lack tracked files.
pub(super) fn check_selection(archives: &[Arc<Archive>]) -> Result<(), String> {
    let real = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
    // A file that is named for one place must not also arrive at another with its directory.
    let place = |tree: &Tree, path: &Path| {
        (
            real(&tree.source_of(path)),
            path.to_owned(),
            tree.mount.clone(),
        )
    };
    let named = Vec::from_iter(archives.iter().map(|it| place(&it.tree, &it.tree.target)));
    let (mut private, mut absent) = (BTreeSet::new(), BTreeSet::new());
    for (Archive { tree, .. }, contents) in read_contents(archives)? {
        let shown = |it: &PathBuf| escape_line(&tree.shown(it));
        let unnamed = contents
            .private
            .iter()
            .filter(|it| !named.contains(&place(tree, it)));
        private.extend(unnamed.map(|it| shown(&tree.source_of(it))));
        absent.extend(contents.absent.iter().map(shown));
    }
    if !private.is_empty() {
        return Err(format!(
            "The upload has env files or private keys that Git does not track:\n  {}\nUploads are stored unencrypted, \
             and a web server may publish them. Exclude each file in .auroraignore, and give the job its values with \
             \"aurora secret import\" or Secret(). To upload one anyway, add its path to `files`, as in \
             files=['.', 'PATH']. Git tracks nothing outside a checkout that it can read.",
            Vec::from_iter(private).join("\n  ")
        ));
    }
    let mut absent = Vec::from_iter(absent);
    if absent.is_empty() {
        return Ok(());
    }
    truncate_names(&mut absent);
    Err(format!(
        "The upload would lack files that Git tracks, because the checkout is sparse: {}. Run \"git sparse-checkout \
         disable\", or exclude them in .auroraignore.",
        absent.join(", ")
    ))
}

fn read_contents(archives: &[Arc<Archive>]) -> Result<Vec<(&Archive, &Contents)>, String> {
    let read = archives.iter().map(|it| Ok((&**it, Contents::of(it)?)));
    read.collect::<io::Result<_>>()
        .map_err(|error| format!("cannot read the packed files: {error}"))
}

/// Returns the warnings about the uploads of a job, or the reason why it cannot run with them.
pub(super) fn check(job: &LoadedJob) -> Result<Vec<String>, String> {
    let task = job.config.task_config.as_ref();
    let Some((task, runtime)) = task.and_then(|it| Some((it, it.runtime.as_ref()?))) else {
        return Ok(Vec::new());
    };
    let items = job.job["files"].as_array().into_iter().flatten();
    let uploads = Vec::from_iter(items.filter(|it| it["path"].is_string()));
    let (files, inputs) = job
        .archives
        .split_at_checked(uploads.len())
        .unwrap_or_default();
    let (sandbox, outputs) = (Layout::of(files)?, build_outputs(job));
    let is_limited = !runtime.burst.as_ref().is_some_and(|it| it.disk);
    for resource in task.resources.iter().filter(|_| is_limited) {
        if let Resource::DiskMb(mb @ 1..) = resource {
            sandbox.check_disk(mb.unsigned_abs().saturating_mul(1 << 20))?;
        }
    }
    // Hosts render everything below the path of a rendered upload, whichever upload it came from.
    let rendered = files
        .iter()
        .zip(uploads)
        .filter(|it| it.1["render"] == true);
    let rendered = Vec::from_iter(rendered.map(|it| Arc::clone(it.0)));
    let templates = Layout::of(&rendered)?.nodes;
    for archive in &rendered {
        let mut below = sandbox
            .files()
            .filter(|it| it.0.starts_with(&archive.tree.target));
        if let Some((path, _)) = below.find(|it| !templates.contains_key(it.0)) {
            return Err(format!(
                "render=True applies to everything in '{}', which includes {} from another Files. Render single \
                 files, or a directory of their own.",
                archive.path,
                path.display()
            ));
        }
    }
    let mut warnings = sandbox.warnings(&outputs);
    warnings.extend(Layout::of(inputs)?.warnings(&outputs));
    let model = runtime_config(Some(runtime)).unwrap_or_default();
    for (name, link) in model.data_links() {
        warnings.extend(sandbox.hidden_uploads_warning(name, link, model.has_clean_workdir));
    }
    Ok(warnings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_decomposed_name_itself_is_reported() {
        for (path, expected) in [
            ("a/cafe\u{301}", true),
            ("\u{304b}\u{3099}", true),
            ("caf\u{e9}", false),
            ("cafe\u{301}/a", false),
        ] {
            assert_eq!(is_decomposed(Path::new(path)), expected, "{path}");
        }
    }
}
