//! `ping` for HTTP: resolves, connects and sends in separate steps, to time and show each of them.

use std::cell::RefCell;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_model::Outcome;
use hyperscale_net::{
    Failure as NetFailure, Origin, SCRATCH_BYTES, Stream, load_trust_store, probe,
};
use hyperscale_plan::Tls;
use hyperscale_protocol::{Answer, Keep, KeptResponse, Trace};
use hyperscale_protocol_http::{Connection, DeferredBody};
use hyperscale_results::duration;
use hyperscale_runner::reach::tls_hint;

use super::hop::{Hop, PhaseError};
use super::request::{PingRequest, head_lines, mask_credentials, redirect_request};
use super::tls::tls_details;
use super::{PingArgs, mask_password, now, plain_text};

/// Only the size of the body is shown.
const BODY_BYTES_KEPT: usize = 0;

/// Sends one request. If a phase fails, the hop has the error and the results of earlier phases.
pub(super) async fn send(request: &PingRequest, args: &PingArgs) -> Hop {
    let mut hop =
        Hop { method: request.method.clone(), url: mask_password(&request.url), ..Hop::default() };
    hop.failure = run_phases(request, args, &mut hop).await.err();
    hop
}

/// Returns the next request if the response was a redirect. An invalid redirect fails the hop.
pub(super) fn follow_redirect(request: &PingRequest, hop: &mut Hop) -> Option<PingRequest> {
    match redirect_request(request, hop.status, hop.redirect.as_ref()?) {
        Ok(next_request) => next_request,
        Err(failure) => {
            hop.failure = Some(failure);
            None
        }
    }
}

async fn run_phases(
    request: &PingRequest,
    args: &PingArgs,
    hop: &mut Hop,
) -> Result<(), PhaseError> {
    let origin = Rc::new(Origin {
        is_tls: request.url.scheme() == "https",
        // A URL has brackets around an IPv6 address.
        host: request.url.host_str().unwrap_or_default().trim_matches(['[', ']']).to_owned(),
        port: request.url.port_or_known_default().unwrap_or(80),
    });

    // Reading the system's CAs is not part of the request.
    if origin.is_tls {
        load_trust_store(&Tls { insecure: args.insecure, ..Tls::default() });
    }

    let started = now();
    let addresses = resolve(&origin.host, origin.port, args.timeout).await?;
    hop.resolve_us = Some(started.elapsed().as_micros());
    hop.addresses = addresses.iter().map(|address| address.ip().to_string()).collect();

    let stream = connect(&origin, &addresses, args, hop).await?;
    let mut connection = Connection::new(stream, &origin);
    exchange(&mut connection, request, args.timeout, hop).await?;
    hop.total_us = Some(started.elapsed().as_micros());
    Ok(())
}

/// Returns the addresses of a host in the resolver's order, without duplicates.
async fn resolve(host: &str, port: u16, timeout: Duration) -> Result<Vec<SocketAddr>, PhaseError> {
    let failure = |why: String| PhaseError { phase: "resolve", why };
    if let Ok(address) = host.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(address, port)]);
    }

    let found = match tokio::time::timeout(timeout, tokio::net::lookup_host((host, port))).await {
        Ok(Ok(found)) => found,
        Ok(Err(error)) => return Err(failure(format!("cannot resolve `{host}`: {error}"))),
        Err(_timed_out) => {
            return Err(failure(format!("cannot resolve `{host}` within {}", duration(timeout))));
        }
    };

    let mut addresses: Vec<SocketAddr> = Vec::new();
    for address in found {
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    if addresses.is_empty() {
        return Err(failure(format!("`{host}` has no address")));
    }
    Ok(addresses)
}

/// Connects to the first address that accepts, and performs the TLS handshake for `https`.
async fn connect(
    origin: &Origin,
    addresses: &[SocketAddr],
    args: &PingArgs,
    hop: &mut Hop,
) -> Result<Stream, PhaseError> {
    let settings = Tls { insecure: args.insecure, ..Tls::default() };
    for &address in addresses {
        match probe(origin, address, &settings, args.timeout).await {
            Ok((stream, timings)) => {
                // `hop` collects what `ping` shows about one request and its response.
                hop.address = Some(address.to_string());
                hop.connect_us = Some(timings.connect.as_micros());
                hop.tls_us = timings.tls.map(|time| time.as_micros());
                // The second argument says whether the certificate was verified.
                hop.tls = stream.session().map(|session| tls_details(session, !args.insecure));
                return Ok(stream);
            }
            Err(NetFailure { outcome: Outcome::Connect, message, .. }) => hop.refused.push(message),
            // Any other failure is in the handshake. The server was reached, so the search ends.
            Err(NetFailure { message, kind, .. }) => {
                hop.address = Some(address.to_string());
                let hint = tls_hint(kind);
                return Err(PhaseError { phase: "tls", why: format!("{message}{hint}") });
            }
        }
    }

    Err(PhaseError { phase: "connect", why: hop.refused.join("; ") })
}

/// Writes the request and reads the response. An incomplete response is recorded too.
async fn exchange(
    connection: &mut Connection,
    request: &PingRequest,
    timeout: Duration,
    hop: &mut Hop,
) -> Result<(), PhaseError> {
    let head = head_lines(request);
    let bytes = format!("{}\r\n\r\n{}", head.join("\r\n"), request.body).into_bytes();
    hop.request = head.iter().map(|line| mask_credentials(line)).collect();
    hop.request_bytes = bytes.len() as u64;

    // The connection writes timings and sizes to `trace`, and the response's head to `kept`.
    let trace = Trace::default();
    let mut kept = KeptResponse::default();
    let read_buffer = RefCell::new(vec![0; SCRATCH_BYTES].into_boxed_slice());
    // A response to HEAD has no body, even if it has a `Content-Length`.
    let is_head = request.method == "HEAD";

    let sent = now();
    let outcome = {
        // With `None`, no transcript of the exchange is recorded.
        let mut sink = Answer::new(&trace, Keep::All(BODY_BYTES_KEPT), &mut kept, None);
        // `bytes` includes the body, so the separately written `DeferredBody` is empty.
        let exchange =
            connection.exchange(&bytes, DeferredBody::default(), is_head, &read_buffer, &mut sink);
        tokio::time::timeout(timeout, exchange).await
    };
    record_response(hop, &trace, &kept, sent);

    let first_byte = trace.first_byte.get();
    let why = match outcome {
        Ok(Ok(response)) => {
            hop.body_us = first_byte.map(|at| at.elapsed().as_micros());
            // `follow_redirect` builds the next request from this.
            hop.redirect = response.location().map(str::to_owned);
            return Ok(());
        }
        Ok(Err(failure)) => failure.message,
        Err(_timed_out) if first_byte.is_some() => {
            format!("the response did not end within {}", duration(timeout))
        }
        Err(_timed_out) => format!("no response within {}", duration(timeout)),
    };
    Err(PhaseError { phase: "exchange", why })
}

fn record_response(hop: &mut Hop, trace: &Trace, kept: &KeptResponse, sent: Instant) {
    hop.first_byte_us = trace.first_byte.get().map(|at| at.duration_since(sent).as_micros());
    hop.status = trace.status.get();

    let head = String::from_utf8_lossy(&kept.head);
    hop.answer = head.lines().filter(|line| !line.is_empty()).map(plain_text).collect();
    hop.head_bytes = kept.head.len() as u64;
    hop.body_bytes = trace.bytes_in.get().saturating_sub(hop.head_bytes);
}
