//! Arguments that may be the address of a target.

use std::net::Ipv4Addr;
use std::path::Path;

/// Returns the URL that an argument names, or `None` for a file. The scheme is optional if the rest
/// is clearly an address, as in `localhost:8080/shop` or `:8080`.
pub(crate) fn as_url(source: &str) -> Option<String> {
    if source.starts_with("http://") || source.starts_with("https://") {
        return Some(source.to_owned());
    }

    let authority = source.split(['/', '?']).next().unwrap_or_default();
    let host = match authority.rsplit_once(':') {
        // Accept out-of-range ports, so that the error is about the URL.
        Some((host, port)) if !port.is_empty() && port.bytes().all(|b| b.is_ascii_digit()) => host,
        _ if authority == "localhost" || authority.parse::<Ipv4Addr>().is_ok() => authority,
        _ => return None,
    };
    if Path::new(source).exists() {
        return None;
    }

    let host = if host.is_empty() { "localhost" } else { host };
    let port_and_path = &source[authority.rfind(':').unwrap_or(authority.len())..];
    Some(format!("http://{host}{port_and_path}"))
}

/// A value of `--against`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Against {
    /// The address of the old build.
    Url(String),
    /// A variable that has another value for the old build.
    Variable { name: String, value: String },
}

/// A value of `--against` has neither form.
#[derive(Debug, thiserror::Error)]
#[error("expected the URL of the old build, such as http://old.test:8080, or NAME=VALUE")]
pub(crate) struct InvalidAgainst;

impl Against {
    pub(crate) fn parse(text: &str) -> Result<Self, InvalidAgainst> {
        let is_name = |name: &str| {
            !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || "_-".contains(c))
        };
        match text.split_once('=') {
            Some((name, value)) if is_name(name) => {
                Ok(Self::Variable { name: name.to_owned(), value: value.to_owned() })
            }
            Some(_) | None => as_url(text).map(Self::Url).ok_or(InvalidAgainst),
        }
    }
}
