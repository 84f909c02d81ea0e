//! The commands that contact a running ensemble: `status --peer` and the membership changes.

use super::args::{self, required};
use super::{Failure, FileStore, load_key};
use crate::control::send_request;
use crate::timeouts;
use crate::wire::{Change, MemberStatus, Request, Response, Role, StatusReport};
use aurora_base::{clock, format, version};
use aurora_net::keys::SecretKey;
use aurora_net::rt;
use aurora_paxos::Status;
use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Duration;

/// Maximum number of redirects per attempt.
const REDIRECTS_MAX: usize = 8;

/// The running replica to contact, with its key file and the timeout.
struct PeerTarget {
    peer: String,
    key: PathBuf,
    timeout: Duration,
}

impl PeerTarget {
    fn for_change(
        peer: Option<String>,
        key: Option<String>,
        timeout: Option<String>,
    ) -> Result<Self, Failure> {
        Self::new(peer, key, timeout, timeouts::TOOL_CHANGE)
    }

    fn new(
        peer: Option<String>,
        key: Option<String>,
        timeout: Option<String>,
        default: Duration,
    ) -> Result<Self, Failure> {
        Ok(Self {
            peer: required(peer.as_ref(), "peer")?.to_owned(),
            key: args::key(key.as_ref(), None),
            timeout: args::timeout(timeout.as_ref())?.unwrap_or(default),
        })
    }
}

fn load(target: &PeerTarget) -> Result<SecretKey, Failure> {
    load_key(&target.key, "specify the replica key with --key=FILE")
}

/// Retries a request until it gets a final response, following redirects to the leader.
///
/// A leader that loses its term during a change cannot report the outcome. The request is then sent to the next leader;
/// if that finds nothing to change, the first attempt succeeded.
async fn request_with_retry(
    target: &PeerTarget,
    key: &SecretKey,
    request: &Request,
) -> Result<Response, Failure> {
    let deadline = clock::now() + target.timeout;
    let mut address = target.peer.clone();
    let mut redirects = 0;
    let mut may_be_done = false;
    loop {
        let left = deadline.since(clock::now());
        let reason = match rt::timeout(left, send_request(&address, key, request)).await {
            Ok(Ok(Response::Redirect { address: leader })) if redirects < REDIRECTS_MAX => {
                redirects += 1;
                address = leader;
                continue;
            }
            Ok(Ok(Response::Redirect { .. })) => {
                "too many redirects: the replicas disagree about the leader".to_owned()
            }
            Ok(Ok(Response::Later { text })) => format!("{address}: {text}"),
            Ok(Ok(Response::Unchanged { text })) if may_be_done => {
                return Ok(Response::Done { text });
            }
            Ok(Ok(reply)) => return Ok(reply),
            Ok(Err(error)) => format!("{address}: {error}"),
            Err(_) => format!("{address} is not responding"),
        };
        may_be_done = true;
        // The leader may have failed, so start again from the original replica.
        address.clone_from(&target.peer);
        redirects = 0;
        let is_status = matches!(request, Request::Status);
        if is_status || clock::now() + timeouts::TOOL_RETRY_DELAY >= deadline {
            return Err(Failure(reason));
        }
        rt::sleep(timeouts::TOOL_RETRY_DELAY).await;
    }
}

/// Changes the ensemble, and prints its new state.
fn change(target: &PeerTarget, change: Change, out: &mut dyn Write) -> Result<(), Failure> {
    let key = load(target)?;
    let request = Request::Change(change);
    match rt::block_on(request_with_retry(target, &key, &request))? {
        Response::Done { text } => Ok(writeln!(out, "{text}")?),
        Response::Unchanged { text } => Ok(writeln!(out, "nothing to change: {text}")?),
        Response::Failed { text } => Err(Failure(text)),
        Response::Later { .. } | Response::Redirect { .. } | Response::Status(_) => {
            Err(Failure(format!("unexpected response from {}", target.peer)))
        }
    }
}

