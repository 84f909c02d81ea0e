//! The layout shared by all pages: header, search, notices and footer.

use super::links::observer_root;
use super::observer_links::ObserverLinks;
use super::stderr::StderrBudget;
use super::text;
use super::version::tag_of;
use aurora_access::Caller;
use aurora_assets::{SCRIPT, STYLE};
use aurora_base::clock::{self, Timestamp};
use aurora_base::version;
use aurora_engine::view::{OUTDATED, View};
use aurora_middleware::access;
use aurora_middleware::extensions;
use aurora_middleware::path;
use aurora_middleware::response::with_body;
use aurora_middleware::state::is_serving;
use aurora_middleware::state::{Leadership, Shared};
use aurora_model::{JobKey, Problem, TaskId};
use aurora_net::rt;
use aurora_storage::Tables;
use maud::{DOCTYPE, Markup, html};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, OnceLock};
use tide::{Request, Response};

/// Path of the style sheet. It contains the version, so that browsers reload it after an upgrade.
pub const STYLE_PATH: &str = concat!("/assets/aurora-", env!("CARGO_PKG_VERSION"), ".css");
pub const SCRIPT_PATH: &str = concat!("/assets/aurora-", env!("CARGO_PKG_VERSION"), ".js");

const ICON: &str = include_str!("icon.svg");
/// Minimum refresh interval for pages without JavaScript, in seconds.
const REFRESH_MIN: u32 = 2;

/// Navigation entries: label, URL, and the path prefixes that belong to the entry.
const SECTIONS: [(&str, &str, &[&str]); 5] = [
    ("Overview", "/scheduler", &[]),
    ("Jobs", "/jobs", &["/jobs", "/scheduler/", "/search"]),
    ("Updates", "/updates", &["/updates"]),
    ("Hosts", "/agents", &["/agents", "/slaves"]),
    ("Schedulers", "/schedulers", &[]),
];

/// The data from which a page is rendered.
pub(super) struct Context {
    pub(super) app: Shared,
    pub(super) view: Arc<View>,
    pub(super) tables: Arc<Tables>,
    pub(super) problems: Arc<[Problem]>,
    pub(super) now: Timestamp,
    /// The path of the page, as used in links.
    pub(super) here: String,
    /// The query string of the request, without the question mark.
    pub(super) query: String,
    /// The largest resources of any host, computed on first use.
    pub(super) max_resources: OnceLock<aurora_engine::view::MaxResources>,
    pub(super) caller: Caller,
    /// Cached results of [`Context::shows_config`].
    pub(super) shown_jobs: RefCell<BTreeMap<JobKey, bool>>,
    pub(super) stderr_budget: RefCell<StderrBudget>,
    /// Whether the header includes the search form.
    pub(super) has_search: bool,
    refresh: Option<u32>,
    observers: ObserverLinks,
}

/// The title, breadcrumbs and content of a page.
pub(super) struct Page {
    pub(super) status: u16,
    pub(super) title: String,
    /// Text and link, outermost first; the last has no link.
    pub(super) crumbs: Vec<(String, Option<String>)>,
    pub(super) body: Markup,
}

impl Page {
    /// Creates a page with status 200 and no breadcrumbs.
    pub(super) fn new(title: impl Into<String>, body: Markup) -> Self {
        Self {
            status: 200,
            title: title.into(),
            crumbs: Vec::new(),
            body,
        }
    }

    pub(super) fn with_crumbs(self, crumbs: Vec<(String, Option<String>)>) -> Self {
        Self { crumbs, ..self }
    }
}

/// Renders a page off the reactor thread, because a page for a large cluster would delay other requests.
///
/// Responds with 304 if the browser already has the page for the same state.
pub(super) async fn render(
    request: Request<Shared>,
    build: impl FnOnce(&Context) -> Page + Send + 'static,
) -> tide::Result {
    render_with(request, 0, build).await
}

