//! Datagrams that leave, with the gossip that they carry.
//!
//! A *record* is a claim about a member's state, and *metadata* is what a member publishes about
//! itself. `record_of` returns no record for a member that is known only from gossip. The methods
//! of `Writer` return false if an item does not fit into the datagram.

use core::net::SocketAddr;
use std::collections::VecDeque;
use std::ops::Bound::{Excluded, Unbounded};

use hyperscale_model::{NodeId, Time};

use super::{
    Alarm, GOSSIP_ROUNDS, Membership, Phase, Presence, SAMPLE_RECORDS, WELCOME_MAX, random_index,
    record_of,
};
use crate::datagram::{Belief, Identity, Kind, Record, Writer};
use crate::io::Output;
use crate::metadata::Versioned;

impl Membership {
    /// Queues a record for gossip, replacing the records that it supersedes.
    pub(super) fn broadcast(&mut self, record: &Record) {
        let node = record.subject.node;
        let source = match record.belief {
            Belief::Suspect { accuser } => accuser,
            Belief::Alive | Belief::Dead | Belief::Left => node,
        };

        // A further accuser confirms a suspicion. Its record is sent beside those of the earlier
        // accusers, because each receiver counts them.
        let is_confirmation = match self.members.get(&node).map(|member| &member.phase) {
            Some(Phase::Suspect(suspicion)) => source != node && source != suspicion.accuser(),
            _ => false,
        };
        if !is_confirmation {
            self.updates.remove_range((node, NodeId(0))..=(node, NodeId(u64::MAX)));
        }
        self.updates.insert((node, source), *record);
    }

    /// Schedules the next gossip round if there are updates, and no round is scheduled yet.
    pub(super) fn schedule_gossip(&mut self, now: Time) {
        let has_updates = !self.updates.is_empty() || !self.metadata_updates.is_empty();
        if has_updates && self.gossip_at.is_none() && self.presence != Presence::Left {
            let at = now + self.config.gossip_period;
            self.gossip_at = Some(at);
            self.alarms.insert((at, Alarm::Gossip));
        }
    }

    /// Sends the queued updates to `fanout` random members.
    pub(super) fn gossip(&mut self, fanout: usize) {
        for node in self.random_live_members(fanout, None) {
            if let Some(address) = self.live_address(node) {
                self.send(Kind::Gossip, address, Some(node));
            }
        }
    }

    /// Responds to a join with this node's metadata and the live members, in one or more datagrams.
    /// `to` is the address at which the joiner has reached this node.
    pub(super) fn welcome(&mut self, joiner: Identity, to: SocketAddr) {
        let mut records: VecDeque<Record> = self
            .members
            .iter()
            .filter(|&(&node, _)| node != joiner.node)
            .filter_map(|(&node, member)| record_of(node, member))
            .filter(|record| matches!(record.belief, Belief::Alive | Belief::Suspect { .. }))
            .collect();
        // Start at random, so that each joining node misses different records if not all fit.
        let start = random_index(&mut self.random, records.len());
        records.rotate_left(start);

        for index in 0..WELCOME_MAX {
            // The header names our version of the joiner's metadata, so that it can send a newer
            // one.
            let held = self.metadata.get(&joiner.node).map(Versioned::order);
            let mut writer = Writer::new(Kind::Welcome { to }, self.identity(), held);
            if index == 0
                && let Some(own) = self.metadata.get(&self.config.node)
            {
                writer.metadata(self.config.node, own);
            }
            while let Some(record) = records.front()
                && writer.record(record)
            {
                records.pop_front();
            }
            self.outputs.push_back(Output::Datagram { to: joiner.address, bytes: writer.finish() });

            if records.is_empty() {
                break;
            }
        }
    }

    pub(super) fn send_to(&mut self, receiver: Identity, kind: Kind) {
        self.send(kind, receiver.address, Some(receiver.node));
    }

