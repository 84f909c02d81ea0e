//! Redirect resolution. Only plain HTTP redirects to the local host are followed.

use aurora_base::address::{HostPort, UrlParts, is_loopback};
use thiserror::Error;

/// Default port for URLs that specify none.
const HTTP_PORT: u16 = 80;

/// A port and path on the local host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HttpTarget {
    pub(crate) port: u16,
    /// Absolute path, including the query.
    pub(crate) path: String,
    /// The domain under which a visitor would request this URL.
    pub(crate) domain: Option<String>,
}

/// The reason a redirect is not followed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum RedirectError {
    #[error("invalid URL")]
    Malformed,
    #[error("only plain HTTP is supported")]
    OtherProtocol,
    #[error("the target is on another host")]
    OtherHost,
    #[error("the target is an address that visitors cannot reach")]
    Loopback,
    #[error("too many redirects")]
    TooMany,
}

impl HttpTarget {
    /// Returns the URL for display.
    pub(crate) fn url(&self) -> String {
        let url = format!("http://localhost:{}{}", self.port, self.path);
        match &self.domain {
            Some(domain) => format!("{url} (as {domain})"),
            None => url,
        }
    }

    /// Resolves a redirect that brings a visitor back to this port.
    pub(crate) fn follow_in_site(
        &self,
        location: &str,
        domains: &[String],
    ) -> Result<Self, RedirectError> {
        let location = location.split('#').next().unwrap_or_default();
        let absolute_url = ["https://", "http://", "//"].iter().find(|prefix| {
            let start = location.get(..prefix.len());
            start.is_some_and(|it| it.eq_ignore_ascii_case(prefix))
        });
        if let (Some(prefix), Some(_)) = (absolute_url, &self.domain) {
            let url = UrlParts::split(&location[prefix.len() - "//".len()..]);
            let HostPort { host, port } = url.host_port().ok_or(RedirectError::Malformed)?;
            let domain = domains.iter().find(|it| it.eq_ignore_ascii_case(host));
            // nginx adds its own port to redirects. Visitors can reach that port only if the edge proxy listens on it
            // too.
            let is_own_port = port == Some(self.port) && !matches!(self.port, HTTP_PORT | 443);
            let is_local = domain.is_none() && (is_loopback(host) || host == "0.0.0.0");
            if is_local || domain.is_some() && is_own_port {
                return Err(RedirectError::Loopback);
            }
            return Ok(Self {
                port: self.port,
                path: absolute(url.rest),
                domain: Some(domain.ok_or(RedirectError::OtherHost)?.clone()),
            });
        }
        let next = self.follow(location, "localhost")?;
        (next.port == self.port)
            .then_some(next)
            .ok_or(RedirectError::OtherHost)
    }

    /// Resolves a redirect `location` relative to this target. `hostname` is the local host's name.
    pub(crate) fn follow(&self, location: &str, hostname: &str) -> Result<Self, RedirectError> {
        let location = location.split('#').next().unwrap_or_default();
        let scheme = location
            .split_once(':')
            .filter(|(name, _)| !name.contains(['/', '?']));
        let remainder = match scheme {
            Some((name, rest)) if name.eq_ignore_ascii_case("http") => rest,
            Some(_) => return Err(RedirectError::OtherProtocol),
            None => location,
        };
        if remainder.starts_with("//") {
            let url = UrlParts::split(remainder);
            let HostPort { host, port } = url.host_port().ok_or(RedirectError::Malformed)?;
            if !is_loopback(host) && host != "0.0.0.0" && !host.eq_ignore_ascii_case(hostname) {
                return Err(RedirectError::OtherHost);
            }
            let (port, path) = (port.unwrap_or(HTTP_PORT), absolute(url.rest));
            return Ok(Self {
                port,
                path,
                domain: None,
            });
        }
        if remainder.is_empty() || scheme.is_some() {
            return Err(RedirectError::Malformed);
        }
        let own = self.path.split('?').next().unwrap_or_default();
        let path = if remainder.starts_with('/') {
            remainder.to_owned()
        } else if remainder.starts_with('?') {
            format!("{own}{remainder}")
        } else {
            let directory = own.rfind('/').map_or("", |end| &own[..end]);
            format!("{directory}/{remainder}")
        };
        Ok(Self {
            port: self.port,
            path: absolute(&path),
            domain: self.domain.clone(),
        })
    }
}

