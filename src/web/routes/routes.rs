//! The route table. `packaging/manual/http-routes.md` documents every route, and a test compares the two.

use super::{
    api, backup, bundles, cron, endpoints, inspect, metrics, operate, probe, tables, threads, vars,
};
use aurora_middleware::access::{self, RouteGuard};
use aurora_middleware::response::redirect;
use aurora_middleware::state::Shared;
use aurora_middleware::tasks;
use aurora_pages::{self as ui, graph, relay};
use std::sync::Arc;
use tide::http::{Method, Url};
use tide::{Endpoint, Request, Server};

/// Which scheduler serves a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    /// The one that received the request.
    Local,
    /// Like `Local`, and never queued after other requests, because monitors time out quickly.
    Probe,
    /// The leader. Without one, the route itself reports that.
    Leader,
    /// The leader. Without one, the request is rejected, because the response would look like an empty cluster.
    Table,
}

/// The request body that a route accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Body {
    /// Also for forms, whose fields the pages repeat.
    Small,
    Large,
    /// A PUT is streamed.
    Upload,
}

/// A row of [`ROUTES`].
pub(super) struct Route {
    pub(super) pattern: &'static str,
    /// How the `Allow` header lists the method.
    pub(super) methods: &'static str,
    pub(super) guard: RouteGuard,
    method: Method,
    place: Place,
    body: Body,
    /// Not generic, so that tide's wrappers are compiled once and not for each endpoint.
    endpoint: fn() -> Arc<dyn Endpoint<Shared>>,
}

const GET: (Method, &str) = (Method::Get, "GET, HEAD");
const HEAD: (Method, &str) = (Method::Head, "HEAD");
const POST: (Method, &str) = (Method::Post, "POST");
const PUT: (Method, &str) = (Method::Put, "PUT");
const DELETE: (Method, &str) = (Method::Delete, "DELETE");
const OPTIONS: (Method, &str) = (Method::Options, "OPTIONS");

const BUNDLE: &str = "/bundles/:role/:environment/:job/:digest";
const BUNDLE_ENTRIES: &str = "/bundles/:role/:environment/:job/:digest/entries";
const INSTANCE: &str = "/mname/:role/:environment/:job/:instance";
const BELOW_INSTANCE: &str = "/mname/:role/:environment/:job/:instance/*forward";

macro_rules! routes {
    ($($pattern:expr => $method:ident $guard:ident $(($name:expr))?
        $place:ident $body:ident $endpoint:path;)*) => {
        &[$(Route {
            pattern: $pattern,
            method: $method.0,
            methods: $method.1,
            guard: RouteGuard::$guard $(($name))?,
            place: Place::$place,
            body: Body::$body,
            endpoint: || Arc::new($endpoint),
        }),*]
    };
}

