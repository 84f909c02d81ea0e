//! Reads `cases.txt`, and expands a case into a series of requests.

use aurora_base::rng::Rng;
use aurora_model::{ClientHash, RequestEnd, Traffic};

/// Seconds after which a visitor leaves a page that does not load. Every tenth is impatient.
const PATIENCE: [f64; 2] = [45.0, 5.0];
/// The mean number of requests of one visit, with the scanner's.
pub(super) const REQUESTS_PER_VISIT: f64 = 4.8;

#[derive(Clone, Debug)]
pub(super) struct Request {
    /// Seconds from the switch.
    pub(super) at: f64,
    /// The method and the path.
    pub(super) line: String,
    /// The sender, which always uses the same host.
    pub(super) client: ClientHash,
    pub(super) duration: f64,
    pub(super) end: RequestEnd,
}

/// The words of one indented line.
#[derive(Debug)]
struct Line(Vec<&'static str>);

impl Line {
    fn range(&self, name: &str) -> Option<(f64, f64)> {
        let value = self
            .0
            .iter()
            .find_map(|it| it.strip_prefix(name)?.strip_prefix('='))?;
        let (low, high) = value
            .split_once('-')
            .filter(|it| !it.0.is_empty())
            .unwrap_or((value, value));
        Some((low.parse().unwrap(), high.parse().unwrap()))
    }

    fn number(&self, name: &str) -> Option<f64> {
        self.range(name).map(|it| it.0)
    }

    fn draw(&self, name: &str, rng: &mut Rng) -> Option<f64> {
        let (low, high) = self.range(name)?;
        Some(low + (high - low) * rng.unit())
    }

    fn applies(&self, at: f64, visitor: f64) -> bool {
        self.number("from").is_none_or(|from| at >= from)
            && self.number("until").is_none_or(|until| at < until)
            && self.number("share").is_none_or(|share| visitor < share)
    }

    fn answers(&self, at: f64, method: &str, path: &str) -> bool {
        let version = if at < 0.0 { "old" } else { "new" };
        let matches = |pattern| match pattern {
            "*" => true,
            "/" => path == "/",
            "pages" => ["/blog", "/shop", "/post/"]
                .iter()
                .any(|it| path.starts_with(it)),
            prefix => path.starts_with(prefix),
        };
        [version, "both"].contains(&self.0[0])
            && [method, "*"].contains(&self.0[1])
            && self.0[2].split(',').any(matches)
    }
}

#[derive(Debug)]
pub(super) struct Case {
    pub(super) kind: &'static str,
    pub(super) name: &'static str,
    lines: Vec<Line>,
}

pub(super) fn cases() -> Vec<Case> {
    let mut cases = Vec::<Case>::new();
    for line in include_str!("cases.txt").lines() {
        if line.starts_with(' ') {
            let words = Line(line.split_whitespace().collect());
            cases.last_mut().unwrap().lines.push(words);
        } else if let Some((kind, name)) = line.split_once(": ").filter(|_| !line.starts_with('#'))
        {
            cases.push(Case {
                kind,
                name,
                lines: Vec::new(),
            });
        }
    }
    cases
}

impl Case {
    fn lines(&self, keyword: &str) -> impl Iterator<Item = &Line> {
        self.lines.iter().filter(move |it| it.0[0] == keyword)
    }

    pub(super) fn has(&self, keyword: &str) -> bool {
        self.lines(keyword).next().is_some()
    }

    pub(super) fn is_watched(&self) -> bool {
        self.kind != "healthy" && !self.has("stops-first")
    }

    /// Returns when the new version begins to differ.
    pub(super) fn onset(&self) -> f64 {
        self.lines("new")
            .find_map(|it| it.number("from"))
            .unwrap_or(0.0)
    }

    /// Returns the status that a probe of the home page gets.
    pub(super) fn home_page(&self, at: f64) -> u16 {
        let line = self
            .lines
            .iter()
            .find(|it| it.answers(at, "GET", "/") && it.applies(at, 1.0));
        line.and_then(|it| it.0[3].parse().ok()).unwrap_or(200)
    }

    /// Returns the requests between two times, in no particular order.
    pub(super) fn series(
        &self,
        seed: u64,
        visits_per_minute: f64,
        from: f64,
        until: f64,
    ) -> Vec<Request> {
        let mut series = Series {
            case: self,
            rng: Rng::from_seed(seed),
            client: ClientHash(0),
            requests: Vec::new(),
        };
        let is_night = self.has("night");
        let mut at = from;
        while at < until {
            if at < 0.0 || !is_night {
                series.visit(at);
            }
            if series.rng.unit() < 0.5 {
                let path = format!("/wp-{}.php", series.rng.below(500));
                series.send(at, "GET", &path, 1.0, PATIENCE[0]);
            }
            at -= (1.0 - series.rng.unit()).ln() * 60.0 / visits_per_minute;
        }
        for (client, number) in self.lines("client").zip(1_000_000..) {
            series.client = ClientHash(number);
            series.run_client(client, from, until);
        }
        series.requests
    }
}

struct Series<'a> {
    case: &'a Case,
    rng: Rng,
    /// The sender of the next requests.
    client: ClientHash,
    requests: Vec<Request>,
}