/// Normalizes a path: makes it absolute and resolves `.` and `..`.
fn absolute(path: &str) -> String {
    let (path, query) = match path.find('?') {
        Some(at) => path.split_at(at),
        None => (path, ""),
    };
    let mut parts = Vec::new();
    let mut all = path.trim_start_matches('/').split('/').peekable();
    while let Some(part) = all.next() {
        let is_last = all.peek().is_none();
        match part {
            "." => {}
            ".." => drop(parts.pop()),
            _ => parts.push(part),
        }
        if is_last && matches!(part, "." | "..") {
            parts.push("");
        }
    }
    format!("/{}{query}", parts.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probe_follows_redirects_to_the_domains_of_the_site() {
        let domains = ["a.example".to_owned(), "www.a.example".to_owned()];
        let follow = |domain: Option<&str>, location| {
            let path = "/a/b".to_owned();
            let domain = domain.map(str::to_owned);
            let next = HttpTarget {
                port: 80,
                path,
                domain,
            }
            .follow_in_site(location, &domains);
            next.ok().map(|it| it.url())
        };
        for (domain, location, expected) in [
            (Some("a.example"), "c", Some("/a/c (as a.example)")),
            (
                Some("a.example"),
                "HTTPS://WWW.a.example#x",
                Some("/ (as www.a.example)"),
            ),
            (
                Some("a.example"),
                "http://a.example/?q",
                Some("/?q (as a.example)"),
            ),
            (Some("a.example"), "https://login.example/", None),
            (Some("a.example"), "http://localhost/", None),
            (None, "/c", Some("/c")),
            (None, "http://localhost:80/c", Some("/c")),
            (None, "http://localhost:81/", None),
            (None, "https://a.example/", None),
        ] {
            let expected = expected.map(|it| format!("http://localhost:80{it}"));
            assert_eq!(follow(domain, location), expected, "{location}");
        }
    }

    #[test]
    fn only_local_redirects_are_followed() {
        let requested = HttpTarget {
            port: 31_000,
            path: "/a/health?x=1".to_owned(),
            domain: None,
        };
        for (location, port, path) in [
            ("/health/", 31_000, "/health/"),
            ("health/", 31_000, "/a/health/"),
            ("../up/./now", 31_000, "/up/now"),
            ("..", 31_000, "/"),
            ("?y=a:b", 31_000, "/a/health?y=a:b"),
            ("HTTP://LocalHost:31001/up?a=..#part", 31_001, "/up?a=.."),
            ("http://127.0.0.1:8080", 8_080, "/"),
            ("http://[::1]:8080?x", 8_080, "/?x"),
            ("http://[::1]/x", 80, "/x"),
            ("//one.example:31000/x", 31_000, "/x"),
        ] {
            let place = requested.follow(location, "one.example").unwrap();
            assert_eq!(
                (place.port, place.path.as_str()),
                (port, path),
                "{location}"
            );
        }
        for (location, error) in [
            ("https://localhost:31000/", RedirectError::OtherProtocol),
            ("mailto:x", RedirectError::OtherProtocol),
            ("http://two.example/", RedirectError::OtherHost),
            ("//10.0.0.1/", RedirectError::OtherHost),
            ("http://localhost@two.example/", RedirectError::OtherHost),
            ("http://localhost:x/", RedirectError::Malformed),
            ("http:/x", RedirectError::Malformed),
            ("", RedirectError::Malformed),
        ] {
            assert_eq!(
                requested.follow(location, "one.example"),
                Err(error),
                "{location}"
            );
        }
    }
}
