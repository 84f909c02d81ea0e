//! The authentication and authorization flags, shared by the scheduler and the observer.

use super::Values;
use crate::daemon::exit::Failure;
use aurora_access::{Access, AccessOptions, AuditTarget, Mechanism, RealmSource};
use aurora_model::ReadPolicy;
use aurora_net::gssapi::ServerKey;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Upstream's name for the security file realm.
const INI: &str = "INI_AUTHNZ";

/// Upstream's name for the Kerberos realm, which authenticates but does not authorize.
const KERBEROS: &str = "KERBEROS5_AUTHN";

const OWN_ROLES: &str = "local_users_own_roles";

/// Reads the authentication and authorization flags.
///
/// # Errors
///
/// Fails on the first flag that is invalid or would have no effect.
pub(crate) fn access(flags: &Values) -> Result<AccessOptions, Failure> {
    let mechanism = mechanism(flags)?;
    let protects_reads = flags.is_on("require_login_to_read");
    if mechanism == Mechanism::Open {
        if protects_reads {
            return Err(Failure::new(
                "-require_login_to_read=true requires authentication: -http_authentication_mechanism=BASIC",
            ));
        }
        if let Some(path) = flags.text("shiro_ini_path") {
            return Err(Failure::new(format!(
                "-shiro_ini_path={path} has no effect without -http_authentication_mechanism=BASIC (set both flags \
                 or neither)"
            )));
        }
    }
    let realms = match mechanism {
        Mechanism::Basic | Mechanism::Negotiate => realms(flags, mechanism)?,
        Mechanism::Local | Mechanism::Open => Vec::new(),
    };
    Ok(AccessOptions {
        mechanism,
        realms,
        local_users_own_roles: flags.has(OWN_ROLES) && flags.is_on(OWN_ROLES),
        kerberos: server_key(flags, mechanism)?,
        read_policy: read_policy(flags, mechanism),
        has_public_output: flags.is_given("public_reads") && flags.is_on("public_reads"),
        audit: if flags.has("audit_log") {
            audit(flags)?
        } else {
            None
        },
    })
}

fn read_policy(flags: &Values, mechanism: Mechanism) -> ReadPolicy {
    let is_private = flags.has("public_reads") && !flags.is_on("public_reads");
    if flags.is_on("require_login_to_read") {
        ReadPolicy::Authenticated
    } else if is_private && mechanism != Mechanism::Open {
        // An open scheduler lets anonymous callers run commands in tasks, so there is nothing to hide from them.
        ReadPolicy::Private
    } else {
        ReadPolicy::Public
    }
}

fn mechanism(flags: &Values) -> Result<Mechanism, Failure> {
    match flags
        .text("http_authentication_mechanism")
        .unwrap_or("NONE")
    {
        "BASIC" => Ok(Mechanism::Basic),
        "NEGOTIATE" => Ok(Mechanism::Negotiate),
        // Only the scheduler has this flag: the observer is read-only.
        "NONE" if flags.has("protected_mode") && flags.is_on("protected_mode") => {
            Ok(Mechanism::Local)
        }
        "NONE" => Ok(Mechanism::Open),
        other => Err(Failure::new(format!(
            "-http_authentication_mechanism={other}: expected NONE, BASIC or NEGOTIATE"
        ))),
    }
}

/// The server's principal and keytab, which are required with Kerberos and rejected without it.
fn server_key(flags: &Values, mechanism: Mechanism) -> Result<Option<ServerKey>, Failure> {
    const NAMES: [&str; 2] = ["kerberos_server_principal", "kerberos_server_keytab"];
    let is_needed = mechanism == Mechanism::Negotiate;
    let given = NAMES.map(|name| flags.text(name).filter(|value| !value.is_empty()));
    if let Some(mismatch) = given.iter().position(|it| it.is_some() != is_needed) {
        let name = NAMES[mismatch];
        return Err(Failure::new(if is_needed {
            format!("-http_authentication_mechanism=NEGOTIATE needs -{name}")
        } else {
            format!("-{name} has no effect without -http_authentication_mechanism=NEGOTIATE")
        }));
    }
    let [Some(principal), Some(keytab)] = given else {
        return Ok(None);
    };
    Ok(Some(ServerKey {
        principal: principal.to_owned(),
        keytab: std::path::absolute(keytab)?,
    }))
}

