//! The observer's routes, which match upstream's.

use super::pages::PageRequest;
use super::sandbox::{self, CHUNK_BYTES_MAX, Opened};
use super::scheduler_url::SchedulerUrl;
use super::target::Target;
use super::tasks::{self, TaskView};
use super::{Inner, json, log_page, pages, threads};
use aurora_net::http1::{Body, Method, Request, Response};
use aurora_protocol::observer::ObserverReply;
use serde_json::{Map, Value, json as value};
use std::fs::File;
use std::io;

/// Tasks per page of the list.
const PAGE: usize = 20;

/// Maximum number of task IDs in a request.
pub(super) const IDS_MAX: usize = 200;

/// Handles one request. Blocks, as it reads files.
pub(super) fn respond(inner: &Inner, request: &Request) -> Response {
    if !matches!(request.method, Method::Get | Method::Head) {
        return Response::text(405, "only GET and HEAD are allowed\n").with("allow", "GET, HEAD");
    }
    let Some(target) = Target::parse(request.path(), request.query()) else {
        return Response::text(400, "the path is not percent-encoded UTF-8\n");
    };
    let parts: Vec<&str> = target.parts.iter().map(String::as_str).collect();
    let scheduler_url = SchedulerUrl::of(inner, request);
    let context = PageRequest {
        inner,
        scheduler_url,
    };
    dispatch(&context, &parts, &target).unwrap_or_else(|| Response::text(404, "not found\n"))
}

fn dispatch(context: &PageRequest<'_>, parts: &[&str], target: &Target) -> Option<Response> {
    let inner = context.inner;
    match parts {
        [] => Some(index(context, ("all", 0, PAGE))),
        ["health"] => Some(Response::text(200, "OK")),
        ["threads"] => Some(Response::text(200, threads::threads())),
        ["profile"] => Some(Response::text(200, threads::profile())),
        ["favicon.ico"] => Some(Response::empty(204)),
        ["assets", name] => pages::asset(name),
        ["metrics"] => Some(metrics(inner)),
        ["vars"] => Some(Response::text(200, vars_text(inner))),
        ["vars.json"] => Some(json_response(&Value::Object(vars(inner)))),
        ["vars", name] => vars(inner)
            .get(*name)
            .map(|v| Response::text(200, format!("{v}\n"))),
        ["main", rest @ ..] => Some(index(context, paged(rest)?)),
        ["j", rest @ ..] => json_route(inner, rest, target),
        [route, id, rest @ ..] => {
            let task = tasks::one(&inner.work_dir(), id)?;
            task_route(context, route, &task, rest, target)
        }
        [_] => None,
    }
}

fn index(context: &PageRequest<'_>, (kind, offset, count): (&str, i64, usize)) -> Response {
    let tasks = tasks::all(&context.inner.work_dir());
    let chosen = select(&tasks, kind);
    let shown = page(&chosen, offset, count);
    let offset = shown.first().map_or(0, |first| {
        let at = chosen.iter().position(|t| std::ptr::eq(*t, *first));
        at.unwrap_or(0)
    });
    pages::index(context, kind, chosen.len(), shown, offset)
}

/// Parses `[all|active|finished[/offset[/count]]]`. A negative offset counts from the end.
fn paged<'a>(parts: &[&'a str]) -> Option<(&'a str, i64, usize)> {
    if parts.len() > 3 {
        return None;
    }
    let kind = parts.first().copied().unwrap_or("all");
    let offset = parts.get(1).map_or(Some(0), |p| p.parse().ok())?;
    let count = parts.get(2).map_or(Some(PAGE), |p| p.parse().ok())?;
    matches!(kind, "all" | "active" | "finished").then_some((kind, offset, count))
}

fn select<'t>(tasks: &'t [TaskView], kind: &str) -> Vec<&'t TaskView> {
    let wanted = |t: &&TaskView| match kind {
        "active" => t.is_active(),
        "finished" => !t.is_active(),
        _ => true,
    };
    tasks.iter().filter(wanted).collect()
}

fn page<'s, 't>(tasks: &'s [&'t TaskView], offset: i64, count: usize) -> &'s [&'t TaskView] {
    let steps = usize::try_from(offset.unsigned_abs()).unwrap_or(usize::MAX);
    let start = if offset < 0 {
        tasks.len().saturating_sub(steps)
    } else {
        steps.min(tasks.len())
    };
    &tasks[start..start.saturating_add(count).min(tasks.len())]
}

