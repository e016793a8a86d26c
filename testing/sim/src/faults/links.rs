//! Faults of links. A *cut* holds frames back in one direction until it heals. A *break* ends a
//! connection, and loses its frames; a long cut causes one, like a timeout.
//!
//! Workers dial managers, and managers dial gates. So the dialer's role decides which delays the
//! fault of a link excuses: a link that a gate dials is between two gates.

use std::time::Duration;

use hyperscale_model::{NodeId, Role};

use super::{FaultKind, HANDED_OVER_WITHIN};
use crate::event::Event;
use crate::network::Edge;
use crate::random::one_of;
use crate::world::World;

impl World {
    /// Cuts a link in both directions, or in a random one for [`FaultKind::CutOneWay`].
    pub(super) fn cut_random_link(&mut self, kind: FaultKind) {
        let Some((dialer, acceptor)) = self.any_edge() else { return };
        let period = self.draw_fault_duration();
        let cuts_dialer = self.random.chance(0.5);
        let mut edges = vec![(dialer, acceptor), (acceptor, dialer)];
        if kind == FaultKind::CutOneWay {
            edges.remove(usize::from(cuts_dialer));
        }

        self.network.cuts.extend(edges.iter().copied());
        self.excuse_delays_of(dialer, period);
        self.schedule(period, Event::Heal { edges });

        let timeout = Duration::from_millis(2_000 + self.random.below(10_000));
        if timeout < period {
            self.break_link((dialer, acceptor), timeout);
        }
    }

    pub(super) fn slow_random_link(&mut self) {
        let Some(edge) = self.any_edge() else { return };
        let slowness = Duration::from_millis(self.random.below(4_000));
        if let Some(link) = self.network.links.get_mut(&edge) {
            link.slowness = slowness;
        }

        let period = self.draw_fault_duration();
        self.excuse_delays_of(edge.0, period);
        self.schedule(period, Event::RestoreSpeed { edge });
    }

    /// Slows a link to a manager down, and schedules its cut.
    pub(super) fn fade_random_link(&mut self) {
        let links = self.network.links.keys().copied();
        let edges: Vec<Edge> =
            links.filter(|(_, acceptor)| self.role(*acceptor) == Some(Role::Manager)).collect();
        let Some(&(dialer, acceptor)) = self.one_of(&edges) else { return };
        let slowness = Duration::from_millis(2_000 + self.random.below(2_000));
        if let Some(link) = self.network.links.get_mut(&(dialer, acceptor)) {
            link.slowness = slowness;
        }

        let until = Duration::from_secs(6);
        let period = Duration::from_millis(12_000 + self.random.below(8_000));
        self.excuse_delays_of(dialer, until + period);
        self.schedule(until, Event::CutFadedLink { edge: (dialer, acceptor), period });
    }

    /// Cuts a link that [`World::fade_random_link`] has slowed down.
    pub(crate) fn cut_faded_link(&mut self, (dialer, acceptor): Edge, period: Duration) {
        if self.is_calm {
            return;
        }

        // Frames to the worker still arrive, late, while none from the worker do.
        let mut edges = vec![(dialer, acceptor)];
        if self.random.chance(0.3) {
            edges.push((acceptor, dialer));
        }

        self.network.cuts.extend(edges.iter().copied());
        self.schedule(period, Event::Heal { edges });
        self.schedule(period, Event::RestoreSpeed { edge: (dialer, acceptor) });
        let timeout = self.draw_link_timeout();
        self.break_link((dialer, acceptor), timeout);
    }

    /// Cuts all links between the gates and a random datacenter, for up to 72 s.
    pub(super) fn cut_datacenter(&mut self) {
        let dc_indexes: Vec<usize> = (0..self.scenario.datacenters.len()).collect();
        let Some(&dc_index) = self.one_of(&dc_indexes) else { return };
        let managers = self.managers_at(Some(dc_index));
        let is_between = |(dialer, acceptor): &Edge| {
            managers.contains(dialer) && self.role(*acceptor) == Some(Role::Gate)
        };
        let edges: Vec<Edge> = self.network.links.keys().copied().filter(is_between).collect();
        let both: Vec<Edge> = edges
            .iter()
            .flat_map(|&(dialer, acceptor)| [(dialer, acceptor), (acceptor, dialer)])
            .collect();

        let period = Duration::from_millis(2_000 + self.random.below(70_000));
        self.network.cuts.extend(both.iter().copied());
        self.excuse_control_delays(period);
        self.schedule(period, Event::Heal { edges: both });

        // Most links time out before the partition heals.
        for edge in edges {
            let timeout = self.draw_link_timeout();
            self.break_link(edge, timeout);
        }
    }

