//! The `dns` step, which sends a query to one server over UDP, TCP, or TLS.
//!
//! This module is the model for a new protocol. It has four parts:
//!
//! - This file declares the keys and metrics, and turns a response into the result of a step.
//! - [`call`] validates the keys and encodes the request, without any I/O.
//! - [`session`] owns the connections of a virtual user (VU), and exchanges messages over them.
//! - `tests` runs steps against scripted servers.

mod call;
mod session;

use std::rc::Rc;

use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::Record;
use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::spec::Kind::{Bool, Template};
use hyperscale_protocol::spec::{MetricSpec, Section, Spec, key, sub};
use hyperscale_protocol::{Answer, Files, Keys, PrepareError, Protocol, Shared, VuContext};
use serde_json::{Value, json};
use url::{Position, Url};

use crate::dns::call::Call;
use crate::dns::session::Session;

/// A sample identifies its metric by the position in [`Spec::metrics`].
const TRUNCATED_METRIC: usize = Dns::SPEC.metric_index("dns_truncated");

/// The keys of the step. Test files are validated against this table, and the reference page and
/// the JSON schema are generated from it.
static SECTION: Section = Section {
    name: "dns_question",
    heading: "DNS questions",
    anchor: "dns-questions",
    doc: "The `dns` step sends a query to a DNS server. For an introduction, see \
          [DNS](../../protocols/dns.md).\n\n\
          `status` is the DNS response code. A code other than 0 fails the request, unless a \
          check accepts that code.\n\n\
          `body` is a JSON object with the flag `authoritative`, and the lists `answers` and \
          `authorities`. Each record in these lists has a `name`, a `type`, a `ttl`, and \
          `data`.",
    required: &["url", "name"],
    keys: &[
        key(
            "url",
            Template,
            "",
            "Query this server. Write `dns://HOST:53` for UDP, `dns+tcp://HOST:53` for TCP, or \
             `dns+tls://HOST:853` for TLS. With TCP and TLS, each VU keeps its connection",
        ),
        key(
            "name",
            Template,
            "",
            "Look up this name. For a `PTR` query, you can give an IP address",
        ),
        key(
            "type",
            Template,
            "`A`",
            "Request this record type, such as `AAAA`, `MX`, `SRV`, or `TXT`",
        ),
        key("recurse", Bool, "`true`", "Ask the server to resolve the name recursively"),
        key("dnssec", Bool, "`false`", "Request DNSSEC records. Hyperscale does not verify them"),
    ],
};

pub(crate) struct Dns;

impl Protocol for Dns {
    const SPEC: Spec = Spec {
        key: key("dns", sub("dns_question"), "", "Send a query to a DNS server"),
        title: Some("type"),
        section: &SECTION,
        example: include_str!("../../../../examples/dns.yaml"),
        metrics: &[MetricSpec::counter(
            "dns_truncated",
            "The number of queries that were repeated over TCP because the response was \
             truncated",
        )],
        schemes: &["dns", "dns+tcp", "dns+tls"],
        ..Spec::DEFAULT
    };
    type Core = Shared;
    type Session = Session;
    type Call = Call;

    fn core(shared: &Shared) -> Shared {
        shared.clone()
    }

    fn prepare(keys: &Value, _files: &Files) -> Result<Call, PrepareError> {
        Call::read(&Keys(keys))
    }

    /// Builds the step for `hyperscale ping dns://SERVER/NAME?type=TYPE` (RFC 4501). Without a
    /// name, it asks for the root name servers.
    fn ping(url: &Url) -> Option<Value> {
        let (name, default_type) = match url.path().trim_start_matches('/') {
            "" => (".", "NS"),
            name => (name, "A"),
        };
        let type_parameter = url.query_pairs().find(|(key, _)| key.eq_ignore_ascii_case("type"));
        let record_type = type_parameter.as_ref().map_or(default_type, |(_, value)| value);

        Some(json!({ "url": &url[..Position::AfterPort], "name": name, "type": record_type }))
    }

    fn session(core: &Rc<Shared>) -> Session {
        Session::new(core)
    }

    async fn call(
        session: &mut Session,
        call: &Call,
        vu: VuContext<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<Outcome, Failure> {
        let request = call.new_request();

        if call.is_udp {
            if let Some(response) = session.query_udp(call, &request, answer.trace).await? {
                return Ok(record_response(&response, answer));
            }

            // The response did not fit into a datagram, so the query is repeated over TCP. The time
            // to the first byte must be that of the second response.
            answer.values.push((TRUNCATED_METRIC, 1.0));
            answer.trace.restart();
        }

        // The box keeps the state of a TCP exchange out of the future of every UDP query.
        let response = Box::pin(session.query_tcp(call, &request, vu, answer.trace)).await?;
        Ok(record_response(&response, answer))
    }
}

/// Stores the status and the body that checks and captures read.
///
/// An error code is a valid response, which a check may accept. It is therefore an [`Outcome`],
/// while a [`Failure`] means that no valid response has arrived.
fn record_response(response: &Message, answer: &mut Answer<'_>) -> Outcome {
    let code = response.metadata.response_code;
    answer.trace.status.set(Some(code.into()));

    // Formatting costs CPU time on every request, so it is skipped if nothing reads the body.
    let body =
        if answer.needs_body() { response_json(response).to_string() } else { String::new() };
    answer.keep_message("", body.as_bytes());

    if code == ResponseCode::NoError {
        return Outcome::Ok;
    }
    answer.reason = format!("response code {}: {code}", u16::from(code));
    Outcome::Rejected
}

fn response_json(response: &Message) -> Value {
    json!({
        "authoritative": response.metadata.authoritative,
        "answers": response.answers.iter().map(record_json).collect::<Value>(),
        "authorities": response.authorities.iter().map(record_json).collect::<Value>(),
    })
}

fn record_json(record: &Record) -> Value {
    json!({
        "name": record.name.to_ascii(),
        "type": record.record_type().to_string(),
        "ttl": record.ttl,
        "data": record.data.to_string(),
    })
}

#[cfg(test)]
mod tests;
