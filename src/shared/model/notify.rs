//! The destination and format of a job's notifications.

use aurora_base::address::UrlParts;
use aurora_base::tagged_enum;
use std::fmt;

/// The rule that a URL or a format violates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidNotify {
    #[error("must start with https:// or http://")]
    Scheme,
    #[error("must be at most 2048 characters long")]
    Length,
    #[error("must contain only ASCII characters and no whitespace")]
    Characters,
    #[error("must have a valid host and port")]
    Host,
    #[error("must be json, ntfy, google-chat or teams")]
    Format,
}

/// The `url` of a job's `Notify`. Only schedulers use it: it is never sent to an agent.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum NotifyUrl {
    /// The URL itself.
    Plain(String),
    /// The name of a secret in the job's role and environment. Its current version is the URL.
    Secret(String),
}

impl NotifyUrl {
    /// Validates the syntax of a URL.
    ///
    /// # Errors
    ///
    /// Returns the violated rule. The error never contains any part of the URL.
    pub fn check(url: &str) -> Result<(), InvalidNotify> {
        let has_host = UrlParts::split(url)
            .host_port()
            .is_some_and(|it| it.has_valid_host());
        if !url.starts_with("https://") && !url.starts_with("http://") {
            Err(InvalidNotify::Scheme)
        } else if url.len() > 2_048 {
            Err(InvalidNotify::Length)
        } else if !url.bytes().all(|byte| byte.is_ascii_graphic()) {
            Err(InvalidNotify::Characters)
        } else if !has_host {
            Err(InvalidNotify::Host)
        } else {
            Ok(())
        }
    }
}

impl fmt::Display for NotifyUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Plain(url) => f.write_str(&aurora_base::secret::hide(url)),
            Self::Secret(name) => write!(f, "secret {name}"),
        }
    }
}

/// The payload that a receiver expects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum NotifyFormat {
    /// The fields of the problem, with text for Slack, Mattermost and Discord.
    #[default]
    Json,
    /// A message for an ntfy topic.
    Ntfy,
    /// A text message for a Google Chat space.
    GoogleChat,
    /// An Adaptive Card for a Microsoft Teams workflow.
    Teams,
}

impl NotifyFormat {
    /// Returns the name used in job files, flags and the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Json => "json",
            Self::Ntfy => "ntfy",
            Self::GoogleChat => "google-chat",
            Self::Teams => "teams",
        }
    }

    /// Parses a name.
    ///
    /// # Errors
    ///
    /// Returns the violated rule.
    pub fn parse(name: &str) -> Result<Self, InvalidNotify> {
        let all = [Self::Json, Self::Ntfy, Self::GoogleChat, Self::Teams];
        let found = all.into_iter().find(|it| it.name() == name);
        found.ok_or(InvalidNotify::Format)
    }

    /// Returns the usual format for the URL of a known service. It is only advice, because an ntfy template or a
    /// custom workflow can read the default one.
    pub fn suggest(url: &str) -> Option<Self> {
        let authority = url.split(['/', '?']).nth(2)?;
        let host = authority.rsplit('@').next()?.split(':').next()?;
        let host = format!(".{}", host.to_ascii_lowercase());
        let domains = [
            (".ntfy.sh", Self::Ntfy),
            (".chat.googleapis.com", Self::GoogleChat),
            (".logic.azure.com", Self::Teams),
            (".api.powerplatform.com", Self::Teams),
        ];
        let found = domains.into_iter().find(|it| host.ends_with(it.0));
        found.map(|it| it.1)
    }
}

tagged_enum! {
    NotifyUrl { 0 Plain(url), 1 Secret(name) }
    NotifyFormat { 0 Json, 1 Ntfy, 2 GoogleChat, 3 Teams }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_http_urls_are_valid() {
        for url in ["https://chat.example/hooks/a?b=c", "http://[fd00::1]:8065"] {
            assert_eq!(NotifyUrl::check(url), Ok(()), "{url}");
        }
        let long = format!("https://chat.example/{}", "a".repeat(2_048));
        for url in [
            "",
            "chat.example/hook",
            "unix:///tmp/socket",
            "file:///tmp/file",
            "http:///hook",
            "http://chat.example:99999/",
            "http://chat.example/a b",
            "http://chat.example/\r\nHost: other",
            &long,
        ] {
            assert!(NotifyUrl::check(url).is_err(), "{url}");
        }
    }
}
