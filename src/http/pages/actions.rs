//! Changes from the pages. Each is a question first, which names what will happen; the answer is a form that only the
//! question's page can send.

use super::super::access::{caller, challenge};
use super::super::api_service::ApiCall;
use super::super::extensions::{self, Incoming};
use super::super::path;
use super::super::state::Shared;
use super::layout::{Context, Page, frame, missing};
use super::links::{crumbs, job_of, job_path, update_path};
use super::text;
use crate::probe::redirect;
use aurora_access::Requirement;
use aurora_base::rng::Rng;
use aurora_model::{InstanceId, JobKey, UpdateKey, UpdateStatus};
use aurora_storage::Tables;
use futures_lite::future::block_on;
use maud::{Markup, html};
use serde_json::{Value, json};
use tide::{Request, Response};

/// The cookie whose value the form repeats. Pages of other sites can neither read it nor have it sent.
const COOKIE: &str = "aurora-form";

/// Something that can be done to a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JobAction {
    Abort,
    Kill,
    Pause,
    Restart,
    Resume,
    RollBack,
    Run,
}

impl JobAction {
    const ALL: [Self; 7] = [
        Self::Abort,
        Self::Kill,
        Self::Pause,
        Self::Restart,
        Self::Resume,
        Self::RollBack,
        Self::Run,
    ];

    /// The name in addresses and forms.
    const fn name(self) -> &'static str {
        match self {
            Self::Abort => "abort",
            Self::Kill => "kill",
            Self::Pause => "pause",
            Self::Restart => "restart",
            Self::Resume => "resume",
            Self::RollBack => "rollback",
            Self::Run => "run",
        }
    }

    const fn title(self) -> &'static str {
        match self {
            Self::Abort => "Abort",
            Self::Kill => "Kill",
            Self::Pause => "Pause",
            Self::Restart => "Restart",
            Self::Resume => "Resume",
            Self::RollBack => "Roll back",
            Self::Run => "Run now",
        }
    }

    /// The method of the API that does it, and whose permission it takes.
    const fn method(self) -> &'static str {
        match self {
            Self::Abort => "abortJobUpdate",
            Self::Kill => "killTasks",
            Self::Pause => "pauseJobUpdate",
            Self::Restart => "restartShards",
            Self::Resume => "resumeJobUpdate",
            Self::RollBack => "rollbackJobUpdate",
            Self::Run => "startCronJob",
        }
    }

    fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|action| action.name() == name)
    }

    const fn is_of_update(self) -> bool {
        matches!(
            self,
            Self::Abort | Self::Pause | Self::Resume | Self::RollBack
        )
    }
}

/// What is to be done to what.
#[derive(Clone, Debug)]
struct Plan {
    action: JobAction,
    job: JobKey,
    /// One instance; without it all.
    instance: Option<InstanceId>,
    /// The id of the update, for what is done to one.
    update: Option<String>,
}

impl Plan {
    /// The plan in a query or form; `None` if there is none that makes sense.
    fn read(job: &JobKey, fields: &str) -> Option<Self> {
        let field = |name| path::form(fields, name).filter(|value| !value.is_empty());
        let plan = Self {
            action: JobAction::parse(&field("do")?)?,
            job: job.clone(),
            instance: match field("instance") {
                Some(number) => Some(number.parse().ok()?),
                None => None,
            },
            update: field("update"),
        };
        (plan.action.is_of_update() == plan.update.is_some()).then_some(plan)
    }

    fn of(request: &Request<Shared>, fields: &str) -> tide::Result<Option<Self>> {
        Ok(job_of(request)?
            .ok()
            .and_then(|job| Self::read(&job, fields)))
    }

