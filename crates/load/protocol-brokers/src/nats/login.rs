//! Opens a connection to a NATS server, and logs in.

use hyperscale_net::{Failure, Origin, Verify};
use hyperscale_protocol::server_url::ServerUrl;
use hyperscale_protocol::wire::{Wire, protocol_violation, refused, wrong_protocol};
use hyperscale_protocol::{Shared, Trace, VuContext};
use serde_json::{Value, json};

pub(super) struct LoggedIn {
    pub(super) wire: Wire,
    /// The largest payload that the server accepts.
    pub(super) payload_bytes_max: u64,
}

/// Connects and logs in, with TLS if the URL or the server asks for it. The VU's bandwidth limit
/// applies to the connection.
pub(super) async fn connect(
    shared: &Shared,
    url: &ServerUrl,
    vu: VuContext<'_>,
    trace: &Trace,
) -> Result<LoggedIn, Failure> {
    // The server sends its greeting before the TLS handshake.
    let without_tls = Origin { is_tls: false, ..url.origin.clone() };
    let mut wire = Wire::open(shared, &without_tls, Some(vu), trace).await?;
    let greeting = wire.line(trace).await?;
    let info = greeting
        .strip_prefix("INFO ")
        .ok_or_else(|| wrong_protocol("NATS", greeting.as_bytes()))?;
    let info: Value = serde_json::from_str(info).map_err(protocol_violation)?;

    let is_tls = url.origin.is_tls || info["tls_required"] == true;
    if is_tls {
        // `Always` verifies the certificate's issuer and host name, unless `tls.insecure` is set.
        wire = wire.start_tls(&url.origin.host, Verify::Always, trace).await?;
    }

    // A successful login gets no response, so a ping follows it.
    let options = connect_options(url, is_tls);
    wire.send(format!("CONNECT {options}\r\nPING\r\n").as_bytes(), trace).await?;
    // `PONG` has no arguments, so it ends the loop. Further `INFO` lines are skipped.
    while let Some((operation, arguments)) = wire.line(trace).await?.split_once(' ') {
        if operation == "-ERR" {
            return Err(refused(arguments.trim_matches('\'')));
        }
    }

    Ok(LoggedIn { wire, payload_bytes_max: info["max_payload"].as_u64().unwrap_or(u64::MAX) })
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
