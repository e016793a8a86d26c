//! Parsers of the values of flags.

use std::net::{AddrParseError, Ipv4Addr, SocketAddr};
use std::time::Duration;

use hyperscale_plan::UnitError;

/// The value of a flag is invalid. Clap adds the flag and the value to the message.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ValueError {
    /// Holds a description of the valid values.
    #[error("expected {0}")]
    Expected(&'static str),
    #[error("unlike in curl, -d is the duration; use --body for a body")]
    BodyAsDuration,
    #[error("{}", with_hint(.0))]
    Unit(UnitError),
}

fn with_hint(error: &UnitError) -> String {
    match error.hint() {
        Some(hint) => format!("{error}; {hint}"),
        None => error.to_string(),
    }
}

/// An address. A bare port means loopback.
pub(crate) fn local_address(text: &str) -> Result<SocketAddr, ValueError> {
    if let Ok(port) = text.trim_start_matches(':').parse::<u16>() {
        return Ok(SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
    }
    text.parse().map_err(|_error| ValueError::Expected("an address such as 0.0.0.0:8080"))
}

/// An address with a port. IPv4 may have brackets too, so that `[$(POD_IP)]:7700` fits every pod.
pub(crate) fn socket_address(text: &str) -> Result<SocketAddr, AddrParseError> {
    let bracketed = text.strip_prefix('[').and_then(|rest| rest.split_once(']'));
    match bracketed.filter(|(ip, _)| ip.parse::<Ipv4Addr>().is_ok()) {
        Some((ip, port)) if port.starts_with(':') => format!("{ip}{port}").parse(),
        _ => text.parse(),
    }
}

/// A duration for a test file, checked; a number alone is seconds.
pub(crate) fn duration_text(text: &str) -> Result<String, ValueError> {
    if text.starts_with(['{', '[', '@']) || text.contains('=') {
        return Err(ValueError::BodyAsDuration);
    }

    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let text = if is_number { format!("{text}s") } else { text.to_owned() };
    duration(&text).map(|_checked| text)
}

/// A rate for a test file; a number alone is per second.
pub(crate) fn rate_text(text: &str) -> Result<String, ValueError> {
    let number = text.split('/').next().unwrap_or_default();
    match number.parse::<f64>() {
        Ok(rate) if rate > 0.0 && text.contains('/') => Ok(text.to_owned()),
        Ok(rate) if rate > 0.0 => Ok(format!("{text}/s")),
        _ => Err(ValueError::Expected("a rate such as 500/s")),
    }
}

/// A percentage, as a fraction from 0 to 1. Only 0 needs no `%`, because `1` could mean 1% or 100%.
pub(crate) fn percentage(text: &str) -> Result<f64, ValueError> {
    let number = if text == "0" { Some(text) } else { text.trim().strip_suffix('%') };
    match number.map(|number| number.trim_end().parse::<f64>()) {
        Some(Ok(percent)) if (0.0..=100.0).contains(&percent) => Ok(percent / 100.0),
        _ => Err(ValueError::Expected("a percentage from 0% to 100%, such as 10%")),
    }
}

/// A duration in the syntax of test files.
pub(crate) fn duration(text: &str) -> Result<Duration, ValueError> {
    hyperscale_plan::parse_duration(text).map_err(ValueError::Unit)
}

/// A duration or `forever`: durations are limited to a year, which is too short for an archive.
pub(crate) fn retention(text: &str) -> Result<Duration, ValueError> {
    const CENTURY: Duration = Duration::from_secs(100 * 365 * 24 * 3_600);
    if text == "forever" { Ok(CENTURY) } else { duration(text) }
}

/// A size in the syntax of test files.
pub(crate) fn size(text: &str) -> Result<u64, ValueError> {
    hyperscale_plan::parse_size(text).map_err(ValueError::Unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_families_of_addresses_may_have_brackets() {
        let read =
            |text| socket_address(text).map(|address| address.to_string()).unwrap_or_default();

        assert_eq!(["[10.0.0.1]:7700", "10.0.0.1:7700"].map(read), ["10.0.0.1:7700"; 2]);
        assert_eq!(read("[fd00::1]:7700"), "[fd00::1]:7700");
        assert_eq!(["[10.0.0.1]", "[10.0.0.1]1:7700", "fd00::1:7700"].map(read), [""; 3]);
    }
}
