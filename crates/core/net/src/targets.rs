//! The operator's rules for which targets tests may reach.
//!
//! Rules are checked for each connection, after DNS resolution: a name that is harmless when a test
//! is accepted can resolve to any address when it runs. Connections for redirects and to proxies
//! are checked too.
//!
//! The first of these rules that matches decides:
//!
//! 1. A target in `--deny-target` is denied.
//! 2. A target whose address or network is in `--allow-target` is allowed.
//! 3. Link-local addresses and the cluster's own ports are denied.
//! 4. Any other target is allowed, unless `--allow-target` is set and does not name it.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::{Arc, PoisonError, RwLock};

use hyperscale_plan::TargetRule;

use crate::virtual_network::VirtualNetwork;

/// What the operator of a worker allows and denies.
#[derive(Debug, Clone, Default)]
pub struct Targets {
    /// If not empty, tests can reach only these.
    pub allow: Vec<TargetRule>,
    /// Tests never reach these.
    pub deny: Vec<TargetRule>,
    /// Ports of this machine on which the cluster itself listens.
    pub own_ports: Vec<u16>,
    /// Other nodes of the cluster, as configured.
    pub nodes: Vec<TargetRule>,
    /// Listen addresses that the cluster's nodes advertise.
    pub cluster: Addresses,
    /// If it is set, allowed TCP connections go here instead of to their address.
    pub virtual_network: Option<VirtualNetwork>,
}

/// The worker does not allow a target. The message names the responsible setting.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum TargetDenied {
    #[error("the worker does not allow {target}: it was started with `--deny-target {rule}`")]
    ByRule { target: String, rule: TargetRule },
    #[error(
        "the worker does not allow {host} ({address}), {description}; start it with \
         `--allow-target {address}` to allow it"
    )]
    Protected { host: String, address: SocketAddr, description: &'static str },
    #[error("the worker does not allow {target}: it is not in `--allow-target`")]
    NotListed { target: String },
}

/// A shared set of addresses that grows while tests run.
#[derive(Debug, Clone, Default)]
pub struct Addresses(Arc<RwLock<BTreeSet<SocketAddr>>>);

impl Addresses {
    /// Further addresses are ignored.
    const MAX: usize = 2_000;

    /// Adds addresses, up to a fixed limit.
    pub fn add(&self, more: impl IntoIterator<Item = SocketAddr>) {
        let mut all = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let room = Self::MAX.saturating_sub(all.len());
        all.extend(more.into_iter().take(room));
    }

    fn contains(&self, ip: IpAddr, port: u16) -> bool {
        let all = self.0.read().unwrap_or_else(PoisonError::into_inner);
        // A node of this machine is known by one of its addresses, but may listen on any other.
        let is_local = LazyCell::new(|| is_this_machine(ip));
        all.iter().filter(|known| known.port() == port).any(|known| {
            let known = known.ip().to_canonical();
            known == ip || (*is_local && is_this_machine(known))
        })
    }
}

impl Targets {
    /// Checks a connection that is about to be opened to an address of a host.
    ///
    /// # Errors
    ///
    /// If the target is not allowed. The message names the responsible setting.
    pub fn check(&self, host: &str, address: SocketAddr) -> Result<(), TargetDenied> {
        let ip = match address.ip().to_canonical() {
            // The system treats the unspecified address as localhost.
            IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv4Addr::LOCALHOST.into(),
            IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.into(),
            ip => ip,
        };
        let port = address.port();
        self.check_denied(host, Some(ip), port)?;

        // A name may resolve to anything, so only an address rule overrides the default denials.
        let is_allowed_by_address =
            self.allow.iter().any(|rule| rule.is_network() && rule.matches(host, Some(ip), port));
        if is_allowed_by_address {
            return Ok(());
        }

        if let Some(description) = self.describe_if_protected(host, ip, port) {
            let address = SocketAddr::new(ip, port);
            return Err(TargetDenied::Protected { host: host.to_owned(), address, description });
        }
        self.check_allowed(host, Some(ip), port)
    }

