//! `--out k6-statsd`: our outputs `statsd` and `datadog`, with the settings of xk6-output-statsd.

use hyperscale_outputs::{SettingsError, Variables};

pub(super) const KIND: &str = "k6-statsd";

const ADDRESS: &str = "K6_STATSD_ADDR";
const DEFAULT_ADDRESS: &str = "localhost:8125";

/// Returns the value of `--out` that the variables ask for. The argument overrides their address.
pub(super) fn translate(
    argument: &str,
    variables: &mut Variables,
) -> Result<String, SettingsError> {
    variables.set(ADDRESS, argument);
    let address = variables.text(ADDRESS).unwrap_or_else(|| DEFAULT_ADDRESS.to_owned());
    // In Go, an address such as `:8125` is on this machine.
    let host = if address.starts_with(':') { "localhost" } else { "" };
    let kind = if variables.flag("K6_STATSD_ENABLE_TAGS")? { "datadog" } else { "statsd" };

    variables.warn(
        "this output sends statistics such as `hyperscale.….p95`, and not samples such as \
         `k6.http_req_duration`; adapt your dashboards"
            .to_owned(),
    );
    variables.warn_if_set("K6_STATSD_NAMESPACE", "all names begin with `hyperscale.`");
    variables.warn_if_set("K6_STATSD_PUSH_INTERVAL", "metrics are sent every second");
    variables.warn_if_set("K6_STATSD_BUFFER_SIZE", "each datagram is filled");
    variables.warn_if_set("K6_STATSD_TAG_BLOCKLIST", "this output has its own tags");
    variables.warn_of_unread("K6_STATSD_");
    Ok(format!("{kind}={host}{address}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_variables_choose_the_address_and_the_dialect() {
        let translated = |argument, variables: &[(&str, &str)]| {
            let pairs = variables.iter().map(|&(name, value)| (name.into(), value.into()));
            translate(argument, &mut pairs.collect()).unwrap()
        };

        assert_eq!(translated("", &[]), "statsd=localhost:8125");
        assert_eq!(translated("", &[(ADDRESS, ":9")]), "statsd=localhost:9");
        assert_eq!(translated("b:2", &[(ADDRESS, "a:1")]), "statsd=b:2");
        assert_eq!(translated("a:1", &[("K6_STATSD_ENABLE_TAGS", "true")]), "datadog=a:1");
    }
}