    /// Sends a datagram, and fills its free space with updates that the receiver may lack.
    pub(super) fn send(&mut self, kind: Kind, to: SocketAddr, receiver: Option<NodeId>) {
        let held = receiver.and_then(|node| self.metadata.get(&node)).map(Versioned::order);
        let mut writer = Writer::new(kind, self.identity(), held);
        if let Some(receiver) = receiver {
            self.attach_gossip(&mut writer, kind, receiver);
        }
        self.outputs.push_back(Output::Datagram { to, bytes: writer.finish() });
    }

    /// Adds records and metadata to a datagram, the most urgent first, as far as they fit.
    fn attach_gossip(&mut self, writer: &mut Writer, kind: Kind, receiver: NodeId) {
        let Some(member) = self.members.get(&receiver) else { return };
        let is_probe = matches!(kind, Kind::Ping { .. } | Kind::Ack { .. });

        // A suspicion of the receiver goes first, so that the receiver can refute it.
        if let Some(record) = record_of(receiver, member)
            && matches!(record.belief, Belief::Suspect { .. } | Belief::Dead)
        {
            writer.record(&record);
        }

        // Probes repair the receiver's copy of this node's metadata, in case it missed the gossip.
        // `held_version` is the version that the receiver reported in its last datagram.
        if let Some(own) = self.metadata.get(&self.config.node)
            && is_probe
            && member.held_version.is_none_or(|held| held < own.order())
        {
            writer.metadata(self.config.node, own);
        }

        // Each update is sent a limited number of times, so none is spent on a silent node.
        if !member.phase.is_live() {
            return;
        }
        let sends_max = self.sends_per_update();
        self.updates.send(sends_max, |_, record| writer.record(record));
        self.metadata_updates.send(sends_max, |node, ()| {
            self.metadata.get(&node).is_some_and(|update| writer.metadata(node, update))
        });

        if is_probe {
            self.attach_sample(writer);
        }
    }

    /// Adds the records of a few members, in rotation, to repair views that missed an update.
    fn attach_sample(&mut self, writer: &mut Writer) {
        let after = self.members.range((Excluded(self.last_sampled), Unbounded));
        let before = self.members.range(..=self.last_sampled);

        // Unconfirmed members have no record, so the search looks further, but within a limit. The
        // rotation moves past them too, or a long run of them would stop it.
        let mut attached: usize = 0;
        for (&node, member) in after.chain(before).take(4 * SAMPLE_RECORDS) {
            if let Some(record) = record_of(node, member) {
                if !writer.record(&record) {
                    break;
                }
                attached += 1;
            }
            self.last_sampled = node;
            if attached == SAMPLE_RECORDS {
                break;
            }
        }
    }

    /// Number of times that an update is sent: enough to reach a cluster of this size, and for
    /// enough rounds to outlast a short outage.
    pub(super) fn sends_per_update(&self) -> u32 {
        // Gossip spreads exponentially, so the number grows with the logarithm of the size.
        let node_count = self.live.len() + 1;
        let for_cluster_size = 3 * (node_count.ilog2() + 1);

        let per_round = self.config.gossip_fanout.min(self.live.len());
        let for_outage = GOSSIP_ROUNDS * u32::try_from(per_round).unwrap_or(u32::MAX);
        for_cluster_size.max(for_outage)
    }

    /// Chooses up to `count` distinct live members at random.
    pub(super) fn random_live_members(
        &mut self,
        count: usize,
        except: Option<NodeId>,
    ) -> Vec<NodeId> {
        let excludes_one = except.is_some_and(|node| self.live.binary_search(&node).is_ok());
        let available = self.live.len() - usize::from(excludes_one);

        let mut chosen = Vec::with_capacity(count);
        while chosen.len() < count.min(available) {
            let index = random_index(&mut self.random, self.live.len());
            if let Some(&node) = self.live.get(index)
                && Some(node) != except
                && !chosen.contains(&node)
            {
                chosen.push(node);
            }
        }
        chosen
    }
}
