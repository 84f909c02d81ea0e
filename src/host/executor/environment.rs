//! The environment of a task's processes: minimal, and identical on every host.

use super::confined::exists_for;
use super::engine;
use super::flags::ExecutorFlags;
use super::layout::SandboxLayout;
use super::mustache::fill_once;
use super::paths;
use super::root::ImageSpec;
use super::secrets::Secrets;
use aurora_model::SecretFile;
use aurora_protocol::order::{Identity, Order};
use std::path::Path;

/// A file in the working directory that each shell sources before its command.
const PROFILE_FILE: &str = ".thermos_profile";
/// The default locale variable and its default value.
const LOCALE: (&str, &str) = ("LANG", "C.UTF-8");
/// Used when the environment has no `PATH`.
const PATH: (&str, &str) = ("PATH", aurora_forwarder::nft::SYSTEM_PATH);
/// The variables that determine the character encoding.
const ENCODING: [&str; 3] = ["LC_ALL", "LC_CTYPE", LOCALE.0];

/// The variables of a task's processes. The executor never applies them to itself, as it may be root. Not `Debug`,
/// because it holds secrets.
#[derive(Default)]
pub(super) struct Environment {
    /// From the executor's own environment, or the image.
    inherited: Vec<(String, String)>,
    /// From the job. These override all others.
    job: Vec<(String, String)>,
    /// The variables of these get their paths.
    secret_files: Vec<SecretFile>,
    /// Their programs come first in the inherited `PATH`.
    build_outputs: Vec<String>,
    layout: SandboxLayout,
    /// Whether the task is a build step, or runs the result of build steps.
    has_build_steps: bool,
    /// Whether the task runs the result of build steps, and is not one of them.
    has_built_sandbox: bool,
    /// Whether the job defines no processes, and so gets the environment that `docker run` would provide.
    is_image_process: bool,
}

fn is_locale(name: &str) -> bool {
    name == LOCALE.0 || name == "LANGUAGE" || name.starts_with("LC_")
}

impl Environment {
    /// Inherits `PATH` and the locale from the host, or with `--preserve_env` everything except the internal variables
    /// of agent and executor. Tasks in an image get the image's environment and nothing from the host.
    pub(super) fn read(
        flags: &ExecutorFlags,
        image: Option<ImageSpec>,
        is_image_process: bool,
    ) -> Self {
        if let Some(image) = image {
            return Self::of_image(image.environment.into_iter(), is_image_process);
        }
        let text = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        if std::env::var_os(paths::ENGINE_VARIABLE).is_some() {
            // The engine sets it for the executor's user.
            let text = text.filter(|(name, _)| name != "HOME");
            return Self::of_image(text, is_image_process);
        }
        let text = text.filter(|(name, value)| (&**name, &**value) != paths::MALLOC_TUNABLES);
        Self::select(text, flags.preserve_env).with_locale()
    }

    fn of_image(all: impl Iterator<Item = (String, String)>, is_image_process: bool) -> Self {
        let mut new = Self::select(all, true);
        let sandbox = ("MESOS_SANDBOX".to_owned(), paths::SANDBOX_ALIAS.to_owned());
        new.inherited.push(sandbox);
        new.is_image_process = is_image_process;
        if is_image_process {
            new
        } else {
            new.with_locale()
        }
    }

    fn select(all: impl Iterator<Item = (String, String)>, is_all: bool) -> Self {
        let is_wanted = |name: &str| {
            if is_all {
                !paths::OWN_VARIABLES.contains(&name)
            } else {
                is_locale(name) || name == PATH.0
            }
        };
        let mut chosen: Vec<_> = all.filter(|(name, _)| is_wanted(name)).collect();
        if !chosen.iter().any(|(name, _)| name == PATH.0) {
            chosen.push((PATH.0.to_owned(), PATH.1.to_owned()));
        }
        Self {
            inherited: chosen,
            ..Self::default()
        }
    }

    fn with_locale(mut self) -> Self {
        let decides = |(name, value): &(String, String)| {
            ENCODING.contains(&name.as_str()) && !value.is_empty()
        };
        if !self.inherited.iter().any(decides) {
            self.inherited
                .push((LOCALE.0.to_owned(), LOCALE.1.to_owned()));
        }
        self
    }

    /// Adds the job's Docker parameters, its `env`, with references resolved, and its secrets.
    pub(super) fn with_job(
        mut self,
        order: &Order,
        env: &[(String, String)],
        secrets: &Secrets,
    ) -> Self {
        if order.runtime.has_private_network()
            && engine::parameters(order, "hostname").next().is_none()
        {
            let name = ("HOSTNAME".to_owned(), super::network::host_name(order));
            self.inherited.insert(0, name);
        }
        let parameters = engine::parameters(order, "env").filter_map(|it| it.split_once('='));
        let parameters = parameters.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let fill = |text: &str| fill_once(text, |_| true, |it| secrets.resolve(it));
        let all = parameters
            .chain(env.iter().map(|(name, text)| (name.clone(), fill(text))))
            .chain(secrets.variables(order));
        self.job = all.collect();
        self.build_outputs = order
            .runtime
            .builds()
            .flat_map(|it| it.outputs.clone())
            .collect();
        self.layout = SandboxLayout::of(order);
        self.has_build_steps = order.runtime.has_build_steps();
        self.has_built_sandbox = order.runtime.has_build_steps() && !order.is_build_step;
        self.secret_files.clone_from(&order.runtime.secret_files);
        self
    }

