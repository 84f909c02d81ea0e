//! Compares each setting with the flags that hosts report.

use crate::daemon::flags::settings::Settable;
use aurora_base::address::HostPort;
use aurora_engine::view::{AgentView, View};
use aurora_model::Capability;
use aurora_model::settings::{self, OwnFlags};
use aurora_replog::{LogHandle, MemberInfo};
use aurora_storage::Tables;
use aurora_storage::secrets::SecretCipher;
use aurora_thrift::api::{SettingException, SettingSummary};

/// Flags on which agents must agree even without a setting, or an image or a domain works only on some hosts.
const UNIFORM: [&str; 6] = [
    "acme_ca_file",
    "acme_server",
    "docker_config",
    "edge_certificates_file",
    "insecure_registries",
    "registry_ca_file",
];

/// A host's name with the own flags of its daemon.
type Host = (String, OwnFlags);

pub(super) fn peers(log: &LogHandle) -> Vec<Host> {
    let host = |it: MemberInfo| {
        let name = HostPort::parse(&it.address)?.host.to_owned();
        Some((name, it.settings?.own_flags.clone()))
    };
    log.members()
        .into_iter()
        .filter(|it| !it.is_local)
        .filter_map(host)
        .collect()
}

pub(super) fn agents(view: &View) -> Vec<Host> {
    let host = |it: &AgentView| (it.host.clone(), it.profile.own_flags.clone());
    view.agents
        .iter()
        .filter(|it| it.connected && it.profile.capabilities.has(Capability::Settings))
        .map(host)
        .collect()
}

pub(super) fn of(
    setting: Settable,
    tables: &Tables,
    cipher: Option<&SecretCipher>,
    hosts: &[Host],
) -> SettingSummary {
    let name = setting.flag.name;
    let stored = tables.settings().get(name);
    let value = stored.and_then(|it| it.open(cipher));
    // Hosts do not report the content of files and credentials, so those always count as different.
    let comparable = value.as_ref().filter(|_| settings::is_printable(name));
    let expected = comparable.and_then(|it| setting.canonical(it));
    let exception = |(host, flags): &Host| {
        let own = flags.get(name)?;
        (Some(own) != expected.as_ref()).then(|| SettingException {
            host: Some(host.clone()),
            value: Some(own.clone()),
        })
    };
    let mut exceptions = Vec::from_iter(hosts.iter().filter_map(exception));
    exceptions.sort_by(|a, b| a.host.cmp(&b.host));
    let has_conflict = match stored {
        Some(_) => !exceptions.is_empty(),
        None => UNIFORM.contains(&name) && !is_uniform(name, hosts),
    };
    SettingSummary {
        name: Some(name.to_owned()),
        description: Some(setting.flag.help.to_owned()),
        is_set: stored.is_some(),
        is_unreadable: stored.is_some() && value.is_none(),
        value: value.filter(|_| !settings::is_credential(name)),
        updated_ms: stored.map(|it| it.at.as_ms()),
        user: stored.map(|it| it.user.clone()),
        exceptions,
        has_conflict,
    }
}

fn is_uniform(name: &str, hosts: &[Host]) -> bool {
    let reported = hosts.iter().map(|(_, flags)| flags);
    let mut values = reported.map(|it| it.get(name).map_or("", String::as_str));
    values
        .next()
        .is_none_or(|first| values.all(|it| it == first))
}
