//! The cluster that this agent belongs to and its schedulers, as stored in the work directory. The client
//! of every local user reads the file too.

use aurora_base::durable;
use aurora_base::missing::MissingOk;
use aurora_net::network::PublicNetworks;
use aurora_protocol::agent::Membership;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// The name of the file.
pub(super) const FILE: &str = "schedulers";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Stored {
    /// Empty until a leader has reported it.
    cluster: String,
    members: BTreeSet<String>,
    /// The learned addresses at which a scheduler has responded. One that leaves `members` stays until all members have
    /// responded, because it may be the only name of a renamed scheduler that this host can resolve.
    reached: BTreeSet<String>,
    /// The addresses of `-scheduler`, each with the member that last responded there.
    configured: BTreeMap<String, Option<String>>,
    /// The URLs of the members for clients.
    urls: BTreeMap<String, String>,
    /// The leader's [`Membership::public_networks`]. Absent if an old leader reported none, which must not admit all.
    #[serde(skip_serializing_if = "Option::is_none")]
    public_networks: Option<Vec<String>>,
}

/// The configured and the learned schedulers.
#[derive(Debug)]
pub(super) struct KnownMembers {
    work_dir: Option<PathBuf>,
    state: Stored,
    saved: Stored,
}

fn read(work_dir: &Path) -> io::Result<Stored> {
    match fs::read(work_dir.join(FILE)).missing_ok()? {
        Some(bytes) => Ok(serde_json::from_slice(&bytes)?),
        None => Ok(Stored::default()),
    }
}

/// Returns the public networks that the cluster admits, or `None` if no leader has reported them. Blocks.
pub(crate) fn public_networks(work_dir: &Path) -> Option<PublicNetworks> {
    let list = read(work_dir).ok()?.public_networks?;
    Some(PublicNetworks::from_list(Some(&list)))
}

/// Deletes the list of a stopped agent, so that it accepts the cluster of its configured schedulers.
///
/// # Errors
///
/// The file cannot be removed.
pub fn forget_members(work_dir: &Path) -> io::Result<()> {
    let removed = fs::remove_file(work_dir.join(FILE));
    let synced = removed.and_then(|()| durable::sync_directory(work_dir));
    synced.missing_ok().map(drop)
}

impl KnownMembers {
    /// Reads the stored list. It is discarded if an address was removed from `configured`, because the operator may
    /// have pointed the agent at another cluster.
    pub(super) fn open(work_dir: Option<&Path>, configured: &[String]) -> Self {
        let saved = work_dir.map(read).transpose().unwrap_or_else(|error| {
            log::warn!("ignoring the file '{FILE}' in the work directory: {error}");
            None
        });
        let saved = saved.unwrap_or_default();
        let mut state = saved.clone();
        if !state.configured.keys().all(|it| configured.contains(it)) {
            log::info!("-scheduler has changed; forgetting the learned schedulers");
            state = Stored::default();
        }
        for address in configured {
            state.configured.entry(address.clone()).or_default();
        }
        let mut known = Self {
            work_dir: work_dir.map(Path::to_owned),
            state,
            saved,
        };
        known.save();
        known
    }

    /// The addresses to dial.
    pub(super) fn addresses(&self) -> BTreeSet<String> {
        let former = self.state.reached.difference(&self.state.members);
        self.state
            .configured
            .keys()
            .chain(self.learned())
            .chain(former)
            .cloned()
            .collect()
    }

    /// A member with a configured address is dialed only there, because the operator may have chosen that network.
    fn learned(&self) -> impl Iterator<Item = &String> {
        let is_configured = |member: &String| {
            self.state
                .configured
                .values()
                .flatten()
                .any(|it| it == member)
        };
        self.state
            .members
            .iter()
            .filter(move |it| !is_configured(it))
    }

    /// Whether a scheduler belongs to another cluster. One that reports none is trusted.
    pub(super) fn is_foreign(&self, membership: Option<&Membership>) -> bool {
        let own = &self.state.cluster;
        membership.is_some_and(|it| !own.is_empty() && !it.cluster.is_empty() && it.cluster != *own)
    }

    /// Whether a scheduler reports that a restore has replaced this agent's own cluster.
    pub(super) fn is_replaced(&self, membership: Option<&Membership>) -> bool {
        membership.is_some_and(|it| it.is_replaced && it.cluster == self.state.cluster)
    }

    /// Replaces the list with that of the leader at `scheduler`.
    pub(super) fn replace(&mut self, scheduler: &str, membership: &Membership) {
        if membership.cluster.is_empty() {
            return;
        }
        if self.is_foreign(Some(membership)) {
            self.state.reached.clear();
        }
        self.state.cluster.clone_from(&membership.cluster);
        let all = || vec!["0.0.0.0/0".to_owned(), "::/0".to_owned()];
        self.state.public_networks = Some(membership.public_networks.clone().unwrap_or_else(all));
        self.state.members.clear();
        // Keep the known URLs, because a new leader does not know that of a member that is down.
        let urls = &mut self.state.urls;
        urls.extend(membership.urls.clone());
        urls.retain(|member, _| membership.addresses.contains(member));
        self.extend(scheduler, membership);
    }