/// Waits until the connected members have the content of all `Files`. A timeout is only a warning, because content
/// that is lost everywhere must not block the repair of an ensemble.
fn await_copies(target: &PeerTarget, files: FileStore, out: &mut dyn Write) -> Result<(), Failure> {
    let key = load(target)?;
    let start = clock::now();
    let mut counted_at = None;
    let problem = loop {
        let (problem, deadline) = match missing_copies(target, &key, files) {
            Ok(0) => return Ok(()),
            Ok(count) => {
                if counted_at.replace(clock::now()).is_none() {
                    writeln!(out, "waiting for copies of Files content: {count} missing")?;
                }
                let problem = format!("copies of Files content are missing: {count}");
                (problem, start + target.timeout)
            }
            Err(reason) => {
                let problem = format!("cannot check the copies of Files content: {reason}");
                let retry = counted_at.unwrap_or(start) + timeouts::TOOL_COPIES_RETRY;
                (problem, retry.min(start + target.timeout))
            }
        };
        if clock::now() >= deadline {
            break problem;
        }
        rt::block_on(rt::sleep(timeouts::TOOL_RETRY_DELAY));
    };
    let advice = "Keep every scheduler's disk until files_missing_copies on the leader is 0";
    Ok(writeln!(out, "warning: {problem}. {advice}")?)
}

fn missing_copies(target: &PeerTarget, key: &SecretKey, files: FileStore) -> Result<u64, String> {
    let status = rt::block_on(request_with_retry(target, key, &Request::Status));
    let Response::Status(report) = status.map_err(|Failure(reason)| reason)? else {
        return Err(format!("unexpected response from {}", target.peer));
    };
    let leader = report.members.iter().find(|it| it.role == Role::Leader);
    (files.missing_copies)(&leader.ok_or("there is no leader")?.address, key)
        .map_err(|it| it.to_string())
}

/// `aurora-log add-member`.
pub(super) fn add(
    options: args::AddMember,
    out: &mut dyn Write,
    files: FileStore,
) -> Result<(), Failure> {
    let address = required(options.member.as_ref(), "member")?.to_owned();
    let target = PeerTarget::for_change(options.peer, options.key, options.timeout)?;
    change(&target, Change::Add { address }, out)?;
    await_copies(&target, files, out)
}

/// `aurora-log remove-member`.
pub(super) fn remove(
    options: args::RemoveMember,
    out: &mut dyn Write,
    files: FileStore,
) -> Result<(), Failure> {
    let member = required(options.member.as_ref(), "member")?.to_owned();
    let target = PeerTarget::for_change(options.peer, options.key, options.timeout)?;
    await_copies(&target, files, out)?;
    change(&target, Change::Remove { member }, out)
}

/// `aurora-log replace-member`.
pub(super) fn replace(
    options: args::ReplaceMember,
    out: &mut dyn Write,
    files: FileStore,
) -> Result<(), Failure> {
    let member = required(options.member.as_ref(), "member")?.to_owned();
    let address = required(options.with.as_ref(), "with")?.to_owned();
    let target = PeerTarget::for_change(options.peer, options.key, options.timeout)?;
    change(&target, Change::Replace { member, address }, out)?;
    await_copies(&target, files, out)
}

/// `aurora-log set-quorum`.
pub(super) fn set_quorum(options: args::SetQuorum, out: &mut dyn Write) -> Result<(), Failure> {
    let size = options
        .size
        .ok_or_else(|| Failure("Missing required option --size".to_owned()))?;
    let target = PeerTarget::for_change(options.peer, options.key, options.timeout)?;
    change(&target, Change::Quorum { size }, out)
}

/// `aurora-log raise-level`.
pub(super) fn raise_level(options: args::RaiseLevel, out: &mut dyn Write) -> Result<(), Failure> {
    let level = version::feature_level();
    let peer = Some(options.peer);
    let target = PeerTarget::new(peer, options.key, options.timeout, timeouts::TOOL_STATUS)?;
    let raised = change(&target, Change::FeatureLevel { level }, &mut io::sink());
    raised.map_err(|Failure(reason)| {
        Failure(format!(
            "cannot raise the feature level to {level}: {reason}. Check that every scheduler is running \
             release {} or later",
            version::version()
        ))
    })?;
    Ok(writeln!(out, "the cluster is at feature level {level}")?)
}

