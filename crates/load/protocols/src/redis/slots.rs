//! The slot map of a Redis Cluster, which says which node owns each hash slot. All virtual users
//! (VUs) of a core share one map.

use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_net::{Origin, clock};
use serde_json::Value;

use crate::redis::command::SLOTS;

/// All VUs notice a change at the same time, but only one of them needs to refresh the map.
const REFRESH_INTERVAL: Duration = Duration::from_millis(250);

/// The map stays empty for a server that is not a cluster.
#[derive(Default)]
pub(super) struct Slots {
    /// The node of each slot, if it is known.
    owners: Vec<Option<Rc<Origin>>>,
    /// The nodes that own at least one slot.
    nodes: Vec<Rc<Origin>>,
    replicas: Vec<Replica>,
    /// The nodes that can be asked for the map, with the next one to ask first.
    peers: Vec<Origin>,
    /// The node that replaces the step's own address while that does not respond.
    pub(super) substitute: Option<Origin>,
    /// Whether the server has replied that it has no slot map.
    pub(super) is_standalone: bool,
    /// Present while the cluster is monitored. Each call holds a clone until it ends, which lets
    /// the monitor find slow calls without a timer for each call.
    pub(super) call_token: Option<Rc<()>>,
    refreshed_at: Option<Instant>,
}

struct Replica {
    origin: Origin,
    primary: Origin,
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
        !self.peers.is_empty()
    }

    pub(super) fn peers(&self) -> &[Origin] {
        &self.peers
    }

    pub(super) fn has_peer(&self, node: &Origin) -> bool {
        self.peers.contains(node)
    }

    pub(super) fn add_peer(&mut self, node: &Origin) {
        if !self.has_peer(node) {
            self.peers.push(node.clone());
        }
    }

    /// Chooses the node for a read after `READONLY`: `preferred` if it has the data, or else a
    /// replica, which depends on `spread`. Without replicas, it is the primary.
    pub(super) fn reader(&self, slot: u16, preferred: &Origin, spread: usize) -> Option<&Origin> {
        let primary = self.owner(slot)?;
        let of_primary = self.replicas.iter().filter(|replica| replica.primary == *primary);
        let mut replicas = of_primary.map(|replica| &replica.origin);
        if let Some(node) = replicas.clone().chain([primary]).find(|node| *node == preferred) {
            return Some(node);
        }

        let index = spread % replicas.clone().count().max(1);
        replicas.nth(index).or(Some(primary))
    }

    pub(super) fn owner(&self, slot: u16) -> Option<&Origin> {
        self.owners.get(usize::from(slot))?.as_deref()
    }

    pub(super) fn assign(&mut self, slots: std::ops::RangeInclusive<usize>, node: &Origin) {
        self.add_peer(node);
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

    /// Returns the nodes to ask for the map, unless a refresh has started recently. The nodes take
    /// turns at being first, because any of them can be down or cut off from the others.
    pub(super) fn start_refresh(&mut self) -> Option<Vec<Origin>> {
        if self.peers.is_empty()
            || self.refreshed_at.is_some_and(|at| at.elapsed() < REFRESH_INTERVAL)
        {
            return None;
        }
        self.refreshed_at = Some(clock::now());
        self.peers.rotate_left(1);
        Some(self.peers.clone())
    }

    /// Applies a reply to `CLUSTER SLOTS`. Returns false if the reply has no slots.
    pub(super) fn update(&mut self, reply: &Value, sender: &Origin) -> bool {
        let entries = reply.as_array().into_iter().flatten().take(SLOTS.into());
        let ranges: Vec<_> = entries.filter_map(|entry| SlotRange::parse(entry, sender)).collect();
        if ranges.is_empty() {
            return false;
        }

        // A node that is reached through a forwarded port or a proxy announces addresses that may
        // be unreachable. Its map is used only after the cluster has redirected a command.
        let is_usable =
            !self.owners.is_empty() || ranges.iter().any(|range| range.has_node(sender));
        self.peers.retain(|peer| ranges.iter().any(|range| range.has_node(peer)));
        self.replicas.clear();

        for SlotRange { slots, primary, replicas } in ranges {
            self.add_peer(&primary);
            if is_usable {
                self.assign(slots, &primary);
            }
            for origin in replicas {
                self.add_peer(&origin);
                if self.replicas.iter().all(|known| known.origin != origin) {
                    self.replicas.push(Replica { origin, primary: primary.clone() });
                }
            }
        }
        true
    }
}

/// An entry of the reply to `CLUSTER SLOTS`.
struct SlotRange {
    slots: std::ops::RangeInclusive<usize>,
    primary: Origin,
    replicas: Vec<Origin>,
}

impl SlotRange {
    /// Parses `[first, last, primary, replicas…]`, where each node begins with its host and port.
    fn parse(entry: &Value, sender: &Origin) -> Option<Self> {
        let number = |value: &Value| u16::try_from(value.as_u64()?).ok();
        let origin = |node: &Value| {
            Some(node_origin(node[0].as_str().unwrap_or_default(), number(&node[1])?, sender))
        };

        let [first, last, primary, replicas @ ..] = &entry.as_array()?[..] else { return None };
        Some(Self {
            slots: usize::from(number(first)?)..=usize::from(number(last)?),
            primary: origin(primary)?,
            replicas: replicas.iter().filter_map(origin).collect(),
        })
    }

    fn has_node(&self, node: &Origin) -> bool {
        self.primary == *node || self.replicas.contains(node)
    }
}
