//! Packs the `Files` of jobs and uploads them.

mod archive;
mod bytecode;
mod checkout;
mod credentials;
mod ignore;
mod parts;
mod review;
mod selection;
mod tree;

#[cfg(test)]
mod clean_tests;
#[cfg(test)]
mod tests;

pub(crate) use archive::Archive;
pub(crate) use checkout::git_paths;
pub(crate) use credentials::{is_env_file, is_example};
pub(crate) use selection::is_git_ignored;

use crate::exit::{CommandError, Exit, Outcome};
use crate::jobfile::{LoadedJob, LoadedKey, build_steps, templates};
use crate::session::{Session, configuration_error};
use crate::task::wire_runtime;
use crate::transport::scheduler::Upload;
use crate::tty::progress_bar;
use archive::Usage;
use aurora_archive::Listing;
use aurora_base::{format, terminal};
use aurora_thrift::api::{Bundle, RuntimeConfig};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tree::Tree;

/// The scheduler's default limit. Smaller trees are packed without contacting it.
const DEFAULT_LIMIT: u64 = 256 << 20;

/// Agents reject archives with more entries.
const ENTRIES_MAX: usize = 200_000;

/// The archives of one command, so that jobs with the same `Files` get the same content.
#[derive(Default)]
pub(crate) struct ArchiveCache {
    packed: BTreeMap<Tree, Arc<Archive>>,
    /// The warnings so far.
    warned: BTreeSet<String>,
    /// Whether the command reviews uploads as part of its plan.
    pub(crate) is_planned: bool,
}

/// Packs the `Files` and then the build inputs of a job from `job_file`, and adds their digests to its configuration.
pub(crate) fn pack(
    session: &mut Session<'_, '_>,
    job_file: &Path,
    job: &mut LoadedJob,
) -> Outcome<()> {
    let base = job_file.parent().filter(|it| !it.as_os_str().is_empty());
    let (base, outputs) = (base.unwrap_or(Path::new(".")), build_outputs(job));
    let key = job.key.clone();
    let has_steps = wire_runtime(&job.config).is_some_and(|it| it.build_steps.is_some());
    let has_parts = job.job["clean_workdir"] == true;
    let items = job.job["files"].as_array().cloned().unwrap_or_default();
    let mut packed = |given: &str, to: Option<&str>, uses_gitignore: bool| {
        let mut tree = Tree::new(base, given)?;
        tree.uses_gitignore = uses_gitignore;
        tree.omits_dependencies = has_steps;
        tree.has_parts = has_parts;
        if let Some(to) = to {
            tree = tree.moved(to)?;
        }
        tree = tree.without(&outputs)?.cleaned(job_file)?;
        cached_or_packed(session, &key, tree)
    };
    for item in &items {
        // The other items are secrets.
        let Some(given) = item["path"].as_str() else {
            continue;
        };
        let failed = |reason: String| invalid(&key, &format!("Files('{given}'): {reason}"));
        let archive = packed(given, item["to"].as_str(), item["gitignore"] == true)
            .map_err(|it| failed(it + &missing_path_hint(base, given)))?;
        if has_parts && job.archives.iter().any(|it| it.path == archive.path) {
            // The scheduler would take the two for the parts of one upload.
            let path = &archive.path;
            return Err(failed(format!(
                "another Files has the path '{path}'; remove one, or change its `to`"
            )));
        }
        let is_rendered = item["render"] == true;
        if is_rendered {
            scan_templates(job, &archive).map_err(|it| failed(it.to_string()))?;
        }
        for bundle in archive.bundles() {
            runtime_mut(job).files.push(Bundle {
                is_rendered: is_rendered.then_some(true),
                ..bundle
            });
        }
        job.archives.push(archive);
    }
    // A directory among the inputs of a step must not bring back what the upload omits.
    let has_uploads = items.iter().any(|it| it["path"].is_string());
    let uses_gitignore = items.iter().any(|it| it["gitignore"] == true) || !has_uploads;
    for (at, step) in build_steps(&job.job).to_vec().iter().enumerate() {
        for given in strings(&step["inputs"]) {
            let failed = |reason| invalid(&key, &format!("Build input '{given}': {reason}"));
            let archive = packed(given, None, uses_gitignore).map_err(failed)?;
            if let Some(build) = runtime_mut(job).builds_mut().nth(at) {
                build.inputs.extend(archive.bundles());
            }
            job.archives.push(archive);
        }
    }
    job.source.has_unread_templates = false;
    Ok(())
}

