//! Client credentials: a Kerberos ticket or a password from `.netrc`.

use super::http::host_of;
use super::netrc;
use crate::context::Settings;
use aurora_base::{base64, config_file};
use aurora_net::gssapi;
use std::io::ErrorKind;
use std::path::Path;

/// Credentials for one request.
#[derive(Debug)]
pub(crate) enum Authentication {
    /// A Kerberos ticket for the scheduler.
    Ticket(String),
    /// The reason why no ticket is available or `.netrc` is unusable. The request is still sent, since it may not need
    /// credentials.
    Unavailable(String),
    /// User name and password.
    Password(String),
    /// User name and password from the `default` entry of `.netrc`.
    Default(String),
    /// User name and password from the entry for `host`, another scheduler of the cluster.
    Shared { header: String, host: String },
    /// No credentials are configured.
    Anonymous,
}

impl Authentication {
    /// Looks up the credentials for the scheduler on `host`.
    fn find(settings: &Settings, host: &str) -> Self {
        let found = if settings.is_kerberos {
            gssapi::authorization_header(host)
                .map(Self::Ticket)
                .map_err(|error| error.to_string())
        } else if let Some(path) = &settings.netrc {
            Self::from_netrc(path, host).map_err(|error| format!("{}: {error}", path.display()))
        } else {
            Ok(Self::Anonymous)
        };
        found.unwrap_or_else(Self::Unavailable)
    }

    /// Looks up the credentials for `url`, one of the cluster's `schedulers`. An entry for any of them applies.
    pub(crate) fn for_scheduler(settings: &Settings, url: &str, schedulers: &[String]) -> Self {
        let own = Self::find(settings, &host_of(url).unwrap_or_default());
        if !matches!(own, Self::Anonymous | Self::Default(_)) {
            return own;
        }
        let configured = settings.scheduler_uri.iter().flat_map(|it| it.split(','));
        let others = configured
            .map(str::trim)
            .chain(schedulers.iter().map(String::as_str));
        // A password for HTTPS is never sent in clear text.
        let others = others.filter(|it| url.starts_with("https://") || it.starts_with("http://"));
        let shared = |host: String| match Self::find(settings, &host) {
            Self::Password(header) => Some(Self::Shared { header, host }),
            _ => None,
        };
        let mut hosts = others
            .filter_map(host_of)
            .chain(settings.netrc_alias.clone());
        hosts.find_map(shared).unwrap_or(own)
    }

    /// Returns the credentials after a redirect from `host` to `url`. A host outside the cluster gets only its own.
    pub(crate) fn redirected(
        self,
        settings: &Settings,
        host: String,
        url: &str,
        is_in_cluster: bool,
    ) -> Self {
        match (
            Self::find(settings, &host_of(url).unwrap_or_default()),
            self,
        ) {
            (Self::Anonymous | Self::Default(_), _) if !is_in_cluster => Self::Anonymous,
            (Self::Anonymous | Self::Default(_), Self::Password(header)) => {
                Self::Shared { header, host }
            }
            (Self::Anonymous | Self::Default(_), shared @ Self::Shared { .. }) => shared,
            (own, _) => own,
        }
    }

    fn from_netrc(path: &Path, host: &str) -> Result<Self, Box<dyn std::error::Error>> {
        let text = match config_file::read_lossy(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Self::Anonymous),
            text => text?,
        };
        let Some(entry) = netrc::find(&text, host)? else {
            return Ok(Self::Anonymous);
        };
        let kind = if entry.is_default {
            Self::Default
        } else {
            Self::Password
        };
        Ok(kind(base64::basic_auth(&entry.user, &entry.password)))
    }

    /// Returns the value of the `Authorization` header.
    pub(crate) fn header(&self) -> Option<&str> {
        match self {
            Self::Ticket(header)
            | Self::Password(header)
            | Self::Default(header)
            | Self::Shared { header, .. } => Some(header),
            Self::Unavailable(_) | Self::Anonymous => None,
        }
    }

    /// Returns a hint for resolving an authentication failure. `challenge` is the value of `WWW-Authenticate`.
    pub(crate) fn hint(&self, settings: &Settings, host: &str, challenge: &str) -> String {
        let netrc = settings.netrc.as_deref().unwrap_or("~/.netrc".as_ref());
        let (netrc, machine) = (
            netrc.display(),
            settings.netrc_alias.as_deref().unwrap_or(host),
        );
        match self {
            Self::Ticket(_) => "your Kerberos ticket was rejected; check it with klist".to_owned(),
            Self::Unavailable(reason) => reason.clone(),
            _ if challenge.starts_with(gssapi::SCHEME) => {
                "Kerberos is required: set auth_mechanism to KERBEROS in clusters.json".to_owned()
            }
            Self::Password(_) => format!("the credentials for {host} in {netrc} were rejected"),
            Self::Shared { host, .. } => {
                format!("the credentials for {host} in {netrc} were rejected")
            }
            Self::Default(_) => format!(
                "the default entry in {netrc} was rejected; add: machine {machine} login NAME password PASSWORD"
            ),
            Self::Anonymous => {
                format!("add this line to {netrc}: machine {machine} login NAME password PASSWORD")
            }
        }
    }
}
