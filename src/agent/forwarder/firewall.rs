//! Closes task ports to other machines, with an nftables table of its own.
//!
//! A packet that one table rejects is rejected, whatever others accept, so the rules of ufw, firewalld and Docker stay
//! as they are. The table exists only while a port is closed, and outlives the agent like the tasks.

use aurora_base::missing::MissingOk;
use aurora_forwarder::nft;
use aurora_model::AgentId;
use aurora_net::rt;
use nix::libc;
use nix::sys::socket::{
    AddressFamily, NetlinkAddr, SockFlag, SockProtocol, SockType, bind, socket,
};
use smol::Async;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read};
use std::net::IpAddr;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Holds the name of the table while it may exist. The packages' scripts delete both at a purge or a downgrade.
const MARKER_FILE: &str = "firewall";
/// Other programs change many rules in a row.
const SETTLE_TIME: Duration = Duration::from_millis(50);

/// The closed ports, each with the addresses that may still connect.
pub(super) type ClosedPorts = BTreeMap<u16, BTreeSet<IpAddr>>;

#[derive(Debug)]
pub(super) struct Firewall {
    table: String,
    marker: PathBuf,
    /// `None` if the kernel's state is unknown.
    installed: Option<ClosedPorts>,
    /// Announces every change of the host's rules, while the table exists.
    changes: Option<Async<File>>,
    is_suspect: bool,
}

impl Firewall {
    pub(super) fn new(directory: &Path, agent: &AgentId) -> Self {
        let id: String = agent
            .as_str()
            .chars()
            .filter(char::is_ascii_alphanumeric)
            .take(24)
            .collect();
        let marker = directory.join(MARKER_FILE);
        Self {
            table: format!("aurora_{id}"),
            installed: (!marker.exists()).then(ClosedPorts::new),
            marker,
            changes: None,
            is_suspect: false,
        }
    }

    /// Closes exactly these ports. The error names the cause and the remedy.
    pub(super) async fn apply(&mut self, closed: &ClosedPorts) -> io::Result<()> {
        let (table, rules) = (self.table.clone(), rules(closed));
        // Marks these rules, as opposed to an older copy that was saved with the host's.
        let comment = format!(
            "comment \"{:08x}\"",
            aurora_base::frame::checksum(rules.as_bytes())
        );
        if self.installed.as_ref() == Some(closed) {
            if !std::mem::take(&mut self.is_suspect) || !self.marker.exists() {
                return Ok(());
            }
            let list = format!("list table inet {table}");
            if rt::unblock(move || nft::run(&list))
                .await
                .is_ok_and(|it| it.contains(&comment))
            {
                return Ok(());
            }
            log::warn!("another program has changed the nftables table {table}; restoring it");
        }
        let mut script = format!("table inet {table}\ndelete table inet {table}\n");
        if !closed.is_empty() {
            if !nix::unistd::geteuid().is_root() {
                return Err(io::Error::other("the agent is not root"));
            }
            script += &format!(
                "table inet {table} {{\nchain input {{\ntype filter hook input priority -10\n{rules} {comment}\n}}\n}}\n"
            );
            // ORDER: before the change, so that a flush right after it is noticed.
            self.changes = self.changes.take().or_else(|| subscribe().ok());
            super::create_directory(self.marker.parent().unwrap_or(&self.marker))?;
            // A full disk must not leave the ports open.
            fs::write(&self.marker, &table).unwrap_or_default();
        }
        self.installed = None;
        let result = rt::unblock(move || nft::run(&script)).await;
        if closed.is_empty() {
            // If nft does not work, it has never created the table.
            self.changes = None;
            fs::remove_file(&self.marker).missing_ok()?;
        } else {
            result?;
        }
        self.installed = Some(closed.clone());
        Ok(())
    }

    /// Completes when the host's rules have changed. `nft flush ruleset` deletes this table too.
    pub(super) async fn next_change(&mut self) {
        let Some(changes) = &self.changes else {
            return std::future::pending().await;
        };
        changes.readable().await.unwrap_or_default();
        self.is_suspect = true;
        rt::sleep(SETTLE_TIME).await;
        // An overflow is reported once, and is a change too.
        let is_overflow = |error: &io::Error| error.raw_os_error() == Some(libc::ENOBUFS);
        while changes
            .get_ref()
            .read(&mut [0; 64])
            .map_or_else(|it| is_overflow(&it), |_| true)
        {}
    }
}

fn subscribe() -> io::Result<Async<File>> {
    let socket = socket(
        AddressFamily::Netlink,
        SockType::Raw,
        SockFlag::SOCK_CLOEXEC,
        SockProtocol::NetlinkNetFilter,
    )?;
    bind(
        socket.as_raw_fd(),
        &NetlinkAddr::new(0, 1 << (libc::NFNLGRP_NFTABLES - 1)),
    )?;
    Async::new(socket.into())
}

/// Only new connections are rejected, so the rules need no connection tracking.
fn rules(closed: &ClosedPorts) -> String {
    let mut rules = "iif lo accept\n".to_owned();
    for (family, is_ipv4) in [("ip", true), ("ip6", false)] {
        let pairs = closed
            .iter()
            .flat_map(|(port, ips)| ips.iter().map(move |ip| (ip, port)));
        let pairs = pairs.filter(|(ip, _)| ip.is_ipv4() == is_ipv4);
        let pairs: Vec<_> = pairs.map(|(ip, port)| format!("{ip} . {port}")).collect();
        if !pairs.is_empty() {
            rules += &format!(
                "{family} saddr . th dport {{ {} }} accept\n",
                pairs.join(", ")
            );
        }
    }
    let ports = closed
        .keys()
        .map(u16::to_string)
        .collect::<Vec<_>>()
        .join(", ");
    format!(
        "{rules}udp dport {{ {ports} }} drop\ntcp dport {{ {ports} }} tcp flags & (syn | ack) == syn reject with tcp reset"
    )
}