/// Pattern, method, access requirement, place, body and handler. The rows of a pattern agree on place and body.
pub(super) static ROUTES: &[Route] = routes! {
    // Health checks come first, because this table is searched in order for every request.
    "/health" => GET Public Probe Small probe::health;
    "/livez" => GET Public Probe Small probe::health;
    "/readyz" => GET Public Probe Small probe::ready;
    "/leaderhealth" => GET Public Probe Small probe::leader_health;

    // COMPAT: a GET is also handled as a call.
    "/api" => GET PerRequest Leader Large api::thrift;
    "/api" => POST PerRequest Leader Large api::thrift;
    "/api" => OPTIONS Public Leader Large api::options;
    "/apibeta" => GET Read Leader Small api::to_help;
    "/apibeta/:method" => POST PerRequest Leader Large api::json;
    "/apiclient" => GET Read Leader Small ui::to_documentation;
    "/apiclient/:file" => GET Read Leader Small ui::file;
    "/apihelp" => GET Read Leader Small ui::methods;
    "/apihelp/index.html" => GET Read Leader Small ui::methods;
    "/tasks" => POST PerRequest Table Large tasks::call;
    BUNDLE => HEAD PerRequest Table Upload bundles::head;
    BUNDLE => PUT PerRequest Table Upload bundles::put;
    BUNDLE_ENTRIES => GET PerRequest Table Small bundles::entries;

    "/backup" => GET Operate(backup::DOWNLOAD) Table Small backup::download;
    "/backup/:name" => PUT Operate(backup::UPLOAD) Table Upload backup::upload;
    "/quitquitquit" => POST Operate("quitquitquit") Local Small operate::quit;
    "/abortabortabort" => POST Operate("abortabortabort") Local Small operate::abort;
    "/logconfig" => GET Internals Local Small operate::log_levels;
    "/logconfig" => POST Operate("logconfig") Local Small operate::set_log_level;

    "/whoami" => GET PerRequest Local Small access::whoami;
    "/leader" => GET Read Local Small probe::leader;
    "/vars" => GET Read Local Small vars::text;
    "/vars.json" => GET Read Local Small vars::json;
    metrics::PATH => GET Read Local Small metrics::metrics;
    metrics::CLUSTER_PATH => GET Read Leader Small metrics::cluster_metrics;
    "/graphdata" => GET Read Local Small graph::data;
    "/graphview" => GET Read Local Small graph::view;
    "/graphview/index.html" => GET Read Local Small graph::view;
    "/services" => GET Internals Local Small threads::services;
    "/threads" => GET Internals Local Small threads::threads;
    "/contention" => GET Internals Local Small threads::contention;

    "/state" => GET Internals Table Small inspect::state;
    "/offers" => GET Internals Table Small tables::offers;
    "/pendingtasks" => GET Read Table Small tables::pending;
    "/quotas" => GET Read Table Small tables::quotas;
    "/tiers" => GET Read Table Small tables::tiers;
    "/cron" => GET Read Table Small cron::cron;
    "/maintenance" => GET Read Table Small tables::maintenance;
    "/structdump" => GET Read Local Small ui::struct_usage;
    "/structdump/task/:task" => GET Internals Local Small ui::struct_task;
    "/structdump/cron/:role/:environment/:job" => GET Internals Local Small ui::struct_cron;
    "/utilization" => GET Read Table Small ui::utilization;
    "/utilization/:metric" => GET Read Table Small ui::utilization_by_role;
    "/utilization/:metric/:role" => GET Read Table Small ui::utilization_by_job;
    "/mname" => GET Read Table Small ui::mname_usage;
    INSTANCE => GET Read Table Large inspect::mname;
    INSTANCE => PUT Read Table Large inspect::mname;
    INSTANCE => POST Read Table Large inspect::mname;
    INSTANCE => DELETE Read Table Large inspect::mname;
    BELOW_INSTANCE => GET Read Table Large inspect::mname;
    BELOW_INSTANCE => PUT Read Table Large inspect::mname;
    BELOW_INSTANCE => POST Read Table Large inspect::mname;
    BELOW_INSTANCE => DELETE Read Table Large inspect::mname;

    "/endpoints" => GET Read Leader Small endpoints::endpoints;
    "/endpoints/:role" => GET Read Leader Small endpoints::endpoints;
    "/endpoints/:role/:environment" => GET Read Leader Small endpoints::endpoints;
    "/endpoints/:role/:environment/:job" => GET Read Leader Small endpoints::endpoints;
    "/http_sd" => GET Read Leader Small endpoints::http_sd;
    "/http_sd/:role" => GET Read Leader Small endpoints::http_sd;
    "/http_sd/:role/:environment" => GET Read Leader Small endpoints::http_sd;
    "/http_sd/:role/:environment/:job" => GET Read Leader Small endpoints::http_sd;

    "/" => GET Read Local Small redirect_to_ui;
    "/index.html" => GET Read Local Small redirect_to_ui;
    "/agents" => GET Read Leader Small ui::hosts;
    "/slaves" => GET Read Leader Small ui::hosts;
    "/agents/:host" => GET Read Leader Small ui::host;
    "/agents/:host" => POST PerRequest Leader Small ui::change_host;
    "/agents/:host/:route/:task" => GET Read Leader Small relay::serve;
    "/agents/:host/:route/:task/*path" => GET Read Leader Small relay::serve;
    "/schedulers" => GET Read Leader Small ui::schedulers;
    "/jobs" => GET Read Leader Small ui::jobs;
    "/search" => GET Read Leader Small ui::search;
    "/scheduler" => GET Read Leader Small ui::now;
    "/scheduler/:role" => GET Read Leader Small ui::role;
    "/scheduler/:role/:environment" => GET Read Leader Small ui::environment;
    "/scheduler/:role/:environment/:job" => GET Read Leader Small ui::job;
    "/scheduler/:role/:environment/:job" => POST PerRequest Leader Small ui::act;
    "/scheduler/:role/:environment/:job/:instance" => GET Read Leader Small ui::instance;
    "/scheduler/:role/:environment/:job/update/:id" => GET Read Leader Small ui::update;
    "/updates" => GET Read Leader Small ui::updates;
    ui::STYLE_PATH => GET Public Local Small ui::style;
    ui::SCRIPT_PATH => GET Public Local Small ui::script;
    ui::TAIL_PATH => GET Public Local Small ui::tail;
    "/favicon.ico" => GET Public Local Small ui::icon;
};