/// Like [`render`], for a page with data that no other page shows. `generation` changes with that data.
pub(super) async fn render_with(
    request: Request<Shared>,
    generation: u64,
    build: impl FnOnce(&Context) -> Page + Send + 'static,
) -> tide::Result {
    let context = Context::new(&request);
    let tag = tag_of(
        &context.tables,
        &context.view,
        &context.problems,
        context.now,
        context.caller.name(),
    );
    let tag = context.with_live_data(&tag, generation);
    let known = extensions::incoming(&request);
    if known.headers.first("if-none-match") == Some(&tag) {
        let mut response = Response::new(304);
        response.insert_header("etag", tag);
        return Ok(response);
    }
    Ok(rt::unblock(move || {
        let page = build(&context);
        let mut response = frame(&context, &page);
        response.insert_header("etag", tag);
        response
    })
    .await)
}

/// Renders a page that consists of a title and static content.
pub async fn simple(
    request: Request<Shared>,
    title: &'static str,
    content: Markup,
) -> tide::Result {
    let build = move |_: &Context| Page::new(title, html! { h1 { (title) } (content) });
    render(request, build).await
}

impl Context {
    pub(super) fn new(request: &Request<Shared>) -> Self {
        let refresh = path::query(request, "refresh").and_then(|secs| secs.parse().ok());
        Self {
            query: request.url().query().unwrap_or_default().to_owned(),
            refresh: refresh.map(|secs: u32| secs.max(REFRESH_MIN)),
            caller: access::caller(request),
            ..Self::at(request.state(), request.url().path())
        }
    }

    /// Creates a context without a request, for pages that need no tables.
    pub(super) fn at(app: &Shared, here: &str) -> Self {
        let view = app.config.source.view();
        Self {
            app: Arc::clone(app),
            observers: ObserverLinks::new(&view, &app.config),
            view,
            tables: app.config.source.tables(),
            problems: app.config.health.problems(),
            now: clock::wall(),
            here: here.to_owned(),
            query: String::new(),
            max_resources: OnceLock::new(),
            caller: Caller::default(),
            shown_jobs: RefCell::default(),
            stderr_budget: RefCell::default(),
            has_search: true,
            refresh: None,
        }
    }

    /// Extends an ETag with the data that is in neither the tables nor the view.
    fn with_live_data(&self, tag: &str, generation: u64) -> String {
        let (config, mut hasher) = (&self.app.config, DefaultHasher::new());
        config.usage.read(|it| it.report_count()).hash(&mut hasher);
        self.app.stderr.generation().hash(&mut hasher);
        generation.hash(&mut hasher);
        for it in config.member_list() {
            let role = it.role.map(|role| role.name());
            (
                it.address,
                role,
                it.is_reachable,
                it.lag,
                it.version,
                it.problem,
            )
                .hash(&mut hasher);
        }
        format!("{}-{:x}\"", tag.trim_end_matches('"'), hasher.finish())
    }

    /// Returns a non-empty query parameter.
    pub(super) fn param(&self, name: &str) -> Option<String> {
        path::form(&self.query, name).filter(|value| !value.is_empty())
    }

