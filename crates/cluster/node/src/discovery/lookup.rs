//! Resolves an address that the user has configured, and explains what is wrong with it.

use std::io;
use std::net::{Ipv6Addr, SocketAddr};

/// The reason why a configured address leads to no IP address.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AddressError {
    #[error("the address has no port; add the port of the node's `--listen`, as in {host}:7700")]
    MissingPort { host: String },
    #[error("the port `{0}` is invalid; expected HOST:PORT, with a port up to 65535")]
    InvalidPort(String),
    #[error("the address has no host; expected HOST:PORT, such as 10.0.0.5:7700")]
    MissingHost,
    #[error("the address is a URL; write only HOST:PORT, with the port of the node's `--listen`")]
    Url,
    #[error("only `--join` accepts @FILE; write each address as HOST:PORT")]
    File,
    #[error("the name does not resolve ({0}); check its spelling and its DNS record")]
    Unresolved(io::Error),
    #[error("the name lookup timed out; check this machine's DNS servers")]
    LookupTimeout,
}

/// Resolves `HOST:PORT`.
pub(crate) async fn lookup(address: &str) -> Result<Vec<SocketAddr>, AddressError> {
    check_syntax(address)?;
    let found = tokio::net::lookup_host(address).await.map_err(AddressError::Unresolved)?;
    Ok(found.collect())
}

/// Checks for the form `HOST:PORT`. Whether the host is valid is left to the system's resolver.
pub(crate) fn check_syntax(address: &str) -> Result<(), AddressError> {
    if address.starts_with('@') {
        return Err(AddressError::File);
    }
    if address.contains("://") {
        return Err(AddressError::Url);
    }

    // The last colon of `[::1]` is part of the host.
    let parts = address.rsplit_once(':').filter(|_| !address.ends_with(']'));
    match parts.unwrap_or((address, "")) {
        ("", _) => Err(AddressError::MissingHost),
        (host, "") if host.parse::<u16>().is_ok() => Err(AddressError::MissingHost),
        (host, "") => Err(AddressError::MissingPort { host: host.to_owned() }),
        (host, _) if host.ends_with(':') && address.parse::<Ipv6Addr>().is_ok() => {
            Err(AddressError::MissingPort { host: format!("[{address}]") })
        }
        (_, port) if port.parse::<u16>().is_ok() => Ok(()),
        (_, port) => Err(AddressError::InvalidPort(port.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr};

    use hyperscale_model::SplitMix;

    use super::*;

    #[test]
    fn a_malformed_address_is_explained() {
        let mistakes = [
            ("eu-1", "as in eu-1:7700"),
            ("10.0.0.5:", "as in 10.0.0.5:7700"),
            ("[fd00::5]", "as in [fd00::5]:7700"),
            ("fd00::5", "as in [fd00::5]:7700"),
            ("7700", "has no host"),
            (":7700", "has no host"),
            ("eu-1:77000", "`77000` is invalid"),
            ("https://eu-1:7700", "is a URL"),
            ("@gates", "only `--join`"),
        ];

        for (address, expected) in mistakes {
            let message = check_syntax(address).unwrap_err().to_string();

            assert!(message.contains(expected), "{address}: {message}");
        }
    }

    #[test]
    fn every_socket_address_is_accepted_but_not_without_its_port() {
        let mut random = SplitMix::new(1);
        for _ in 0..1_000 {
            let bits = random.next_u64() >> (random.next_u64() % 64);
            let port = u16::try_from(random.next_u64() >> 48).unwrap();
            let ip = match u32::try_from(bits) {
                Ok(bits) => IpAddr::V4(Ipv4Addr::from(bits)),
                Err(_) => IpAddr::V6(Ipv6Addr::from(u128::from(bits).rotate_left(port.into()))),
            };
            let address = SocketAddr::new(ip, port).to_string();
            let (host, _) = address.rsplit_once(':').unwrap();

            assert!(check_syntax(&address).is_ok(), "{address}");
            assert!(matches!(check_syntax(host), Err(AddressError::MissingPort { .. })), "{host}");
        }
    }
}
