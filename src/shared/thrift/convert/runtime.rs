//! Conversions of [`model::RuntimeConfig`] in both directions.

use super::from_wire::{ConvertError, Converted, set};
use crate::api;
use aurora_model as model;

/// Converts the runtime configuration of a task.
///
/// # Errors
///
/// If a field is missing, or a number is out of range.
pub fn runtime_config(wire: Option<&api::RuntimeConfig>) -> Converted<model::RuntimeConfig> {
    let Some(wire) = wire else {
        return Ok(model::RuntimeConfig::default());
    };
    let variable = |it: &api::SecretVariable| set(it.variable.clone(), "secret variable");
    let secrets = wire
        .secrets
        .iter()
        .map(|it| Ok((variable(it)?, secret(it)?)));
    let named = || wire.named_secrets.iter();
    let named_secrets = named().flat_map(|it| &it.secrets).map(secret);
    let secret_files = named().flat_map(|it| &it.files).map(secret_file);
    let api::BlockedTraffic { host, link_local } = wire.blocked.clone().unwrap_or_default();
    let api::Burst { cpu, ram, disk } = wire.burst.clone().unwrap_or_default();
    let data = wire.data.iter().map(|it| {
        let name = set(it.name.clone(), "Data name")?;
        Ok(model::DataDirectory::new(
            name,
            it.path.clone(),
            it.of.clone(),
        ))
    });
    let expose = wire.expose.iter().map(exposed_port);
    let expendable = wire.data.iter().filter(|it| it.is_expendable == Some(true));
    Ok(model::RuntimeConfig {
        env: wire.env.clone(),
        secrets: secrets.collect::<Converted<_>>()?,
        files: wire.files.iter().map(bundle).collect::<Converted<_>>()?,
        data: data.collect::<Converted<_>>()?,
        expose: expose.collect::<Converted<_>>()?,
        timeout_secs: number(wire.timeout_secs, "timeout_secs")?,
        has_stop_signal: wire.has_stop_signal,
        image_process: wire.image_process.as_ref().map(image_process),
        stop_timeout_secs: number(wire.stop_timeout_secs.unwrap_or(0), "stop_timeout_secs")?,
        network: wire.network.as_deref().map(network).transpose()?,
        is_per_host: wire.is_per_host == Some(true),
        burst: model::Burst { cpu, ram, disk },
        has_no_new_privileges: wire.has_no_new_privileges == Some(true),
        build: wire.build.as_ref().map(build).transpose()?,
        build_steps: build_steps(wire)?,
        isolation: wire.isolation.as_ref().map(|it| model::Isolation {
            paths: it.paths.clone(),
        }),
        blocked: model::BlockedTraffic { host, link_local },
        rebuild_id: wire.rebuild_id.unwrap_or(0).cast_unsigned(),
        closes_other_ports: false,
        named_secrets: named_secrets.collect::<Converted<_>>()?,
        secret_files: secret_files.collect::<Converted<_>>()?,
        temporary: wire.temporary.as_ref().map(|it| model::Temporary {
            of: it.of.clone().unwrap_or_default(),
            is_build: it.is_build,
            targets: Vec::new(),
            incoming: None,
        }),
        backup: wire.backup.as_ref().map(backup).transpose()?,
        domains: wire
            .domains
            .iter()
            .flat_map(|it| it.names.clone())
            .collect(),
        disposable: wire.disposable.clone().unwrap_or_default().paths,
        has_clean_workdir: wire.has_clean_workdir == Some(true),
        expendable_data: expendable.filter_map(|it| it.name.clone()).collect(),
    })
}

fn exposed_port(wire: &api::ExposedPort) -> Converted<model::ExposedPort> {
    Ok(model::ExposedPort {
        name: set(wire.name.clone(), "Expose name")?,
        port: number(wire.port, "Expose port")?,
        is_public: wire.is_public,
        is_http: wire.is_http == Some(true),
        users: wire.users.clone(),
        check: wire.check.clone(),
        uses_proxy_protocol: wire.uses_proxy_protocol,
        drain_secs: number(wire.drain_secs, "Expose drain_secs")?,
        target: wire
            .target
            .map(|port| number(port, "Expose target"))
            .transpose()?,
    })
}

