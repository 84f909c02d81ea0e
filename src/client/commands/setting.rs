//! `aurora setting set`, `unset` and `list`.

use super::host;
use crate::args::{SettingList, SettingSet, SettingUnset, SettingVerb};
use crate::context::Context;
use crate::exit::{CommandError, Exit, Outcome};
use crate::secret_input;
use crate::session::Session;
use crate::transport::scheduler::Retry;
use aurora_base::{config_file, format};
use aurora_model::settings;
use aurora_thrift::api::{
    ListSettingsResult, SecretText, SetSetting, SettingException, SettingSummary, UnsetSetting,
};
use aurora_thrift::service::Request;
use serde_json::{Value, json};
use std::io::{self, IsTerminal};

const OWN_FLAG: &str = "A host's own flag takes precedence. To follow the setting, remove the flag from the file that \
    'sudo aurora host config' names on that host, and restart its daemon.";

/// Only a pull shows whether a job depends on these, so `aurora doctor` cannot report it.
const REGISTRY_ACCESS: [&str; 4] = [
    "docker_config",
    "insecure_registries",
    "registry_ca_file",
    "registry_mirrors",
];
const PULLS_MAY_FAIL: &str = "A job that needed the previous value keeps running, but cannot start on a host that has \
    to pull its image.";

pub(super) fn run(session: &mut Session<'_, '_>, verb: &SettingVerb) -> Outcome {
    match verb {
        SettingVerb::Set(args) => set(session, args),
        SettingVerb::Unset(args) => unset(session, args),
        SettingVerb::List(args) => list(session, args),
    }
}

fn set(session: &mut Session<'_, '_>, args: &SettingSet) -> Outcome {
    let (name, given) = match (args.name.split_once('='), &args.value) {
        (Some(_), Some(_)) => {
            return Err(CommandError::usage(
                "Specify either NAME VALUE or NAME=VALUE.",
            ));
        }
        (Some((name, value)), None) => (name, Some(value)),
        (None, value) => (args.name.as_str(), value.as_deref()),
    };
    let name = name.replace('-', "_");
    let cluster = host::cluster(session, args.cluster.as_ref())?;
    let value = read_value(session.ctx, &name, given)?;
    if let Some(url) = given.filter(|_| name == "acme_server") {
        let authority = fetch(session, &cluster)?
            .into_iter()
            .find(|it| it.name.as_deref() == Some("acme_ca_file"));
        super::edge::check_acme_server(
            session,
            &cluster,
            url,
            &authority.and_then(|it| it.value).unwrap_or_default(),
        )?;
    }
    let args = SetSetting {
        name: Some(name.clone()),
        value,
    };
    change(
        session,
        &cluster,
        &name,
        &Request::SetSetting(Box::new(args)),
    )
}

fn read_value(
    ctx: &mut Context<'_>,
    name: &str,
    given: Option<&str>,
) -> Outcome<Option<SecretText>> {
    if settings::is_file(name) {
        return read_file(name, given).map(Some);
    }
    match given {
        None | Some("-") if settings::is_credential(name) => {
            secret_input::read(ctx, name).map(Some)
        }
        None if settings::NAMES.contains(&name) => {
            Err(CommandError::usage(format!("Specify a value for {name}.")))
        }
        // The scheduler explains an unknown name.
        given => Ok(given.map(|it| SecretText(it.to_owned()))),
    }
}

fn read_file(name: &str, path: Option<&str>) -> Outcome<SecretText> {
    secret_input::disable_core_dumps();
    let content = match path {
        None if io::stdin().is_terminal() => {
            return Err(CommandError::usage(format!("Specify a file for {name}.")));
        }
        None | Some("-") => config_file::read_from(io::stdin()),
        Some(path) => config_file::read(path.as_ref()),
    };
    // The path is left out, because it may be a pasted credential.
    let unreadable =
        |error| CommandError::parameter(format!("Cannot read the file for {name}: {error}"));
    content.map(SecretText).map_err(unreadable)
}

fn unset(session: &mut Session<'_, '_>, args: &SettingUnset) -> Outcome {
    if args.name.contains('=') {
        return Err(CommandError::usage("Specify only the name of the setting."));
    }
    let name = args.name.replace('-', "_");
    let cluster = host::cluster(session, args.cluster.as_ref())?;
    let args = UnsetSetting {
        name: Some(name.clone()),
    };
    change(
        session,
        &cluster,
        &name,
        &Request::UnsetSetting(Box::new(args)),
    )
}

