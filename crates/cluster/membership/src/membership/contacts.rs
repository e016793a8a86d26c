//! Attempts to reach configured peers and lost members.

use core::net::SocketAddr;
use std::collections::BTreeSet;

use hyperscale_model::{NodeId, Time};

use super::{
    Alarm, CONTACT_FIRST, CONTACT_LAST, CONTACT_RARELY, CONTACTS_MAX, Contact, Gone, MOVES_IN,
    MOVES_MAX, Member, Membership, PEERS_MAX, Peer, Phase, can_be_reached,
};
use crate::datagram::Kind;
use crate::io::{Event, Output, Refusal};

impl Membership {
    pub(super) fn on_peers(&mut self, now: Time, addresses: BTreeSet<SocketAddr>) {
        let mut wanted = addresses;
        wanted.remove(&self.config.address);
        let given = wanted.len();
        wanted.retain(|&address| can_be_reached(address));
        if wanted.len() < given {
            self.refuse_peers(given - wanted.len(), Refusal::Address);
        }
        if wanted.len() > PEERS_MAX {
            self.refuse_peers(wanted.len() - PEERS_MAX, Refusal::TooMany);
            wanted = wanted.into_iter().take(PEERS_MAX).collect();
        }
        if self.peers.keys().eq(wanted.iter()) {
            return;
        }
        let is_change = !self.peers.is_empty();
        if is_change && self.peer_changes.take(now, MOVES_MAX, MOVES_IN).is_err() {
            self.refuse_peers(wanted.len(), Refusal::TooManyMoves);
            return;
        }
        self.peers.retain(|address, _| wanted.contains(address));
        for address in wanted {
            if !self.peers.contains_key(&address) {
                let contact = self.new_contact(now);
                self.peers.insert(address, Peer { contact, node: None });
                self.alarms.insert((contact.next_at, Alarm::ContactPeer(address)));
                self.alarms.insert((now + self.config.warn_after, Alarm::WarnPeer(address)));
            }
        }
    }

    pub(super) fn contact_peer(&mut self, now: Time, address: SocketAddr) {
        let Some(peer) = self.peers.get(&address) else { return };
        if peer.contact.next_at > now {
            return;
        }
        let is_live = peer.node.is_some_and(|node| self.live_address(node).is_some());
        let contact = peer.contact;
        let next = if is_live {
            // Nothing to do unless that node dies; then another one may have the address.
            Contact { next_at: now + CONTACT_RARELY, ..contact }
        } else if self.may_contact(now) {
            self.send(Kind::Join { to: address }, address, None);
            self.next_contact(now, contact)
        } else {
            Contact { next_at: self.contacts.0 + self.config.gossip_period, ..contact }
        };
        self.alarms.insert((next.next_at, Alarm::ContactPeer(address)));
        if let Some(peer) = self.peers.get_mut(&address) {
            peer.contact = next;
        }
    }

    pub(super) fn contact_member(&mut self, now: Time, node: NodeId) {
        let may = self.may_contact(now);
        let Some(member) = self.members.get(&node) else { return };
        let (address, phase) = (member.address, member.phase.clone());
        let again = match phase {
            Phase::Unconfirmed(contact) if contact.next_at <= now => {
                let next = if may {
                    self.next_contact(now, contact)
                } else {
                    Contact { next_at: self.contacts.0 + self.config.gossip_period, ..contact }
                };
                if let Some(member) = self.members.get_mut(&node) {
                    member.phase = Phase::Unconfirmed(next);
                }
                Some(next.next_at)
            }
            // It may only have been partitioned; the ping shows it that it is considered dead.
            Phase::Gone(gone) if !gone.has_left && gone.contact_at <= now => {
                let contact_at = now + CONTACT_RARELY;
                if let Some(member) = self.members.get_mut(&node) {
                    member.phase = Phase::Gone(Gone { contact_at, ..gone });
                }
                Some(contact_at)
            }
            Phase::Unconfirmed(_) | Phase::Alive | Phase::Suspect(_) | Phase::Gone(_) => None,
        };
        match again {
            Some(at) => {
                self.alarms.insert((at, Alarm::ContactMember(node)));
                if may {
                    let number = self.take_number();
                    self.send(Kind::Ping { number }, address, Some(node));
                }
            }
            None if may => self.contacts.1 -= 1, // Return the unused permit.
            None => {}
        }
    }

    /// Takes a contact permit for this period, if one is left.
    pub(super) fn may_contact(&mut self, now: Time) -> bool {
        if now >= self.contacts.0 + self.config.gossip_period {
            self.contacts = (now, 0);
        }
        let may = self.contacts.1 < CONTACTS_MAX;
        self.contacts.1 += u32::from(may);
        may
    }

    /// The first contact is jittered, so that not all nodes send at once.
    pub(super) fn new_contact(&mut self, now: Time) -> Contact {
        let next_at = now + self.config.gossip_period.mul_f64(self.random.unit());
        Contact { since: now, next_at, tries: 0, is_warned: false, mentioned: now }
    }

    pub(super) fn next_contact(&mut self, now: Time, contact: Contact) -> Contact {
        let doubled = CONTACT_FIRST * (1 << contact.tries.min(8));
        let longest = if contact.is_warned { CONTACT_RARELY } else { CONTACT_LAST };
        let wait = if contact.is_warned { longest } else { doubled.min(longest) };
        let spread = 0.75 + self.random.unit() / 2.0;
        Contact { next_at: now + wait.mul_f64(spread), tries: contact.tries + 1, ..contact }
    }

    pub(super) fn warn_of_peer(&mut self, now: Time, address: SocketAddr) {
        if let Some(Peer { contact, node: None }) = self.peers.get_mut(&address)
            && contact.since + self.config.warn_after <= now
            && !contact.is_warned
        {
            contact.is_warned = true;
            self.outputs.push_back(Output::Event(Event::Silent { address, node: None }));
        }
    }

    pub(super) fn warn_of_member(&mut self, now: Time, node: NodeId) {
        if let Some(Member { phase: Phase::Unconfirmed(contact), address, .. }) =
            self.members.get_mut(&node)
            && contact.since + self.config.warn_after <= now
            && !contact.is_warned
        {
            contact.is_warned = true;
            let address = *address;
            self.outputs.push_back(Output::Event(Event::Silent { address, node: Some(node) }));
        }
    }
}
