//! `/schedulers`: the members of the replicated log.

use super::layout::{Context, Page, render};
use super::text;
use aurora_middleware::state::{Leadership, Shared};
use aurora_thrift::api::{MemberRole, MemberSummary};
use maud::{Markup, html};
use tide::Request;

pub async fn schedulers(request: Request<Shared>) -> tide::Result {
    render(request, |context| {
        let config = &context.app.config;
        let members = config.member_list();
        let quorum = config.members.as_ref().map_or(1, |it| it.quorum());
        let body = html! {
            h1 { "Schedulers" small { (members.len()) } }
            p.lead { (availability(&members, quorum as usize)) }
            @if context.app.leadership() != Leadership::Here {
                p.reason { "This is the view of " (config.advertised) ", which is not the leader." }
            }
            div.scroll { table.stack {
                thead { tr { th { "Member" } th { "Role" } th { "State" } th { "Log lag" } th { "Version" } } }
                tbody { @for member in &members { (row(context, member)) } }
            } }
            @if let Some(log) = &config.members { p.soft { "The log is at feature level " (log.feature_level()) "." } }
        };
        Page::new("Schedulers", body)
    })
    .await
}

fn availability(members: &[MemberSummary], quorum: usize) -> String {
    let voters = || {
        members
            .iter()
            .filter(|it| it.role != Some(MemberRole::Learner))
    };
    let (count, up) = (
        voters().count(),
        voters().filter(|it| it.is_reachable).count(),
    );
    if count <= 1 {
        return "One scheduler, without failover. Tasks keep running while it is down.".to_owned();
    }
    let margin = match up.checked_sub(quorum) {
        None => "There is no quorum, so nothing can be changed or rescheduled".to_owned(),
        Some(0) => "One more failure will lose the quorum".to_owned(),
        Some(spare) => format!(
            "The cluster tolerates {}",
            text::count(spare, "failure", "failures")
        ),
    };
    format!("Voters up: {up} of {count}, with a quorum of {quorum}. {margin}.")
}

fn row(context: &Context, member: &MemberSummary) -> Markup {
    let address = member.address.as_deref().unwrap_or_default();
    // The reason can quote paths and flags.
    let shows_reason = context.app.config.access.shows_internals(&context.caller);
    let lag = member.lag.and_then(|it| usize::try_from(it).ok());
    html! {
        tr data-key=(address) {
            th scope="row" { span.name { (address) } }
            td data-label="Role" { @if let Some(role) = member.role { (role.name().to_lowercase()) } }
            td data-label="State" {
                @if member.is_reachable { span.chip.good { "UP" } } @else { span.chip.bad { "UNREACHABLE" } }
                @if let Some(reason) = &member.problem {
                    " " span.chip.waiting { "CANNOT LEAD" }
                    @if shows_reason { span.under { (reason) } }
                }
            }
            td data-label="Log lag" { (lag.map_or("unknown".to_owned(), |it| text::count(it, "entry", "entries"))) }
            td data-label="Version" { (member.version.as_deref().unwrap_or("unknown")) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn learners_do_not_count_toward_the_margin() {
        let describe = |up: usize| {
            let member = |index| MemberSummary {
                role: Some([MemberRole::Follower, MemberRole::Learner][index / 3]),
                is_reachable: index < up || index == 3,
                ..MemberSummary::default()
            };
            availability(&[0, 1, 2, 3].map(member), 2)
        };
        assert!(describe(3).ends_with("tolerates 1 failure."));
        assert!(describe(2).ends_with("One more failure will lose the quorum."));
        assert!(describe(1).contains("1 of 3, with a quorum of 2. There is no quorum"));
    }
}
