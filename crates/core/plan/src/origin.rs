//! The origins that a test trusts with its credentials, and those that an override has replaced.

use std::net::{IpAddr, Ipv4Addr};

use serde::{Deserialize, Serialize};

/// A scheme, a host, and a port (RFC 6454). The host `*.example.com` stands for all subdomains.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OriginPattern {
    /// Whether the scheme uses TLS.
    pub is_tls: bool,
    /// The host as a parsed URL has it, but without the brackets of an IPv6 address.
    pub host: String,
    /// The port, even if it is the default of the scheme.
    pub port: u16,
}

impl OriginPattern {
    /// Whether the pattern covers an origin. `host` has the form of [`Self::host`].
    #[must_use]
    pub fn matches(&self, is_tls: bool, host: &str, port: u16) -> bool {
        let is_host = match self.host.strip_prefix('*') {
            Some(suffix) => suffix.starts_with('.') && host.ends_with(suffix),
            None => host == self.host,
        };
        is_host && is_tls == self.is_tls && port == self.port
    }

    /// Whether a connection to this host and port reaches the site behind the origin. This is wider
    /// than [`Self::matches`]: a site has both standard ports, and `localhost` has several names.
    #[must_use]
    pub fn is_served_at(&self, host: &str, port: u16) -> bool {
        const STANDARD_PORTS: [u16; 2] = [80, 443];

        let is_port =
            port == self.port || [port, self.port].iter().all(|port| STANDARD_PORTS.contains(port));
        let is_host =
            host.trim_end_matches('.').eq_ignore_ascii_case(self.host.trim_end_matches('.'));
        is_port && (is_host || (is_localhost(host) && is_localhost(&self.host)))
    }
}

fn is_localhost(host: &str) -> bool {
    match host.parse() {
        Ok(IpAddr::V4(address)) => address == Ipv4Addr::LOCALHOST,
        Ok(IpAddr::V6(address)) => address.is_loopback(),
        Err(_not_an_address) => host.eq_ignore_ascii_case("localhost"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn https(host: &str, port: u16) -> OriginPattern {
        OriginPattern { is_tls: true, host: host.to_owned(), port }
    }

    #[test]
    fn an_origin_needs_its_scheme_its_host_and_its_port() {
        let shop = https("shop.test", 443);

        assert!(shop.matches(true, "shop.test", 443));
        assert!(!shop.matches(false, "shop.test", 443));
        assert!(!shop.matches(true, "shop.test", 8443));
        assert!(!shop.matches(true, "api.shop.test", 443));
    }

    #[test]
    fn a_wildcard_covers_only_subdomains() {
        let tenants = https("*.shop.test", 443);

        assert!(tenants.matches(true, "a.b.shop.test", 443));
        for host in ["shop.test", "myshop.test", "a.shop.test.example"] {
            assert!(!tenants.matches(true, host, 443), "{host}");
        }
    }

    #[test]
    fn a_site_is_also_served_without_tls_and_under_the_other_names_of_localhost() {
        assert!(https("shop.test", 443).is_served_at("Shop.test.", 80));
        assert!(!https("shop.test", 443).is_served_at("shop.test", 8080));
        assert!(https("localhost", 8080).is_served_at("127.0.0.1", 8080));
        assert!(!https("localhost", 8080).is_served_at("127.0.0.2", 8080));
    }
}
