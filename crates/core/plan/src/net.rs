//! Settings for opening connections: timeouts, names, proxy, and TLS.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::bandwidth::BandwidthLimits;
use crate::omit::is_default;
use crate::origin::OriginPattern;
use crate::target::{Address, TargetRule};

/// Network settings, which apply to every protocol.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct NetSettings {
    /// Maximum time to connect.
    pub connect_timeout: Duration,
    /// Maximum time for the TLS handshake.
    pub tls_timeout: Duration,
    /// Maximum time to first byte; the timeout of the request if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_byte_timeout: Option<Duration>,
    /// Local addresses to send from, in turn.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub source_ips: Vec<std::net::IpAddr>,
    /// Static addresses that override DNS, by `name`, `name:port`, or `*.name` for all subdomains.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub resolve: BTreeMap<String, Vec<Address>>,
    /// Close the connections of a VU's requests after each iteration.
    #[serde(default, skip_serializing_if = "is_default")]
    pub renews_connections: bool,
    /// Targets that requests must not reach.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub blocked: Vec<TargetRule>,
    /// The origins that an override has replaced, and that must get no load.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replaced: Vec<OriginPattern>,
    /// The only origins that get the test's default credentials.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub credential_origins: Vec<OriginPattern>,
    /// DNS settings.
    pub dns: Dns,
    /// The proxy for all TCP connections.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<Proxy>,
    /// Targets that are reached without a proxy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub no_proxy: Vec<TargetRule>,
    /// The bandwidth of each VU, if any workflow has a limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bandwidth: Option<Box<BandwidthLimits>>,
    /// TLS settings.
    pub tls: Tls,
}

impl Default for NetSettings {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(10),
            tls_timeout: Duration::from_secs(10),
            first_byte_timeout: None,
            source_ips: Vec::new(),
            resolve: BTreeMap::new(),
            renews_connections: false,
            blocked: Vec::new(),
            replaced: Vec::new(),
            credential_origins: Vec::new(),
            dns: Dns::default(),
            proxy: None,
            no_proxy: Vec::new(),
            bandwidth: None,
            tls: Tls::default(),
        }
    }
}

impl NetSettings {
    /// Names of the secrets that connections need.
    pub fn secrets(&self) -> impl Iterator<Item = &String> {
        let of_proxy = self.proxy.iter().flat_map(|proxy| &proxy.credentials_secret);
        let of_hosts = self.tls.certs.iter().map(|entry| &entry.key_secret);
        self.tls.key_secret.iter().chain(of_hosts).chain(of_proxy)
    }

    /// The static addresses of a host. The most specific entry wins.
    #[must_use]
    pub fn addresses_of(&self, host: &str, port: u16) -> Option<&[Address]> {
        if self.resolve.is_empty() {
            return None;
        }

        let entry = |name: &str| {
            self.resolve.get(&format!("{name}:{port}")).or_else(|| self.resolve.get(name))
        };
        let found = if host.contains(':') {
            // An IPv6 address may be listed with or without brackets.
            entry(&format!("[{host}]")).or_else(|| self.resolve.get(host))
        } else {
            let mut parents = host.match_indices('.').map(|(dot, _)| format!("*{}", &host[dot..]));
            entry(host).or_else(|| parents.find_map(|parent| entry(&parent)))
        };
        found.map(Vec::as_slice)
    }
}

/// A forward proxy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proxy {
    /// Its host, without brackets.
    pub host: String,
    /// Its port.
    pub port: u16,
    /// Its protocol.
    #[serde(default, skip_serializing_if = "is_default")]
    pub kind: ProxyKind,
    /// The name of the secret that holds `user:password`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials_secret: Option<String>,
}

/// The protocol of a proxy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProxyKind {
    /// A web proxy, with `CONNECT` for tunnels.
    #[default]
    Connect,
    /// SOCKS5 (RFC 1928).
    Socks5,
}

/// DNS settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Dns {
    /// Allowed address family.
    pub family: DnsFamily,
    /// Address family that connections try first.
    #[serde(default, skip_serializing_if = "is_default")]
    pub prefer: DnsFamily,
    /// Selection among several addresses.
    pub select: DnsSelect,
    /// Time to cache DNS responses; the whole test if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl: Option<Duration>,
}

/// An IP address family.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DnsFamily {
    /// Both IPv4 and IPv6.
    #[default]
    Auto,
    /// IPv4 only.
    V4,
    /// IPv6 only.
    V6,
}

/// The selection among several addresses of a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DnsSelect {
    /// The first.
    First,
    /// Each in turn.
    #[default]
    RoundRobin,
    /// A random one.
    Random,
}

/// TLS settings for connections to the target.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Tls {
    /// Trusted certificates (PEM) instead of the system's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// The client's certificate chain (PEM).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cert: Option<String>,
    /// The name of the secret that holds the client's key (PEM).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_secret: Option<String>,
    /// More client certificates, which replace `cert` for some servers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub certs: Vec<HostCertificate>,
    /// The IANA names of the cipher suites to offer up to TLS 1.2, instead of the default ones.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ciphers: Vec<String>,
    /// The name for SNI and certificate verification, instead of the URL's host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_name: Option<String>,
    /// The lowest version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min: Option<TlsVersion>,
    /// The highest version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max: Option<TlsVersion>,
    /// Skip certificate verification.
    #[serde(default)]
    pub insecure: bool,
    /// Let a VU resume its own sessions.
    #[serde(default, skip_serializing_if = "is_default")]
    pub resume: bool,
}

impl Tls {
    /// Returns the index of the first entry of `certs` that names this host.
    #[must_use]
    pub fn certificate_index(&self, host: &str) -> Option<usize> {
        self.certs.iter().position(|entry| entry.is_for(host))
    }

    /// Returns the settings for a result of [`Self::certificate_index`]. That entry replaces
    /// `cert`, and `certs` keeps only the entries without hosts.
    #[must_use]
    pub fn with_certificate(&self, index: Option<usize>) -> Self {
        let mut settings = self.clone();
        if let Some(entry) = index.and_then(|index| self.certs.get(index)) {
            settings.cert = Some(entry.cert.clone());
            settings.key_secret = Some(entry.key_secret.clone());
        }
        settings.certs.retain(|entry| entry.hosts.is_empty());
        settings
    }
}

/// A client certificate for some servers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostCertificate {
    /// Target rules without ports. An entry without any is for the servers that accept its CA,
    /// but not that of the certificate which they would otherwise get.
    pub hosts: Vec<String>,
    /// The certificate chain (PEM).
    pub cert: String,
    /// The name of the secret that holds the key (PEM).
    pub key_secret: String,
}

impl HostCertificate {
    /// Returns whether a pattern is valid in `hosts`.
    #[must_use]
    pub fn is_host_pattern(pattern: &str) -> bool {
        pattern.parse::<TargetRule>().is_ok_and(|rule| !rule.has_port())
    }

    fn is_for(&self, host: &str) -> bool {
        const ANY_PORT: u16 = 0;

        self.hosts.iter().any(|pattern| {
            let rule = pattern.parse::<TargetRule>();
            rule.is_ok_and(|rule| rule.matches(host, host.parse().ok(), ANY_PORT))
        })
    }
}

/// A version of TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TlsVersion {
    /// TLS 1.0.
    #[serde(rename = "1.0")]
    V1_0,
    /// TLS 1.1.
    #[serde(rename = "1.1")]
    V1_1,
    /// TLS 1.2.
    #[serde(rename = "1.2")]
    V1_2,
    /// TLS 1.3.
    #[serde(rename = "1.3")]
    V1_3,
}