    /// Returns the offset and the page of `items` that the `from` parameter selects.
    pub(super) fn paginate<'a, T>(&self, items: &'a [T], size: usize) -> (usize, &'a [T]) {
        let from = self.param("from").and_then(|from| from.parse().ok());
        let from = from.unwrap_or(0).min(items.len());
        (from, &items[from..items.len().min(from + size)])
    }

    /// Returns the page URL with one parameter changed, or removed if `value` is empty.
    pub(super) fn with(&self, name: &str, value: &str) -> String {
        let others = self.query.split('&').filter(|pair| {
            let key = pair.split('=').next().unwrap_or_default();
            // Changing a filter returns to the first page.
            !pair.is_empty() && key != name && key != "from"
        });
        let mut pairs: Vec<String> = others.map(str::to_owned).collect();
        if !value.is_empty() {
            pairs.push(format!("{name}={}", path::encode(value)));
        }
        if pairs.is_empty() {
            return self.here.clone();
        }
        format!("{}?{}", self.here, pairs.join("&"))
    }

    /// Renders a timestamp as an age, with the absolute time as a tooltip. The script keeps the age current.
    pub(super) fn ago(&self, at: Timestamp) -> Markup {
        html! {
            time.ago datetime=(text::rfc3339(at)) title=(text::stamp(at)) {
                (text::age(self.now, at))
            }
        }
    }

    /// Renders a link to a host page.
    pub(super) fn host_link(&self, host: &str) -> Markup {
        html! { a href={ "/agents/" (path::encode(host)) } { (host) } }
    }

    /// Returns the URL of one of a task's observer pages, or `None` if it is unreachable.
    pub(super) fn task_page(&self, host: &str, route: &str, task: &TaskId) -> Option<String> {
        let path = format!("/{route}/{}", path::encode(task.as_str()));
        if self.observers.is_relayed(host) {
            return Some(format!("{}{path}", observer_root(host)));
        }
        self.observer_url(host, &path)
    }

    /// Returns the URL of a path on a host's observer port, for hosts that cannot relay.
    pub(super) fn observer_url(&self, host: &str, path: &str) -> Option<String> {
        let port = self.observers.port_of(host)?;
        let scheme = self.app.config.scheme;
        Some(format!("{scheme}://{host}:{port}{path}"))
    }

    /// Whether a host is known but disconnected.
    pub(super) fn is_disconnected(&self, host: &str) -> bool {
        self.observers.is_disconnected(host)
    }

    /// Renders links to a task's output and files, or the reason why they are unavailable.
    pub(super) fn task_links(&self, host: &str, task: &TaskId) -> Markup {
        let page = |route| self.task_page(host, route, task);
        html! {
            @match page("logs") {
                Some(output) => {
                    a href=(output) { "output" } " "
                    a href=(page("task").unwrap_or_default()) { "processes" } " "
                    a href=(page("browse").unwrap_or_default()) { "files" }
                },
                None if self.is_disconnected(host) => { span.soft { "host is disconnected" } },
                None => { span.soft { "observer is disabled" } },
            }
        }
    }
}

/// Builds a 404 page.
pub(super) fn not_found(what: &str, crumbs: Vec<(String, Option<String>)>) -> Page {
    Page {
        status: 404,
        title: "Not found".to_owned(),
        crumbs,
        body: html! {
            div.empty-state {
                h1 { "Not found" }
                p { (what) }
                p { a href="/jobs" { "All jobs" } }
            }
        },
    }
}

/// Renders the complete HTML document for a page.
pub(super) fn frame(context: &Context, page: &Page) -> Response {
    let cluster = &context.app.config.cluster;
    let document = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                @if let Some(secs) = context.refresh {
                    noscript { meta http-equiv="refresh" content=(secs); }
                }
                title { (page.title) " \u{b7} " (cluster) " \u{b7} aurora" }
                link rel="icon" href="/favicon.ico" type="image/svg+xml";
                link rel="stylesheet" href=(STYLE_PATH);
                script src=(SCRIPT_PATH) defer {}
            }
            body {
                a.skip href="#main" { "Skip to content" }
                (header(context))
                p.notice #stale role="alert" data-keep hidden {}
                (notice(context))
                main #main {
                    (breadcrumbs(&page.crumbs))
                    (page.body)
                }
                (footer(context))
            }
        }
    };
    with_body(
        page.status,
        "text/html; charset=utf-8",
        document.into_string(),
    )
}

