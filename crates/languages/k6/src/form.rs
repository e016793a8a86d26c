//! Parses the text of flags and variables into JSON setting values.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde_json::{Map, Value, json};

use crate::duration::time;
use crate::segment_bounds::Bounds;

/// Maximum number of addresses in `--local-ips`, because the plan lists each one.
const ADDRESSES_MAX: u128 = 65_536;

/// The syntax of a setting's values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// `true` or `false`.
    Switch,
    /// A whole number.
    Count,
    /// A duration.
    Time,
    /// Any text.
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
    /// JSON that neither a flag nor a variable can give.
    Structure,
}

impl Form {
    /// Parses a flag from the text of each of its occurrences.
    ///
    /// # Errors
    ///
    /// Returns a message with the expected syntax.
    pub fn of_flag(self, texts: &[&str]) -> Result<Value, String> {
        let last = texts.last().copied().unwrap_or_default();
        let value = match self {
            Self::Each => json!(texts),
            Self::List | Self::Networks | Self::Stages => self.of_variable(&texts.join(","))?,
            Self::Tags => pairs(texts.iter().copied(), '=')?,
            // In a variable, a bare number would mean milliseconds.
            Self::Time if last != "0" && last.parse::<f64>().is_ok() => {
                return Err(format!("`{last}` has no unit; write {last}s"));
            }
            _ => self.of_variable(last)?,
        };
        self.check(&value).map(|()| value)
    }

    /// Parses a variable. The result is not validated against this form.
    ///
    /// # Errors
    ///
    /// If the text cannot be parsed.
    pub fn of_variable(self, text: &str) -> Result<Value, String> {
        let parts = || text.split(',').map(str::trim).filter(|part| !part.is_empty());
        match self {
            Self::Switch => match text.trim().to_ascii_lowercase().as_str() {
                "1" | "t" | "true" => Ok(json!(true)),
                "0" | "f" | "false" => Ok(json!(false)),
                _ => Err(format!("expected true or false, not `{text}`")),
            },
            Self::Count => serde_json::from_str(text.trim())
                .map(Value::Number)
                .map_err(|_other| format!("expected a number, not `{text}`")),
            Self::List | Self::Each | Self::Networks | Self::Stats => Ok(parts().collect()),
            Self::Addresses => Ok(json!(addresses(parts())?)),
            Self::Stages => stages(text),
            Self::Tags => pairs(parts(), ':'),
            Self::Dns => pairs(parts(), '='),
            Self::Time
            | Self::Text
            | Self::OneOf(_)
            | Self::Segment
            | Self::Sequence
            | Self::Structure => Ok(json!(text)),
        }
    }

    /// Validates a value against this form.
    pub(crate) fn check(self, value: &Value) -> Result<(), String> {
        let all = |is_good: fn(&str) -> bool| {
            let is_good = |item: &Value| item.as_str().is_some_and(is_good);
            value.as_array().is_some_and(|items| items.iter().all(is_good))
        };
        let text = value.as_str();
        let (fits, expected) = match self {
            Self::Switch => (value.is_boolean(), "true or false".to_owned()),
            Self::Count => (value.as_f64() >= Some(0.0), "a number from 0".to_owned()),
            Self::Time => return time(value).map(drop),
            Self::Text => (text.is_some(), "text".to_owned()),
            Self::OneOf(words) => (
                text.is_some_and(|text| text.is_empty() || words.contains(&text)),
                words.join(" or "),
            ),
            Self::List | Self::Each | Self::Addresses => (all(|_| true), "a list".to_owned()),
            Self::Networks => {
                (all(|it| network(it).is_some()), "networks such as 10.0.0.0/8".to_owned())
            }
            Self::Stats => (all(is_stat), "avg, min, med, max, count or p(N)".to_owned()),
            Self::Stages => (value.is_array(), "a list of stages".to_owned()),
            Self::Tags => (value.is_object(), "an object".to_owned()),
            Self::Dns => {
                let is_known = |key: &String| ["ttl", "select", "policy"].contains(&key.as_str());
                let fits = value.as_object().is_some_and(|all| all.keys().all(is_known));
                (fits, "ttl, select and policy".to_owned())
            }
            Self::Segment => return Bounds::of_segment(value).map(drop),
            Self::Sequence => return Bounds::of_sequence(value).map(drop),
            Self::Structure => return Ok(()),
        };
        if fits { Ok(()) } else { Err(format!("expected {expected}, not {value}")) }
    }
}

