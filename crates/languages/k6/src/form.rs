//! Parses the text of flags and variables into JSON setting values.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde_json::{Map, Value, json};

use crate::duration::{InvalidDuration, parse_duration};
use crate::segment_bounds::{Bounds, BoundsError};

/// Maximum number of addresses in `--local-ips`, because the plan lists each one.
const ADDRESSES_MAX: u128 = 65_536;

/// The syntax of a setting's values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// `true` or `false`.
    Switch,
    /// A number from 0.
    Count,
    /// A duration.
    Time,
    /// Any string.
    Text,
    /// One of these words.
    OneOf(&'static [&'static str]),
    /// Comma-separated strings.
    List,
    /// One string per occurrence of the flag.
    Each,
    /// `10.0.0.0/8,::1/128`.
    Networks,
    /// `10.0.0.1,10.0.0.5-10.0.0.9,10.0.1.0/28`.
    Addresses,
    /// `avg,p(99)`.
    Stats,
    /// `10s:20,1m:0`.
    Stages,
    /// `name=value` in a flag, `name:value,name:value` in a variable.
    Tags,
    /// `ttl=5m,select=first`.
    Dns,
    /// `1/3:2/3`.
    Segment,
    /// `0,1/3,1`.
    Sequence,
    /// A JSON object, which neither a flag nor a variable can give.
    Object,
    /// A JSON array, which neither a flag nor a variable can give.
    Array,
    /// `tls1.2`, or an object with `min` and `max`. Neither a flag nor a variable can give it.
    TlsVersions,
    /// Any JSON value, which neither a flag nor a variable can give.
    Json,
}

/// A value that does not have the syntax of its setting.
#[derive(Debug, thiserror::Error)]
pub enum FormError {
    /// The text of a flag or a variable cannot be parsed.
    #[error("expected {expected}, not `{text}`")]
    Syntax {
        /// A description of the valid values.
        expected: &'static str,
        /// What was given.
        text: String,
    },
    /// A JSON value has the wrong type or content.
    #[error("expected {expected}, not {value}")]
    Mismatch {
        /// A description of the valid values.
        expected: String,
        /// What was given.
        value: Value,
    },
    /// A JSON value has the wrong type. The message omits the value, which may have a private key.
    #[error("expected {0}")]
    Type(&'static str),
    /// An item lacks its name or its value.
    #[error("expected NAME{separator}VALUE, not `{text}`")]
    Pair {
        /// The character between a name and its value.
        separator: char,
        /// What was given.
        text: String,
    },
    /// A duration in a flag is a bare number.
    #[error("`{0}` has no unit; write {0}s")]
    NoUnit(String),
    /// A stage is not `DURATION:VUS`.
    #[error("invalid stages `{0}`; write 10s:20,1m:0")]
    Stages(String),
    /// The ranges and networks have too many addresses together.
    #[error("expected at most {ADDRESSES_MAX} addresses")]
    TooManyAddresses,
    /// A duration is invalid.
    #[error(transparent)]
    Duration(InvalidDuration),
    /// An execution segment or a sequence of them is invalid.
    #[error(transparent)]
    Bounds(BoundsError),
}

impl FormError {
    fn syntax(expected: &'static str, text: &str) -> Self {
        Self::Syntax { expected, text: text.to_owned() }
    }
}

impl Form {
    /// Parses a flag from the text of each of its occurrences.
    ///
    /// # Errors
    ///
    /// If the text does not have this form.
    pub fn parse_flag(self, texts: &[&str]) -> Result<Value, FormError> {
        let last = texts.last().copied().unwrap_or_default();
        let value = match self {
            Self::Each => json!(texts),
            Self::List | Self::Networks | Self::Stages => self.parse_variable(&texts.join(","))?,
            Self::Tags => pairs(texts.iter().copied(), '=')?,
            // In a variable, a bare number would mean milliseconds.
            Self::Time if last != "0" && last.parse::<f64>().is_ok() => {
                return Err(FormError::NoUnit(last.to_owned()));
            }
            _ => self.parse_variable(last)?,
        };
        self.check(&value).map(|()| value)
    }

