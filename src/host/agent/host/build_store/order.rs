//! Derives the key and the order of a build from the order of a task that needs it.

use super::BuildStore;
use crate::timeouts;
use aurora_base::clock;
use aurora_base::sha256::Sha256;
use aurora_base::tagged::Encoder;
use aurora_executor::layout::SandboxLayout;
use aurora_executor::paths;
use aurora_executor::secrets::Secrets;
use aurora_model::{
    Build, Bundle, Burst, ImageProcess, Platform, RuntimeConfig, Volume, VolumeMode,
};
use aurora_protocol::order::Order;
use serde_json::{Value, json};
use std::path::Path;

/// 96 bits, so that no role can produce the key of another, and shebangs stay short.
const KEY_DIGITS: usize = 24;

/// The variables that move the cache of a package manager, each with a word that the command must contain: npm warns
/// about the settings of others. `XDG_CACHE_HOME` is not among them, because tasks need the browsers and models there.
const CACHE_VARIABLES: [(&str, &str); 11] = [
    ("BUNDLE_USER_CACHE", ""),
    ("COMPOSER_CACHE_DIR", ""),
    ("GOCACHE", ""),
    ("GOMODCACHE", ""),
    ("PIP_CACHE_DIR", ""),
    ("UV_CACHE_DIR", ""),
    ("YARN_GLOBAL_FOLDER", ""),
    ("npm_config_cache", ""),
    ("npm_config_cache_folder", "yarn"),
    ("npm_config_store_dir", "pnpm"),
    ("pnpm_config_store_dir", "pnpm"),
];
/// Makes package managers use the cache, and copy from it: no result may refer to it.
const CACHE_SETTINGS: [(&str, &str); 2] = [
    ("BUNDLE_GLOBAL_GEM_CACHE", "true"),
    ("UV_LINK_MODE", "copy"),
];

/// Records the key of a new order's build, and mounts the result if the task has its own root directory.
pub(in crate::host) fn assign(order: &mut Order, store: &BuildStore) {
    let Some(build) = &order.runtime.build else {
        return;
    };
    let has_image = order.container.has_image();
    let release = if has_image {
        String::new()
    } else {
        std::fs::read_to_string("/etc/os-release").unwrap_or_default()
    };
    // A result may contain a secret, so builds that use secrets are not shared between environments.
    let has_secrets = !order.runtime.build_secrets().is_empty();
    let context = json!([
        order.role,
        order.identity.uid,
        has_secrets.then_some(&order.environment),
        order.runtime.image_process.as_ref().map(|it| [&it.user]),
        major_release(&release),
    ]);
    let mut hash = Sha256::of(context.to_string());
    hash.update(Encoder::message(Vec::new()).finish(build));
    hash.update(Encoder::message(Vec::new()).finish(&order.container.without_published_ports()));
    // COMPAT: these settings are hashed only if they are set, so that existing builds keep their keys.
    if order.runtime.rebuild_id != 0 {
        hash.update(order.runtime.rebuild_id.to_le_bytes());
    }
    if let Some(isolation) = &order.runtime.isolation {
        hash.update(json!(isolation.paths).to_string());
    }
    order.build_key = format!("{:.KEY_DIGITS$}", hash.hex());
    if order.has_own_root() {
        let path = store
            .directory(&order.build_key)
            .sandbox()
            .display()
            .to_string();
        order.mounts.push(Volume {
            container_path: path.clone(),
            host_path: path,
            mode: VolumeMode::ReadOnly,
        });
    }
}

/// The next release of a distribution replaces the interpreters and libraries that a result depends on.
///
/// COMPAT: unlike [`release_name`], this is part of the keys of existing builds on each host.
fn major_release(os_release: &str) -> Option<&str> {
    let version = os_release
        .lines()
        .find_map(|it| it.strip_prefix("VERSION_ID="))?;
    version.trim_matches('"').split('.').next()
}

pub(crate) fn platform() -> Platform {
    let text = std::fs::read_to_string("/etc/os-release").unwrap_or_default();
    Platform {
        architecture: std::env::consts::ARCH.to_owned(),
        release: release_name(&text),
    }
}

/// Point releases of Enterprise Linux are compatible, whereas Ubuntu 24.04 and 24.10 are not.
fn release_name(os_release: &str) -> String {
    let field = |prefix| {
        let value = os_release.lines().find_map(|it| it.strip_prefix(prefix))?;
        Some(value.trim_matches(['"', '\'']))
    };
    let parts = if field("PLATFORM_ID=").is_some() {
        1
    } else {
        2
    };
    let version = field("VERSION_ID=")
        .unwrap_or("rolling")
        .split('.')
        .take(parts);
    format!(
        "{:.40} {:.40}",
        field("ID=").unwrap_or("linux"),
        Vec::from_iter(version).join(".")
    )
}

pub(in crate::host) fn key_of(context: &Value) -> String {
    format!("{:.KEY_DIGITS$}", Sha256::of(context.to_string()).hex())
}

