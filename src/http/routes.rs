//! The route table. `packaging/manual/http-api.md` documents every route, and a test compares the two.

use super::{
    api, backup, bundles, cron, endpoints, inspect, metrics, operate, probe, tables, threads, vars,
};
use aurora_site::access;
use aurora_site::access::RouteGuard;
use aurora_site::access::RouteGuard::{Internals, Operate, PerRequest, Public};
use aurora_site::response::redirect;
use aurora_site::state::Shared;
use aurora_site::tasks;
use aurora_ui::{graph, relay};
use std::sync::Arc;
use tide::http::{Method, Url};
use tide::{Endpoint, Request, Server};

/// Path prefixes that only the leader serves. Every scheduler serves all other paths locally.
const LEADER_ONLY: [&str; 22] = [
    "/agents",
    "/api",
    "/backup",
    bundles::PREFIX,
    "/cron",
    "/endpoints",
    "/http_sd",
    "/jobs",
    "/maintenance",
    metrics::CLUSTER_PATH,
    "/mname",
    "/offers",
    "/pendingtasks",
    "/quotas",
    "/scheduler",
    "/search",
    "/slaves",
    "/state",
    "/tasks",
    "/tiers",
    "/updates",
    "/utilization",
];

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

/// Whether only the leader serves this path.
pub(super) fn is_leader_only(path: &str) -> bool {
    LEADER_ONLY.iter().any(|prefix| path.starts_with(prefix))
}

/// The machine-readable paths of [`LEADER_ONLY`]. They are rejected while no leader is known, because the response
/// would look like an empty cluster. The web UI and the API report that state themselves.
const TABLES: [&str; 12] = [
    "/backup",
    bundles::PREFIX,
    "/cron",
    "/maintenance",
    "/mname",
    "/offers",
    "/pendingtasks",
    "/quotas",
    "/state",
    "/tasks",
    "/tiers",
    "/utilization",
];

/// Whether the path is one of [`TABLES`].
pub(super) fn is_table(path: &str) -> bool {
    TABLES.iter().any(|prefix| path.starts_with(prefix))
}

/// Whether the path is a health check, which is never queued after other requests.
pub(super) fn is_probe(path: &str) -> bool {
    let path = path.trim_end_matches('/');
    ["/health", "/livez", "/readyz", "/leaderhealth"].contains(&path)
}

/// Whether a request to the path may have a large body. Forms, whose fields the pages repeat, and new routes may not.
pub(super) fn accepts_large_body(path: &str) -> bool {
    ["/api", "/mname/", "/tasks"]
        .iter()
        .any(|it| path.starts_with(it))
        || is_upload(path)
}

/// Whether a PUT to the path is streamed.
pub(super) fn is_upload(path: &str) -> bool {
    path.starts_with(bundles::PREFIX) || path.starts_with(backup::UPLOAD_PREFIX)
}

/// The router, and a copy of its routes, which tide does not expose.
pub(super) struct Routes {
    pub(super) server: Server<Shared>,
    /// Pattern, methods and access requirement of each route.
    pub(super) table: Vec<(&'static str, &'static str, RouteGuard)>,
}

