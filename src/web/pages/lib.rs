//! The web UI: server-rendered pages, with one style sheet and a small script that refreshes them. Everything works
//! without the script.
//!
//! Each page is a function from the committed tables and the published view to markup. maud escapes all text; only
//! `relayed` inserts raw markup, under a stricter content security policy.
#![forbid(unsafe_code)]

mod actions;
mod apiclient;
mod changes;
mod chart;
mod config;
mod confirm;
mod cron;
mod drain;
mod dump;
pub mod graph;
mod grid;
mod help;
mod history;
mod hosts;
mod job;
mod job_facts;
mod job_logs;
mod job_summary;
mod job_versions;
mod jobs;
mod layout;
mod levels;
mod links;
mod observer_links;
mod overview;
mod parts;
mod pending;
mod problems;
pub mod relay;
mod relayed;
mod requests;
mod schedulers;
mod search;
mod stderr;
mod tasks;
mod text;
mod timeouts;
mod update;
mod update_list;
mod usage;
mod utilization;
mod version;
mod viewer;

pub use actions::act;
pub use apiclient::{file, to_documentation};
pub use cron::policy as collision_policy;
pub use drain::change_host;
pub use dump::{mname_usage, struct_cron, struct_task, struct_usage};
pub use help::methods;
pub use hosts::{host, hosts};
pub use job::{instance, job};
pub use jobs::{environment, jobs, role};
pub use layout::{SCRIPT_PATH, STYLE_PATH, icon, script, simple, style};
pub use levels::log_levels;
pub use links::observer_root;
pub use overview::now;
pub use relayed::{RelayedPage, TAIL_PATH, tail};
pub use schedulers::schedulers;
pub use search::search;
pub use update::update;
pub use update_list::updates;
pub use utilization::{utilization, utilization_by_job, utilization_by_role};
