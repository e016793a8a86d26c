//! `defaults`: the settings of requests, connections, DNS and TLS.

use std::str::FromStr;
use std::time::Duration;

use hyperscale_plan::expr::Template;
use hyperscale_plan::{Dns, DnsFamily, DnsSelect, NetSettings, Tls, TlsVersion};
use hyperscale_protocol_http::{
    Connections, Cookies, HttpSettings, HttpVersion, POOL_MAX, REDIRECTS_MAX,
};

use super::Compiler;
use super::fields::Fields;
use super::headers::header_node;
use crate::consts::{Consts, expected};
use crate::diagnostics::Draft;
use crate::yaml::Node;

const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);
const REDIRECTS_DEFAULT: u32 = 5;
/// Maximum number of pooled connections per core and host.
const POOL_DEFAULT: u32 = 100;

impl<'n> Compiler<'n> {
    /// Reads what steps inherit. Headers and credentials stay nodes and are compiled with each
    /// step, because their placeholders refer to the variables of that step's workflow.
    pub(super) fn read_request_defaults(&mut self, file: Fields<'n>) {
        let fields = file.below("defaults");
        self.defaults.timeout =
            self.read(fields.get("timeout"), Consts::positive_duration).unwrap_or(TIMEOUT_DEFAULT);
        let redirects = fields.below("http").get("redirects");
        self.defaults.redirects =
            self.read_integer(redirects, 0, REDIRECTS_MAX).unwrap_or(REDIRECTS_DEFAULT);
        self.defaults.referer = fields.below("http").get("referer");
        self.defaults.pause_node = fields.get("pause");
        self.defaults.like = fields.below("http").get("like");
        self.defaults.headers = fields.get("headers");
        self.defaults.timeout_node = fields.get("timeout");
        self.defaults.redirects_node = redirects;

        // `auth` wins over a header, unless only the header comes from the command line.
        let header = header_node(fields.below("headers"), "authorization");
        let has_new_header = header.is_some_and(|node| self.is_overridden(node));
        self.defaults.auth =
            fields.get("auth").filter(|auth| !has_new_header || self.is_overridden(auth));
    }

    /// Reads the settings in `defaults.http` that apply to the whole test. A step can still bypass
    /// the VU's cookies with its own `cookies: false`.
    pub(super) fn http_settings(&mut self, file: Fields<'n>) -> HttpSettings {
        let standard = HttpSettings::default();
        let http = file.below("defaults").below("http");

        HttpSettings {
            version: match self.read_choice(http.get("version")).as_deref() {
                Some("1.1") => HttpVersion::V1,
                Some("2") => HttpVersion::V2,
                Some("3") => HttpVersion::V3,
                _ => HttpVersion::Auto,
            },
            connections: self.connections(http),
            min_connections: self.min_connections(http),

            // The next three settings limit the reuse of one connection.
            max_requests: self.read(http.get("max_requests"), |consts, node| {
                consts.count_within(node, 1, u64::MAX)
            }),
            max_age: self.read(http.get("max_age"), Consts::positive_duration),
            idle: self.read(http.get("idle"), Consts::positive_duration),

            cookies: match self.read_choice(http.get("cookies")).as_deref() {
                // The key also takes a boolean, which `read_choice` returns as it is spelled.
                Some("false" | "False" | "FALSE") => Cookies::Off,
                Some("per-vu") => Cookies::PerVu,
                Some("per-iteration") => Cookies::PerIteration,
                // With `true` or no value, cookies last for one iteration under an arrival rate,
                // and for the life of the VU under other loads.
                _ => standard.cookies,
            },
            compression: self
                .read(http.get("compression"), Consts::bool)
                .unwrap_or(standard.compression),

            // This comes from `observe`. It is the sampled fraction of traces in parts per million,
            // or `None` to send no `traceparent` header.
            traces: self.traces(file),
        }
    }

    fn connections(&mut self, http: Fields<'n>) -> Connections {
        let is_pool = self.read_choice(http.get("connections")).as_deref() == Some("pool");
        let size = self.read_integer(http.get("pool_size"), 1, POOL_MAX);
        if is_pool {
            return Connections::Pool { size: size.unwrap_or(POOL_DEFAULT) };
        }

        if let Some((key, _)) = http.entry("pool_size") {
            let draft = Draft::error(key.span, "`pool_size` requires `connections: pool`");
            self.collector.push(draft.link("http"));
        }
        Connections::PerVu
    }

    fn min_connections(&mut self, http: Fields<'n>) -> Option<u32> {
        let (key, node) = http.entry("min_connections")?;
        if self.read_choice(http.get("connections")).as_deref() == Some("pool") {
            let message = "`min_connections` has no effect with `connections: pool`";
            self.collector.push(Draft::error(key.span, message).link("http"));
        }
        self.read_integer(Some(node), 1, POOL_MAX)
    }

