//! Drains and activates a host from its page, like `aurora host drain` and `aurora host activate`.

use super::confirm::{self, ActionNames, Change};
use super::layout::Context;
use super::links::observer_root;
use super::text;
use aurora_access::Requirement;
use aurora_api::drain_warnings;
use aurora_middleware::path;
use aurora_middleware::path::parameter;
use aurora_middleware::state::Shared;
use aurora_model::MaintenanceMode;
use aurora_storage::Tables;
use futures_lite::future::block_on;
use maud::{Markup, html};
use serde_json::{Value, json};
use tide::Request;

/// Timeout after which the scheduler ignores SLA policies, the same as for `aurora host drain`.
const SLA_TIMEOUT_SECS: i64 = 7 * 86_400;

#[derive(Clone, Copy, Debug)]
enum HostAction {
    Activate,
    Drain,
    ForceDrain,
}

impl HostAction {
    const ALL: [Self; 3] = [Self::Activate, Self::Drain, Self::ForceDrain];

    const fn names(self) -> ActionNames {
        let (query, title, method) = match self {
            Self::Activate => ("activate", "Activate", "endMaintenance"),
            Self::Drain => ("drain", "Drain", "slaDrainHosts"),
            Self::ForceDrain => ("force-drain", "Force drain", "drainHosts"),
        };
        ActionNames {
            query,
            title,
            method,
        }
    }
}

/// A change of a host's maintenance mode.
pub(super) struct HostChange {
    action: HostAction,
    host: String,
}

impl Change for HostChange {
    fn parse(request: &Request<Shared>, fields: &str) -> tide::Result<Option<Self>> {
        let (host, name) = (parameter(request, "host")?, path::form(fields, "do"));
        let is_known = request.state().config.source.tables().host(&host).is_some();
        let mut actions = HostAction::ALL.into_iter();
        let action = actions.find(|it| is_known && name.as_deref() == Some(it.names().query));
        Ok(action.map(|action| Self { action, host }))
    }

    fn names(&self) -> ActionNames {
        self.action.names()
    }

    fn subject(&self) -> &str {
        &self.host
    }

    fn consequence(&self, context: &Context) -> Markup {
        let (tables, host) = (&context.tables, &self.host);
        let active = || {
            tables
                .tasks_on_host(host)
                .filter(|it| it.status.is_active())
        };
        let tasks = text::count(active().count(), "task", "tasks");
        let pace = match self.action {
            HostAction::Activate => return html! { p.lead { (host) " will accept tasks again." } },
            HostAction::Drain => {
                "one instance of each job at a time, within its SLA policy and once it can move"
            }
            HostAction::ForceDrain => {
                "all at once, ignoring SLA policies, even those that cannot move"
            }
        };
        let pinned = active().filter(|it| tables.is_pinned(it)).count();
        let mut agents = context.view.agents.iter();
        let has_other = agents.any(|it| {
            it.host != *host
                && it.connected
                && context.maintenance_mode(&it.host) == MaintenanceMode::None
        });
        html! {
            p.lead { (host) " will stop accepting tasks. Its " (tasks) " will be stopped and rescheduled, " (pace) "." }
            @if pinned > 0 {
                p.reason {
                    (text::count(pinned, "instance", "instances"))
                    " with data on this host will stay down until it is activated."
                }
            }
            @for warning in drain_warnings(tables, [host]) { p.reason { (warning) } }
            @if !has_other { p.reason { "No other host is in service, so stopped tasks will stay pending." } }
        }
    }

    fn requirement(&self) -> Requirement<'_> {
        let method = self.names().method;
        Requirement::Admin { method }
    }

    fn parameters(&self, _: &Tables) -> Value {
        let hosts = json!({"hostNames": [self.host]});
        match self.action {
            HostAction::Activate | HostAction::ForceDrain => json!({ "hosts": hosts }),
            // With this default, only the policies that jobs declare apply.
            HostAction::Drain => json!({
                "hosts": hosts,
                "defaultSlaPolicy": {"percentageSlaPolicy": {"percentage": 0.0, "durationSecs": 0}},
                "timeoutSecs": SLA_TIMEOUT_SECS,
            }),
        }
    }

    fn result_path(&self) -> String {
        observer_root(&self.host)
    }

    fn crumbs(&self) -> Vec<(String, Option<String>)> {
        vec![
            ("Hosts".to_owned(), Some("/agents".to_owned())),
            (self.host.clone(), None),
        ]
    }
}

/// Renders the buttons that the host's mode allows and the caller is permitted to use.
pub(super) fn buttons(context: &Context, host: &str) -> Markup {
    let actions: &[HostAction] = match context.tables.host(host).map(|it| it.mode) {
        None => return html! {},
        Some(MaintenanceMode::None) => &[HostAction::Drain],
        Some(MaintenanceMode::Scheduled) => &[HostAction::Drain, HostAction::Activate],
        Some(MaintenanceMode::Draining) => &[HostAction::ForceDrain, HostAction::Activate],
        Some(MaintenanceMode::Drained) => &[HostAction::Activate],
    };
    let (access, caller) = (&context.app.config.access, &context.caller);
    // Pages are rendered on a blocking thread.
    let is_offered = |it: &&HostAction| block_on(access.offers_admin(caller, it.names().method));
    let offered: Vec<_> = actions.iter().filter(is_offered).collect();
    html! {
        @if !offered.is_empty() {
            p.actions { @for action in offered {
                a.button href={ (observer_root(host)) "?do=" (action.names().query) } { (action.names().title) } " "
            } }
        } @else if caller.is_authenticated() {
            p.soft { "User " (caller.name()) " does not have permission to drain or activate this host." }
        } @else {
            p.soft { "To drain or activate this host from the browser, open the web UI with " code { "aurora ui" } "." }
        }
    }
}

/// Handles the form of a confirmation page.
pub async fn change_host(request: Request<Shared>) -> tide::Result {
    confirm::submit::<HostChange>(request).await
}