fn task_route(
    context: &PageRequest<'_>,
    route: &str,
    task: &TaskView,
    rest: &[&str],
    target: &Target,
) -> Option<Response> {
    let path = rest.join("/");
    let reply = match (route, rest) {
        ("filedata", [_, ..]) => return Some(file_data(task, &path, target)),
        ("logdata", [_, _, _]) => return Some(file_data(task, &log_path(task, rest)?, target)),
        ("download", [.., name]) => return download(task, &path, name),
        _ => task_reply(context, route, task, rest, target)?,
    };
    match reply {
        ObserverReply::Page(page) => Some(pages::frame(context, route, task, &page)),
        ObserverReply::Json(text) => Some(Response::bytes(200, "application/json", text)),
        ObserverReply::Redirect(path) => Some(Response::empty(302).with("location", path)),
        ObserverReply::Invalid(reason) => Some(Response::text(400, reason + "\n")),
        ObserverReply::Chunk(_)
        | ObserverReply::Identity { .. }
        | ObserverReply::NoSandbox
        | ObserverReply::NotFound => None,
    }
}

/// Handles the per-task routes that the scheduler's UI also serves. Returns `None` if there is no such page or file.
pub(super) fn task_reply(
    context: &PageRequest<'_>,
    route: &str,
    task: &TaskView,
    rest: &[&str],
    target: &Target,
) -> Option<ObserverReply> {
    let path = rest.join("/");
    match (route, rest) {
        ("task", []) => Some(pages::task(context, task)),
        ("rawtask", []) => Some(ObserverReply::Json(format!("{:#}\n", json::raw(task)))),
        ("process", [name]) => {
            let process = task.processes.get(*name)?;
            Some(pages::process(context, task, name, process, target))
        }
        ("browse", _) => Some(match task.files().open(&path).ok()? {
            Opened::Directory(entries) => pages::browse(task, &path, &entries, target),
            Opened::File(_) => ObserverReply::Redirect(pages::link("file", task, &path)),
        }),
        ("file", [_, ..]) => log_page::page(task, &path),
        ("follow", [_, ..]) => log_page::after(task, &path, target),
        ("logs", []) => {
            let location = log_page::most_relevant_log(task);
            let location = location.unwrap_or_else(|| pages::link("task", task, ""));
            Some(ObserverReply::Redirect(location))
        }
        ("logs", [_, _, _]) => log_page::page(task, &log_path(task, rest)?),
        _ => None,
    }
}

/// The path of a process's output, from `process/run/stdout|stderr`. Run -1 is the latest.
fn log_path(task: &TaskView, parts: &[&str]) -> Option<String> {
    let [process, run, kind] = parts else {
        return None;
    };
    let runs = &task.processes.get(*process)?.runs;
    let run = match run.parse::<i64>().ok()? {
        -1 => runs.last()?.number,
        run => u32::try_from(run).ok()?,
    };
    let known = matches!(*kind, "stdout" | "stderr") && !process.contains('/');
    known.then(|| format!(".logs/{process}/{run}/{kind}"))
}

/// Returns part of a file as JSON, or `{}` if it does not exist. An `offset` of -1 requests its size, and a `length` of
/// -1 the maximum for one response.
fn file_data(task: &TaskView, path: &str, target: &Target) -> Response {
    let number = |name| target.query(name).map_or(Ok(-1), str::parse::<i64>);
    let (Ok(offset), Ok(length)) = (number("offset"), number("length")) else {
        return Response::text(400, "offset and length must be integers\n");
    };
    let part = || -> io::Result<Value> {
        let found = task.files().locate(path);
        let file = sandbox::open_file(&found.tree, &found.path)?;
        let Ok(from) = u64::try_from(offset) else {
            let size = i64::try_from(file.metadata()?.len()).unwrap_or(i64::MAX);
            return Ok(json::file_data(size, b""));
        };
        let bytes = sandbox::read_part(&file, from, u64::try_from(length).ok())?;
        Ok(json::file_data(offset, &bytes))
    };
    json_response(&part().unwrap_or_else(|_| value!({})))
}

fn download(task: &TaskView, path: &str, name: &str) -> Option<Response> {
    let found = task.files().locate(path);
    let file = sandbox::open_file(&found.tree, &found.path).ok()?;
    let size = file.metadata().ok()?.len();
    let body = if size <= CHUNK_BYTES_MAX {
        Body::Bytes(sandbox::read_part(&file, 0, None).ok()?)
    } else {
        stream(file, size)
    };
    let mut response = Response::empty(200)
        .with("content-type", "application/octet-stream")
        .with("content-disposition", aurora_assets::attachment(name));
    response.body = body;
    Some(response)
}

