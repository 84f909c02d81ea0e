//! `aurora host join`, and the schedulers' side of it.
//!
//! A join [checks](checks) everything first, then claims the invitation, [installs](install) keys and settings while
//! the services are stopped, starts them and [waits](wait). The log itself admits a new scheduler, through
//! `-native_log_join`.
//!
//! **Interruption.** The host stores a random claim before it uses the token, and the leader binds the invitation to
//! it, so only this host can repeat the join. Until [`Membership`] is stored, a repeat does everything again. After
//! that it only starts the services and waits, authenticated by the agent key, which works after the token has expired.

mod checks;
mod contact;
mod install;
mod installation;
mod names;
pub(super) mod restore;
mod server;
mod services;
mod settings;
mod wait;
mod wire;

pub(super) use install::local_url;
pub(super) use installation::is_worker;
pub(super) use server::Server;
pub(super) use services::{AGENT, SCHEDULER};
pub(super) use settings::shared as shared_flags;

use super::flags::system_hostname;
use aurora_base::address::HostPort;
use aurora_base::rng::secret_bytes;
use aurora_client::JoinOptions;
use aurora_client::context::Context;
use checks::LogAction;
use contact::Contact;
use installation::{Installation, Membership, State};
use std::fs::{File, TryLockError};
use std::path::Path;
use wait::HostRole;
use wire::Cluster;

const HOST_NAME_BYTES_MAX: usize = 240;

/// Joins this host to a cluster, and returns a summary.
pub(super) fn run(options: &JoinOptions, ctx: &mut Context<'_>) -> Result<String, String> {
    if !nix::unistd::geteuid().is_root() {
        return Err("only root can join a host; run this command with sudo".to_owned());
    }
    let local = Installation::read()?;
    let _lock = lock()?;
    let mut state = State::load()?.unwrap_or_else(|| State {
        claim: new_claim(),
        membership: None,
    });
    let previous = state.membership.as_ref();
    let fingerprint = options.token.key().fingerprint();
    // With a new token, a host that joined under the system's name follows a rename.
    let named = previous.filter(|it| it.is_advertised || it.token_fingerprint == fingerprint);
    let mut contact = Contact {
        addresses: vec![options.address.clone()],
        token: options.token.clone(),
        claim: state.claim.clone(),
        host: checks::host_name(&local, options.advertise.as_deref(), named)?,
    };
    let mut membership = match previous.filter(|it| it.token_fingerprint == fingerprint) {
        Some(same) if same.host == contact.host => same.clone(),
        Some(same) if same.is_complete => {
            return Err(format!(
                "the token was already used to join this host as {}; another name needs a new token",
                same.host
            ));
        }
        _ => configure(&local, &contact, &mut state, ctx)?,
    };
    let key = local.agent_key();
    let key = key.ok_or("cannot read this host's agent key; join again with a new token")?;
    contact.token = wire::member_token(&key);
    contact.addresses.extend_from_slice(&membership.schedulers);
    // The other schedulers may all have been replaced since.
    let own = local.peer_address(&contact.host);
    let own = own
        .filter(|_| membership.is_scheduler)
        .map(|it| it.to_string());
    contact.addresses.extend(own);
    if membership.is_complete
        && let Ok((cluster, _)) = contact.inspect()
        && cluster.has_removed_host
    {
        return Err(wait::removed(&cluster));
    }
    start(&local, &membership, ctx)?;
    let is_scheduler = membership.is_scheduler;
    let standing = wait::until_healthy(&local, &contact, is_scheduler, options.timeout, ctx)?;
    let summary = summarize(&membership, standing, ctx);
    if !std::mem::replace(&mut membership.is_complete, true) {
        state.membership = Some(membership);
        state.save()?;
    }
    Ok(summary)
}

