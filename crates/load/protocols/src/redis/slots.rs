//! The slot map of a Redis Cluster, which says which node owns each hash slot. All virtual users
//! (VUs) of a core share one map.

use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_net::{Origin, clock};
use serde_json::Value;

use crate::redis::command::SLOTS;

/// All VUs notice a change at the same time, but only one of them needs to refresh the map.
const REFRESH_INTERVAL: Duration = Duration::from_millis(250);

/// The map stays empty for a server that never redirects.
#[derive(Default)]
pub(super) struct Slots {
    /// The node of each slot, if it is known.
    owners: Vec<Option<Rc<Origin>>>,
    /// The nodes that own at least one slot.
    nodes: Vec<Rc<Origin>>,
    refreshed_at: Option<Instant>,
}

/// An error reply that refers the client to another node.
pub(super) struct Redirect {
    pub(super) slot: u16,
    pub(super) to: Origin,
    pub(super) kind: RedirectKind,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum RedirectKind {
    /// The other node owns the slot.
    Moved,
    /// The slot is being migrated, so only this command goes to the other node.
    Ask,
}

/// The address of a node that `sender` has named. An empty or unknown host is the sender's own.
fn node_origin(host: &str, port: u16, sender: &Origin) -> Origin {
    let host = if matches!(host, "" | "?") { &sender.host } else { host.trim_matches(['[', ']']) };
    Origin { is_tls: sender.is_tls, host: host.to_owned(), port }
}

impl Redirect {
    /// Parses an error such as `MOVED 3999 10.0.0.2:6379`.
    pub(super) fn parse(error: &str, sender: &Origin) -> Option<Self> {
        let mut words = error.split(' ');
        let kind = match words.next()? {
            "MOVED" => RedirectKind::Moved,
            "ASK" => RedirectKind::Ask,
            _ => return None,
        };

        let slot = words.next()?.parse().ok().filter(|slot| *slot < SLOTS)?;
        let (host, port) = words.next()?.rsplit_once(':')?;
        Some(Self { slot, to: node_origin(host, port.parse().ok()?, sender), kind })
    }
}

impl Slots {
    pub(super) const fn is_cluster(&self) -> bool {
        !self.owners.is_empty()
    }

    pub(super) fn owner(&self, slot: u16) -> Option<&Origin> {
        self.owners.get(usize::from(slot))?.as_deref()
    }

    pub(super) fn assign(&mut self, slots: std::ops::RangeInclusive<usize>, node: &Origin) {
        let node = match self.nodes.iter().find(|known| ***known == *node) {
            Some(known) => Rc::clone(known),
            None => Rc::clone(self.nodes.push_mut(Rc::new(node.clone()))),
        };

        self.owners.resize(SLOTS.into(), None);
        if let Some(owners) = self.owners.get_mut(slots) {
            owners.fill(Some(Rc::clone(&node)));
        }

        // A node that only this list refers to has lost its last slot.
        self.nodes.retain(|node| Rc::strong_count(node) > 1);
    }

    /// Chooses a node to ask for the map, unless one was asked recently. The nodes take turns,
    /// because any of them can be down.
    pub(super) fn node_to_ask(&mut self) -> Option<Origin> {
        if self.nodes.is_empty()
            || self.refreshed_at.is_some_and(|at| at.elapsed() < REFRESH_INTERVAL)
        {
            return None;
        }
        self.refreshed_at = Some(clock::now());
        self.nodes.rotate_left(1);
        self.nodes.first().map(|node| Origin::clone(node))
    }

    /// Applies a reply to `CLUSTER SLOTS`, whose entries begin with `[first, last, [host, port]]`.
    pub(super) fn update(&mut self, reply: &Value, sender: &Origin) {
        let number = |value: &Value| u16::try_from(value.as_u64()?).ok();
        for range in reply.as_array().into_iter().flatten().take(SLOTS.into()) {
            if let [Some(first), Some(last), Some(port)] =
                [&range[0], &range[1], &range[2][1]].map(number)
            {
                let node = node_origin(range[2][0].as_str().unwrap_or_default(), port, sender);
                self.assign(first.into()..=last.into(), &node);
            }
        }
    }
}