    /// Parses a variable. The result is not validated against this form.
    ///
    /// # Errors
    ///
    /// If the text cannot be parsed.
    pub fn parse_variable(self, text: &str) -> Result<Value, FormError> {
        let parts = || text.split(',').map(str::trim).filter(|part| !part.is_empty());
        match self {
            Self::Switch => match text.trim().to_ascii_lowercase().as_str() {
                "1" | "t" | "true" => Ok(json!(true)),
                "0" | "f" | "false" => Ok(json!(false)),
                _ => Err(FormError::syntax("true or false", text)),
            },
            Self::Count => serde_json::from_str(text.trim())
                .map(Value::Number)
                .map_err(|_other| FormError::syntax("a number", text)),
            Self::List | Self::Each | Self::Networks | Self::Stats => Ok(parts().collect()),
            Self::Addresses => Ok(json!(addresses(parts())?)),
            Self::Stages => parse_stages(text),
            Self::Tags => pairs(parts(), ':'),
            Self::Dns => pairs(parts(), '='),
            Self::Time
            | Self::Text
            | Self::OneOf(_)
            | Self::Segment
            | Self::Sequence
            | Self::Object
            | Self::Array
            | Self::TlsVersions
            | Self::Json => Ok(json!(text)),
        }
    }

    /// Whether a variable can give a value of this form.
    pub(crate) const fn has_text_syntax(self) -> bool {
        !matches!(self, Self::Object | Self::Array | Self::TlsVersions | Self::Json)
    }

    /// Validates a value against this form.
    pub(crate) fn check(self, value: &Value) -> Result<(), FormError> {
        let require = |is_valid: bool, expected: &str| {
            if is_valid {
                return Ok(());
            }
            Err(FormError::Mismatch { expected: expected.to_owned(), value: value.clone() })
        };

        match self {
            Self::Switch => require(value.is_boolean(), "true or false"),
            // `None` is less than any `Some`, so a value that is not a number fails.
            Self::Count => require(value.as_f64() >= Some(0.0), "a non-negative number"),
            Self::Time => parse_duration(value).map(drop).map_err(FormError::Duration),
            Self::Text => require(value.is_string(), "a string"),
            Self::OneOf(words) => {
                // An empty string selects the default.
                let is_allowed = |text: &str| text.is_empty() || words.contains(&text);
                require(value.as_str().is_some_and(is_allowed), &words.join(" or "))
            }

            Self::List | Self::Each | Self::Addresses => {
                require(is_list_of(value, |_| true), "a list")
            }
            Self::Networks => require(is_list_of(value, is_network), "networks such as 10.0.0.0/8"),
            Self::Stats => require(is_list_of(value, is_stat), "avg, min, med, max, count or p(N)"),
            Self::Stages => require(value.is_array(), "a list of stages"),

            Self::Tags => require(value.is_object(), "an object"),
            Self::Dns => require(is_dns_object(value), "ttl, select and policy"),
            Self::Segment => Bounds::of_segment(value).map(drop).map_err(FormError::Bounds),
            Self::Sequence => Bounds::of_sequence(value).map(drop).map_err(FormError::Bounds),

            Self::Object if !value.is_object() => {
                Err(FormError::Type("an object, as in { NAME: VALUE }"))
            }
            Self::Array if !value.is_array() => Err(FormError::Type("a list, as in [ VALUE ]")),
            Self::TlsVersions => require(
                is_tls_versions(value),
                "a version from tls1.0 to tls1.3, or an object with `min` and `max`",
            ),
            Self::Object | Self::Array | Self::Json => Ok(()),
        }
    }
}

/// Whether a value is a list of strings that are all valid.
fn is_list_of(value: &Value, is_valid: fn(&str) -> bool) -> bool {
    let Value::Array(items) = value else { return false };
    items.iter().all(|item| item.as_str().is_some_and(is_valid))
}

fn is_dns_object(value: &Value) -> bool {
    let Value::Object(dns) = value else { return false };
    dns.iter().all(|(key, value)| match key.as_str() {
        "ttl" => true,
        "select" | "policy" => value.is_string(),
        _ => false,
    })
}

fn is_tls_versions(value: &Value) -> bool {
    // An empty string selects the default.
    let is_version = |value: &Value| {
        ["", "tls1.0", "tls1.1", "tls1.2", "tls1.3"].iter().any(|name| value == name)
    };
    match value {
        Value::Object(_) => {
            [&value["min"], &value["max"]].iter().all(|bound| bound.is_null() || is_version(bound))
        }
        single => is_version(single),
    }
}

fn is_network(text: &str) -> bool {
    AddressRange::parse_network(text).is_some()
}

fn is_stat(text: &str) -> bool {
    hyperscale_metrics::Aggregate::of_trend_stat(text).is_some()
}

fn pairs<'a>(texts: impl Iterator<Item = &'a str>, separator: char) -> Result<Value, FormError> {
    let pair = |text: &str| match text.split_once(separator) {
        Some((name, value)) if !name.is_empty() && !value.is_empty() => {
            Ok((name.trim().to_owned(), json!(value.trim())))
        }
        Some(_) | None => Err(FormError::Pair { separator, text: text.to_owned() }),
    };
    texts.map(pair).collect::<Result<Map<_, _>, _>>().map(Value::Object)
}