/// Streams a file up to its current size, even if it keeps growing.
fn stream(file: File, size: u64) -> Body {
    use futures_lite::AsyncReadExt;
    Body::Stream(Box::pin(smol::Unblock::new(file).take(size)))
}

fn json_route(inner: &Inner, parts: &[&str], target: &Target) -> Option<Response> {
    let dir = &inner.work_dir();
    let meter = &inner.meter;
    match parts {
        ["task_ids", rest @ ..] => {
            let (kind, offset, count) = paged(rest)?;
            let tasks = tasks::all(dir);
            let chosen = select(&tasks, kind);
            let shown = page(&chosen, offset, count);
            Some(json_response(&value!({
                "tasks": shown.iter().map(|t| json::summary(t, meter)).collect::<Vec<_>>(),
                "type": kind,
                "offset": offset,
                "num": shown.len(),
                "task_count": chosen.len(),
            })))
        }
        ["task_id_count"] => Some(json_response(&Value::Object(counts(inner)))),
        ["task"] => Some(by_ids(inner, target.query("task_id")?, |t| {
            json::task(t, meter)
        })),
        ["task", id] => Some(by_ids(inner, id, |t| json::task(t, meter))),
        ["process", id, name, rest @ ..] => {
            let number = match rest {
                [] => None,
                [number] => Some(number.parse().ok()?),
                _ => return None,
            };
            let task = tasks::one(dir, id);
            let run = task.as_ref().and_then(|task| {
                let process = task.processes.get(*name)?;
                Some(json::run(task, meter, name, process, number))
            });
            Some(json_response(&run.unwrap_or_else(|| value!({}))))
        }
        ["processes"] => Some(by_ids(inner, target.query("task_id")?, |task| {
            let all = task.processes.iter();
            Value::Object(
                all.map(|(n, p)| (n.clone(), json::run(task, meter, n, p, None)))
                    .collect(),
            )
        })),
        _ => None,
    }
}

fn by_ids(inner: &Inner, ids: &str, show: impl Fn(&TaskView) -> Value) -> Response {
    let mut found = Map::new();
    for id in ids.split(',').take(IDS_MAX) {
        match tasks::one(&inner.work_dir(), id) {
            Some(task) => found.insert(id.to_owned(), show(&task)),
            None => return Response::text(404, "no such task\n"),
        };
    }
    json_response(&Value::Object(found))
}

fn counts(inner: &Inner) -> Map<String, Value> {
    let tasks = tasks::all(&inner.work_dir());
    let active = tasks.iter().filter(|t| t.is_active()).count();
    let mut counts = Map::new();
    counts.insert("active".to_owned(), value!(active));
    counts.insert("finished".to_owned(), value!(tasks.len() - active));
    counts.insert("all".to_owned(), value!(tasks.len()));
    counts
}

fn vars(inner: &Inner) -> Map<String, Value> {
    let mut vars = Map::new();
    if let Some(session) = &inner.session {
        let connected = u8::from(session.scheduler().is_some());
        vars.insert("agent_connected".to_owned(), value!(connected));
        let draining = u8::from(session.is_draining());
        vars.insert("agent_draining".to_owned(), value!(draining));
        let short = u8::from(session.shortage().is_some());
        vars.insert("agent_without_room".to_owned(), value!(short));
    }
    for (name, count) in counts(inner) {
        vars.insert(format!("observer_tasks_{name}"), count);
    }
    vars
}

fn vars_text(inner: &Inner) -> String {
    let vars = vars(inner);
    vars.iter()
        .map(|(name, value)| format!("{name} {value}\n"))
        .collect()
}

/// Returns the same variables in the Prometheus text format.
fn metrics(inner: &Inner) -> Response {
    let gauge = |(name, value)| {
        let series = format!("aurora_{name}");
        format!("# HELP {series} The variable {name}.\n# TYPE {series} gauge\n{series} {value}\n")
    };
    let text: String = vars(inner).into_iter().map(gauge).collect();
    Response::bytes(200, "text/plain; version=0.0.4; charset=utf-8", text)
}

fn json_response(value: &Value) -> Response {
    Response::bytes(200, "application/json", value.to_string())
}
