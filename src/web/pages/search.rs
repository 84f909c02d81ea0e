//! `/search`: redirects to an exact match, or lists partial matches.

use super::jobs::matches;
use super::layout::{Context, Page, render};
use super::links::{job_path, observer_root, role_path, update_path};
use super::text;
use aurora_middleware::path;
use aurora_middleware::response::redirect;
use aurora_middleware::state::Shared;
use aurora_model::{JobKey, TaskId};
use aurora_storage::Tables;
use maud::{Markup, html};
use std::collections::BTreeSet;
use tide::Request;

/// Maximum number of matches listed per kind.
const LISTED: usize = 100;

pub async fn search(request: Request<Shared>) -> tide::Result {
    let term = path::query(&request, "q").unwrap_or_default();
    let term = term.trim().to_owned();
    let source = &request.state().config.source;
    if let Some(target) = exact_match(&source.tables(), &term) {
        return Ok(redirect(303, &target));
    }
    let view = source.view();
    if view.agents.iter().any(|agent| agent.host == term) {
        return Ok(redirect(303, &observer_root(&term)));
    }
    render(request, move |context| results(context, &term)).await
}

/// Returns the path of the page that matches the search term exactly.
fn exact_match(tables: &Tables, term: &str) -> Option<String> {
    if let Some(task) = tables.task(&TaskId::new(term)) {
        return Some(format!("{}/{}", job_path(task.job()), task.instance));
    }
    let parts: Vec<&str> = term.trim_matches('/').split('/').collect();
    let job = |parts: &[&str]| match parts {
        [role, environment, name] => JobKey::new(role, environment, name)
            .ok()
            .filter(|key| tables.job(key).is_some() || tables.cron_job(key).is_some()),
        _ => None,
    };
    // Also accepts the client's `CLUSTER/ROLE/ENVIRONMENT/NAME` form, and an instance number after either form.
    let whole = job(&parts).or_else(|| job(parts.get(1..)?));
    if let Some(key) = whole {
        return Some(job_path(&key));
    }
    if let Some((instance, rest)) = parts.split_last()
        && instance.parse::<u32>().is_ok()
        && let Some(key) = job(rest).or_else(|| job(rest.get(1..)?))
    {
        return Some(format!("{}/{instance}", job_path(&key)));
    }
    if tables.jobs_of_role(term).next().is_some() || tables.quota(term).is_some() {
        return Some(role_path(term));
    }
    if tables.host(term).is_some() {
        return Some(observer_root(term));
    }
    let mut named = tables.jobs().filter(|key| key.name() == term);
    if let (Some(only), None) = (named.next(), named.next()) {
        return Some(job_path(only));
    }
    let mut updates = tables.updates().all();
    let update = updates.find(|record| &*record.key().id == term);
    update.map(|record| update_path(record.key()))
}

fn results(context: &Context, term: &str) -> Page {
    let like = term.to_lowercase();
    let tables = &context.tables;
    let crons = tables.cron_jobs().map(|cron| &cron.job.key);
    let keys: BTreeSet<&JobKey> = tables.jobs().chain(crons).collect();
    let roles: BTreeSet<&str> = keys.iter().map(|key| key.role()).collect();
    let is_like = |name: &str| !like.is_empty() && name.to_lowercase().contains(&like);
    let jobs: Vec<&JobKey> = keys.into_iter().filter(|key| matches(key, &like)).collect();
    let agents = context.view.agents.iter().map(|agent| agent.host.as_str());
    let hosts: BTreeSet<&str> = agents.filter(|host| is_like(host)).collect();
    let roles: Vec<&str> = roles.into_iter().filter(|role| is_like(role)).collect();
    let found = jobs.len() + hosts.len() + roles.len();
    let title = format!(
        "{} for \u{201c}{}\u{201d}",
        text::count(found, "match", "matches"),
        text::truncate(term, 100)
    );
    let list = |title: &str, items: Vec<(String, String)>| -> Markup {
        html! {
            @if !items.is_empty() {
                h2 { (title) small { (items.len()) } }
                ul.plain { @for (name, link) in items.iter().take(LISTED) { li { a href=(link) { (name) } } } }
            }
        }
    };
    let by = |names: &[&str], link: fn(&str) -> String| {
        names
            .iter()
            .map(|name| ((*name).to_owned(), link(name)))
            .collect()
    };
    let hosts: Vec<&str> = hosts.into_iter().collect();
    let body = html! {
        h1 { (title) }
        @if found == 0 {
            p { "No names match this search. To find a task, enter its full ID or "
                code { "ROLE/ENVIRONMENT/JOB/INSTANCE" } "." }
        }
        (list("Hosts", by(&hosts, observer_root)))
        (list("Roles", by(&roles, role_path)))
        (list("Jobs", jobs.iter().map(|key| (key.to_string(), job_path(key))).collect()))
        @if jobs.len() > LISTED {
            p { a href={ "/jobs?q=" (path::encode(term)) } { "all " (jobs.len()) " jobs" } }
        }
    };
    Page::new(title, body)
}