fn is_stat(text: &str) -> bool {
    hyperscale_metrics::Aggregate::of_trend_stat(text).is_some()
}

fn pairs<'a>(texts: impl Iterator<Item = &'a str>, sign: char) -> Result<Value, String> {
    let pair = |text: &str| match text.split_once(sign) {
        Some((name, value)) if !name.is_empty() && !value.is_empty() => {
            Ok((name.trim().to_owned(), json!(value.trim())))
        }
        Some(_) | None => Err(format!("expected NAME{sign}VALUE, not `{text}`")),
    };
    texts.map(pair).collect::<Result<Map<_, _>, _>>().map(Value::Object)
}

/// `10s:20,1m:0` as k6's stages.
///
/// # Errors
///
/// If a stage is not `DURATION:VUS`.
pub fn stages(text: &str) -> Result<Value, String> {
    let stage = |stage: &str| {
        let (duration, target) = stage.trim().split_once(':')?;
        Some(json!({ "duration": duration, "target": target.trim().parse::<u64>().ok()? }))
    };
    let all: Option<Vec<Value>> = text.split(',').map(stage).collect();
    all.map(Value::Array).ok_or_else(|| format!("invalid stages `{text}`; write 10s:20,1m:0"))
}

fn number_of(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => address.to_bits().into(),
        IpAddr::V6(address) => address.to_bits(),
    }
}

/// Parses a network such as `10.0.0.0/8` into its address, and its first and last address as
/// numbers.
fn network(text: &str) -> Option<(IpAddr, u128, u128)> {
    let (address, prefix) = text.split_once('/')?;
    let address: IpAddr = address.parse().ok()?;
    let free = (if address.is_ipv4() { 32u32 } else { 128 }).checked_sub(prefix.parse().ok()?)?;
    let mask = 1u128.checked_shl(free).map_or(u128::MAX, |size| size - 1);
    Some((address, number_of(address) & !mask, number_of(address) | mask))
}

fn addresses<'a>(blocks: impl Iterator<Item = &'a str>) -> Result<Vec<IpAddr>, String> {
    let range = |block: &str| {
        if let Some((address, first, last)) = network(block) {
            // Skip the network and broadcast addresses of IPv4.
            let margin = u128::from(address.is_ipv4() && last - first > 1);
            return Some((address, first + margin, last - margin));
        }
        let (first, last) = block.split_once('-').unwrap_or((block, block));
        let (first, last): (IpAddr, IpAddr) = (first.parse().ok()?, last.parse().ok()?);
        (first.is_ipv4() == last.is_ipv4() && first <= last)
            .then(|| (first, number_of(first), number_of(last)))
    };
    let mut all = Vec::new();
    for block in blocks {
        let (sample, first, last) = range(block)
            .ok_or_else(|| format!("expected an address, a range or a network, not `{block}`"))?;
        if (last - first).saturating_add(all.len() as u128) >= ADDRESSES_MAX {
            return Err(format!("expected at most {ADDRESSES_MAX} addresses"));
        }
        all.extend((first..=last).map(|number| match u32::try_from(number) {
            Ok(bits) if sample.is_ipv4() => IpAddr::V4(Ipv4Addr::from_bits(bits)),
            Ok(_) | Err(_) => IpAddr::V6(Ipv6Addr::from_bits(number)),
        }));
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stages_are_read_as_k6_writes_them() {
        let expected =
            json!([{ "duration": "10s", "target": 20 }, { "duration": "1m", "target": 0 }]);
        assert_eq!(stages("10s:20, 1m:0").unwrap(), expected);
        assert!(stages("10s").unwrap_err().contains("10s:20"));
    }

    #[test]
    fn local_addresses_are_single_ones_ranges_and_networks() {
        let read = |text| Form::Addresses.of_variable(text);

        let expected = json!(["::1", "127.0.0.8", "127.0.0.9", "127.0.1.1", "127.0.1.2"]);
        assert_eq!(read("::1,127.0.0.8-127.0.0.9,127.0.1.0/30"), Ok(expected));
        for bad in ["::/0", "127.0.0.9-127.0.0.8", "127.0.0.1-::1", "127.0.0.1/33"] {
            assert!(read(bad).is_err(), "{bad}");
        }
    }
}
