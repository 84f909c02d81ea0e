//! Summarizes the probes of an update, and the requests during its watch period. The text is stored with the update, so
//! it contains no paths that visitors have requested.

use aurora_model::{ProbeResult, RuntimeConfig};
use aurora_policy::requests::describe_failures;
use aurora_policy::update::Evidence;

/// Describes the request counts of a version that has failed its watch.
pub(crate) fn describe_failed_watch(evidence: &Evidence, noun: &str) -> String {
    let new = evidence.new_tally();
    let old = evidence.old_tally();
    let kinds = describe_failures(&evidence.new_outcomes());
    let before = match old.requests {
        0 => format!("the previous {noun} had no recent request"),
        count => format!("the previous {noun} failed {} of {count}", old.failures),
    };
    let kinds = if kinds.is_empty() {
        kinds
    } else {
        format!(" ({kinds})")
    };
    let counted =
        (new.requests > 0).then(|| format!("{} of {} requests{kinds}", new.failures, new.requests));
    let repeated = evidence.new.outcomes().repeated;
    let repeated =
        (repeated > 0).then(|| format!("{repeated} requests of a client that had failed before"));
    let failed = Vec::from_iter(counted.into_iter().chain(repeated)).join(", and ");
    format!("the new {noun} failed {failed}; {before}")
}

/// Describes the request counts of a version that is not rolled back.
pub(super) fn describe_passed_watch(evidence: &Evidence, is_revert: bool) -> String {
    let unavailable = evidence.possible_maintenance();
    let responses = evidence.new.responses;
    if unavailable > responses / 2 {
        return format!(
            "warning: {unavailable} of {responses} requests got status 503. The site may be in maintenance, so it is \
             not rolled back"
        );
    }
    let figures = judged_requests(evidence, is_revert);
    if unavailable == 0 {
        return figures;
    }
    format!("{figures}. Another {unavailable} got status 503, which may be maintenance")
}

fn judged_requests(evidence: &Evidence, is_revert: bool) -> String {
    let new = &evidence.new;
    if evidence.new_tally().failures > 0 || new.outcomes().repeated > 0 {
        let reason = if is_revert {
            "A revert is not rolled back for that"
        } else {
            "That is too little evidence for a rollback"
        };
        return format!("{}. {reason}", describe_failed_watch(evidence, "version"));
    }
    let waiting = match new.waiting() {
        0 => String::new(),
        count => format!(" ({count} left waiting)"),
    };
    let errors = new.errors.saturating_sub(evidence.possible_maintenance());
    let uncounted = errors
        .saturating_add(new.unanswered)
        .saturating_add(new.truncated);
    let count = new.responses.saturating_add(new.unanswered);
    let count = count.saturating_sub(evidence.possible_maintenance());
    match (count, new.client_errors) {
        (0, _) => format!(
            "no request was answered during the watch{waiting}, so it only checked that the tasks keep running"
        ),
        _ if uncounted > 0 => format!(
            "{uncounted} of {count} requests failed, but those do not count, because they are not known to have worked \
             before or got status 501 or 505{waiting}"
        ),
        (1, 0) => format!("1 request, which succeeded{waiting}"),
        (1, _) => format!("1 request, with a 4xx status{waiting}"),
        (_, 0) => format!("{count} requests, none failed{waiting}"),
        _ if new.outcomes().rejected > 0 => format!(
            "warning: {} of {count} requests got a 4xx status, among them some that worked before. Visitors can cause \
             that too, so it is not rolled back: check the site and its static files",
            new.client_errors
        ),
        (_, rejected) => {
            format!("{count} requests, none failed ({rejected} with a 4xx status){waiting}")
        }
    }
}

/// Warns about a probe that suggests that visitors cannot use the new version.
pub(super) fn probe_warning(evidence: &Evidence, runtime: &RuntimeConfig) -> Option<String> {
    let probe_result = evidence.new_probe?;
    let is_first = evidence.old_probe.is_none()
        && (probe_result.is_misconfigured() || probe_result.status >= 500);
    if !evidence.has_probe_worsened() && !is_first {
        return None;
    }
    let result = describe_probe(evidence.old_probe, probe_result, runtime);
    Some(format!("warning: {result}"))
}

/// Describes a new version whose probe no longer gets its page, with the remedy.
pub(super) fn describe_lost_page(
    old: ProbeResult,
    new: ProbeResult,
    runtime: &RuntimeConfig,
) -> String {
    let check = runtime.site().and_then(|it| it.check.as_deref());
    format!(
        "the new version has lost the page {}: {}. If that is intended, give the port a `check` with a path that \
         works, as in Expose(..., check='/health'). If the old version has lost the page too, run 'aurora restart' \
         first",
        check.unwrap_or("/"),
        describe_probe(Some(old), new, runtime)
    )
}

pub(crate) fn describe_probe(
    old: Option<ProbeResult>,
    new: ProbeResult,
    runtime: &RuntimeConfig,
) -> String {
    let domain = runtime.domains.first();
    let (result, hint) = match new {
        ProbeResult { is_loop: true, .. } if domain.is_some() => (
            "is redirected in a circle or to an internal address".to_owned(),
            ". Make it trust the header X-Forwarded-Proto, and check its setting for its own URL",
        ),
        ProbeResult { is_loop: true, .. } => ("is redirected in a circle".to_owned(), ""),
        ProbeResult { status: 400, .. } => (
            "gets status 400".to_owned(),
            ". Check that the application allows its host name",
        ),
        ProbeResult { status, .. } => (format!("gets status {status}"), ""),
    };
    let domain = domain.map(|it| format!(" for {it}")).unwrap_or_default();
    let before = old.map(|it| format!(", but got {} before", it.status));
    format!(
        "the probe{domain} {result}{}{hint}",
        before.unwrap_or_default()
    )
}
