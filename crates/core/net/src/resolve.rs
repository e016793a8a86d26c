//! DNS resolution, cached per core and shared by its VUs.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_model::{Outcome, SplitMix};
use hyperscale_plan::{DnsFamily, DnsSelect, NetSettings};
use tokio::sync::Mutex;

use crate::clock;
use crate::failure::Failure;
use crate::stream::Origin;
use crate::unsent::Unsent;

/// How long a failed lookup is cached, so that thousands of VUs do not retry at once.
const FAILURE_TTL: Duration = Duration::from_secs(1);

/// The names that a core has looked up.
#[derive(Debug)]
pub(crate) struct Resolver {
    settings: NetSettings,
    /// The lock makes VUs wait for a running lookup instead of starting another.
    names: RefCell<BTreeMap<String, Rc<Mutex<Option<CachedLookup>>>>>,
    /// The value with which each round-robin counter starts.
    first_turn: Cell<usize>,
    /// The round-robin counter of each host that has several addresses. With one counter for all
    /// hosts, two hosts that are used alternately would each always get the same address.
    turns: RefCell<BTreeMap<String, usize>>,
    /// The round-robin counter for local addresses.
    source_turn: Cell<usize>,
    random: RefCell<SplitMix>,
}

#[derive(Debug)]
struct CachedLookup {
    at: Instant,
    addresses: Result<Rc<[SocketAddr]>, Failure>,
}

impl Resolver {
    pub(crate) fn new(settings: &NetSettings) -> Self {
        Self {
            settings: settings.clone(),
            names: RefCell::default(),
            first_turn: Cell::new(0),
            turns: RefCell::default(),
            source_turn: Cell::new(0),
            random: RefCell::new(SplitMix::new(0)),
        }
    }

    /// See [`Dialer::start_choices_at`](crate::Dialer::start_choices_at).
    pub(crate) fn start_choices_at(&self, turn: usize, seed: u64) {
        self.first_turn.set(turn);
        self.source_turn.set(turn);
        self.random.replace(SplitMix::new(seed));
    }

    /// The addresses of an origin, in the order to try them.
    pub(crate) async fn resolve(&self, origin: &Origin) -> Result<Vec<SocketAddr>, Failure> {
        let Origin { host, port, .. } = origin;
        // The test's own `resolve` entries override DNS, and even a literal IP address.
        let addresses = match (self.settings.addresses_of(host, *port), host.parse()) {
            (Some(fixed), _) => {
                self.filter_by_family(host, fixed.iter().map(|address| address.at(*port)))
            }
            (None, Ok(ip)) => return Ok(vec![SocketAddr::new(ip, *port)]),
            (None, Err(_)) => self.addresses(host).await,
        }?;

        // Port 0 marks an address from DNS, whereas the test's own entries can replace the port.
        let with_port = |address: &SocketAddr| match address.port() {
            0 => SocketAddr::new(address.ip(), *port),
            _ => *address,
        };
        let is_preferred = |address: &SocketAddr| is_in_family(self.settings.dns.prefer, address);
        let (mut in_order, mut others): (Vec<_>, Vec<_>) =
            addresses.iter().map(with_port).partition(is_preferred);
        if in_order.is_empty() {
            in_order.append(&mut others);
        }

        // Connections are spread over the preferred addresses. The others are only a fallback.
        let first = self.select_first(host, in_order.len());
        in_order.rotate_left(first);
        in_order.append(&mut others);
        Ok(in_order)
    }

    /// Returns the index of the address to try first. `count` must not be zero.
    fn select_first(&self, host: &str, count: usize) -> usize {
        match self.settings.dns.select {
            _ if count == 1 => 0,
            DnsSelect::First => 0,
            DnsSelect::RoundRobin => {
                let mut turns = self.turns.borrow_mut();
                let turn = turns.entry(host.to_owned()).or_insert(self.first_turn.get());
                std::mem::replace(turn, turn.wrapping_add(1)) % count
            }
            DnsSelect::Random => {
                let drawn = self.random.borrow_mut().below(count as u64);
                usize::try_from(drawn).unwrap_or(0)
            }
        }
    }

    /// The local address to connect from, round-robin; `None` lets the system choose.
    pub(crate) fn source(&self, to: SocketAddr) -> Option<IpAddr> {
        self.source_turn.set(self.source_turn.get().wrapping_add(1));
        self.nth_source(to, self.source_turn.get())
    }

    /// The local address with this number, which wraps around.
    pub(crate) fn nth_source(&self, to: SocketAddr, number: usize) -> Option<IpAddr> {
        let fits = |source: &&IpAddr| source.is_ipv4() == to.is_ipv4();
        let count = self.settings.source_ips.iter().filter(fits).count();
        self.settings.source_ips.iter().filter(fits).nth(number.checked_rem(count)?).copied()
    }

