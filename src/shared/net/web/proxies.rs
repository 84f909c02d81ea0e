//! Selects the proxy for each request, from the same variables as curl.

use super::no_proxy::NoProxy;
use aurora_base::address::{UrlParts, is_loopback};
use ureq::http::Uri;
use ureq::{Error, Proxy};

/// curl's default proxy port.
const PORT: u16 = 1080;

/// A proxy, or the reason why its variable is invalid.
type ProxySetting = Result<Proxy, String>;

/// The proxies configured in the environment.
#[derive(Debug)]
pub(super) struct Proxies {
    http: Option<ProxySetting>,
    https: Option<ProxySetting>,
    no_proxy: NoProxy,
    bypasses_loopback: bool,
}

impl Proxies {
    pub(super) fn new(variable: &dyn Fn(&str) -> Option<String>) -> Self {
        let first = |names: &[&str]| {
            let mut found = names.iter().filter_map(|it| Some((*it, variable(it)?)));
            found.next().map(|(name, value)| parse(name, &value))
        };
        Self {
            // Never HTTP_PROXY: in a CGI program, the client controls it through a request header.
            http: first(&["http_proxy", "all_proxy", "ALL_PROXY"]),
            https: first(&["https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"]),
            no_proxy: NoProxy::new(
                &variable("no_proxy")
                    .or_else(|| variable("NO_PROXY"))
                    .unwrap_or_default(),
            ),
            bypasses_loopback: false,
        }
    }

    pub(super) fn bypass_proxy_for_loopback(&mut self) {
        self.bypasses_loopback = true;
    }

    /// Returns the proxy for a request, if it needs one.
    pub(super) fn find(&self, uri: &Uri) -> Result<Option<&Proxy>, Error> {
        let is_secure = uri.scheme_str() == Some("https");
        let (named, port) = if is_secure {
            (&self.https, 443)
        } else {
            (&self.http, 80)
        };
        let host = uri.host().unwrap_or_default();
        let port = uri.port_u16().unwrap_or(port);
        let is_bypassed =
            self.no_proxy.has(host, Some(port)) || self.bypasses_loopback && is_loopback(host);
        match named {
            Some(named) if !is_bypassed => match named {
                Ok(proxy) => Ok(Some(proxy)),
                Err(reason) => Err(Error::Other(reason.clone().into())),
            },
            _ => Ok(None),
        }
    }
}

fn parse(variable: &str, value: &str) -> ProxySetting {
    // The message omits the value, which may contain a password.
    let bad = || format!("{variable} is not a valid proxy URL, such as http://host:3128");
    let url = UrlParts::split(value.trim());
    let (scheme, authority) = (url.scheme.unwrap_or("http"), url.authority);
    let port = match (url.host_port().ok_or_else(bad)?.port, scheme) {
        (Some(_), _) => String::new(),
        (None, "https") => ":443".to_owned(),
        (None, _) => format!(":{PORT}"),
    };
    Proxy::new(&format!("{scheme}://{authority}{port}")).map_err(|_| bad())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the proxy for `uri` with these variables set.
    fn find(variables: &[(&str, &str)], uri: &str) -> Option<String> {
        let variable = |name: &str| {
            let found = variables.iter().find(|(it, _)| *it == name);
            found.map(|(_, value)| (*value).to_owned())
        };
        let proxies = Proxies::new(&variable);
        let found = proxies.find(&uri.parse().unwrap()).unwrap()?;
        Some(format!("{}:{}", found.host(), found.port()))
    }

    #[test]
    fn each_scheme_uses_its_own_variables() {
        let (plain, secure) = ("http://host/", "https://host/");
        let is = |name: &str, uri| find(&[(name, "p:1")], uri).is_some();
        for (name, of_plain, of_secure) in [
            ("http_proxy", true, false),
            ("HTTP_PROXY", false, false),
            ("https_proxy", false, true),
            ("HTTPS_PROXY", false, true),
            ("all_proxy", true, true),
            ("ALL_PROXY", true, true),
        ] {
            assert_eq!((is(name, plain), is(name, secure)), (of_plain, of_secure));
        }
        let both = [("http_proxy", "own:1"), ("all_proxy", "all:1")];
        assert_eq!(find(&both, plain).unwrap(), "own:1");
        assert_eq!(find(&both, secure).unwrap(), "all:1");
        for no_proxy in ["no_proxy", "NO_PROXY"] {
            let both = [("http_proxy", "own:1"), (no_proxy, "host")];
            assert_eq!(find(&both, plain), None);
        }
    }

    #[test]
    fn proxy_urls_are_parsed_and_errors_hide_passwords() {
        for (value, place) in [
            ("proxy", "proxy:1080"),
            ("http://proxy:3128/", "proxy:3128"),
            ("https://proxy", "proxy:443"),
            ("me:secret@proxy:3128", "proxy:3128"),
            ("http://[::1]:3128", "[::1]:3128"),
            ("socks5h://proxy", "proxy:1080"),
        ] {
            assert_eq!(
                find(&[("http_proxy", value)], "http://host/").unwrap(),
                place
            );
        }
        for bad in ["ftp://me:secret@proxy", "me:secret@ proxy"] {
            let proxies = Proxies::new(&|name| (name == "all_proxy").then(|| bad.to_owned()));
            let error = proxies.find(&"http://host/".parse().unwrap()).unwrap_err();
            let error = error.to_string();
            assert!(error.contains("all_proxy") && !error.contains("secret"));
        }
    }

    #[test]
    fn loopback_can_bypass_proxy() {
        let mut proxies = Proxies::new(&|name| (name == "all_proxy").then(|| "p:1".to_owned()));
        let is_found =
            |proxies: &Proxies, uri: &str| proxies.find(&uri.parse().unwrap()).unwrap().is_some();
        let near = ["http://localhost:1/", "http://127.0.0.9/", "https://[::1]/"];
        assert!(near.iter().all(|uri| is_found(&proxies, uri)));
        proxies.bypass_proxy_for_loopback();
        assert!(!near.iter().any(|uri| is_found(&proxies, uri)));
        assert!(is_found(&proxies, "http://localhost.example:1/"));
        assert!(is_found(&proxies, "http://10.0.0.1/"));
    }
}