    fn need(&self) -> Requirement<'_> {
        Requirement::Job {
            method: self.action.method(),
            job: &self.job,
        }
    }

    /// Where the plan came from, and where one looks at what has become of it.
    fn place(&self) -> String {
        let job = job_path(&self.job);
        match (&self.update, self.instance) {
            (Some(id), _) => update_path(&UpdateKey {
                job: self.job.clone(),
                id: id.as_str().into(),
            }),
            (None, Some(instance)) => format!("{job}/{instance}"),
            (None, None) => job,
        }
    }

    /// What will happen, in one sentence.
    fn consequence(&self, tables: &Tables) -> String {
        let job = &self.job;
        let all = tables.job(job).map_or(0, |tasks| tasks.active_count());
        let instances = match self.instance {
            Some(instance) => format!("Instance {instance}"),
            None => format!("All {}", text::count(all, "instance", "instances")),
        };
        match self.action {
            JobAction::Abort => format!(
                "The update of {job} ends where it is: some instances run the new configuration, others the old one."
            ),
            JobAction::Kill => {
                format!("{instances} of {job} will be killed and not started again.")
            }
            JobAction::Pause => {
                format!("The update of {job} touches no further instance until it is resumed.")
            }
            JobAction::Restart if self.instance.is_some() => {
                format!("{instances} of {job} will be killed and started again.")
            }
            JobAction::Restart => format!(
                "{instances} of {job} will be killed at once and started again; the job is down meanwhile. \
                 \u{201c}aurora job restart\u{201d} restarts them in batches."
            ),
            JobAction::Resume => format!("The update of {job} goes on with the next instances."),
            JobAction::RollBack => format!(
                "The instances of {job} that were updated get their old configuration back."
            ),
            JobAction::Run => format!("A run of {job} starts now, besides those of its schedule."),
        }
    }

    /// The parameters of the API's method.
    fn parameters(&self, tables: &Tables) -> Value {
        let key = json!({
            "role": self.job.role(), "environment": self.job.environment(), "name": self.job.name(),
        });
        let active = tables
            .active_tasks_of_job(&self.job)
            .map(|task| task.instance);
        match (self.action, self.instance) {
            (JobAction::Run, _) => json!({ "job": key }),
            (JobAction::Kill, one) => {
                json!({"job": key, "instances": Vec::from_iter(one), "message": "From the web page"})
            }
            (JobAction::Restart, Some(one)) => json!({"job": key, "shardIds": [one]}),
            (JobAction::Restart, None) => {
                json!({"job": key, "shardIds": active.collect::<Vec<_>>()})
            }
            _ => json!({"key": {"job": key, "id": self.update}, "message": "From the web page"}),
        }
    }
}

/// Buttons for those of `actions` that the caller can use. `target` is added to their query.
fn buttons(context: &Context, job: &JobKey, actions: &[JobAction], target: &str) -> Markup {
    let (access, caller) = (&context.app.config.access, &context.caller);
    // Pages are rendered on a blocking thread.
    let is_offered = |it: &&JobAction| block_on(access.offers(caller, it.method(), job));
    let offered: Vec<_> = actions.iter().filter(is_offered).collect();
    html! {
        @if !offered.is_empty() {
            p.actions { @for action in offered {
                a.button href={ (job_path(job)) "?do=" (action.name()) (target) } { (action.title()) } " "
            } }
        } @else if !actions.is_empty() {
            p.soft {
                @if caller.is_known() { "User " (caller.name()) " has no permission to change this job." }
                @else { "To change this job from the browser, open the web UI with " code { "aurora ui" } "." }
            }
        }
    }
}

/// Buttons for a job, or for one of its instances.
pub(super) fn for_job(
    context: &Context,
    job: &JobKey,
    actions: &[JobAction],
    instance: Option<InstanceId>,
) -> Markup {
    let target = instance.map(|number| format!("&instance={number}"));
    buttons(context, job, actions, &target.unwrap_or_default())
}

/// Buttons for an update in its state.
pub(super) fn for_update(context: &Context, key: &UpdateKey, status: UpdateStatus) -> Markup {
    let actions: &[JobAction] = match status {
        _ if !status.is_active() => &[],
        UpdateStatus::RollingBack | UpdateStatus::RollBackAwaitingPulse => {
            &[JobAction::Pause, JobAction::Abort]
        }
        UpdateStatus::RollBackPaused => &[JobAction::Resume, JobAction::Abort],
        UpdateStatus::RollForwardPaused => {
            &[JobAction::Resume, JobAction::RollBack, JobAction::Abort]
        }
        _ => &[JobAction::Pause, JobAction::RollBack, JobAction::Abort],
    };
    let target = format!("&update={}", path::encode(&key.id));
    buttons(context, &key.job, actions, &target)
}

