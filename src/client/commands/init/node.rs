//! Node.js projects: npm, pnpm and Yarn, with Prisma and the common frameworks.

use super::project::{Project, Stage};
use super::tree::{file_contains, first_capture, join_within_project, read, read_or_empty, regex};
use super::version::{Pin, Runtime, TOOL_VERSIONS, tool_version};
use super::{data, npm};
use crate::args::default_file::is_file;
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::Path;

/// The package managers and their lock files, by precedence.
const LOCK_FILES: [(&str, &str); 4] = [
    ("npm", "npm-shrinkwrap.json"),
    ("npm", "package-lock.json"),
    ("yarn", "yarn.lock"),
    ("pnpm", "pnpm-lock.yaml"),
];
/// Node.js has no Corepack from version 25 on. The host's is preferred, because the latest needs a recent Node.js.
const PROVIDE_COREPACK: &str = "PATH=$PATH:~/.corepack/node_modules/.bin; command -v corepack || \
    (mkdir ~/.corepack && cd ~/.corepack && echo {} > package.json && npm install corepack)";
/// Puts the pinned package manager in `PATH`, for scripts and tasks.
const ENABLE: &str =
    "mkdir -p node_modules/.bin && corepack enable --install-directory node_modules/.bin";
const NODE: Runtime<'_> = Runtime {
    name: "Node.js",
    program: "node",
    prefix: "v",
};
/// The `start` scripts that run a development server.
const DEVELOPMENT_SERVER: &str = r"(?x)
    \b( (astro|next|nuxi|nuxt|remix|vitepress)\ dev | (docusaurus|react-scripts)\ start
    | (ng|vue-cli-service|webpack)\ serve | gatsby\ develop | hexo\ server | webpack-dev-server
    | eleventy\ .*--serve )\b | ^(npx\ )?parcel($|\ [^b]) | ^(npx\ )?vite(\ dev|\ serve|\ --.*)?$";
/// Other scripts that are probably meant for development.
const DEVELOPMENT_SCRIPT: &str =
    r"--(serve|watch)\b|(^|[ :/])(dev|develop|nodemon|ts-node-dev)($|[ :])";
/// The output directories of the generators of static sites, by the command in their `build` script.
const STATIC_SITE_GENERATORS: [(&str, &str); 8] = [
    ("astro build", "dist"),
    ("docusaurus build", "build"),
    ("eleventy", "_site"),
    ("gatsby build", "public"),
    ("hexo generate", "public"),
    ("parcel build", "dist --single"),
    ("react-scripts build", "build --single"),
    ("vue-cli-service build", "dist --single"),
];
/// Where the server of a static site is installed, apart from the project's packages.
const SITE_SERVER_DIRECTORY: &str = ".static-server";

const PRISMA_SCHEMA: &str = "prisma/schema.prisma";

/// The project's `package.json`.
pub(super) struct Package {
    json: Value,
    manager: &'static str,
}

/// Adds the build, and returns the package.
pub(super) fn add_build(project: &mut Project) -> Result<Option<Package>, String> {
    let Some(text) = read("package.json")? else {
        return Ok(None);
    };
    let json: Value =
        serde_json::from_str(&text).map_err(|error| format!("package.json: {error}"))?;
    project.has_node = true;
    add_version_check(project, &json);
    let manager = add_install(project, &json);
    let package = Package { json, manager };
    project.disposable.push("node_modules".to_owned());
    // Next.js caches pages over those of its build, which would be conflicts. The rest of `.next` must stay, because
    // the standalone server works there.
    if package.has_dependency("next") {
        let caches = [".next/cache", ".next/server", ".next/standalone/.next"];
        project.disposable.extend(caches.map(str::to_owned));
    }
    package.create_env_files(project);
    // Since version 7, no install script generates the client.
    if package.has_prisma() {
        project.step(Stage::Script, &package.program_command("prisma generate"));
    }
    let mut scripts = ["build", "compile"].into_iter();
    if let Some(name) = scripts.find(|it| package.script(it).is_some()) {
        project.step(Stage::Script, &format!("{manager} run {name}"));
    } else if !package.json["workspaces"].is_null() || is_file("pnpm-workspace.yaml") {
        project.note(
            "package.json has no build script: add a step for each workspace that needs one.",
        );
    }
    if npm::has_settings() {
        project.note("The build reads .npmrc, so keep tokens out of it: pass them as a Secret in the step's env.");
    } else if is_file(".npmrc") {
        project.note(
            "Git ignores .npmrc, so the build lacks it: pass its settings in the step's env.",
        );
    }
    Ok(Some(package))
}

