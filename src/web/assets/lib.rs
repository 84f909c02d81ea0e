//! The style sheet, scripts and terminal output rendering shared by the web UIs of the scheduler and the agent.
#![forbid(unsafe_code)]

pub mod ansi;

/// The style sheet, with light and dark themes and a responsive layout.
pub const STYLE: &str = include_str!("page.css");

/// The script that refreshes a page. Pages also work without it.
pub const SCRIPT: &str = include_str!("page.js");

/// The script that follows the file on a log page.
pub const TAIL: &str = include_str!("tail.js");

/// Returns the `Content-Disposition` of a download. The task controls the name, so only safe characters are kept.
pub fn attachment(name: &str) -> String {
    let is_safe = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let name = name.replace(|c| !is_safe(c), "_");
    format!("attachment; filename=\"{name}\"")
}
