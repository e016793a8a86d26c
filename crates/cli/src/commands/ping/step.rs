//! `ping` for protocols other than HTTP: sends one step, as a test would.

use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_model::Outcome;
use hyperscale_plan::{NetSettings, Secrets, Tls, redact_credentials};
use hyperscale_protocol::{Answer, AnyCall, Keep, KeptResponse, Trace};
use hyperscale_protocol_http::{HttpSettings, Protocols, Sessions};
use hyperscale_results::duration;
use tokio::task::LocalSet;
use url::Url;

use super::hop::{Hop, PhaseError};
use super::{PingArgs, mask_password, now, plain_text};

/// How much of a response is shown.
const SHOWN_BYTES: usize = 1 << 10;

pub(super) async fn ping(url: &Url, call: Rc<dyn AnyCall>, args: &PingArgs) -> Hop {
    let redacted_url = match url.password() {
        Some(_) => mask_password(url),
        None => redact_credentials(url.as_str()),
    };
    let mut hop = Hop { method: "PING".to_owned(), url: redacted_url, ..Hop::default() };

    let port = url.port().map_or(String::new(), |port| format!(":{port}"));
    let address = format!("{}{port}", url.host_str().unwrap_or_default());

    // Connections spawn local reader tasks.
    hop.failure = LocalSet::new().run_until(exchange(&*call, address, args, &mut hop)).await.err();
    hop
}

/// Makes the call with the client that VUs use, and records in `hop` how far it got. `ping` prints
/// the hop afterward. `address` is only for that output, because `call` has its own destination.
async fn exchange(
    call: &dyn AnyCall,
    address: String,
    args: &PingArgs,
    hop: &mut Hop,
) -> Result<(), PhaseError> {
    let settings = NetSettings {
        connect_timeout: args.timeout,
        tls_timeout: args.timeout,
        tls: Tls { insecure: args.insecure, ..Tls::default() },
        ..NetSettings::default()
    };
    // `Protocols` also runs the protocols other than HTTP, and starts each at its first call.
    // `Sessions` has the state of one VU, such as its connections.
    let protocols = Protocols::of_client(&settings, &HttpSettings::default(), &Secrets::default());
    let mut sessions = Sessions::default();

    // The call writes timings and sizes to `trace`, and the response to `kept`.
    let trace = Trace::default();
    let mut kept = KeptResponse::default();
    // With `None`, no transcript of the exchange is recorded.
    let mut sink = Answer::new(&trace, Keep::All(SHOWN_BYTES), &mut kept, None);

    // Reading the system's CAs is not part of the call, and any protocol may upgrade to TLS.
    hyperscale_net::load_trust_store(&settings.tls);
    let started = now();
    let result =
        tokio::time::timeout(args.timeout, protocols.call(call, &mut sessions, &mut sink)).await;
    let total = started.elapsed();

    // This is the server's reason for rejecting the request, or a detail about a timeout.
    let reason = std::mem::take(&mut sink.reason);
    hop.answer = response_lines(&kept.body, &reason);
    record_trace(hop, &trace, started, total);
    if hop.connect_us.is_some() {
        hop.address = Some(address);
    }

    match result {
        // An error response still shows that the server is reachable.
        Ok(Ok(_outcome)) => {
            hop.total_us = Some(total.as_micros());
            Ok(())
        }
        Ok(Err(failure)) => {
            let phase = match failure.outcome {
                Outcome::Dns => "resolve",
                Outcome::Connect => "connect",
                Outcome::Tls => "tls",
                _ => "exchange",
            };
            Err(PhaseError { phase, why: failure.message })
        }
        Err(_timed_out) => {
            let why = format!("no response within {}", duration(args.timeout));
            Err(PhaseError { phase: "exchange", why })
        }
    }
}

fn record_trace(hop: &mut Hop, trace: &Trace, started: Instant, total: Duration) {
    let first_byte = trace.first_byte.get().map(|at| at.duration_since(started));
    hop.connect_us = trace.connect.get().map(|time| time.as_micros());
    hop.tls_us = trace.tls.get().map(|time| time.as_micros());
    hop.first_byte_us = first_byte.map(|time| time.as_micros());
    hop.body_us = first_byte.map(|time| total.saturating_sub(time).as_micros());

    hop.request_bytes = trace.bytes_out.get();
    hop.body_bytes = trace.bytes_in.get();
    hop.status = trace.status.get();
}

/// Returns the lines of the body, followed by the reason for an error unless the body contains it.
fn response_lines(body: &[u8], reason: &str) -> Vec<String> {
    let body = String::from_utf8_lossy(body);
    let mut lines: Vec<String> =
        body.lines().filter(|line| !line.is_empty()).map(plain_text).collect();
    if !body.contains(reason) {
        lines.push(plain_text(reason));
    }
    lines
}
