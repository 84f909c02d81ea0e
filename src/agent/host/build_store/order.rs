//! Derives the key and the order of a build from the order of a task that needs it.

use super::BuildStore;
use aurora_base::clock;
use aurora_base::sha256::Sha256;
use aurora_base::tagged::Encoder;
use aurora_model::{Burst, ImageProcess, RuntimeConfig, Volume, VolumeMode};
use aurora_protocol::order::Order;
use serde_json::json;
use std::path::Path;

/// 96 bits, so that no role can produce the key of another, and shebangs stay short.
const KEY_DIGITS: usize = 24;
const TIMEOUT_SECS: u32 = 3_600;
/// The result of an interrupted build is discarded, so it has nothing to save.
const KILL_WAIT_MS: u64 = 2_000;

/// Records the key of a new order's build, and mounts the result if the task has an image.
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
    // A result may contain a secret, and each environment has its own.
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
    order.build_key = format!("{:.KEY_DIGITS$}", hash.hex());
    if has_image {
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
fn major_release(os_release: &str) -> Option<&str> {
    let version = os_release
        .lines()
        .find_map(|it| it.strip_prefix("VERSION_ID="))?;
    version.trim_matches('"').split('.').next()
}

pub(in crate::host) fn is_key(text: &str) -> bool {
    text.len() == KEY_DIGITS && text.bytes().all(|it| it.is_ascii_hexdigit())
}

/// Lists what a build inherits, so that a new job field does not reach it by default.
pub(in crate::host) fn derive(parent: &Order, sandbox: &Path) -> Order {
    let (named_secrets, parent) = (parent.runtime.build_secrets(), parent.clone());
    let build = parent.runtime.build.unwrap_or_default();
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
        task: format!("build-{}-{now}", parent.build_key),
        role: parent.role,
        environment: parent.environment,
        job: parent.job,
        executor: parent.executor,
        data: json!({"task": {"processes": [process]}}).to_string(),
        cpus_milli: parent.cpus_milli,
        hostname: parent.hostname,
        identity: parent.identity,
        kill_wait_ms: KILL_WAIT_MS,
        taken_at_ms: now,
        container: parent.container.without_published_ports(),
        mounts: parent.mounts.into_iter().filter(is_global).collect(),
        feature_level: parent.feature_level,
        runtime: RuntimeConfig {
            env: build.env,
            files: build.inputs,
            named_secrets,
            timeout_secs: TIMEOUT_SECS,
            image_process: parent.runtime.image_process.map(|it| ImageProcess {
                entrypoint: Some(vec!["/bin/sh".to_owned(), "-c".to_owned()]),
                command: vec![build.command],
                user: it.user,
                workdir: Some(sandbox),
                ..ImageProcess::default()
            }),
            network: parent.runtime.network,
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
    use aurora_model::{Build, Bundle, SecretRef};

    fn key(change: impl FnOnce(&mut Order, &mut Build)) -> String {
        let (mut order, mut build) = (Order::default(), Build::default());
        change(&mut order, &mut build);
        order.runtime.build = Some(build);
        assign(&mut order, &BuildStore::new(Path::new("/work")));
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
    fn point_release_keeps_builds() {
        assert_eq!(major_release("ID=rhel\nVERSION_ID=\"9.4\"\n"), Some("9"));
        assert_eq!(major_release("ID=arch\n"), None);
    }
}
