//! What a job's network leaves open or makes unreachable.

use super::Job;
use aurora_model::{DockerParameter, software};
use aurora_thrift::api::{Container, Resource};

/// Returns the last value of a Docker parameter.
fn docker_parameter<'a>(job: &Job<'a>, names: &[&str]) -> Option<&'a str> {
    let Some(Container::Docker(docker)) = &job.task.container else {
        return None;
    };
    let mut all = docker.parameters.iter();
    let last =
        all.rfind(|parameter| names.contains(&parameter.name.as_deref().unwrap_or_default()));
    last?.value.as_deref()
}

pub(super) fn shared_host_network(job: &Job<'_>) -> Option<String> {
    let runtime = &job.runtime;
    let is_chosen =
        runtime.network.is_some() || docker_parameter(job, &DockerParameter::NETWORK).is_some();
    if !job.runs_as_built() || is_chosen || !runtime.blocked.is_empty() || runtime.expose.is_empty()
    {
        return None;
    }
    let message = "the image shares its host's network, where every local user and task is a loopback client, whom \
                   many images trust. For a network of its own, set network='private'; network='host' removes this \
                   note";
    Some(message.to_owned())
}

pub(super) fn unreachable_container(job: &Job<'_>) -> Option<String> {
    let network = docker_parameter(job, &DockerParameter::NETWORK)?;
    if network == "host"
        || job.runtime.expose.is_empty()
        || docker_parameter(job, &["publish"]).is_some()
    {
        return None;
    }
    let message = "Expose cannot reach a container with the Docker parameter network. Replace that with \
                   network='private'";
    Some(message.to_owned())
}

pub(super) fn unenforced_blocking(job: &Job<'_>) -> Option<String> {
    if job.runtime.blocked.is_empty() || job.runtime.has_private_network() {
        return None;
    }
    let message = "the image shares its host's network, where every local user and task is a loopback client. Its own \
                   connections to the host and to link-local addresses are allowed. To block them, set \
                   network='private'; network='host' removes this note";
    Some(message.to_owned())
}

pub(super) fn private_proxy(job: &Job<'_>) -> Option<String> {
    let runtime = &job.runtime;
    let mut ports = runtime.expose.iter();
    let is_proxy = ports.any(|exposed| exposed.is_public && exposed.target == Some(exposed.port));
    let message = "in a private network, the instances see neither client addresses nor UDP. For those, set \
                   network='host'";
    (is_proxy && runtime.is_per_host && runtime.has_private_network()).then(|| message.to_owned())
}

pub(super) fn unencrypted_peers(job: &Job<'_>) -> Vec<String> {
    let mut messages = Vec::new();
    let has_peers = job.config.instance_count > 1 || job.runtime.is_per_host;
    if !has_peers || job.runtime.has_private_network() {
        return messages;
    }
    for exposed in &job.runtime.expose {
        if !exposed.is_public && exposed.target == Some(exposed.port) {
            messages.push(format!(
                "port {}: instances that connect to each other's host at this port bypass the forwarder, so that \
                 traffic is not encrypted. Use the program's own TLS, unless the network between the hosts is private",
                exposed.port
            ));
        }
    }
    messages
}

pub(super) fn private_ports(job: &Job<'_>) -> Vec<String> {
    let mut messages = Vec::new();
    if !job.runtime.has_private_network() {
        return messages;
    }
    for resource in &job.task.resources {
        if let Resource::NamedPort(name) = resource
            && job
                .runtime
                .expose
                .iter()
                .all(|exposed| exposed.name != *name)
        {
            messages.push(format!(
                "port {name} is reachable only inside the task's private network; Expose it, or set network='host'"
            ));
        }
    }
    messages
}

pub(super) fn closed_announced_port(job: &Job<'_>) -> Option<String> {
    let announced = &job.fields.announce.as_ref()?.primary_port;
    let ports = job.runtime.expose.iter();
    let mut closed =
        ports.filter(|exposed| !exposed.is_public || exposed.target != Some(exposed.port));
    let message = "the announced port is behind an Expose. If the cluster closes task ports, as a new one does, \
                   clients outside the cluster must use the exposed port, or the job must announce another";
    closed
        .any(|exposed| exposed.name == *announced)
        .then(|| message.to_owned())
}

/// Websites expect unknown clients, but other servers often trust those that can connect.
pub(super) fn open_ports(job: &Job<'_>) -> Vec<String> {
    let mut messages = Vec::new();
    for exposed in &job.runtime.expose {
        let port = exposed.port;
        let is_site =
            exposed.speaks_http() || software::is_web_port(exposed.target.unwrap_or(port));
        if !exposed.is_public || is_site {
            continue;
        }
        messages.push(format!(
            "every local user and task, and every machine that reaches a host, can connect to port {port}. Unless it \
             is meant for all of them, the server must require a password, even from localhost"
        ));
    }
    messages
}
