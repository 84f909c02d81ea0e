//! Access control for the port of `aurora ui`.
//!
//! The token in the first URL is exchanged for a cookie. Browsers share cookies among all ports of a host and treat
//! those ports as one site, so `SameSite` is not enough: the origin is checked as well.

use aurora_base::rng::secret_bytes;
use aurora_base::sync::Mutex;
use aurora_net::http1::{Request, Response};
use subtle::ConstantTimeEq;

pub(super) struct Guard {
    pub(super) port: u16,
    /// The path that a valid token redirects to.
    page: String,
    token: String,
    /// For the browser's command line, which every local user can read.
    single_use_token: Mutex<Option<String>>,
    cookie: String,
}

fn secret() -> String {
    let mut bytes = [0; 16];
    secret_bytes(&mut bytes);
    format!("{:032x}", u128::from_ne_bytes(bytes))
}

fn is_equal(given: &str, secret: &str) -> bool {
    given.as_bytes().ct_eq(secret.as_bytes()).into()
}

pub(super) fn forbidden(reason: &str) -> Response {
    Response::text(403, format!("{reason}\n"))
}

/// Returns the cookies of a request as `name=value` pairs.
pub(super) fn cookies(request: &Request) -> impl Iterator<Item = &str> {
    let headers = request.headers.all("cookie");
    headers.flat_map(|it| it.split(';')).map(str::trim)
}

impl Guard {
    pub(super) fn new(port: u16, page: String) -> Self {
        // The page is user input, and ends up in a header and in HTML.
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-".contains(c);
        Self {
            port,
            page: page.replace(|c| !is_plain(c), "_"),
            token: secret(),
            single_use_token: Mutex::new(Some(secret())),
            // The port keeps two instances from replacing each other's cookie.
            cookie: format!("aurora-ui-{port}={}", secret()),
        }
    }

    pub(super) fn url(&self) -> String {
        self.url_with(&self.token)
    }

    pub(super) fn single_use_url(&self) -> String {
        self.url_with(self.single_use_token.lock().as_deref().unwrap_or_default())
    }

    fn url_with(&self, token: &str) -> String {
        format!("http://127.0.0.1:{}/?token={token}", self.port)
    }

    /// Returns the response to a request that must not reach the scheduler.
    pub(super) fn intercept(&self, request: &Request) -> Option<Response> {
        let header = |name| request.headers.first(name);
        let host = header("host").unwrap_or_default();
        let suffix = format!(":{}", self.port);
        // Any other name could be a DNS rebinding attack.
        if !["127.0.0.1", "localhost"].contains(&host.strip_suffix(&suffix).unwrap_or(host)) {
            return Some(forbidden("unexpected Host header"));
        }
        let is_own_site = matches!(
            header("sec-fetch-site"),
            None | Some("none" | "same-origin")
        );
        if let Some(token) = request.target.strip_prefix("/?token=") {
            return Some(self.log_in(token, is_own_site));
        }
        if !is_own_site || header("origin").is_some_and(|it| it != format!("http://{host}")) {
            return Some(forbidden("requests from other sites are not allowed"));
        }
        let is_logged_in = cookies(request).any(|it| is_equal(it, &self.cookie));
        (!is_logged_in).then(|| forbidden("open the URL that \"aurora ui\" printed"))
    }

    fn log_in(&self, token: &str, is_own_site: bool) -> Response {
        let is_valid = is_equal(token, &self.token)
            || (self
                .single_use_token
                .lock()
                .take_if(|it| is_equal(token, it)))
            .is_some();
        if !is_valid {
            return forbidden("invalid token; open the URL that \"aurora ui\" printed");
        }
        let page = &self.page;
        let response = if is_own_site {
            Response::empty(303).with("location", page.clone())
        } else {
            // After a cross-site link, the browser would follow a redirect without the cookie.
            let html = format!("<meta http-equiv=\"refresh\" content=\"0; url={page}\">");
            Response::bytes(200, "text/html", html)
        };
        let cookie = format!("{}; Path=/; HttpOnly; SameSite=Strict", self.cookie);
        let response = response.with("set-cookie", cookie);
        response
            .with("cache-control", "no-store")
            .with("referrer-policy", "no-referrer")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_net::http1::{Method, Version};

    const HOST: (&str, &str) = ("host", "127.0.0.1:7000");

    fn status(guard: &Guard, target: &str, headers: &[(&str, &str)]) -> Option<u16> {
        let request = Request {
            method: Method::Get,
            target: target.replace("http://127.0.0.1:7000", ""),
            version: Version::Http11,
            headers: headers.iter().copied().collect(),
            body: Vec::new(),
            upload: None,
            peer: Default::default(),
            disconnect: Default::default(),
        };
        guard.intercept(&request).map(|it| it.status)
    }

    #[test]
    fn browser_token_is_single_use() {
        let guard = Guard::new(7000, "/scheduler".to_owned());
        let (once, printed) = (guard.single_use_url(), guard.url());
        let urls = ["/?token=", &once, &once, "/?token=", &printed, &printed];
        let statuses = urls.map(|url| status(&guard, url, &[HOST]).unwrap());
        assert_eq!(statuses, [403, 303, 403, 403, 303, 303]);
    }

    #[test]
    fn cookie_is_accepted_only_from_same_origin() {
        let guard = Guard::new(7000, "/scheduler".to_owned());
        let cookies = format!("a=b; {}", guard.cookie);
        let cookie = ("cookie", &*cookies);
        let own = ("origin", "http://127.0.0.1:7000");
        assert_eq!(status(&guard, "/jobs", &[HOST, cookie, own]), None);
        for headers in [
            &[HOST][..],
            &[HOST, ("cookie", "aurora-ui-7000=")],
            &[("host", "other.example:7000"), cookie],
            &[HOST, cookie, ("origin", "http://127.0.0.1:7001")],
            &[HOST, cookie, ("origin", "null")],
            &[HOST, cookie, ("sec-fetch-site", "same-site")],
        ] {
            assert_eq!(status(&guard, "/jobs", headers), Some(403), "{headers:?}");
        }
    }
}