/// Maps upstream's class names to their short names.
pub(super) fn realm_name(name: &str) -> &str {
    match name.strip_prefix("org.apache.aurora.scheduler.http.api.security.") {
        Some("IniShiroRealmModule") => INI,
        Some("Kerberos5ShiroRealmModule") => KERBEROS,
        _ => name,
    }
}

fn realms(flags: &Values, mechanism: Mechanism) -> Result<Vec<RealmSource>, Failure> {
    let names = flags.list("shiro_realm_modules").map(realm_name);
    // With Kerberos, tickets already authenticate users.
    let names = names.filter(|name| mechanism != Mechanism::Negotiate || *name != KERBEROS);
    let realms: Vec<RealmSource> = names
        .map(|name| realm(flags, name))
        .collect::<Result<_, _>>()?;
    if realms.is_empty() {
        return Err(Failure::new(
            "-shiro_realm_modules must include an authorization realm",
        ));
    }
    Ok(realms)
}

fn realm(flags: &Values, name: &str) -> Result<RealmSource, Failure> {
    if name == INI {
        let path = flags.text("shiro_ini_path").unwrap_or_default();
        let path = path.strip_prefix("file:").unwrap_or(path);
        return match path.split_once(':') {
            _ if path.is_empty() => Err(Failure::new(
                "authentication requires a file of users and roles: -shiro_ini_path=FILE",
            )),
            Some(("classpath" | "url", _)) => Err(Failure::new(format!(
                "-shiro_ini_path={path}: expected the path of a file"
            ))),
            _ => Ok(RealmSource::File(std::path::absolute(path)?)),
        };
    }
    if name == KERBEROS {
        return Err(Failure::new(format!(
            "-shiro_realm_modules={name} needs -http_authentication_mechanism=NEGOTIATE"
        )));
    }
    if !name.starts_with('/') {
        return Err(Failure::new(format!(
            "-shiro_realm_modules={name}: expected {INI}, or the absolute path of an executable. Java classes are not \
             supported; implement a custom realm as an executable, see access.md"
        )));
    }
    if !Path::new(name).is_file() {
        return Err(Failure::new(format!(
            "-shiro_realm_modules={name}: no such executable"
        )));
    }
    Ok(RealmSource::Program(PathBuf::from(name)))
}

/// Returns a warning if the scheduler accepts unauthenticated changes on a non-loopback address.
pub(crate) fn warning(options: &AccessOptions, http: SocketAddr) -> Option<String> {
    let is_open = options.mechanism == Mechanism::Open && !http.ip().is_loopback();
    is_open.then(|| {
        format!(
            "anyone who can reach port {} can change all jobs and run commands on the agents; enable authentication \
             with -http_authentication_mechanism=BASIC -shiro_ini_path=FILE or change the value of -protected_mode \
             to true (see security.md)",
            http.port()
        )
    })
}

/// Returns a warning if authentication replaces protected mode, and the operator has not decided about local users.
pub(crate) fn lockout_warning(flags: &Values, options: &AccessOptions) -> Option<String> {
    let is_replaced = flags.is_on("protected_mode") && options.mechanism != Mechanism::Local;
    (is_replaced && flags.text(OWN_ROLES).is_none()).then(|| {
        "with authentication, local users need a permission even for the role of their own name; set \
         -local_users_own_roles=true to let them keep it, or -local_users_own_roles=false to confirm this"
            .to_owned()
    })
}

