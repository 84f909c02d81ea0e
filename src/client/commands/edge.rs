//! `aurora edge`: deploys the job that serves domains. Its agents write Caddy's configuration.

use super::host::{self, cluster};
use super::{deploy, overview, remove};
use crate::args::{Deploy, EdgeDisable, EdgeEnable, EdgeList, EdgeVerb, JobRemove};
use crate::exit::{CommandError, Exit, Outcome};
use crate::key::ClusterJob;
use crate::names;
use crate::session::Session;
use crate::timeouts;
use aurora_base::format;
use aurora_model::RuntimeConfig;
use aurora_model::edge::{
    CONFIG_DIRECTORY, ENVIRONMENT, HTTP_PORT, HTTPS_PORT, NAME, ROLE, STORAGE_DIRECTORY, is_edge,
};
use aurora_net::tls;
use aurora_net::web::{self, Web};
use aurora_thrift::api::{GetJobStatuses, JobStatus};
use serde_json::{Value, json};

pub(super) fn run(session: &mut Session<'_, '_>, verb: &EdgeVerb) -> Outcome {
    match verb {
        EdgeVerb::Enable(args) => enable(session, args),
        EdgeVerb::Disable(args) => disable(session, args),
        EdgeVerb::List(args) => list(session, args),
    }
}

fn enable(session: &mut Session<'_, '_>, args: &EdgeEnable) -> Outcome {
    let cluster = cluster(session, args.cluster.as_ref())?;
    let mut excluded = Vec::new();
    for name in &args.except {
        // This rejects a misspelled name.
        excluded.extend(
            host::fetch(session, &cluster, Some(name))?
                .hosts
                .into_iter()
                .filter_map(|it| it.name),
        );
    }
    let job = job(&cluster, &excluded);
    let failed =
        |error| CommandError::failure(format!("Cannot write a temporary job file: {error}"));
    let directory = tempfile::tempdir().map_err(failed)?;
    let config_file = directory.path().join("edge.json");
    std::fs::write(
        &config_file,
        json!({"application": "edge", "jobs": [job]}).to_string(),
    )
    .map_err(failed)?;
    deploy::deploy(
        session,
        &Deploy {
            config_file,
            read_json: true,
            yes: args.yes,
            ..Deploy::default()
        },
    )
}

fn job(cluster: &str, excluded: &[String]) -> Value {
    let command = [
        // A power failure can leave an empty certificate, which Caddy neither loads nor replaces.
        format!("find {STORAGE_DIRECTORY} -type f -empty -delete"),
        format!("until [ -s {CONFIG_DIRECTORY}/Caddyfile ]; do sleep 0.1; done"),
        format!("exec caddy run --watch --config {CONFIG_DIRECTORY}/Caddyfile"),
    ];
    // With `port` equal to `target`, clients bypass the forwarder, and Caddy sees their addresses.
    // No HTTP probe: Caddy answers only for the domains that it serves.
    let direct = |name, port| json!({"name": name, "port": port, "target": port, "public": true, "drain_secs": 0, "http": false});
    let mut job = json!({
        "cluster": cluster,
        "role": ROLE,
        "environment": ENVIRONMENT,
        "name": NAME,
        "service": true,
        "instances": RuntimeConfig::PER_HOST,
        "command": command.join("; "),
        // A change of this job restarts the edge, which closes the connections of every site.
        "clean_workdir": false,
        "env": {"XDG_DATA_HOME": STORAGE_DIRECTORY},
        "expose": [direct("http", HTTP_PORT), direct("https", HTTPS_PORT)],
    });
    if !excluded.is_empty() {
        job["constraints"] = json!({"host": format!("!{}", excluded.join(","))});
    }
    job
}

fn disable(session: &mut Session<'_, '_>, args: &EdgeDisable) -> Outcome {
    let cluster = cluster(session, args.cluster.as_ref())?;
    let jobs = vec![format!("{cluster}/{ROLE}/{ENVIRONMENT}/{NAME}")];
    remove::remove(
        session,
        &JobRemove {
            jobs,
            yes: args.yes,
            environment: None,
            bind: Vec::new(),
            read_json: false,
        },
    )
}

fn list(session: &mut Session<'_, '_>, args: &EdgeList) -> Outcome {
    let cluster = cluster(session, args.cluster.as_ref())?;
    let statuses = names::statuses(session, &cluster, GetJobStatuses::default())?;
    let mut rows = Vec::new();
    for (key, status) in statuses
        .iter()
        .filter(|(_, status)| names::is_listed(status))
    {
        for name in &status.domains {
            rows.push([
                name.clone(),
                key.to_string(),
                overview::health(status).to_owned(),
            ]);
        }
    }
    rows.sort();
    if session.ctx.json {
        let all = rows
            .iter()
            .map(|[domain, job, health]| json!({"domain": domain, "job": job, "health": health}));
        session.ctx.print_pretty(&Value::from_iter(all));
    } else if rows.is_empty() {
        session
            .ctx
            .print(&format!("No job of cluster {cluster} has a domain."));
    } else {
        rows.insert(0, ["DOMAIN", "JOB", "JOB STATE"].map(str::to_owned));
        session.ctx.print_lines(format::table(&rows));
        if !is_running(&statuses) {
            session
                .ctx
                .warn("Nothing serves these domains. Run 'sudo aurora edge enable'.");
        }
    }
    Ok(Exit::Ok)
}

fn is_running(statuses: &[(ClusterJob, JobStatus)]) -> bool {
    statuses
        .iter()
        .any(|(key, status)| is_edge(&key.job) && status.active > 0)
}

/// A running Caddy stops using the certificates of the previous server at once, so a wrong URL would end all service.
pub(super) fn check_acme_server(
    session: &mut Session<'_, '_>,
    cluster: &str,
    url: &str,
    authority: &str,
) -> Outcome<()> {
    // The scheduler rejects other schemes.
    if !url.starts_with("https://")
        || !is_running(&names::statuses(
            session,
            cluster,
            GetJobStatuses::default(),
        )?)
    {
        return Ok(());
    }
    let mut web = Web::from_env();
    web.trust_also(&tls::parse_certificates("acme_ca_file", authority).unwrap_or_default());
    let agent =
        web.agent(ureq::Agent::config_builder().timeout_global(Some(timeouts::ACME_REQUEST)));
    let cause = match agent
        .get(url)
        .call()
        .and_then(|mut it| it.body_mut().read_to_vec())
    {
        Ok(body)
            if serde_json::from_slice::<Value>(&body)
                .is_ok_and(|it| it["newOrder"].is_string()) =>
        {
            return Ok(());
        }
        Ok(_) => "it is not an ACME directory".to_owned(),
        Err(error) if web::is_certificate_error(&error) => {
            "its certificate is not trusted; set acme_ca_file first".to_owned()
        }
        Err(error) => web::explain(&error, None),
    };
    Err(CommandError::parameter(format!(
        "The edge would lose its certificates with this acme_server: {cause}"
    )))
}
