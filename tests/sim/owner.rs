//! The owners of the replicas, which form the ensemble, read, propose and decline terms.

use crate::host::Host;
use crate::world::{Event, World, address, trace};
use aurora_paxos::{Configuration, MemberSlot, Position, Status, Value};
use std::time::Duration;

impl World {
    /// Has the replica with the lowest ID form an ensemble, if all members are running and unbound.
    pub fn form(&mut self) {
        self.after(Duration::from_millis(100), Event::Form);
        let named: Vec<usize> = match self.plan.varies_members {
            // An inconsistent operator: each attempt groups the first replica with different peers.
            true if self.rng.one_in(2) => [0].into_iter().chain(3..self.plan.size).collect(),
            true => (0..3).collect(),
            false => (0..self.plan.size).collect(),
        };
        let members = named.iter().copied();
        let is_free = |host: &Host| {
            let core = host.process.as_ref().map(|process| &process.core);
            core.is_some_and(|core| !core.is_bound() && core.status() == Status::Starting)
        };
        let is_open = members.clone().all(|from| {
            let mut others = members.clone().filter(|to| *to != from);
            others.all(|to| self.network.is_open(from, to))
        });
        if !is_open || !members.clone().all(|member| is_free(&self.hosts[member])) {
            return;
        }
        let slots = members.clone().map(|index| {
            let me = self.hosts[index].me;
            let slot = MemberSlot {
                incarnation: me.incarnation,
                address: address(index),
            };
            (me.id, slot)
        });
        let configuration = Configuration::majority(7, slots);
        let first = members
            .min_by_key(|index| self.hosts[*index].id())
            .unwrap_or(0);
        self.call(first, |core, now, rng| core.form(now, configuration, rng));
        if self.plan.varies_members && self.rng.one_in(2) {
            // Everything that it has sent so far must survive a crash.
            self.crash(first);
            self.start_soon(first);
        }
    }

    /// Whether the owner on this host must not lead, like a scheduler with the wrong agent key.
    fn declines(&self, host: usize) -> bool {
        self.plan.willing.is_some_and(|willing| willing != host)
    }

    /// Has an owner that must not lead stop campaigning once the log has a leader, and offer its own term repeatedly.
    pub fn decline(&mut self, host: usize, boot: u64) {
        if !self.declines(host) || boot != self.hosts[host].boot {
            return;
        }
        self.after(Duration::from_millis(100), Event::Decline { host, boot });
        self.call(host, |core, now, rng| {
            if core.leader().is_some() {
                core.set_warm(now, false, rng);
                core.hand_over(now, rng);
            }
        });
    }

    /// Requests a read.
    pub fn read(&mut self, index: usize) {
        let before = self.ledger.acknowledged();
        self.next_token += 1;
        let token = self.next_token;
        if let Some(process) = &mut self.hosts[index].process {
            process.reads.insert(token, before);
        }
        self.call(index, |core, now, rng| core.read(now, token, rng));
    }

    /// Proposes values on a host that considers itself the leader.
    pub fn propose(
        &mut self,
        index: usize,
        values: Vec<Value>,
        names: &[Option<crate::checker::ledger::EntryId>],
    ) {
        let Some(process) = &self.hosts[index].process else {
            return;
        };
        let Some(ballot) = process.leading.filter(|_| !self.declines(index)) else {
            return;
        };
        let proposed = self.call(index, |core, now, rng| {
            // The run loop proposes nothing while the window is full.
            core.has_capacity()
                .then(|| core.propose(now, ballot, values, rng))
        });
        let Some(Some(Ok(first))) = proposed else {
            return;
        };
        trace!(self, "{index} proposes {} entries at {first}", names.len());
        let Some(process) = &mut self.hosts[index].process else {
            return;
        };
        // A single replica with a zero-latency disk has already learned the entries.
        let named = (first.0..).map(Position).zip(names);
        let named = named.filter_map(|(at, name)| Some((at, (*name)?)));
        if process.leading == Some(ballot) {
            process
                .in_flight
                .extend(named.filter(|(at, _)| *at > process.delivered));
        }
    }
}
