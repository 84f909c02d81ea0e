//! The engine with a log, agents and crashes that are all made up, in one thread.

mod admin;
mod affinity;
mod changes;
mod clocks;
mod conservation;
mod cron;
mod cron_stress;
mod disruptions;
mod failing;
mod history;
mod levels;
mod maintenance;
mod messages;
mod offers;
mod placing;
mod preempt;
mod rename;
mod restore;
mod resume_tasks;
mod scenarios;
mod strays;
mod stress;
mod update_stress;
mod updates;
mod versions;
mod world;
