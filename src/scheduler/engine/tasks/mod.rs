//! State that follows individual tasks: readiness, routes and history.

mod domains;
pub(crate) mod history;
pub(crate) mod readiness;
pub(crate) mod resume_tasks;
pub(crate) mod routes;
pub(crate) mod stops;
pub(crate) mod task_map;
pub(crate) mod temporary;
