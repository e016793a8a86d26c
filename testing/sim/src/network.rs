//! Simulated links: streams of frames between two nodes that can stall, break, and reconnect.
//!
//! Each connection has a number, and delivers its frames in order. When it breaks, frames in flight
//! are lost, unless the seed lets some of them arrive late. Each end notices the break
//! independently, at the latest when the next connection replaces it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_model::{NodeId, SplitMix, Time};

/// An ordered pair of nodes: the dialer and acceptor of a link, or the sender and receiver of one
/// of its directions.
pub(crate) type Edge = (NodeId, NodeId);

/// A frame in flight.
#[derive(Debug, Clone)]
pub(crate) struct Frame {
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
    pub(crate) connection: u64,
    pub(crate) sender_boot: u64,
    pub(crate) receiver_boot: u64,
    pub(crate) bytes: Vec<u8>,
    /// The frame is a late copy that arrives outside its connection's order.
    pub(crate) is_late_copy: bool,
}

/// A link between two nodes, the first of which dials.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) delay: Duration,
    /// The connection that the dialer has, or is about to have.
    pub(crate) connection: Option<u64>,
    pub(crate) is_dialing: bool,
    /// Arrival time of the last frame in each direction.
    last_arrival: [Time; 2],
    /// Frames that a cut holds back, by direction.
    held: [Vec<Frame>; 2],
    /// Extra delay of each frame while the link is slow.
    pub(crate) slowness: Duration,
}

/// All links and their faults.
#[derive(Debug, Default)]
pub(crate) struct Network {
    pub(crate) links: BTreeMap<Edge, Link>,
    /// Directions in which nothing passes.
    pub(crate) cuts: BTreeSet<Edge>,
    /// Broken connections, even if their ends have not noticed yet.
    pub(crate) broken: BTreeSet<u64>,
    /// The boot number at each end of each connection: a restarted node never receives its frames.
    pub(crate) boots: BTreeMap<(u64, NodeId), u64>,
    /// Share of frames that need a retransmission.
    pub(crate) loss: f64,
    connections: u64,
}

impl Network {
    pub(crate) fn add(&mut self, dialer: NodeId, acceptor: NodeId, delay: Duration) {
        let link = Link {
            delay,
            connection: None,
            is_dialing: false,
            last_arrival: [Time::ZERO; 2],
            held: [Vec::new(), Vec::new()],
            slowness: Duration::ZERO,
        };
        self.links.insert((dialer, acceptor), link);
    }

    pub(crate) fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.cuts.contains(&(from, to))
    }

    /// The link between two nodes, and the index of the direction: 0 if `from` is the dialer.
    fn edge(&mut self, from: NodeId, to: NodeId) -> Option<(&mut Link, usize)> {
        if self.links.contains_key(&(from, to)) {
            return self.links.get_mut(&(from, to)).map(|link| (link, 0));
        }
        self.links.get_mut(&(to, from)).map(|link| (link, 1))
    }

    /// Opens a connection and returns its number. Its frames do not wait for those of earlier ones.
    pub(crate) fn connect(&mut self, now: Time, dialer: NodeId, acceptor: NodeId) -> u64 {
        self.connections += 1;
        let number = self.connections;
        if let Some(link) = self.links.get_mut(&(dialer, acceptor)) {
            link.connection = Some(number);
            link.last_arrival = [now; 2];
            link.held = [Vec::new(), Vec::new()];
        }
        number
    }

    /// The arrival time of a frame that is sent now, preserving its connection's order.
    pub(crate) fn arrival(
        &mut self,
        random: &mut SplitMix,
        now: Time,
        from: NodeId,
        to: NodeId,
    ) -> Option<Time> {
        let loss = self.loss;
        let (link, direction) = self.edge(from, to)?;

        let mut delay = link.delay + link.slowness;
        let spread = u64::try_from(link.delay.as_nanos()).unwrap_or(u64::MAX);
        delay += Duration::from_nanos(random.below(spread));
        if loss > 0.0 && random.chance(loss) {
            delay += Duration::from_millis(200 + random.below(1_300)); // A retransmission.
        }

        let arrival = (now + delay).max(link.last_arrival[direction] + Duration::from_nanos(1));
        link.last_arrival[direction] = arrival;
        Some(arrival)
    }

    /// Holds a frame back until its direction is no longer cut.
    pub(crate) fn hold(&mut self, frame: Frame) {
        if let Some((link, direction)) = self.edge(frame.from, frame.to) {
            link.held[direction].push(frame);
        }
    }

    /// Takes the held frames whose direction is no longer cut.
    pub(crate) fn release(&mut self) -> Vec<Frame> {
        let cuts = &self.cuts;
        let mut released = Vec::new();
        for (&(dialer, acceptor), link) in &mut self.links {
            for (direction, edge) in
                [(dialer, acceptor), (acceptor, dialer)].into_iter().enumerate()
            {
                if !cuts.contains(&edge) {
                    released.append(&mut link.held[direction]);
                }
            }
        }
        released
    }
}
