//! The cause of a failed connection to a gate, with advice for the user.

use std::net::IpAddr;
use std::time::Duration;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, FailureKind, Origin, Unsent, control};
use hyperscale_plan::Tls;
use tokio::io::AsyncReadExt as _;

pub(crate) const USE_API_ADDRESS: &str =
    "give --gate the address of a gate's --api (port 7780 by default); managers have no API";

/// The start of the URI in every node's certificate.
const NODE_URI_SCHEME: &[u8] = b"hyperscale://";

/// Time limit for finding out whether a port is a node's. It only improves a message.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The reason why no request was sent to a gate.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say it")]
pub enum UnreachableCause {
    #[error("the address has no valid host; expected HOST:PORT, as in 127.0.0.1:7780")]
    InvalidHost,
    #[error("the address has no port; add the port of the gate's --api, as in {host}:7780")]
    MissingPort { host: String },
    #[error("expected HOST:PORT, with a port up to 65535")]
    InvalidPort,
    #[error("the address must not have a path; remove `/{0}`")]
    Path(String),
    #[error(
        "unknown scheme `{0}`; expected HOST:PORT, https://HOST:PORT, or kubernetes://NAMESPACE"
    )]
    Scheme(String),
    #[error("the name does not resolve ({0}); check its spelling and its DNS record")]
    Unresolved(String),

    /// The user has named no gate, so there may be no cluster at all.
    #[error(
        "connection refused, so no gate listens there; \
         `hyperscale serve` starts one, and `hyperscale run` needs none"
    )]
    NoDefaultGate,
    #[error(
        "connection refused, so nothing listens there; \
         check that the gate is running, or name another one with --gate"
    )]
    NotListening,
    #[error(
        "connection refused, so nothing listens there; \
         check that the gate is running, and note that its API listens only \
         on 127.0.0.1 unless you start it with --api 0.0.0.0:{port}, --api-certs, and a --token"
    )]
    NotListeningRemotely { port: u16 },
    #[error("{0}; check that the machine is running, and that no firewall blocks this TCP port")]
    NoResponse(String),

    #[error("this is a port for nodes (--listen); {USE_API_ADDRESS}")]
    NodePort,
    #[error("certificate signed by unknown authority; name the CA in --gate-ca or SSL_CERT_FILE")]
    UnknownCa,
    /// A failure of TLS, of a port forward, or of this machine, which has its own explanation.
    #[error("{0}")]
    Other(String),
}

impl UnreachableCause {
    /// Replaces advice about flags that a client of a connected cluster does not use.
    pub(crate) fn for_connected_cluster(self) -> Self {
        match self {
            Self::NotListeningRemotely { .. } => Self::NotListening,
            Self::NodePort | Self::UnknownCa => Self::Other(
                "this is no longer a gate of the connected cluster; run `hyperscale cluster connect` \
                 again, with a new token"
                    .to_owned(),
            ),
            cause => cause,
        }
    }

    /// Explains why no connection to `origin` was opened. `is_implied` means that the user has not
    /// named this gate.
    pub(crate) async fn of_failure(failure: Failure, origin: &Origin, is_implied: bool) -> Self {
        let is_certificate_refused =
            matches!(failure.kind, FailureKind::UnknownAuthority | FailureKind::InvalidCertificate);
        if is_certificate_refused {
            let probe = tokio::time::timeout(PROBE_TIMEOUT, Box::pin(is_node_port(origin)));
            if probe.await == Ok(true) {
                return Self::NodePort;
            }
        }

        // The error that has this cause names the address already.
        let address = format!("{}:{}: ", origin.host, origin.port);
        let message = failure.message.trim_start_matches(&address).to_owned();
        match (failure.outcome, failure.kind) {
            (_, FailureKind::Refused) if is_implied => Self::NoDefaultGate,
            (_, FailureKind::Refused) if is_loopback(&origin.host) => Self::NotListening,
            (_, FailureKind::Refused) => Self::NotListeningRemotely { port: origin.port },
            (_, FailureKind::UnknownAuthority) => Self::UnknownCa,
            (Outcome::Dns, _) => Self::Unresolved(message),
            (
                Outcome::Connect,
                FailureKind::Other
                | FailureKind::ConnectTimeout
                | FailureKind::Unsent(Unsent::NoRoute),
            ) => Self::NoResponse(message),
            _ => Self::Other(message),
        }
    }
}