    /// Describes an address that is denied by default. Link-local addresses include the metadata
    /// services of clouds, which hand out the machine's credentials.
    fn describe_if_protected(&self, host: &str, ip: IpAddr, port: u16) -> Option<&'static str> {
        let is_link_local = match ip {
            IpAddr::V4(ip) => ip.is_link_local(),
            IpAddr::V6(ip) => ip.is_unicast_link_local(),
        };

        if is_link_local {
            Some("a link-local address")
        } else if self.own_ports.contains(&port) && is_this_machine(ip) {
            Some("a port of this node")
        } else if self.nodes.iter().any(|node| node.matches(host, Some(ip), port))
            || self.cluster.contains(ip, port)
        {
            Some("a node of this cluster")
        } else {
            None
        }
    }

    /// Checks a host that is reached through a proxy. The proxy resolves its name, so network rules
    /// apply only if the test gives an IP address.
    ///
    /// # Errors
    ///
    /// As [`Self::check`].
    pub fn check_proxied(&self, host: &str, port: u16) -> Result<(), TargetDenied> {
        match host.parse::<IpAddr>() {
            Ok(ip) => self.check(host, SocketAddr::new(ip, port)),
            Err(_) => {
                self.check_denied(host, None, port)?;
                self.check_allowed(host, None, port)
            }
        }
    }

    fn check_denied(&self, host: &str, ip: Option<IpAddr>, port: u16) -> Result<(), TargetDenied> {
        match self.deny.iter().find(|rule| rule.matches(host, ip, port)) {
            Some(rule) => Err(TargetDenied::ByRule {
                target: describe_target(host, ip, port),
                rule: rule.clone(),
            }),
            None => Ok(()),
        }
    }

    fn check_allowed(&self, host: &str, ip: Option<IpAddr>, port: u16) -> Result<(), TargetDenied> {
        if self.allow.is_empty() || self.allow.iter().any(|rule| rule.matches(host, ip, port)) {
            return Ok(());
        }
        Err(TargetDenied::NotListed { target: describe_target(host, ip, port) })
    }
}

pub(crate) fn describe_target(host: &str, ip: Option<IpAddr>, port: u16) -> String {
    match ip {
        Some(ip) => format!("{host} ({})", SocketAddr::new(ip, port)),
        None => format!("{host}, port {port}"),
    }
}

