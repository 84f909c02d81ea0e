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
    let secrets = wire.secrets.iter().map(|it| {
        let secret = model::SecretRef {
            name: set(it.name.clone(), "secret name")?,
            version: number(it.version, "secret version")?,
        };
        Ok((set(it.variable.clone(), "secret variable")?, secret))
    });
    let files = wire.files.iter().map(|it| {
        Ok(model::Bundle {
            path: set(it.path.clone(), "Files path")?,
            digest: set(it.digest.clone(), "Files digest")?,
            size: number(it.size, "Files size")?,
        })
    });
    let data = wire.data.iter().map(|it| {
        Ok(model::DataDirectory {
            name: set(it.name.clone(), "Data name")?,
            of: it.of.clone(),
            path: it.path.clone(),
        })
    });
    let expose = wire.expose.iter().map(|it| {
        Ok(model::ExposedPort {
            name: set(it.name.clone(), "Expose name")?,
            port: number(it.port, "Expose port")?,
            is_public: it.is_public,
            check: it.check.clone(),
            uses_proxy_protocol: it.uses_proxy_protocol,
            drain_secs: number(it.drain_secs, "Expose drain_secs")?,
            target: it
                .target
                .map(|port| number(port, "Expose target"))
                .transpose()?,
        })
    });
    let image_process = wire.image_process.as_ref().map(|it| model::ImageProcess {
        entrypoint: (it.has_entrypoint || !it.entrypoint.is_empty()).then(|| it.entrypoint.clone()),
        command: it.command.clone(),
        user: it.user.clone(),
        workdir: it.workdir.clone(),
        stop_signal: it.stop_signal.clone(),
        init: it.init,
    });
    Ok(model::RuntimeConfig {
        env: wire.env.clone(),
        secrets: secrets.collect::<Converted<_>>()?,
        files: files.collect::<Converted<_>>()?,
        data: data.collect::<Converted<_>>()?,
        expose: expose.collect::<Converted<_>>()?,
        timeout_secs: number(wire.timeout_secs, "timeout_secs")?,
        has_stop_signal: wire.has_stop_signal,
        image_process,
        stop_timeout_secs: number(wire.stop_timeout_secs.unwrap_or(0), "stop_timeout_secs")?,
        network: wire.network.as_deref().map(network).transpose()?,
        is_per_host: wire.is_per_host == Some(true),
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
    let secrets = secrets.map(|(variable, it)| api::SecretVariable {
        variable: Some(variable.clone()),
        name: Some(it.name.clone()),
        version: it.version.cast_signed(),
    });
    let files = config.files.iter().map(|it| api::Bundle {
        path: Some(it.path.clone()),
        digest: Some(it.digest.clone()),
        size: it.size.cast_signed(),
    });
    let data = config.data.iter().map(|it| api::DataDirectory {
        of: it.of.clone(),
        name: Some(it.name.clone()),
        path: it.path.clone(),
    });
    let expose = config.expose.iter().map(|it| api::ExposedPort {
        name: Some(it.name.clone()),
        port: it.port.into(),
        is_public: it.is_public,
        check: it.check.clone(),
        uses_proxy_protocol: it.uses_proxy_protocol,
        drain_secs: it.drain_secs.cast_signed(),
        target: it.target.map(i32::from),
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
        files: files.collect(),
        data: data.collect(),
        expose: expose.collect(),
        timeout_secs: config.timeout_secs.cast_signed(),
        has_stop_signal: config.has_stop_signal,
        image_process,
        stop_timeout_secs: Some(config.stop_timeout_secs.cast_signed()).filter(|it| *it != 0),
        network: config.network.map(|it| it.name().to_owned()),
        is_per_host: config.is_per_host.then_some(true),
    })
}
