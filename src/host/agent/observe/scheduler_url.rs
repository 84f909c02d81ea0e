//! Determines the URL of the scheduler's web UI, for links back to a job.
//!
//! The agent knows the scheduler's host name, but not its HTTP port. The port is taken from the `Referer` of a browser
//! that comes from the scheduler, and stored in a cookie.

use super::Inner;
use aurora_base::address::{HostPort, UrlParts, is_loopback};
use aurora_base::percent::{decode, encode};
use aurora_net::http1::Request;

const COOKIE: &str = "aurora-scheduler";
/// Default HTTP port of the scheduler.
const PORT: u16 = 8081;

/// The scheduler's URL, as seen by one client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SchedulerUrl {
    /// Scheme, host and port.
    pub(super) origin: Option<String>,
    /// The `Set-Cookie` value that stores the origin.
    pub(super) cookie: Option<String>,
}

impl SchedulerUrl {
    pub(super) fn of(inner: &Inner, request: &Request) -> Self {
        let headers = &request.headers;
        let scheduler = inner.session.as_ref().and_then(|it| it.scheduler());
        let scheduler = scheduler.as_deref().and_then(HostPort::parse_with_port);
        let scheduler = scheduler.map(|it| it.host);
        let own = headers.first("host").unwrap_or_default();
        Self::find(
            headers.first("referer"),
            headers.first("cookie"),
            own,
            scheduler,
        )
    }

    fn find(
        referer: Option<&str>,
        cookies: Option<&str>,
        own: &str,
        scheduler: Option<&str>,
    ) -> Self {
        // A foreign site must not be linked as if it were the scheduler.
        let is_ours = |origin: &str| {
            let known = [scheduler, host_of(own)];
            host_of(origin).is_some_and(|host| known.iter().flatten().any(|it| is_same(it, host)))
        };
        let came_from = referer.and_then(origin_of);
        let came_from = came_from.filter(|it| !it.ends_with(&format!("://{own}")) && is_ours(it));
        if let Some(origin) = came_from {
            let cookie = format!("{COOKIE}={}; Path=/; SameSite=Lax", encode(&origin));
            return Self {
                origin: Some(origin),
                cookie: Some(cookie),
            };
        }
        let mut pairs = cookies.unwrap_or_default().split(';');
        let remembered = pairs.find_map(|pair| pair.trim().strip_prefix(COOKIE)?.strip_prefix('='));
        let remembered = remembered.and_then(|value| origin_of(&decode(value)?));
        let usual = || scheduler.map(|host| format!("http://{}", HostPort::new(host, PORT)));
        Self {
            origin: remembered.filter(|it| is_ours(it)).or_else(usual),
            cookie: None,
        }
    }
}

/// Returns the scheme, host and port of a URL.
fn origin_of(address: &str) -> Option<String> {
    let url = UrlParts::split(address);
    let scheme = url.scheme.filter(|it| matches!(*it, "http" | "https"))?;
    let authority = HostPort::parse(url.authority).filter(HostPort::has_valid_host)?;
    Some(format!("{scheme}://{authority}"))
}

fn host_of(url: &str) -> Option<&str> {
    Some(UrlParts::split(url).host_port()?.host)
}

/// Whether two names refer to the same host. Browsers resolve `*.localhost` to a loopback address.
fn is_same(one: &str, other: &str) -> bool {
    let is_own = |host: &str| is_loopback(host) || host.ends_with(".localhost");
    one.eq_ignore_ascii_case(other) || (is_own(one) && is_own(other))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scheduler_referer_is_used_and_remembered() {
        let find =
            |referer, cookies| SchedulerUrl::find(referer, cookies, "m1:1338", Some("sched"));
        let came = find(Some("https://sched:9000/"), None);
        assert_eq!(came.origin.as_deref(), Some("https://sched:9000"));
        let cookie = came.cookie.unwrap();
        let cookie = cookie.split(';').next();
        let later = find(Some("http://m1:1338/task/t"), cookie);
        assert_eq!(later.origin.as_deref(), Some("https://sched:9000"));
        assert_eq!(later.cookie, None);
    }

    #[test]
    fn foreign_origins_are_not_linked() {
        let usual = Some("http://sched:8081".to_owned());
        for (referer, cookies) in [
            (None, None),
            (Some("http://evil.example/"), None),
            (Some("http://sched\"><b>/"), None),
            (None, Some("aurora-scheduler=http%3A%2F%2Fevil.example")),
            (None, Some("aurora-scheduler=javascript%3A%2F%2Fsched")),
        ] {
            let found = SchedulerUrl::find(referer, cookies, "m1:1338", Some("sched"));
            assert_eq!(found.origin, usual, "{referer:?} {cookies:?}");
            assert_eq!(found.cookie, None);
        }
        assert_eq!(
            SchedulerUrl::find(None, None, "m1:1338", None),
            SchedulerUrl::default()
        );
    }
}
