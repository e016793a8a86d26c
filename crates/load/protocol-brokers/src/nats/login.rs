//! Opens a connection to a NATS server, and logs in.

use std::net::IpAddr;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, FailureKind, Origin, Verify};
use hyperscale_protocol::server_url::ServerUrl;
use hyperscale_protocol::wire::{Wire, protocol_violation, refused, wrong_protocol};
use hyperscale_protocol::{Shared, Trace, VuContext, host_and_port};
use serde_json::{Value, json};

use crate::broker::servers::ServerPool;

pub(super) struct LoggedIn {
    pub(super) wire: Wire,
    pub(super) node: Node,
    /// The largest payload that the server accepts.
    pub(super) payload_bytes_max: u64,
}

/// The server of a connection.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) address: Origin,
    /// Whether the connection uses TLS, which the server can require even if the URL does not.
    is_tls: bool,
}

impl Node {
    /// Reads the servers that an `INFO` advertises. They get the credentials only over TLS if this
    /// server did. The dialer checks them against the allowed targets, like any address.
    pub(super) fn advertised_servers(&self, info: &Value) -> Vec<Origin> {
        let addresses = info["connect_urls"].as_array().into_iter().flatten();
        addresses
            .filter_map(|address| host_and_port(address.as_str()?).ok())
            .map(|(host, port)| Origin { is_tls: self.is_tls, host, port })
            .collect()
    }
}

/// Logs in at a server of the pool, with TLS if the URL or the server asks for it. The VU's
/// bandwidth limit applies to the connection.
pub(super) async fn connect(
    shared: &Shared,
    url: &ServerUrl,
    pool: &ServerPool,
    vu: VuContext<'_>,
    trace: &Trace,
) -> Result<LoggedIn, Failure> {
    let mut candidates = pool.candidates();
    let mut reconnected = Vec::new();
    loop {
        let (index, (wire, info)) = pool
            .connect_to_any(&candidates, trace, |server| read_greeting(shared, server, vu, trace))
            .await?;
        let address = candidates.remove(index);
        let is_tls = address.is_tls || info["tls_required"] == true;
        let node = Node { address, is_tls };

        // Servers advertise IP addresses, while their certificates have the cluster's name.
        let is_advertised_ip =
            !pool.is_given(&node.address) && node.address.host.parse::<IpAddr>().is_ok();
        let uses_url_name = is_advertised_ip && url.origin.host.parse::<IpAddr>().is_err();
        let host = if uses_url_name { &url.origin.host } else { &node.address.host };

        let failure = match log_in(wire, url, is_tls.then_some(host.as_str()), trace).await {
            Ok(wire) => {
                pool.set_advertised(node.advertised_servers(&info));
                let payload_bytes_max = info["max_payload"].as_u64().unwrap_or(u64::MAX);
                return Ok(LoggedIn { wire, node, payload_bytes_max });
            }
            Err(failure) => failure,
        };

        // Each server of the pool can turn out to need OpenSSL.
        if failure.kind == FailureKind::TlsBackendChanged && !reconnected.contains(&node.address) {
            reconnected.push(node.address.clone());
            candidates.insert(0, node.address);
            trace.count_resend();
            continue;
        }

        // Wrong credentials or certificates would fail at the other servers too.
        let is_full = failure.message.to_ascii_lowercase().starts_with("maximum connections");
        let may_work_elsewhere = is_full || failure.outcome == Outcome::Reset;
        if candidates.is_empty() || !may_work_elsewhere {
            return Err(failure);
        }
        pool.avoid(&node.address);
        trace.count_resend_after(failure.outcome, None);
    }
}

async fn read_greeting(
    shared: &Shared,
    server: &Origin,
    vu: VuContext<'_>,
    trace: &Trace,
) -> Result<(Wire, Value), Failure> {
    // The server sends its greeting before the TLS handshake.
    let without_tls = Origin { is_tls: false, ..server.clone() };
    let mut wire = Wire::open(shared, &without_tls, Some(vu), trace).await?;
    let greeting = wire.line(trace).await?;
    let info = greeting
        .strip_prefix("INFO ")
        .ok_or_else(|| wrong_protocol("NATS", greeting.as_bytes()))?;
    let info: Value = serde_json::from_str(info).map_err(protocol_violation)?;
    Ok((wire, info))
}

/// With `tls_name`, the connection is first upgraded to TLS.
async fn log_in(
    mut wire: Wire,
    url: &ServerUrl,
    tls_name: Option<&str>,
    trace: &Trace,
) -> Result<Wire, Failure> {
    if let Some(name) = tls_name {
        // `Always` verifies the certificate's issuer and host name, unless `tls.insecure` is set.
        wire = wire.start_tls(name, Verify::Always, trace).await?;
    }

    // A successful login gets no response, so a ping follows it.
    let options = connect_options(url, tls_name.is_some());
    wire.send(format!("CONNECT {options}\r\nPING\r\n").as_bytes(), trace).await?;
    // `PONG` has no arguments, so it ends the loop. Further `INFO` lines are skipped.
    while let Some((operation, arguments)) = wire.line(trace).await?.split_once(' ') {
        if operation == "-ERR" {
            return Err(refused(arguments.trim_matches('\'')));
        }
    }

    Ok(wire)
}

fn connect_options(url: &ServerUrl, is_tls: bool) -> Value {
    // In `nats://TOKEN@HOST`, the token takes the place of the user.
    let (user, token) =
        if url.password.is_some() { (&url.user, &None) } else { (&None, &url.user) };

    json!({
        "verbose": false,
        "pedantic": true,
        "tls_required": is_tls,
        "headers": true,
        "no_responders": true,
        "protocol": 1,
        "lang": "hyperscale",
        "version": env!("CARGO_PKG_VERSION"),
        "user": user,
        "pass": url.password,
        "auth_token": token,
    })
}