    /// The cached or freshly resolved addresses of a host, with port 0.
    async fn addresses(&self, host: &str) -> Result<Rc<[SocketAddr]>, Failure> {
        let entry = {
            let mut names = self.names.borrow_mut();
            Rc::clone(names.entry(host.to_owned()).or_default())
        };
        let mut cached = entry.lock().await;

        let now = clock::now();
        if let Some(found) = &*cached {
            let ttl = match found.addresses {
                Ok(_) => self.settings.dns.ttl,
                Err(_) => Some(FAILURE_TTL),
            };
            // Without a TTL, the addresses stay cached for the whole test.
            if ttl.is_none_or(|ttl| now.duration_since(found.at) < ttl) {
                return found.addresses.clone();
            }
        }

        let addresses = match tokio::net::lookup_host((host, 0)).await {
            Ok(found) => self.filter_by_family(host, found),
            Err(error) => {
                let message = format!("cannot resolve `{host}`: {error}");
                // If the generator has run out of file descriptors or ports, DNS is not at fault.
                Err(match Unsent::of_lookup(&error) {
                    None => Failure::new(Outcome::Dns, message),
                    cause => Failure::unconnected(cause, message),
                })
            }
        };
        *cached = Some(CachedLookup { at: now, addresses: addresses.clone() });
        addresses
    }

    /// Returns the distinct addresses of the test's IP family. The list is never empty.
    fn filter_by_family(
        &self,
        host: &str,
        addresses: impl Iterator<Item = SocketAddr>,
    ) -> Result<Rc<[SocketAddr]>, Failure> {
        let mut wanted: Vec<SocketAddr> = Vec::new();
        for address in addresses {
            if is_in_family(self.settings.dns.family, &address) && !wanted.contains(&address) {
                wanted.push(address);
            }
        }
        if wanted.is_empty() {
            let message = format!("`{host}` has no address of the IP family in `dns.family`");
            return Err(Failure::new(Outcome::Dns, message));
        }
        Ok(wanted.into())
    }
}

const fn is_in_family(family: DnsFamily, address: &SocketAddr) -> bool {
    match family {
        DnsFamily::Auto => true,
        DnsFamily::V4 => address.is_ipv4(),
        DnsFamily::V6 => address.is_ipv6(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolver(entries: &[(&str, &[&str])], prefer: DnsFamily) -> Resolver {
        let mut settings = NetSettings::default();
        settings.dns.prefer = prefer;
        for (name, addresses) in entries {
            let addresses = addresses.iter().map(|address| address.parse().unwrap());
            settings.resolve.insert((*name).to_owned(), addresses.collect());
        }
        Resolver::new(&settings)
    }

    async fn resolved(resolver: &Resolver, host: &str) -> Vec<String> {
        let origin = Origin { is_tls: false, host: host.to_owned(), port: 80 };
        resolver.resolve(&origin).await.unwrap().iter().map(SocketAddr::to_string).collect()
    }

    #[tokio::test]
    async fn entries_replace_addresses_as_well_as_names() {
        let to: &[&str] = &["127.0.0.1:9"];
        let entries = ["192.0.2.1", "192.0.2.2:80", "[2001:db8::1]:80", "*.shop.test:80"];
        let resolver = resolver(&entries.map(|name| (name, to)), DnsFamily::Auto);

        for host in ["192.0.2.1", "192.0.2.2", "2001:db8::1", "www.shop.test"] {
            assert_eq!(resolved(&resolver, host).await, to, "{host}");
        }
        assert_eq!(resolved(&resolver, "192.0.2.3").await, ["192.0.2.3:80"]);
    }

    #[tokio::test]
    async fn preferred_addresses_take_turns_before_the_others() {
        let entries: [(_, &[_]); 2] = [("a", &["::1", "127.0.0.1", "127.0.0.2"]), ("b", &["::1"])];
        let resolver = resolver(&entries, DnsFamily::V4);

        assert_eq!(resolved(&resolver, "a").await, ["127.0.0.1:80", "127.0.0.2:80", "[::1]:80"]);
        assert_eq!(resolved(&resolver, "a").await, ["127.0.0.2:80", "127.0.0.1:80", "[::1]:80"]);
        assert_eq!(resolved(&resolver, "b").await, ["[::1]:80"]);
    }

    #[tokio::test]
    async fn each_host_and_each_core_have_their_own_turns() {
        let addresses: &[&str] = &["127.0.0.1", "127.0.0.2"];
        let resolver = resolver(&[("a", addresses), ("b", addresses)], DnsFamily::Auto);
        resolver.start_choices_at(1, 0);

        let mut chosen = Vec::new();
        for host in ["a", "b", "a", "b"] {
            chosen.push(resolved(&resolver, host).await.remove(0));
        }

        assert_eq!(chosen, ["127.0.0.2:80", "127.0.0.2:80", "127.0.0.1:80", "127.0.0.1:80"]);
    }
}
