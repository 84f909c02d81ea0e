//! Node.js projects: npm, pnpm and Yarn.

use super::project::{Project, Stage, mentions, read};
use crate::args::default_file::is_file;
use serde_json::Value;
use std::path::Path;

/// The package managers and their lock files, by precedence.
const LOCK_FILES: [(&str, &str); 4] = [
    ("npm", "npm-shrinkwrap.json"),
    ("npm", "package-lock.json"),
    ("yarn", "yarn.lock"),
    ("pnpm", "pnpm-lock.yaml"),
];
/// The scripts that `npm ci` runs.
const LIFECYCLE: &str =
    "preinstall install postinstall prepublish preprepare prepare postprepare dependencies";
/// Puts the pinned package manager in `PATH`, for scripts and tasks.
const ENABLE: &str =
    "mkdir -p node_modules/.bin && corepack enable --install-directory node_modules/.bin";

/// Adds the build, and returns the likely command of the server.
pub(super) fn add(project: &mut Project) -> Result<Option<String>, String> {
    let Some(text) = read("package.json")? else {
        return Ok(None);
    };
    let package: Value =
        serde_json::from_str(&text).map_err(|error| format!("package.json: {error}"))?;
    let manager = add_install(
        project,
        package["packageManager"].as_str().unwrap_or_default(),
    );
    if package["scripts"]["build"].is_string() {
        project.step(Stage::Script, &format!("{manager} run build"));
    } else if !package["workspaces"].is_null() || is_file("pnpm-workspace.yaml") {
        project.note(
            "package.json has no build script: add a step for each workspace that needs one.",
        );
    }
    if package["dependencies"]["next"].is_string() {
        project.ignored.push("/.next");
    }
    if is_file(".npmrc") {
        project.note(
            "The build reads .npmrc, which is uploaded: pass tokens as a Secret in the step's env.",
        );
    }
    if package["scripts"]["start"].is_string() {
        return Ok(Some(format!("{manager} start")));
    }
    // With Plug'n'Play, only Yarn can locate the dependencies.
    let node = if manager == "yarn" {
        "yarn node"
    } else {
        "node"
    };
    let main = ["server.js", "index.js", "app.js"]
        .into_iter()
        .find(|it| is_file(it));
    Ok(main.map(|it| format!("{node} {it}")))
}

/// Adds the step that installs the dependencies, and returns the package manager.
fn add_install(project: &mut Project, declared: &str) -> &'static str {
    let pinned = LOCK_FILES.into_iter().find(|it| declared.starts_with(it.0));
    let mut locks = LOCK_FILES.into_iter().filter(|it| is_file(it.1));
    let lock = locks.find(|it| pinned.is_none_or(|pinned| pinned.0 == it.0));
    let manager = pinned.or(lock).map_or("npm", |it| it.0);
    let (arguments, inputs) = match lock {
        None => ("install", None),
        Some(("npm", file)) => ("ci", npm_inputs(file)),
        Some(("yarn", file)) if mentions(file, "__metadata:") => ("install --immutable", None),
        Some(_) => ("install --frozen-lockfile", None),
    };
    let stage = inputs.map_or(Stage::Install, Stage::InstallFrom);
    if pinned.is_some() && manager != "npm" {
        project.tools.push("corepack");
        project.step(
            stage,
            &format!("corepack {manager} {arguments} && {ENABLE} {manager}"),
        );
    } else {
        project.tools.push(manager);
        project.step(stage, &format!("{manager} {arguments}"));
    }
    manager
}

/// Returns the files that `npm ci` reads, or `None` if it may read others.
fn npm_inputs(lock_file: &str) -> Option<Vec<String>> {
    let parse = |file: &str| serde_json::from_slice::<Value>(&std::fs::read(file).ok()?).ok();
    let mut inputs = vec![lock_file.to_owned()];
    for (directory, locked) in parse(lock_file)?["packages"].as_object()? {
        // A dependency's script may read the project, as Prisma's does. Optional ones are native add-ons.
        if locked["hasInstallScript"] == true && locked["optional"] != true {
            return None;
        }
        if directory.contains("node_modules/") {
            continue;
        }
        let file = Path::new(directory)
            .join("package.json")
            .to_str()?
            .to_owned();
        let package = parse(&file)?;
        let has_script = LIFECYCLE
            .split(' ')
            .any(|it| package["scripts"][it].is_string());
        // npm links a workspace's programs only if they exist.
        let has_programs = !directory.is_empty() && !locked["bin"].is_null();
        let is_add_on = Path::new(directory).join("binding.gyp").exists();
        if has_script || has_programs || is_add_on || directory.starts_with("..") {
            return None;
        }
        inputs.push(file);
    }
    inputs.extend(is_file(".npmrc").then(|| ".npmrc".to_owned()));
    // Settings such as `cafile` name further files.
    let has_paths = mentions(".npmrc", "file") || inputs.iter().any(|it| mentions(it, "\"file:"));
    (!has_paths && !Path::new("patches").exists()).then_some(inputs)
}