/// `aurora-log status --peer`.
pub(super) fn status(options: args::Status, out: &mut dyn Write) -> Result<(), Failure> {
    let target = PeerTarget {
        key: args::key(options.key.as_ref(), options.path.as_ref()),
        ..PeerTarget::new(options.peer, None, options.timeout, timeouts::TOOL_STATUS)?
    };
    let key = load(&target)?;
    let report = match rt::block_on(request_with_retry(&target, &key, &Request::Status))? {
        Response::Status(report) => report,
        Response::Done { text }
        | Response::Unchanged { text }
        | Response::Failed { text }
        | Response::Later { text } => {
            return Err(Failure(text));
        }
        Response::Redirect { address } => return Err(Failure(format!("redirected to {address}"))),
    };
    if options.json {
        writeln!(out, "{}", json(&report))?;
        return Ok(());
    }
    write!(out, "{}", table(&report))?;
    Ok(())
}

pub(super) fn status_name(status: Option<Status>) -> &'static str {
    status.map_or("UNKNOWN", Status::name)
}

fn role_name(role: Role) -> &'static str {
    match role {
        Role::Follower => "follower",
        Role::Leader => "leader",
        Role::Learner => "learner",
    }
}

/// Returns the highest watermark, from which lag is measured.
fn furthest(report: &StatusReport) -> u64 {
    let learned = report.members.iter().map(|m| m.learned.0);
    learned.max().unwrap_or(0)
}

fn last_contact(member: &MemberStatus) -> String {
    match member.silent_ms {
        u64::MAX => "never seen".to_owned(),
        ms if member.is_connected => format!("seen {ms} ms ago"),
        ms => format!("disconnected, seen {} s ago", ms / 1000),
    }
}

fn table(report: &StatusReport) -> String {
    let formed = if report.is_formed {
        ""
    } else {
        " (not formed yet)"
    };
    let text = format!(
        "cluster  {:032x}{formed}\nquorum   {} of {}\nlevel    {}\n",
        report.cluster,
        report.quorum,
        report
            .members
            .iter()
            .filter(|m| m.role != Role::Learner)
            .count(),
        report.feature_level
    );
    let header = [
        "ADDRESS", "REPLICA", "ROLE", "STATUS", "FIRST", "LEARNED", "LAG", "",
    ];
    let mut rows = vec![header.map(str::to_owned)];
    let furthest = furthest(report);
    for member in &report.members {
        let requested = if member.member.id == report.reporter.id {
            "queried replica".to_owned()
        } else {
            last_contact(member)
        };
        rows.push([
            member.address.clone(),
            format!("{}.{}", member.member.id, member.member.incarnation.0),
            role_name(member.role).to_owned(),
            status_name(member.status).to_owned(),
            member.first.to_string(),
            member.learned.to_string(),
            furthest.saturating_sub(member.learned.0).to_string(),
            requested,
        ]);
    }
    text + &format::table(&rows).join("\n") + "\n"
}

/// Formats the report as one JSON object. Written by hand, since its strings need no escaping beyond quoting.
fn json(report: &StatusReport) -> String {
    let quoted = |text: &str| {
        let safe = text.replace(|c: char| c == '"' || c == '\\' || c.is_control(), "_");
        format!("\"{safe}\"")
    };
    let furthest = furthest(report);
    let members = report.members.iter().map(|m| {
        let silent = match m.silent_ms {
            u64::MAX => "null".to_owned(),
            ms => ms.to_string(),
        };
        format!(
            "{{\"address\":{},\"replica\":\"{}\",\"incarnation\":{},\"role\":\"{}\",\
             \"status\":\"{}\",\"promised\":\"{}\",\"first\":{},\"learned\":{},\"end\":{},\
             \"lag\":{},\"silent_ms\":{silent},\"connected\":{}}}",
            quoted(&m.address),
            m.member.id,
            m.member.incarnation.0,
            role_name(m.role),
            status_name(m.status),
            m.promised,
            m.first,
            m.learned,
            m.end,
            furthest.saturating_sub(m.learned.0),
            m.is_connected
        )
    });
    let members: Vec<String> = members.collect();
    format!(
        "{{\"cluster\":\"{:032x}\",\"formed\":{},\"quorum\":{},\"feature_level\":{},\
         \"asked\":\"{}\",\"members\":[{}]}}",
        report.cluster,
        report.is_formed,
        report.quorum,
        report.feature_level,
        report.reporter.id,
        members.join(",")
    )
}