fn backup(wire: &api::Backup) -> Converted<Box<model::Backup>> {
    let database = |name| model::DatabaseServer::named(name).ok_or(ConvertError::Database);
    Ok(Box::new(model::Backup {
        dump: wire.dump.clone(),
        restore: wire.restore.clone(),
        is_offline: wire.is_offline,
        allows_changes: wire.allows_changes,
        runs_in_sharer: wire.runs_in_sharer == Some(true),
        database: wire.database.as_deref().map(database).transpose()?,
        keep: model::Retention {
            daily: number(wire.keep_daily, "keep_daily")?,
            weekly: number(wire.keep_weekly, "keep_weekly")?,
            monthly: number(wire.keep_monthly, "keep_monthly")?,
        },
    }))
}

fn image_process(wire: &api::ImageProcess) -> model::ImageProcess {
    model::ImageProcess {
        entrypoint: (wire.has_entrypoint || !wire.entrypoint.is_empty())
            .then(|| wire.entrypoint.clone()),
        command: wire.command.clone(),
        user: wire.user.clone(),
        workdir: wire.workdir.clone(),
        stop_signal: wire.stop_signal.clone(),
        init: wire.init,
    }
}

fn secret(wire: &api::SecretVariable) -> Converted<model::SecretRef> {
    Ok(model::SecretRef {
        name: set(wire.name.clone(), "secret name")?,
        version: number(wire.version, "secret version")?,
    })
}

fn secret_file(wire: &api::SecretFile) -> Converted<model::SecretFile> {
    Ok(model::SecretFile {
        name: set(wire.name.clone(), "secret name")?,
        path: set(wire.path.clone(), "secret file")?,
        variable: wire.variable.clone(),
    })
}

fn bundle(wire: &api::Bundle) -> Converted<model::Bundle> {
    Ok(model::Bundle {
        path: set(wire.path.clone(), "Files path")?,
        digest: set(wire.digest.clone(), "Files digest")?,
        size: number(wire.size, "Files size")?,
        to: wire.to.clone(),
        is_rendered: wire.is_rendered == Some(true),
        modified_secs: number(wire.modified_secs.unwrap_or(0), "Files time")?,
    })
}

fn build_steps(wire: &api::RuntimeConfig) -> Converted<Vec<model::Build>> {
    let steps = wire.build_steps.iter().flat_map(|it| &it.steps);
    steps.map(build).collect()
}

fn build(wire: &api::Build) -> Converted<model::Build> {
    Ok(model::Build {
        command: set(wire.command.clone(), "Build command")?,
        inputs: wire.inputs.iter().map(bundle).collect::<Converted<_>>()?,
        outputs: wire.outputs.clone(),
        sees_upload: wire.sees_upload == Some(true),
        env: wire.env.clone(),
    })
}

fn network(name: &str) -> Converted<model::Network> {
    model::Network::parse(name).ok_or(ConvertError::Network)
}

fn number<W: Into<i64>, M: TryFrom<i64>>(value: W, what: &'static str) -> Converted<M> {
    let value = value.into();
    M::try_from(value).map_err(|_| ConvertError::OutOfRange(what, value))
}

