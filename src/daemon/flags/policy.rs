//! The security and policy flags, which must not change when another scheduler becomes the leader.

use super::{Flag, Kind, Values};
use aurora_base::secret::hide;
use aurora_model::settings;
use std::collections::{BTreeMap, BTreeSet};

/// Flags that are compared by value, besides those that start with `allow` or `require_`.
const BY_VALUE: &[&str] = &[
    "close_task_ports",
    "cron_timezone",
    "enable_cors_for",
    "enable_mesos_fetcher",
    "enable_preemptor",
    "executor_user",
    "global_container_mounts",
    "http_authentication_mechanism",
    "local_users_own_roles",
    "max_files_size",
    "max_role_storage",
    "max_sla_duration_secs",
    "max_tasks_per_job",
    "max_update_instance_failures",
    "min_required_instances_for_sla_check",
    "notify_allowed_addresses",
    "notify_format",
    "private_image_networks",
    "protected_mode",
    "public_reads",
    "rotate_task_logs",
    "shiro_realm_modules",
    "sla_aware_kill_non_prod",
];

/// Flags whose values may be secret or specific to a host, so only their presence is compared.
const BY_PRESENCE: &[&str] = &[
    "audit_log",
    "custom_executor_config",
    "default_docker_parameters",
    "notify_url",
    "thermos_executor_flags",
    "tier_config",
    "tls_certificate_file",
    "trusted_proxies",
    "webhook_config",
];

/// Returns the values, including defaults, in a form that is equal if their meaning is.
pub(super) fn canonical(flags: &Values) -> BTreeMap<String, String> {
    let entry = |flag: &Flag| Some((flag.name.to_owned(), value(flags, flag)?));
    flags.table.iter().filter_map(entry).collect()
}

fn value(flags: &Values, flag: &Flag) -> Option<String> {
    let name = flag.name;
    let is_compared = name.starts_with("allow")
        || name.starts_with("require_")
        || BY_VALUE.contains(&name)
        || BY_PRESENCE.contains(&name);
    let has_effect = match flags.text("http_authentication_mechanism") {
        _ if name == "public_reads" => !flags.is_on("require_login_to_read"),
        Some("NONE") => !["local_users_own_roles", "shiro_realm_modules"].contains(&name),
        _ => name != "protected_mode",
    };
    // With authentication, the default of this flag means neither of its values.
    let has_users = flags.text("http_authentication_mechanism") != Some("NONE");
    if name == "public_reads" && has_effect && has_users && !flags.is_given(name) {
        return Some("(unset)".to_owned());
    }
    (is_compared && has_effect).then(|| canonical_value(flags, flag))
}

/// Like [`canonical`], for any one flag.
pub(super) fn canonical_value(flags: &Values, &Flag { name, kind, .. }: &Flag) -> String {
    if BY_PRESENCE.contains(&name) || settings::is_file(name) {
        return flags.list(name).next().map_or("", |_| "(set)").to_owned();
    }
    match kind {
        Kind::Bool => flags.is_on(name).to_string(),
        Kind::Data => format!("{}B", flags.size(name)),
        Kind::Int => flags.int(name).to_string(),
        Kind::Time => format!("{}secs", flags.time(name).as_secs()),
        Kind::Float | Kind::Text => {
            let items = flags.list(name).map(|item| match name {
                "shiro_realm_modules" if item.starts_with('/') => "(program)".into(),
                "shiro_realm_modules" => super::access::realm_name(item).into(),
                _ => hide(item),
            });
            Vec::from_iter(items.collect::<BTreeSet<_>>()).join(",")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::flags::SCHEDULER_FLAGS;

    fn of(args: &str) -> BTreeMap<String, String> {
        let args: Vec<String> = args.split_whitespace().map(str::to_owned).collect();
        canonical(&Values::parse(SCHEDULER_FLAGS, &args).unwrap())
    }

    #[test]
    fn listed_flags_exist() {
        for name in BY_VALUE.iter().chain(BY_PRESENCE) {
            assert!(SCHEDULER_FLAGS.iter().any(|it| it.name == *name), "{name}");
        }
    }

    #[test]
    fn only_differences_in_meaning_count() {
        for (one, other, is_equal) in [
            ("", "-public_reads=false", false),
            (
                "-http_authentication_mechanism=BASIC",
                "-http_authentication_mechanism=BASIC -public_reads=true",
                false,
            ),
            ("", "-allow_docker_parameters", false),
            ("", "-notify_url=http://a/secret", false),
            ("", "-public_reads=true -http_port=1 -backup_dir=/b", true),
            ("-max_files_size=1GB", "-max_files_size=1024MB", true),
            (
                "-allow_privileged_ports=a:1,b:2",
                "-allow_privileged_ports=b:2,a:1",
                true,
            ),
            ("-tls_certificate_file=/a", "-tls_certificate_file=/b", true),
            ("-notify_url=http://a/one", "-notify_url=http://a/two", true),
        ] {
            assert_eq!(of(one) == of(other), is_equal, "{one} {other}");
        }
    }
}
