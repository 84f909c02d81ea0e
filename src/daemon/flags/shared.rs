//! Conversions of flags that several daemons share.

use super::Values;
use crate::daemon::exit::Failure;
use aurora_net::tls::{ServerTls, TlsFiles};
use log::LevelFilter;
use std::net::{IpAddr, Ipv4Addr};

/// The value of `-log_level`.
///
/// # Errors
///
/// An unknown level.
pub(crate) fn log_level(flags: &Values) -> Result<LevelFilter, Failure> {
    let text = flags.text("log_level").unwrap_or("INFO");
    text.parse().map_err(|_| {
        Failure::new(format!(
            "-log_level={text}: expected one of OFF, ERROR, WARN, INFO, DEBUG, TRACE"
        ))
    })
}

/// The value of a flag for an IP address; `None` if it was not given.
///
/// # Errors
///
/// Fails if the value is not an IP address.
pub(crate) fn address(flags: &Values, name: &str) -> Result<Option<IpAddr>, Failure> {
    let Some(text) = flags.text(name) else {
        return Ok(None);
    };
    let bad = |_| {
        Failure::new(format!(
            "-{name}={text}: expected an IP address of this host"
        ))
    };
    text.parse().map(Some).map_err(bad)
}

/// The certificate that `-tls_certificate_file` and `-tls_key_file` name, if they are given.
///
/// # Errors
///
/// One flag without the other, or files that cannot be used.
pub(crate) fn tls(flags: &Values) -> Result<Option<ServerTls>, Failure> {
    let file = |name| flags.text(name).filter(|file| !file.is_empty());
    let files = match (file("tls_certificate_file"), file("tls_key_file")) {
        (None, None) => return Ok(None),
        (Some(certificate), Some(key)) => TlsFiles {
            certificate: std::path::absolute(certificate)?,
            key: std::path::absolute(key)?,
        },
        (Some(_), None) => {
            let reason = "-tls_certificate_file requires a private key: -tls_key_file=FILE";
            return Err(Failure::new(reason));
        }
        (None, Some(_)) => {
            let reason = "-tls_key_file requires a certificate: -tls_certificate_file=FILE";
            return Err(Failure::new(reason));
        }
    };
    let tls = ServerTls::load(files);
    tls.map(Some)
        .map_err(|error| Failure::new(format!("cannot serve HTTPS: {error}")))
}

/// Warns if a scheduler's certificate lacks the name to which other schedulers send its clients.
pub(crate) fn certificate_name_warning(flags: &Values, host: &str) -> Option<String> {
    (!tls(flags).ok()??.is_valid_for(host)).then(|| {
        format!(
            "the certificate in -tls_certificate_file is not valid for {host}, so with several schedulers, HTTPS \
             clients fail while this one leads; add that name to its subjectAltName"
        )
    })
}

/// The value of a flag for the hostname; by default the system hostname.
///
/// # Errors
///
/// See [`system_hostname`].
pub(crate) fn hostname(flags: &Values) -> Result<String, Failure> {
    match flags.text("hostname") {
        Some(name) => Ok(name.to_owned()),
        None => system_hostname(),
    }
}

/// The system hostname.
///
/// # Errors
///
/// Fails if it is not valid UTF-8.
pub(crate) fn system_hostname() -> Result<String, Failure> {
    let name = nix::unistd::gethostname().map_err(std::io::Error::from)?;
    name.into_string()
        .map_err(|_| Failure::new("the system hostname is not valid UTF-8; set -hostname"))
}

/// Returns the value of `-ip`, or else all addresses.
pub(crate) fn listen_address(flags: &Values) -> Result<IpAddr, Failure> {
    Ok(address(flags, "ip")?.unwrap_or(Ipv4Addr::UNSPECIFIED.into()))
}
