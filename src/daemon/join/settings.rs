//! Inheritance of the leader's flags by a joining scheduler.

use crate::daemon::flags::{SCHEDULER_FLAGS, Values};

/// Host-specific flags. Any flag that is not in one of these lists is inherited.
pub(super) const PER_HOST: &[&str] = &[
    "agent_key_file",
    "agent_key_replaces",
    "audit_log",
    "backup_dir",
    "exit_with_parent",
    "flags_dir",
    "hostname",
    "http_port",
    "join_file",
    "local_socket",
    "log_level",
    "native_log_file_path",
    "native_log_join",
    "native_log_peers",
    "native_log_quorum_size",
    "native_log_zk_group_path",
    "peer_ip",
    "peer_port",
    "replica_key_file",
];

/// Flags that name files or secrets. The operator must set them on the new host if the leader has them.
const REQUIRED: &[&str] = &[
    "kerberos_server_keytab",
    "kerberos_server_principal",
    "shiro_ini_path",
    "shiro_realm_modules",
    "tier_config",
    "tls_certificate_file",
    "tls_key_file",
    "webhook_config",
    "zk_digest_credentials",
    "zk_endpoints",
];

/// Flags that the operator must set to the leader's value. They only work together with [`REQUIRED`] ones.
const MATCHED: &[&str] = &["http_authentication_mechanism", "require_login_to_read"];

/// Flags whose packaged default differs from the built-in one, so the leader sends them whatever their value.
const PACKAGE_DEFAULTS: &[&str] = &[
    "allow_public_networks",
    "close_task_ports",
    "private_image_networks",
    "rotate_task_logs",
];

/// Flags of access control, each with its restrictive value. They are compared instead of inherited.
const ACCESS: &[(&str, &str)] = &[("protected_mode", "true"), ("public_reads", "false")];

