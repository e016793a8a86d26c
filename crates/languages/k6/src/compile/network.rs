//! Translates k6's options for connections and DNS into the settings of a plan.

use std::time::Duration;

use hyperscale_plan::{Dns, DnsFamily, DnsSelect, NetSettings, Plan};
use hyperscale_protocol_http::{Cookies, HttpSettings};
use serde_json::Value;

use crate::duration::parse_duration_option;
use crate::error::OptionsError;
use crate::table::{Values, entries, is_true};

/// Applies the network options of a script, except for those of TLS.
pub(super) fn apply_options(plan: &mut Plan, options: &Values) -> Result<(), OptionsError> {
    apply_http_options(plan, options)?;

    let net = &mut plan.net;
    net.renews_connections = is_true(options, "noVUConnectionReuse");
    add_hosts(net, options)?;
    add_blocked_targets(net, options)?;
    if let Some(Value::Object(dns)) = options.get("dns") {
        net.dns = dns_settings(dns)?;
    }
    Ok(())
}

fn apply_http_options(plan: &mut Plan, options: &Values) -> Result<(), OptionsError> {
    let mut http = HttpSettings::read(&plan.protocols)?;
    // k6 asks for compressed responses only if the script sets the header itself.
    http.compression = false;
    http.cookies =
        if is_true(options, "noCookiesReset") { Cookies::PerVu } else { Cookies::PerIteration };
    if is_true(options, "noConnectionReuse") {
        http.max_requests = Some(1);
    }
    http.write(&mut plan.protocols);
    Ok(())
}

fn add_hosts(net: &mut NetSettings, options: &Values) -> Result<(), OptionsError> {
    for (name, address) in entries(options, "hosts") {
        let text = address.as_str().unwrap_or_default();
        let address =
            text.parse().map_err(|cause| OptionsError::Host { name: name.clone(), cause })?;
        // An address from `--set` takes precedence.
        net.resolve.entry(name.to_ascii_lowercase()).or_insert_with(|| vec![address]);
    }
    Ok(())
}

fn add_blocked_targets(net: &mut NetSettings, options: &Values) -> Result<(), OptionsError> {
    for option in ["blockHostnames", "blacklistIPs"] {
        for rule in options.get(option).and_then(Value::as_array).into_iter().flatten() {
            let rule = rule.as_str().unwrap_or_default().parse();
            net.blocked.push(rule.map_err(|cause| OptionsError::BlockedTarget { option, cause })?);
        }
    }
    Ok(())
}

/// Translates k6's `dns` option. The default TTL is five minutes.
fn dns_settings(dns: &Values) -> Result<Dns, OptionsError> {
    let word = |name: &str| dns.get(name).and_then(Value::as_str).map(str::to_ascii_lowercase);
    let ttl = match dns.get("ttl") {
        Some(Value::String(text)) if text == "inf" => None,
        Some(ttl) => Some(parse_duration_option("`dns.ttl`", ttl)?),
        None => Some(Duration::from_secs(300)),
    };

    let select = match word("select").as_deref() {
        Some("first") => DnsSelect::First,
        Some("roundrobin") => DnsSelect::RoundRobin,
        Some("random") | None => DnsSelect::Random,
        Some(other) => return Err(OptionsError::Dns { key: "select", value: other.to_owned() }),
    };

    let (family, prefer) = match word("policy").as_deref() {
        Some("onlyipv4") => (DnsFamily::V4, DnsFamily::Auto),
        Some("onlyipv6") => (DnsFamily::V6, DnsFamily::Auto),
        Some("preferipv4") => (DnsFamily::Auto, DnsFamily::V4),
        Some("preferipv6") => (DnsFamily::Auto, DnsFamily::V6),
        Some("any") | None => (DnsFamily::Auto, DnsFamily::Auto),
        Some(other) => return Err(OptionsError::Dns { key: "policy", value: other.to_owned() }),
    };
    Ok(Dns { family, prefer, select, ttl })
}

/// Adds the addresses of `--local-ips`.
pub(super) fn add_source_addresses(
    net: &mut NetSettings,
    addresses: &[&str],
) -> Result<(), OptionsError> {
    for &text in addresses {
        let address = text
            .parse()
            .map_err(|cause| OptionsError::LocalAddress { address: text.to_owned(), cause })?;
        net.source_ips.push(address);
    }
    Ok(())
}
