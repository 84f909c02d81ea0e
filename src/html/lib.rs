//! The style sheet and the script that the pages of schedulers and agents share.
#![forbid(unsafe_code)]

/// For light and dark screens, wide and narrow ones.
pub const STYLE: &str = include_str!("page.css");

/// Keeps a page new. Pages are whole without it.
pub const SCRIPT: &str = include_str!("page.js");
