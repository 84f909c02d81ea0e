//! Python projects: pip, uv and Django.

use super::project::{Project, Stage, capture, entries, mentions, read};
use crate::args::default_file::is_file;
use std::path::Path;

const REQUIREMENTS: &str = "requirements.txt";
const PIP_INSTALL: &str = "python3 -m venv .venv && .venv/bin/pip install";
/// A line with a URL or a package name. Such a name can also be that of a local archive.
const REMOTE: &str = r"^(\w[\w.-]*|[^/]*https?://.*)(\[.*\])?\s*([<>=!~;\\].*)?$";

/// Adds the build, and returns the likely command of the server.
pub(super) fn add(project: &mut Project) -> Result<Option<String>, String> {
    let manifest = read("pyproject.toml")?.unwrap_or_default();
    let mut files = vec!["pyproject.toml".to_owned(), "setup.py".to_owned()];
    let is_unlocked_uv = manifest.contains("[tool.uv") && !is_file(REQUIREMENTS);
    if is_file("uv.lock") || is_unlocked_uv {
        project.tools.push("uv");
        let locked = if is_file("uv.lock") { " --locked" } else { "" };
        project.step(Stage::Install, &format!("uv sync{locked} --no-dev"));
    } else if is_file(REQUIREMENTS) {
        project.tools.push("python3 with venv");
        files.clear();
        let is_complete = collect_requirements(Path::new(REQUIREMENTS), &mut files)?;
        let stage = if is_complete {
            Stage::InstallFrom(files.clone())
        } else {
            Stage::Install
        };
        project.step(stage, &format!("{PIP_INSTALL} -r {REQUIREMENTS}"));
    } else if manifest.contains("[project]")
        || manifest.contains("[build-system]")
        || is_file("setup.py")
    {
        project.tools.push("python3 with venv");
        project.step(Stage::Install, &format!("{PIP_INSTALL} ."));
    } else {
        return Ok(None);
    }
    let site = entries(".")
        .into_iter()
        .find(|it| is_file(&format!("{it}/wsgi.py")));
    if is_file("manage.py") {
        if site.as_deref().is_some_and(has_static_root) {
            project.step(Stage::Script, "python manage.py collectstatic --noinput");
            // `collectstatic --clear` is no remedy: it could delete live files from a storage outside the sandbox.
            project.note("List a local STATIC_ROOT in .auroraignore, or collectstatic keeps its outdated files.");
        } else {
            project.note("No STATIC_ROOT was found in the settings, so the build does not run collectstatic.");
        }
    }
    let has = |package| files.iter().any(|it| mentions(it, package));
    let module = ["app", "main", "server"]
        .into_iter()
        .find(|it| is_file(&format!("{it}.py")));
    Ok(match (site, module) {
        (Some(site), _) if has("gunicorn") => Some(format!("gunicorn {site}.wsgi")),
        (_, Some(it)) if has("uvicorn") || has("fastapi[standard") => {
            Some(format!("uvicorn {it}:app --host 0.0.0.0 --port $PORT"))
        }
        (_, Some(it)) if has("gunicorn") => Some(format!("gunicorn {it}:app")),
        (_, Some(it)) => Some(format!("python {it}.py")),
        (_, None) => capture(r"\[project\.scripts\]\s+([\w-]+)", &manifest),
    })
}

fn has_static_root(site: &str) -> bool {
    [site.to_owned(), format!("{site}/settings")]
        .iter()
        .any(|directory| {
            entries(directory)
                .iter()
                .any(|it| mentions(&format!("{directory}/{it}"), "STATIC_ROOT"))
        })
}

/// Collects a requirements file and those that it includes. Returns whether pip reads nothing else in the project.
fn collect_requirements(path: &Path, files: &mut Vec<String>) -> Result<bool, String> {
    let Some(name) = name_in_project(path) else {
        return Ok(false);
    };
    if files.contains(&name) {
        return Ok(true);
    }
    let text = read(&name)?.unwrap_or_default();
    files.push(name);
    let mut is_complete = !path.ancestors().any(Path::is_symlink);
    for line in text.lines() {
        let line = line.split('#').next().unwrap_or_default().trim();
        if line.is_empty() || line.starts_with("--hash") {
            continue;
        }
        is_complete &= match capture(r"^(?:-r|-c|--requirement|--constraint)[\s=]*(\S+)", line) {
            Some(file) => collect_requirements(&path.with_file_name(file), files)?,
            None => capture(REMOTE, line).is_some_and(|it| !is_file(&it)),
        };
    }
    Ok(is_complete)
}

fn name_in_project(path: &Path) -> Option<String> {
    let (root, path) = (std::env::current_dir().ok()?, path.canonicalize().ok()?);
    Some(path.strip_prefix(root).ok()?.to_str()?.to_owned())
}
