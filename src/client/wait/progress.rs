//! Progress display for long waits.

use crate::context::Context;
use crate::timeouts;
use aurora_base::terminal;
use indicatif::{ProgressBar, ProgressStyle};

/// A status line on the terminal, cleared on drop. Without a terminal, each change is logged.
pub(crate) struct Progress {
    bar: Option<ProgressBar>,
    logged: bool,
    last: String,
}

impl Progress {
    /// Creates an empty status line. Without a terminal, changes are logged at debug level unless `logged` is set.
    pub(crate) fn new(ctx: &Context<'_>, logged: bool) -> Self {
        let bar = ctx.settings.interactive.then(|| {
            let bar = ProgressBar::new_spinner();
            if let Ok(style) = ProgressStyle::with_template("{spinner} {msg} ({elapsed})") {
                bar.set_style(style);
            }
            bar
        });
        Self {
            bar,
            logged,
            last: String::new(),
        }
    }

    /// Shows the current state.
    pub(crate) fn show(&mut self, ctx: &mut Context<'_>, text: &str) {
        if text == self.last {
            return;
        }
        let is_first = self.last.is_empty();
        text.clone_into(&mut self.last);
        match &self.bar {
            Some(bar) => {
                bar.set_message(terminal::escape_line(text));
                if is_first {
                    // Ticking any earlier would briefly show an empty line.
                    bar.enable_steady_tick(timeouts::SPINNER_INTERVAL);
                }
            }
            None if self.logged => ctx.info(text),
            None => ctx.debug(text),
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}