/// Converts a runtime configuration. Returns `None` if it is empty, so that other jobs are encoded exactly as upstream
/// encodes them.
pub fn runtime_config_to_wire(config: &model::RuntimeConfig) -> Option<api::RuntimeConfig> {
    if config.is_empty() {
        return None;
    }
    let secrets = config.secrets.iter();
    let secrets = secrets.map(|(variable, it)| secret_to_wire(Some(variable), it));
    let model::BlockedTraffic { host, link_local } = config.blocked;
    let model::Burst { cpu, ram, disk } = config.burst;
    let data = config.data.iter().map(|it| api::DataDirectory {
        is_expendable: config.expendable_data.contains(&it.name).then_some(true),
        of: it.of.clone(),
        name: Some(it.name.clone()),
        path: it.given_path(),
    });
    let expose = config.expose.iter().map(|it| api::ExposedPort {
        name: Some(it.name.clone()),
        port: it.port.into(),
        is_public: it.is_public,
        check: it.check.clone(),
        uses_proxy_protocol: it.uses_proxy_protocol,
        drain_secs: it.drain_secs.cast_signed(),
        target: it.target.map(i32::from),
        is_http: it.is_http.then_some(true),
        users: it.users.clone(),
    });
    let image_process = config.image_process.as_ref().map(|it| api::ImageProcess {
        has_entrypoint: it.entrypoint.is_some(),
        entrypoint: it.entrypoint.clone().unwrap_or_default(),
        command: it.command.clone(),
        user: it.user.clone(),
        workdir: it.workdir.clone(),
        stop_signal: it.stop_signal.clone(),
        init: it.init,
    });
    Some(api::RuntimeConfig {
        env: config.env.clone(),
        secrets: secrets.collect(),
        files: config.files.iter().map(bundle_to_wire).collect(),
        data: data.collect(),
        expose: expose.collect(),
        timeout_secs: config.timeout_secs.cast_signed(),
        has_stop_signal: config.has_stop_signal,
        image_process,
        stop_timeout_secs: Some(config.stop_timeout_secs.cast_signed()).filter(|it| *it != 0),
        network: config.network.map(|it| it.name().to_owned()),
        is_per_host: config.is_per_host.then_some(true),
        burst: (cpu || ram || disk).then_some(api::Burst { cpu, ram, disk }),
        has_no_new_privileges: config.has_no_new_privileges.then_some(true),
        build: config.build.as_ref().map(build_to_wire),
        build_steps: config.has_build_steps().then(|| api::BuildSteps {
            steps: config.build_steps.iter().map(build_to_wire).collect(),
        }),
        isolation: config.isolation.as_ref().map(|it| api::Isolation {
            paths: it.paths.clone(),
        }),
        blocked: (host || link_local).then_some(api::BlockedTraffic { host, link_local }),
        rebuild_id: Some(config.rebuild_id.cast_signed()).filter(|it| *it != 0),
        backup: config.backup.as_deref().map(backup_to_wire),
        domains: domains_to_wire(config),
        disposable: disposable_to_wire(config),
        has_clean_workdir: config.has_clean_workdir.then_some(true),
        named_secrets: named_secrets_to_wire(config),
        temporary: config.temporary.as_ref().map(|it| api::Temporary {
            of: Some(it.of.clone()),
            is_build: it.is_build,
        }),
    })
}

fn domains_to_wire(config: &model::RuntimeConfig) -> Option<api::Domains> {
    let names = Vec::from_iter(config.domains.iter().cloned());
    (!names.is_empty()).then_some(api::Domains { names })
}

fn disposable_to_wire(config: &model::RuntimeConfig) -> Option<api::Disposable> {
    let paths = config.disposable.clone();
    (!paths.is_empty()).then_some(api::Disposable { paths })
}

fn backup_to_wire(backup: &model::Backup) -> api::Backup {
    api::Backup {
        dump: backup.dump.clone(),
        restore: backup.restore.clone(),
        is_offline: backup.is_offline,
        allows_changes: backup.allows_changes,
        runs_in_sharer: backup.runs_in_sharer.then_some(true),
        database: backup.database.map(|it| it.name().to_owned()),
        keep_daily: backup.keep.daily.cast_signed(),
        keep_weekly: backup.keep.weekly.cast_signed(),
        keep_monthly: backup.keep.monthly.cast_signed(),
    }
}

fn build_to_wire(build: &model::Build) -> api::Build {
    api::Build {
        command: Some(build.command.clone()),
        inputs: build.inputs.iter().map(bundle_to_wire).collect(),
        outputs: build.outputs.clone(),
        env: build.env.clone(),
        sees_upload: build.sees_upload.then_some(true),
    }
}

fn secret_to_wire(variable: Option<&String>, secret: &model::SecretRef) -> api::SecretVariable {
    api::SecretVariable {
        variable: variable.cloned(),
        name: Some(secret.name.clone()),
        version: secret.version.cast_signed(),
    }
}

fn named_secrets_to_wire(config: &model::RuntimeConfig) -> Option<api::NamedSecrets> {
    let secrets = config.named_secrets.iter();
    let files = config.secret_files.iter().map(|it| api::SecretFile {
        name: Some(it.name.clone()),
        path: Some(it.path.clone()),
        variable: it.variable.clone(),
    });
    let is_empty = config.named_secrets.is_empty() && config.secret_files.is_empty();
    (!is_empty).then(|| api::NamedSecrets {
        secrets: secrets.map(|it| secret_to_wire(None, it)).collect(),
        files: files.collect(),
    })
}

fn bundle_to_wire(bundle: &model::Bundle) -> api::Bundle {
    api::Bundle {
        path: Some(bundle.path.clone()),
        digest: Some(bundle.digest.clone()),
        size: bundle.size.cast_signed(),
        to: bundle.to.clone(),
        is_rendered: bundle.is_rendered.then_some(true),
        modified_secs: Some(bundle.modified_secs.cast_signed()).filter(|it| *it != 0),
    }
}