fn add_version_check(project: &mut Project, json: &Value) {
    let engine = json["engines"]["node"].as_str().unwrap_or_default();
    match Pin::first(&[
        (".nvmrc", &read_or_empty(".nvmrc")),
        (".node-version", &read_or_empty(".node-version")),
        (TOOL_VERSIONS, &tool_version("node(?:js)?")),
        ("package.json", engine),
    ]) {
        Some(pin) => pin.require(&NODE, project),
        None if is_file(".nvmrc") => {
            project.note(".nvmrc has no version number, so check the hosts' Node.js yourself.");
        }
        None => {}
    }
}

/// Adds the steps that install the dependencies, and returns the package manager.
fn add_install(project: &mut Project, json: &Value) -> &'static str {
    let declared = json["packageManager"].as_str().unwrap_or_default();
    let pinned = LOCK_FILES.into_iter().find(|it| declared.starts_with(it.0));
    let mut locks = LOCK_FILES.into_iter().filter(|it| is_file(it.1));
    let lock = locks.find(|it| pinned.is_none_or(|pinned| pinned.0 == it.0));
    let manager = pinned.or(lock).map_or("npm", |it| it.0);
    if let Some((_, used)) = lock.filter(|_| pinned.is_none())
        && let Some((_, other)) = locks.find(|it| it.0 != manager)
    {
        project.note_lock_files(manager, used, other);
    }
    let arguments = match lock {
        None => "install",
        Some(("yarn", file)) if file_contains(file, "__metadata:") => "install --immutable",
        Some(_) => "install --frozen-lockfile",
    };
    if manager == "npm" {
        project.require_tool(manager);
        npm::add_install_steps(project, json, lock.map(|it| it.1));
    } else if pinned.is_some() {
        project.require_tool("npm");
        let install =
            format!("{PROVIDE_COREPACK} && corepack {manager} {arguments} && {ENABLE} {manager}");
        project.step(Stage::Install, &install);
    } else {
        project.require_tool(manager);
        project.step(Stage::Install, &format!("{manager} {arguments}"));
    }
    manager
}