/// The question, for an address that asks for one; `None` for others.
pub(super) async fn question(request: &Request<Shared>) -> tide::Result<Option<Response>> {
    let Some(query) = request
        .url()
        .query()
        .filter(|query| path::form(query, "do").is_some())
    else {
        return Ok(None);
    };
    let context = Context::at(request.state(), request.url().path());
    let Some(plan) = Plan::of(request, query)? else {
        return Ok(Some(impossible(&context)));
    };
    // Who may not do it learns so before the question, and how to log in. Nothing was done yet, so that the audit log
    // has no line of it.
    let access = &request.state().config.access;
    if let Err(refusal) = access.allow(&caller(request), plan.need()).await {
        let mut response = outcome(&context, &plan, refusal.status(), &refusal.to_string());
        challenge(access, &mut response);
        return Ok(Some(response));
    }
    let incoming = extensions::incoming(request);
    let known = cookie(&incoming);
    let secret = known.map_or_else(|| Rng::from_os().uuid().to_string(), str::to_owned);
    let mut response = frame(&context, &question_page(&context, &plan, &secret));
    if known.is_none() {
        let cookie = format!("{COOKIE}={secret}; Path=/; SameSite=Strict; HttpOnly");
        response.insert_header("set-cookie", cookie);
    }
    Ok(Some(response))
}

fn question_page(context: &Context, plan: &Plan, secret: &str) -> Page {
    let title = format!("{} {}?", plan.action.title(), plan.job.name());
    // A form that is sent twice does what it says once.
    let id = Rng::from_os().uuid().to_string();
    let fields = [
        ("do", plan.action.name().to_owned()),
        (
            "instance",
            plan.instance.map_or_else(String::new, |it| it.to_string()),
        ),
        ("update", plan.update.clone().unwrap_or_default()),
        ("secret", secret.to_owned()),
        ("id", id),
    ];
    let body = html! {
        h1 { (title) }
        p.lead { (plan.consequence(&context.tables)) }
        form.inline method="post" action=(job_path(&plan.job)) data-keep {
            @for (name, value) in fields { input type="hidden" name=(name) value=(value); }
            button.danger type="submit" { (plan.action.title()) }
            a.button href=(plan.place()) { "Do nothing" }
        }
    };
    Page::new(title, body).with_crumbs(crumbs(&plan.job, None))
}

fn cookie(incoming: &Incoming) -> Option<&str> {
    let mut pairs = incoming.headers.first("cookie")?.split(';');
    let value = pairs.find_map(|pair| pair.trim().strip_prefix(COOKIE)?.strip_prefix('='));
    value.filter(|value| {
        value.len() >= 32
            && value
                .bytes()
                .all(|b| b.is_ascii_alphanumeric() || b == b'-')
    })
}

/// Whether a form repeats the cookie's secret. The route guard has already checked its origin.
fn is_own(incoming: &Incoming, form: &str) -> bool {
    cookie(incoming).is_some_and(|known| path::form(form, "secret").as_deref() == Some(known))
}

/// Does what a question's form says, and goes where it can be seen.
pub(crate) async fn act(request: Request<Shared>) -> tide::Result {
    let incoming = extensions::incoming(&request);
    let form = String::from_utf8_lossy(&incoming.body).into_owned();
    let context = Context::at(request.state(), request.url().path());
    let Some(plan) = Plan::of(&request, &form)? else {
        return Ok(impossible(&context));
    };
    if !is_own(&incoming, &form) {
        let why = "The form is not from this scheduler's page, or the browser keeps no cookies. Nothing was done.";
        return Ok(outcome(&context, &plan, 403, why));
    }
    let caller = caller(&request);
    let body = plan.parameters(&context.tables).to_string();
    let id = path::form(&form, "id").unwrap_or_default();
    let call = ApiCall {
        caller: &caller,
        content_type: Some("application/json"),
        accept: None,
        request_id: Some(&id),
        body: body.as_bytes(),
    };
    let reply = request
        .state()
        .config
        .api
        .serve_json(plan.action.method(), call)
        .await;
    if reply.close {
        return Ok(outcome(
            &context,
            &plan,
            503,
            "It is not known whether this was done: look before you try again.",
        ));
    }
    let answer: Value = serde_json::from_slice(&reply.body).unwrap_or_default();
    if answer["responseCode"] == "OK" {
        return Ok(redirect(303, &plan.place()));
    }
    let details = answer["details"].as_array().into_iter().flatten();
    let said: Vec<&str> = details.filter_map(|it| it["message"].as_str()).collect();
    let said = match said.join(" ") {
        empty if empty.is_empty() => "The scheduler gave no reason.".to_owned(),
        said => said,
    };
    let status = if reply.status == 200 {
        409
    } else {
        reply.status
    };
    let mut response = outcome(&context, &plan, status, &said);
    challenge(&request.state().config.access, &mut response);
    Ok(response)
}

