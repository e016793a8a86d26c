//! Target rules and static addresses of hosts.

use std::fmt;
// Addresses as values; nothing here opens a socket.
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// A static IP address for a host name, with an optional port that overrides the URL's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Address {
    ip: IpAddr,
    port: Option<u16>,
}

/// The text is not an IP address with an optional port.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid address `{0}`: expected an IP address such as `10.0.0.7`, or `10.0.0.7:8443`")]
pub struct ParseAddressError(String);

impl Address {
    /// The socket address for a request to `port`.
    #[must_use]
    pub const fn at(self, port: u16) -> SocketAddr {
        SocketAddr::new(
            self.ip,
            match self.port {
                Some(own) => own,
                None => port,
            },
        )
    }
}

impl FromStr for Address {
    type Err = ParseAddressError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Ok(ip) = text.parse() {
            return Ok(Self { ip, port: None });
        }
        let whole: SocketAddr = text.parse().map_err(|_bad| ParseAddressError(text.to_owned()))?;
        Ok(Self { ip: whole.ip(), port: Some(whole.port()) })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.port {
            Some(port) => SocketAddr::new(self.ip, port).fmt(f),
            None => self.ip.fmt(f),
        }
    }
}

impl TryFrom<String> for Address {
    type Error = ParseAddressError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<Address> for String {
    fn from(address: Address) -> Self {
        address.to_string()
    }
}

/// Hosts and ports, such as `*.example.com`, `10.0.0.0/8:443` or `*:25`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct TargetRule {
    hosts: Hosts,
    port: Option<u16>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Hosts {
    All,
    /// One name, in lower case.
    Name(String),
    /// All subdomains: the suffix in lower case, with its leading dot.
    Subdomains(String),
    Network {
        address: IpAddr,
        bits: u8,
    },
}

/// The text is not a valid target rule.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid target `{0}`: expected a name, an IP address or a network, optionally with a port, such as \
     `*.example.com`, `10.0.0.0/8:443`, `[fd00::]/8:443` or `*:25`"
)]
pub struct ParseTargetRuleError(String);

impl FromStr for TargetRule {
    type Err = ParseTargetRuleError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        parse(text).ok_or_else(|| ParseTargetRuleError(text.to_owned()))
    }
}

/// Parses `host[/prefix length][:port]`.
fn parse(text: &str) -> Option<TargetRule> {
    // An IPv6 address without brackets has colons of its own and no port.
    let is_bare_ipv6 = !text.starts_with('[') && text.matches(':').count() > 1;
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !is_bare_ipv6 && !port.contains(']') => {
            (host, Some(port.parse().ok()?))
        }
        _ => (text, None),
    };
    let (host, bits) = match host.split_once('/') {
        Some((host, bits)) => (host, Some(bits.parse::<u8>().ok()?)),
        None => (host, None),
    };

    let address = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    let hosts = if let Ok(address) = address.parse::<IpAddr>() {
        parse_network(address, bits)?
    } else if bits.is_none() {
        parse_name_pattern(host)?
    } else {
        return None;
    };
    Some(TargetRule { hosts, port })
}

/// Without a prefix length, the network is the single address.
fn parse_network(address: IpAddr, bits: Option<u8>) -> Option<Hosts> {
    let address_bits = if address.is_ipv4() { 32 } else { 128 };
    let bits = bits.unwrap_or(address_bits);
    (bits <= address_bits).then_some(Hosts::Network { address, bits })
}

/// Parses `*`, `*.example.com`, or `example.com`.
fn parse_name_pattern(pattern: &str) -> Option<Hosts> {
    if pattern == "*" {
        return Some(Hosts::All);
    }

    let name = pattern.trim_end_matches('.').to_ascii_lowercase();
    match name.strip_prefix("*.") {
        Some(parent) if is_host_name(parent) => Some(Hosts::Subdomains(format!(".{parent}"))),
        None if is_host_name(&name) => Some(Hosts::Name(name)),
        Some(_) | None => None,
    }
}

fn is_host_name(name: &str) -> bool {
    !name.is_empty()
        && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.'))
}

impl fmt::Display for TargetRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.hosts {
            Hosts::All => f.write_str("*")?,
            Hosts::Name(name) => f.write_str(name)?,
            Hosts::Subdomains(suffix) => write!(f, "*{suffix}")?,
            Hosts::Network { address: IpAddr::V4(address), bits } => write!(f, "{address}/{bits}")?,
            Hosts::Network { address: IpAddr::V6(address), bits } => {
                write!(f, "[{address}]/{bits}")?;
            }
        }
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

impl TryFrom<String> for TargetRule {
    type Error = ParseTargetRuleError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<TargetRule> for String {
    fn from(rule: TargetRule) -> Self {
        rule.to_string()
    }
}

impl TargetRule {
    pub(crate) const fn has_port(&self) -> bool {
        self.port.is_some()
    }

    /// Whether the rule matches a host. A network matches only if `address` is known.
    #[must_use]
    pub fn matches(&self, host: &str, address: Option<IpAddr>, port: u16) -> bool {
        let name = || host.trim_end_matches('.').to_ascii_lowercase();
        let is_host = match &self.hosts {
            Hosts::All => true,
            Hosts::Name(known) => name() == *known,
            Hosts::Subdomains(suffix) => name().ends_with(suffix.as_str()),
            Hosts::Network { address: network, bits } => {
                address.is_some_and(|address| is_within(address, *network, *bits))
            }
        };
        is_host && self.port.is_none_or(|known| known == port)
    }

    /// Whether it matches IP addresses instead of names.
    #[must_use]
    pub const fn is_network(&self) -> bool {
        matches!(self.hosts, Hosts::Network { .. })
    }
}

/// Whether an address has the same family and the same first `bits` bits as a network.
fn is_within(address: IpAddr, network: IpAddr, bits: u8) -> bool {
    // IPv4 addresses move to the top of 128 bits, so that one comparison serves both families.
    let of_v4 = |address: Ipv4Addr| u128::from(address.to_bits()) << 96;
    let (address, network) = match (address, network) {
        (IpAddr::V4(address), IpAddr::V4(network)) => (of_v4(address), of_v4(network)),
        (IpAddr::V6(address), IpAddr::V6(network)) => (address.to_bits(), network.to_bits()),
        (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => return false,
    };
    bits == 0 || (address ^ network) >> (128 - u32::from(bits)) == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_its_own_port_or_that_of_the_url() {
        for (text, expected) in [
            ("10.0.0.7", "10.0.0.7:80"),
            ("10.0.0.7:8443", "10.0.0.7:8443"),
            ("::1", "[::1]:80"),
            ("[::1]:8443", "[::1]:8443"),
        ] {
            let address: Address = text.parse().unwrap();
            assert_eq!(
                (address.at(80).to_string(), address.to_string()),
                (expected.into(), text.into())
            );
        }
        assert!("example.com:80".parse::<Address>().is_err());
    }
}
