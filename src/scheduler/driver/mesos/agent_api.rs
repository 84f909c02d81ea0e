//! Read-only HTTP requests to the Mesos agents that run our tasks.

use super::transport::Endpoint;
use super::{MesosDriver, Shared};
use aurora_base::sync::Mutex;
use aurora_base::{base64, percent};
use aurora_model::{AgentId, ScheduledTask};
use aurora_net::http1::client::{Client, ClientError, ClientLimits, Incoming, Outgoing};
use aurora_net::http1::{Method, Socket};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::timeouts;

#[derive(Debug, thiserror::Error)]
pub enum AgentApiError {
    #[error("the scheduler is not registered with a Mesos master")]
    NoMaster,
    #[error(
        "the Mesos master does not report the address of its agent (HTTP {0}): let the principal of \
         -framework_authentication_file read /slaves, or use `aurora task ssh`"
    )]
    AddressDenied(u16),
    #[error("its agent is not registered with the Mesos master")]
    UnknownAgent,
    #[error("{0}")]
    UnknownExecutor(String),
    #[error("cannot reach {name} at {endpoint}: {cause}")]
    Unreachable {
        name: &'static str,
        endpoint: String,
        cause: String,
    },
}

/// Finds agents and connects to them.
pub struct AgentApi {
    shared: Arc<Shared>,
    /// Addresses that the master has reported. They stay usable while there is no master.
    endpoints: Mutex<BTreeMap<AgentId, Endpoint>>,
}

/// A persistent connection to an agent or a master.
pub struct AgentClient {
    shared: Arc<Shared>,
    endpoint: Endpoint,
    /// The server's name in error messages.
    name: &'static str,
    connection: Option<Client<Socket>>,
    /// Credentials are only sent to a server that has requested them.
    authorization: Option<String>,
}

impl AgentApi {
    /// Uses the master, the credentials and the TLS settings of `driver`.
    pub fn new(driver: &MesosDriver) -> Self {
        Self {
            shared: Arc::clone(&driver.shared),
            endpoints: Mutex::default(),
        }
    }

    /// Returns the path of a task's executor directory in its agent's file API.
    ///
    /// # Errors
    ///
    /// If the executor is no longer configured.
    pub fn executor_directory(
        &self,
        framework: &str,
        task: &ScheduledTask,
    ) -> Result<String, AgentApiError> {
        let executor = self
            .shared
            .options
            .infos
            .executor(task)
            .map_err(AgentApiError::UnknownExecutor)?;
        // Mesos gives its own executors the ID of their task.
        let prefix = executor.map_or("", |it| &it.prefix);
        let id = task.id.as_str();
        Ok(format!(
            "/frameworks/{framework}/executors/{prefix}{id}/runs/latest"
        ))
    }

    /// Connects to an agent.
    ///
    /// # Errors
    ///
    /// If its address is unknown, or it is unreachable.
    pub async fn connect(&self, agent: &AgentId) -> Result<AgentClient, AgentApiError> {
        let known = self.endpoints.lock().get(agent).cloned();
        let endpoint = match known {
            Some(endpoint) => endpoint,
            None => self.look_up(agent).await?,
        };
        let mut client = self.client("its Mesos agent", endpoint.clone());
        let connected = client.connect().await;
        let mut endpoints = self.endpoints.lock();
        endpoints.remove(agent);
        client.connection = Some(connected.map_err(|error| client.explain(&error))?);
        endpoints.insert(agent.clone(), endpoint);
        Ok(client)
    }

    /// Queries the master for an agent's address. Offers include it too, but a full agent is in no offer after a
    /// failover.
    async fn look_up(&self, agent: &AgentId) -> Result<Endpoint, AgentApiError> {
        let master = self.shared.master.lock().clone();
        let master = master.ok_or(AgentApiError::NoMaster)?;
        let target = format!("/slaves?slave_id={}", percent::encode(agent.as_str()));
        let response = self.client("the Mesos master", master).get(&target).await?;
        if response.status != 200 {
            return Err(AgentApiError::AddressDenied(response.status));
        }
        let listing: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        let mut agents = listing["slaves"].as_array().into_iter().flatten();
        let endpoint = agents.find(|it| it["id"] == agent.as_str()).and_then(|it| {
            let address = Endpoint::parse(it["pid"].as_str()?.split_once('@')?.1)?;
            let host = it["hostname"].as_str()?.to_owned();
            Some(Endpoint { host, ..address })
        });
        endpoint.ok_or(AgentApiError::UnknownAgent)
    }

    fn client(&self, name: &'static str, endpoint: Endpoint) -> AgentClient {
        AgentClient {
            shared: Arc::clone(&self.shared),
            endpoint,
            name,
            connection: None,
            authorization: None,
        }
    }
}

impl AgentClient {
    /// Requests `target`, and authenticates as the framework if the server requires it.
    ///
    /// # Errors
    ///
    /// If there is no response.
    pub async fn get(&mut self, target: &str) -> Result<Incoming, AgentApiError> {
        loop {
            let response = self.exchange(target).await;
            let response = response.map_err(|error| self.explain(&error))?;
            match &self.shared.options.credentials {
                Some(credentials) if response.status == 401 && self.authorization.is_none() => {
                    self.authorization = Some(base64::basic_auth(
                        &credentials.principal,
                        &credentials.secret,
                    ));
                }
                Some(_) | None => return Ok(response),
            }
        }
    }

    async fn exchange(&mut self, target: &str) -> Result<Incoming, ClientError> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.connect().await?,
        };
        let header = self.authorization.clone();
        let header = header.map(|value| ("authorization".into(), value.into()));
        let request = Outgoing {
            method: Method::Get,
            authority: &self.endpoint.authority(),
            target,
            headers: header.as_slice(),
            body: &[],
        };
        let response = connection.call(&request).await?;
        self.connection = connection.is_reusable().then_some(connection);
        Ok(response)
    }

    async fn connect(&mut self) -> Result<Client<Socket>, ClientError> {
        let limits = ClientLimits {
            connect_timeout: timeouts::MESOS_AGENT_CALL,
            head_timeout: timeouts::MESOS_AGENT_CALL,
            ..ClientLimits::default()
        };
        let transport = &self.shared.options.transport;
        transport.connect(&self.endpoint, &limits).await
    }

    fn explain(&self, error: &ClientError) -> AgentApiError {
        let cause = self.shared.options.transport.explain(error);
        AgentApiError::Unreachable {
            name: self.name,
            endpoint: self.endpoint.to_string(),
            cause,
        }
    }
}
