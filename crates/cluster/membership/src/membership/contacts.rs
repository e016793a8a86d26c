//! Attempts to reach configured peers and lost members.
//!
//! Probes only go to live members. Configured addresses, members that are known only from gossip,
//! and dead members are *contacted* instead: with a backoff, within a common rate limit, and
//! without any suspicion if they stay silent.

use core::net::SocketAddr;
use std::collections::BTreeSet;

use hyperscale_model::{NodeId, Time};

use super::{
    Alarm, CONTACT_BACKOFF_MAX, CONTACT_BACKOFF_MIN, CONTACTS_MAX, Contact, ContactPermits,
    Departure, Gone, MOVES_MAX, MOVES_WINDOW, Member, Membership, PEERS_MAX, Peer, Phase,
    RARE_CONTACT_INTERVAL, can_be_reached,
};
use crate::datagram::Kind;
use crate::io::{Event, Output, Refusal};

impl Membership {
    /// Replaces the configured peers, and starts to contact the new ones.
    pub(super) fn on_peers(&mut self, now: Time, addresses: BTreeSet<SocketAddr>) {
        let wanted = self.usable_peers(addresses);
        if self.peers.keys().eq(wanted.iter()) {
            return;
        }

        // Changes are limited, because the addresses may come from unstable or forged DNS records.
        let is_change = !self.peers.is_empty();
        if is_change && self.peer_changes.take(now, MOVES_MAX, MOVES_WINDOW).is_err() {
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

    /// Drops this node's own address, and refuses unreachable addresses and those over the limit.
    fn usable_peers(&mut self, mut addresses: BTreeSet<SocketAddr>) -> BTreeSet<SocketAddr> {
        addresses.remove(&self.config.address);

        let given = addresses.len();
        addresses.retain(|&address| can_be_reached(address));
        if addresses.len() < given {
            self.refuse_peers(given - addresses.len(), Refusal::Address);
        }

        if addresses.len() > PEERS_MAX {
            self.refuse_peers(addresses.len() - PEERS_MAX, Refusal::TooMany);
            addresses = addresses.into_iter().take(PEERS_MAX).collect();
        }
        addresses
    }

    /// Asks to join at a configured address, unless a live member has it, and sets the next alarm.
    pub(super) fn contact_peer(&mut self, now: Time, address: SocketAddr) {
        let Some(peer) = self.peers.get(&address) else { return };
        if peer.contact.next_at > now {
            return;
        }

        let is_live = peer.node.is_some_and(|node| self.live_address(node).is_some());
        let contact = peer.contact;
        let next = if is_live {
            // Nothing to do unless that node dies; then another one may have the address.
            Contact { next_at: now + RARE_CONTACT_INTERVAL, ..contact }
        } else if self.take_contact_permit(now) {
            self.send(Kind::Join { to: address }, address, None);
            self.next_contact(now, contact)
        } else {
            self.defer_contact(contact)
        };

        self.alarms.insert((next.next_at, Alarm::ContactPeer(address)));
        if let Some(peer) = self.peers.get_mut(&address) {
            peer.contact = next;
        }
    }

    /// Pings an unconfirmed or dead member if that is due, and sets the next alarm.
    ///
    /// A member is unconfirmed while it is known only from gossip. If the rate limit leaves no
    /// permit, an unconfirmed member is retried in the next gossip period, while a dead one skips
    /// this turn, so that many dead members cannot delay the contact to new ones.
    pub(super) fn contact_member(&mut self, now: Time, node: NodeId) {
        let has_permit = self.take_contact_permit(now);
        let Some(member) = self.members.get(&node) else { return };
        let address = member.address;

        let (phase, next_at) = match member.phase {
            Phase::Unconfirmed(contact) if contact.next_at <= now => {
                let next = if has_permit {
                    self.next_contact(now, contact)
                } else {
                    self.defer_contact(contact)
                };
                (Phase::Unconfirmed(next), next.next_at)
            }
            // The member may only have been cut off. The ping tells it that it is considered dead.
            Phase::Gone(gone) if gone.departure == Departure::Died && gone.contact_at <= now => {
                // Members that died together are due together. Without jitter, the same ones would
                // miss the permits in every turn.
                let jitter = if has_permit { 1.0 } else { self.contact_jitter() };
                let contact_at = now + RARE_CONTACT_INTERVAL.mul_f64(jitter);
                (Phase::Gone(Gone { contact_at, ..gone }), contact_at)
            }
            // No contact is needed now, so the permit is returned. Alarms are never cancelled, so
            // this one may be outdated.
            Phase::Unconfirmed(_) | Phase::Alive | Phase::Suspect(_) | Phase::Gone(_) => {
                if has_permit {
                    self.contact_permits.used -= 1;
                }
                return;
            }
        };

        // Only the phase's timer has changed, so there is nothing for `set_phase` to report.
        if let Some(member) = self.members.get_mut(&node) {
            member.phase = phase;
        }
        self.alarms.insert((next_at, Alarm::ContactMember(node)));

        if has_permit {
            let number = self.next_ping_number();
            self.send(Kind::Ping { number }, address, Some(node));
        }
    }

    /// Takes a contact permit for this period. Returns false if none is left.
    fn take_contact_permit(&mut self, now: Time) -> bool {
        if now >= self.contact_period_end() {
            self.contact_permits = ContactPermits { period_start: now, used: 0 };
        }
        if self.contact_permits.used >= CONTACTS_MAX {
            return false;
        }

        self.contact_permits.used += 1;
        true
    }

    fn contact_period_end(&self) -> Time {
        self.contact_permits.period_start + self.config.gossip_period
    }

    /// Moves a contact that got no permit to the next period, without counting a try.
    fn defer_contact(&self, contact: Contact) -> Contact {
        Contact { next_at: self.contact_period_end(), ..contact }
    }

    /// The first contact is jittered, so that not all nodes send at once.
    pub(super) fn new_contact(&mut self, now: Time) -> Contact {
        let next_at = now + self.config.gossip_period.mul_f64(self.random.unit());
        Contact { since: now, next_at, tries: 0, is_warned: false, mentioned_at: now }
    }

    /// Counts a try, and schedules the next one with exponential backoff and a jitter of ±25%.
    fn next_contact(&mut self, now: Time, contact: Contact) -> Contact {
        let wait = if contact.is_warned {
            RARE_CONTACT_INTERVAL
        } else {
            // The limit on the exponent only prevents an overflow.
            (CONTACT_BACKOFF_MIN * (1 << contact.tries.min(8))).min(CONTACT_BACKOFF_MAX)
        };

        let jitter = self.contact_jitter();
        Contact { next_at: now + wait.mul_f64(jitter), tries: contact.tries + 1, ..contact }
    }

    /// A random factor that changes a wait by up to 25% in either direction.
    fn contact_jitter(&mut self) -> f64 {
        0.75 + self.random.unit() / 2.0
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