fn runtime_mut(job: &mut LoadedJob) -> &mut RuntimeConfig {
    let task = job.config.task_config.get_or_insert_default();
    task.runtime.get_or_insert_default()
}

fn strings(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
}

fn build_outputs(job: &LoadedJob) -> Vec<PathBuf> {
    let outputs = build_steps(&job.job)
        .iter()
        .flat_map(|it| strings(&it["output"]))
        .map(tree::normalized);
    outputs.filter(|it| !it.as_os_str().is_empty()).collect()
}

/// Checks the references in rendered files, and adds what they need to the job.
fn scan_templates(job: &mut LoadedJob, archive: &Archive) -> io::Result<()> {
    archive.read(|entry| {
        if !entry.header().entry_type().is_file() {
            return Ok(());
        }
        let mut content = Vec::new();
        entry.read_to_end(&mut content)?;
        let name = archive.tree.source_of(&entry.path()?);
        let name = archive.tree.shown(&name);
        templates::scan(job, &name, &content).map_err(io::Error::other)
    })
}

fn cached_or_packed(
    session: &mut Session<'_, '_>,
    key: &LoadedKey,
    tree: Tree,
) -> Result<Arc<Archive>, String> {
    if let Some(archive) = session.archives.packed.get(&tree) {
        return Ok(Arc::clone(archive));
    }
    let usage = Usage::measure(&tree)?;
    if usage.size > DEFAULT_LIMIT {
        let limit = scheduler_limit(session, key).unwrap_or(DEFAULT_LIMIT);
        if usage.size > limit {
            return Err(usage.over_limit(usage.size, limit));
        }
    }
    if usage.count > ENTRIES_MAX {
        let count = usage.count;
        return Err(format!(
            "{count} entries exceed the limit of {ENTRIES_MAX}; exclude some in .auroraignore"
        ));
    }
    for path in &usage.skipped {
        let path = path.display();
        session.ctx.warn(&format!(
            "Skipping {path}: not a file, directory or symbolic link"
        ));
    }
    let archive = Arc::new(Archive::pack(&tree, usage)?);
    session.archives.packed.insert(tree, Arc::clone(&archive));
    Ok(archive)
}

fn scheduler_limit(session: &mut Session<'_, '_>, key: &LoadedKey) -> Option<u64> {
    let (scheduler, _) = session.connect(&key.cluster).ok()?;
    scheduler.bundle_limit(&route(key, &"0".repeat(64)))
}

/// Fails if the uploads of a job would leak credentials, or lack files of their checkout.
pub(crate) fn check_selection(job: &LoadedJob) -> Outcome<()> {
    // The message omits the job, so that a plan shows it once for all jobs with the same files.
    review::check_selection(&job.archives).map_err(CommandError::failure)
}

/// Returns the warnings about a job's uploads that this command has not had yet. Fails if the job could not run.
pub(crate) fn review(session: &mut Session<'_, '_>, job: &LoadedJob) -> Outcome<Vec<String>> {
    let rejected = |reason| CommandError::failure(format!("{}: {reason}", job.key));
    let mut warnings = review::check(job).map_err(rejected)?;
    warnings.retain(|it| session.archives.warned.insert(it.clone()));
    Ok(warnings)
}