/// Builds tide's router from the table.
pub(super) fn router(app: Shared) -> Server<Shared> {
    let mut server = tide::with_state(app);
    for route in ROUTES {
        let (pattern, guard, endpoint) = (route.pattern, route.guard, (route.endpoint)());
        let guarded = move |request: Request<Shared>| {
            let endpoint = Arc::clone(&endpoint);
            async move {
                let result = access::guard(request, guard, &*endpoint).await;
                Ok(super::server_errors::log_route_error(pattern, result))
            }
        };
        server.at(pattern).method(route.method, guarded);
    }
    server
}

fn matching(path: &str) -> impl Iterator<Item = &'static Route> {
    ROUTES
        .iter()
        .filter(move |it| matches_pattern(path, it.pattern))
}

/// Returns which scheduler serves `path`.
pub(super) fn place(path: &str) -> Place {
    if let Some(route) = matching(path).next() {
        return route.place;
    }
    // A newer leader may serve paths unknown here, so use the place of a route with the same first segment. Such paths
    // do not inherit that route's body limit.
    let top = path.split('/').nth(1);
    let related = ROUTES.iter().find(|it| it.pattern.split('/').nth(1) == top);
    related
        .map(|it| it.place)
        .filter(|it| *it != Place::Probe)
        .unwrap_or(Place::Local)
}

pub(super) fn is_leader_only(path: &str) -> bool {
    matches!(place(path), Place::Leader | Place::Table)
}

pub(super) fn is_probe(path: &str) -> bool {
    place(path) == Place::Probe
}

pub(super) fn body(path: &str) -> Body {
    matching(path).next().map_or(Body::Small, |it| it.body)
}

/// Returns the `Allow` header for `path`.
pub(super) fn allowed(path: &str) -> String {
    Vec::from_iter(matching(path).map(|it| it.methods)).join(", ")
}

/// Whether `path` matches `pattern`.
fn matches_pattern(path: &str, pattern: &str) -> bool {
    let mut parts = path.trim_matches('/').split('/');
    for part in pattern.trim_matches('/').split('/') {
        let found = parts.next();
        if part.starts_with('*') {
            return found.is_some();
        }
        let is_match = found.is_some_and(|found| {
            if part.starts_with(':') {
                !found.is_empty()
            } else {
                found == part
            }
        });
        if !is_match {
            return false;
        }
    }
    parts.next().is_none()
}