    /// Reads the settings of the network layer, which come from three sections of `defaults`.
    pub(super) fn net_settings(&mut self, file: Fields<'n>) -> NetSettings {
        let standard = NetSettings::default();
        let http = file.below("defaults").below("http");
        let net = file.below("defaults").below("net");
        let tls = file.below("defaults").below("tls");
        // This key is under `http`, but it also limits the connections of other protocols.
        let connect_timeout = self.read(http.get("connect_timeout"), Consts::positive_duration);
        let tls_timeout = self.read(tls.get("handshake_timeout"), Consts::positive_duration);

        NetSettings {
            connect_timeout: connect_timeout.unwrap_or(standard.connect_timeout),
            tls_timeout: tls_timeout.unwrap_or(standard.tls_timeout),
            first_byte_timeout: self
                .read(http.get("first_byte_timeout"), Consts::positive_duration),
            source_ips: self.addresses(net.get("source_ips")),
            // These hosts get fixed addresses instead of a DNS lookup.
            resolve: net
                .below("resolve")
                .iter()
                .map(|(host, _, node)| (host.to_ascii_lowercase(), self.addresses(Some(node))))
                .collect(),
            dns: self.dns(net.below("dns")),
            proxy: net.get("proxy").and_then(|node| self.proxy(node)),
            no_proxy: self.proxy_exceptions(net.get("no_proxy")),
            tls: self.tls(tls),
            // These are set later, because they depend on the workflows.
            bandwidth: None,
            replaced: Vec::new(),
            credential_origins: Vec::new(),
            // Test files have no keys to close connections after each iteration, or to block
            // targets.
            renews_connections: false,
            blocked: Vec::new(),
        }
    }

    fn addresses<A: FromStr>(&mut self, node: Option<&Node>) -> Vec<A> {
        let Some(texts) = self.read(node, Consts::texts) else { return Vec::new() };
        let mut addresses = Vec::new();
        for (text, node) in texts {
            match text.parse() {
                Ok(address) => addresses.push(address),
                Err(_) => {
                    let draft = expected(node, "an IP address such as `10.0.0.7`");
                    self.collector.push_once(draft.link("network"));
                }
            }
        }
        addresses
    }

    fn dns(&mut self, fields: Fields<'n>) -> Dns {
        Dns {
            family: match self.read_choice(fields.get("family")).as_deref() {
                Some("v4") => DnsFamily::V4,
                Some("v6") => DnsFamily::V6,
                _ => DnsFamily::Auto,
            },
            prefer: DnsFamily::Auto,
            select: match self.read_choice(fields.get("select")).as_deref() {
                Some("first") => DnsSelect::First,
                Some("random") => DnsSelect::Random,
                _ => DnsSelect::RoundRobin,
            },
            ttl: self.read(fields.get("ttl"), Consts::duration),
        }
    }

    fn tls(&mut self, fields: Fields<'n>) -> Tls {
        let min = self.tls_version(fields.get("min"));
        let max = self.tls_version(fields.get("max"));
        if max.is_some_and(|max| max < min.unwrap_or(TlsVersion::V1_2))
            && let Some((key, _)) = fields.entry("max")
        {
            self.error(key.span, "`max` is lower than `min`");
        }

        let identity = self.client_identity(fields, "defaults.tls");
        let (cert, key_secret) =
            identity.map(|identity| (identity.chain, identity.key_secret)).unzip();
        Tls {
            ca: self.trusted_certificates(fields),
            cert,
            key_secret,
            certs: self.host_certificates(fields),
            // Test files have no key to choose cipher suites.
            ciphers: Vec::new(),
            server_name: self.read(fields.get("server_name"), Consts::text),
            min,
            max,
            insecure: self.read(fields.get("insecure"), Consts::bool).unwrap_or(false),
            resume: self.read(fields.get("resume"), Consts::bool).unwrap_or(false),
        }
    }

    fn tls_version(&mut self, node: Option<&Node>) -> Option<TlsVersion> {
        match self.read_choice(node)?.as_str() {
            "1.0" => Some(TlsVersion::V1_0),
            "1.1" => Some(TlsVersion::V1_1),
            "1.2" => Some(TlsVersion::V1_2),
            "1.3" => Some(TlsVersion::V1_3),
            _ => None,
        }
    }

    /// Compiles a setting that may read secrets, which are otherwise only in scope for steps.
    pub(super) fn setting_with_secrets(&mut self, node: &Node) -> Option<Template> {
        self.runtime.secrets.clone_from(&self.secret_names);
        self.template_without_warnings(node)
    }
}