    /// Cuts one gate off from a datacenter, in one or both directions, for up to three minutes.
    /// Other gates still reach it, so delays are excused only until jobs have moved.
    /// This fault is enabled only in worlds with at least three gates and without resizes.
    pub(super) fn cut_gate(&mut self) {
        if self.now < self.cut_gate_until {
            return; // Two such cuts could leave no gate that reaches a datacenter.
        }

        let dc_indexes: Vec<usize> = (0..self.scenario.datacenters.len()).collect();
        let (Some(&dc_index), Some(&gate)) =
            (self.one_of(&dc_indexes), self.one_of(&self.gates.clone()))
        else {
            return;
        };
        // A link is stored as (dialer, acceptor), while a cut is stored as (sender, receiver).
        let links: Vec<Edge> = (self.managers_at(Some(dc_index)).into_iter())
            .flat_map(|manager| [(manager, gate), (gate, manager)])
            .filter(|edge| self.network.links.contains_key(edge))
            .collect();

        let direction = self.random.below(3);
        let edges: Vec<Edge> = (links.iter())
            .flat_map(|&(dialer, acceptor)| [(dialer, acceptor), (acceptor, dialer)])
            .filter(|(from, _)| match direction {
                0 => true,
                1 => *from == gate,
                _ => *from != gate,
            })
            .collect();

        let period = Duration::from_millis(20_000 + self.random.below(160_000));
        self.network.cuts.extend(edges.iter().copied());
        self.cut_gate_until = self.now + period + HANDED_OVER_WITHIN;
        // To excuse delays is to postpone the oracle's deadlines. Control delays include those
        // between gates and managers.
        self.excuse_control_delays(HANDED_OVER_WITHIN);
        self.schedule(period, Event::Heal { edges });
        for edge in links {
            let timeout = self.draw_link_timeout();
            self.break_link(edge, timeout);
        }
    }

    /// Cuts random links, each in one or both directions, for up to two minutes.
    pub(crate) fn cut_some(&mut self) {
        let share = one_of(&mut self.random, &[0.1, 0.3, 0.6]);
        let links: Vec<Edge> = self.network.links.keys().copied().collect();
        let mut edges = Vec::new();
        let period = Duration::from_millis(2_000 + self.random.below(120_000));

        for (dialer, acceptor) in links {
            if !self.random.chance(share) {
                continue;
            }
            match self.random.below(3) {
                0 => edges.push((dialer, acceptor)),
                1 => edges.push((acceptor, dialer)),
                _ => edges.extend([(dialer, acceptor), (acceptor, dialer)]),
            }
            let timeout = self.draw_link_timeout();
            if timeout < period {
                self.break_link((dialer, acceptor), timeout);
            }
        }

        self.network.cuts.extend(edges.iter().copied());
        // Any link may be cut, so the oracle postpones all of its deadlines, including those that
        // depend only on the gates.
        self.excuse_control_delays(period);
        self.excuse_gate_delays(period);
        self.schedule(period, Event::Heal { edges });
    }

    /// The time after which a connection that is cut breaks.
    fn draw_link_timeout(&mut self) -> Duration {
        Duration::from_millis(4_000 + self.random.below(8_000))
    }

    /// The links of a node.
    pub(crate) fn edges_of(&self, node: NodeId) -> Vec<Edge> {
        let edges = self.network.links.keys().copied();
        edges.filter(|(dialer, acceptor)| *dialer == node || *acceptor == node).collect()
    }

    /// Breaks a link's connection after a delay; each end notices independently.
    pub(crate) fn break_link(&mut self, edge: Edge, after: Duration) {
        let connection = self.network.links.get(&edge).and_then(|link| link.connection);
        if let Some(connection) = connection {
            self.schedule(after, Event::Break { edge, connection });
        }
    }

    pub(crate) fn break_connection(&mut self, (dialer, acceptor): Edge, connection: u64) {
        if !self.network.broken.insert(connection) {
            return;
        }
        self.excuse_delays_of(dialer, Duration::ZERO);
        for (node, peer) in [(dialer, acceptor), (acceptor, dialer)] {
            let delay = Duration::from_millis(self.random.below(3_000));
            self.schedule(delay, Event::Closed { node, peer, connection });
        }
    }
}
