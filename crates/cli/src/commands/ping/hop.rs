//! What `ping` records about a request, and how it is shown as text. The fields are also the output
//! of `--output json`.

use std::time::Duration;

use hyperscale_results::{bytes, duration};
use serde::Serialize;

use super::plain_text;
use super::tls::{Certificate, TlsDetails};

/// One request and its response. The fields of phases that were not reached stay empty.
#[derive(Debug, Default, Serialize)]
pub(super) struct Hop {
    pub(super) method: String,
    pub(super) url: String,
    /// All IP addresses of the host.
    pub(super) addresses: Vec<String>,
    pub(super) resolve_us: Option<u128>,
    /// The connection error of each address that failed.
    pub(super) refused: Vec<String>,
    /// The address that accepted the connection.
    pub(super) address: Option<String>,
    pub(super) connect_us: Option<u128>,
    pub(super) tls: Option<TlsDetails>,
    pub(super) tls_us: Option<u128>,
    /// The lines of the request's head, without credentials.
    pub(super) request: Vec<String>,
    pub(super) request_bytes: u64,
    pub(super) status: Option<u16>,
    /// The lines of the response's head or, for protocols other than HTTP, of its content.
    pub(super) answer: Vec<String>,
    pub(super) head_bytes: u64,
    pub(super) body_bytes: u64,
    pub(super) first_byte_us: Option<u128>,
    pub(super) body_us: Option<u128>,
    pub(super) total_us: Option<u128>,
    /// The response's `Location` header.
    pub(super) redirect: Option<String>,
    pub(super) failure: Option<PhaseError>,
}

#[derive(Debug, Serialize)]
pub(super) struct PhaseError {
    /// `resolve`, `connect`, `tls`, `exchange` or `redirect`.
    pub(super) phase: &'static str,
    pub(super) why: String,
}

/// Formats the phases that the hop has reached, in their order.
pub(super) fn hop_text(hop: &Hop) -> String {
    let mut lines = vec![format!("{} {}", hop.method, hop.url)];
    push_connection(&mut lines, hop);
    if let Some(tls) = &hop.tls {
        push_tls(&mut lines, tls, hop.tls_us);
    }
    push_messages(&mut lines, hop);

    if hop.total_us.is_some() {
        lines.push(times_line(hop));
    }
    if let Some(redirect) = &hop.redirect {
        lines.push(format!("redirect  {}", plain_text(redirect)));
    }
    lines.join("\n")
}

fn push_connection(lines: &mut Vec<String>, hop: &Hop) {
    if hop.resolve_us.is_some() {
        lines.push(row("resolve", &hop.addresses.join(", "), hop.resolve_us));
    }
    for error in &hop.refused {
        lines.push(row("connect", error, None));
    }
    if let Some(address) = &hop.address {
        lines.push(row("connect", address, hop.connect_us));
    }
}

fn push_tls(lines: &mut Vec<String>, tls: &TlsDetails, handshake_us: Option<u128>) {
    let alpn = tls.alpn.as_deref().unwrap_or("no ALPN");
    lines.push(row("tls", &format!("{}, {}, {alpn}", tls.version, tls.cipher), handshake_us));
    if !tls.verified {
        lines.push(row("", "certificate not verified (--insecure)", None));
    }

    for (number, certificate) in (1..).zip(&tls.certificates) {
        let Certificate { subject, issuer, names, not_before, not_after, days_left } = certificate;
        let expiry = match *days_left {
            days if days < 0 => format!("EXPIRED {} days ago", -days),
            days => format!("{days} days left"),
        };

        lines.push(row("", &format!("{number}. {subject}, issued by {issuer}"), None));
        lines.push(row("", &format!("   valid {not_before} to {not_after}, {expiry}"), None));
        if !names.is_empty() {
            lines.push(row("", &format!("   for {}", names.join(", ")), None));
        }
    }
}

fn push_messages(lines: &mut Vec<String>, hop: &Hop) {
    if !hop.request.is_empty() {
        lines.push(row("request", &bytes(hop.request_bytes), None));
    }
    lines.extend(hop.request.iter().map(|line| format!("  > {line}")));

    if hop.status.is_some() {
        let sizes = format!("{} head, {} body", bytes(hop.head_bytes), bytes(hop.body_bytes));
        lines.push(row("response", &sizes, None));
    }
    lines.extend(hop.answer.iter().map(|line| format!("  < {line}")));
}

fn times_line(hop: &Hop) -> String {
    let total = time_text(hop.total_us);
    if hop.first_byte_us.is_none() {
        return format!("times     total {total}");
    }

    let first_byte = time_text(hop.first_byte_us);
    let body = time_text(hop.body_us);
    format!("times     first byte {first_byte}, body {body}, total {total}")
}

fn row(phase: &str, detail: &str, time_us: Option<u128>) -> String {
    format!("{phase:<9} {detail:<54} {:>9}", time_text(time_us)).trim_end().to_owned()
}

fn time_text(micros: Option<u128>) -> String {
    let micros = micros.and_then(|micros| u64::try_from(micros).ok());
    micros.map_or(String::new(), |micros| duration(Duration::from_micros(micros)))
}