fn impossible(context: &Context) -> Response {
    let page = missing("This cannot be done from here.", Vec::new());
    frame(context, &page)
}

/// Why something was not done.
fn outcome(context: &Context, plan: &Plan, status: u16, why: &str) -> Response {
    let title = "This was not done".to_owned();
    let page = Page {
        status,
        body: html! {
            h1 { (title) }
            p.lead { (why) }
            p { a.button href=(plan.place()) { "Back" } }
        },
        title,
        crumbs: crumbs(&plan.job, None),
    };
    frame(context, &page)
}

#[cfg(test)]
mod tests {
    use super::super::super::fixture::{cluster, open, site};
    use aurora_net::http1::Method;

    const JOB: &str = "/scheduler/www-data/prod/web";
    const SECRET: &str = "0123456789abcdef0123456789abcdef0123";

    #[test]
    fn a_question_names_what_will_happen_and_keeps_the_browsers_secret() {
        let site = site(cluster());
        let (status, headers, page) = site.get(&format!("{JOB}?do=kill&instance=0"));
        assert_eq!(status, 200);
        assert!(
            page.contains("Instance 0 of www-data/prod/web will be killed and not started again."),
            "{page}"
        );
        let cookie = headers
            .lines()
            .find_map(|it| it.strip_prefix("set-cookie: "));
        let cookie = cookie.unwrap();
        assert!(cookie.ends_with("; SameSite=Strict; HttpOnly"), "{cookie}");
        let secret = cookie.split([';', '=']).nth(1).unwrap();
        assert!(page.contains(&format!("name=\"secret\" value=\"{secret}\"")));
        let known = [("cookie", &*format!("a=b; aurora-form={secret}"))];
        let again = open(site.ask(Method::Get, &format!("{JOB}?do=restart"), &known, b""));
        assert!(!again.1.contains("set-cookie") && again.2.contains(secret));
        assert_eq!(
            site.get(&format!("{JOB}?do=pause")).0,
            404,
            "of what update?"
        );
        assert_eq!(site.get(&format!("{JOB}?do=dance")).0, 404);
    }

    #[test]
    fn only_the_form_of_an_own_page_does_something() {
        let site = site(cluster());
        let cookie = format!("aurora-form={SECRET}");
        let form = format!("do=kill&instance=0&secret={SECRET}&id=7");
        let post = |headers: &[(&str, &str)], form: &str| {
            open(site.ask(Method::Post, JOB, headers, form.as_bytes())).0
        };
        let own = ("cookie", cookie.as_str());
        let host = ("host", "here:8081");
        // The API of these tests answers nothing that a page understands.
        assert_eq!(post(&[own, host], &form), 409);
        assert_eq!(
            post(
                &[
                    own,
                    host,
                    ("origin", "http://here:8081"),
                    ("sec-fetch-site", "same-origin")
                ],
                &form
            ),
            409
        );
        assert_eq!(post(&[host], &form), 403);
        assert_eq!(post(&[own, host], "do=kill&secret=guessed"), 403);
        for origin in ["http://here:31000", "null", "http://evil.example"] {
            assert_eq!(
                post(&[own, host, ("origin", origin)], &form),
                403,
                "{origin}"
            );
        }
        assert_eq!(
            post(&[own, host, ("sec-fetch-site", "same-site")], &form),
            403
        );
    }
}