/// Whether an address belongs to this machine: only then can a socket be bound to it.
fn is_this_machine(ip: IpAddr) -> bool {
    ip.is_loopback() || UdpSocket::bind((ip, 0)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(texts: &[&str]) -> Vec<TargetRule> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[track_caller]
    fn is_allowed(targets: &Targets, host: &str, address: &str) -> bool {
        targets.check(host, address.parse().unwrap()).is_ok()
    }

    #[test]
    fn rules_name_hosts_networks_and_ports() {
        let rows = [
            ("shop.example.com", "shop.example.com"),
            ("*.Example.com:443", "*.example.com:443"),
            ("10.1.2.3", "10.1.2.3/32"),
            ("10.0.0.0/8:8080", "10.0.0.0/8:8080"),
            ("fd00::/8", "[fd00::]/8"),
            ("[fd00::]/8:443", "[fd00::]/8:443"),
            ("[::1]:80", "[::1]/128:80"),
            ("*:25", "*:25"),
        ];
        for (text, shown) in rows {
            let rule: TargetRule = text.parse().unwrap();
            assert_eq!(rule.to_string(), shown);
            assert_eq!(shown.parse(), Ok(rule), "it parses from what it prints");
        }
        for text in ["", "http://h", "10.0.0.0/33", "a b", "host:99999", "h/8", "*x", "*.", ":80"] {
            assert!(text.parse::<TargetRule>().is_err(), "{text}");
        }
    }

    #[test]
    fn link_local_addresses_and_the_clusters_own_ports_are_denied_by_default() {
        let targets = Targets {
            own_ports: vec![7780],
            nodes: rules(&["10.0.0.5:7700", "manager-1:7700"]),
            ..Targets::default()
        };
        let said = ["10.0.0.7:8080", "127.0.0.1:9090"];
        targets.cluster.add(said.map(|address| address.parse().unwrap()));
        let denied = [
            ("metadata", "169.254.169.254:80"),
            ("metadata", "[::ffff:169.254.169.254]:80"),
            ("x", "[fe80::1]:80"),
            ("x", "127.0.0.1:7780"),
            ("x", "127.8.8.8:7780"),
            ("x", "0.0.0.0:7780"),
            ("x", "[::]:7780"),
            ("x", "10.0.0.5:7700"),
            ("Manager-1", "10.0.0.6:7700"),
            ("x", "10.0.0.7:8080"),
            ("x", "127.0.0.2:9090"),
        ];
        for (host, address) in denied {
            assert!(!is_allowed(&targets, host, address), "{host} at {address}");
        }
        for address in ["127.0.0.1:80", "10.0.0.5:80", "192.0.2.1:7780"] {
            assert!(is_allowed(&targets, "x", address), "{address}");
        }
    }

    #[test]
    fn a_node_of_this_machine_is_denied_on_every_address_of_the_machine() {
        // The unspecified address stands for any that is local, and is not a loopback address.
        let targets = Targets::default();
        let said = ["0.0.0.0:7780", "[::ffff:192.0.2.7]:7781"];
        targets.cluster.add(said.map(|address| address.parse().unwrap()));

        for address in ["127.0.0.1:7780", "127.0.0.9:7780", "[::1]:7780", "192.0.2.7:7781"] {
            assert!(!is_allowed(&targets, "x", address), "{address}");
        }
        for address in ["192.0.2.1:7780", "127.0.0.1:7781"] {
            assert!(is_allowed(&targets, "x", address), "{address}");
        }
    }

    #[test]
    fn an_address_that_is_allowed_lifts_the_defaults_and_a_name_does_not() {
        let by_name = Targets { allow: rules(&["metadata"]), ..Targets::default() };
        let by_address = Targets { allow: rules(&["169.254.0.0/16"]), ..Targets::default() };

        assert!(!is_allowed(&by_name, "metadata", "169.254.169.254:80"));
        assert!(is_allowed(&by_name, "metadata", "10.0.0.1:80"));
        assert!(is_allowed(&by_address, "metadata", "169.254.169.254:80"));
        assert!(!is_allowed(&by_address, "shop", "10.0.0.1:80"), "nothing else is allowed");
    }

    #[test]
    fn what_is_denied_stays_denied_and_the_reason_names_the_setting() {
        let targets = Targets {
            allow: rules(&["*.example.com", "10.0.0.0/8"]),
            deny: rules(&["10.9.0.0/16", "pay.example.com", "*:25"]),
            ..Targets::default()
        };

        assert!(is_allowed(&targets, "shop.example.com", "192.0.2.1:443"));
        assert!(!is_allowed(&targets, "example.org", "192.0.2.1:443"));
        let check = |host, address: &str| targets.check(host, address.parse().unwrap());
        let error = check("shop.example.com", "10.9.1.1:443").unwrap_err().to_string();
        assert!(error.contains("`--deny-target 10.9.0.0/16`"), "{error}");
        let error = check("pay.example.com", "192.0.2.1:443").unwrap_err().to_string();
        assert!(error.contains("`--deny-target pay.example.com`"), "{error}");
        assert!(check("shop.example.com", "192.0.2.1:25").is_err());
        let error = check("example.org", "192.0.2.1:443").unwrap_err().to_string();
        assert!(error.contains("it is not in `--allow-target`"), "{error}");
    }

    #[test]
    fn a_proxy_is_asked_for_nothing_that_is_denied() {
        let targets = Targets { deny: rules(&["*.internal"]), ..Targets::default() };

        assert!(targets.check_proxied("shop.example.com", 443).is_ok());
        assert!(targets.check_proxied("metadata.google.internal", 80).is_err());
        assert!(targets.check_proxied("169.254.169.254", 80).is_err());
    }
}