fn header(context: &Context) -> Markup {
    let here = |own: &str, below: &[&str]| {
        context.here == own || below.iter().any(|prefix| context.here.starts_with(prefix))
    };
    let param = context.param("q").unwrap_or_default();
    html! {
        header {
            a.brand href="/scheduler" { "aurora" }
            span.cluster { (context.app.config.cluster) }
            nav aria-label="main" {
                @for (title, own, below) in SECTIONS {
                    a href=(own) aria-current=[here(own, below).then_some("page")] { (title) }
                }
            }
            @if context.has_search {
                form role="search" action="/search" {
                    input #search type="search" name="q" value=(param) maxlength="1100" autocomplete="off"
                        aria-label="Search for a job, task, role or host" placeholder="Job, task, role, host   /";
                }
            }
            @if !is_serving(context.view.lifecycle) {
                span.chip.waiting title="scheduler state" { (context.view.lifecycle.name()) }
            }
        }
    }
}

/// Renders a warning if the page may be stale or incomplete.
fn notice(context: &Context) -> Markup {
    if context.view.replica == "EMPTY" {
        return html! {
            div.notice role="alert" {
                strong { "Storage is not READY." }
                " The log was not initialized when this scheduler started. "
                (aurora_base::advice::initialize_log(None, false))
            }
        };
    }
    if context.view.replica == OUTDATED {
        return html! {
            div.notice role="alert" {
                strong { "The log was written by a newer version." }
                " This scheduler (version " (version::version()) ") accepts entries, but cannot apply them or become the leader. Reinstall the newer version."
            }
        };
    }
    if let Some(obstacle) = &context.view.obstacle {
        return html! {
            div.notice role="alert" {
                strong { "This scheduler cannot become the leader." }
                " " (obstacle)
            }
        };
    }
    if is_serving(context.view.lifecycle) && context.app.leadership() == Leadership::Here {
        return html! {};
    }
    html! {
        div.notice role="alert" {
            strong { "Storage is not READY." }
            @match context.app.leadership() {
                Leadership::Other(leader) => { " The leader is " (leader) "." },
                Leadership::Here | Leadership::Nobody => {
                    " Data may be stale or missing until this scheduler becomes the leader."
                }
            }
        }
    }
}

fn breadcrumbs(crumbs: &[(String, Option<String>)]) -> Markup {
    html! {
        @if !crumbs.is_empty() {
            nav.crumbs aria-label="breadcrumb" {
                @for (index, (text, link)) in crumbs.iter().enumerate() {
                    @if index > 0 { span.separator aria-hidden="true" { "/" } }
                    @match link {
                        Some(link) => { a href=(link) { (text) } },
                        None => { span aria-current="page" { (text) } }
                    }
                }
            }
        }
    }
}

fn footer(context: &Context) -> Markup {
    html! {
        footer {
            button #pause type="button" data-keep hidden { "Pause auto-refresh" }
            noscript {
                @match context.refresh {
                    Some(secs) => { "reloads every " (secs) "s " a href=(context.with("refresh", "")) { "stop" } },
                    None => { a href=(context.with("refresh", "5")) { "reload every 5s" } }
                }
            }
            span { (text::stamp(context.now)) }
            span { "log entry " (context.tables.version()) }
            a href="/vars" { "Metrics" }
            a href="/graphview" { "Graphs" }
            a href="/logconfig" { "Logging" }
            a href="/apiclient/api.html" { "API" }
            span { "aurora " (version::version()) }
        }
    }
}

/// Serves the style sheet.
pub async fn style(_: Request<Shared>) -> tide::Result {
    Ok(asset(STYLE, "text/css; charset=utf-8"))
}

/// Serves the script.
pub async fn script(_: Request<Shared>) -> tide::Result {
    Ok(asset(SCRIPT, "text/javascript; charset=utf-8"))
}

/// Serves the icon.
pub async fn icon(_: Request<Shared>) -> tide::Result {
    Ok(asset(ICON, "image/svg+xml"))
}

pub(super) fn asset(text: &str, content_type: &str) -> Response {
    let mut response = with_body(200, content_type, text);
    response.insert_header("cache-control", "max-age=3600");
    response
}