/// Checks the host, claims the invitation, and installs keys and settings.
fn configure(
    local: &Installation,
    contact: &Contact,
    state: &mut State,
    ctx: &mut Context<'_>,
) -> Result<Membership, String> {
    let (mut cluster, leader) = contact::retry(|| contact.inspect())?;
    if let Some(warning) = checks::version(&cluster)? {
        ctx.warn(&warning);
    }
    let previous = state.membership.as_ref();
    checks::other_cluster(local, previous, &cluster)?;
    let is_same_cluster = previous.is_some_and(|it| it.cluster_id == cluster.id)
        || checks::is_known_agent(local, &cluster);
    let is_scheduler = cluster.invites_scheduler;
    let is_installed = checks::log(local, &cluster)? == LogAction::Keep;
    checks::name(local, &cluster, &contact.host)?;
    names::check_distinct(&cluster, &contact.host, &leader)?;
    let entries = names::missing(&cluster, &contact.addresses, &leader);
    // Schedulers connect to each other by the names in the log.
    if !is_scheduler {
        use_dialed_address(&mut cluster, &leader);
    }
    let own = local.peer_address(&contact.host);
    let is_own = |it: &wire::Member| HostPort::parse_with_port(&it.address) == own;
    if is_installed && !cluster.members.iter().any(is_own) {
        return Err(
            "this host is already a scheduler under another name; to rename it, remove it with 'aurora host \
             remove' first. If it is a clone, move its log directory away and delete /etc/aurora/joined instead"
                .to_owned(),
        );
    }
    let others = cluster.members.iter().filter(|it| !is_own(it));
    let membership = Membership {
        token_fingerprint: contact.token.key().fingerprint(),
        cluster_name: cluster.name.clone(),
        cluster_id: cluster.id.clone(),
        schedulers: others.map(|it| it.address.clone()).collect(),
        host: contact.host.clone(),
        is_advertised: !system_hostname().is_ok_and(|it| it == contact.host),
        is_scheduler,
        is_complete: false,
    };
    let inherited = is_scheduler.then(|| checks::scheduler(local, &cluster, &contact.host));
    let inherited = inherited.transpose()?.unwrap_or_default();
    let urls = checks::reachability(local, &cluster, contact, &entries, ctx)?;
    inherited.warnings.iter().for_each(|it| ctx.warn(it));
    let (host, role) = (&contact.host, role_name(is_scheduler));
    ctx.info(&format!(
        "Joining cluster {} as {role} {host}",
        cluster.name
    ));
    match names::add(&entries, ctx) {
        Err(error) if is_scheduler => return Err(error),
        // A worker needs the names only for exposed ports and redirects.
        Err(error) => ctx.warn(&error),
        Ok(()) => {}
    }
    // ORDER: the claim is durable before the invitation is bound to it.
    state.save()?;
    let keys = contact::retry(|| contact.claim())?;
    // A removed agent has to reconnect before it gets tasks.
    if !is_installed || cluster.has_removed_host {
        stop_and_reset(local, &cluster, is_same_cluster, ctx)?;
        if !is_scheduler {
            install::remove_replica_key(local, &cluster.replica_key_fingerprint, ctx)?;
        }
        install::keys(local, &keys, ctx)?;
        install::settings(local, &membership, inherited.flags, urls)?;
    }
    state.membership = Some(membership.clone());
    state.save()?;
    Ok(membership)
}

/// Replaces the leader's name with the address that worked, if this host cannot resolve the name.
fn use_dialed_address(cluster: &mut Cluster, dialed: &str) {
    let resolves = |it: HostPort<'_>| it.resolve().next().is_some();
    for member in cluster.members.iter_mut().filter(|it| it.is_leader) {
        if !HostPort::parse_with_port(&member.address).is_some_and(resolves) {
            dialed.clone_into(&mut member.address);
        }
    }
}

