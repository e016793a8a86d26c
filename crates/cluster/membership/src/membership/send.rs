//! Datagrams that leave, with the gossip that they carry.

use super::WELCOME_MAX;
use core::net::SocketAddr;
use std::collections::VecDeque;

use hyperscale_model::{NodeId, Time};

use super::{Alarm, GOSSIP_ROUNDS, Membership, Phase, Presence, SAMPLE, below, record_of};
use crate::datagram::{Belief, Identity, Kind, Record, Writer};
use crate::io::Output;
use crate::metadata::Versioned;

impl Membership {
    /// Queues a record for gossip, replacing the records that it supersedes.
    pub(super) fn broadcast(&mut self, record: &Record) {
        let node = record.subject.node;
        let key = match record.belief {
            Belief::Suspect { accuser } => (node, accuser),
            Belief::Alive | Belief::Dead | Belief::Left => (node, node),
        };
        let is_confirmation = key.0 != key.1
            && self.members.get(&node).is_some_and(|member| match &member.phase {
                Phase::Suspect(suspicion) => suspicion.accuser() != key.1,
                _ => false,
            });
        if !is_confirmation {
            self.updates.remove_range((node, NodeId(0))..=(node, NodeId(u64::MAX)));
        }
        self.updates.insert(key, *record);
    }

    pub(super) fn plan_gossip(&mut self, now: Time) {
        let has_updates = !self.updates.is_empty() || !self.metadata_updates.is_empty();
        if has_updates && self.gossip_at.is_none() && self.presence != Presence::Away {
            let at = now + self.config.gossip_period;
            self.gossip_at = Some(at);
            self.alarms.insert((at, Alarm::Gossip));
        }
    }

    pub(super) fn gossip(&mut self, fanout: usize) {
        for node in self.some_live(fanout, None) {
            if let Some(address) = self.live_address(node) {
                self.send(Kind::Gossip, address, Some(node));
            }
        }
    }

    pub(super) fn welcome(&mut self, joiner: Identity, to: SocketAddr) {
        let mut records: VecDeque<Record> = self
            .members
            .iter()
            .filter(|&(&node, _)| node != joiner.node)
            .filter_map(|(&node, member)| record_of(node, member))
            .filter(|record| matches!(record.belief, Belief::Alive | Belief::Suspect { .. }))
            .collect();
        // Start at random, so that each joining node misses different records if not all fit.
        let start = below(&mut self.random, records.len());
        records.rotate_left(start);
        for sent in 0..WELCOME_MAX {
            if sent > 0 && records.is_empty() {
                break;
            }
            let held = self.metadata.get(&joiner.node).map(Versioned::order);
            let mut writer = Writer::new(Kind::Welcome { to }, self.identity(), held);
            if sent == 0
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
        }
    }

    pub(super) fn send_to(&mut self, receiver: Identity, kind: Kind) {
        self.send(kind, receiver.address, Some(receiver.node));
    }

    /// Sends a datagram, and fills its free space with updates that the receiver may lack.
    pub(super) fn send(&mut self, kind: Kind, to: SocketAddr, receiver: Option<NodeId>) {
        let member = receiver.and_then(|node| Some((node, self.members.get(&node)?)));
        let held = receiver.and_then(|node| self.metadata.get(&node)).map(Versioned::order);
        let mut writer = Writer::new(kind, self.identity(), held);
        let is_probe = matches!(kind, Kind::Ping { .. } | Kind::Ack { .. });
        let mut is_live = false;
        if let Some((node, member)) = member {
            is_live = matches!(member.phase, Phase::Alive | Phase::Suspect(_));
            // A suspicion of the receiver goes first, so that it can refute it.
            if let Some(record) = record_of(node, member)
                && matches!(record.belief, Belief::Suspect { .. } | Belief::Dead)
            {
                writer.record(&record);
            }
            if let Some(own) = self.metadata.get(&self.config.node)
                && is_probe
                && member.held_version.is_none_or(|held| held < own.order())
            {
                writer.metadata(self.config.node, own);
            }
        }
        if is_live {
            let most = self.transmissions();
            self.updates.send(most, |_, record| writer.record(record));
            let metadata = &self.metadata;
            self.metadata_updates.send(most, |node, ()| {
                metadata.get(&node).is_some_and(|said| writer.metadata(node, said))
            });
        }
        if is_probe && is_live {
            self.sample(&mut writer);
        }
        self.outputs.push_back(Output::Datagram { to, bytes: writer.finish() });
    }

    pub(super) fn sample(&mut self, writer: &mut Writer) {
        use std::ops::Bound::{Excluded, Unbounded};
        let after = self.members.range((Excluded(self.sampled), Unbounded));
        let before = self.members.range(..=self.sampled);
        let records = after
            .chain(before)
            .take(4 * SAMPLE)
            .filter_map(|(&node, member)| record_of(node, member));
        let mut last = self.sampled;
        for record in records.take(SAMPLE) {
            if !writer.record(&record) {
                break;
            }
            last = record.subject.node;
        }
        self.sampled = last;
    }

    /// Number of times that an update is sent: enough to reach a cluster of this size, and for
    /// enough rounds to outlast a short outage.
    pub(super) fn transmissions(&self) -> u32 {
        let node_count = self.live.len() + 1;
        let by_size = 3 * (usize::BITS - node_count.leading_zeros());
        let in_round = self.config.gossip_fanout.min(self.live.len());
        by_size.max(GOSSIP_ROUNDS * u32::try_from(in_round).unwrap_or(u32::MAX))
    }

    pub(super) fn some_live(&mut self, count: usize, but: Option<NodeId>) -> Vec<NodeId> {
        let mut chosen = Vec::with_capacity(count);
        let available = self.live.len()
            - usize::from(but.is_some_and(|node| self.live.binary_search(&node).is_ok()));
        while chosen.len() < count.min(available) {
            let index = below(&mut self.random, self.live.len());
            match self.live.get(index) {
                Some(&node) if Some(node) != but && !chosen.contains(&node) => chosen.push(node),
                _ => {}
            }
        }
        chosen
    }
}
