//! Describes the files that a service has written outside its data directories, and how to keep them.

use crate::inspection::{self, Inspected};
use aurora_base::terminal::escape_line;
use aurora_engine::view::{can_seed, last_task_not_copied};
use aurora_model::{DataDirectory, DataLink, RuntimeConfig, ScheduledTask, TaskConfig};
use aurora_policy::validate::kept_workdir;
use aurora_protocol::inspection::{
    DATABASE_NOTE, EphemeralKind, EphemeralPath, FILES_NOTE, Findings, INCOMPLETE_NOTE,
};
use aurora_storage::Tables;
use aurora_thrift::api::Problem;
use std::path::Path;

pub(crate) const DATABASE_SUMMARY: &str = "has data that the next deploy or restart loses";
pub(crate) const FILES_SUMMARY: &str = "has written files that the next deploy or restart loses";

/// Returns the note on the first task with a database, or else on the first with other files. A plan passes the job's
/// `next` configuration and instance count.
pub(super) fn ephemeral_data_note(
    results: &[Inspected<'_>],
    next: Option<(&TaskConfig, u32)>,
) -> Option<Problem> {
    let affected = results.iter().filter(|it| !it.1.ephemeral_paths.is_empty());
    let (task, found) = affected
        .clone()
        .min_by_key(|it| (it.1.database().is_none(), it.1.user_data().is_none()))?;
    let mut detail = format!(
        "instance {} has written {} outside a data directory, and loses that when its task is replaced or stopped",
        task.instance,
        describe_all(&found.ephemeral_paths)
    );
    // The length of the list is limited, so it may lack the path that matters.
    let is_listed = |path: &str| {
        found
            .ephemeral_paths
            .iter()
            .any(|it| Path::new(path).starts_with(&it.path))
    };
    if let Some(path) = found.user_data().filter(|it| !is_listed(it)) {
        detail += &format!("; likewise {}", escape_line(path));
    }
    let count = affected.count();
    if count > 1 {
        detail += &format!("; at least {count} tasks have such files");
    }
    let (kind, summary) = match found.database() {
        Some(_) => (DATABASE_NOTE, DATABASE_SUMMARY),
        None => (FILES_NOTE, FILES_SUMMARY),
    };
    let (next, instances) = next.unwrap_or((&task.config, results.len() as u32));
    let remedy = remedy(task, found, next, instances);
    Some(inspection::note(kind, task.job(), summary, detail, remedy))
}

/// Returns the note on the first task that was not searched completely.
pub(super) fn incomplete_search_note(results: &[Inspected<'_>]) -> Option<Problem> {
    let (task, _) = results.iter().find(|it| it.1.is_incomplete)?;
    let summary = "may have files that the next deploy or restart loses";
    let detail = format!(
        "the search for files that instance {} has written outside a data directory was cut short, because its \
         host has too many files to check",
        task.instance
    );
    let remedy = "Check them with 'aurora exec'. If the files of a large directory may be lost, list it in \
                  disposable=[...], so that the search skips it.";
    let job = task.job();
    Some(inspection::note(
        INCOMPLETE_NOTE,
        job,
        summary,
        detail,
        remedy.to_owned(),
    ))
}

/// Returns the warning for a service that gets new data while none of its tasks is running.
pub(super) fn uncopied_files_warning(tables: &Tables, next: &TaskConfig) -> Option<String> {
    let task = last_task_not_copied(tables, next)?;
    Some(format!(
        "the service is not running, so its new data takes over no files. To keep what it has written, copy that with \
         'aurora task cp --task {} {}/{}:PATH .'; data.md in the manual has the steps.",
        task.id,
        task.job(),
        task.instance
    ))
}

/// Removes from a task's findings the paths that are copied into new data at these `links`, and returns those paths.
pub(super) fn take_seeded_paths(found: &mut Findings, links: &[&DataLink]) -> Vec<EphemeralPath> {
    let is_covered = |path: &str, is_file: bool| {
        let inner = Path::new(without_home(path));
        links
            .iter()
            .any(|link| match inner.strip_prefix(&link.path) {
                _ if link.is_workdir() => Path::new(path).is_relative(),
                Ok(rest) if rest.as_os_str().is_empty() => link.is_file == is_file,
                Ok(_) => !link.is_file,
                Err(_) => false,
            })
    };
    let all = found.ephemeral_paths.iter().cloned();
    let (seeded, lost) = all.partition(|it| is_covered(&it.path, is_file(it)));
    let late = found.written_while_serving.clone();
    found.written_while_serving = late.filter(|it| !is_covered(it, true) && !is_covered(it, false));
    found.ephemeral_paths = lost;
    seeded
}

fn is_file(ephemeral: &EphemeralPath) -> bool {
    matches!(
        ephemeral.kind,
        EphemeralKind::Database | EphemeralKind::File
    )
}

pub(super) fn describe_all<'a>(all: impl IntoIterator<Item = &'a EphemeralPath>) -> String {
    Vec::from_iter(all.into_iter().map(describe)).join(", ")
}

fn describe(ephemeral: &EphemeralPath) -> String {
    let what = match ephemeral.kind {
        EphemeralKind::Database => "the SQLite database",
        EphemeralKind::Directory | EphemeralKind::MixedDirectory => "files in",
        EphemeralKind::ServerDatabase => "the database in",
        EphemeralKind::File => "the file",
    };
    format!("{what} {}", escape_line(&ephemeral.path))
}

fn remedy(task: &ScheduledTask, found: &Findings, next: &TaskConfig, instances: u32) -> String {
    let all = &found.ephemeral_paths;
    let is_within = |inner: &EphemeralPath, outer: &EphemeralPath| {
        outer.kind == EphemeralKind::Directory
            && inner != outer
            && Path::new(&inner.path).starts_with(&outer.path)
    };
    let outermost = Vec::from_iter(
        all.iter()
            .filter(|it| !all.iter().any(|outer| is_within(it, outer))),
    );
    let mut remedy = download_advice(task, outermost[0]);
    if let [_, others @ ..] = &outermost[..]
        && !others.is_empty()
    {
        let paths =
            Vec::from_iter(others.iter().map(|it| path_or_placeholder(&it.path))).join(", ");
        remedy += &format!(". Save {paths} too, each with a command of its own");
    }
    let is_covered_by_kept_workdir = outermost.iter().all(|it| Path::new(&it.path).is_relative());
    if is_covered_by_kept_workdir && let Some(data) = workdir_data(task, next, instances) {
        return format!(
            "To keep its working directory, add {data} to the job's data, and deploy while this task runs. The plan \
             says whether it takes over these files. Otherwise: {remedy}.{}",
            disposable_advice(found, &next.runtime)
        );
    }
    let is_linked = |it: &&EphemeralPath| {
        let mut links = next.runtime.data_links();
        let is_in_workdir =
            next.runtime.kept_workdir().is_some() && Path::new(&it.path).is_relative();
        is_in_workdir
            || links.any(|(_, link)| Path::new(without_home(&it.path)).starts_with(&link.path))
    };
    if next.runtime.data != task.config.runtime.data && outermost.iter().all(is_linked) {
        return remedy
            + ". The data does not take over these files: first read the steps in data.md in the manual.";
    }
    let way = if next.runtime.kept_workdir().is_some() {
        "make the program write it to the working directory".to_owned()
    } else {
        persistence_advice(&outermost, found, &next.runtime)
    };
    format!(
        "{remedy}. To keep it, {way}.{}",
        disposable_advice(found, &next.runtime)
    )
}

/// Returns the `Data` that keeps the working directory, if the job could have it with the task's files.
fn workdir_data(task: &ScheduledTask, next: &TaskConfig, instances: u32) -> Option<String> {
    let is_free = |name: &&str| next.runtime.data.iter().all(|it| it.name != *name);
    let name = ["site", "workdir"].into_iter().find(is_free)?;
    let mut kept = next.clone();
    kept.runtime.data.push(DataDirectory::new(
        name.to_owned(),
        Some(".".to_owned()),
        None,
    ));
    let is_possible = kept_workdir::check(&kept).is_ok()
        && kept_workdir::check_instances(&kept, instances).is_ok();
    (is_possible && can_seed(&task.config, &kept)).then(|| format!("Data('{name}', '.')"))
}

fn persistence_advice(
    outermost: &[&EphemeralPath],
    found: &Findings,
    next: &RuntimeConfig,
) -> String {
    let suggestions = Vec::from_iter(
        outermost
            .iter()
            .map(|it| suggested_data_field(next, found, it)),
    );
    let mut fields = Vec::new();
    for field in suggestions.iter().flatten() {
        if !fields.contains(&field.as_str()) {
            fields.push(field.as_str());
        }
    }
    let mut steps = Vec::new();
    if !fields.is_empty() {
        steps.push(format!("add {} to the job's data", fields.join(", ")));
    }
    if suggestions.contains(&None) {
        let what = if fields.is_empty() { "it" } else { "the rest" };
        steps.push(format!(
            "make the program write {what} to a directory of its own, such as {{{{data[files]}}}} with Data('files')"
        ));
    }
    let mut way = steps.join(", ")
        + ". Declare it in this job, without of=, at the directory that has all such files; data.md in the manual has \
           the steps";
    let mut suggested = outermost
        .iter()
        .zip(&suggestions)
        .filter(|it| it.1.is_some());
    if suggested.any(|it| is_in_release_directory(it.0)) {
        way += ". Deploys do not update the files in a Data, so if it would have code, declare a subdirectory instead";
    }
    way
}

fn disposable_advice(found: &Findings, next: &RuntimeConfig) -> String {
    // A kept working directory loses these paths at every start, so never suggest a database or a directory around it.
    if found.database().is_some() {
        return String::new();
    }
    let mut paths = Vec::from_iter(next.disposable.iter().map(|it| escape_line(it)));
    paths.extend(
        found
            .ephemeral_paths
            .iter()
            .map(|it| path_or_placeholder(&it.path).to_owned()),
    );
    format!(
        " If it may be lost, set disposable=['{}'].",
        paths.join("', '")
    )
}

fn download_advice(task: &ScheduledTask, ephemeral: &EphemeralPath) -> String {
    let source = path_or_placeholder(&ephemeral.path);
    let instance = format!("{}/{}", task.job(), task.instance);
    // With `--task`, the command still reads this sandbox after the instance has got a new task.
    let mut copy = format!("'aurora task cp --task {} {instance}:{source} .'", task.id);
    if ephemeral.kind == EphemeralKind::Database {
        copy += &format!(", and likewise any {source}-wal");
    }
    let is_server = ephemeral.kind == EphemeralKind::ServerDatabase;
    // Only a task's sandbox outlives the task; its changes to an image do not.
    if ephemeral.path.starts_with('/') {
        let way = if is_server {
            format!("dump it with 'aurora exec {instance}'")
        } else {
            format!("save it with {copy}")
        };
        return format!("It is deleted as soon as the task ends. Before any deploy or stop, {way}");
    }
    let mut remedy = format!("Save it with {copy}");
    if is_server {
        remedy += " once that task has stopped";
    }
    if let Some(earlier) = &task.ancestor {
        remedy += &format!(". What it wrote before its last restart is in task {earlier}");
    }
    remedy
}

/// Whether the path is in a directory that also has files of the release.
fn is_in_release_directory(ephemeral: &EphemeralPath) -> bool {
    match ephemeral.kind {
        EphemeralKind::MixedDirectory => true,
        EphemeralKind::File => without_home(&ephemeral.path).contains('/'),
        EphemeralKind::Database | EphemeralKind::Directory | EphemeralKind::ServerDatabase => false,
    }
}

/// Returns the `Data` that would keep a path, if there is one.
fn suggested_data_field(
    next: &RuntimeConfig,
    found: &Findings,
    ephemeral: &EphemeralPath,
) -> Option<String> {
    let mut link = DataLink {
        path: without_home(path_or_placeholder(&ephemeral.path)).to_owned(),
        is_file: is_file(ephemeral),
    };
    if is_in_release_directory(ephemeral) {
        // Only with `clean_workdir` does a new data directory start with a copy of the files that it hides.
        if !next.has_clean_workdir || link.path.starts_with('/') {
            return None;
        }
        let directory = if link.is_file {
            link.path.rsplit_once('/')?.0
        } else {
            &link.path
        };
        // A data directory at a path of the build would keep the old build's code forever.
        if found.build_directories.iter().any(|it| it == directory) {
            return None;
        }
        link.path = directory.to_owned();
        link.is_file = false;
    } else if ephemeral.kind == EphemeralKind::File {
        // Programs other than SQLite often save a file by renaming a new file over it, which a data link does not
        // allow.
        return None;
    }
    let path = link.given_path();
    // A path that contains another link would be rejected.
    let is_taken = next
        .data_links()
        .any(|it| Path::new(&it.1.path).starts_with(&link.path));
    let is_file_of_image = link.is_file && path.starts_with('/');
    if is_taken || is_file_of_image || DataLink::parse(&path) != link {
        return None;
    }
    let name = Path::new(&path).file_stem()?.to_str()?;
    Some(format!(
        "Data('{}', '{path}')",
        name.trim_start_matches(['.', '-'])
    ))
}

/// A relative `Data` path covers both the working directory and `HOME`.
fn without_home(path: &str) -> &str {
    aurora_model::workdir::below_home(path).unwrap_or(path)
}

/// Returns a path that is safe to show in advice. The task chooses the path, and someone may paste it into a shell or a
/// job file.
fn path_or_placeholder(path: &str) -> &str {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "/._-".contains(it);
    if without_home(path).chars().all(is_plain) {
        path
    } else {
        "PATH"
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use EphemeralKind::{Database, Directory, File, MixedDirectory};
    use aurora_model::ScheduleStatus;
    use aurora_testkit::tasks;

    fn remedy_for(found: &[(EphemeralKind, &str)]) -> String {
        remedy_in_layout(found, false)
    }

    fn remedy_in_layout(found: &[(EphemeralKind, &str)], has_clean_workdir: bool) -> String {
        let mut task = (*tasks::task(0, ScheduleStatus::Running, 0, |_| {})).clone();
        let data = DataDirectory::new("d".into(), Some("linked.json".into()), None);
        let runtime = &mut std::sync::Arc::make_mut(&mut task.config).runtime;
        runtime.data = vec![data];
        runtime.has_clean_workdir = has_clean_workdir;
        let ephemeral = |it: &(EphemeralKind, &str)| EphemeralPath {
            kind: it.0,
            path: it.1.to_owned(),
        };
        let found = Findings {
            ephemeral_paths: found.iter().map(ephemeral).collect(),
            build_directories: vec!["dist".to_owned()],
            ..Findings::default()
        };
        remedy(&task, &found, &task.config, 1)
    }

    #[test]
    fn only_a_plain_path_appears_in_the_command() {
        for (path, source) in [
            ("var/a_1.db", "var/a_1.db"),
            ("a b", "PATH"),
            ("a;b", "PATH"),
            ("$(a)", "PATH"),
        ] {
            let remedy = remedy_for(&[(Database, path)]);
            assert!(remedy.contains(&format!("/0:{source} .'")), "{remedy}");
            assert_eq!(remedy.contains(path), path == source, "{remedy}");
        }
    }

    #[test]
    fn remedy_saves_every_path() {
        let remedy = remedy_for(&[
            (Directory, "sessions"),
            (Directory, "media"),
            (File, "a.json"),
        ]);
        assert!(
            remedy.contains("/0:sessions .'. Save media, a.json too"),
            "{remedy}"
        );
    }

    #[test]
    fn files_in_an_image_are_saved_while_the_task_runs() {
        for (kind, way) in [
            (EphemeralKind::ServerDatabase, "dump it with 'aurora exec"),
            (Database, "save it with 'aurora task cp"),
            (Directory, "save it with 'aurora task cp"),
        ] {
            let remedy = remedy_for(&[(kind, "/var/lib/store")]);
            assert!(
                remedy.contains(&format!("Before any deploy or stop, {way}")),
                "{remedy}"
            );
            assert!(!remedy.contains("has stopped"), "{remedy}");
        }
    }

    #[test]
    fn own_directory_is_suggested_unless_it_belongs_to_the_build() {
        for (found, expected) in [
            (
                (MixedDirectory, "static/uploads"),
                "add Data('uploads', 'static/uploads') to",
            ),
            (
                (File, "dist/uploads/a.jpg"),
                "add Data('uploads', 'dist/uploads') to",
            ),
            ((File, "dist/a.json"), "a directory of its own"),
        ] {
            let remedy = remedy_in_layout(&[found], true);
            assert!(remedy.contains(expected), "{remedy}");
        }
    }

    #[test]
    fn suggested_data_is_valid() {
        const OWN_DIRECTORY: &str = "a directory of its own";
        for (found, expected) in [
            (
                &[(Database, "var/shop.db"), (Directory, "media")][..],
                "add Data('shop', 'var/shop.db'), Data('media', 'media') to",
            ),
            (
                &[(Database, "storage/a.db"), (Directory, "storage")],
                "add Data('storage', 'storage') to",
            ),
            (&[(EphemeralKind::ServerDatabase, "pg")], "Data('pg', 'pg')"),
            (&[(Directory, "index.ms")], "Data('index', 'index.ms/')"),
            (&[(Directory, ".data")], "Data('data', '.data')"),
            (&[(Directory, "/app/files")], "Data('files', '/app/files')"),
            (&[(Database, "/app/shop.db")], OWN_DIRECTORY),
            (&[(Database, "orders")], OWN_DIRECTORY),
            (&[(MixedDirectory, "/app")], OWN_DIRECTORY),
            (
                &[(Database, "src/a.db"), (MixedDirectory, "src")],
                "add Data('a', 'src/a.db') to the job's data, make",
            ),
            (&[(File, "db.json")], OWN_DIRECTORY),
            (&[(Database, "linked.json")], OWN_DIRECTORY),
        ] {
            let remedy = remedy_for(found);
            assert!(remedy.contains(expected), "{remedy}");
        }
    }
}