/// Resolves the dot segments and backslashes in the path of `target`, as the router's URL parser would. Every rule
/// about paths must see the result, or `/api/../other` would get the limits of one route and reach another.
pub(super) fn normalize(target: String) -> String {
    let (path, query) = target.split_at(target.find('?').unwrap_or(target.len()));
    if path.contains(['.', '%', '\\'])
        && let Some(url) = url_of(path)
    {
        return format!("{}{query}", url.path());
    }
    target
}

/// Returns the URL by which `path` is routed. Its authority is fixed, because that of a request cannot be trusted.
pub(super) fn url_of(path: &str) -> Option<Url> {
    Url::parse(&format!("http://aurora.invalid{path}")).ok()
}

async fn redirect_to_ui(_: Request<Shared>) -> tide::Result {
    Ok(redirect(302, "/scheduler"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{cluster, site};
    use std::collections::BTreeSet;

    fn access_level(guard: RouteGuard) -> &'static str {
        match guard {
            RouteGuard::Public => "public",
            RouteGuard::Read => "read",
            RouteGuard::Internals => "internals",
            RouteGuard::Operate(method) => method,
            RouteGuard::PerRequest => "varies",
        }
    }

    #[test]
    fn normalized_path_is_the_routed_path() {
        for (target, expected) in [
            ("/api/../scheduler/a?b=/../c", "/scheduler/a?b=/../c"),
            ("/api/%2e%2E/agents/a", "/agents/a"),
            ("/api\\..\\agents/a", "/agents/a"),
            ("/x/.%2e/./api", "/api"),
            ("/../../health", "/health"),
            (
                "/agents/a/browse/t/b/../.logs/",
                "/agents/a/browse/t/.logs/",
            ),
            (
                "/agents/a/file/t/..b%2F..%5C%20",
                "/agents/a/file/t/..b%2F..%5C%20",
            ),
        ] {
            assert_eq!(normalize(target.to_owned()), expected);
            let path = expected.split('?').next().unwrap();
            assert_eq!(url_of(path).unwrap().path(), path);
        }
    }

    #[test]
    fn rows_of_a_pattern_agree() {
        for route in ROUTES {
            let found = (place(route.pattern), body(route.pattern));
            assert_eq!(found, (route.place, route.body), "{}", route.pattern);
        }
    }

    #[test]
    fn unknown_path_follows_its_first_segment_and_has_a_small_body() {
        for (path, expected) in [
            ("/api/new", Place::Leader),
            ("/bundles/a", Place::Table),
            ("/apiary", Place::Local),
            ("/health/more", Place::Local),
        ] {
            assert_eq!((place(path), body(path)), (expected, Body::Small), "{path}");
        }
    }

    #[test]
    fn manual_lists_every_route_with_its_access_level() {
        let mut actual = BTreeSet::new();
        for (path, methods, guard) in site(cluster()).routes() {
            let method = methods.trim_end_matches(", HEAD");
            let path = path.replace(env!("CARGO_PKG_VERSION"), "VERSION");
            actual.insert(format!("{method} {path} {}", access_level(guard)));
        }
        let page = aurora_testkit::repository().join("packaging/manual/http-routes.md");
        let page = std::fs::read_to_string(page).unwrap().replace('`', "");
        let mut documented = BTreeSet::new();
        for row in page.lines() {
            let cells: Vec<&str> = row.split('|').map(str::trim).collect();
            let ["", methods, paths, access, _, ""] = cells[..] else {
                continue;
            };
            for path in paths.split(", ").filter(|path| path.starts_with('/')) {
                let methods = methods.split(", ");
                documented.extend(methods.map(|method| format!("{method} {path} {access}")));
            }
        }
        let differences: Vec<_> = actual.symmetric_difference(&documented).collect();
        assert!(
            differences.is_empty(),
            "update http-routes.md: {differences:#?}"
        );
    }
}