/// Sends a change, and prints its result.
fn change(session: &mut Session<'_, '_>, cluster: &str, name: &str, request: &Request) -> Outcome {
    let find = |all: Vec<SettingSummary>| {
        all.into_iter()
            .find(|it| it.name.as_deref() == Some(name))
            .unwrap_or_default()
    };
    let old = find(fetch(session, cluster)?);
    session.call_ok(cluster, request, Retry::ById, "Cannot change the setting:")?;
    let new = find(fetch(session, cluster)?);
    let ctx = &mut *session.ctx;
    ctx.print(&format!("{name}: {} -> {}", shown(&old), shown(&new)));
    for exception in &new.exceptions {
        ctx.warn(&format!("{name} differs on {}", describe(exception)));
    }
    if has_own_flags(&new) {
        ctx.warn(OWN_FLAG);
    }
    if REGISTRY_ACCESS.contains(&name) && old.is_set && (!new.is_set || new.value != old.value) {
        ctx.warn(PULLS_MAY_FAIL);
    }
    ctx.report("setting", to_json(&new));
    Ok(Exit::Ok)
}

fn list(session: &mut Session<'_, '_>, args: &SettingList) -> Outcome {
    let cluster = host::cluster(session, args.cluster.as_ref())?;
    let mut all = fetch(session, &cluster)?;
    all.retain(|it| args.all || it.is_set || !it.exceptions.is_empty());
    let ctx = &mut *session.ctx;
    if ctx.json {
        ctx.print_pretty(&Value::from_iter(all.iter().map(to_json)));
    } else if all.is_empty() {
        ctx.print("Nothing is set. 'aurora setting list --all' lists the names.");
    } else {
        let mut rows = vec![["NAME", "VALUE", "DIFFERS ON"].map(str::to_owned)];
        for setting in &all {
            let hosts = Vec::from_iter(setting.exceptions.iter().map(describe));
            rows.push([
                setting.name.clone().unwrap_or_default(),
                shown(setting),
                hosts.join(", "),
            ]);
        }
        ctx.print_lines(format::table(&rows));
        if all.iter().any(has_own_flags) {
            ctx.warn(OWN_FLAG);
        }
    }
    Ok(Exit::Ok)
}

fn fetch(session: &mut Session<'_, '_>, cluster: &str) -> Outcome<Vec<SettingSummary>> {
    let result: Option<ListSettingsResult> =
        session.query(cluster, &Request::ListSettings(Box::default()))?;
    Ok(result
        .ok_or_else(|| CommandError::missing("settings"))?
        .settings)
}

fn has_own_flags(setting: &SettingSummary) -> bool {
    setting.is_set && setting.exceptions.iter().any(|it| it.value.is_some())
}

fn shown(setting: &SettingSummary) -> String {
    let is_file = setting.name.as_deref().is_some_and(settings::is_file);
    match setting.value.as_deref() {
        Some(content) if is_file => format!("(file of {})", format::bytes(content.len() as u64)),
        Some("") => "(empty)".to_owned(),
        Some(value) => value.to_owned(),
        None if setting.is_unreadable => "(cannot be decrypted)".to_owned(),
        None if setting.is_set => "(hidden)".to_owned(),
        None => "(not set)".to_owned(),
    }
}

fn describe(exception: &SettingException) -> String {
    let host = exception.host.as_deref().unwrap_or_default();
    let value = exception.value.as_deref().unwrap_or_default();
    format!("{host} (own flag: {value})")
}

fn to_json(setting: &SettingSummary) -> Value {
    let exception =
        |it: &SettingException| json!({"host": it.host, "value": it.value, "too_old": false});
    let updated = setting
        .updated_ms
        .and_then(|it| jiff::Timestamp::from_millisecond(it).ok());
    json!({
        "name": setting.name,
        "description": setting.description,
        "set": setting.is_set,
        "value": setting.value,
        "readable": !setting.is_unreadable,
        "updated": updated.map(|it| it.to_string()),
        "user": setting.user,
        "differs_on": Value::from_iter(setting.exceptions.iter().map(exception)),
    })
}
