//! Serves `aurora task logs` and `aurora task cp` on Mesos, using the file API of the Mesos agents.
//!
//! This runs in the scheduler, with the same authorization as calls to our own agents, and uses the same protocol with
//! the client. It needs nothing on the hosts, so it also works for tasks of other executors.
//!
//! - `files` lists and reads the directory of an executor.
//! - `logs` serves log queries with the agent's reader; `log_files` provides that reader's files.
//! - `copies` tracks running copies; `pack` writes their archives.
#![forbid(unsafe_code)]

mod copies;
mod files;
mod log_files;
mod logs;
mod pack;

use aurora_base::share::ROOT;
use aurora_driver::mesos::{AgentApi, MesosDriver};
use aurora_model::{AgentId, ScheduleStatus, TaskId};
use aurora_net::rt;
use aurora_protocol::task_calls::{CommandCall, TaskCall, TaskResponse, Work};
use aurora_storage::Tables;
use copies::Copies;
use smol::lock::Semaphore;
use std::sync::Arc;
use std::time::Duration;

#[derive(Debug, thiserror::Error)]
pub enum CallError {
    #[error("the request to its Mesos agent timed out")]
    TimedOut,
    /// The reason, for the user who made the call.
    #[error("{0}")]
    Failed(String),
}

/// Maximum number of threads that read logs.
const READERS_MAX: usize = 32;

const NO_EXEC: &str = "task exec is not supported on Mesos, whose agents run no commands for the scheduler. Use \
                       `aurora task ssh` or `aurora task run`";
const NO_UPLOAD: &str = "copying to a task is not supported on Mesos, whose file API is read-only. Use `aurora task scp`";
const NO_PAGES: &str = "Mesos agents do not relay task pages. Open the observer of the host";

/// Handles task calls on behalf of Mesos agents.
pub struct MesosCalls {
    agents: AgentApi,
    tables: Box<dyn Fn() -> Arc<Tables> + Send + Sync>,
    readers: Arc<Semaphore>,
    copies: Copies,
}

/// The location and state of a task, from the scheduler's tables.
struct TaskLocation {
    /// The executor's directory in the file API.
    directory: String,
    status: ScheduleStatus,
    is_docker: bool,
}

impl MesosCalls {
    /// Creates a handler that uses the master and credentials of `driver`. `tables` returns the committed tables.
    pub fn new(
        driver: &MesosDriver,
        tables: impl Fn() -> Arc<Tables> + Send + Sync + 'static,
    ) -> Self {
        Self {
            agents: AgentApi::new(driver),
            tables: Box::new(tables),
            readers: Arc::new(Semaphore::new(READERS_MAX)),
            copies: Copies::default(),
        }
    }

    /// Handles an encoded [`TaskCall`] that the caller has authorized.
    ///
    /// # Errors
    ///
    /// Fails if the agent cannot be reached within `timeout`.
    pub async fn call(
        &self,
        agent: &AgentId,
        call: &[u8],
        timeout: Duration,
    ) -> Result<Vec<u8>, CallError> {
        let response = async {
            match TaskCall::decode(call) {
                Ok(TaskCall::Logs(query)) => {
                    logs::read(self, agent, query).await.map(TaskResponse::Logs)
                }
                Ok(TaskCall::Command(call)) => self.command(agent, call, None).await,
                Ok(TaskCall::RootCommand(call)) => self.command(agent, call, Some(ROOT)).await,
                Ok(
                    TaskCall::Build(_)
                    | TaskCall::Data(_)
                    | TaskCall::Inspect(_)
                    | TaskCall::Observe(_),
                ) => Err(NO_PAGES.to_owned()),
                Err(error) => Ok(TaskResponse::Rejected(error.to_string())),
            }
        };
        let response = rt::timeout(timeout, response).await;
        let response = response.map_err(|_| CallError::TimedOut)?;
        Ok(response.map_err(CallError::Failed)?.encode())
    }

    /// A copy uses the share of `role`, by default that of its task.
    async fn command(
        &self,
        agent: &AgentId,
        call: CommandCall,
        role: Option<&str>,
    ) -> Result<TaskResponse, String> {
        let started = match &call.work {
            Work::Run(_) => Err(NO_EXEC.to_owned()),
            Work::Unpack(_) => Err(NO_UPLOAD.to_owned()),
            Work::Pack(path) => {
                let client = self
                    .agents
                    .connect(agent)
                    .await
                    .map_err(|it| it.to_string())?;
                let api = files::FileApi::new(client);
                let location = self.locate(&call.task);
                let task = (self.tables)().task(&TaskId::new(&call.task)).cloned();
                let role = role.unwrap_or(task.as_ref().map_or("", |it| it.job().role()));
                location.and_then(|it| self.copies.start(&call, role, api, it, path.clone()))
            }
            Work::Close | Work::Continue | Work::KeepAlive => Ok(()),
        };
        let progress = async {
            started?;
            self.copies.step(&call).await
        };
        Ok(progress
            .await
            .map_or_else(TaskResponse::Rejected, TaskResponse::Command))
    }

    fn locate(&self, task: &str) -> Result<TaskLocation, String> {
        let tables = (self.tables)();
        let found = tables.task(&TaskId::new(task)).zip(tables.framework_id());
        let (task, framework) = found.ok_or("the scheduler has no record of it on Mesos")?;
        Ok(TaskLocation {
            directory: self
                .agents
                .executor_directory(framework, task)
                .map_err(|it| it.to_string())?,
            status: task.status,
            is_docker: task.config.container.is_docker(),
        })
    }
}