/// Parses `HOST:PORT`, or `https://HOST` with an optional port.
pub(crate) fn parse_address(address: &str) -> Result<Origin, UnreachableCause> {
    if address.ends_with("://") {
        return Err(UnreachableCause::InvalidHost);
    }

    let is_tls = address.starts_with("https://");
    let address = address.strip_prefix("https://").unwrap_or(address);
    if let Some((scheme, _)) = address.split_once("://") {
        return Err(UnreachableCause::Scheme(scheme.to_owned()));
    }
    if let Some((_, path)) = address.split_once('/') {
        return Err(UnreachableCause::Path(path.to_owned()));
    }
    let lacks_host = address.rsplit_once(':').map_or(address, |(host, _)| host).is_empty();
    if lacks_host || address.contains(char::is_whitespace) {
        return Err(UnreachableCause::InvalidHost);
    }

    // The last colon of `[::1]` is part of the host.
    let (host, port) = match address.rsplit_once(':').filter(|_| !address.ends_with(']')) {
        Some((host, port)) => {
            (host, port.parse::<u16>().map_err(|_invalid| UnreachableCause::InvalidPort)?)
        }
        None if is_tls => (address, 443),
        None => return Err(UnreachableCause::MissingPort { host: address.to_owned() }),
    };
    Ok(Origin { is_tls, host: host.trim_matches(['[', ']']).to_owned(), port })
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// Whether a TLS server shows a node's certificate, and demands one from its clients. An API may
/// use a node's certificate too, but demands none.
///
/// The server is not verified, so nothing must be sent on this connection.
async fn is_node_port(origin: &Origin) -> bool {
    let unverified = Tls { insecure: true, ..Tls::default() };
    let Ok(mut stream) = control::connect(origin, &unverified).await else { return false };

    let chain = stream.session().map(|session| session.chain).unwrap_or_default();
    let has_node_uri = chain.first().is_some_and(|certificate| {
        certificate.windows(NODE_URI_SCHEME.len()).any(|bytes| bytes == NODE_URI_SCHEME)
    });
    has_node_uri
        && stream.read_u8().await.is_err_and(|error| Failure::of_io(&error).outcome == Outcome::Tls)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_malformed_gate_address_is_explained() {
        let mistakes = [
            ("gate", "as in gate:7780"),
            ("[::1]", "as in [::1]:7780"),
            ("", "no valid host"),
            ("http://", "no valid host"),
            (":7780", "no valid host"),
            ("no address", "no valid host"),
            ("https://gate:77800", "a port up to 65535"),
            ("gate:7780/api/v1", "remove `/api/v1`"),
            ("tcp://gate:7780", "unknown scheme `tcp`"),
        ];

        for (address, expected) in mistakes {
            let message = parse_address(address).unwrap_err().to_string();

            assert!(message.contains(expected), "{address}: {message}");
        }
    }

    #[test]
    fn an_address_with_tls_needs_no_port() {
        let origin = Origin { is_tls: true, host: "::1".to_owned(), port: 443 };

        assert_eq!(parse_address("https://[::1]"), Ok(origin));
    }

    #[tokio::test]
    async fn the_advice_depends_on_the_failure_and_on_where_the_gate_is() {
        let silent = Failure::new(Outcome::Connect, "no connection within 10s");
        let refused = Failure { kind: FailureKind::Refused, ..silent.clone() };
        let rows = [
            (refused.clone(), "127.0.0.1:7780", true, "`hyperscale serve` starts one"),
            (refused.clone(), "localhost:7780", false, "name another one"),
            (refused, "gate:8000", false, "--api 0.0.0.0:8000"),
            (silent, "gate:7780", false, "firewall"),
            (Failure::new(Outcome::Dns, "unknown"), "gate:7780", false, "does not resolve"),
        ];

        for (failure, address, is_implied, expected) in rows {
            let origin = parse_address(address).unwrap();

            let cause = UnreachableCause::of_failure(failure, &origin, is_implied).await;

            assert!(cause.to_string().contains(expected), "{address}: {cause}");
        }
    }
}
