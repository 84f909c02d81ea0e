//! `/metrics`: this scheduler's `/vars` metrics, and labeled series for the whole cluster.
//!
//! The leader computes the cluster's series. A follower fetches them from [`CLUSTER_PATH`] with the caller's
//! credentials, so any scheduler is a complete scrape target. Without a leader, it reports its local view of
//! the members and problems.

mod cluster;
mod exposition;
mod hosts;
mod jobs;
#[cfg(test)]
mod tests;
mod variables;

use aurora_base::clock::Timestamp;
use aurora_base::version;
use aurora_middleware::response::{plain, uncached, with_body};
use aurora_middleware::state::{App, Leadership, Shared, is_serving};
use aurora_net::rt;
use exposition::{Exposition, metrics};
use std::collections::BTreeMap;
use std::sync::Arc;
use tide::Request;

pub(super) const PATH: &str = "/metrics";

/// Only the cluster's series. Only the leader serves it.
pub(super) const CLUSTER_PATH: &str = "/metrics/cluster";

/// Cardinality limit: the maximum number of jobs, of hosts and of job problems with their own series.
const SUBJECTS_MAX: usize = 1_000;

const FORMAT: &str = "text/plain; version=0.0.4; charset=utf-8";

metrics! {
    BUILD_INFO "build_info" "The version and commit of this scheduler.",
    HAS_LEADER "has_leader" "Whether this scheduler has a known leader.",
    IS_LEADER "is_leader" "Whether this scheduler is the leader.",
    COMPLETE "cluster_metrics_up" "Whether this scrape includes the leader's series for jobs and agents.",
    OMITTED "metrics_omitted" "Jobs, hosts or problems that have no series because of the cardinality limit.",
    CERTIFICATE "certificate_expiry_timestamp_seconds" "When the TLS certificate of a daemon expires.",
}

/// The leader's response to [`CLUSTER_PATH`], attached to a scrape of a follower.
#[derive(Clone, Debug)]
pub(super) struct LeaderMetrics(pub(super) Arc<str>);

pub(super) async fn metrics(request: Request<Shared>) -> tide::Result {
    let app = Arc::clone(request.state());
    let fetched = request.ext::<LeaderMetrics>();
    let mut out = fetched.map(|it| Exposition::parse(&it.0));
    let is_leader = out.is_none() && leads(&app);
    if is_leader {
        out = Some(collect(&app).await);
    }
    let is_complete = out.is_some();
    let mut out = out.unwrap_or_else(|| {
        let mut out = Exposition::default();
        cluster::add_members_and_problems(&app.config, &mut out);
        out
    });
    if !is_leader {
        add_own_certificate(&app, &mut out);
    }
    let build = [
        ("version", version::version()),
        ("commit", app.config.commit),
    ];
    out.add(BUILD_INFO, &build, 1.0);
    out.add(
        HAS_LEADER,
        &[],
        flag(app.leadership() != Leadership::Nobody),
    );
    out.add(IS_LEADER, &[], flag(is_leader));
    out.add(COMPLETE, &[], flag(is_complete));
    let text = format!("{out}{}", variables::render_all(&app, &out));
    Ok(uncached(with_body(200, FORMAT, text)))
}

pub(super) async fn cluster_metrics(request: Request<Shared>) -> tide::Result {
    if !leads(request.state()) {
        return Ok(plain(503, "this scheduler is not the leader\n"));
    }
    let text = collect(request.state()).await.to_string();
    Ok(uncached(with_body(200, FORMAT, text)))
}

fn leads(app: &App) -> bool {
    app.leadership() == Leadership::Here && is_serving(app.config.source.view().lifecycle)
}

async fn collect(app: &Shared) -> Exposition {
    app.config.usage.refreshed().await;
    let app = Arc::clone(app);
    rt::unblock(move || {
        let (config, mut out) = (&app.config, Exposition::default());
        let (tables, view) = (config.source.tables(), config.source.view());
        cluster::add_members_and_problems(config, &mut out);
        cluster::add_backup(config, &mut out);
        jobs::add(
            &tables,
            &view,
            &config.usage,
            &config.health.problems(),
            &mut out,
        );
        hosts::add(&tables, &view, &config.usage, &mut out);
        add_own_certificate(&app, &mut out);
        out
    })
    .await
}

fn add_own_certificate(app: &App, out: &mut Exposition) {
    if let Some(expiry) = app.config.tls.as_ref().and_then(|it| it.expiry()) {
        let labels = [("daemon", "scheduler"), ("host", &app.config.advertised)];
        out.add(CERTIFICATE, &labels, seconds(expiry));
    }
}

/// Applies the cardinality limit to `subjects`, and reports how many it drops.
fn limit<T>(subjects: &mut Vec<T>, kind: &str, out: &mut Exposition) {
    let omitted = subjects.len().saturating_sub(SUBJECTS_MAX);
    out.add(OMITTED, &[("type", kind)], omitted as f64);
    subjects.truncate(SUBJECTS_MAX);
}

/// Orders `subjects` so that their groups take turns, and [`limit`] shortens only the largest groups.
fn interleave<T, G: Ord>(subjects: Vec<T>, group: impl Fn(&T) -> G) -> Vec<T> {
    let mut counts = BTreeMap::new();
    let rank = |it| {
        (
            *counts
                .entry(group(&it))
                .and_modify(|it| *it += 1)
                .or_insert(0),
            it,
        )
    };
    let mut ranked: Vec<_> = subjects.into_iter().map(rank).collect();
    ranked.sort_by_key(|it| it.0);
    ranked.into_iter().map(|it| it.1).collect()
}

fn flag(is_set: bool) -> f64 {
    f64::from(u8::from(is_set))
}

fn seconds(at: Timestamp) -> f64 {
    at.as_ms() as f64 / 1000.0
}

fn cores(milli: u64) -> f64 {
    milli as f64 / 1000.0
}