/// Warns about a security file in protected mode. An open scheduler rejects it instead.
pub(crate) fn unused_security_file(flags: &Values) -> Option<String> {
    flags.text("shiro_ini_path")?;
    (flags.text("http_authentication_mechanism") == Some("NONE")).then(|| {
        "-shiro_ini_path has no effect without -http_authentication_mechanism=BASIC".to_owned()
    })
}

/// Opens the realms and the audit log.
///
/// # Errors
///
/// Fails with a one-line message that names the file and the problem.
pub(crate) fn open(options: &AccessOptions) -> Result<Arc<Access>, Failure> {
    Access::open(options).map(Arc::new).map_err(Failure::new)
}

/// The Unix socket for local clients.
pub(crate) fn local_socket(flags: &Values) -> Result<Option<PathBuf>, Failure> {
    let path = flags.text("local_socket").filter(|path| !path.is_empty());
    Ok(path.map(std::path::absolute).transpose()?)
}

/// The destination of the audit log.
fn audit(flags: &Values) -> Result<Option<AuditTarget>, Failure> {
    let Some(target) = flags.text("audit_log").filter(|it| !it.is_empty()) else {
        return Ok(None);
    };
    let socket = match target {
        "journal" => Some(AuditTarget::JOURNAL),
        _ => target.strip_prefix("journal:"),
    };
    match socket {
        None => Ok(Some(AuditTarget::File(std::path::absolute(target)?))),
        Some(socket) if socket.starts_with('/') => Ok(Some(AuditTarget::Journal(socket.into()))),
        Some(_) => Err(Failure::new(format!(
            "-audit_log={target}: expected journal, journal:/path/to/socket, or a file"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::flags::SCHEDULER_FLAGS;

    fn read(args: &[&str]) -> Result<AccessOptions, String> {
        let args: Vec<String> = args.iter().map(|it| (*it).to_owned()).collect();
        let flags = Values::parse(SCHEDULER_FLAGS, &args).map_err(|error| error.to_string())?;
        access(&flags).map_err(|error| error.to_string())
    }

    #[test]
    fn documented_flags_enable_basic_authentication() {
        assert_eq!(read(&[]), Ok(AccessOptions::default()));
        let basic = "-http_authentication_mechanism=BASIC";
        let expected = AccessOptions {
            mechanism: Mechanism::Basic,
            realms: vec![RealmSource::File("/etc/security.ini".into())],
            ..AccessOptions::default()
        };
        let ini = "-shiro_ini_path=/etc/security.ini";
        let modules = "-shiro_realm_modules=INI_AUTHNZ";
        assert_eq!(read(&[basic, modules, ini]), Ok(expected.clone()));
        // The operator's authentication setting overrides the packages' protected mode.
        let protected = "-protected_mode=true";
        assert_eq!(read(&[basic, ini, protected]), Ok(expected));
        let local = read(&[protected]).unwrap().mechanism;
        assert_eq!(local, Mechanism::Local);
    }

    #[test]
    fn documented_flags_enable_kerberos() {
        let expected = AccessOptions {
            mechanism: Mechanism::Negotiate,
            realms: vec![RealmSource::File("/etc/security.ini".into())],
            kerberos: Some(ServerKey {
                principal: "HTTP/aurora.example.com@EXAMPLE.COM".to_owned(),
                keytab: "/etc/aurora.keytab".into(),
            }),
            ..AccessOptions::default()
        };
        let flags = read(&[
            "-http_authentication_mechanism=NEGOTIATE",
            "-shiro_realm_modules=KERBEROS5_AUTHN,INI_AUTHNZ",
            "-kerberos_server_principal=HTTP/aurora.example.com@EXAMPLE.COM",
            "-kerberos_server_keytab=/etc/aurora.keytab",
            "-shiro_ini_path=/etc/security.ini",
        ]);
        assert_eq!(flags, Ok(expected));
    }

    #[test]
    fn authentication_hides_output_unless_reads_are_made_public() {
        use ReadPolicy::{Authenticated, Private, Public};
        let basic = "-http_authentication_mechanism=BASIC -shiro_ini_path=/a";
        let kerberos = "-http_authentication_mechanism=NEGOTIATE -shiro_ini_path=/a \
                        -kerberos_server_principal=HTTP/a@B -kerberos_server_keytab=/k";
        for (mechanism, flag, expected) in [
            ("", "", [Public, Public]),
            (basic, "", [Public, Private]),
            (kerberos, "", [Public, Private]),
            (basic, "-public_reads=true", [Public, Public]),
            (basic, "-public_reads=false", [Private, Private]),
            (
                basic,
                "-public_reads=true -require_login_to_read=true",
                [Authenticated; 2],
            ),
        ] {
            let line = format!("{mechanism} {flag}");
            let options = read(&Vec::from_iter(line.split_whitespace())).unwrap();
            assert_eq!(
                [options.read_policy, options.output_policy()],
                expected,
                "{line}"
            );
        }
    }

    #[test]
    fn audit_log_target_is_file_or_journal() {
        let target = |text: &str| read(&[&format!("-audit_log={text}")]).map(|it| it.audit);
        assert_eq!(target(""), Ok(None));
        let file = AuditTarget::File("/var/log/a".into());
        assert_eq!(target("/var/log/a"), Ok(Some(file)));
        let journal = |path: &str| Ok(Some(AuditTarget::Journal(path.into())));
        assert_eq!(target("journal"), journal("/run/systemd/journal/socket"));
        assert_eq!(target("journal:/run/x"), journal("/run/x"));
        assert!(target("journal:x").unwrap_err().contains("journal:/path"));
    }

    #[test]
    fn unauthenticated_scheduler_warns() {
        let public = SocketAddr::from(([0, 0, 0, 0], 8081));
        let loopback = SocketAddr::from(([127, 0, 0, 1], 8081));
        let open = read(&[]).unwrap();
        assert!(warning(&open, public).unwrap().contains("port 8081"));
        assert_eq!(warning(&open, loopback), None);
        let protected = read(&["-protected_mode=true"]).unwrap();
        assert_eq!(warning(&protected, public), None);
    }

    #[test]
    fn ineffective_security_flags_are_rejected() {
        let negotiate = "-http_authentication_mechanism=NEGOTIATE";
        let ini = "-shiro_ini_path=/x";
        let basic = "-http_authentication_mechanism=BASIC";
        for (args, part) in [
            (&["-shiro_ini_path=/x"][..], "has no effect without"),
            (&["-require_login_to_read=true"], "requires authentication"),
            (&[basic], "-shiro_ini_path"),
            (&[basic, "-shiro_realm_modules=,"], "an authorization realm"),
            (
                &[basic, "-shiro_realm_modules=KERBEROS5_AUTHN"],
                "NEGOTIATE",
            ),
            (&["-kerberos_server_keytab=/k"], "has no effect without"),
            (&[negotiate, ini], "-kerberos_server_principal"),
            (
                &[negotiate, ini, "-kerberos_server_principal=HTTP/a@B"],
                "-kerberos_server_keytab",
            ),
            (
                &[basic, "-shiro_realm_modules=/nowhere/x"],
                "no such executable",
            ),
            (
                &[basic, "-shiro_realm_modules=com.example.MyRealmModule"],
                "Java",
            ),
            (&[basic, "-shiro_ini_path=classpath:x"], "path of a file"),
            (
                &["-http_authentication_mechanism=basic"],
                "BASIC or NEGOTIATE",
            ),
            (
                &["-shiro_after_auth_filter=com.example.F"],
                "X-Aurora-Act-For",
            ),
            (&["-shiro_credentials_matcher=com.example.M"], "hashes"),
        ] {
            let error = read(args).unwrap_err();
            assert!(error.contains(part), "{args:?}: {error}");
        }
    }
}