impl Package {
    /// Node.js exits if the file of `--env-file` is missing. Secrets replace the usual env files. Any other stays
    /// missing, so that the service does not start without its variables.
    fn create_env_files(&self, project: &mut Project) {
        let option =
            regex(r#"--env-file[= ]['"]?(?:\./)?(\.env(?:\.production)?(?:\.local)?)(?:['"\s]|$)"#);
        let scripts = self.json["scripts"].as_object().into_iter().flatten();
        let commands = project
            .processes
            .iter()
            .flat_map(|it| it.command.as_deref());
        let mut names = BTreeSet::new();
        for command in scripts.filter_map(|it| it.1.as_str()).chain(commands) {
            names.extend(option.captures_iter(command).map(|it| it[1].to_owned()));
        }
        if !names.is_empty() {
            let names = Vec::from_iter(names).join(" ");
            project.step(Stage::Script, &format!("touch {names}"));
        }
    }

    /// Adds the migration and the server, unless the project has them.
    pub(super) fn add_processes(&self, project: &mut Project) {
        let migration = ["db:migrate", "migrate"]
            .into_iter()
            .find(|it| self.script(it).is_some());
        if self.has_prisma() {
            self.add_prisma(project);
        } else if let Some(script) = migration {
            project.add_migration_job(&format!("{} run {script}", self.manager));
        }
        if self.has_dependency("@astrojs/node") {
            project.note("Behind a domain, Astro rejects forms unless security.allowedDomains lists that domain.");
        }
        if !project.needs_server() {
            return;
        }
        if let Some(command) = self.server_command() {
            project.add_web_server(&command);
            let start = self
                .script("start")
                .filter(|_| command == format!("{} start", self.manager));
            if start.is_some_and(|it| regex(DEVELOPMENT_SCRIPT).is_match(it)) {
                project.add_urgent_note(
                    "The script 'start' seems to run a development server, which may show drafts, sources or errors to \
                     visitors: give the web job the command for production.",
                );
            }
        } else if let Some(site) = self.static_site() {
            project.is_static = true;
            // With --prefix, npm would not read the host's settings, such as its registry.
            let install = format!(
                "mkdir {SITE_SERVER_DIRECTORY} && cd {SITE_SERVER_DIRECTORY} && echo {{}} > package.json && \
                 npm install sirv-cli@3"
            );
            project.step(Stage::InstallFrom(Vec::new()), &install);
            // Browsers must revalidate a page, because the next build removes the scripts that it names.
            project.add_web_server(&format!(
                "{SITE_SERVER_DIRECTORY}/node_modules/.bin/sirv {site} --host 0.0.0.0 --port $PORT --etag --maxage 0"
            ));
        } else if self.has_dependency("@sveltejs/kit") {
            project.note("SvelteKit needs @sveltejs/adapter-node, whose command is 'node build'.");
        }
    }

    fn add_prisma(&self, project: &mut Project) {
        let schema = read_or_empty(PRISMA_SCHEMA);
        // Up to version 6, the schema has the URL, and a path in it is relative to the schema.
        if regex(r"(?m)^\s*url\s*=").is_match(&schema) {
            project.sqlite_url_base = "prisma";
        }
        let is_sqlite = regex(r#"provider\s*=\s*"sqlite""#).is_match(&schema);
        let has_url =
            project.env.contains_key("DATABASE_URL") || project.secrets.contains("DATABASE_URL");
        if is_sqlite && !schema.contains("\"file:") && !has_url {
            project.set_variable("DATABASE_URL", "file:./production.db");
            project.has_database_server = false;
        }
        for url in data::setting_values("url", &schema) {
            data::declare_database(project, &url);
        }
        if Path::new("prisma/migrations").is_dir() {
            project.add_migration_job(&self.program_command("prisma migrate deploy"));
        } else if is_sqlite {
            project.add_migration_job(&self.program_command("prisma db push"));
        }
    }

    fn server_command(&self) -> Option<String> {
        let manager = self.manager;
        // Nest's `start` compiles the project again.
        if self.script("start:prod").is_some() {
            return Some(format!("{manager} run start:prod"));
        }
        let start = self.script("start");
        if start.is_some_and(|it| !regex(DEVELOPMENT_SERVER).is_match(it)) {
            return Some(format!("{manager} start"));
        }
        if self.builds_with("next build") {
            return Some(self.program_command("next start"));
        }
        let main = if self.has_dependency("nuxt") && !self.builds_with("generate") {
            ".output/server/index.mjs"
        } else if self.has_dependency("@sveltejs/adapter-node") {
            "build"
        } else if self.has_dependency("@astrojs/node") {
            let node = self.program_command("node dist/server/entry.mjs");
            return Some(format!("HOST=0.0.0.0 {node}"));
        } else {
            let files = ["server.js", "index.js", "app.js"];
            // A bundler's entry point may have one of these names too.
            let is_server = |it: &&str| is_file(it) && !file_contains("index.html", it);
            files.into_iter().find(is_server)?
        };
        Some(self.program_command(&format!("node {main}")))
    }

    /// Returns the output directory of a static site, with the option that sends all routes to its one page.
    fn static_site(&self) -> Option<String> {
        if self.has_dependency("nuxt") {
            Some(".output/public".to_owned())
        } else if self.has_dependency("@sveltejs/adapter-static") {
            Some("build".to_owned())
        } else if let Some((_, output)) = STATIC_SITE_GENERATORS
            .iter()
            .find(|it| self.builds_with(it.0))
        {
            Some((*output).to_owned())
        } else if self.builds_with("vite build") {
            let config =
                ["js", "mjs", "mts", "ts"].map(|it| read_or_empty(&format!("vite.config.{it}")));
            let path_of = |name| {
                first_capture(
                    &format!(r#"\b{name}:\s*["']([\w.][\w./-]*)["']"#),
                    &config.concat(),
                )
            };
            let root = path_of("root").unwrap_or_default();
            let output =
                join_within_project(&root, path_of("outDir").as_deref().unwrap_or("dist"))?;
            is_file(&join_within_project(&root, "index.html")?)
                .then(|| format!("{output} --single"))
        } else {
            None
        }
    }

    /// With Plug'n'Play, only Yarn can locate the dependencies.
    fn program_command(&self, command: &str) -> String {
        if self.manager == "yarn" {
            format!("yarn {command}")
        } else {
            command.to_owned()
        }
    }

    fn script(&self, name: &str) -> Option<&str> {
        self.json["scripts"][name].as_str()
    }

    fn builds_with(&self, command: &str) -> bool {
        self.script("build").is_some_and(|it| it.contains(command))
    }

    fn has_dependency(&self, dependency: &str) -> bool {
        let sections = ["dependencies", "devDependencies"];
        sections
            .iter()
            .any(|it| self.json[it][dependency].is_string())
    }

    fn has_prisma(&self) -> bool {
        self.has_dependency("prisma") && is_file(PRISMA_SCHEMA)
    }
}