    fn path_with_build(
        &self,
        workdir: &Path,
        home: &Path,
        user: &Identity,
    ) -> Option<(String, String)> {
        let outputs = self
            .build_outputs
            .iter()
            .flat_map(|it| [workdir.join(it), home.join(it)]);
        let mut outputs = Vec::from_iter(outputs);
        outputs.dedup();
        let directories = outputs
            .iter()
            .flat_map(|it| [it.join("bin"), it.join(".bin")]);
        let existing = directories.filter(|it| exists_for(user, it));
        // Add these directories even if they do not exist yet: a build step may create one, and then use it.
        let usual = [".venv/bin", "node_modules/.bin"].map(|it| workdir.join(it));
        let usual = usual.into_iter().filter(|_| self.has_build_steps);
        let first =
            Vec::from_iter(usual.chain(existing).map(|it| it.display().to_string())).join(":");
        let (name, rest) = self.inherited.iter().rfind(|it| it.0 == PATH.0)?;
        (!first.is_empty()).then(|| (name.clone(), format!("{first}:{rest}")))
    }

    /// Returns the environment for a process of `user`. For duplicate names, the last value wins.
    pub(super) fn complete(&self, sandbox: &Path, user: &Identity) -> Vec<(String, String)> {
        let mut job = Vec::new();
        let workdir = self.layout.workdir(self.layout.path_seen_by_task(sandbox));
        let home = self.layout.home(self.layout.path_seen_by_task(sandbox));
        // Where HOME is not the sandbox, the agent recognizes the task's processes by this variable.
        if home != sandbox {
            job.push((
                paths::SANDBOX_VARIABLE.to_owned(),
                sandbox.display().to_string(),
            ));
        }
        if self.has_build_steps {
            // HOME is in the sandbox even in an image,
            // so that a build keeps the interpreters and browsers installed there.
            job.push(("HOME".to_owned(), home.display().to_string()));
            // Outside a `node_modules`, the project's package.json would apply to the package manager's own code.
            let corepack = home.join(".cache/node_modules/corepack");
            job.push(("COREPACK_HOME".to_owned(), corepack.display().to_string()));
            // Otherwise Yarn loads packages from its global cache, which is not part of the build's result.
            job.push(("YARN_ENABLE_GLOBAL_CACHE".to_owned(), "false".to_owned()));
        }
        // `uv run` would install the project again in each task, because its files have new inode times.
        if self.has_built_sandbox && exists_for(user, &workdir.join(".venv")) {
            job.push(("UV_NO_SYNC".to_owned(), "1".to_owned()));
        }
        job.extend(self.path_with_build(&workdir, &home, user));
        job.extend_from_slice(&self.job);
        for file in &self.secret_files {
            let top = self.layout.path_seen_by_task(sandbox);
            let path = top
                .join(self.layout.resolved(&file.path))
                .display()
                .to_string();
            job.extend(file.variable.clone().map(|name| (name, path)));
        }
        if self.is_image_process {
            let host = nix::unistd::gethostname().unwrap_or_default();
            let host = host.to_string_lossy().into_owned();
            let defaults = [
                ("HOME".to_owned(), user.home.clone()),
                ("HOSTNAME".to_owned(), host),
            ];
            return [&defaults[..], &self.inherited, &job].concat();
        }
        let home = home.display().to_string();
        let mut environment = self.inherited.clone();
        let mut set = |name: &str, value: &str| {
            environment.push((name.to_owned(), value.to_owned()));
        };
        set("HOME", &home);
        set("LOGNAME", &user.user);
        set("USER", &user.user);
        let profile = workdir.join(PROFILE_FILE);
        if exists_for(user, &profile) {
            set("BASH_ENV", &profile.display().to_string());
        }
        environment.extend(job);
        environment
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn select(text: &str, is_all: bool) -> String {
        let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
        let pairs = pairs.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let chosen = Environment::select(pairs, is_all)
            .with_locale()
            .inherited
            .into_iter();
        let pairs: Vec<String> = chosen
            .map(|(name, value)| format!("{name}={value}"))
            .collect();
        pairs.join(" ")
    }

    #[test]
    fn locale_is_inherited_or_defaults_to_utf8() {
        for (given, got) in [
            ("PATH=p", "PATH=p LANG=C.UTF-8"),
            ("SHELL=x PATH=p LANG=de_DE.UTF-8", "PATH=p LANG=de_DE.UTF-8"),
            (
                "LC_ALL=C X=y PATH=p LANGUAGE=de",
                "LC_ALL=C PATH=p LANGUAGE=de",
            ),
            (
                "LC_TIME=de_DE LANG= PATH=p",
                "LC_TIME=de_DE LANG= PATH=p LANG=C.UTF-8",
            ),
        ] {
            assert_eq!(select(given, false), got, "{given}");
        }
        let given = "AURORA_TASK_DIR=x PATH=p SHELL=y";
        assert_eq!(select(given, true), "PATH=p SHELL=y LANG=C.UTF-8");
        assert_eq!(select("LANG=C", true), format!("LANG=C PATH={}", PATH.1));
    }
}