/// Stops the services and sets aside the state of this host's previous cluster.
fn stop_and_reset(
    local: &Installation,
    cluster: &Cluster,
    is_same_cluster: bool,
    ctx: &mut Context<'_>,
) -> Result<(), String> {
    services::stop(&local.services())?;
    // A job may have arrived since the first check.
    let action = checks::log(local, cluster).or_else(|rejection| {
        services::start(&local.services())?;
        Err(rejection)
    })?;
    let work_dir = local.work_dir();
    let forgotten = aurora_agent::session::forget_members(&work_dir);
    forgotten.map_err(io_error("reset the member list in", &work_dir))?;
    // Terms of different clusters are not comparable.
    if !is_same_cluster {
        aurora_agent::host::clear_fence(&work_dir).map_err(|error| error.to_string())?;
    }
    // A removed host rejoins with a new host key, so that copies of its old key stay revoked.
    if cluster.has_removed_host {
        aurora_agent::host::clear_host_key(&work_dir).map_err(|error| error.to_string())?;
    }
    if let Some(path) = local.log_path().filter(|_| action != LogAction::Keep) {
        install::set_aside(&aurora_net::keyring::Keyring::reset(&path), "keyring", ctx)?;
    }
    if let Some(path) = local.log_path().filter(|_| action == LogAction::SetAside) {
        let aside = aurora_replog::offline::set_aside(&path);
        let aside = aside.map_err(io_error("set aside the log in", &path))?;
        ctx.info(&format!("Moved the previous log to {}", aside.display()));
    }
    Ok(())
}

fn start(
    local: &Installation,
    membership: &Membership,
    ctx: &mut Context<'_>,
) -> Result<(), String> {
    let (wanted, unwanted): (Vec<_>, Vec<_>) = local
        .services()
        .into_iter()
        .partition(|it| *it == AGENT || membership.is_scheduler);
    if !membership.is_complete {
        ctx.info(&format!("Starting {}", wanted.join(" and ")));
        services::set_enabled(&unwanted, false)?;
        services::set_enabled(&wanted, true)?;
    }
    if membership.is_scheduler && !wanted.contains(&SCHEDULER) {
        return Err("the aurora-scheduler package is not installed".to_owned());
    }
    services::start(&wanted)
}

fn summarize(membership: &Membership, standing: HostRole, ctx: &mut Context<'_>) -> String {
    let (role, description) = match standing {
        HostRole::Worker => ("worker", "a worker".to_owned()),
        HostRole::Learner => (
            "learner",
            "a scheduler. It is a learner: it votes once another scheduler joins".to_owned(),
        ),
        HostRole::Voter { voter_count } => (
            "voter",
            format!("a scheduler. It is a voter, one of {voter_count}"),
        ),
    };
    let (host, cluster) = (&membership.host, &membership.cluster_name);
    ctx.report("cluster", cluster.as_str());
    ctx.report("host", host.as_str());
    ctx.report("role", role);
    let already = if membership.is_complete {
        "already "
    } else {
        ""
    };
    format!("{host} has {already}joined cluster {cluster} as {description}.")
}

/// Takes a lock that excludes concurrent joins, without creating a file.
fn lock() -> Result<File, String> {
    let path = Path::new("/etc/aurora");
    let directory = File::open(path).map_err(io_error("open", path))?;
    match directory.try_lock() {
        Ok(()) => Ok(directory),
        Err(TryLockError::WouldBlock) => {
            Err("another join is running on this host, or a restore".to_owned())
        }
        Err(TryLockError::Error(error)) => Err(io_error("lock", path)(error)),
    }
}

fn new_claim() -> String {
    let mut bytes = [0; 16];
    secret_bytes(&mut bytes);
    hex::encode(bytes)
}

fn is_host_name(name: &str) -> bool {
    let host = HostPort::parse(name).filter(|it| it.host == name);
    host.is_some_and(|it| it.has_valid_host()) && name.len() <= HOST_NAME_BYTES_MAX
}

fn role_name(is_scheduler: bool) -> &'static str {
    if is_scheduler { "scheduler" } else { "worker" }
}

fn io_error(action: &'static str, path: &Path) -> impl FnOnce(std::io::Error) -> String {
    let path = path.display().to_string();
    move |error| format!("cannot {action} {path}: {error}")
}