impl Routes {
    fn at(&mut self, path: &'static str) -> RouteBuilder<'_> {
        self.guarded(path, RouteGuard::Read)
    }

    /// Like [`Routes::at`], with another access requirement.
    fn guarded(&mut self, path: &'static str, guard: RouteGuard) -> RouteBuilder<'_> {
        RouteBuilder {
            routes: self,
            path,
            guard,
        }
    }

    /// The methods of the route that `path` matches, for the `Allow` header.
    pub(super) fn allowed(&self, path: &str) -> String {
        let matching = self.table.iter().filter(|row| matches_pattern(path, row.0));
        let methods: Vec<&str> = matching.map(|row| row.1).collect();
        methods.join(", ")
    }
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

/// One pattern of the table, while its methods are added.
struct RouteBuilder<'a> {
    routes: &'a mut Routes,
    path: &'static str,
    guard: RouteGuard,
}

impl RouteBuilder<'_> {
    /// `name` is how the `Allow` header lists the method.
    fn on(self, method: Method, name: &'static str, endpoint: impl Endpoint<Shared>) -> Self {
        self.on_shared(method, name, Arc::new(endpoint))
    }

    /// Not generic, so that tide's wrappers are compiled once and not for each endpoint.
    fn on_shared(
        self,
        method: Method,
        name: &'static str,
        endpoint: Arc<dyn Endpoint<Shared>>,
    ) -> Self {
        let guard = self.guard;
        let guarded = move |request: Request<Shared>| {
            let endpoint = Arc::clone(&endpoint);
            async move { access::guard(request, guard, &*endpoint).await }
        };
        self.routes.server.at(self.path).method(method, guarded);
        self.routes.table.push((self.path, name, guard));
        self
    }

    /// Adds GET, and HEAD with it.
    fn get(self, endpoint: impl Endpoint<Shared>) -> Self {
        self.on(Method::Get, "GET, HEAD", endpoint)
    }

    fn post(self, endpoint: impl Endpoint<Shared>) -> Self {
        self.on(Method::Post, "POST", endpoint)
    }

    fn put(self, endpoint: impl Endpoint<Shared>) -> Self {
        self.on(Method::Put, "PUT", endpoint)
    }

    fn delete(self, endpoint: impl Endpoint<Shared>) -> Self {
        self.on(Method::Delete, "DELETE", endpoint)
    }

    fn options(self, endpoint: impl Endpoint<Shared>) -> Self {
        self.on(Method::Options, "OPTIONS", endpoint)
    }
}

pub(super) fn routes(app: Shared) -> Routes {
    const JOB: &str = "/scheduler/:role/:environment/:job";
    let mut server = Routes {
        server: tide::with_state(app),
        table: Vec::new(),
    };
    server.at("/").get(redirect_to_ui);
    server.at("/index.html").get(redirect_to_ui);
    add_health_checks(&mut server);
    add_operator_routes(&mut server);
    server.guarded("/whoami", PerRequest).get(access::whoami);
    server.at("/leader").get(probe::leader);
    server.at("/vars").get(vars::text);
    server.at("/vars.json").get(vars::json);
    server.at(metrics::PATH).get(metrics::metrics);
    server
        .at(metrics::CLUSTER_PATH)
        .get(metrics::cluster_metrics);
    server.at("/graphdata").get(graph::data);
    server.at("/graphview").get(graph::view);
    server.at("/graphview/index.html").get(graph::view);
    server
        .guarded("/services", Internals)
        .get(threads::services);
    server.guarded("/threads", Internals).get(threads::threads);
    server
        .guarded("/contention", Internals)
        .get(threads::contention);
    add_inspection(&mut server);
    add_discovery(&mut server);
    server.guarded("/offers", Internals).get(tables::offers);
    server.at("/pendingtasks").get(tables::pending);
    server.at("/quotas").get(tables::quotas);
    server.guarded("/tasks", PerRequest).post(tasks::call);
    server.at("/tiers").get(tables::tiers);
    server.at("/cron").get(cron::cron);
    server.at("/maintenance").get(tables::maintenance);
    add_api(&mut server);
    server.at("/agents").get(aurora_ui::hosts);
    server.at("/slaves").get(aurora_ui::hosts);
    server.at("/agents/:host").get(aurora_ui::host);
    server
        .guarded("/agents/:host", PerRequest)
        .post(aurora_ui::change_host);
    server.at("/schedulers").get(aurora_ui::schedulers);
    server.at("/agents/:host/:route/:task").get(relay::serve);
    server
        .at("/agents/:host/:route/:task/*path")
        .get(relay::serve);
    server.at("/jobs").get(aurora_ui::jobs);
    server.at("/search").get(aurora_ui::search);
    server.at("/scheduler").get(aurora_ui::now);
    server.at("/scheduler/:role").get(aurora_ui::role);
    server
        .at("/scheduler/:role/:environment")
        .get(aurora_ui::environment);
    server.at(JOB).get(aurora_ui::job);
    server.guarded(JOB, PerRequest).post(aurora_ui::act);
    server
        .at("/scheduler/:role/:environment/:job/:instance")
        .get(aurora_ui::instance);
    server
        .at("/scheduler/:role/:environment/:job/update/:id")
        .get(aurora_ui::update);
    server.at("/updates").get(aurora_ui::updates);
    server
        .guarded(aurora_ui::STYLE_PATH, Public)
        .get(aurora_ui::style);
    server
        .guarded(aurora_ui::SCRIPT_PATH, Public)
        .get(aurora_ui::script);
    server
        .guarded(aurora_ui::TAIL_PATH, Public)
        .get(aurora_ui::tail);
    server.guarded("/favicon.ico", Public).get(aurora_ui::icon);
    server
}

/// Adds the service discovery routes.
fn add_discovery(server: &mut Routes) {
    for path in [
        "/endpoints",
        "/endpoints/:role",
        "/endpoints/:role/:environment",
        "/endpoints/:role/:environment/:job",
    ] {
        server.at(path).get(endpoints::endpoints);
    }
    for path in [
        "/http_sd",
        "/http_sd/:role",
        "/http_sd/:role/:environment",
        "/http_sd/:role/:environment/:job",
    ] {
        server.at(path).get(endpoints::http_sd);
    }
}

/// Adds the health checks, which require no authentication.
fn add_health_checks(server: &mut Routes) {
    server.guarded("/health", Public).get(probe::health);
    server.guarded("/livez", Public).get(probe::health);
    server.guarded("/readyz", Public).get(probe::ready);
    server
        .guarded("/leaderhealth", Public)
        .get(probe::leader_health);
}

/// Adds the operator routes: backups, shutdown and log levels.
fn add_operator_routes(server: &mut Routes) {
    server
        .guarded("/backup", Operate(backup::DOWNLOAD))
        .get(backup::download);
    server
        .guarded("/backup/:name", Operate(backup::UPLOAD))
        .put(backup::upload);
    server
        .guarded("/quitquitquit", Operate("quitquitquit"))
        .post(operate::quit);
    server
        .guarded("/abortabortabort", Operate("abortabortabort"))
        .post(operate::abort);
    server
        .guarded("/logconfig", Internals)
        .get(operate::log_levels);
    server
        .guarded("/logconfig", Operate("logconfig"))
        .post(operate::set_log_level);
}

/// Adds the API and its documentation.
fn add_api(server: &mut Routes) {
    // COMPAT: a GET is also handled as a call.
    server
        .guarded("/api", PerRequest)
        .get(api::thrift)
        .post(api::thrift);
    server.guarded("/api", Public).options(api::options);
    server
        .guarded("/bundles/:role/:environment/:job/:digest", PerRequest)
        .on(Method::Head, "HEAD", bundles::head)
        .put(bundles::put);
    server
        .guarded(
            "/bundles/:role/:environment/:job/:digest/entries",
            PerRequest,
        )
        .get(bundles::entries);
    server.at("/apibeta").get(api::to_help);
    server
        .guarded("/apibeta/:method", PerRequest)
        .post(api::json);
    server.at("/apiclient").get(aurora_ui::to_documentation);
    server.at("/apiclient/:file").get(aurora_ui::file);
    server.at("/apihelp").get(aurora_ui::methods);
    server.at("/apihelp/index.html").get(aurora_ui::methods);
}

/// Adds the routes that expose the stored state.
fn add_inspection(server: &mut Routes) {
    server.guarded("/state", Internals).get(inspect::state);
    server.at("/structdump").get(aurora_ui::struct_usage);
    server
        .guarded("/structdump/task/:task", Internals)
        .get(aurora_ui::struct_task);
    server
        .guarded("/structdump/cron/:role/:environment/:job", Internals)
        .get(aurora_ui::struct_cron);
    server.at("/utilization").get(aurora_ui::utilization);
    server
        .at("/utilization/:metric")
        .get(aurora_ui::utilization_by_role);
    server
        .at("/utilization/:metric/:role")
        .get(aurora_ui::utilization_by_job);
    server.at("/mname").get(aurora_ui::mname_usage);
    for path in [
        "/mname/:role/:environment/:job/:instance",
        "/mname/:role/:environment/:job/:instance/*forward",
    ] {
        server
            .at(path)
            .get(inspect::mname)
            .put(inspect::mname)
            .post(inspect::mname)
            .delete(inspect::mname);
    }
}

async fn redirect_to_ui(_: Request<Shared>) -> tide::Result {
    Ok(redirect(302, "/scheduler"))
}

#[cfg(test)]
mod tests {
    use super::RouteGuard;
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
            assert_eq!(super::normalize(target.to_owned()), expected);
            let path = expected.split('?').next().unwrap();
            assert_eq!(super::url_of(path).unwrap().path(), path);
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
        let page = aurora_testkit::repository().join("packaging/manual/http-api.md");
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
            "update http-api.md: {differences:#?}"
        );
    }
}
