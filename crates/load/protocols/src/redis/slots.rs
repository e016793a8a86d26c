//! The nodes of a Redis Cluster that serve each slot, as the VUs of a core know them.

use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_net::{Origin, clock};
use serde_json::Value;

use crate::redis::command::SLOTS;

/// All VUs of a core notice a change at once, but one asking is enough.
const REFRESH_EVERY: Duration = Duration::from_millis(250);

/// It stays empty for a server that never redirects.
#[derive(Default)]
pub(super) struct Slots {
    owners: Vec<Option<Rc<Origin>>>,
    nodes: Vec<Rc<Origin>>,
    refreshed: Option<Instant>,
}

/// A node's answer that another one has a key.
pub(super) struct Redirect {
    pub(super) slot: u16,
    pub(super) to: Origin,
    /// The slot is being migrated, so only this command goes there.
    pub(super) is_ask: bool,
}

/// A node that names no host is on that of the node which has answered.
fn origin(host: &str, port: u16, from: &Origin) -> Origin {
    let host = if matches!(host, "" | "?") { &from.host } else { host.trim_matches(['[', ']']) };
    Origin { is_tls: from.is_tls, host: host.to_owned(), port }
}

impl Redirect {
    pub(super) fn of(error: &str, from: &Origin) -> Option<Self> {
        let mut words = error.split(' ');
        let is_ask = words.next().filter(|word| matches!(*word, "MOVED" | "ASK"))? == "ASK";
        let slot = words.next()?.parse().ok().filter(|slot| usize::from(*slot) < SLOTS)?;
        let (host, port) = words.next()?.rsplit_once(':')?;
        Some(Self { slot, to: origin(host, port.parse().ok()?, from), is_ask })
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
        self.owners.resize(SLOTS, None);
        self.owners
            .get_mut(slots)
            .into_iter()
            .for_each(|owners| owners.fill(Some(Rc::clone(&node))));
        self.nodes.retain(|node| Rc::strong_count(node) > 1);
    }

    /// A node to ask for all slots, unless one was just asked. They take turns, as any can be down.
    pub(super) fn node_to_ask(&mut self) -> Option<Origin> {
        if self.nodes.is_empty() || self.refreshed.is_some_and(|at| at.elapsed() < REFRESH_EVERY) {
            return None;
        }
        self.refreshed = Some(clock::now());
        self.nodes.rotate_left(1);
        self.nodes.first().map(|node| Origin::clone(node))
    }

    /// Takes the reply to `CLUSTER SLOTS`.
    pub(super) fn update(&mut self, reply: &Value, from: &Origin) {
        let number = |value: &Value| u16::try_from(value.as_u64()?).ok();
        for range in reply.as_array().into_iter().flatten().take(SLOTS) {
            if let [Some(first), Some(last), Some(port)] =
                [&range[0], &range[1], &range[2][1]].map(number)
            {
                let node = origin(range[2][0].as_str().unwrap_or_default(), port, from);
                self.assign(first.into()..=last.into(), &node);
            }
        }
    }
}
