//! Describes what a watch has seen. The text is stored with the update, so it names no path of a visitor.

use aurora_domain::update::Evidence;
use aurora_model::{RuntimeConfig, Symptom, Visit};

/// Returns the figures of a version that has failed requests.
pub(super) fn failed(evidence: &Evidence) -> String {
    let (new, old) = (evidence.new_tally(), evidence.old_tally());
    let mut kinds = format!(
        "{} with a 5xx status, {} closed unanswered",
        evidence.new.errors, evidence.new.unanswered
    );
    if evidence.hanging() > 0 {
        kinds += &format!(", {} left waiting", evidence.hanging());
    }
    match (evidence.like_probe(&evidence.new), evidence.probe_symptom()) {
        (0, _) => {}
        (count, Some(Symptom::Redirect)) => {
            kinds += &format!(", {count} redirected while the probe goes in a circle")
        }
        (count, _) => kinds += &format!(", {count} with status 400 or 404 like the probe"),
    }
    let before = match old.requests {
        0 => "the previous version had no recent request".to_owned(),
        count => format!("the previous version failed {} of {count}", old.failures),
    };
    format!(
        "the new version failed {} of {} requests ({kinds}); {before}",
        new.failures, new.requests
    )
}

/// Returns the figures of a version that stays.
pub(super) fn passed(evidence: &Evidence) -> String {
    let (new, waiting) = (evidence.new_tally(), evidence.new.hanging());
    if new.requests == evidence.hanging() {
        let waiting = if waiting > 0 {
            format!(" ({waiting} left waiting)")
        } else {
            String::new()
        };
        return format!(
            "no request was answered during the watch{waiting}, so it only checked that the tasks keep running"
        );
    }
    match (new.requests, new.failures) {
        (1, 0) => "1 request, which succeeded".to_owned(),
        (count, 0) => format!("{count} requests, none failed"),
        _ => format!(
            "{}. That is too little evidence for a rollback",
            failed(evidence)
        ),
    }
}

/// Warns about a probe that suggests that visitors cannot use the new version.
pub(super) fn probe_warning(evidence: &Evidence, runtime: &RuntimeConfig) -> Option<String> {
    let visit = evidence.new_visit?;
    let domain = runtime.domains.first();
    // Without a comparison, 404 is normal for an API. A refused host name or a circle is not.
    let is_never_meant = visit.is_loop || visit.status == 400 && domain.is_some();
    let is_first = evidence.old_visit.is_none() && is_never_meant;
    if evidence.probe_symptom().is_none() && !is_first {
        return None;
    }
    let (result, hint) = match visit {
        Visit { is_loop: true, .. } if domain.is_some() => (
            "is redirected in a circle".to_owned(),
            ". If it redirects to HTTPS, make it trust the header X-Forwarded-Proto",
        ),
        Visit { is_loop: true, .. } => ("is redirected in a circle".to_owned(), ""),
        Visit { status: 400, .. } if domain.is_some() => (
            "gets status 400".to_owned(),
            ". Check that the application allows that host name",
        ),
        Visit { status, .. } => (format!("gets status {status}"), ""),
    };
    let domain = domain.map(|it| format!(" for {it}")).unwrap_or_default();
    let before = evidence
        .old_visit
        .map(|it| format!(", but got {} before", it.status));
    Some(format!(
        "warning: the probe{domain} {result}{}{hint}",
        before.unwrap_or_default()
    ))
}