/// `10s:20,1m:0` as k6's stages.
///
/// # Errors
///
/// If a stage is not `DURATION:VUS`.
pub fn parse_stages(text: &str) -> Result<Value, FormError> {
    let stage = |stage: &str| {
        let (duration, target) = stage.trim().split_once(':')?;
        Some(json!({ "duration": duration, "target": target.trim().parse::<u64>().ok()? }))
    };
    let all: Option<Vec<Value>> = text.split(',').map(stage).collect();
    all.map(Value::Array).ok_or_else(|| FormError::Stages(text.to_owned()))
}

fn number_of(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => address.to_bits().into(),
        IpAddr::V6(address) => address.to_bits(),
    }
}

/// Consecutive IP addresses as numbers, including both ends.
struct AddressRange {
    is_ipv4: bool,
    first: u128,
    last: u128,
}

impl AddressRange {
    /// Parses a network such as `10.0.0.0/8`.
    fn parse_network(text: &str) -> Option<Self> {
        let (address, prefix) = text.split_once('/')?;
        let address: IpAddr = address.parse().ok()?;
        let is_ipv4 = address.is_ipv4();

        let address_bits: u32 = if is_ipv4 { 32 } else { 128 };
        let host_bits = address_bits.checked_sub(prefix.parse().ok()?)?;
        let host_mask = 1u128.checked_shl(host_bits).map_or(u128::MAX, |size| size - 1);
        let number = number_of(address);
        Some(Self { is_ipv4, first: number & !host_mask, last: number | host_mask })
    }

    /// Parses a network, `FIRST-LAST` or a single address into the addresses that a host can have.
    fn parse_hosts(text: &str) -> Option<Self> {
        if let Some(mut network) = Self::parse_network(text) {
            // Skip the network and broadcast addresses of IPv4, which /31 and /32 do not have.
            if network.is_ipv4 && network.last - network.first > 1 {
                network.first += 1;
                network.last -= 1;
            }
            return Some(network);
        }

        let (first, last) = text.split_once('-').unwrap_or((text, text));
        let first: IpAddr = first.parse().ok()?;
        let last: IpAddr = last.parse().ok()?;
        if first.is_ipv4() != last.is_ipv4() || first > last {
            return None;
        }
        Some(Self { is_ipv4: first.is_ipv4(), first: number_of(first), last: number_of(last) })
    }
}

/// Lists every address of the items of `--local-ips`.
fn addresses<'a>(items: impl Iterator<Item = &'a str>) -> Result<Vec<IpAddr>, FormError> {
    let mut addresses = Vec::new();
    for item in items {
        let AddressRange { is_ipv4, first, last } = AddressRange::parse_hosts(item)
            .ok_or_else(|| FormError::syntax("an address, a range or a network", item))?;
        if (last - first).saturating_add(addresses.len() as u128) >= ADDRESSES_MAX {
            return Err(FormError::TooManyAddresses);
        }

        addresses.extend((first..=last).map(|number| match u32::try_from(number) {
            Ok(bits) if is_ipv4 => IpAddr::V4(Ipv4Addr::from_bits(bits)),
            Ok(_) | Err(_) => IpAddr::V6(Ipv6Addr::from_bits(number)),
        }));
    }
    Ok(addresses)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stages_are_read_as_k6_writes_them() {
        let expected =
            json!([{ "duration": "10s", "target": 20 }, { "duration": "1m", "target": 0 }]);
        assert_eq!(parse_stages("10s:20, 1m:0").unwrap(), expected);
        assert!(parse_stages("10s").unwrap_err().to_string().contains("10s:20"));
    }

    #[test]
    fn local_addresses_are_single_ones_ranges_and_networks() {
        let read = |text| Form::Addresses.parse_variable(text);

        let expected = json!(["::1", "127.0.0.8", "127.0.0.9", "127.0.1.1", "127.0.1.2"]);
        assert_eq!(read("::1,127.0.0.8-127.0.0.9,127.0.1.0/30").unwrap(), expected);
        for bad in ["::/0", "127.0.0.9-127.0.0.8", "127.0.0.1-::1", "127.0.0.1/33"] {
            assert!(read(bad).is_err(), "{bad}");
        }
    }
}