    /// Adds the members that the follower at `scheduler` knows. Its list may be stale, so it removes none.
    pub(super) fn extend(&mut self, scheduler: &str, membership: &Membership) {
        let members = &mut self.state.members;
        let remaining = Membership::ADDRESSES_MAX.saturating_sub(members.len());
        members.extend(membership.addresses.iter().take(remaining).cloned());
        self.identify(scheduler, membership);
    }

    /// Records which member responds at an address.
    pub(super) fn identify(&mut self, scheduler: &str, membership: &Membership) {
        let is_foreign = self.is_foreign(Some(membership));
        if let Some(member) = self.state.configured.get_mut(scheduler) {
            // If `-scheduler` has the member's own name, the operator has not chosen a special network. Keep that entry
            // after a rename, so that `learned` returns the new name and it is dialed too.
            if is_foreign || member.as_deref() != Some(scheduler) {
                *member = membership.sender.clone().filter(|_| !is_foreign);
            }
        } else if !is_foreign && self.state.members.contains(scheduler) {
            self.state.reached.insert(scheduler.to_owned());
        }
        if self.learned().all(|it| self.state.reached.contains(it)) {
            self.state
                .reached
                .retain(|it| self.state.members.contains(it));
        }
        self.save();
    }

    /// Writes the file if it is out of date. After a failure, the next membership report retries.
    fn save(&mut self) {
        let Some(work_dir) = self.work_dir.as_ref().filter(|_| self.state != self.saved) else {
            return;
        };
        let text = serde_json::to_string_pretty(&self.state).map_err(io::Error::from);
        let written =
            text.and_then(|text| durable::write(work_dir, FILE, (text + "\n").as_bytes()));
        let publish = |()| fs::set_permissions(work_dir.join(FILE), Permissions::from_mode(0o644));
        match written.and_then(publish) {
            Ok(()) => self.saved = self.state.clone(),
            Err(error) => log::warn!("cannot write {}: {error}", work_dir.join(FILE).display()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn strings(all: &[&str]) -> Vec<String> {
        all.iter().map(|it| (*it).to_owned()).collect()
    }

    fn membership(cluster: &str, addresses: &[&str]) -> Membership {
        Membership {
            cluster: cluster.to_owned(),
            addresses: strings(addresses),
            sender: Some(addresses[0].to_owned()),
            ..Membership::default()
        }
    }

    fn addresses(known: &KnownMembers) -> Vec<String> {
        known.addresses().into_iter().collect()
    }

    #[test]
    fn followers_add_members_and_only_the_leader_removes_them() {
        let mut known = KnownMembers::open(None, &strings(&["local:1"]));
        known.replace("local:1", &membership("x", &["a:1", "b:1"]));
        assert_eq!(addresses(&known), ["b:1", "local:1"]);
        known.extend("b:1", &membership("x", &["c:1"]));
        assert_eq!(addresses(&known), ["b:1", "c:1", "local:1"]);
        known.replace("c:1", &membership("x", &["c:1"]));
        assert_eq!(addresses(&known), ["c:1", "local:1"]);
    }

    #[test]
    fn former_address_is_dialed_until_the_new_one_has_responded() {
        let mut known = KnownMembers::open(None, &strings(&["a:1"]));
        known.replace("old:1", &membership("x", &["old:1"]));
        let renamed = membership("x", &["new:1"]);
        known.replace("old:1", &renamed);
        assert_eq!(addresses(&known), ["a:1", "new:1", "old:1"]);
        known.identify("new:1", &renamed);
        assert_eq!(addresses(&known), ["a:1", "new:1"]);
    }

    #[test]
    fn internet_is_admitted_only_once_a_leader_has_said_so() {
        let dir = aurora_testkit::temp_dir("members");
        fs::write(
            dir.path().join(FILE),
            r#"{"cluster": "x", "members": ["a:1"]}"#,
        )
        .unwrap();
        assert_eq!(read(dir.path()).unwrap().cluster, "x");
        assert_eq!(public_networks(dir.path()), None);
        let mut known = KnownMembers::open(Some(dir.path()), &strings(&["a:1"]));
        known.replace("a:1", &membership("x", &["a:1"]));
        let networks = public_networks(dir.path()).unwrap();
        for address in ["8.8.8.8", "2001:4860::1"] {
            assert!(networks.admits(address.parse().unwrap()), "{address}");
        }
    }

    #[test]
    fn stored_list_is_kept_until_scheduler_flag_changes() {
        let dir = aurora_testkit::temp_dir("members");
        let open = |configured| KnownMembers::open(Some(dir.path()), &strings(configured));
        let other = membership("y", &["z:1"]);
        open(&["a:1"]).replace("a:1", &membership("x", &["a:1", "b:1"]));
        assert_eq!(addresses(&open(&["a:1"])), ["a:1", "b:1"]);
        assert!(open(&["a:1", "c:1"]).is_foreign(Some(&other)));
        assert_eq!(addresses(&open(&["z:1"])), ["z:1"]);
        assert!(!open(&["a:1"]).is_foreign(Some(&other)));
        fs::write(dir.path().join(FILE), "{").unwrap();
        assert_eq!(addresses(&open(&["a:1"])), ["a:1"]);
    }
}
