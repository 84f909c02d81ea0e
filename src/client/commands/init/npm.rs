//! Splits npm's install into build steps, so that an edit of the project reruns as few steps as possible.

use super::project::{Project, Stage};
use super::tree::file_contains;
use crate::args::default_file::is_file;
use crate::files::is_git_ignored;
use serde_json::Value;
use std::path::Path;

/// The scripts that run when a package is installed.
const INSTALL_SCRIPTS: [&str; 3] = ["preinstall", "install", "postinstall"];
/// The other scripts that an install runs.
const PREPARE_SCRIPTS: [&str; 3] = ["prepublish", "prepare", "dependencies"];
/// Packages whose install scripts only provide their own binaries or print a message. `@prisma/client` is not listed,
/// because its script reads the project's schema.
const SELF_CONTAINED_PACKAGES: &str = "@nestjs/core @parcel/watcher @prisma/engines @scarf/scarf @sentry/cli \
     @swc/core @tailwindcss/oxide argon2 bcrypt better-sqlite3 bufferutil canvas core-js core-js-pure es5-ext \
     esbuild prisma protobufjs sharp sqlite3 unrs-resolver utf-8-validate workerd";

/// Adds the build steps that install the npm dependencies.
pub(super) fn add_install_steps(project: &mut Project, package: &Value, lock_file: Option<&str>) {
    let install = if lock_file.is_some() {
        "npm ci"
    } else {
        "npm install"
    };
    let lock = lock_file.and_then(parse).unwrap_or_default();
    let has_script = |name: &&str| package["scripts"][*name].is_string();
    // Since npm 12, `npm rebuild` skips the project's own scripts.
    let has_own_scripts = INSTALL_SCRIPTS.iter().any(has_script) || is_file("binding.gyp");
    let Some(inputs) = install_input_files(package, lock_file, &lock).filter(|_| !has_own_scripts)
    else {
        project.step(Stage::Install, install);
        return;
    };
    let prepare = Vec::from_iter(PREPARE_SCRIPTS.into_iter().filter(has_script));
    // Without a lock file, npm's record of the local install names the packages.
    let installed =
        parse(lock_file.unwrap_or("node_modules/.package-lock.json")).unwrap_or_default();
    if prepare.is_empty() && is_self_contained(&installed) {
        project.step(Stage::InstallFrom(inputs), install);
        return;
    }
    // The scripts may read the project, so they run after every edit. The packages are not downloaded again.
    let download = format!("{install} --ignore-scripts");
    project.step(Stage::InstallFrom(inputs), &download);
    let mut scripts = "npm rebuild".to_owned();
    scripts.extend(prepare.iter().map(|it| format!(" && npm run {it}")));
    project.step(Stage::Install, &scripts);
}

/// Whether the build gets `.npmrc`. A build input is uploaded even if Git ignores it, and an ignored `.npmrc` often
/// contains a token.
pub(super) fn has_settings() -> bool {
    is_file(".npmrc") && !is_git_ignored(Path::new("."), Path::new(".npmrc"))
}

fn parse(file: &str) -> Option<Value> {
    let bytes = std::fs::read(file).ok()?;
    serde_json::from_slice(bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&bytes)).ok()
}

/// Whether the lock file shows that no dependency has a script that reads the project. Always false for version 1 of
/// the lock file format, which lacks this information.
fn is_self_contained(lock: &Value) -> bool {
    let is_harmless = |(directory, locked): (&String, &Value)| {
        let name = directory.rsplit("node_modules/").next().unwrap_or_default();
        // Optional dependencies are native add-ons.
        locked["hasInstallScript"] != true
            || locked["optional"] == true
            || SELF_CONTAINED_PACKAGES.split(' ').any(|it| it == name)
    };
    let packages = lock["packages"].as_object();
    packages.is_some_and(|it| it.iter().all(is_harmless))
}

/// Returns the files that an install without scripts reads, or `None` if the install may read other files.
fn install_input_files(
    package: &Value,
    lock_file: Option<&str>,
    lock: &Value,
) -> Option<Vec<String>> {
    let mut inputs = Vec::from_iter(lock_file.map(str::to_owned));
    inputs.push("package.json".to_owned());
    let packages = lock["packages"].as_object();
    if packages.is_none() && !package["workspaces"].is_null() {
        return None;
    }
    for (directory, locked) in packages.into_iter().flatten() {
        if directory.is_empty() || directory.contains("node_modules/") {
            continue;
        }
        let file = format!("{directory}/package.json");
        let workspace = parse(&file)?;
        let mut scripts = INSTALL_SCRIPTS.iter().chain(&PREPARE_SCRIPTS);
        let has_script = scripts.any(|it| workspace["scripts"][it].is_string());
        // npm links a workspace's programs only if they exist.
        let has_programs = !locked["bin"].is_null();
        let is_add_on = Path::new(directory).join("binding.gyp").exists();
        if has_script || has_programs || is_add_on || directory.starts_with("..") {
            return None;
        }
        inputs.push(file);
    }
    inputs.extend(has_settings().then(|| ".npmrc".to_owned()));
    // Settings such as `cafile` name further files.
    let has_paths =
        file_contains(".npmrc", "file") || inputs.iter().any(|it| file_contains(it, "\"file:"));
    // In `package.json`, a dependency on a local path needs no `file:` prefix, and there may be no lock file.
    let sections = ["dependencies", "devDependencies"].into_iter();
    let mut ranges = sections.flat_map(|it| package[it].as_object()).flatten();
    let has_paths =
        has_paths || ranges.any(|it| it.1.as_str().is_some_and(|it| it.starts_with('.')));
    (!has_paths && !Path::new("patches").exists()).then_some(inputs)
}
