//! Keeps other websites away from a server that has no tokens, such as k6's REST API.
//!
//! Any web page can reach the loopback through the user's browser: with a cross-origin request, or
//! by making its own name resolve to a loopback address (DNS rebinding).

use std::net::IpAddr;

use http::uri::Authority;
use http::{HeaderMap, header};

/// Why a request seems to come from another website.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForeignRequest {
    /// The header `Host` has a name that anybody could have pointed to this machine.
    #[error("`{0}` is not a loopback address or `localhost`")]
    Host(String),
    /// The header `Origin` names another server.
    #[error("the request comes from the web page `{0}`")]
    Origin(String),
}

/// Checks the headers `Host` and `Origin` of a request that has arrived at `local_address`. Other
/// machines may know this one by any name, so only the loopback has a rule for `Host`.
///
/// # Errors
///
/// If another website may have sent the request.
pub fn check_web_origin(headers: &HeaderMap, local_address: IpAddr) -> Result<(), ForeignRequest> {
    let text = |name| headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()));

    let host = text(header::HOST).unwrap_or_default();
    if local_address.to_canonical().is_loopback() && !names_loopback(&host) {
        return Err(ForeignRequest::Host(host.into_owned()));
    }

    match text(header::ORIGIN) {
        Some(origin) if origin.split_once("://").is_none_or(|(_, from)| from != host) => {
            Err(ForeignRequest::Origin(origin.into_owned()))
        }
        Some(_) | None => Ok(()),
    }
}

/// Whether a `Host` header leads to this machine's loopback, whatever a resolver says.
fn names_loopback(host: &str) -> bool {
    // Go's clients send only the port for an address such as `:6565`.
    if host.strip_prefix(':').is_some_and(|port| port.parse::<u16>().is_ok()) {
        return true;
    }

    let Ok(authority) = host.parse::<Authority>() else { return false };
    let name = authority.host().trim_start_matches('[').trim_end_matches(']');
    name.eq_ignore_ascii_case("localhost")
        || name.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback() || ip.is_unspecified())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_web_page_but_an_own_one_is_served() {
        let rows = [
            ("127.0.0.1", "localhost:7780", None, true),
            ("127.0.0.1", "127.0.0.1:7780", None, true),
            ("127.0.0.1", "0.0.0.0:7780", None, true),
            ("127.0.0.1", ":7780", None, true),
            ("::1", "[::1]:7780", None, true),
            ("127.0.0.1", "localhost", Some("http://localhost"), true),
            ("127.0.0.1", "evil.example:7780", None, false),
            ("::ffff:127.0.0.1", "evil.example:7780", None, false),
            ("127.0.0.1", "127.0.0.1.evil.example", None, false),
            ("127.0.0.1", "localhost.evil.example", None, false),
            ("127.0.0.1", "10.0.0.1:7780", None, false),
            ("127.0.0.1", "", None, false),
            ("127.0.0.1", "localhost:7780", Some("http://evil.example"), false),
            ("127.0.0.1", "localhost:7780", Some("http://localhost:8080"), false),
            ("127.0.0.1", "localhost:7780", Some("null"), false),
            ("10.0.0.1", "runner-1.load.svc:6565", None, true),
            ("10.0.0.1", "10.0.0.1:6565", Some("http://evil.example"), false),
        ];
        for (local_address, host, origin, is_served) in rows {
            let mut headers = HeaderMap::from_iter([(header::HOST, host.parse().unwrap())]);
            headers.extend(origin.map(|origin| (header::ORIGIN, origin.parse().unwrap())));

            let checked = check_web_origin(&headers, local_address.parse().unwrap());

            assert_eq!(checked.is_ok(), is_served, "{host} {origin:?} at {local_address}");
        }
    }
}
