//! Visibility of job details to the caller of a page.

use super::layout::Context;
use aurora_model::JobKey;
use maud::{Markup, html};

impl Context {
    /// Whether the caller may read the configuration of `job`. Blocks while an external realm program runs.
    pub(super) fn shows_config(&self, job: &JobKey) -> bool {
        if let Some(known) = self.shown_jobs.borrow().get(job) {
            return *known;
        }
        let check = self
            .app
            .config
            .access
            .shows_config(&self.caller, self.tables.owning_job(job));
        let shows = futures_lite::future::block_on(check).unwrap_or(false);
        self.shown_jobs.borrow_mut().insert(job.clone(), shows);
        shows
    }

    /// Returns `text`, which may quote a task of `job`, or a placeholder if the caller may not read it.
    pub(super) fn visible<'a>(&self, job: &JobKey, text: &'a str) -> &'a str {
        if self.shows_config(job) {
            text
        } else {
            self.placeholder()
        }
    }

    /// Returns what stands for private text, with the way to see it.
    pub(super) fn placeholder(&self) -> &'static str {
        if self.caller.is_authenticated() {
            "(private)"
        } else if self.app.config.access.challenge().is_some() {
            "(private: log in, or run \u{201c}aurora ui\u{201d})"
        } else {
            "(private: run \u{201c}aurora ui\u{201d} to see it)"
        }
    }

    /// Renders `section`, or a hint on how to get access to the configuration of `job`.
    pub(super) fn private(&self, job: &JobKey, section: impl FnOnce() -> Markup) -> Markup {
        if self.shows_config(job) {
            return section();
        }
        html! {
            p.soft {
                "The configuration, messages and output of this job are private. "
                @if self.caller.is_authenticated() { "You do not have permission to view them." }
                @else if self.app.config.access.challenge().is_some() {
                    a href="?login=true" { "Log in" } " or run " code { "aurora ui" } " to see them."
                }
                @else { "Run " code { "aurora ui" } " to see them." }
            }
        }
    }
}