/// Runs [`check_selection`], and prints the result of [`review()`] to stderr.
pub(crate) fn warn(session: &mut Session<'_, '_>, job: &LoadedJob) -> Outcome<()> {
    check_selection(job)?;
    for warning in review(session, job)? {
        session.ctx.print_error(&format!("Warning: {warning}"));
    }
    Ok(())
}

/// Compares the uploads of a job with the `deployed` digests, and returns the paths for each kind of change.
pub(crate) fn changes(
    session: &mut Session<'_, '_>,
    job: &LoadedJob,
    deployed: &[String],
) -> Outcome<[(&'static str, Vec<String>); 3]> {
    let failed = |exit, reason: String| {
        let message = format!(
            "Cannot list the files of {}: {reason}\nThis needs schedulers that have the deployed files. Nothing was changed.",
            job.key
        );
        CommandError::new(exit, message)
    };
    let (mut old, mut new) = (Listing::new(), Listing::new());
    for digest in deployed {
        let (scheduler, ctx) = session.connect(&job.key.cluster)?;
        let page = scheduler.read_page(ctx, &format!("{}/entries", route(&job.key, digest)));
        let listing = serde_json::from_slice(&page.map_err(|it| failed(it.exit, it.message))?);
        old.append(&mut listing.map_err(|it| failed(Exit::Api, it.to_string()))?);
    }
    for archive in &job.archives {
        let unreadable = |it| CommandError::failure(format!("Cannot list {}: {it}", archive.path));
        new.append(&mut archive.list().map_err(unreadable)?);
    }
    let only = |a: &Listing, b: &Listing| {
        a.keys()
            .filter(|it| !b.contains_key(*it))
            .cloned()
            .collect()
    };
    let changed = new
        .iter()
        .filter(|(path, it)| old.get(*path).is_some_and(|old| old != *it));
    Ok([
        ("added", only(&new, &old)),
        ("changed", changed.map(|it| it.0.clone()).collect()),
        ("removed", only(&old, &new)),
    ])
}

/// Names the `deployed` files that still exist here, but that the job no longer uploads.
pub(crate) fn newly_ignored(
    session: &mut Session<'_, '_>,
    job: &LoadedJob,
    deployed: &[String],
) -> Option<String> {
    // Without the permission to list the deployed files, the plan still has its general note.
    let [_, _, (_, mut removed)] = changes(session, job, deployed).ok()?;
    removed.retain(|path| {
        job.archives
            .iter()
            .any(|it| it.tree.leaves_out(Path::new(path)))
    });
    removed.first()?;
    review::truncate_names(&mut removed);
    Some(removed.join(", "))
}

/// Like [`newly_ignored`], but only the files that the default of `gitignore` excludes.
pub(crate) fn newly_ignored_by_git(
    session: &mut Session<'_, '_>,
    job: &LoadedJob,
    deployed: &aurora_model::RuntimeConfig,
) -> Outcome<Option<String>> {
    let stated = &job.source.omitted.gitignore_except;
    let uploads = job.job["files"].as_array().into_iter().flatten();
    let uploads = uploads.filter_map(|it| it["path"].as_str());
    let is_stated = Vec::from_iter(uploads.map(|path| stated.iter().any(|it| it == path)));
    // The inputs of a build follow the uploads, and take the field from them.
    let inputs = std::iter::repeat(!is_stated.is_empty() && !is_stated.contains(&false));
    let archives = job.archives.iter().zip(is_stated.into_iter().chain(inputs));
    let archives = Vec::from_iter(archives.filter_map(|(it, is_stated)| {
        (!is_stated && it.tree.uses_gitignore && it.tree.source.is_dir()).then_some(it)
    }));
    // An upload that the file no longer names was removed by its user.
    let earlier = deployed
        .bundles()
        .filter(|bundle| archives.iter().any(|it| it.path == bundle.path));
    let digests = Vec::from_iter(earlier.map(|it| it.digest.clone()));
    if digests.is_empty() {
        return Ok(None);
    }
    let [_, _, (_, removed)] = changes(session, job, &digests)?;
    let removed = Vec::from_iter(removed.iter().map(PathBuf::from));
    let mut found = BTreeMap::new();
    for tree in archives.iter().map(|it| &it.tree) {
        for target in tree
            .successors_of(&removed)
            .map_err(CommandError::failure)?
        {
            found.insert(
                target.to_string_lossy().into_owned(),
                tree.shown(&tree.source_of(&target)),
            );
        }
    }
    for archive in &job.archives {
        let uploaded = archive
            .list()
            .map_err(|it| CommandError::failure(it.to_string()))?;
        found.retain(|path, _| !uploaded.contains_key(path));
    }
    let mut names = Vec::from_iter(found.into_values());
    review::truncate_names(&mut names);
    Ok((!names.is_empty()).then(|| names.join(", ")))
}

/// Uploads the archives of a job that the scheduler does not have yet.
pub(crate) fn upload(session: &mut Session<'_, '_>, job: &LoadedJob) -> Outcome<()> {
    if !session.archives.is_planned {
        warn(session, job)?;
    }
    for archive in &job.archives {
        upload_missing_parts(session, &job.key, archive)?;
    }
    Ok(())
}

fn upload_missing_parts(
    session: &mut Session<'_, '_>,
    key: &LoadedKey,
    archive: &Archive,
) -> Outcome<()> {
    let (scheduler, ctx) = session.connect(&key.cluster)?;
    let mut sent = 0;
    for part in &archive.parts {
        let route = route(key, &part.digest);
        let status = scheduler.bundle_status(ctx, &route)?;
        if status.is_stored {
            continue;
        }
        if let Some(limit) = status.limit.filter(|limit| archive.size > *limit) {
            let reason = archive.usage.over_limit(archive.size, limit);
            return Err(invalid(
                key,
                &format!("Files('{}'): {reason}", archive.path),
            ));
        }
        let template = "Uploading {msg} {wide_bar} {bytes}/{total_bytes} ({eta})";
        let mut name = terminal::escape(&archive.path).into_owned();
        if archive.parts.len() > 1 {
            name += &format!(" ({}%)", 100 * part.offset / archive.size);
        }
        let upload = Upload {
            file: &archive.file,
            offset: part.offset,
            size: part.size,
            progress: progress_bar(ctx, template, part.size).with_message(name),
        };
        scheduler.put_bundle(ctx, &route, &upload)?;
        sent += part.size;
    }
    if sent > 0 {
        let mut size = format::bytes(sent);
        if sent < archive.size {
            size += &format!(" of {}", format::bytes(archive.size));
        }
        ctx.info(&format!("Uploaded {} ({size})", archive.path));
    }
    Ok(())
}

fn route(key: &LoadedKey, digest: &str) -> String {
    format!(
        "bundles/{}/{}/{}/{digest}",
        key.role, key.environment, key.name
    )
}

/// Returns the end of the error for a path that does not exist.
fn missing_path_hint(base: &Path, given: &str) -> String {
    let path = base.join(given);
    if path.symlink_metadata().is_ok() {
        return String::new();
    }
    if given.contains(':') {
        return "; to choose the destination, write Files('SOURCE', to='DESTINATION')".to_owned();
    }
    if given.contains('*') {
        return "; patterns are not expanded: write files='.', and list what to omit in .auroraignore".to_owned();
    }
    if given.split([' ', ',']).all(|it| base.join(it).exists()) {
        return "; for several files, write a list: files=['FIRST', 'SECOND']".to_owned();
    }
    let siblings = crate::args::default_file::visible_entries(
        &path.parent().unwrap_or(base).to_string_lossy(),
    );
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    match aurora_base::argv::nearest(&name, siblings.iter().map(String::as_str)) {
        Some(near) => format!("; did you mean '{near}'?"),
        None => "; create it, or correct the path, which is relative to the job file".to_owned(),
    }
}

fn invalid(key: &LoadedKey, reason: &str) -> CommandError {
    configuration_error(&format!("{key}: {reason}"))
}