impl Series<'_> {
    /// `visitor` is a number from 0 to 1 that decides whether the request is in a share.
    fn send(&mut self, at: f64, method: &str, path: &str, visitor: f64, patience: f64) -> &Request {
        let mut lines = self.case.lines.iter();
        let answer = lines.find(|it| it.answers(at, method, path) && it.applies(at, visitor));
        let duration = answer
            .and_then(|it| it.draw("takes", &mut self.rng))
            .unwrap_or(0.05);
        let end = match answer.map(|it| it.0[3]) {
            None if path.starts_with("/wp-") => RequestEnd::Response(404),
            None => RequestEnd::Response(200),
            Some("closed") => RequestEnd::Closed,
            Some("truncated") => RequestEnd::Truncated(200),
            Some("hangs") => RequestEnd::GivenUp,
            Some("200") if path.starts_with("/wp-") => RequestEnd::Response(404),
            Some(status) => RequestEnd::Response(status.parse().unwrap()),
        };
        let mut push = |duration, end| {
            // Like the forwarder, leave out the query.
            let line = format!("{method} {}", path.split('?').next().unwrap());
            self.requests.push(Request {
                at,
                line,
                client: self.client,
                duration,
                end,
            });
        };
        if patience < Traffic::DELAY.as_secs_f64() {
            // The forwarder keeps following a request whose client has left early.
            push(Traffic::DELAY.as_secs_f64(), RequestEnd::GivenUp);
            push(duration, end);
        } else if end == RequestEnd::GivenUp || duration > patience {
            push(patience, RequestEnd::GivenUp);
        } else {
            push(duration, end);
        }
        self.requests.last().unwrap()
    }

    fn visit(&mut self, at: f64) {
        let visitor = self.rng.unit();
        self.client = ClientHash((visitor * 1e6) as u32);
        let patience = PATIENCE[usize::from(self.rng.below(10) == 0)];
        // Few visitors open the same post.
        let page = match self.rng.below(10) {
            0..3 => "/".to_owned(),
            3..6 => "/shop".to_owned(),
            6..9 => "/blog".to_owned(),
            _ => format!("/post/{}", self.rng.below(1_000)),
        };
        let page = self.send(at, "GET", &page, visitor, patience);
        if page.end != RequestEnd::Response(200) {
            return;
        }
        let at = at + page.duration;
        for path in ["/static/app.css", "/static/app.js", "/api/cart"] {
            self.send(at, "GET", path, visitor, patience);
        }
        if self.rng.below(3) == 0 {
            self.send(at + 10.0, "POST", "/order", visitor, patience);
        }
        for line in self.case.lines("visit") {
            if line.applies(at, self.rng.unit()) {
                self.repeat(line, at, visitor);
            }
        }
    }

    /// Sends the further request of a visitor, until that visitor leaves.
    fn repeat(&mut self, line: &Line, mut at: f64, visitor: f64) {
        let Some(stay) = line.draw("stays", &mut self.rng) else {
            let patience = line.number("patience").unwrap_or(PATIENCE[0]);
            self.send(at, line.0[1], line.0[2], visitor, patience);
            return;
        };
        let leaves_at = at + stay;
        while at < leaves_at {
            let waited = self
                .send(at, line.0[1], line.0[2], visitor, leaves_at - at)
                .duration;
            // A short poll pauses.
            at += if waited < 0.1 { 10.0 } else { waited };
        }
    }

    fn run_client(&mut self, client: &Line, from: f64, until: f64) {
        let mut at = client.number("from").unwrap_or(from);
        let patience = client.number("patience").unwrap_or(PATIENCE[0]);
        while at < client.number("until").unwrap_or(until) {
            let path = client.0[2].replace('#', &self.requests.len().to_string());
            let visitor = self.rng.unit();
            self.send(at, client.0[1], &path, visitor, patience);
            at += client.number("every").unwrap();
        }
    }
}
