//! Closes task ports to other machines and to other users, with an nftables table of its own.
//!
//! A packet that one table rejects is rejected, whatever others accept, so the rules of ufw, firewalld and Docker stay
//! as they are. The table exists only while a port is closed, and outlives the agent like the tasks.
//! A [`Guard`] keeps the ports closed between a flush of the host's rules and the table's restoration.

use super::guard::Guard;
use super::rules::Rules;
use crate::timeouts;
use aurora_base::missing::MissingOk;
use aurora_forwarder::nft;
use aurora_model::AgentId;
use aurora_net::rt;
use nix::libc;
use nix::sys::socket::{
    AddressFamily, NetlinkAddr, SockFlag, SockProtocol, SockType, bind, socket,
};
use smol::Async;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Holds the name of the table while it may exist. The packages' scripts delete both at a purge or a downgrade.
const MARKER_FILE: &str = "firewall";

#[derive(Debug)]
pub(super) struct Firewall {
    table: String,
    marker: PathBuf,
    /// The table's contents; empty without a table. `None` if the kernel's state is unknown.
    installed: Option<String>,
    /// Announces every change of the host's rules, while the table exists.
    changes: Option<Async<File>>,
    is_suspect: bool,
    pub(super) guard: Option<Arc<Guard>>,
    has_guard_failed: bool,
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
            // Even without the marker, a boot may have loaded the table from a saved ruleset.
            installed: (!directory.exists()).then(String::new),
            marker,
            changes: None,
            is_suspect: false,
            guard: None,
            has_guard_failed: false,
        }
    }

    /// Installs exactly these rules. The error names the cause and the remedy.
    pub(super) async fn apply(&mut self, rules: &Rules) -> io::Result<()> {
        let (table, rules) = (self.table.clone(), rules.to_string());
        // Reloading the host's saved ruleset may restore an older copy of this table. The checksum reveals that.
        let comment = format!(
            "comment \"{:08x}\"",
            aurora_base::frame::checksum(rules.as_bytes())
        );
        if self.installed.as_ref() == Some(&rules) {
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
        if !rules.is_empty() {
            if !nix::unistd::geteuid().is_root() {
                return Err(io::Error::other("the agent is not root"));
            }
            script += &format!(
                "table inet {table} {{\n{rules}chain checksum {{ return {comment}; }}\n}}\n"
            );
            // ORDER: before the change, so that a flush right after it is noticed.
            self.changes = self.changes.take().or_else(|| subscribe().ok());
            super::create_directory(self.marker.parent().unwrap_or(&self.marker))?;
            // Install the rules even if the marker cannot be written: a full disk must not leave the ports open.
            fs::write(&self.marker, &table).unwrap_or_default();
        }
        self.installed = None;
        let result = rt::unblock(move || nft::run(&script)).await;
        if rules.is_empty() {
            // A failed deletion is ignored: if nft does not work, it has never created the table.
            self.changes = None;
            self.guard = None;
            fs::remove_file(&self.marker).missing_ok()?;
        } else {
            result?;
            self.update_guard().await;
        }
        self.installed = Some(rules);
        Ok(())
    }

    async fn update_guard(&mut self) {
        let (guard, table) = (self.guard.clone(), self.table.clone());
        let copied = rt::unblock(move || {
            let guard = guard.map_or_else(|| Guard::open().map(Arc::new), Ok)?;
            guard.copy(&table).map(|()| guard)
        });
        match copied.await {
            Ok(guard) => self.guard = Some(guard),
            // The ruleset was flushed before the copy. `next_change` notices that, and the table is restored.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                // An outdated copy would close the wrong ports.
                self.guard = None;
                if !std::mem::replace(&mut self.has_guard_failed, true) {
                    log::warn!(
                        "cannot create an nftables table with an owner, which needs Linux 5.12: {error}; after a \
                         flush of the host's rules, task ports are open until the agent closes them again"
                    );
                }
            }
        }
    }

    /// The names of the table and of its copy, while they exist.
    pub(super) fn tables(&self) -> Vec<String> {
        let table = self.changes.as_ref().map(|_| self.table.clone());
        table
            .into_iter()
            .chain(self.guard.as_ref().map(|it| it.table()))
            .collect()
    }

    /// Completes when the host's rules have changed. `nft flush ruleset` deletes this table too.
    pub(super) async fn next_change(&mut self) {
        let Some(changes) = &self.changes else {
            return std::future::pending().await;
        };
        changes.readable().await.unwrap_or_default();
        self.is_suspect = true;
        rt::sleep(timeouts::FIREWALL_SETTLE_TIME).await;
        // Discard the queued notifications. ENOBUFS only means that some were dropped, so keep reading after it.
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
