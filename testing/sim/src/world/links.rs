//! Opens and closes connections, and puts frames on them.
//!
//! A link has one connection at a time; later connections have higher numbers. A node's `boot`
//! number counts its starts, so that nothing reaches a process for which it was not meant.

use std::time::Duration;

use hyperscale_model::NodeId;
use hyperscale_wire::{ManagerToGate, Message};

use super::World;
use crate::commands::fence_of;
use crate::event::Event;
use crate::host::Stimulus;
use crate::network::Frame;

/// How often and how late a frame arrives a second time, if the scenario has such faults.
#[derive(Clone, Copy)]
pub(super) struct LateCopies {
    probability: f64,
    max_delay_ms: u64,
}

impl LateCopies {
    pub(super) const RARE: Self = Self { probability: 0.04, max_delay_ms: 5_000 };
    const FREQUENT: Self = Self { probability: 0.2, max_delay_ms: 20_000 };

    /// Commands and reports are copied more often, because their fencing tokens and sequence
    /// numbers exist to reject late copies.
    pub(super) fn of(message: &mut Message) -> Self {
        let is_report = matches!(message, Message::ManagerToGate(ManagerToGate::PartReport(_)));
        if is_report || fence_of(message).is_some() { Self::FREQUENT } else { Self::RARE }
    }
}

impl World {
    /// Schedules a new connection attempt.
    pub(super) fn redial(&mut self, dialer: NodeId, acceptor: NodeId) {
        let pause = Duration::from_millis(20 + self.random.below(800));
        let Some(link) = self.network.links.get_mut(&(dialer, acceptor)) else { return };
        if link.connection.is_none() && !link.is_dialing {
            link.is_dialing = true;
            self.schedule(pause, Event::Dial { dialer, acceptor });
        }
    }

    /// Connects two nodes if both are running and reach each other; otherwise, tries again later.
    pub(super) fn dial(&mut self, dialer: NodeId, acceptor: NodeId) {
        let Some(link) = self.network.links.get_mut(&(dialer, acceptor)) else { return };
        link.is_dialing = false;
        // This is the time of one trip; `slowness` is the extra delay that a fault adds.
        let delay = link.delay + link.slowness;
        let is_free = link.connection.is_none();

        let boot_if_awake =
            |node| self.hosts.get(&node).filter(|host| host.is_awake()).map(|host| host.boot);
        let (Some(dialer_boot), Some(acceptor_boot)) =
            (boot_if_awake(dialer), boot_if_awake(acceptor))
        else {
            return self.redial(dialer, acceptor);
        };
        let is_cut = self.network.is_cut(dialer, acceptor) || self.network.is_cut(acceptor, dialer);
        // `redial` does nothing if the link already has a connection.
        if !is_free || is_cut {
            return self.redial(dialer, acceptor);
        }

        // The acceptor learns of the connection after one trip, and the dialer after a round trip.
        let connection = self.network.connect(self.now, dialer, acceptor);
        self.schedule(
            delay,
            Event::Opened { node: acceptor, boot: acceptor_boot, peer: dialer, connection },
        );
        self.schedule(
            delay * 2,
            Event::Opened { node: dialer, boot: dialer_boot, peer: acceptor, connection },
        );
    }

    /// Notifies a node of a new connection, which replaces any earlier one to the same peer.
    pub(super) fn open_end(&mut self, node: NodeId, boot: u64, peer: NodeId, connection: u64) {
        let Some(other) = self.hosts.get(&peer) else { return };
        let opened = Stimulus::Opened { peer, role: other.role, incarnation: other.incarnation() };
        let Some(host) = self.hosts.get_mut(&node) else { return };
        if !host.is_up() || host.boot != boot {
            return;
        }

        // The connection was superseded, broke before it opened, or its peer has left in the
        // meantime.
        let is_old = host.connections.get(&peer).is_some_and(|known| *known > connection);
        let links = &self.network.links;
        let has_left = !links.contains_key(&(node, peer)) && !links.contains_key(&(peer, node));
        if is_old || has_left || self.network.broken.contains(&connection) {
            return;
        }

        let before = host.connections.insert(peer, connection);
        self.network.boots.insert((connection, node), boot);
        if before.is_some() {
            self.stimulate(node, Stimulus::Closed { peer });
        }
        self.stimulate(node, opened);
    }

    /// Notifies a node that a connection has closed. If the node is the dialer, it dials again.
    pub(super) fn close_end(&mut self, node: NodeId, peer: NodeId, connection: u64) {
        if let Some(host) = self.hosts.get_mut(&node)
            && host.connections.get(&peer) == Some(&connection)
        {
            host.connections.remove(&peer);
            self.stimulate(node, Stimulus::Closed { peer });
        }

        if let Some(link) = self.network.links.get_mut(&(node, peer))
            && link.connection == Some(connection)
        {
            link.connection = None;
            self.redial(node, peer);
        }
    }

    /// Schedules the arrival of a frame, and sometimes of a late copy. Without an open connection,
    /// the frame is dropped.
    pub(super) fn send(&mut self, from: NodeId, to: NodeId, bytes: Vec<u8>, copies: LateCopies) {
        let Some(host) = self.hosts.get(&from) else { return };
        let Some(&connection) = host.connections.get(&to) else { return };
        let sender_boot = host.boot;
        let Some(current_boot) = self.hosts.get(&to).map(|host| host.boot) else { return };
        let opened = self.network.boots.get(&(connection, to));
        let receiver_boot = opened.copied().unwrap_or(current_boot);

        let now = self.now;
        let Some(arrival) = self.network.arrival(&mut self.random, now, from, to) else { return };
        let is_late_copy = false;
        let frame = Frame { from, to, connection, sender_boot, receiver_boot, bytes, is_late_copy };

        let faults = &self.scenario.faults;
        let enabled_faults = f64::from(u8::from(faults.stragglers) + u8::from(faults.copies));
        if !self.is_calm && self.random.chance(enabled_faults * copies.probability) {
            let late = Duration::from_millis(self.random.below(copies.max_delay_ms));
            let copy = Frame { is_late_copy: true, ..frame.clone() };
            self.schedule(arrival - now + late, Event::Arrive(copy));
        }
        self.schedule(arrival - now, Event::Arrive(frame));
    }

    /// Sends the frames that a cut has held back.
    pub(crate) fn release(&mut self) {
        for frame in self.network.release() {
            let now = self.now;
            let Frame { from, to, .. } = frame;
            if let Some(arrival) = self.network.arrival(&mut self.random, now, from, to) {
                self.schedule(arrival - now, Event::Arrive(frame));
            }
        }
    }
}