/// The job of a task, also for a temporary one.
pub(super) fn job_of(order: &Order) -> String {
    let name = order
        .runtime
        .temporary
        .as_ref()
        .map_or(&order.job, |it| &it.of);
    format!("{}/{}/{name}", order.role, order.environment)
}

/// The uploads in the order in which they are unpacked. The times of `files` prevail.
pub(in crate::host) fn all_uploads(order: &Order, files: Vec<Bundle>) -> Vec<Bundle> {
    let inputs = order
        .runtime
        .builds()
        .flat_map(|it| it.inputs.iter().cloned());
    inputs.chain(files).collect()
}

pub(in crate::host) fn step_uploads(order: &Order, step: &Build) -> Vec<Bundle> {
    if step.sees_upload {
        return all_uploads(order, order.runtime.build_files());
    }
    step.inputs.clone()
}

/// Returns the key of a step, which is the same on all hosts of a platform. `earlier` identifies the steps before it.
pub(in crate::host) fn step_key(order: &Order, step: &Build, earlier: &str) -> String {
    let secrets = order
        .runtime
        .named_secrets
        .iter()
        .filter(|it| step.uses(it));
    // The paths in a build result depend on the sandbox layout. COMPAT: existing results keep their cache keys.
    let kind = if order.runtime.has_clean_workdir {
        "clean step"
    } else {
        "step"
    };
    key_of(&json!([
        kind,
        order.role,
        platform().name(order.container.has_image()),
        Encoder::message(Vec::new()).finish(&order.container.without_published_ports()),
        order.runtime.image_process.as_ref().map(|it| [&it.user]),
        order.runtime.rebuild_id,
        order.runtime.isolation.as_ref().map(|it| &it.paths),
        earlier,
        step.command,
        step.env,
        step.outputs,
        Vec::from_iter(secrets.map(|it| (&order.environment, &it.name, it.version))),
        Vec::from_iter(step_uploads(order, step).iter().map(|it| &it.digest)),
    ]))
}

/// Returns the key under which hosts store and share the outcome of a step. It covers the values of secrets, whose
/// versions start again after a removal, and therefore appears in no command line. `None` if a value is missing.
pub(in crate::host) fn shared_key(
    order: &Order,
    step: &Build,
    step_key: &str,
    secrets: &Secrets,
) -> Option<String> {
    let used = order
        .runtime
        .named_secrets
        .iter()
        .filter(|it| step.uses(it));
    let values: Option<Vec<_>> = used.map(|it| Some(&secrets.named(&it.name)?.0)).collect();
    Some(key_of(&json!(["shared", step_key, values?])))
}

/// An unpacked upload is not synced, so it is valid only until the next boot.
pub(in crate::host) fn upload_key(order: &Order, uploads: &[Bundle]) -> String {
    let layout = SandboxLayout::of(order);
    let describe = |it: &Bundle| json!([it.digest, it.modified_secs, layout.directory_of(it, "")]);
    let content = Vec::from_iter(uploads.iter().map(describe));
    key_of(&json!([
        "upload",
        order.role,
        order.identity.uid,
        aurora_executor::os::proc::boot_id(),
        content
    ]))
}

/// Returns the key of a job's cache. It covers the platform and the image, because a cache may hold compiled packages
/// and files of the image's user.
pub(in crate::host) fn cache_key(order: &Order) -> String {
    let context = step_key(order, &Build::default(), "");
    key_of(&json!([
        "cache",
        job_of(order),
        order.identity.uid,
        context,
        clock::wall().as_ms() / timeouts::BUILD_CACHE_LIFETIME_MS
    ]))
}

/// Like [`derive`], for a step whose sandbox is assembled from layers.
pub(in crate::host) fn derive_step(parent: &Order, step: &Build, key: &str, cache: &Path) -> Order {
    let mut order = derive(parent, step, key, Path::new(paths::SANDBOX_ALIAS));
    order.is_build_step = true;
    order.runtime.has_clean_workdir = parent.runtime.has_clean_workdir;
    order.runtime.files.clear();
    // The outputs of all steps are in `PATH`, as for the task.
    order
        .runtime
        .build_steps
        .clone_from(&parent.runtime.build_steps);
    let cache = cache.display().to_string();
    let variables = CACHE_VARIABLES
        .into_iter()
        .filter(|(_, word)| step.command.contains(word));
    let directories = variables.map(|(name, _)| (name, format!("{cache}/{}", name.to_lowercase())));
    for (name, value) in directories.chain(CACHE_SETTINGS.map(|(name, it)| (name, it.to_owned()))) {
        order.runtime.env.entry(name.to_owned()).or_insert(value);
    }
    order
        .runtime
        .env
        .insert("AURORA_BUILD_CACHE".to_owned(), cache.clone());
    if order.has_own_root() {
        order.mounts.push(Volume {
            container_path: cache.clone(),
            host_path: cache,
            mode: VolumeMode::ReadWrite,
        });
    }
    order
}

pub(in crate::host) fn is_key(text: &str) -> bool {
    text.len() == KEY_DIGITS && text.bytes().all(|it| it.is_ascii_hexdigit())
}