/// Returns the flags that the leader sends to a joining scheduler. Secret values are replaced with a placeholder.
pub(crate) fn shared(flags: &Values) -> Vec<(String, String)> {
    let is_shared = |name: &str| {
        PACKAGE_DEFAULTS.contains(&name) || flags.is_changed(name) && !PER_HOST.contains(&name)
    };
    let shared = flags.effective().into_iter().filter(|it| is_shared(it.0));
    let owned = |(name, value): (&str, std::borrow::Cow<'_, str>)| (name.into(), value.into());
    shared.map(owned).collect()
}

/// The flags that a scheduler inherits, and warnings about differences that remain.
#[derive(Debug, Default)]
pub(super) struct Inherited {
    pub flags: Vec<(String, String)>,
    pub warnings: Vec<String>,
}

/// Compares the leader's [`shared`] flags with those of this host, which should set missing ones in `file`.
///
/// # Errors
///
/// Fails if this scheduler would be more permissive than the cluster, or lacks a setting that it needs as the leader.
pub(super) fn inherit(
    leader: &[(String, String)],
    own: &Values,
    file: &str,
) -> Result<Inherited, String> {
    let (mut inherited, mut missing) = (Inherited::default(), Vec::new());
    let source = |name| {
        own.source(name)
            .map_or(file.to_owned(), ToString::to_string)
    };
    for (name, value) in leader {
        let name = name.as_str();
        if !own.has(name) {
            return Err(format!(
                "the cluster uses -{name}, which this version lacks; run the same version on all hosts"
            ));
        }
        let (is_set, is_equal) = (own.is_changed(name), own.text(name) == Some(value));
        let is_unwritable =
            value.contains(['\n', '\r']) || value.contains(aurora_base::secret::HIDDEN);
        if MATCHED.contains(&name) {
            missing.extend((!is_equal).then(|| format!("-{name}={value}")));
        } else if REQUIRED.contains(&name) || is_unwritable {
            missing.extend((!is_set).then(|| format!("-{name}=VALUE")));
        } else if name == "notify_url" {
            let warning =
                "the leader's -notify_url is not copied; run 'sudo aurora setting set notify_url'";
            inherited.warnings.extend((!is_set).then(|| warning.into()));
        } else if name == "ip" {
            let warning = "the leader restricts its ports with -ip, but this scheduler listens on all addresses";
            inherited.warnings.extend((!is_set).then(|| warning.into()));
        } else if name == "cluster_name" || PACKAGE_DEFAULTS.contains(&name) {
            inherited.flags.push((name.to_owned(), value.clone()));
        } else if own.is_chosen(name) && !is_equal {
            inherited.warnings.push(format!(
                "-{name} in {} differs from the leader's value '{value}' and takes precedence on this host", source(name)
            ));
        } else if !ACCESS.iter().any(|it| it.0 == name) {
            inherited.flags.push((name.to_owned(), value.clone()));
        }
    }
    if !missing.is_empty() {
        return Err(format!(
            "the cluster uses settings that join does not copy. Set {} in {file}, one per line, copy the files \
             that they name to this host, and run this command again",
            missing.join(" ")
        ));
    }
    for (name, restrictive) in ACCESS {
        // Both default to the permissive value, so the leader sends only the restrictive one.
        let is_restricted = leader.iter().any(|it| it.0 == *name);
        match (is_restricted, own.text(name) == Some(restrictive)) {
            (true, false) => {
                return Err(format!(
                    "this scheduler would be more permissive than the cluster, which has -{name}={restrictive}. \
                     Remove the flag from {}, and run this command again", source(name)
                ));
            }
            (false, true) => inherited.warnings.push(format!(
                "this scheduler has -{name}={restrictive}, unlike the leader, so anonymous clients lose access \
                 while it leads. To match the cluster, copy the leader's -{name} to {file} and restart the scheduler"
            )),
            _ => {}
        }
    }
    // Validate now, because the scheduler would reject a bad file only after the host was changed.
    let args = inherited
        .flags
        .iter()
        .map(|(name, value)| format!("-{name}={value}"));
    let parsed = Values::parse(SCHEDULER_FLAGS, &args.collect::<Vec<_>>());
    parsed.map_err(|error| format!("cannot inherit the leader's flags: {error}"))?;
    Ok(inherited)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PACKAGED: &str = "-protected_mode=true -public_reads=false";

    fn values(args: &str) -> Values {
        let args: Vec<String> = args.split_whitespace().map(str::to_owned).collect();
        Values::parse(SCHEDULER_FLAGS, &args).unwrap()
    }

    fn compare(leader: &str, own: &str) -> Result<Inherited, String> {
        inherit(&shared(&values(leader)), &values(own), "FILE")
    }

    #[test]
    fn flag_lists_contain_only_existing_flags() {
        let access = ACCESS.iter().map(|it| &it.0);
        for name in PER_HOST.iter().chain(REQUIRED).chain(MATCHED).chain(access) {
            assert!(values("").has(name), "{name}");
        }
    }

    #[test]
    fn cluster_wide_flags_are_inherited_unless_set_locally() {
        let leader = "-cron_timezone=CET -max_tasks_per_job=7 -http_port=1 -backup_dir=/b";
        let inherited = compare(leader, "-max_tasks_per_job=8").unwrap();
        let names = inherited.flags.iter().map(|it| it.0.as_str());
        let names: Vec<_> = names.filter(|it| !PACKAGE_DEFAULTS.contains(it)).collect();
        assert_eq!(names, ["cron_timezone"]);
        assert!(inherited.warnings[0].contains("-max_tasks_per_job"));
    }

    #[test]
    fn public_networks_follow_the_leader() {
        let new = "-allow_public_networks=none";
        for (leader, own, expected) in [("", new, "all"), (new, "", "none"), (new, new, "none")] {
            let inherited = compare(leader, own).unwrap();
            let flag = ("allow_public_networks".to_owned(), expected.to_owned());
            assert!(inherited.flags.contains(&flag), "{inherited:?}");
        }
    }

    #[test]
    fn scheduler_is_never_more_permissive_than_cluster() {
        assert!(compare(PACKAGED, PACKAGED).unwrap().warnings.is_empty());
        assert_eq!(compare("", PACKAGED).unwrap().warnings.len(), 2);
        let basic = "-http_authentication_mechanism=BASIC -shiro_ini_path=/a";
        for (leader, own, expected) in [
            (PACKAGED, "-public_reads=false", "has -protected_mode=true"),
            (PACKAGED, "-protected_mode=true", "has -public_reads=false"),
            (basic, PACKAGED, "mechanism=BASIC -shiro_ini_path=VALUE "),
            ("-require_login_to_read", basic, "-require_login_to_read"),
            ("-tls_key_file=/k", PACKAGED, "-tls_key_file"),
        ] {
            let error = compare(leader, own).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        assert!(compare(basic, basic).is_ok());
    }

    #[test]
    fn secrets_are_not_sent() {
        let sent = shared(&values("-zk_digest_credentials=ann:password"));
        assert!(!format!("{sent:?}").contains("password"), "{sent:?}");
        let inherited = compare("-notify_url=https://a/token", "").unwrap();
        assert!(inherited.flags.iter().all(|it| it.0 != "notify_url"));
        assert!(inherited.warnings[0].contains("setting set notify_url"));
    }
}
