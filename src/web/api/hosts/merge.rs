//! Matches the members of the log with agents by host name.

use aurora_base::address::HostPort;
use aurora_model::HostAttributes;
use aurora_storage::Tables;
use aurora_thrift::api::MemberSummary;
use std::net::IpAddr;

/// A member of the log, an agent, or both.
pub(crate) struct Host<'t> {
    pub(crate) name: String,
    pub(crate) member: Option<MemberSummary>,
    pub(crate) record: Option<&'t HostAttributes>,
}

impl Host<'_> {
    pub(crate) fn is_named(&self, name: &str) -> bool {
        self.name == name || self.member.as_ref().is_some_and(|it| address(it) == name)
    }
}

pub(crate) fn address(member: &MemberSummary) -> &str {
    member.address.as_deref().unwrap_or_default()
}

/// The agent of a renamed host has the new name before the cluster adopts it for the scheduler.
fn host_of(member: &MemberSummary) -> &str {
    host_in(member.new_address.as_deref().unwrap_or(address(member)))
}

fn host_in(address: &str) -> &str {
    HostPort::parse_with_port(address).map_or(address, |it| it.host)
}

/// Whether an operator may call the member at `address` by this name.
pub(super) fn is_name_of(name: &str, address: &str) -> bool {
    let host = host_in(address);
    name == address || name == host || is_short_for(name, host) || is_short_for(host, name)
}

/// Whether `short` is the first label of the domain name `full`.
fn is_short_for(short: &str, full: &str) -> bool {
    let label = full.split_once('.').map(|(label, _)| label);
    full.parse::<IpAddr>().is_err() && label.is_some_and(|it| it.eq_ignore_ascii_case(short))
}

/// Returns the index of the agent with this name, or else of the only one whose name differs only in the domain.
fn find_agent(hosts: &[Host<'_>], name: &str) -> Option<usize> {
    let exact = hosts
        .iter()
        .position(|it| it.name.eq_ignore_ascii_case(name));
    let is_similar = |it: &Host<'_>| is_short_for(name, &it.name) || is_short_for(&it.name, name);
    let mut similar = hosts.iter().enumerate().filter(|(_, it)| is_similar(it));
    let only = similar.next().filter(|_| similar.next().is_none());
    let index = exact.or(only.map(|(index, _)| index))?;
    hosts[index].member.is_none().then_some(index)
}

/// All hosts, ordered by name. Members that share a host are named by their addresses.
pub(crate) fn merge(tables: &Tables, members: Vec<MemberSummary>) -> Vec<Host<'_>> {
    let agents = tables.hosts().map(|record| Host {
        name: record.host.clone(),
        member: None,
        record: Some(record),
    });
    let mut hosts: Vec<Host<'_>> = agents.collect();
    let names: Vec<String> = members.iter().map(|it| host_of(it).to_owned()).collect();
    for (member, name) in members.into_iter().zip(&names) {
        let is_shared = names.iter().filter(|it| *it == name).count() > 1;
        match find_agent(&hosts, name).filter(|_| !is_shared) {
            Some(index) => hosts[index].member = Some(member),
            None => hosts.push(Host {
                name: if is_shared { address(&member) } else { name }.to_owned(),
                member: Some(member),
                record: None,
            }),
        }
    }
    hosts.sort_by(|a, b| a.name.cmp(&b.name));
    hosts
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::AgentId;
    use aurora_storage::Op;
    use std::sync::Arc;

    #[test]
    fn members_merge_with_the_agent_of_their_host() {
        let mut tables = Tables::default();
        for name in ["a", "b.example", "c.one", "c.two", "d", "10", "::1"] {
            let record = aurora_testkit::agents::host(AgentId::new(name), name);
            tables.apply(&Op::SetHost(Arc::new(record))).unwrap();
        }
        let addresses = ["A:1", "b:1", "c:1", "d:1", "d:2", "10.0.0.1:1", "[::1]:1"];
        let members = addresses.map(|address| MemberSummary {
            address: Some(address.to_owned()),
            ..MemberSummary::default()
        });
        let hosts = merge(&tables, members.into());
        let names = |is_merged: bool| {
            let members = hosts.iter().filter(|it| it.member.is_some());
            let members = members.filter(|it| it.record.is_some() == is_merged);
            members.map(|it| it.name.as_str()).collect::<Vec<_>>()
        };
        assert_eq!(names(true), ["::1", "a", "b.example"]);
        assert_eq!(names(false), ["10.0.0.1", "c", "d:1", "d:2"]);
    }
}
