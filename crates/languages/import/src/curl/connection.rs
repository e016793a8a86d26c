//! Translates the options for connections: TLS, the HTTP version, proxies, and name resolution.
//!
//! curl takes them for each command, but a test has one set of them under `defaults`, which all its
//! requests share.

use std::net::IpAddr;

use super::context::CommandContext;
use super::options::nonzero_millis;
use crate::model::Test;
use crate::secrets;
use crate::text::Text;
use crate::yaml::{Settings, Yaml};

/// The value of `--resolve`.
pub(super) struct StaticHost {
    /// A name in lower case, or `*` for all hosts.
    host: String,
    port: u16,
    pub(super) addresses: Yaml,
}

impl StaticHost {
    /// Parses `[+]HOST:PORT:ADDRESS[,ADDRESS]…`.
    pub(super) fn parse(value: &str) -> Option<Self> {
        let (host, rest) = value.trim_start_matches('+').split_once(':')?;
        let (port, address_list) = rest.split_once(':')?;

        let mut addresses = Vec::new();
        for address in address_list.split(',') {
            let address: IpAddr = address.trim_matches(['[', ']']).parse().ok()?;
            addresses.push(Yaml::Text(address.to_string()));
        }

        let port = port.parse().ok()?;
        Some(Self { host: host.to_lowercase(), port, addresses: Yaml::List(addresses) })
    }

    pub(super) fn applies_to(&self, host: &str, port: Option<u16>) -> bool {
        (self.host == host || self.host == "*") && Some(self.port) == port
    }
}

/// A key with its value, for one of the sections under `defaults`.
struct Setting {
    section: for<'t> fn(&'t mut Test<'_>) -> &'t mut Settings,
    key: &'static str,
    value: Yaml,
}

impl Setting {
    fn http(key: &'static str, value: Yaml) -> Self {
        Self { section: |test| &mut test.http, key, value }
    }

    fn net(key: &'static str, value: Yaml) -> Self {
        Self { section: |test| &mut test.net, key, value }
    }

    fn tls(key: &'static str, value: Yaml) -> Self {
        Self { section: |test| &mut test.tls, key, value }
    }
}

/// Adds the setting for an option to the test's defaults, and returns its key. Returns `None` if
/// the option is of another kind, or if a test cannot express its value. The keys are counted, to
/// report settings that only some commands ask for. `option` is a long name without the dashes.
pub(super) fn add_shared_setting(
    context: &mut CommandContext<'_, '_>,
    option: &str,
    value: &Text,
) -> Option<&'static str> {
    // A switch has an empty value, which counts as a literal.
    let value = value.as_literal()?;
    let setting = match option {
        "insecure" => Setting::tls("insecure", Yaml::plain(true)),
        "tlsv1.3" => Setting::tls("min", string("1.3")),
        "tls-max" if matches!(value, "1.2" | "1.3") => Setting::tls("max", string(value)),

        "http1.1" => Setting::http("version", string("1.1")),
        // With this option, curl still falls back to HTTP/1.1.
        "http2" => Setting::http("version", string("auto")),
        "http2-prior-knowledge" => Setting::http("version", string("2")),
        "http3-only" => Setting::http("version", string("3")),
        "connect-timeout" => Setting::http("connect_timeout", Yaml::millis(nonzero_millis(value)?)),

        "ipv4" => Setting::net("dns", Yaml::map([("family", string("v4"))])),
        "ipv6" => Setting::net("dns", Yaml::map([("family", string("v6"))])),
        "proxy" => Setting::net("proxy", proxy_url(context.test, value)?),
        _ => return None,
    };

    // If an earlier command has set another value, that value stays, and the report says so.
    context.test.share_setting(context.place, setting.key, setting.value, setting.section);
    Some(setting.key)
}

fn string(text: &str) -> Yaml {
    Yaml::Text(text.to_owned())
}

/// Returns the URL of a proxy, with its credentials moved into secrets.
fn proxy_url(test: &mut Test<'_>, proxy: &str) -> Option<Yaml> {
    let url = if proxy.contains("://") { proxy.to_owned() } else { format!("http://{proxy}") };

    // The port is required, because curl's default of 1080 is not that of an HTTP URL.
    let parsed = url::Url::parse(&url).ok()?;
    if !matches!(parsed.scheme(), "http" | "socks5") || parsed.port().is_none() {
        return None;
    }
    Some(Yaml::Text(secrets::extract_from_text(test, &url).to_template()))
}