/// Returns the order of a build. Each inherited field is listed, so that a new job field does not reach it by default.
pub(in crate::host) fn derive(parent: &Order, build: &Build, key: &str, sandbox: &Path) -> Order {
    let (parent, build) = (parent.clone(), build.clone());
    let mut named_secrets = parent.runtime.named_secrets;
    named_secrets.retain(|it| build.uses(it));
    let (sandbox, now) = (sandbox.display().to_string(), clock::wall().as_ms());
    let process =
        json!({"name": ImageProcess::NAME, "cmdline": build.command, "logger": {"mode": "rotate"}});
    let is_global = |it: &Volume| {
        it.host_path != sandbox
            && !parent
                .data_paths
                .iter()
                .any(|(_, path)| *path == it.container_path)
    };
    Order {
        // Unique, because a restarted agent kills the cgroup of the previous attempt in the background.
        task: format!("build-{key}-{now}"),
        role: parent.role,
        environment: parent.environment,
        job: parent.job,
        executor: parent.executor,
        data: json!({"task": {"processes": [process]}}).to_string(),
        cpus_milli: parent.cpus_milli,
        hostname: parent.hostname,
        identity: parent.identity,
        kill_wait_ms: timeouts::BUILD_KILL_WAIT_MS,
        taken_at_ms: now,
        container: parent.container.without_published_ports(),
        mounts: parent.mounts.into_iter().filter(is_global).collect(),
        feature_level: parent.feature_level,
        runtime: RuntimeConfig {
            env: build.env,
            files: build.inputs,
            named_secrets,
            timeout_secs: timeouts::BUILD_SECS,
            image_process: parent.runtime.image_process.map(|it| ImageProcess {
                entrypoint: Some(vec!["/bin/sh".to_owned(), "-c".to_owned()]),
                command: vec![build.command],
                user: it.user,
                workdir: Some(sandbox),
                ..ImageProcess::default()
            }),
            network: parent.runtime.network,
            isolation: parent.runtime.isolation,
            blocked: parent.runtime.blocked,
            burst: Burst {
                cpu: true,
                ram: true,
                disk: true,
            },
            has_no_new_privileges: parent.runtime.has_no_new_privileges,
            ..RuntimeConfig::default()
        },
        ..Order::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::{SecretRef, SecretValue};

    fn key(change: impl FnOnce(&mut Order, &mut Build)) -> String {
        let (mut order, mut build) = (Order::default(), Build::default());
        change(&mut order, &mut build);
        order.runtime.build = Some(build);
        assign(
            &mut order,
            &BuildStore::new(Path::new("/work"), Path::new("executor")),
        );
        assert!(is_key(&order.build_key));
        order.build_key
    }

    #[test]
    fn key_depends_only_on_what_determines_the_result() {
        let base = key(|_, _| ());
        assert_eq!(base, key(|it, _| it.job = "worker".into()));
        assert_eq!(base, key(|it, _| it.environment = "staging".into()));
        assert_eq!(base, key(|it, _| it.runtime.files.push(Bundle::default())));
        assert_ne!(base, key(|it, _| it.role = "other".into()));
        assert_ne!(base, key(|_, it| it.command = "make".into()));
        assert_ne!(base, key(|_, it| it.inputs.push(Bundle::default())));
        let with_secret = |environment: &str| {
            key(|order, build| {
                order.environment = environment.into();
                order.runtime.named_secrets.push(SecretRef {
                    name: "index".into(),
                    version: 1,
                });
                build.env.insert("TOKEN".into(), "{{secret[index]}}".into());
            })
        };
        assert_ne!(with_secret("prod"), with_secret("staging"));
    }

    #[test]
    fn shared_key_differs_for_another_value_of_the_same_version() {
        let (mut order, mut step) = (Order::default(), Build::default());
        order.runtime.named_secrets.push(SecretRef {
            name: "index".into(),
            version: 1,
        });
        step.env.insert("TOKEN".into(), "{{secret[index]}}".into());
        let with_value = |value: &str| {
            let values = [("secret[index]".to_owned(), SecretValue(value.into()))];
            shared_key(&order, &step, "step", &Secrets(values.into())).unwrap()
        };
        assert_eq!(with_value("pear"), with_value("pear"));
        assert_ne!(with_value("pear"), with_value("lime"));
    }

    #[test]
    fn point_release_keeps_builds() {
        assert_eq!(major_release("ID=rhel\nVERSION_ID=\"9.4\"\n"), Some("9"));
        assert_eq!(major_release("ID=arch\n"), None);
        assert_eq!(
            release_name("ID=rhel\nVERSION_ID=\"9.4\"\nPLATFORM_ID=platform:el9\n"),
            "rhel 9"
        );
        assert_eq!(
            release_name("ID=ubuntu\nVERSION_ID=\"24.10\"\n"),
            "ubuntu 24.10"
        );
        assert_eq!(
            release_name("ID=alpine\nVERSION_ID=3.20.1\n"),
            "alpine 3.20"
        );
    }
}
